//! Integration tests of the outbox, relay, consumer and topic reader with PostgreSQL and Kafka.

#![expect(clippy::unwrap_used, reason = "a panic is how a test fails, also in helpers")]

mod consumer;
mod env;
mod recovery;
mod relay;
mod router;
