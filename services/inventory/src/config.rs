//! Configuration and live settings of the inventory service.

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

use crate::{SERVICE, locking, store::DatabaseUrl, sweep};

/// Configuration of the inventory service, read from environment variables.
#[derive(Debug, Clone)]
pub struct Config {
    /// Configuration that all services share.
    pub common: CommonConfig,
    /// The primary database and its replica.
    pub databases: DatabaseConfig<DatabaseUrl>,
    /// Configuration of the cache.
    pub caching: CacheConfig<Policy>,
    /// The key that signs session tokens.
    pub session_key: Option<SessionKey>,
    /// Size of the connection pool; the relay has its own connections.
    pub database_pool: u32,
    /// Maximum number of order events per transaction.
    pub consumer_batch_max: i64,
    /// Linger time: how long a batch of order events waits for more.
    pub consumer_batch_wait: Duration,
    /// Configuration of the sweep.
    pub sweep: sweep::Config,
    /// Configuration of the group commit of reservation requests.
    pub reserver: group_commit::Config,
    /// Configuration of stock locks.
    pub locking: locking::Config,
}

impl Config {
    /// Reads all variables. Returns `None` if a required one is missing or invalid.
    pub fn read(env: &mut EnvReader) -> Option<Self> {
        let common = CommonConfig::read(env, "inventory", 8082);
        let databases = DatabaseConfig::read(env);
        let database_pool = env.in_range(
            "PLUMBLINE_DATABASE_POOL",
            8,
            (3, 1_000),
            "size of the connection pool; the relay uses its own connections",
        );
        let caching = CacheConfig::read(env, cache::Settings::TTL, &cache::Settings::TTL_RANGE);
        let session_key = consistency::read_session_key(env);
        let consumer_batch_max = env.in_range(
            "PLUMBLINE_CONSUMER_BATCH_MAX",
            BatchSettings::MAX,
            BatchSettings::MAX_RANGE.into_inner(),
            "maximum number of order events per transaction",
        );
        let consumer_batch_wait = env.millis(
            "PLUMBLINE_CONSUMER_BATCH_WAIT_MILLIS",
            BatchSettings::WAIT,
            &BatchSettings::WAIT_RANGE,
            "linger time: how long a batch waits for more events",
        );
        let sweep = sweep(env);
        let reserver = reserver(env);
        let locking = locking::Config::read(env, common.as_ref());
        let (common, databases) = (common?, databases?);
        Some(Self {
            common,
            databases,
            caching,
            session_key,
            database_pool,
            consumer_batch_max,
            consumer_batch_wait,
            sweep,
            reserver,
            locking,
        })
    }
}

/// Live settings of the inventory service. Their defaults come from the configuration.
#[derive(Debug)]
pub struct Settings {
    /// The sweep for expired reservations.
    pub sweep: sweep::Settings,
    /// The relay.
    pub relay: relay::RelaySettings,
    /// The consumer of order events.
    pub consumer: BatchSettings,
    /// The group commit of reservation requests.
    pub reserver: group_commit::Settings,
    /// Stock locks.
    pub locking: locking::Settings,
    /// The cache.
    pub caching: cache::Settings,
    /// Whether batches are written with a single statement where possible.
    pub single_statement: Setting<bool>,
}

impl Settings {
    /// Defines all settings.
    ///
    /// # Errors
    /// Returns an error if a setting is already defined, or if a configured value is out of range; [`Config::read`]
    /// rejects such values.
    pub fn define(definitions: &mut Definitions, config: &Config) -> Result<Self, DefineError> {
        let seconds = Integer { default: config.sweep.time_to_live_seconds, range: sweep::TIME_TO_LIVE_RANGE };
        let interval = Milliseconds { default: config.sweep.interval, range: sweep::INTERVAL_RANGE };
        let sweep = sweep::Settings {
            time_to_live_seconds: definitions.define(
                SERVICE.join("reservation.ttl_seconds"),
                seconds,
                "s",
                "Time to live of a reservation that is not confirmed",
            )?,
            interval: definitions.define(
                SERVICE.join("sweep.interval_ms"),
                interval,
                "ms",
                "Interval between sweeps for expired reservations",
            )?,
        };
        let relay = relay::RelaySettings::define(definitions, &SERVICE)?;
        let (max, wait) = (config.consumer_batch_max, config.consumer_batch_wait);
        let consumer = BatchSettings::define(definitions, &SERVICE, max, wait)?;
        let batch = Integer { default: config.reserver.batch_max, range: group_commit::BATCH_RANGE };
        let pace = Milliseconds { default: config.reserver.min_interval, range: group_commit::PACE_RANGE };
        let reserver = group_commit::Settings {
            batch_max: definitions.define(
                SERVICE.join("reserve.batch_max"),
                batch,
                "requests",
                "Maximum number of reservation requests per transaction",
            )?,
            pace: definitions.define(
                SERVICE.join("reserve.pace_ms"),
                pace,
                "ms",
                "Minimum interval between transactions of one reservation worker, unless a batch is full",
            )?,
        };
        let locking = locking::Settings::define(definitions, &config.locking)?;
        let caching = cache::Settings::define(definitions, config.caching.policy, config.caching.ttl)?;
        let single_statement = database::define_single_statement(definitions)?;
        Ok(Self { sweep, relay, consumer, reserver, locking, caching, single_statement })
    }
}

fn reserver(env: &mut EnvReader) -> group_commit::Config {
    group_commit::Config {
        workers: env.in_range("PLUMBLINE_RESERVERS", 1, (1, 64), "number of workers for reservation requests"),
        batch_max: env.in_range(
            "PLUMBLINE_RESERVE_BATCH_MAX",
            256,
            group_commit::BATCH_RANGE.into_inner(),
            "maximum number of reservation requests per transaction",
        ),
        min_interval: env.millis(
            "PLUMBLINE_RESERVE_PACE_MILLIS",
            Duration::from_millis(5),
            &group_commit::PACE_RANGE,
            "minimum interval between transactions of one reservation worker",
        ),
        queue_capacity: env.in_range(
            "PLUMBLINE_RESERVE_QUEUE",
            4_096,
            (1, 1_000_000),
            "capacity of the reservation queue; if it is full, requests are answered with 503",
        ),
        timeout: Duration::from_secs(env.in_range(
            "PLUMBLINE_RESERVE_PATIENCE_SECONDS",
            10,
            (1, 60),
            "timeout of a reservation request; then it is answered with 503",
        )),
    }
}

fn sweep(env: &mut EnvReader) -> sweep::Config {
    let time_to_live_seconds = env.in_range(
        "PLUMBLINE_RESERVATION_TTL_SECONDS",
        900,
        sweep::TIME_TO_LIVE_RANGE.into_inner(),
        "time to live of a reservation that is not confirmed",
    );
    let interval = env.millis(
        "PLUMBLINE_SWEEP_INTERVAL_MILLIS",
        Duration::from_secs(5),
        &sweep::INTERVAL_RANGE,
        "interval between sweeps for expired reservations",
    );
    sweep::Config { time_to_live_seconds, interval }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn errors(pairs: &[(&str, &str)]) -> Vec<String> {
        let pairs: HashMap<String, String> = pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let mut env = EnvReader::from_map(pairs);
        let config = Config::read(&mut env);
        env.finish(config).map_or_else(|errors| errors.0, |_| Vec::new())
    }

    #[test]
    fn only_the_database_url_is_required() {
        assert_eq!(
            errors(&[("PLUMBLINE_DATABASE_URL", "postgres://i:p@localhost:15432/plumbline_inventory")]).len(),
            0
        );
    }

    #[test]
    fn all_errors_are_reported_without_passwords() {
        let errors = errors(&[
            ("PLUMBLINE_DATABASE_URL", "mysql://i:hush@localhost/x"),
            ("PLUMBLINE_RESERVATION_TTL_SECONDS", "0"),
            ("PLUMBLINE_CONSUMER_BATCH_MAX", "many"),
            ("PLUMBLINE_LOCK_STRATEGY", "redis-fenced"),
            ("PLUMBLINE_LOCK_WHEN_GONE", "ignore"),
        ]);
        assert_eq!(errors.len(), 5, "{errors:?}");
        assert!(!errors.join(" ").contains("hush"), "{errors:?}");
    }
}
