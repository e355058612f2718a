//! The relay: sends frames from the outbox to Kafka in order, and deletes them when Kafka has acknowledged them.
//!
//! Each bucket is relayed by the instance that holds its session lock in PostgreSQL, so the buckets of a dead instance
//! are free as soon as its connection ends. If two instances briefly relay the same bucket, a frame is sent twice, in
//! order. That is harmless, because consumers are idempotent.

mod buckets;
mod producer;
mod session;

use std::{sync::Arc, time::Duration};

use coordination::{
    Name,
    settings::{DefineError, Definitions, Integer, Milliseconds, Setting},
};
use sqlx::postgres::PgConnectOptions;
use tokio::{sync::Notify, task::JoinHandle};
use tokio_util::sync::CancellationToken;

use crate::{RETRY_BACKOFF, TopicNames, metric_definitions::METRICS, outbox};

const MAX_FRAMES: Integer = Integer { default: 64, range: 1..=1_000 };
const MIN_READ_INTERVAL: Milliseconds =
    Milliseconds { default: Duration::from_millis(8), range: Duration::ZERO..=Duration::from_secs(1) };

/// Relay configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// Kafka bootstrap servers, `host:port`, comma-separated.
    pub bootstrap: String,
    /// Topic names.
    pub topics: TopicNames,
    /// The database whose outbox is relayed. The relay uses connections of its own.
    pub database: PgConnectOptions,
    /// Live settings for reading the outbox.
    pub pacing: RelaySettings,
    /// Maximum time between reads without a wake-up. Finds frames of other instances, also of dead ones.
    pub poll_interval: Duration,
    /// How long librdkafka waits for a fuller batch (`linger.ms`).
    pub linger: Duration,
}

impl Config {
    /// Creates a configuration with the defaults for a single machine.
    pub fn new(bootstrap: impl Into<String>, topics: TopicNames, database: PgConnectOptions) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            topics,
            database,
            pacing: RelaySettings::default(),
            poll_interval: Duration::from_millis(25),
            linger: Duration::from_millis(2),
        }
    }
}

/// Live settings for the number of frames per read and the interval between reads.
#[derive(Debug, Clone)]
pub struct RelaySettings {
    /// Maximum number of frames per read.
    pub max_frames: Setting<i64>,
    /// Minimum interval between reads, ignored after a read that returned the maximum number of frames. Under load, the
    /// frames of many transactions are read, sent and deleted together. Without load, nothing waits for it.
    pub min_read_interval: Setting<Duration>,
}

impl Default for RelaySettings {
    /// Returns the defaults for a single machine.
    fn default() -> Self {
        Self {
            max_frames: Setting::fixed(MAX_FRAMES.default),
            min_read_interval: Setting::fixed(MIN_READ_INTERVAL.default),
        }
    }
}

impl RelaySettings {
    /// Defines `<service>.relay.batch` and `<service>.relay.pace_ms`.
    ///
    /// # Errors
    /// Returns an error if a setting is already defined.
    pub fn define(settings: &mut Definitions, service: &Name) -> Result<Self, DefineError> {
        let help = "Maximum number of outbox frames per read; a frame holds a transaction's events of one bucket";
        let max_frames = settings.define(service.join("relay.batch"), MAX_FRAMES, "frames", help)?;
        let help = "Minimum interval between outbox reads; ignored while a read returns a full batch";
        let min_read_interval = settings.define(service.join("relay.pace_ms"), MIN_READ_INTERVAL, "ms", help)?;
        Ok(Self { max_frames, min_read_interval })
    }
}

/// A running relay.
#[derive(Debug)]
pub struct Handle {
    waker: Waker,
    stop: CancellationToken,
    tasks: Vec<JoinHandle<()>>,
}

/// A handle that wakes the relay after a commit. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Waker(Arc<Notify>);

impl Waker {
    /// Makes the relay read the outbox.
    pub fn wake(&self) {
        self.0.notify_one();
    }
}

impl Handle {
    /// Returns a handle that wakes the relay after a commit.
    pub fn waker(&self) -> Waker {
        self.waker.clone()
    }

    /// Waits up to 5 s for delivery acknowledgements and stops. Unsent frames stay in the outbox.
    pub async fn shutdown(self) {
        self.stop.cancel();
        for task in self.tasks {
            // A task that panicked has already logged it.
            let _ = task.await;
        }
    }
}

/// Starts a relay. It runs until shutdown and survives outages of the database and Kafka.
pub fn start(config: Config) -> Handle {
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    let waker = Waker(Arc::new(Notify::new()));
    let (owned, ownership) = buckets::start(config.database.clone(), stopped.clone());
    let measuring = tokio::spawn(outbox::record_depth_metrics(config.database.clone(), owned.clone(), stopped.clone()));
    let relaying = tokio::spawn(run(config, waker.clone(), owned, stopped));
    Handle { waker, stop, tasks: vec![relaying, ownership, measuring] }
}

/// Runs one session after another. A session ends with its first error, and the next one sends the unfinished frames
/// again from the oldest on, which preserves the order within a key.
async fn run(config: Config, waker: Waker, owned: buckets::OwnedBuckets, stopped: CancellationToken) {
    let mut backoff = RETRY_BACKOFF;
    while !stopped.is_cancelled() {
        let started_at = tokio::time::Instant::now();
        let Err(error) = session::run(&config, &waker, owned.clone(), stopped.clone()).await else { break };
        METRICS.relay_failures.add(1, &[]);
        if started_at.elapsed() > Duration::from_secs(30) {
            backoff.reset();
        }
        let pause = backoff.next_delay();
        tracing::warn!(%error, ?pause, "relay session failed, restarting");
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = stopped.cancelled() => {}
        }
    }
}
