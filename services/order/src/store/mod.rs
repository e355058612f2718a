//! All SQL of this service.
//!
//! Every statement is served by an index, whatever the size of its table: `messaging::database` disables scans.

mod insert;
mod list;
mod read;
mod stock_events;
mod transitions;

use std::time::Duration;

use cache::{CacheClient, ReadThroughCache};
use coordination::settings::Setting;
pub use messaging::database::{DatabaseUrl, Error, InvalidUrl, MigrationError};
use messaging::{
    InvalidMessage, Message,
    database::{
        self, ReplicaRouter,
        router::{DatabaseIdentity, ReplicaConfig},
    },
    outbox,
};
use service::config::DatabaseConfig;
use sqlx::{PgPool, postgres::PgConnectOptions};

use self::read::CachedOrder;
pub use self::{
    insert::{Attempt, InsertOutcome, OrderWriter},
    list::{OrderFilter, OrderPage, SortOrder},
    stock_events::{DecidedOrder, StockEventBatch},
};
use crate::SOURCE;

/// The application name of the connections in PostgreSQL.
const APPLICATION: &str = "plumbline-order";

const INSERT_CATALOGUE_DEAD_LETTER: &str =
    "INSERT INTO catalogue_dead_letters (partition, message_offset) VALUES ($1, $2)
     ON CONFLICT DO NOTHING";

const IS_KEY_USED: &str = "SELECT EXISTS (SELECT FROM idempotency WHERE key = $1)";

/// Append only: databases store the checksum of each migration.
const MIGRATIONS: &[(&str, &str)] = &[("orders", include_str!("../../migrations/0001_orders.sql"))];

/// The database of the order service. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Store {
    pool: PgPool,
    options: PgConnectOptions,
    replicas: ReplicaRouter,
    single_statement: Setting<bool>,
    /// Cached orders.
    order_cache: ReadThroughCache<CachedOrder>,
}

impl Store {
    /// Creates a store that connects on first use, with at most `connections` to the primary and as many to the
    /// replica. Each [`OrderWriter`] has another connection. The replica's data may be up to `max_age` old, unless a
    /// read requires fresher data.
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
            order_cache: ReadThroughCache::disabled(),
        }
    }

    /// Adds a cache for reads.
    pub fn with_cache(self, cache: &CacheClient) -> Self {
        Self { order_cache: cache.read_through(), ..self }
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

    /// Runs pending migrations. Safe to run concurrently.
    ///
    /// # Errors
    /// Returns an error if the database or a migration fails.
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

    /// Returns a writer with a connection of its own.
    pub fn writer(&self) -> OrderWriter {
        OrderWriter::new(self.options.clone(), self.single_statement.clone())
    }

    /// Returns whether an idempotency key belongs to an order.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn is_key_used(&self, key: &str) -> Result<bool, Error> {
        Ok(sqlx::query_scalar(IS_KEY_USED).bind(key).fetch_one(&self.pool).await?)
    }

    /// Sends pending cache updates and closes all connections of the pool.
    pub async fn close(&self) {
        self.order_cache.flush().await;
        self.replicas.close().await;
        self.pool.close().await;
    }

    /// Writes a catalogue message to the dead-letter topic, once for all instances. Every instance reads the message at
    /// every start.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn dead_letter_catalogue_message(&self, message: &Message, reason: &InvalidMessage) -> Result<(), Error> {
        let mut transaction = self.pool.begin().await?;
        let first = sqlx::query(INSERT_CATALOGUE_DEAD_LETTER)
            .bind(message.partition)
            .bind(message.offset)
            .execute(&mut *transaction)
            .await?
            .rows_affected()
            == 1;
        if first {
            let mut batch = outbox::OutboxBatch::new(SOURCE);
            batch.push_dead_letter(message, reason, message.trace);
            batch.write(&mut transaction).await?;
        }
        transaction.commit().await?;
        Ok(())
    }
}
