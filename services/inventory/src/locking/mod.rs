//! Locks stock by SKU.
//!
//! Every transaction that changes stock first acquires one lock for all its SKUs. How it then reads and writes the rows
//! depends on the lock strategy, see [`WriteMode`].
//!
//! A long wait for a lock can mean a long queue or an unavailable server. To tell them apart, a probe locks a random
//! key during the wait, which fails only if the servers do not answer.

mod config;

use std::{
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use coordination::Cluster;
use locks::{AttemptError, ConfigError, FencingToken, Guard, Keys, LockError, LockLost, Locks, Request, Strategy};
use telemetry::context::TraceContext;
use tokio::time::{Instant, sleep, timeout};

use crate::{metric_definitions::METRICS, store::StockUpdateError};

pub use config::{Config, InvalidLockFallback, LockFallback, Settings};

/// Pause between probes, and their timeout.
const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// Probes must fail for this time, and this often, to indicate an outage. A switch of strategies or a failover is
/// shorter. A count alone is not enough: a refused connection fails at once, but an unresponsive server only after a
/// timeout.
const MIN_OUTAGE: Duration = Duration::from_secs(1);
const MIN_FAILURES: u32 = 2;
/// A release that takes longer continues in the background, so that an outage doesn't delay committed work.
const MAX_RELEASE_WAIT: Duration = Duration::from_millis(50);

/// Locks stock by SKU, with the strategy in force. Cheap to clone.
#[derive(Debug, Clone)]
pub struct StockLocks {
    locks: Locks,
    settings: Settings,
    outage: Arc<LockOutage>,
}

impl StockLocks {
    /// Creates a lock client. Its strategy follows the live setting, or is fixed if there are no coordinators. Connects
    /// on first use.
    ///
    /// Must be called within a Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if a server URL is invalid.
    pub fn new(
        config: &Config,
        settings: Settings,
        cluster: Option<Cluster>,
        holder: &str,
    ) -> Result<Self, ConfigError> {
        let prefix = cluster.as_ref().map_or("plumbline", |cluster| &cluster.config().prefix);
        let lock_config = config.to_lock_config(prefix, holder);
        let locks = match cluster {
            Some(cluster) => Locks::with_live_strategy(lock_config, settings.strategy.clone(), cluster)?,
            None => Locks::with_strategy(lock_config, config.strategy, None)?,
        };
        Ok(Self { locks, settings, outage: Arc::default() })
    }

    /// Locks the stock of these SKUs. Without any SKU, as for a batch that only confirms reservations, no lock is
    /// needed.
    ///
    /// # Errors
    /// Returns an error if the lock is not acquired in time.
    pub async fn lock(
        &self,
        skus: impl IntoIterator<Item = &str>,
        parent: Option<TraceContext>,
    ) -> Result<StockLockGuard, LockError> {
        let Ok(keys) = Keys::new(skus) else { return Ok(StockLockGuard(GuardKind::Empty)) };
        let falls_back = self.settings.fallback.get() == LockFallback::Database;
        if falls_back && self.outage.is_on() {
            METRICS.locks.record_fallbacks(1);
            return Ok(StockLockGuard(GuardKind::RowLocks));
        }
        let request = Request::within(self.settings.timeout.get()).parent(parent);
        // Boxed, because the future is large.
        let acquiring = Box::pin(self.locks.lock(&keys, request));
        let result = if falls_back { lock_or_detect_outage(&self.locks, acquiring).await } else { acquiring.await };
        match result {
            Ok(guard) => Ok(StockLockGuard(GuardKind::Locked(Box::new(guard)))),
            Err(error) if falls_back && is_outage(&error) => {
                tracing::warn!(%error, "lock service unavailable, falling back to row locks");
                self.outage.start(self.locks.clone());
                METRICS.locks.record_fallbacks(1);
                Ok(StockLockGuard(GuardKind::RowLocks))
            }
            Err(error) => Err(error),
        }
    }

    /// Locks the stock of these SKUs if it is free. Only the strategies `redis` and `redis-fenced` report the
    /// conflicting SKU at once; with others, or without [`Settings::split_batches`], the result is [`TryLock::Unknown`].
    pub async fn try_lock(&self, skus: impl IntoIterator<Item = &str>, parent: Option<TraceContext>) -> TryLock {
        let Ok(keys) = Keys::new(skus) else { return TryLock::Acquired(StockLockGuard(GuardKind::Empty)) };
        let reports_conflicts = matches!(self.settings.strategy.get(), Strategy::Redis | Strategy::RedisFenced);
        if !reports_conflicts || !self.settings.split_batches.get() || self.outage.is_on() {
            return TryLock::Unknown;
        }
        let request = Request::within(self.settings.timeout.get()).parent(parent);
        match Box::pin(self.locks.try_lock(&keys, request)).await {
            Ok(guard) => TryLock::Acquired(StockLockGuard(GuardKind::Locked(Box::new(guard)))),
            Err(LockError::Busy { at: Some(sku), .. }) => TryLock::Contended(sku),
            Err(_) => TryLock::Unknown,
        }
    }

    /// Counts a rejected update and records the greater fencing token, so that the next tokens exceed it.
    pub fn record_conflict<T>(&self, result: Result<T, StockUpdateError>) -> Result<T, StockUpdateError> {
        result.inspect_err(|error| {
            if let StockUpdateError::Conflict { by: Some(token) } = error {
                self.locks.observe(*token);
            }
            METRICS.locks.record_rejected(error);
        })
    }
}

/// Permission to change the stock of some SKUs, until [`release`](Self::release). If its task is cancelled, dropping
/// the guard releases the lock in the background.
#[derive(Debug)]
pub struct StockLockGuard(GuardKind);

#[derive(Debug)]
enum GuardKind {
    Locked(Box<Guard>),
    /// The lock service is unavailable.
    RowLocks,
    /// No stock is changed.
    Empty,
}

impl StockLockGuard {
    /// Checks by this process's clock that the lock is still held. Call it right before writing.
    ///
    /// # Errors
    /// Returns an error if the lock was lost.
    pub fn check(&self) -> Result<(), LockLost> {
        match &self.0 {
            GuardKind::Locked(guard) => guard.check(),
            GuardKind::RowLocks | GuardKind::Empty => Ok(()),
        }
    }

    /// Releases the lock. Call it after the transaction, whether that was committed or not.
    pub async fn release(self) {
        if let GuardKind::Locked(guard) = self.0 {
            // The guard records in its span if the lock was lost before.
            let _ = timeout(MAX_RELEASE_WAIT, tokio::spawn(guard.release())).await;
        }
    }

    /// Returns whether no stock is changed.
    pub(crate) fn is_empty(&self) -> bool {
        matches!(self.0, GuardKind::Empty)
    }

    /// Returns how the transaction must read and write stock rows.
    pub fn write_mode(&self) -> WriteMode {
        match &self.0 {
            GuardKind::RowLocks | GuardKind::Empty => WriteMode::RowLockedIfSafe,
            GuardKind::Locked(guard) => match (guard.strategy(), guard.token()) {
                (_, Some(token)) => WriteMode::Fenced(token),
                (Strategy::Database, None) => WriteMode::RowLocked,
                (_, None) => WriteMode::Unchecked,
            },
        }
    }

    /// Returns the number of strategy switches before this lock, or `None` without a lock.
    pub(crate) fn switch_count(&self) -> Option<u64> {
        match &self.0 {
            GuardKind::RowLocks | GuardKind::Empty => None,
            GuardKind::Locked(guard) => Some(guard.switch_count()),
        }
    }
}

/// Result of an attempt to lock without waiting.
#[derive(Debug)]
pub enum TryLock {
    /// All SKUs are locked.
    Acquired(StockLockGuard),
    /// This SKU is locked by another owner, or others wait for it.
    Contended(String),
    /// Not known which SKU is locked; call [`StockLocks::lock`] to wait.
    Unknown,
}

/// How a transaction reads and writes stock rows under a lock strategy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteMode {
    /// Writes without checks: strategies without fencing tokens rely on the lock alone.
    Unchecked,
    /// Writes only rows that are unchanged since they were read and have no greater fencing token.
    Fenced(FencingToken),
    /// Locks rows when it reads them.
    RowLocked,
    /// Locks rows when it reads them, if all other instances do that or use fencing tokens.
    RowLockedIfSafe,
}

impl WriteMode {
    /// Returns the fencing token to store, or [`FencingToken::ZERO`] if the mode has none.
    pub(crate) fn token(self) -> FencingToken {
        match self {
            Self::Fenced(token) => token,
            _ => FencingToken::ZERO,
        }
    }

    /// Returns whether rows are locked when they are read.
    pub(crate) fn locks_rows(self) -> bool {
        matches!(self, Self::RowLocked | Self::RowLockedIfSafe)
    }

    /// Returns the `db.query.summary` of the statement that reads the rows.
    pub(crate) fn select_summary(self) -> &'static str {
        if self.locks_rows() { "SELECT stock FOR UPDATE" } else { "SELECT stock" }
    }

    /// Checks the fencing token of a row before it is written.
    ///
    /// # Errors
    /// Returns an error if the row has a greater token.
    pub(crate) fn check_token(self, stored: FencingToken) -> Result<(), StockUpdateError> {
        match self {
            Self::Fenced(ours) if ours < stored => Err(StockUpdateError::Conflict { by: Some(stored) }),
            _ => Ok(()),
        }
    }
}

/// Whether the lock service is unavailable.
#[derive(Debug, Default)]
struct LockOutage {
    on: AtomicBool,
}

impl LockOutage {
    fn is_on(&self) -> bool {
        self.on.load(Ordering::Relaxed)
    }

    /// Starts an outage. It ends when a lock can be acquired again.
    fn start(self: &Arc<Self>, locks: Locks) {
        if self.on.swap(true, Ordering::Relaxed) {
            return;
        }
        METRICS.locks.outages.add(1, &[]);
        let outage = Arc::downgrade(self);
        tokio::spawn(async move {
            while probe(&locks).await.is_err() {
                sleep(PROBE_INTERVAL).await;
                if outage.strong_count() == 0 {
                    return;
                }
            }
            tracing::info!("lock service available again");
            outage.upgrade().iter().for_each(|outage| outage.on.store(false, Ordering::Relaxed));
        });
    }
}

/// Waits for a lock. Returns an error early if probes detect an outage.
async fn lock_or_detect_outage(
    locks: &Locks,
    acquiring: impl Future<Output = Result<Guard, LockError>>,
) -> Result<Guard, LockError> {
    let mut acquiring = pin!(acquiring);
    let (mut failures, mut since) = (0, Instant::now());
    loop {
        tokio::select! {
            result = &mut acquiring => return result,
            probed = async { sleep(PROBE_INTERVAL).await; probe(locks).await } => match probed {
                Ok(()) => (failures, since) = (0, Instant::now()),
                Err(error) => {
                    failures += 1;
                    if failures >= MIN_FAILURES && since.elapsed() >= MIN_OUTAGE {
                        return Err(error);
                    }
                }
            }
        }
    }
}

/// Locks a random key to check whether the lock service answers.
async fn probe(locks: &Locks) -> Result<(), LockError> {
    let key = Keys::one(format!("probe {:032x}", uuid::Uuid::now_v7().as_u128()));
    match locks.try_lock(&key, Request::within(PROBE_INTERVAL)).await {
        Ok(guard) => {
            guard.release().await;
            Ok(())
        }
        Err(error) if is_outage(&error) => Err(error),
        Err(_) => Ok(()),
    }
}

/// Returns whether no lock can be acquired, because servers do not answer or are not configured.
fn is_outage(error: &LockError) -> bool {
    let is_missing = |error: &AttemptError| matches!(error, AttemptError::NotConfigured { .. });
    error.is_outage() || matches!(error, LockError::Failed { fault, .. } if is_missing(fault))
}
