//! Keys locked in Redis, on one server or on a majority of several, and their renewal. One server is treated as a
//! majority of one.

use std::{ops::Range, pin::pin, sync::Arc, task::Poll, time::Duration};

use coordination::lease::{LeaseValidity, safe_ttl};
use futures::future::join_all;
use rand::Rng;
use tokio::{
    runtime::Handle,
    time::{Instant, sleep, sleep_until},
};
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    AttemptError, FencingToken, Keys, Strategy,
    local_queue::QueueGuard,
    metric_definitions::METRICS,
    redis_server::{AcquireOutcome, AcquireRequest, RETRY_INTERVAL, RedisServer, ServerError, WakeupListener},
};

/// Added to the remaining ttl of another owner, since Redis expires keys within a millisecond.
const EXPIRY_MARGIN: Duration = Duration::from_millis(1);
/// Range of the random delay after an error, and between attempts without a wait queue.
const RETRY_DELAY: Range<Duration> = Duration::from_millis(5)..Duration::from_millis(50);

/// Keys acquired by one owner, on one server or a majority of several.
#[derive(Debug, Clone)]
pub(crate) struct RedisLock {
    servers: Arc<[RedisServer]>,
    keys: Keys,
    request: AcquireRequest,
}

impl RedisLock {
    pub(crate) fn new(servers: Arc<[RedisServer]>, keys: Keys, holder: Arc<str>, ttl: Duration) -> Self {
        let request = AcquireRequest { owner: servers[0].new_owner(), holder, ttl, ticket: None };
        Self { servers, keys, request }
    }

    fn majority(&self) -> usize {
        self.servers.len() / 2 + 1
    }

    pub(crate) async fn try_acquire(&self) -> Result<AcquireOutcome, AttemptError> {
        if let [server] = &*self.servers {
            return Ok(server.try_acquire(&self.keys, &self.request).await?);
        }
        let answers = join_all(self.servers.iter().map(|server| server.try_acquire(&self.keys, &self.request))).await;
        let acquired = answers.iter().filter(|answer| matches!(answer, Ok(AcquireOutcome::Acquired(_)))).count();
        if acquired >= self.majority() {
            return Ok(AcquireOutcome::Acquired(FencingToken::ZERO));
        }
        let failed = answers.iter().filter(|answer| answer.is_err()).count();
        let last = answers.into_iter().filter_map(Result::err).next_back();
        match last {
            Some(last) if failed > self.servers.len() - self.majority() => {
                Err(AttemptError::NoMajority { failed, servers: self.servers.len(), last })
            }
            // No server can tell when a majority will be free again.
            _ => Ok(AcquireOutcome::Busy { remaining_ttl: None, ticket: 0, key: None }),
        }
    }

    /// Tries to acquire all keys with a fencing token. Uses one server only, since tokens of several are not
    /// comparable.
    pub(crate) async fn try_acquire_fenced(&self) -> Result<AcquireOutcome, AttemptError> {
        Ok(self.servers[0].try_acquire_fenced(&self.keys, &self.request).await?)
    }

    async fn renew(&self) -> Renewal {
        let renewals = self.servers.iter().map(|server| server.renew(&self.keys, self.request.owner, self.request.ttl));
        let answers: Vec<Result<bool, ServerError>> = join_all(renewals).await;
        let count =
            |expected: bool| answers.iter().filter(|answer| matches!(answer, Ok(is) if *is == expected)).count();
        if count(true) >= self.majority() {
            Renewal::Renewed
        } else if count(false) > self.servers.len() - self.majority() {
            Renewal::Lost
        } else {
            Renewal::Unknown
        }
    }

    /// Releases the owner's keys and returns whether it still held all of them on a majority of servers.
    pub(crate) async fn release(&self) -> bool {
        let answers = join_all(self.servers.iter().map(|server| server.release(&self.keys, self.request.owner))).await;
        let complete = answers.iter().filter(|answer| matches!(answer, Ok(count) if *count == self.keys.count()));
        complete.count() >= self.majority()
    }
}

/// The outcome of a lock renewal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Renewal {
    Renewed,
    /// Other owners hold some of the keys, or may hold them.
    Lost,
    /// Too few servers answered.
    Unknown,
}

/// A guard that releases a [`RedisLock`] and leaves the wait queue, then leaves the local queue, when dropped.
#[derive(Debug)]
pub(crate) struct RedisLockGuard {
    pub(crate) lock: RedisLock,
    queue_guard: Option<QueueGuard>,
    /// Receives the wake-up when the owner is first in the wait queue.
    listener: Option<WakeupListener>,
    /// Whether the keys may be held or waited for, so that dropping must release them.
    is_pending: bool,
    runtime: Handle,
}

impl RedisLockGuard {
    pub(crate) fn new(lock: RedisLock, queue_guard: Option<QueueGuard>) -> Self {
        Self { lock, queue_guard, listener: None, is_pending: false, runtime: Handle::current() }
    }

    /// Joins the wait queue in Redis if the next attempt fails. Subscribes to wake-ups before the attempt, so that none
    /// is missed.
    ///
    /// Not available with several servers, which have no common order.
    pub(crate) fn join_wait_queue(&mut self) {
        if let [server] = &*self.lock.servers {
            self.listener = Some(server.listen(self.lock.request.owner));
            self.lock.request.ticket.get_or_insert_default();
        }
    }

    /// Waits for a wake-up or until the next attempt is due.
    pub(crate) async fn wait_for_turn(&mut self, remaining_ttl: Option<Duration>, number: u64) {
        let (Some(listener), Some(ticket)) = (&self.listener, &mut self.lock.request.ticket) else {
            return wait_before_retry().await;
        };
        ticket.set(number);
        let retry_after =
            remaining_ttl.map_or(RETRY_INTERVAL, |remaining_ttl| RETRY_INTERVAL.min(remaining_ttl + EXPIRY_MARGIN));
        tokio::select! {
            () = listener.notified() => {}
            () = sleep(retry_after) => {}
        }
    }

    /// Marks the keys as possibly held, so that they are released on drop.
    pub(crate) fn mark_pending(&mut self) {
        self.is_pending = true;
    }

    /// Records that another owner holds the keys. Only a place in the wait queue is left to release.
    pub(crate) fn mark_rejected(&mut self) {
        self.is_pending = self.listener.is_some();
    }

    /// Records that the keys are held.
    pub(crate) fn mark_acquired(&mut self) {
        self.listener = None;
        self.lock.request.ticket = None;
    }

    /// Releases in the background and retries with a new owner ID and the same ticket.
    pub(crate) fn retry_as_new_owner(&mut self) {
        if std::mem::take(&mut self.is_pending) {
            let lock = self.lock.clone();
            self.runtime.spawn(async move { lock.release().await });
            self.lock.request.owner = self.lock.servers[0].new_owner();
            if self.listener.is_some() {
                self.join_wait_queue();
            }
        }
    }

    /// Releases the keys and returns whether all of them were held.
    pub(crate) async fn release(&mut self) -> bool {
        let held = release_and_leave_queue(&self.lock, self.queue_guard.take()).await;
        // Only now: if this future is dropped earlier, the keys are released in the background.
        self.is_pending = false;
        held
    }
}

impl Drop for RedisLockGuard {
    fn drop(&mut self) {
        if self.is_pending {
            let (lock, queue_guard) = (self.lock.clone(), self.queue_guard.take());
            self.runtime.spawn(async move { release_and_leave_queue(&lock, queue_guard).await });
        }
    }
}

/// Releases the keys, then the place in the local queue. Returns whether all keys were held.
///
/// The local queue advances as soon as the release command is sent. The next request of this process uses the same
/// connection, so Redis executes it after the release, which saves a round trip. If other processes wait for the keys,
/// it queues behind them.
async fn release_and_leave_queue(lock: &RedisLock, queue_guard: Option<QueueGuard>) -> bool {
    let releasing = lock.release();
    let Some(queue_guard) = queue_guard.filter(QueueGuard::has_waiters) else { return releasing.await };
    let mut releasing = pin!(releasing);
    // Usually sends the command. If not, the next request finds the keys held and joins the wait queue.
    let written = futures::poll!(&mut releasing);
    drop(queue_guard);
    match written {
        Poll::Ready(held) => held,
        Poll::Pending => releasing.await,
    }
}

/// Waits for a random time, after an error or between attempts without a wait queue.
pub(crate) async fn wait_before_retry() {
    let delay = rand::rng().random_range(RETRY_DELAY);
    sleep(delay).await;
}

/// Starts the task that renews a lock at every third of its ttl. Stops it when the returned guard is dropped.
pub(crate) fn spawn_renewal(
    lock: RedisLock,
    strategy: Strategy,
    ttl: Duration,
    sent: Instant,
    validity: LeaseValidity,
) -> DropGuard {
    let stop = CancellationToken::new();
    let task = RenewalTask { lock, strategy, ttl, validity };
    let stopped = stop.clone();
    tokio::spawn(async move {
        stopped.run_until_cancelled(task.renew_until_lost(sent)).await;
        // A release also ends the validity, so the task may see both at once.
        if !stopped.is_cancelled() {
            METRICS.lost(strategy);
            tracing::warn!(keys = %task.lock.keys, %strategy, "lock expired while held");
        }
    });
    stop.drop_guard()
}

struct RenewalTask {
    lock: RedisLock,
    strategy: Strategy,
    ttl: Duration,
    validity: LeaseValidity,
}

impl RenewalTask {
    async fn renew_until_lost(&self, acquired_at: Instant) {
        let mut next = acquired_at + self.ttl / 3;
        loop {
            tokio::select! {
                () = self.validity.lost() => break,
                () = sleep_until(next) => {}
            }
            let sent = Instant::now();
            let renewal = self.lock.renew().await;
            match renewal {
                Renewal::Renewed if self.validity.extend(sent + safe_ttl(self.ttl)) => {
                    METRICS.renewed(self.strategy, "extended");
                    next = sent + self.ttl / 3;
                }
                Renewal::Renewed | Renewal::Lost => {
                    METRICS.renewed(self.strategy, "refused");
                    self.validity.expire();
                    break;
                }
                Renewal::Unknown => {
                    METRICS.renewed(self.strategy, "unknown");
                    next = Instant::now() + self.ttl / 20;
                }
            }
        }
    }
}
