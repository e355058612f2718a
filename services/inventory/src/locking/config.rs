//! Configuration and live settings of stock locks.

use std::{fmt, ops::RangeInclusive, str::FromStr, time::Duration};

use coordination::settings::{Choice, DefineError, Definitions, Flag, Milliseconds, Setting};
use locks::Strategy;
use service::{
    config::CommonConfig,
    env::{EnvReader, Secret},
};

use crate::SERVICE;

/// Range of [`Config::ttl`].
const TTL_RANGE: RangeInclusive<Duration> = Duration::from_millis(50)..=Duration::from_secs(600);
/// Range of [`Config::timeout`].
const TIMEOUT_RANGE: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(600);

const FALLBACK_NAMES: &[(&str, LockFallback)] = &[("database", LockFallback::Database), ("wait", LockFallback::Wait)];

/// Configuration of stock locks.
#[derive(Debug, Clone)]
pub struct Config {
    /// URL of the Redis server.
    pub redis: Secret,
    /// URLs of the servers for the strategy `redlock`; empty if it is not used.
    pub redlock: Vec<Secret>,
    /// Initial lock strategy, until the live setting is changed.
    pub strategy: Strategy,
    /// How long the lock of a crashed instance remains.
    pub ttl: Duration,
    /// Maximum time to wait for a lock.
    pub timeout: Duration,
    /// Fallback while Redis or the coordinators are unavailable.
    pub fallback: LockFallback,
}

impl Config {
    /// Reads the variables. The default strategy depends on whether `common` has coordinators.
    pub fn read(env: &mut EnvReader, common: Option<&CommonConfig>) -> Self {
        let standalone = common.is_some_and(|common| common.coordination.is_none());
        let redis = env.secret(
            "PLUMBLINE_REDIS_URL",
            "Redis server for stock locks, redis://[:password@]host:port/0; default redis://127.0.0.1:16379/0",
        );
        let redlock =
            env.secret("PLUMBLINE_REDLOCK_URLS", "three or five Redis URLs for the strategy redlock, comma-separated");
        let strategy = env.optional(
            "PLUMBLINE_LOCK_STRATEGY",
            if standalone { Strategy::Database } else { Strategy::default() },
            "lock strategy: none, redis, redis-fenced, redlock, database or coordination; redis-fenced and \
             coordination require coordinators; without coordinators the default is database",
        );
        if standalone && strategy.is_fenced() {
            env.error(format!(
                "PLUMBLINE_LOCK_STRATEGY={strategy}: requires PLUMBLINE_COORDINATORS for its fencing tokens"
            ));
        }
        let ttl = env.millis(
            "PLUMBLINE_LOCK_TTL_MILLIS",
            Duration::from_secs(10),
            &TTL_RANGE,
            "lock ttl: how long the lock of a crashed instance remains",
        );
        let timeout = env.millis(
            "PLUMBLINE_LOCK_PATIENCE_MILLIS",
            Duration::from_secs(5),
            &TIMEOUT_RANGE,
            "lock timeout; then a batch is retried, or a request answered with 503",
        );
        let fallback = env.optional(
            "PLUMBLINE_LOCK_WHEN_GONE",
            LockFallback::default(),
            "fallback while Redis or the coordinators are unavailable: database (row locks, if safe) or wait",
        );
        let redis = redis.unwrap_or_else(|| Secret::new("redis://127.0.0.1:16379/0"));
        let redlock = redlock.iter().flat_map(|urls| urls.expose().split(',')).map(|url| Secret::new(url.trim()));
        Self { redis, redlock: redlock.collect(), strategy, ttl, timeout, fallback }
    }

    /// Returns the configuration of the lock client, with the installation's key prefix and this instance as holder.
    pub(super) fn to_lock_config(&self, prefix: &str, holder: &str) -> locks::Config {
        locks::Config {
            holder: holder.to_owned(),
            redlock: self.redlock.iter().map(|url| url.expose().to_owned()).collect(),
            prefix: format!("{prefix}:locks:"),
            ttl: self.ttl,
            ..locks::Config::new(self.redis.expose())
        }
    }
}

/// Live settings of stock locks.
#[derive(Debug, Clone)]
pub struct Settings {
    /// Lock strategy.
    pub strategy: Setting<Strategy>,
    /// See [`Config::fallback`].
    pub fallback: Setting<LockFallback>,
    /// See [`Config::timeout`].
    pub timeout: Setting<Duration>,
    /// Whether orders for other products are decided while a batch waits for a contended product.
    pub split_batches: Setting<bool>,
}

impl Settings {
    /// Defines all settings.
    ///
    /// # Errors
    /// Returns an error if a setting is already defined, or if a configured value is out of range.
    pub fn define(definitions: &mut Definitions, config: &Config) -> Result<Self, DefineError> {
        let strategy = Choice { default: config.strategy.as_str(), ..Strategy::setting() };
        let fallback = Choice { default: config.fallback.name(), words: FALLBACK_NAMES };
        let timeout = Milliseconds { default: config.timeout, range: TIMEOUT_RANGE };
        Ok(Self {
            strategy: definitions.define(
                SERVICE.join("locks.strategy"),
                strategy,
                "",
                "Lock strategy; a change takes effect when all instances have released their locks",
            )?,
            fallback: definitions.define(
                SERVICE.join("locks.when_gone"),
                fallback,
                "",
                "Fallback while Redis or the coordinators are unavailable: row locks, if safe, or wait",
            )?,
            timeout: definitions.define(
                SERVICE.join("locks.patience_ms"),
                timeout,
                "ms",
                "Lock timeout; then a batch is retried, or a request answered with 503",
            )?,
            split_batches: definitions.define(
                SERVICE.join("locks.split_batches"),
                Flag { default: true },
                "",
                "Decide orders for other products while a batch waits for the lock of a contended product",
            )?,
        })
    }
}

/// Fallback while the lock service is unavailable.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LockFallback {
    /// Lock rows in the database, unless other instances may write without checks (the strategies `none`, `redis` and
    /// `redlock`).
    #[default]
    Database,
    /// Wait for the lock service.
    Wait,
}

impl LockFallback {
    fn name(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Wait => "wait",
        }
    }
}

impl FromStr for LockFallback {
    type Err = InvalidLockFallback;

    fn from_str(text: &str) -> Result<Self, InvalidLockFallback> {
        let found = FALLBACK_NAMES.iter().find(|(name, _)| *name == text);
        found.map(|(_, fallback)| *fallback).ok_or_else(|| InvalidLockFallback(text.to_owned()))
    }
}

impl fmt::Display for LockFallback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Text that is not a lock fallback.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown lock fallback {0:?}; expected database or wait")]
pub struct InvalidLockFallback(String);
