//! Read load: reads of products and stock, with products as popular as in real orders, and some writes.

mod report;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    rc::Rc,
    time::Duration,
};

use contracts::{OrderId, Sku, consistency::Level};
use hyper::header::HeaderValue;
use rand::{Rng, SeedableRng, rngs::SmallRng};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use crate::{
    OperatorToken, Rate, Targets, ThreadError,
    engine::{PROGRESS_EVERY, RunClock, idempotency_key, run_on_driver_thread},
    http::{ApiRequest, Connection, RetryPolicy, path, percent_encode, send_with_retries},
    retail::RetailDataset,
    statistics::Weights,
    stock_client,
};
pub use report::BrowseReport;
use report::BrowseStats;

/// Maximum duration of a run.
pub const LONGEST: Duration = Duration::from_secs(3_600);
/// Maximum number of connections.
pub const MAX_CONNECTIONS: usize = 4_096;

/// Reason given for stock adjustments.
const REASON: &str = "browse";

/// How long after the end of the run overdue requests are still sent.
const OVERDUE_LIMIT: Duration = Duration::from_secs(10);

/// Configuration of a read load.
#[derive(Debug, Clone)]
pub struct BrowseConfig {
    /// Instances of the inventory service.
    pub inventory: Targets,
    /// Operator token, required for stock adjustments.
    pub token: OperatorToken,
    /// How often each product is requested. All products must exist in the shop.
    pub popularity: Popularity,
    /// Requests per second (open loop); `None` keeps every connection busy (closed loop).
    pub rate: Option<Rate>,
    /// Duration of the run.
    pub duration: Duration,
    /// Number of connections. Each is a session with one request at a time.
    pub connections: usize,
    /// Consistency level of the reads.
    pub level: Level,
    /// Share of requests that add one unit to a stock, from 0 to 1. Half of the others read a product, half its stock.
    pub write_share: f64,
    /// Seed of the random choices of each connection.
    pub seed: u64,
    /// Ends the run early, with a report of the requests so far.
    pub interrupt: CancellationToken,
}

/// An invalid configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidBrowseConfig {
    /// There are no products.
    #[error("the file contains no products")]
    Products,
    /// The duration is zero or too long.
    #[error("the duration must be greater than 0 and at most {} s", LONGEST.as_secs())]
    Lasting,
    /// There are no connections, or too many.
    #[error("the number of connections must be between 1 and {MAX_CONNECTIONS}")]
    Connections,
    /// The write share is not between 0 and 1.
    #[error("the write share must be between 0 and 1")]
    WriteShare,
}

/// An error from a read load.
#[derive(Debug, thiserror::Error)]
pub enum BrowseError {
    /// See [`InvalidBrowseConfig`].
    #[error(transparent)]
    Browse(#[from] InvalidBrowseConfig),
    /// See [`ThreadError`].
    #[error(transparent)]
    Thread(#[from] ThreadError),
}

impl BrowseConfig {
    fn validate(&self) -> Result<(), InvalidBrowseConfig> {
        match self {
            Self { popularity, .. } if popularity.is_empty() => Err(InvalidBrowseConfig::Products),
            Self { duration, .. } if duration.is_zero() || *duration > LONGEST => Err(InvalidBrowseConfig::Lasting),
            Self { connections, .. } if !(1..=MAX_CONNECTIONS).contains(connections) => {
                Err(InvalidBrowseConfig::Connections)
            }
            Self { write_share, .. } if !(0.0..=1.0).contains(write_share) => Err(InvalidBrowseConfig::WriteShare),
            _ => Ok(()),
        }
    }
}

/// Runs a read load and returns its report. Calls `progress` with the elapsed time every 100 ms. Dropping the future
/// stops the run.
///
/// # Errors
/// Returns an error if the configuration is invalid or the driver's thread can't be started.
pub async fn run(
    config: BrowseConfig,
    progress: impl FnMut(Duration) + Send + 'static,
) -> Result<BrowseReport, BrowseError> {
    config.validate()?;
    Ok(run_on_driver_thread(move || perform(config, progress)).await?)
}

async fn perform(config: BrowseConfig, mut progress: impl FnMut(Duration)) -> BrowseReport {
    let clock = RunClock::start();
    let pacer = Rc::new(RequestPacer::new(config.rate, config.duration, clock));
    let stats = Rc::new(RefCell::new(BrowseStats::default()));
    let config = Rc::new(config);
    let mut workers = JoinSet::new();
    for number in 0..config.connections {
        let worker = Worker::new(number, Rc::clone(&config), clock, Rc::clone(&pacer), Rc::clone(&stats));
        workers.spawn_local(worker.run());
    }
    let mut ticks = tokio::time::interval(PROGRESS_EVERY);
    loop {
        tokio::select! {
            ended = workers.join_next() => if ended.is_none() { break },
            () = config.interrupt.cancelled() => return stats.take().report(&config, 0),
            _ = ticks.tick() => progress(clock.elapsed()),
        }
    }
    stats.take().report(&config, pacer.dropped())
}

/// Products, weighted by their share of the order lines in a retail file.
#[derive(Debug, Clone, PartialEq)]
pub struct Popularity {
    skus: Vec<Sku>,
    weights: Weights,
}

impl Popularity {
    /// Counts the order lines of each product in a retail file.
    pub fn of(retail: &RetailDataset) -> Self {
        let mut lines: BTreeMap<&Sku, u64> = BTreeMap::new();
        for line in retail.sales().flat_map(|sale| &sale.lines) {
            *lines.entry(&line.sku).or_default() += 1;
        }
        let weights = Weights::new(lines.values().map(|&count| count as f64));
        Self { skus: lines.into_keys().cloned().collect(), weights }
    }

    /// Returns whether there are no products.
    pub fn is_empty(&self) -> bool {
        self.skus.is_empty()
    }

    fn sample(&self, random: &mut SmallRng) -> &Sku {
        &self.skus[self.weights.sample_at(random.random())]
    }
}

/// Sends the requests of a read load over one connection.
struct Worker {
    config: Rc<BrowseConfig>,
    random: SmallRng,
    connection: Connection,
    session: Option<HeaderValue>,
    clock: RunClock,
    pacer: Rc<RequestPacer>,
    stats: Rc<RefCell<BrowseStats>>,
}

impl Worker {
    fn new(
        number: usize,
        config: Rc<BrowseConfig>,
        clock: RunClock,
        pacer: Rc<RequestPacer>,
        stats: Rc<RefCell<BrowseStats>>,
    ) -> Self {
        let random = SmallRng::seed_from_u64(config.seed.wrapping_mul(0x9E37_79B9).wrapping_add(number as u64));
        let connection = Connection::new(config.inventory.clone(), number);
        Self { config, random, connection, session: None, clock, pacer, stats }
    }

    /// Sends requests until the run ends.
    async fn run(mut self) {
        while let Some(due) = self.pacer.next().await {
            let sku = self.config.popularity.sample(&mut self.random).clone();
            let is_write = self.random.random_bool(self.config.write_share);
            let request = if is_write { self.write_request(&sku) } else { self.read_request(&sku) };
            self.stats.borrow_mut().record_sent(self.clock.elapsed().saturating_sub(due));
            let outcome =
                send_with_retries(&mut self.connection, &request, &RetryPolicy::ONCE, self.clock.instant(due), |_| {})
                    .await;
            let latency = self.clock.elapsed().saturating_sub(due);
            if let Some(token) =
                self.stats.borrow_mut().record_outcome(&outcome, is_write, latency, self.clock.elapsed())
            {
                self.session = Some(token);
            }
        }
    }

    fn read_request(&mut self, sku: &Sku) -> ApiRequest {
        let product = || ApiRequest::get(path(format!("/products/{}", percent_encode(sku.as_str()))));
        let request = if self.random.random_bool(0.5) { product() } else { stock_client::get_stock(sku) };
        stock_client::with_session(stock_client::with_level(request, self.config.level), self.session.as_ref())
    }

    fn write_request(&self, sku: &Sku) -> ApiRequest {
        let key = idempotency_key(format!("{REASON}-{}", OrderId::generate()));
        stock_client::with_session(
            stock_client::adjust_stock(sku, 1, REASON, key, &self.config.token),
            self.session.as_ref(),
        )
    }
}

/// Hands out requests at their scheduled send times (open loop), or at once (closed loop).
struct RequestPacer {
    rate: Option<Rate>,
    duration: Duration,
    clock: RunClock,
    scheduled: u64,
    issued: Cell<u64>,
}

impl RequestPacer {
    fn new(rate: Option<Rate>, duration: Duration, clock: RunClock) -> Self {
        let scheduled = rate.map_or(0, |rate| (duration.as_secs_f64() * rate.get()).ceil() as u64);
        Self { rate, duration, clock, scheduled, issued: Cell::new(0) }
    }

    /// Waits until the next request is due and returns the time from which its latency counts. Returns `None` at the
    /// end of the run.
    async fn next(&self) -> Option<Duration> {
        let now = self.clock.elapsed();
        let Some(rate) = self.rate else { return (now < self.duration).then_some(now) };
        let n = self.issued.get();
        if n >= self.scheduled || now > self.duration + OVERDUE_LIMIT {
            return None;
        }
        self.issued.set(n + 1);
        let due = rate.due(n);
        if due > now {
            tokio::time::sleep_until(self.clock.instant(due)).await;
        }
        Some(due)
    }

    /// Returns the number of scheduled requests that were not sent because no connection was free.
    fn dropped(&self) -> u64 {
        self.scheduled - self.issued.get()
    }
}
