//! Group commit: requests wait in a queue and share the next transaction.
//!
//! A transaction costs about the same for one request as for a hundred. Requests that arrive during a transaction wait
//! in a [`CommitQueue`] and share the next one, so batches grow with the load. On an idle service a request is
//! processed alone, without delay.
//!
//! [`start`] starts the workers, and a [`BatchHandler`] commits their batches.

use std::{
    collections::VecDeque,
    fmt::Display,
    ops::RangeInclusive,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, SystemTime},
};

use coordination::{Backoff, settings::Setting};
use telemetry::{
    context::TraceContext,
    metrics::DurationHistogram,
    names::{db, plumbline, wait},
    spans::{self, Span},
};
use tokio::{
    sync::{Notify, oneshot},
    task::JoinHandle,
    time::{Instant, sleep_until},
};

/// Allowed values of [`Config::batch_max`].
pub const BATCH_RANGE: RangeInclusive<i64> = 1..=10_000;
/// Allowed values of [`Config::min_interval`].
pub const PACE_RANGE: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(1);

/// Backoff between the attempts to commit a batch.
pub const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(40), Duration::from_millis(500));

/// Maximum pause that follows from the duration of transactions.
const MAX_PAUSE: Duration = Duration::from_millis(32);

/// Configuration of a group commit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Number of workers, each with its own connection.
    pub workers: usize,
    /// Maximum number of requests per transaction.
    pub batch_max: i64,
    /// Minimum time between the starts of two transactions of one worker, unless a batch is full. Under load this makes
    /// transactions fewer and larger; on an idle service no request waits.
    pub min_interval: Duration,
    /// Maximum number of waiting requests; more are rejected.
    pub queue_capacity: usize,
    /// Time limit for a request, including its time in the queue.
    pub timeout: Duration,
}

/// Live settings of a group commit, read again for every transaction.
#[derive(Debug, Clone)]
pub struct Settings {
    /// See [`Config::batch_max`].
    pub batch_max: Setting<i64>,
    /// See [`Config::min_interval`].
    pub pace: Setting<Duration>,
}

/// Commits the batches of one worker.
pub trait BatchHandler: Send + 'static {
    /// A queued request.
    type Request: Send + 'static;
    /// The reply to a committed request.
    type Reply: Send + 'static;
    /// The reply to a failed request.
    type Error: RequestError;

    /// Commits the requests, with retries, and replies to all of them.
    fn commit(
        &mut self,
        batch: &mut Vec<PendingRequest<Self::Request, Self::Reply, Self::Error>>,
    ) -> impl Future<Output = ()> + Send;

    /// Returns the metric of the time that requests wait in the queue.
    fn queue_wait() -> &'static DurationHistogram;
}

/// Reason a request was not committed.
pub trait RequestError: Display + From<QueueError> + Send + 'static {
    /// Returns the value of the attribute `error.type`.
    fn class(&self) -> &'static str;
}

/// The running workers of a group commit.
#[derive(Debug)]
pub struct Handle<T> {
    queue: Arc<CommitQueue<T>>,
    workers: Vec<JoinHandle<()>>,
}

impl<T> Handle<T> {
    /// Returns the queue of the workers.
    pub fn queue(&self) -> Arc<CommitQueue<T>> {
        self.queue.clone()
    }

    /// Rejects new requests, commits the queued ones, and stops the workers.
    pub async fn stop(self) {
        self.queue.close();
        for worker in self.workers {
            // A worker that panicked has already logged it.
            let _ = worker.await;
        }
    }
}

/// Starts the workers, each with a handler of its own.
pub fn start<H: BatchHandler>(
    config: &Config,
    settings: &Settings,
    handler: impl Fn() -> H,
) -> Handle<PendingRequest<H::Request, H::Reply, H::Error>> {
    let queue = Arc::new(CommitQueue::new(config.queue_capacity));
    let worker = |_| tokio::spawn(run(BatchReceiver::new(queue.clone(), settings.clone()), handler()));
    let workers = (0..config.workers.max(1)).map(worker).collect();
    Handle { queue, workers }
}

/// Commits batches until the queue is closed and empty.
async fn run<H: BatchHandler>(
    mut receiver: BatchReceiver<PendingRequest<H::Request, H::Reply, H::Error>>,
    mut handler: H,
) {
    let mut batch = Vec::new();
    while receiver.next_batch(&mut batch).await {
        // A caller that is gone would never learn the outcome.
        batch.retain(|pending| !pending.reply.is_closed());
        let dequeued_at = Instant::now();
        for pending in &batch {
            H::queue_wait().record(dequeued_at - pending.queued_at, pending.trace);
        }
        handler.commit(&mut batch).await;
    }
}

/// A queued request, with the channel for its reply and its span from queueing to the reply.
#[derive(Debug)]
pub struct PendingRequest<R, T, E> {
    /// The request.
    pub request: R,
    trace: Option<TraceContext>,
    reply: oneshot::Sender<Result<T, E>>,
    queued_at: Instant,
    span: Option<Span>,
}

impl<R, T, E> AsRef<R> for PendingRequest<R, T, E> {
    fn as_ref(&self) -> &R {
        &self.request
    }
}

impl<R, T, E: RequestError> PendingRequest<R, T, E> {
    /// Returns the trace context of the request's span, if it is recorded.
    pub fn trace_context(&self) -> Option<TraceContext> {
        self.span.as_ref().and_then(Span::context)
    }

    /// Replies to a committed request. `order_id` and `outcome` are attributes of its span.
    pub fn complete(
        mut self,
        commit: &CommitInfo,
        order_id: impl Display,
        outcome: &str,
        reply: impl FnOnce(R) -> Result<T, E>,
    ) {
        if let Some(span) = &mut self.span {
            span.set(wait::COMMIT_QUEUE, commit.started_at - self.queued_at);
            span.set(plumbline::BATCH_SIZE, commit.requests as i64);
            span.set(plumbline::ORDER_ID, &order_id.to_string());
            span.set(plumbline::OUTCOME, outcome);
            if commit.failures > 0 {
                span.set(wait::RETRY, commit.paused);
                span.set(plumbline::RETRIES, i64::from(commit.failures));
            }
            span.link(commit.trace.filter(|_| commit.requests > 1));
        }
        drop(self.span);
        // The caller may be gone; the request remains committed.
        let _ = self.reply.send(reply(self.request));
    }

    /// Replies to a request that was not committed.
    pub fn fail(mut self, error: E) {
        if let Some(span) = &mut self.span {
            span.fail(error.class(), &error);
        }
        let _ = self.reply.send(Err(error));
    }

    fn start_span(&mut self, name: &'static str) {
        let Some(parent) = self.trace.filter(|trace| trace.is_sampled() && self.span.is_none()) else { return };
        let queued_at = SystemTime::now() - self.queued_at.elapsed();
        self.span = Some(spans::internal(name).parent(parent).started_at(queued_at).start());
    }
}

/// Facts about a commit for the spans of its requests.
#[derive(Debug, Clone)]
pub struct CommitInfo {
    /// Start of the transaction.
    pub started_at: Instant,
    /// Number of requests in the transaction.
    pub requests: usize,
    /// Number of failed attempts before it.
    pub failures: u32,
    /// Total backoff between the attempts.
    pub paused: Duration,
    /// Trace context of the transaction.
    pub trace: Option<TraceContext>,
}

/// Fails the requests whose timeout has passed. Returns the deadline of the others, or `None` if there are none.
pub fn fail_expired<R, T, E: RequestError>(
    batch: &mut Vec<PendingRequest<R, T, E>>,
    timeout: Duration,
    error: impl Fn() -> E,
) -> Option<Instant> {
    let now = Instant::now();
    batch.extract_if(.., |pending| now >= pending.queued_at + timeout).for_each(|expired| expired.fail(error()));
    batch.iter().map(|pending| pending.queued_at + timeout).min()
}

/// Starts the span of a transaction, and the spans of its sampled requests unless an earlier attempt did.
///
/// The transaction of a single request is part of that request's trace. Otherwise it has a trace of its own, linked to
/// all requests.
pub fn start_spans<R, T, E: RequestError>(
    batch: &mut [PendingRequest<R, T, E>],
    request_name: &'static str,
    transaction_name: &'static str,
) -> Option<Span> {
    batch.iter_mut().for_each(|pending| pending.start_span(request_name));
    let mut recorded = batch.iter().filter_map(PendingRequest::trace_context).peekable();
    recorded.peek()?;
    let mut span = if batch.len() == 1 {
        spans::client(transaction_name).parent(recorded.next())
    } else {
        spans::client(transaction_name).linked_to(recorded)
    }
    .start();
    span.set(db::SYSTEM_NAME, db::POSTGRESQL);
    span.set(plumbline::BATCH_SIZE, batch.len() as i64);
    Some(span)
}

/// Takes batches from the commit queue for one worker, at a limited rate.
#[derive(Debug)]
struct BatchReceiver<T> {
    queue: Arc<CommitQueue<T>>,
    settings: Settings,
    /// Time at which the last batch was taken.
    dequeued_at: Option<Instant>,
    /// Moving average of the transaction time; each transaction counts one eighth, so a single slow one has little
    /// effect.
    average_duration: Duration,
}

impl<T> BatchReceiver<T> {
    /// Creates a receiver for this queue.
    fn new(queue: Arc<CommitQueue<T>>, settings: Settings) -> Self {
        Self { queue, settings, dequeued_at: None, average_duration: Duration::ZERO }
    }

    /// Waits for the next batch and appends it to `batch`; returns `false` when the queue is closed and empty.
    ///
    /// After a transaction, the worker pauses for as long as transactions take on average, unless the minimum interval
    /// is longer. On a busy machine transactions take longer, and the larger batches then share their cost among more
    /// requests.
    async fn next_batch(&mut self, batch: &mut Vec<T>) -> bool {
        let not_before = self.earliest_start(Instant::now());
        if !self.queue.take_batch(|| self.settings.batch_max.count(), batch).await {
            return false;
        }
        // The limit may have been lowered since the batch was taken.
        let room = self.settings.batch_max.count().saturating_sub(batch.len());
        if room > 0 && Instant::now() < not_before {
            sleep_until(not_before).await;
            self.queue.try_take_batch(room, batch);
        }
        self.dequeued_at = Some(Instant::now());
        true
    }

    /// Returns the earliest time to take the next batch. Called when the previous transaction has finished.
    fn earliest_start(&mut self, now: Instant) -> Instant {
        let Some(dequeued_at) = self.dequeued_at else { return now };
        self.average_duration = (self.average_duration * 7 + (now - dequeued_at)) / 8;
        dequeued_at + self.settings.pace.get().max(self.average_duration + self.average_duration.min(MAX_PAUSE))
    }
}

/// A bounded FIFO queue whose consumers take batches.
#[derive(Debug)]
pub struct CommitQueue<T> {
    state: Mutex<QueueState<T>>,
    ready: Notify,
    capacity: usize,
}

#[derive(Debug)]
struct QueueState<T> {
    items: VecDeque<T>,
    closed: bool,
}

impl<T> CommitQueue<T> {
    /// Creates a queue for up to `capacity` items, at least one.
    pub fn new(capacity: usize) -> Self {
        Self {
            state: Mutex::new(QueueState { items: VecDeque::new(), closed: false }),
            ready: Notify::new(),
            capacity: capacity.max(1),
        }
    }

    /// Adds an item.
    ///
    /// # Errors
    /// Returns an error if the queue is full or closed.
    pub fn push(&self, item: T) -> Result<(), QueueError> {
        let mut state = self.lock();
        if state.closed {
            return Err(QueueError::Closed);
        }
        if state.items.len() >= self.capacity {
            return Err(QueueError::Full);
        }
        state.items.push_back(item);
        drop(state);
        self.ready.notify_one();
        Ok(())
    }

    /// Waits for items and moves up to `max` of them to the end of `batch`; returns `false` when the queue is closed
    /// and empty. Cancel safe.
    pub async fn take_batch(&self, max: impl Fn() -> usize, batch: &mut Vec<T>) -> bool {
        loop {
            if self.try_take_batch(max(), batch) > 0 {
                return true;
            }
            if self.lock().closed {
                // Other consumers may be waiting as well: each wakes the next.
                self.ready.notify_one();
                return false;
            }
            self.ready.notified().await;
        }
    }

    /// Moves up to `max` items to the end of `batch` without waiting; returns their number.
    pub fn try_take_batch(&self, max: usize, batch: &mut Vec<T>) -> usize {
        let mut state = self.lock();
        let count = state.items.len().min(max);
        batch.extend(state.items.drain(..count));
        let has_more = !state.items.is_empty();
        drop(state);
        if has_more {
            // `Notify` stores only one permit, however many items were added while nobody waited.
            self.ready.notify_one();
        }
        count
    }

    /// Closes the queue. Queued items can still be taken.
    pub fn close(&self) {
        self.lock().closed = true;
        self.ready.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, QueueState<T>> {
        // No code panics while it holds the lock, so the state is consistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<R, T, E: RequestError> CommitQueue<PendingRequest<R, T, E>> {
    /// Queues a request and waits for the reply. If the future is dropped, the request is discarded, unless it is
    /// already being committed. `trace` is the parent of the request's span.
    ///
    /// # Errors
    /// Returns an error if the request was not queued or not committed.
    pub async fn submit(&self, request: R, trace: Option<TraceContext>) -> Result<T, E> {
        let (reply, outcome) = oneshot::channel();
        self.push(PendingRequest { request, trace, reply, queued_at: Instant::now(), span: None })?;
        outcome.await.unwrap_or_else(|_| Err(QueueError::Closed.into()))
    }
}

/// Reason an item was not queued.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum QueueError {
    /// The queue has reached its capacity.
    #[error("the queue is full")]
    Full,
    /// The queue was closed.
    #[error("the queue is closed")]
    Closed,
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn the_pause_follows_the_average_transaction_time() {
        let settings = Settings { batch_max: Setting::fixed(10), pace: Setting::fixed(5 * MS) };
        let mut receiver = BatchReceiver::<()>::new(Arc::new(CommitQueue::new(10)), settings);
        let started_at = Instant::now();
        assert_eq!(receiver.earliest_start(started_at), started_at, "there was no batch before");
        receiver.dequeued_at = Some(started_at);
        let mut after = |took: Duration| receiver.earliest_start(started_at + took) - started_at;
        assert_eq!(after(2 * MS), 5 * MS, "the minimum interval is longer");
        assert_eq!(after(16 * MS), 5 * MS, "a single slow transaction has little effect");
        for _ in 0..50 {
            after(8 * MS);
        }
        assert!(after(8 * MS).abs_diff(16 * MS) < MS / 10);
        for _ in 0..50 {
            after(100 * MS);
        }
        assert!(after(100 * MS).abs_diff(132 * MS) < MS);
    }

    #[tokio::test]
    async fn batches_keep_the_order_and_respect_the_maximum() {
        let queue = CommitQueue::new(10);
        (0..5).for_each(|n| queue.push(n).unwrap());
        let mut batch = Vec::new();
        assert!(queue.take_batch(|| 3, &mut batch).await);
        assert_eq!(batch, [0, 1, 2]);
        assert!(queue.take_batch(|| 3, &mut batch).await);
        assert_eq!(batch, [0, 1, 2, 3, 4]);
    }

    #[tokio::test]
    async fn a_full_or_closed_queue_rejects_items() {
        let queue = CommitQueue::new(1);
        queue.push(1).unwrap();
        assert_eq!(queue.push(2), Err(QueueError::Full));
        queue.close();
        assert_eq!(queue.push(3), Err(QueueError::Closed));
        let mut batch = Vec::new();
        assert!(queue.take_batch(|| 9, &mut batch).await);
        assert!(!queue.take_batch(|| 9, &mut batch).await);
        assert_eq!(batch, [1]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn concurrent_consumers_take_every_item_once() {
        let queue = Arc::new(CommitQueue::new(100_000));
        let consumers: Vec<_> = (0..8)
            .map(|_| {
                let queue = queue.clone();
                tokio::spawn(async move {
                    let mut batch = Vec::new();
                    while queue.take_batch(|| 7, &mut batch).await {}
                    batch
                })
            })
            .collect();
        let producers: Vec<_> = (0..4)
            .map(|p| {
                let queue = queue.clone();
                tokio::spawn(async move { (0..5_000).for_each(|n| queue.push(p * 5_000 + n).unwrap()) })
            })
            .collect();
        for producer in producers {
            producer.await.unwrap();
        }
        queue.close();
        let mut all = Vec::new();
        for consumer in consumers {
            all.extend(consumer.await.unwrap());
        }
        all.sort_unstable();
        assert!(all.iter().copied().eq(0..20_000));
    }
}
