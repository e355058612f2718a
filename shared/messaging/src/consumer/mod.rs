//! Batch consumer: from Kafka to the inbox. Offsets are committed after the effects.

mod batch;
mod buffer;
mod fetcher;
pub(crate) mod lag;
mod offsets;
mod processor;
mod session;

use std::{ops::RangeInclusive, sync::Arc, time::Duration};

use contracts::event::Topic;
use coordination::{
    Name,
    settings::{DefineError, Definitions, Integer, Milliseconds, Setting},
};
use rdkafka::error::KafkaError;
use sqlx::PgPool;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use self::session::Session;
pub use self::{
    batch::{BatchMessage, MessageBatch, Received},
    processor::PendingBatches,
};
use crate::{TopicNames, inbox};

/// Consumer configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// Kafka bootstrap servers, `host:port`, comma-separated.
    pub bootstrap: String,
    /// Topic names.
    pub topics: TopicNames,
    /// The consumer group whose instances share the partitions.
    pub group: String,
    /// Topics to read.
    pub subscribed: Vec<Topic>,
    /// Maximum size and linger time of batches.
    pub batching: BatchSettings,
    /// How long the broker may hold a fetch while there are no messages (`fetch.wait.max.ms`). Other requests on the
    /// same connection, such as for watermarks, may wait behind it.
    pub fetch_wait: Duration,
    /// Time without heartbeats after which the group reassigns this consumer's partitions (`session.timeout.ms`). A
    /// consumer that shuts down leaves the group immediately.
    pub session_timeout: Duration,
}

impl Config {
    /// Creates a configuration with the defaults for a single machine.
    pub fn new(
        bootstrap: impl Into<String>,
        topics: TopicNames,
        group: impl Into<String>,
        subscribed: Vec<Topic>,
    ) -> Self {
        Self {
            bootstrap: bootstrap.into(),
            topics,
            group: group.into(),
            subscribed,
            batching: BatchSettings::default(),
            fetch_wait: Duration::from_millis(250),
            session_timeout: Duration::from_secs(6),
        }
    }
}

/// Live settings for the maximum size and linger time of a batch.
#[derive(Debug, Clone)]
pub struct BatchSettings {
    /// Maximum number of messages in a batch.
    pub max_messages: Setting<i64>,
    /// Linger time: how long a batch waits for more messages after its first.
    pub linger: Setting<Duration>,
}

impl Default for BatchSettings {
    /// Returns the defaults for a single machine.
    fn default() -> Self {
        Self { max_messages: Setting::fixed(Self::MAX), linger: Setting::fixed(Self::WAIT) }
    }
}

impl BatchSettings {
    /// Default maximum number of messages in a batch.
    pub const MAX: i64 = 2_000;
    /// Allowed range of the maximum.
    pub const MAX_RANGE: RangeInclusive<i64> = 1..=100_000;
    /// Default linger time.
    pub const WAIT: Duration = Duration::from_millis(5);
    /// Allowed range of the linger time.
    pub const WAIT_RANGE: RangeInclusive<Duration> = Duration::ZERO..=Duration::from_secs(10);

    /// Defines `<service>.consumer.batch_max` and `<service>.consumer.batch_wait_ms` with these defaults.
    ///
    /// # Errors
    /// Returns an error if a setting is already defined or a default is out of range.
    pub fn define(
        settings: &mut Definitions,
        service: &Name,
        max_messages: i64,
        linger: Duration,
    ) -> Result<Self, DefineError> {
        let help = "Maximum number of Kafka messages per transaction";
        let max_messages = Integer { default: max_messages, range: Self::MAX_RANGE };
        let max_messages = settings.define(service.join("consumer.batch_max"), max_messages, "messages", help)?;
        let help = "Linger time: how long a batch waits for more messages after its first";
        let linger = Milliseconds { default: linger, range: Self::WAIT_RANGE };
        let linger = settings.define(service.join("consumer.batch_wait_ms"), linger, "ms", help)?;
        Ok(Self { max_messages, linger })
    }
}

/// An error that makes the consumer retry a batch.
#[derive(Debug, thiserror::Error)]
pub enum HandleError {
    /// Another consumer has processed part of the batch. The rest is retried.
    #[error("another consumer has already processed part of this batch")]
    Superseded,
    /// The database failed. The batch is retried.
    #[error("database: {0}")]
    Database(#[from] sqlx::Error),
    /// Another dependency is unavailable. The batch is retried.
    #[error("{source}")]
    Unavailable {
        /// The value of the attribute `error.type`.
        class: &'static str,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}

impl HandleError {
    /// Returns the value of the attribute `error.type`.
    fn class(&self) -> &'static str {
        match self {
            Self::Superseded => "superseded",
            Self::Database(_) => "database",
            Self::Unavailable { class, .. } => class,
        }
    }
}

impl From<inbox::AdvanceError> for HandleError {
    fn from(error: inbox::AdvanceError) -> Self {
        match error {
            inbox::AdvanceError::Superseded => Self::Superseded,
            inbox::AdvanceError::Database(error) => Self::Database(error),
        }
    }
}

/// A handler for batches of messages.
pub trait Handler: Send + Sync + 'static {
    /// Processes a batch in one transaction that also advances its inbox offsets with [`inbox::advance`]. Invalid
    /// messages are written to the outbox as dead letters in the same transaction, with
    /// [`OutboxBatch::push_dead_letter`](crate::outbox::OutboxBatch::push_dead_letter). Events of an unknown type are
    /// skipped with [`BatchMessage::skip_unknown_type`].
    ///
    /// The next messages may be processed in the same transaction, see [`PendingBatches`].
    ///
    /// # Errors
    /// Returns an error if the batch was not committed. It is then retried with backoff until it succeeds; no message
    /// is skipped.
    fn handle(
        &self,
        batch: &Arc<MessageBatch>,
        pending: &mut PendingBatches<'_>,
    ) -> impl Future<Output = Result<(), HandleError>> + Send;
}

/// A running consumer.
#[derive(Debug)]
pub struct Handle {
    stop: CancellationToken,
    task: JoinHandle<()>,
}

impl Handle {
    /// Finishes the current batch, commits its offsets and leaves the group.
    pub async fn shutdown(self) {
        self.stop.cancel();
        // A task that panicked has already logged it.
        let _ = self.task.await;
    }
}

/// Starts a consumer. It runs until shutdown and survives outages of the database and Kafka.
///
/// # Errors
/// Returns an error if the Kafka client rejects its configuration.
pub fn start(config: Config, inbox: PgPool, handler: impl Handler) -> Result<Handle, KafkaError> {
    let stop = CancellationToken::new();
    let first = Session::new(&config, &inbox, &stop)?;
    let task = tokio::spawn(session::run_all(first, config, inbox, handler, stop.clone()));
    Ok(Handle { stop, task })
}
