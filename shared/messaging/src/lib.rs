#![doc = include_str!("../README.md")]

mod checkpoint;
pub mod consumer;
pub mod crash;
pub mod database;
pub mod inbox;
mod message;
mod metric_definitions;
pub mod outbox;
pub mod relay;
pub mod topic_reader;
pub mod topics;
pub mod trace;

use std::time::Duration;

use coordination::Backoff;
pub use message::{InvalidMessage, Message};
pub use rdkafka::error::KafkaError;
pub use topics::TopicNames;

/// Number of outbox buckets: the maximum number of instances that can share the relay work of a service.
pub const BUCKETS: u16 = 8;

/// Backoff after failures of Kafka or the database.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));

/// Creates the outbox and inbox tables. Idempotent; run before the service's own migrations.
pub const SCHEMA: &str = include_str!("schema.sql");
