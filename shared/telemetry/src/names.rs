//! Names of span attributes and shared metrics, from OpenTelemetry's semantic conventions 1.37 where they define one.

use std::time::Duration;

use crate::attribute::AttributeKey;

/// Class of an error: a status, or the name of an error variant.
pub const ERROR_TYPE: AttributeKey<str> = AttributeKey::new("error.type");

/// HTTP attributes and metrics: <https://opentelemetry.io/docs/specs/semconv/http/> (stable).
pub mod http {
    use super::AttributeKey;

    /// `GET`, `POST`, …, or `_OTHER` for methods that HTTP does not define.
    pub const REQUEST_METHOD: AttributeKey<str> = AttributeKey::new("http.request.method");
    /// Route template: `/orders/{id}`.
    pub const ROUTE: AttributeKey<str> = AttributeKey::new("http.route");
    /// Response status code.
    pub const RESPONSE_STATUS_CODE: AttributeKey<i64> = AttributeKey::new("http.response.status_code");
    /// Request path without the query.
    pub const URL_PATH: AttributeKey<str> = AttributeKey::new("url.path");
    /// The query string, without the question mark.
    pub const URL_QUERY: AttributeKey<str> = AttributeKey::new("url.query");
    /// Full URL of a request to another service.
    pub const URL_FULL: AttributeKey<str> = AttributeKey::new("url.full");
    /// `http`.
    pub const URL_SCHEME: AttributeKey<str> = AttributeKey::new("url.scheme");
    /// Histogram in seconds: time from the request head to the response.
    pub const SERVER_REQUEST_DURATION: &str = "http.server.request.duration";
    /// Up-down counter: requests in flight.
    pub const SERVER_ACTIVE_REQUESTS: &str = "http.server.active_requests";
}

/// Messaging attributes: <https://opentelemetry.io/docs/specs/semconv/messaging/> (development).
pub mod messaging {
    use super::AttributeKey;

    /// `kafka`.
    pub const SYSTEM: AttributeKey<str> = AttributeKey::new("messaging.system");
    /// Value of [`SYSTEM`].
    pub const KAFKA: &str = "kafka";
    /// `send`, `poll`, `process`.
    pub const OPERATION_NAME: AttributeKey<str> = AttributeKey::new("messaging.operation.name");
    /// `send`, `receive`, `process`.
    pub const OPERATION_TYPE: AttributeKey<str> = AttributeKey::new("messaging.operation.type");
    /// Topic.
    pub const DESTINATION_NAME: AttributeKey<str> = AttributeKey::new("messaging.destination.name");
    /// Partition, as text.
    pub const DESTINATION_PARTITION_ID: AttributeKey<str> = AttributeKey::new("messaging.destination.partition.id");
    /// Consumer group.
    pub const CONSUMER_GROUP_NAME: AttributeKey<str> = AttributeKey::new("messaging.consumer.group.name");
    /// Number of messages in the batch.
    pub const BATCH_MESSAGE_COUNT: AttributeKey<i64> = AttributeKey::new("messaging.batch.message_count");
    /// Message key.
    pub const KAFKA_MESSAGE_KEY: AttributeKey<str> = AttributeKey::new("messaging.kafka.message.key");
    /// Message offset.
    pub const KAFKA_OFFSET: AttributeKey<i64> = AttributeKey::new("messaging.kafka.offset");
}

/// Database attributes: <https://opentelemetry.io/docs/specs/semconv/database/> (stable).
pub mod db {
    use super::AttributeKey;

    /// `postgresql`.
    pub const SYSTEM_NAME: AttributeKey<str> = AttributeKey::new("db.system.name");
    /// Value of [`SYSTEM_NAME`].
    pub const POSTGRESQL: &str = "postgresql";
    /// Short form of the statement: `INSERT orders`.
    pub const QUERY_SUMMARY: AttributeKey<str> = AttributeKey::new("db.query.summary");
}

/// RPC attributes: <https://opentelemetry.io/docs/specs/semconv/rpc/> (development).
pub mod rpc {
    use super::AttributeKey;

    /// `grpc`.
    pub const SYSTEM: AttributeKey<str> = AttributeKey::new("rpc.system");
    /// Value of [`SYSTEM`].
    pub const GRPC: &str = "grpc";
    /// `etcdserverpb.KV`, …
    pub const SERVICE: AttributeKey<str> = AttributeKey::new("rpc.service");
    /// `Put`, …
    pub const METHOD: AttributeKey<str> = AttributeKey::new("rpc.method");
    /// gRPC status code. Not set if there was no response.
    pub const GRPC_STATUS_CODE: AttributeKey<i64> = AttributeKey::new("rpc.grpc.status_code");
    /// Host name or IP address of the server.
    pub const SERVER_ADDRESS: AttributeKey<str> = AttributeKey::new("server.address");
    /// Port of the server.
    pub const SERVER_PORT: AttributeKey<i64> = AttributeKey::new("server.port");
}

/// Resource attributes of a process.
pub mod resource {
    /// `order`.
    pub const SERVICE_NAME: &str = "service.name";
    /// `plumbline` for all services.
    pub const SERVICE_NAMESPACE: &str = "service.namespace";
    /// Version of the program.
    pub const SERVICE_VERSION: &str = "service.version";
    /// Instance ID.
    pub const SERVICE_INSTANCE_ID: &str = "service.instance.id";
    /// Host name.
    pub const HOST_NAME: &str = "host.name";
    /// CPU architecture: `amd64`, `arm64`.
    pub const HOST_ARCH: &str = "host.arch";
    /// Process ID.
    pub const PROCESS_PID: &str = "process.pid";
    /// File name of the program.
    pub const PROCESS_EXECUTABLE_NAME: &str = "process.executable.name";
}

/// Waiting times, in seconds, as attributes of the span that waited.
pub mod wait {
    use super::{AttributeKey, Duration};

    /// Time until the database started the transaction.
    pub const BEGIN: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.begin");
    /// Time to acquire a connection from the pool.
    pub const POOL: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.pool");
    /// Time in the queue of the group commit.
    pub const COMMIT_QUEUE: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.commit_queue");
    /// Time to lock rows, including the statement that locks them.
    pub const ROW_LOCKS: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.row_locks");
    /// Time until the database had written the transaction to disk.
    pub const COMMIT: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.commit");
    /// Time in the outbox, from the transaction to sending.
    pub const OUTBOX: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.outbox");
    /// Time in the broker, from sending to fetching.
    pub const BROKER: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.broker");
    /// Time to acquire a lock, including its wait queue.
    pub const LOCK: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.lock");
    /// Time in the consumer until the batch was full or due.
    pub const BATCH: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.batch");
    /// Backoff after a failure.
    pub const RETRY: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.retry");
    /// Time until another process had loaded the value into the cache.
    pub const LOAD: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.load");
    /// Time until the order was decided, for requests that prefer to wait.
    pub const DECISION: AttributeKey<Duration> = AttributeKey::new("plumbline.wait.decision");
}

/// Attributes defined by this project.
pub mod plumbline {
    use super::AttributeKey;

    /// Order ID.
    pub const ORDER_ID: AttributeKey<str> = AttributeKey::new("plumbline.order.id");
    /// Outcome of the operation: `reserved`, `rejected`, `confirmed`, `repeated`, …
    pub const OUTCOME: AttributeKey<str> = AttributeKey::new("plumbline.outcome");
    /// Number of failed attempts before this one.
    pub const RETRIES: AttributeKey<i64> = AttributeKey::new("plumbline.retries");
    /// Number of orders or reservations in a transaction.
    pub const BATCH_SIZE: AttributeKey<i64> = AttributeKey::new("plumbline.batch.size");
    /// Histogram in seconds, described by [`EFFECT_LATENCY_DESCRIPTION`].
    pub const EFFECT_LATENCY: &str = "plumbline.order.effect.latency";
    /// Description of [`EFFECT_LATENCY`].
    pub const EFFECT_LATENCY_DESCRIPTION: &str = "Time from placing an order to its last effect, by effect";
    /// Attribute of [`EFFECT_LATENCY`]: `reservation_confirmed` or `learnt`.
    pub const EFFECT: &str = "plumbline.effect";
    /// Experiment that the caller assigned its request to, see [`crate::baggage`].
    pub const SCENARIO: AttributeKey<str> = AttributeKey::new("plumbline.scenario");
    /// The reason an unsampled span was recorded: `error` or `slow`.
    pub const SAMPLING_KEPT: AttributeKey<str> = AttributeKey::new("plumbline.sampling.kept");
}

/// Attributes of distributed locks.
pub mod lock {
    use super::AttributeKey;

    /// Lock strategy: `redis-fenced`, …
    pub const STRATEGY: AttributeKey<str> = AttributeKey::new("plumbline.lock.strategy");
    /// Number of keys locked together.
    pub const KEYS: AttributeKey<i64> = AttributeKey::new("plumbline.lock.keys");
    /// Fencing token: epoch and counter.
    pub const TOKEN: AttributeKey<str> = AttributeKey::new("plumbline.lock.token");
}

/// Cache attributes.
pub mod cache {
    use super::AttributeKey;

    /// Kind of the cached values: `stock`, …
    pub const KIND: AttributeKey<str> = AttributeKey::new("plumbline.cache.kind");
    /// Number of keys read together.
    pub const KEYS: AttributeKey<i64> = AttributeKey::new("plumbline.cache.keys");
}

/// Attributes of changes to live settings.
pub mod setting {
    use super::AttributeKey;

    /// Name of the setting.
    pub const NAME: AttributeKey<str> = AttributeKey::new("plumbline.setting.name");
    /// Previous value.
    pub const BEFORE: AttributeKey<str> = AttributeKey::new("plumbline.setting.before");
    /// New value.
    pub const VALUE: AttributeKey<str> = AttributeKey::new("plumbline.setting.value");
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    /// The README's table lists exactly the attributes defined here, with their types.
    #[test]
    fn every_attribute_is_documented() {
        let source = include_str!("names.rs").split("#[cfg(test)]").next().unwrap_or_default();
        let defined: BTreeMap<_, _> = source
            .split("AttributeKey<")
            .filter_map(|text| {
                let (kind, rest) = text.split_once("> = AttributeKey::new(\"")?;
                Some((rest.split_once('"')?.0, kind))
            })
            .collect();
        let (_, table) = include_str!("../README.md").split_once("### Attributes").unwrap();
        let documented: BTreeMap<_, _> = table
            .lines()
            .filter(|line| line.starts_with("| `"))
            .map(|line| {
                let mut cells = line.split('|').map(str::trim).skip(1);
                let kind = |kind| match kind {
                    "string" => "str",
                    "int" => "i64",
                    "double" => "Duration",
                    other => other,
                };
                (cells.next().unwrap().trim_matches('`'), cells.next().map(kind).unwrap())
            })
            .collect();
        assert_eq!(documented, defined);
    }
}
