//! Creates products and their initial stock through the services' APIs.

mod client;

use std::{
    fmt,
    net::SocketAddr,
    str::FromStr,
    sync::{
        Mutex,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use contracts::{Sku, Timestamp};
use futures::future::try_join_all;
use serde::{Serialize, Serializer};
use tokio::time::Instant;

use crate::{
    AttemptError, OperatorToken, RetryPolicy, Targets,
    http::Connection,
    retail::{Product, RetailDataset},
};
use client::{SeedClient, StockSeedResult};

/// Maximum number of attempts to set an exact stock while it is changed concurrently.
const MAX_ATTEMPTS: u32 = 10;

const MILLION: u64 = 1_000_000;

/// A product to seed, with its initial stock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SeedProduct {
    /// The SKU.
    pub sku: Sku,
    /// Name, 1 to 200 characters.
    pub name: String,
    /// Price in pence, at least 1.
    pub price_pence: i64,
    /// Initial stock, at most 1,000,000,000. Products with 0 get no adjustment.
    pub stock: u64,
}

impl RetailDataset {
    /// Returns the products of the file, with stock for a fraction of their demand.
    pub fn seed_products(&self, cover: DemandCoverage) -> Vec<SeedProduct> {
        let seed_product = |product: &Product| SeedProduct {
            sku: product.sku.clone(),
            name: product.name.clone(),
            price_pence: product.price_pence,
            stock: cover.of(product.demand),
        };
        self.products.iter().map(seed_product).collect()
    }
}

/// Creates products and their stock through the services' APIs.
#[derive(Debug, Clone)]
pub struct Seeder {
    /// All instances of the order service. Seeding waits until each can take orders for the products.
    pub orders: Targets,
    /// Instances of the inventory service.
    pub inventory: Targets,
    /// Operator token, required to change products and stock.
    pub token: OperatorToken,
    /// Number of connections, each with one request at a time; at least one.
    pub connections: usize,
    /// Retry policy.
    pub retry: RetryPolicy,
    /// How long to wait until the order service has received the last product.
    pub learnt_within: Duration,
}

/// Progress of seeding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct SeedProgress {
    /// Completed requests for products and their stock.
    pub done: u64,
    /// Number of these requests.
    pub of: u64,
}

/// Results of seeding.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct SeedReport {
    /// Number of products.
    pub products: u64,
    /// Products that were missing or had another name or price.
    pub products_put: u64,
    /// Products whose stock was added.
    pub stocked: u64,
    /// Products whose stock was added by an earlier seeding.
    pub stocked_before: u64,
    /// Products seeded earlier with a different quantity. Their stock was not changed: seeding adds stock only once, as
    /// it can't know how much has been sold since.
    pub stocked_otherwise: Vec<Sku>,
    /// Duration, in seconds.
    pub seconds: f64,
}

impl Seeder {
    /// Creates a seeder with default settings: 32 connections, and up to 30 s until the order service has the products.
    pub fn new(orders: Targets, inventory: Targets, token: OperatorToken) -> Self {
        let learnt_within = Duration::from_secs(30);
        Self { orders, inventory, token, connections: 32, retry: RetryPolicy::default(), learnt_within }
    }

    /// Creates all products and their stock, and waits until they can be ordered.
    ///
    /// The idempotency key of each stock adjustment depends on the SKU alone, so seeding again adds no stock, even with
    /// other quantities. The report lists the products whose quantity differs.
    ///
    /// # Errors
    /// Returns an error if a service rejects a request or does not respond in time, or if the order service does not
    /// receive the products in time.
    pub async fn run(
        &self,
        products: &[SeedProduct],
        progress: impl FnMut(SeedProgress) + Send,
    ) -> Result<SeedReport, SeedError> {
        let started = Instant::now();
        let client = SeedClient { seeder: self };
        let missing = client.missing(products).await?;
        let counter = ProgressCounter {
            count: AtomicU64::new(0),
            of: (missing.len() + products.len()) as u64,
            report: Mutex::new(progress),
        };

        // The last product is created on its own: its event is the last in the catalogue's topic, so an instance that
        // has received it has received all.
        let (last, others) = missing.split_last().map_or((None, &[][..]), |(last, others)| (Some(*last), others));
        self.for_each(others, &counter, async |connection, product| client.put(connection, product).await).await?;
        self.for_each(last.as_slice(), &counter, async |connection, product| client.put(connection, product).await)
            .await?;

        let started_at = Timestamp::now();
        let report = Mutex::new(SeedReport {
            products: products.len() as u64,
            products_put: missing.len() as u64,
            ..SeedReport::default()
        });
        let all: Vec<&SeedProduct> = products.iter().collect();
        self.for_each(&all, &counter, async |connection, product| {
            let result = client.stock(connection, product, started_at).await?;
            report.lock().expect("no thread panics while it holds the lock").count(product, result);
            Ok(())
        })
        .await?;
        if let Some(product) = last {
            client.wait_until_orderable(&product.sku).await?;
        }
        let mut report = report.into_inner().expect("no thread panics while it holds the lock");
        report.stocked_otherwise.sort();
        report.seconds = started.elapsed().as_secs_f64();
        Ok(report)
    }

    /// Sets the available stock of a product by an adjustment, and waits until the product can be ordered. An existing
    /// product keeps its name and price. Returns the stock before the adjustment.
    ///
    /// # Errors
    /// Returns an error if a service rejects a request or does not respond in time, or if the stock keeps changing.
    pub async fn set_exact_stock(&self, product: &SeedProduct) -> Result<i64, SeedError> {
        let client = SeedClient { seeder: self };
        let mut connection = Connection::new(self.inventory.clone(), 0);
        let before = match client.available(&mut connection, product).await? {
            Some(available) => available,
            None => {
                client.put(&mut connection, product).await?;
                0
            }
        };
        client.wait_until_orderable(&product.sku).await?;
        let (mut found, mut attempts) = (before, 0);
        while u64::try_from(found) != Ok(product.stock) {
            if attempts == MAX_ATTEMPTS {
                return Err(SeedError::NotExact { sku: product.sku.clone(), wanted: product.stock, found });
            }
            found = client.adjust_to(&mut connection, product, found).await?;
            attempts += 1;
        }
        Ok(before)
    }

    /// Repairs the stock levels of products that were sold without locks, and returns the corrections.
    ///
    /// # Errors
    /// Returns an error if the inventory service rejects the request or does not respond in time.
    pub async fn recount(&self, skus: Vec<Sku>) -> Result<Vec<contracts::inventory::StockCorrection>, SeedError> {
        SeedClient { seeder: self }.recount(skus).await
    }

    /// Calls `work` for each product, on several connections.
    async fn for_each(
        &self,
        products: &[&SeedProduct],
        counter: &ProgressCounter<impl FnMut(SeedProgress)>,
        work: impl AsyncFn(&mut Connection, &SeedProduct) -> Result<(), SeedError>,
    ) -> Result<(), SeedError> {
        let next = AtomicUsize::new(0);
        let worker = async |n: usize| {
            let mut connection = Connection::new(self.inventory.clone(), n);
            while let Some(product) = products.get(next.fetch_add(1, Relaxed)) {
                work(&mut connection, product).await?;
                counter.increment();
            }
            Ok(())
        };
        try_join_all((0..self.connections.clamp(1, products.len().max(1))).map(worker)).await.map(drop)
    }
}

impl SeedReport {
    fn count(&mut self, product: &SeedProduct, result: StockSeedResult) {
        match result {
            StockSeedResult::Added => self.stocked += 1,
            StockSeedResult::AlreadyAdded => self.stocked_before += 1,
            StockSeedResult::DifferentQuantity => self.stocked_otherwise.push(product.sku.clone()),
            StockSeedResult::NoStock => {}
        }
    }
}

/// Counts completed requests and reports the progress.
struct ProgressCounter<F> {
    count: AtomicU64,
    of: u64,
    report: Mutex<F>,
}

impl<F: FnMut(SeedProgress)> ProgressCounter<F> {
    fn increment(&self) {
        let done = self.count.fetch_add(1, Relaxed) + 1;
        let mut report = self.report.lock().expect("the progress callback does not panic");
        report(SeedProgress { done, of: self.of });
    }
}

/// An error from seeding. Everything created so far remains; seeding again continues from there.
#[derive(Debug, thiserror::Error)]
pub enum SeedError {
    /// A service rejected a request, usually because of a wrong operator token.
    #[error("{what} failed with status {status}: {detail}")]
    Refused {
        /// The operation.
        what: String,
        /// The HTTP status.
        status: u16,
        /// The service's error message.
        detail: String,
    },
    /// There was no final response.
    #[error("{what}: {last}")]
    Unanswered {
        /// The operation.
        what: String,
        /// Reason the last attempt failed.
        last: AttemptError,
    },
    /// A response could not be decoded.
    #[error("{what}: invalid response: {source}")]
    Body {
        /// The operation.
        what: String,
        /// The cause.
        source: serde_json::Error,
    },
    /// The stock is changed concurrently.
    #[error("could not set the stock of {sku} to {wanted} (now {found}): it is changed concurrently")]
    NotExact {
        /// The product.
        sku: Sku,
        /// The required stock.
        wanted: u64,
        /// The current stock.
        found: i64,
    },
    /// An instance of the order service did not receive a product in time.
    #[error("the order service at {service} did not receive product {sku} within {} s", within.as_secs())]
    NotLearnt {
        /// The instance.
        service: SocketAddr,
        /// The product.
        sku: Sku,
        /// The time limit.
        within: Duration,
    },
}

/// Text that is not a valid fraction of the demand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be a number from 0 to 1000 with at most six decimals, for example 0.95")]
pub struct InvalidDemandCoverage;

/// Initial stock as a fraction of the demand: with 0.95 one unit in twenty is missing. Stored in millionths, so that
/// the same text always gives the same stock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DemandCoverage(u64);

impl DemandCoverage {
    /// Returns the stock for a demand, rounded up.
    pub fn of(self, demand: u64) -> u64 {
        let millionths = u128::from(demand) * u128::from(self.0);
        u64::try_from(millionths.div_ceil(u128::from(MILLION))).unwrap_or(u64::MAX)
    }
}

impl Default for DemandCoverage {
    /// Returns 0.95.
    fn default() -> Self {
        Self(950_000)
    }
}

impl FromStr for DemandCoverage {
    type Err = InvalidDemandCoverage;

    fn from_str(text: &str) -> Result<Self, InvalidDemandCoverage> {
        let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
        let digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
        if whole.is_empty() || fraction.len() > 6 || !digits(whole) || !digits(fraction) {
            return Err(InvalidDemandCoverage);
        }
        let whole: u64 = whole.parse().map_err(|_| InvalidDemandCoverage)?;
        let fraction: u64 = format!("{fraction:0<6}").parse().map_err(|_| InvalidDemandCoverage)?;
        let millionths = whole.checked_mul(MILLION).and_then(|whole| whole.checked_add(fraction));
        millionths.filter(|&millionths| millionths <= 1_000 * MILLION).map(Self).ok_or(InvalidDemandCoverage)
    }
}

impl fmt::Display for DemandCoverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = format!("{}.{:06}", self.0 / MILLION, self.0 % MILLION);
        f.write_str(text.trim_end_matches('0').trim_end_matches('.'))
    }
}

impl Serialize for DemandCoverage {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stock_is_rounded_up_and_exact() {
        let cover = |text: &str| text.parse::<DemandCoverage>().unwrap();
        for (text, demand, stock) in [
            ("0.95", 20, 19),
            ("0.95", 21, 20),
            ("0.95", 1, 1),
            ("0", 7, 0),
            ("1", 7, 7),
            ("0.07", 100, 7),
            ("2.5", 3, 8),
        ] {
            assert_eq!(cover(text).of(demand), stock, "{text} of {demand}");
        }
        assert_eq!(DemandCoverage::default().to_string(), "0.95");
        assert_eq!(cover("3").to_string(), "3");
    }

    #[test]
    fn other_text_is_rejected() {
        for text in ["", "-1", "1001", "0.1234567", "0,5", ".5", "1e2", "NaN"] {
            assert_eq!(text.parse::<DemandCoverage>(), Err(InvalidDemandCoverage), "{text}");
        }
    }
}
