//! Releases reservations whose orders were not confirmed in time.
//!
//! This covers failures that no transaction does, such as an order service restored from an older backup, or a producer
//! that never confirms its orders.
//!
//! One elected instance sweeps. While no election is possible every instance tries, and an advisory lock in the
//! database admits one of them. That lock also keeps a former leader and its successor apart, so no term is needed, and
//! a repeated sweep has no effect.

use std::{ops::RangeInclusive, time::Duration};

use contracts::Timestamp;
use coordination::{
    Name,
    election::{Duty, DutyRole},
    settings::Setting,
};
use locks::LockError;
use messaging::relay;
use tokio::{sync::watch, task::JoinHandle, time::sleep};

use crate::{
    locking::StockLocks,
    metric_definitions::METRICS,
    store::{self, StockUpdateError, Store, SweepOutcome},
};

/// Maximum number of reservations per transaction. Small, so that batches of order events don't wait long for its
/// locks.
const BATCH_SIZE: usize = 200;

/// Overlap of two sweeps: far more than the time from a decision to its commit.
const OVERLAP: Duration = Duration::from_secs(600);

/// The elected duty, `inventory.sweep`.
pub const DUTY: Name = Name::literal("sweep");
/// Range of [`Config::time_to_live_seconds`]: up to a year.
pub const TIME_TO_LIVE_RANGE: RangeInclusive<i64> = 1..=31_536_000;
/// Range of [`Config::interval`]: up to a day.
pub const INTERVAL_RANGE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(86_400);

/// Configuration of the sweep.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// How long a reservation may stay HELD, in seconds.
    pub time_to_live_seconds: i64,
    /// Interval between sweeps.
    pub interval: Duration,
}

/// Live settings of the sweep.
#[derive(Debug, Clone)]
pub struct Settings {
    /// See [`Config::time_to_live_seconds`].
    pub time_to_live_seconds: Setting<i64>,
    /// See [`Config::interval`].
    pub interval: Setting<Duration>,
}

/// A running sweep.
#[derive(Debug)]
pub struct Handle {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
    duty: Duty,
}

impl Handle {
    /// Finishes the current transaction, resigns from the duty, and stops.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        // A panic of the task was already reported.
        let _ = self.task.await;
        self.duty.resign().await;
    }
}

/// Starts the sweep. It survives losses of the database and the coordinators. `relay` is woken after reservations were
/// released.
pub fn start(settings: Settings, duty: Duty, store: Store, locks: StockLocks, relay: relay::Waker) -> Handle {
    let (stop, stopped) = watch::channel(false);
    let swept_until = Timestamp::from_unix_micros(0);
    let sweeper = Sweeper { settings, duty: duty.clone(), store, locks, relay, swept_until, stopped };
    Handle { stop, task: tokio::spawn(sweeper.run()), duty }
}

/// Reason a sweep failed.
#[derive(Debug, thiserror::Error)]
enum SweepError {
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(transparent)]
    Update(#[from] StockUpdateError),
    #[error(transparent)]
    Store(#[from] store::Error),
}

struct Sweeper {
    settings: Settings,
    duty: Duty,
    store: Store,
    locks: StockLocks,
    relay: relay::Waker,
    /// No reservation decided before this time is HELD, so the next sweep starts here. `None` after the year 9999.
    swept_until: Option<Timestamp>,
    stopped: watch::Receiver<bool>,
}

impl Sweeper {
    async fn run(mut self) {
        loop {
            tokio::select! {
                () = sleep(self.settings.interval.get()) => {}
                // Applies a shorter interval at once instead of after the old one, which may be a day.
                _ = self.settings.interval.changed() => continue,
                _ = self.stopped.wait_for(|stopped| *stopped) => return,
            }
            if self.duty.role() == DutyRole::Standby {
                continue;
            }
            if let Err(error) = self.sweep().await {
                METRICS.sweep_failures.add(1, &[]);
                tracing::warn!(%error, "releasing expired reservations failed, retrying at the next sweep");
            }
        }
    }

    async fn sweep(&mut self) -> Result<(), SweepError> {
        let seconds = self.settings.time_to_live_seconds.get().unsigned_abs();
        let expired_before = checked_sub(Timestamp::now(), Duration::from_secs(seconds));
        let (Some(since), Some(before)) = (self.swept_until, expired_before) else { return Ok(()) };
        while !*self.stopped.borrow() {
            let Some(expired) = self.store.find_expired(since, before, BATCH_SIZE as i64).await? else { return Ok(()) };
            let count = expired.count();
            if count > 0 {
                let guard = self.locks.lock(expired.skus(), None).await?;
                let outcome = self.store.expire(expired, &guard).await;
                guard.release().await;
                match self.locks.record_conflict(outcome)? {
                    SweepOutcome::LockedByOther => return Ok(()),
                    SweepOutcome::Released { released, violations } => self.record(released, violations),
                }
            }
            if count < BATCH_SIZE {
                self.swept_until = checked_sub(before, OVERLAP).max(self.swept_until);
                return Ok(());
            }
        }
        Ok(())
    }

    fn record(&self, released: usize, violations: u64) {
        METRICS.record_violations(violations);
        if released > 0 {
            METRICS.record_released("expired", released as u64);
            tracing::info!(released, "released expired reservations");
            self.relay.wake();
        }
    }
}

fn checked_sub(at: Timestamp, by: Duration) -> Option<Timestamp> {
    let micros = i64::try_from(by.as_micros()).ok()?;
    Timestamp::from_unix_micros(at.unix_micros().checked_sub(micros)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_to_live_longer_than_the_clock_expires_nothing() {
        let now = Timestamp::now();
        assert_eq!(checked_sub(now, Duration::from_secs(1)).unwrap().micros_since(now), -1_000_000);
        assert_eq!(checked_sub(now, Duration::from_secs(u64::MAX / 1_000_000)), None);
    }
}
