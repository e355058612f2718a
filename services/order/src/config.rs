//! Configuration and live settings of the order service.

use std::time::Duration;

use cache::Policy;
use contracts::consistency::SessionKey;
use coordination::settings::{DefineError, Definitions, Integer, Milliseconds, Setting};
use messaging::{consumer::BatchSettings, database, relay};
use service::{
    config::{CacheConfig, CommonConfig, DatabaseConfig},
    consistency,
    env::EnvReader,
    group_commit,
};

use crate::{SERVICE, store::DatabaseUrl};

/// Configuration of the order service, read from the environment at startup.
#[derive(Debug, Clone)]
pub struct Config {
    /// Configuration that all services share.
    pub common: CommonConfig,
    /// The primary database and its replica.
    pub databases: DatabaseConfig<DatabaseUrl>,
    /// Configuration of the cache.
    pub caching: CacheConfig<Policy>,
    /// Key that signs session tokens.
    pub session_key: Option<SessionKey>,
    /// Size of the connection pool. Commit workers and the relay use their own connections.
    pub database_pool: u32,
    /// Configuration of the group commit.
    pub commit: group_commit::Config,
    /// Maximum number of stock events per transaction.
    pub consumer_batch_max: i64,
    /// Linger time: how long a batch waits for more events.
    pub consumer_batch_wait: Duration,
}

impl Config {
    /// Reads all variables. Returns `None` if a required one is missing or invalid.
    pub fn read(env: &mut EnvReader) -> Option<Self> {
        let common = CommonConfig::read(env, "order", 8081);
        let databases = DatabaseConfig::read(env);
        let database_pool = env.in_range(
            "PLUMBLINE_DATABASE_POOL",
            8,
            (2, 1_000),
            "size of the connection pool; committers and the relay use their own connections",
        );
        let caching = CacheConfig::read(env, cache::Settings::TTL, &cache::Settings::TTL_RANGE);
        let session_key = consistency::read_session_key(env);
        let commit = commit(env);
        let consumer_batch_max = env.in_range(
            "PLUMBLINE_CONSUMER_BATCH_MAX",
            BatchSettings::MAX,
            BatchSettings::MAX_RANGE.into_inner(),
            "maximum number of stock events per transaction",
        );
        let consumer_batch_wait = env.millis(
            "PLUMBLINE_CONSUMER_BATCH_WAIT_MILLIS",
            BatchSettings::WAIT,
            &BatchSettings::WAIT_RANGE,
            "linger time: how long a batch waits for more events",
        );
        let (common, databases) = (common?, databases?);
        Some(Self {
            common,
            databases,
            caching,
            session_key,
            database_pool,
            commit,
            consumer_batch_max,
            consumer_batch_wait,
        })
    }
}

fn commit(env: &mut EnvReader) -> group_commit::Config {
    group_commit::Config {
        workers: env.in_range(
            "PLUMBLINE_COMMITTERS",
            2,
            (1, 256),
            "number of commit workers, each with its own connection",
        ),
        batch_max: env.in_range(
            "PLUMBLINE_COMMIT_BATCH_MAX",
            256,
            group_commit::BATCH_RANGE.into_inner(),
            "maximum number of orders per transaction",
        ),
        min_interval: env.millis(
            "PLUMBLINE_COMMIT_PACE_MILLIS",
            Duration::from_millis(5),
            &group_commit::PACE_RANGE,
            "minimum interval between transactions of one commit worker",
        ),
        queue_capacity: env.in_range(
            "PLUMBLINE_COMMIT_QUEUE",
            4_096,
            (1, 1_000_000),
            "capacity of the commit queue; if it is full, orders are answered with 503",
        ),
        timeout: Duration::from_secs(env.in_range(
            "PLUMBLINE_COMMIT_PATIENCE_SECONDS",
            5,
            (1, 60),
            "timeout for storing an order; then it is answered with 503",
        )),
    }
}

/// Live settings of the order service. Their defaults come from the configuration.
#[derive(Debug)]
pub struct Settings {
    /// Settings of the group commit.
    pub commit: group_commit::Settings,
    /// Settings of the relay.
    pub relay: relay::RelaySettings,
    /// Settings of the stock event consumer.
    pub consumer: BatchSettings,
    /// Settings of the cache.
    pub caching: cache::Settings,
    /// Whether batches are written with a single statement where possible.
    pub single_statement: Setting<bool>,
}

impl Settings {
    /// Defines all settings.
    ///
    /// # Errors
    /// Returns an error if a setting is already defined or a default is out of range. [`Config::read`] rejects such
    /// defaults.
    pub fn define(definitions: &mut Definitions, config: &Config) -> Result<Self, DefineError> {
        let batch = Integer { default: config.commit.batch_max, range: group_commit::BATCH_RANGE };
        let pace = Milliseconds { default: config.commit.min_interval, range: group_commit::PACE_RANGE };
        let commit = group_commit::Settings {
            batch_max: definitions.define(
                SERVICE.join("commit.batch_max"),
                batch,
                "orders",
                "Maximum number of orders per transaction",
            )?,
            pace: definitions.define(
                SERVICE.join("commit.pace_ms"),
                pace,
                "ms",
                "Minimum interval between transactions of one commit worker, unless a batch is full",
            )?,
        };
        let relay = relay::RelaySettings::define(definitions, &SERVICE)?;
        let (max_messages, linger) = (config.consumer_batch_max, config.consumer_batch_wait);
        let consumer = BatchSettings::define(definitions, &SERVICE, max_messages, linger)?;
        let caching = cache::Settings::define(definitions, config.caching.policy, config.caching.ttl)?;
        let single_statement = database::define_single_statement(definitions)?;
        Ok(Self { commit, relay, consumer, caching, single_statement })
    }
}
