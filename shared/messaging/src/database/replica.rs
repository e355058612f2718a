//! A replica, the task that monitors it, and its replication lag.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::{Duration, Instant},
};

use contracts::consistency::{Freshness, ReadConsistency, ReadValue, ServedBy};
use coordination::settings::Setting;
use sqlx::{PgPool, postgres::PgConnectOptions};
use tokio::{
    sync::watch,
    task::JoinHandle,
    time::{sleep, timeout},
};

use super::{
    DatabaseUrl,
    router::{DurablePosition, SnapshotQuery},
    snapshot::SnapshotResult,
};
use crate::metric_definitions::METRICS;

/// Interval between polls of the replica's position.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout of a poll. A replica that exceeds it is marked unavailable, and its reads move to the primary.
const POLL_TIMEOUT: Duration = Duration::from_millis(500);

/// Maximum number of recorded primary positions.
const MAX_POSITIONS: usize = 1_024;

/// Every transaction committed before this query is below its result.
const PRIMARY_POSITION: &str = "SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint";
/// Every transaction below the result has ended, and is visible if it was committed. Returns no row on a server that is
/// not a replica.
const REPLICA_POSITION: &str = "SELECT pg_snapshot_xmin(pg_current_snapshot())::text::bigint WHERE pg_is_in_recovery()";

/// Connection options, pool size and maximum age of a replica.
#[derive(Debug, Clone)]
pub struct ReplicaConfig {
    /// Connection options.
    pub options: PgConnectOptions,
    /// Maximum number of connections.
    pub connections: u32,
    /// Maximum age of replica reads, unless the request requires fresher data.
    pub max_age: Setting<Duration>,
}

impl ReplicaConfig {
    /// Creates the configuration for a service's connections to this database.
    pub fn new(database: &DatabaseUrl, service: &str, connections: u32, max_age: &Setting<Duration>) -> Self {
        Self { options: database.connect_options(service), connections, max_age: max_age.clone() }
    }
}

/// A replica whose availability and lag are monitored.
#[derive(Debug)]
pub(super) struct Replica {
    pool: PgPool,
    max_age: Setting<Duration>,
    lag: Mutex<ReplicaLag>,
    durable: Arc<DurablePosition>,
    /// Whether the replica answered the last poll.
    available: watch::Sender<bool>,
    monitoring: Mutex<Option<JoinHandle<()>>>,
}

/// The reason a read did not use the replica.
#[derive(Debug, Clone, Copy)]
enum SkipReason {
    /// The replica has not reached the required position, or is too old.
    Behind,
    Unavailable,
}

impl Replica {
    /// Connects to the replica and starts monitoring it, until it is dropped or closed.
    pub(super) fn start(config: &ReplicaConfig, primary: &PgPool, durable: &Arc<DurablePosition>) -> Arc<Self> {
        let replica = Arc::new(Self {
            pool: super::pool(&config.options, config.connections),
            max_age: config.max_age.clone(),
            lag: Mutex::default(),
            durable: durable.clone(),
            available: watch::channel(false).0,
            monitoring: Mutex::default(),
        });
        let monitoring = tokio::spawn(monitor(Arc::downgrade(&replica), primary.clone()));
        *replica.monitoring.lock().unwrap_or_else(PoisonError::into_inner) = Some(monitoring);
        replica
    }

    /// Reads from the replica if it is available and recent enough.
    pub(super) async fn read<T, F: SnapshotQuery<T>>(
        &self,
        consistency: &ReadConsistency,
        statement: &impl Fn(PgPool) -> F,
    ) -> Option<ReadValue<T>> {
        let min_position = consistency.min_position()?;
        match self.try_read(consistency, min_position, statement).await {
            Ok(answer) => Some(answer),
            Err(reason) => {
                METRICS.router.record_skipped(reason.name());
                None
            }
        }
    }

    async fn try_read<T, F: SnapshotQuery<T>>(
        &self,
        consistency: &ReadConsistency,
        min_position: u64,
        statement: &impl Fn(PgPool) -> F,
    ) -> Result<ReadValue<T>, SkipReason> {
        let mut available = self.available.subscribe();
        if !*available.borrow() {
            return Err(SkipReason::Unavailable);
        }
        // The lock must be released before `check_freshness` acquires it again.
        let position = self.lag().position();
        self.check_freshness(consistency, min_position, position)?;
        let result = tokio::select! {
            result = statement(self.pool.clone()) => result,
            // If the replica hangs, readers wait only until the monitor detects it.
            _ = available.wait_for(|available| !available) => return Err(SkipReason::Unavailable),
        };
        let result = result.map_err(|error| self.record_error(error))?;
        self.accept(consistency, min_position, result)
    }

    /// Reads from the replica after the primary failed, even if the replica is marked unavailable: it may only be slow.
    pub(super) async fn read_as_fallback<T, F: SnapshotQuery<T>>(
        &self,
        consistency: &ReadConsistency,
        statement: &impl Fn(PgPool) -> F,
    ) -> Option<ReadValue<T>> {
        let min_position = consistency.min_position()?;
        let result = timeout(4 * POLL_TIMEOUT, statement(self.pool.clone())).await.ok()?.ok()?;
        self.accept(consistency, min_position, result).ok()
    }

    fn accept<T>(
        &self,
        consistency: &ReadConsistency,
        min_position: u64,
        SnapshotResult { value, snapshot }: SnapshotResult<T>,
    ) -> Result<ReadValue<T>, SkipReason> {
        self.record_position(snapshot.snapshot_position);
        let max_age = self.check_freshness(consistency, min_position, snapshot.snapshot_position)?;
        Ok(ReadValue {
            value,
            freshness: Freshness {
                served_by: ServedBy::Replica,
                snapshot_position: snapshot.snapshot_position,
                write_position: snapshot.write_position,
                max_age,
            },
        })
    }

    /// Returns the maximum age of a result, or why it is too old.
    fn check_freshness(
        &self,
        consistency: &ReadConsistency,
        min_position: u64,
        snapshot_position: u64,
    ) -> Result<Duration, SkipReason> {
        let (age, max_age) = (self.lag().age(snapshot_position, Instant::now()), self.max_age.get());
        match age {
            Some(age) if consistency.is_bounded_by_age() && age > max_age => Err(SkipReason::Behind),
            None if consistency.is_bounded_by_age() => Err(SkipReason::Behind),
            _ if snapshot_position < min_position => Err(SkipReason::Behind),
            // The result includes the required position, but its age is unknown: report the highest age allowed.
            age => Ok(age.unwrap_or(max_age)),
        }
    }

    /// Marks the replica unavailable unless the error is a recovery conflict, which only cancels the query.
    fn record_error(&self, error: sqlx::Error) -> SkipReason {
        let conflict = error.as_database_error().and_then(|error| error.code()).is_some_and(|code| code == "40001");
        if !conflict {
            self.mark_unavailable(&error);
        }
        SkipReason::Unavailable
    }

    fn record_position(&self, position: u64) {
        self.durable.record(position);
        self.lag().record_replica(position);
    }

    fn mark_unavailable(&self, why: &dyn std::fmt::Display) {
        if self.available.send_replace(false) {
            tracing::warn!(%why, "replica unavailable, reading from the primary");
        }
        self.lag().reset();
    }

    /// Polls the positions of the primary and the replica.
    async fn poll(&self, primary: &PgPool) {
        let at = Instant::now();
        // Without an answer from the primary, ages can't be updated; known positions remain valid.
        let query = sqlx::query_scalar::<_, i64>(PRIMARY_POSITION).fetch_one(primary);
        if let Ok(Ok(position)) = timeout(POLL_TIMEOUT, query).await {
            self.lag().record_primary(at, position.cast_unsigned());
        }
        let query = sqlx::query_scalar::<_, i64>(REPLICA_POSITION).fetch_one(&self.pool);
        match timeout(POLL_TIMEOUT, query).await {
            Ok(Ok(position)) => {
                self.record_position(position.cast_unsigned());
                if !self.available.send_replace(true) {
                    tracing::info!("replica available");
                }
            }
            Ok(Err(error)) => self.mark_unavailable(&error),
            Err(elapsed) => self.mark_unavailable(&elapsed),
        }
        let position = self.lag().position();
        let age = self.lag().age(position, Instant::now());
        age.into_iter().for_each(|age| METRICS.router.replica_age.record(age.as_secs_f64(), &[]));
    }

    pub(super) async fn close(&self) {
        let monitoring = self.monitoring.lock().unwrap_or_else(PoisonError::into_inner).take();
        monitoring.into_iter().for_each(|monitoring| monitoring.abort());
        self.available.send_replace(false);
        // Closing a replica that hangs must not block the shutdown.
        let _ = timeout(POLL_TIMEOUT, self.pool.close()).await;
    }

    fn lag(&self) -> MutexGuard<'_, ReplicaLag> {
        // No code that holds the lock can panic.
        self.lag.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl SkipReason {
    fn name(self) -> &'static str {
        match self {
            Self::Behind => "behind",
            Self::Unavailable => "unavailable",
        }
    }
}

async fn monitor(replica: Weak<Replica>, primary: PgPool) {
    while let Some(replica) = replica.upgrade() {
        replica.poll(&primary).await;
        drop(replica);
        sleep(POLL_INTERVAL).await;
    }
}

/// An estimate of a replica's age from polled positions, independent of clocks.
///
/// A position polled from the primary is past every transaction committed by then. A snapshot that has reached this
/// position is therefore no older than the poll, whatever the clocks of the two servers say.
#[derive(Debug, Default)]
struct ReplicaLag {
    /// The highest position reported by the replica.
    replica_position: u64,
    /// Polled positions of the primary, oldest first.
    primary_positions: VecDeque<(Instant, u64)>,
}

impl ReplicaLag {
    /// Records the primary's position at a time.
    fn record_primary(&mut self, at: Instant, position: u64) {
        match self.primary_positions.back_mut() {
            // Nothing was written since the last poll.
            Some(last) if last.1 == position => last.0 = at,
            // The primary has recovered from a crash and assigns IDs again, so older positions mean nothing.
            Some(last) if last.1 > position => {
                self.primary_positions.clear();
                self.primary_positions.push_back((at, position));
            }
            _ => self.primary_positions.push_back((at, position)),
        }
        if self.primary_positions.len() > MAX_POSITIONS {
            // Keep every other position. Ages become less exact, but never too low.
            let mut number = 0;
            self.primary_positions.retain(|_| {
                number += 1;
                number % 2 == 1
            });
        }
    }

    /// Records a position reported by the replica.
    fn record_replica(&mut self, position: u64) {
        self.replica_position = self.replica_position.max(position);
    }

    /// Returns the highest position reported by the replica.
    fn position(&self) -> u64 {
        self.replica_position
    }

    /// Returns the maximum age of a snapshot at this position, or `None` if it is unknown.
    fn age(&self, snapshot_position: u64, now: Instant) -> Option<Duration> {
        let reached =
            self.primary_positions.partition_point(|(_, position)| *position <= snapshot_position).checked_sub(1)?;
        self.primary_positions.get(reached).map(|(at, _)| now.saturating_duration_since(*at))
    }

    /// Discards the replica's position, because it may be further behind when it returns.
    fn reset(&mut self) {
        self.replica_position = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_counts_from_the_newest_polled_position_that_was_reached() {
        let (mut lag, start) = (ReplicaLag::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        assert_eq!(lag.age(100, at(0)), None, "nothing was polled");
        lag.record_primary(at(1), 100);
        lag.record_primary(at(2), 200);
        assert_eq!(lag.age(99, at(3)), None);
        assert_eq!(lag.age(150, at(3)), Some(Duration::from_secs(2)));
        assert_eq!(lag.age(200, at(3)), Some(Duration::from_secs(1)));
        lag.record_primary(at(8), 200);
        assert_eq!(lag.age(200, at(9)), Some(Duration::from_secs(1)), "nothing was written since");
        lag.record_primary(at(10), 120);
        assert_eq!(lag.age(119, at(11)), None, "IDs were assigned again");
    }

    #[test]
    fn the_replicas_position_never_decreases_until_it_is_reset() {
        let mut lag = ReplicaLag::default();
        lag.record_replica(150);
        lag.record_replica(120);
        assert_eq!(lag.position(), 150);
        lag.record_primary(Instant::now(), 100);
        lag.reset();
        assert_eq!(lag.position(), 0);
        assert!(lag.age(100, Instant::now()).is_some(), "positions of the primary are kept");
    }

    #[test]
    fn recorded_positions_are_bounded_and_ages_are_never_too_low() {
        let (mut lag, start) = (ReplicaLag::default(), Instant::now());
        let at = |seconds| start + Duration::from_secs(seconds);
        for n in 1..=5_000 {
            lag.record_primary(at(n), n);
        }
        assert!(lag.primary_positions.len() <= MAX_POSITIONS);
        for position in [1, 2, 1_234, 4_999, 5_000] {
            let age = lag.age(position, at(5_000));
            assert!(age.is_none_or(|age| age >= Duration::from_secs(5_000 - position)), "{position} {age:?}");
            assert!(age.is_some_and(|age| age <= Duration::from_secs(5_000 - position + 1_024)), "{position} {age:?}");
        }
    }
}
