//! Routing of reads between the primary and a replica.
//!
//! A read goes to the replica if that is recent enough for the required consistency, else to the primary. Each
//! statement returns its rows together with the snapshot they were read from, so that no time passes between checking
//! the replica's position and reading from it.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use contracts::consistency::{Freshness, Level, ReadConsistency, ReadValue, ServedBy};
use opentelemetry::{
    KeyValue,
    metrics::{Counter, Gauge},
};
use sqlx::PgPool;

use super::{Error, replica::Replica};
pub use super::{
    replica::ReplicaConfig,
    snapshot::{ReadSnapshot, SnapshotResult, WritePosition, row_position, write_position},
};
use crate::metric_definitions::METRICS;

const SELECT_IDENTITY: &str =
    "SELECT system_identifier, (SELECT oid::bigint FROM pg_database WHERE datname = current_database())
       FROM pg_control_system()";

/// The PostgreSQL system identifier and database OID.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DatabaseIdentity {
    /// The identifier of the database cluster, shared by the primary and its replicas.
    pub cluster: u64,
    /// The OID of the database. A database that is dropped and created again has a new one.
    pub database: u64,
}

impl std::fmt::Display for DatabaseIdentity {
    /// Formats both as hexadecimal numbers: `66a1c0ffee.4001`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:x}.{:x}", self.cluster, self.database)
    }
}

/// A query future that returns a result with its snapshot.
pub trait SnapshotQuery<T>: Future<Output = Result<SnapshotResult<T>, sqlx::Error>> {}

impl<T, F: Future<Output = Result<SnapshotResult<T>, sqlx::Error>>> SnapshotQuery<T> for F {}

/// A router that sends each read to the replica or the primary, by the consistency it requires. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ReplicaRouter {
    primary: PgPool,
    replica: Option<Arc<Replica>>,
    durable: Arc<DurablePosition>,
}

impl ReplicaRouter {
    /// Creates a router for a primary and an optional replica.
    pub fn new(primary: &PgPool, config: Option<&ReplicaConfig>) -> Self {
        let durable = Arc::<DurablePosition>::default();
        let replica = config.map(|config| Replica::start(config, primary, &durable));
        Self { primary: primary.clone(), replica, durable }
    }

    /// Returns the identity of the database.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn identity(&self) -> Result<DatabaseIdentity, Error> {
        let (cluster, database): (i64, i64) = sqlx::query_as(SELECT_IDENTITY).fetch_one(&self.primary).await?;
        Ok(DatabaseIdentity { cluster: cluster.cast_unsigned(), database: database.cast_unsigned() })
    }

    /// Records the position of a committed write.
    pub fn record_write(&self, position: u64) {
        self.durable.record(position);
    }

    /// Runs a query on the replica or the primary.
    ///
    /// The replica is used if its last known position satisfies the required consistency, and its result counts only if
    /// the result's own snapshot does too. Otherwise, or if the replica fails, the query runs on the primary. If the
    /// primary is unavailable, the replica is tried once more.
    ///
    /// # Errors
    /// Returns the error of the primary if the replica has no acceptable result either.
    pub async fn read<T, F: SnapshotQuery<T>>(
        &self,
        consistency: &ReadConsistency,
        statement: impl Fn(PgPool) -> F,
    ) -> Result<ReadValue<T>, Error> {
        if let Some(token) = consistency.token {
            self.durable.record(token.last_written.max(token.last_read));
        }
        let replica_answer = match &self.replica {
            Some(replica) => replica.read(consistency, &statement).await,
            None => None,
        };
        let answer = match replica_answer {
            Some(answer) => answer,
            None => match (statement(self.primary.clone()).await.map_err(Error::from), &self.replica) {
                (Ok(result), _) => self.primary_answer(result),
                (Err(error), Some(replica)) if error.is_transient() => {
                    replica.read_as_fallback(consistency, &statement).await.ok_or(error)?
                }
                (Err(error), _) => return Err(error),
            },
        };
        count(consistency.level, answer.freshness.served_by);
        Ok(answer)
    }

    fn primary_answer<T>(&self, SnapshotResult { value, snapshot }: SnapshotResult<T>) -> ReadValue<T> {
        self.durable.record(snapshot.write_position);
        let snapshot_position = self.durable.clamp(snapshot.snapshot_position);
        ReadValue {
            value,
            freshness: Freshness {
                served_by: ServedBy::Primary,
                snapshot_position,
                write_position: snapshot.write_position,
                max_age: Duration::ZERO,
            },
        }
    }

    /// Closes the connections to the replica. Those to the primary belong to its pool.
    pub async fn close(&self) {
        if let Some(replica) = &self.replica {
            replica.close().await;
        }
    }
}

fn count(level: Level, served_by: ServedBy) {
    let attributes = [
        KeyValue::new("plumbline.consistency", level.as_str()),
        KeyValue::new("plumbline.served_by", served_by.as_str()),
    ];
    METRICS.router.reads.add(1, &attributes);
}

/// The highest write position known to be flushed to disk on the primary.
///
/// The ID of a transaction that was rolled back may never reach the disk, and PostgreSQL can then assign it again after
/// a crash. IDs up to the durable position are never reused. Snapshot positions are limited to it; otherwise a result
/// read before a crash could seem to include a write made after it. The server's start time can't be used instead,
/// because it does not change when the server recovers from the crash of one of its processes.
#[derive(Debug, Default)]
pub(super) struct DurablePosition(AtomicU64);

impl DurablePosition {
    /// Records a position that is durable, because its write was acknowledged or read.
    pub(super) fn record(&self, position: u64) {
        self.0.fetch_max(position, Ordering::Relaxed);
    }

    fn clamp(&self, snapshot_position: u64) -> u64 {
        snapshot_position.min(self.0.load(Ordering::Relaxed))
    }
}

/// Metrics of the replica router.
pub(crate) struct RouterMetrics {
    pub(crate) reads: Counter<u64>,
    pub(crate) skipped: Counter<u64>,
    pub(crate) replica_age: Gauge<f64>,
}

impl RouterMetrics {
    pub(super) fn record_skipped(&self, reason: &'static str) {
        self.skipped.add(1, &[KeyValue::new("plumbline.reason", reason)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshot_positions_are_limited_to_the_durable_position() {
        let durable = DurablePosition::default();
        assert_eq!(durable.clamp(100), 0);
        durable.record(90);
        durable.record(70);
        assert_eq!((durable.clamp(100), durable.clamp(80)), (90, 80));
    }
}
