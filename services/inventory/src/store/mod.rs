//! All SQL of this service.
//!
//! **Query plans do not depend on table sizes.** An index serves every statement; `messaging::database` disables
//! sequential scans.
//!
//! **Locks are acquired in one order**: the lock for all SKUs, inbox offsets, rows of `stock` by SKU, rows of
//! `reservations` by order id. Every transaction keeps to it, which prevents deadlocks.

mod adjust;
mod cached;
mod expire;
mod order_events;
mod products;
mod recount;
mod reservation_requests;
mod reservations;
mod rows;
mod stock;

use std::{sync::Arc, time::Duration};

use cache::CacheClient;
use coordination::settings::Setting;
use locks::{FencingToken, LockLost};
use messaging::{
    consumer::HandleError,
    database::{
        self,
        router::{DatabaseIdentity, ReplicaConfig},
    },
    inbox,
};
use service::config::DatabaseConfig;
use sqlx::{
    PgPool, Postgres,
    postgres::{PgArguments, PgConnectOptions},
    query::Query,
};

use cached::Caches;

pub use adjust::AdjustOutcome;
pub use database::{DatabaseUrl, Error, InvalidUrl, MigrationError, ReplicaRouter};
pub use expire::{ExpiredReservations, SweepOutcome};
pub use order_events::{BatchContext, BatchOutcome, BatchPart, CancelledLines, OrderEventBatch, WaitTimes};
pub use products::PutOutcome;
pub use reservation_requests::ReleaseOutcome;

type Statement<'q> = Query<'q, Postgres, PgArguments>;

/// `application_name` of the database connections.
const APPLICATION: &str = "plumbline-inventory";

/// Append only: databases store the checksum of each migration.
const MIGRATIONS: &[(&str, &str)] = &[
    ("inventory", include_str!("../../migrations/0001_inventory.sql")),
    ("traces", include_str!("../../migrations/0002_traces.sql")),
    ("locks", include_str!("../../migrations/0003_locks.sql")),
];

/// The database of the inventory service. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Store {
    pool: PgPool,
    options: PgConnectOptions,
    replicas: ReplicaRouter,
    single_statement: Setting<bool>,
    caches: Caches,
    /// The write mode that this process has registered.
    write_mode: Arc<stock::RegisteredWriteMode>,
}

impl Store {
    /// Creates a store with up to `connections` connections to the primary, and as many to the replica if there is one.
    /// The replica serves reads for which it is recent enough; if a read sets no other limit, its data may be up to
    /// `max_age` old. Connects on first use.
    pub fn new(databases: &DatabaseConfig<DatabaseUrl>, connections: u32, max_age: &Setting<Duration>) -> Self {
        let options = databases.primary.connect_options(APPLICATION);
        let pool = database::pool(&options, connections);
        let replica = databases.replica.as_ref();
        let replica_config = replica.map(|replica| ReplicaConfig::new(replica, APPLICATION, connections, max_age));
        let replicas = ReplicaRouter::new(&pool, replica_config.as_ref());
        Self {
            pool,
            options,
            replicas,
            single_statement: Setting::fixed(true),
            caches: Caches::disabled(),
            write_mode: Arc::default(),
        }
    }

    /// Adds a cache for reads. It is updated after every change.
    pub fn with_cache(self, cache: &CacheClient) -> Self {
        Self { caches: Caches::new(cache), ..self }
    }

    /// Lets a live setting choose between a single statement and a transaction of several.
    pub fn with_single_statement(self, single_statement: Setting<bool>) -> Self {
        Self { single_statement, ..self }
    }

    /// Returns the identity of the database.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn identity(&self) -> Result<DatabaseIdentity, Error> {
        self.replicas.identity().await
    }

    /// Runs pending migrations. Several instances may do so concurrently.
    ///
    /// # Errors
    /// Returns an error if the database is unavailable or a migration fails.
    pub async fn migrate(&self) -> Result<(), MigrationError> {
        database::migrate(&self.pool, MIGRATIONS).await
    }

    /// Returns the connection pool, for the inbox.
    pub fn pool(&self) -> &PgPool {
        &self.pool
    }

    /// Returns the connection options, for the relay.
    pub fn options(&self) -> &PgConnectOptions {
        &self.options
    }

    /// Finishes pending cache updates and closes all connections.
    pub async fn close(&self) {
        self.caches.flush().await;
        self.replicas.close().await;
        self.pool.close().await;
    }
}

/// Reason a stock update was rolled back.
#[derive(Debug, thiserror::Error)]
pub enum StockUpdateError {
    /// The stock was changed since it was read, or has a greater fencing token.
    #[error("the stock was changed by a later lock owner{}", .by.map(|token| format!(", with token {token}")).unwrap_or_default())]
    Conflict {
        /// The greater fencing token, if there is one.
        by: Option<FencingToken>,
    },
    /// The lock was lost before the update.
    #[error(transparent)]
    LockLost(#[from] LockLost),
    /// The lock service is unavailable, and other instances may write without checking row locks.
    #[error("lock service unavailable, and row locks are unsafe with the current lock strategy")]
    UnsafeFallback,
    /// A concurrent request stored a reservation with the same id.
    #[error("a concurrent request stored a reservation with the same id")]
    IdConflict,
    /// Another consumer has processed part of the batch.
    #[error("another consumer has processed part of this batch")]
    Superseded,
    /// The database failed.
    #[error(transparent)]
    Database(#[from] Error),
}

impl StockUpdateError {
    /// Returns the `error.type` for spans and metrics.
    pub fn class(&self) -> &'static str {
        match self {
            Self::Conflict { .. } => "overtaken",
            Self::LockLost(_) => "lost",
            Self::UnsafeFallback => "unguarded",
            Self::IdConflict => "id_taken",
            Self::Superseded => "superseded",
            Self::Database(_) => "database",
        }
    }
}

impl From<sqlx::Error> for StockUpdateError {
    fn from(error: sqlx::Error) -> Self {
        Self::Database(error.into())
    }
}

impl From<inbox::AdvanceError> for StockUpdateError {
    fn from(error: inbox::AdvanceError) -> Self {
        match error {
            inbox::AdvanceError::Superseded => Self::Superseded,
            inbox::AdvanceError::Database(error) => error.into(),
        }
    }
}

impl From<StockUpdateError> for HandleError {
    fn from(error: StockUpdateError) -> Self {
        match error {
            StockUpdateError::Superseded => Self::Superseded,
            other => Self::Unavailable { class: other.class(), source: Box::new(other) },
        }
    }
}
