//! Group commit of reservation requests: one lock and one transaction per batch.
//!
//! A lock and a transaction cost about the same for one request as for a hundred. Requests that arrive during a
//! transaction share the next one, so batches grow with the load, and a single request is decided at once.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant as Clock},
};

use contracts::consistency::Committed;
use locks::LockError;
use service::group_commit::{
    self, BatchHandler, CommitInfo, CommitQueue, Config, PendingRequest, QueueError, RETRY_BACKOFF, RequestError,
    Settings, fail_expired, start_spans,
};
use telemetry::{context::TraceContext, logs::with_trace, metrics::DurationHistogram, spans::Span};
use tokio::time::{Instant, sleep, timeout_at};

use crate::{
    domain::{ReservationOutcome, ReservationRequest},
    locking::StockLocks,
    metric_definitions::METRICS,
    store::{StockUpdateError, Store},
};

/// A queued reservation request.
type PendingReservation = PendingRequest<ReservationRequest, Committed<ReservationOutcome>, Error>;

/// The running workers of a [`Reserver`].
pub type Handle = group_commit::Handle<PendingReservation>;

/// Queues reservation requests for group commit. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Reserver {
    queue: Arc<CommitQueue<PendingReservation>>,
}

impl Reserver {
    /// Queues a request and returns its outcome. If the future is dropped, a request that is still queued is discarded.
    ///
    /// # Errors
    /// See [`Error`].
    pub async fn reserve(
        &self,
        request: ReservationRequest,
        trace: Option<TraceContext>,
    ) -> Result<Committed<ReservationOutcome>, Error> {
        self.queue.submit(request, trace).await
    }
}

/// Starts the workers.
pub fn start(config: &Config, settings: &Settings, store: &Store, locks: &StockLocks) -> (Reserver, Handle) {
    let worker = || Worker { timeout: config.timeout, store: store.clone(), locks: locks.clone() };
    let handle = group_commit::start(config, settings, worker);
    (Reserver { queue: handle.queue() }, handle)
}

/// Reason a reservation request was not decided. Shared by all requests of a transaction.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The queue is full.
    #[error("too many reservation requests are queued")]
    Full,
    /// The request timed out. If the database failed during a commit, the reservation may exist.
    #[error("the reservation timed out")]
    Timeout,
    /// The stock could not be locked.
    #[error(transparent)]
    Lock(Arc<LockError>),
    /// The transaction was rolled back.
    #[error(transparent)]
    Store(Arc<StockUpdateError>),
}

impl From<QueueError> for Error {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Full => Self::Full,
            QueueError::Closed => Self::Timeout,
        }
    }
}

impl RequestError for Error {
    fn class(&self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Timeout => "unavailable",
            Self::Lock(_) => "not_locked",
            Self::Store(error) => error.class(),
        }
    }
}

struct Worker {
    timeout: Duration,
    store: Store,
    locks: StockLocks,
}

impl BatchHandler for Worker {
    type Request = ReservationRequest;
    type Reply = Committed<ReservationOutcome>;
    type Error = Error;

    async fn commit(&mut self, batch: &mut Vec<PendingReservation>) {
        let (mut failures, mut paused, mut backoff) = (0, Duration::ZERO, RETRY_BACKOFF);
        while let Some(deadline) = fail_expired(batch, self.timeout, || Error::Timeout) {
            let started_at = Instant::now();
            let mut span = start_spans(batch, "reserve order", "reserve orders");
            let trace = span.as_ref().and_then(Span::context);
            // Boxed, because the future is large. A timeout counts as a failure; `fail_expired` then fails the expired
            // requests.
            let attempt = timeout_at(deadline, Box::pin(self.reserve(batch, span.as_mut()))).await;
            let result = attempt.unwrap_or(Err(Error::Timeout));
            if let (Some(span), Err(error)) = (&mut span, &result) {
                span.fail(error.class(), error);
            }
            drop(span);
            match result {
                Ok(outcomes) => {
                    METRICS.reserver.record_outcomes(&outcomes);
                    let commit = CommitInfo { started_at, requests: batch.len(), failures, paused, trace };
                    for (pending, outcome) in batch.drain(..).zip(outcomes) {
                        let (id, name) = (pending.request.order_id(), outcome.value.name());
                        pending.complete(&commit, id, name, |_| Ok(outcome));
                    }
                    return;
                }
                Err(error) if is_transient(&error) => {
                    failures += 1;
                    METRICS.reserver.retries.add(1, &[]);
                    let (pause, requests) = (backoff.next_delay(), batch.len());
                    with_trace(
                        trace,
                        || tracing::warn!(%error, requests, failures, ?pause, "reservation batch failed, retrying"),
                    );
                    sleep(pause).await;
                    paused += pause;
                }
                Err(error) => {
                    batch.drain(..).for_each(|pending| pending.fail(error.clone()));
                    return;
                }
            }
        }
    }

    fn queue_wait() -> &'static DurationHistogram {
        &METRICS.reserver.queue_wait
    }
}

impl Worker {
    /// Locks the stock of all requests and decides them in one transaction.
    async fn reserve(
        &self,
        batch: &[PendingReservation],
        span: Option<&mut Span>,
    ) -> Result<Vec<Committed<ReservationOutcome>>, Error> {
        let (trace, started_at) = (span.as_deref().and_then(Span::context), Clock::now());
        let lines = batch.iter().map(AsRef::as_ref).flat_map(ReservationRequest::lines);
        let skus: BTreeSet<&str> = lines.map(|line| line.sku.as_str()).collect();
        let guard = self.locks.lock(skus, trace).await.map_err(|error| Error::Lock(Arc::new(error)))?;
        let traces =
            batch.iter().filter_map(|pending| Some((pending.request.order_id(), pending.trace_context()?))).collect();
        let outcomes = self.store.reserve(batch, &traces, &guard, span).await;
        guard.release().await;
        let outcomes = self.locks.record_conflict(outcomes).map_err(|error| Error::Store(Arc::new(error)))?;
        METRICS.reserver.record_commit(batch.len(), started_at.elapsed(), trace);
        Ok(outcomes)
    }
}

/// Returns whether an immediate retry may succeed. Retries are safe, because existing reservations are found by id.
fn is_transient(error: &Error) -> bool {
    match error {
        Error::Timeout => true,
        Error::Store(error) => match &**error {
            StockUpdateError::Conflict { .. } | StockUpdateError::LockLost(_) | StockUpdateError::IdConflict => true,
            StockUpdateError::Database(error) => error.is_transient(),
            StockUpdateError::UnsafeFallback | StockUpdateError::Superseded => false,
        },
        Error::Full | Error::Lock(_) => false,
    }
}
