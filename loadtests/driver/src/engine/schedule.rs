//! The requests of a run, and the workers that send them at their scheduled times.

use std::{
    cell::{Cell, RefCell},
    collections::VecDeque,
    rc::Rc,
    time::Duration,
};

use tokio::{sync::Notify, task::JoinSet};
use tokio_util::sync::CancellationToken;

use super::{GRACE, RunClock, RunConfig, RunLimit, stats::RunStats, with_grace};
use crate::http::{ApiRequest, AttemptError, Connection, RequestOutcome, RetryPolicy, Targets, send_with_retries};

/// Number of consecutive overdue requests after which the connections get a chance to run.
const BURST: u32 = 32;
/// Number of connections for stock adjustments. A replay has one adjustment for every few orders.
const ADJUSTMENT_CONNECTIONS: usize = 8;

/// A request with its scheduled send time.
#[derive(Debug, Clone)]
pub(crate) struct ScheduledRequest {
    /// Offset from the start of the run, not less than that of the request before.
    pub(crate) at: Duration,
    pub(crate) request: RequestKind,
}

/// Kind of a request.
#[derive(Debug, Clone)]
pub(crate) enum RequestKind {
    Order(ApiRequest),
    Adjustment(ApiRequest),
}

/// The requests of a run.
pub(crate) enum Schedule {
    /// Requests are sent on schedule, however fast the services respond.
    OpenLoop {
        /// Number of orders.
        orders: u64,
        /// Instances that take the stock adjustments; required if there are any.
        inventory: Option<Targets>,
        /// The requests in the order of their scheduled send times.
        requests: Box<dyn Iterator<Item = ScheduledRequest> + Send>,
    },
    /// Every connection sends its next order as soon as the last one has a response, until the run's limit.
    ClosedLoop {
        /// An endless sequence of orders.
        orders: Box<dyn Iterator<Item = ApiRequest> + Send>,
    },
}

/// Sends all requests, and returns when each has a response or was given up.
pub(super) async fn send(config: &RunConfig, schedule: Schedule, clock: RunClock, stats: &Rc<RefCell<RunStats>>) {
    let mut workers = JoinSet::new();
    let mut start = |source: JobSource, connection: Connection| {
        let worker = Worker {
            source,
            connection,
            retry: config.retry,
            interrupt: config.interrupt.clone(),
            clock,
            stats: stats.clone(),
        };
        workers.spawn_local(worker.run());
    };
    match schedule {
        Schedule::ClosedLoop { orders } => {
            let interrupt = config.interrupt.clone();
            let orders = Box::new(orders.take_while(move |_| !interrupt.is_cancelled()));
            let source = Rc::new(ClosedLoopSource::new(orders, config.limit, clock));
            for n in 0..config.connections {
                start(JobSource::ClosedLoop(source.clone()), Connection::new(config.orders.clone(), n));
            }
        }
        Schedule::OpenLoop { requests, inventory, .. } => {
            let queues = Queues::default();
            for n in 0..config.connections {
                start(JobSource::Queue(queues.orders.clone()), Connection::new(config.orders.clone(), n));
            }
            for (n, targets) in inventory.iter().cycle().take(ADJUSTMENT_CONNECTIONS).enumerate() {
                start(JobSource::Queue(queues.adjustments.clone()), Connection::new(targets.clone(), n));
            }
            config.interrupt.run_until_cancelled(queues.fill(config, requests, clock, stats)).await;
            queues.orders.close();
            queues.adjustments.close();
        }
    }
    while workers.join_next().await.is_some() {}
}

#[derive(Default)]
struct Queues {
    orders: Rc<Queue>,
    adjustments: Rc<Queue>,
}

impl Queues {
    /// Puts each request into its queue at its scheduled time.
    async fn fill(
        &self,
        config: &RunConfig,
        requests: impl Iterator<Item = ScheduledRequest>,
        clock: RunClock,
        stats: &RefCell<RunStats>,
    ) {
        let mut overdue = 0;
        for ScheduledRequest { at, request } in requests {
            if at > config.limit.sending || stats.borrow().planned() >= config.limit.orders {
                break;
            }
            if at > clock.elapsed() {
                overdue = 0;
                tokio::time::sleep_until(clock.instant(at)).await;
            } else {
                overdue += 1;
                if overdue % BURST == 0 {
                    tokio::task::yield_now().await;
                }
            }
            match request {
                RequestKind::Order(_) if !stats.borrow_mut().admit_order(config.in_flight) => {}
                RequestKind::Order(_) => self.orders.push(Job { scheduled_at: at, request }),
                RequestKind::Adjustment(_) => {
                    stats.borrow_mut().count_adjustment();
                    self.adjustments.push(Job { scheduled_at: at, request });
                }
            }
        }
    }
}

/// Sends the requests from its source over one connection, one at a time.
struct Worker {
    source: JobSource,
    connection: Connection,
    retry: RetryPolicy,
    interrupt: CancellationToken,
    clock: RunClock,
    stats: Rc<RefCell<RunStats>>,
}

impl Worker {
    /// Runs until the source has no more requests.
    async fn run(mut self) {
        while let Some(Job { scheduled_at, request }) = self.source.next().await {
            let is_abandoned = matches!(self.source, JobSource::Queue(_)) && self.interrupt.is_cancelled();
            match request {
                RequestKind::Order(_) if is_abandoned => self.stats.borrow_mut().drop_late(),
                RequestKind::Adjustment(_) if is_abandoned => {}
                RequestKind::Order(request) => self.place_order(scheduled_at, &request).await,
                RequestKind::Adjustment(request) => {
                    let outcome = self.send(scheduled_at, &request).await;
                    self.stats.borrow_mut().record_adjustment(&outcome);
                }
            }
        }
    }

    async fn place_order(&mut self, scheduled_at: Duration, request: &ApiRequest) {
        let lag = self.clock.elapsed().saturating_sub(scheduled_at);
        if lag > self.retry.total_timeout {
            self.stats.borrow_mut().drop_late();
            return;
        }
        self.stats.borrow_mut().record_sent(lag);
        let outcome = self.send(scheduled_at, request).await;
        self.stats.borrow_mut().record_order(scheduled_at, request, &outcome);
    }

    async fn send(&mut self, scheduled_at: Duration, request: &ApiRequest) -> RequestOutcome {
        let scheduled_at = self.clock.instant(scheduled_at);
        let stats = &self.stats;
        let failed = |error| stats.borrow_mut().record_retry(error);
        let sending = send_with_retries(&mut self.connection, request, &self.retry, scheduled_at, failed);
        with_grace(&self.interrupt, GRACE, sending)
            .await
            .unwrap_or(RequestOutcome::GaveUp { last: AttemptError::TimedOut, possibly_applied: true })
    }
}

/// A request and the time from which its latency counts.
struct Job {
    scheduled_at: Duration,
    request: RequestKind,
}

/// Source of requests for the workers.
#[derive(Clone)]
enum JobSource {
    /// Filled on schedule by the dispatcher.
    Queue(Rc<Queue>),
    /// Generated when a worker is free.
    ClosedLoop(Rc<ClosedLoopSource>),
}

impl JobSource {
    /// Returns the next request, or `None` if there are no more.
    async fn next(&self) -> Option<Job> {
        match self {
            Self::Queue(queue) => queue.next().await,
            Self::ClosedLoop(source) => source.next(),
        }
    }
}

/// Requests that wait for a free connection, oldest first.
#[derive(Default)]
struct Queue {
    waiting: RefCell<VecDeque<Job>>,
    closed: Cell<bool>,
    changed: Notify,
}

impl Queue {
    fn push(&self, job: Job) {
        self.waiting.borrow_mut().push_back(job);
        // Wakes the worker that became idle last, as its connection is warm; surplus connections are never opened.
        self.changed.notify_last();
    }

    /// Marks the end of the queue.
    fn close(&self) {
        self.closed.set(true);
        self.changed.notify_waiters();
    }

    async fn next(&self) -> Option<Job> {
        loop {
            // No other task runs between this check and the first poll of `notified`, so no notification is missed.
            if let Some(job) = self.waiting.borrow_mut().pop_front() {
                return Some(job);
            }
            if self.closed.get() {
                return None;
            }
            self.changed.notified().await;
        }
    }
}

/// Generates orders until the run's limit.
struct ClosedLoopSource {
    orders: RefCell<Box<dyn Iterator<Item = ApiRequest> + Send>>,
    issued: Cell<u64>,
    limit: RunLimit,
    clock: RunClock,
}

impl ClosedLoopSource {
    fn new(orders: Box<dyn Iterator<Item = ApiRequest> + Send>, limit: RunLimit, clock: RunClock) -> Self {
        Self { orders: RefCell::new(orders), issued: Cell::new(0), limit, clock }
    }

    fn next(&self) -> Option<Job> {
        let now = self.clock.elapsed();
        if now >= self.limit.sending || self.issued.get() >= self.limit.orders {
            return None;
        }
        self.issued.set(self.issued.get() + 1);
        let request = self.orders.borrow_mut().next()?;
        Some(Job { scheduled_at: now, request: RequestKind::Order(request) })
    }
}
