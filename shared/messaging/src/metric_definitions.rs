//! Metrics of this crate.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use opentelemetry::{
    KeyValue, Value, global,
    metrics::{Counter, Gauge, Histogram, Meter, UpDownCounter},
};
use telemetry::{
    context::TraceContext,
    metrics::{DurationHistogram, DurationSeries},
    names::messaging,
};

use crate::{
    Message,
    consumer::lag,
    database::{self, router},
};

pub(crate) static METRICS: LazyLock<Metrics> = LazyLock::new(Metrics::new);

pub(crate) struct Metrics {
    sent: Counter<u64>,
    consumed: Counter<u64>,
    pub(crate) send_duration: DurationSeries,
    dead_letters: Counter<u64>,
    skipped: Counter<u64>,
    pub(crate) relay_failures: Counter<u64>,
    pub(crate) relay_in_flight: UpDownCounter<i64>,
    pub(crate) outbox_dwell: DurationHistogram,
    pub(crate) owned_buckets: UpDownCounter<i64>,
    pub(crate) batch_size: Histogram<u64>,
    batch_duration: DurationHistogram,
    pub(crate) batch_retries: Counter<u64>,
    pub(crate) superseded: Counter<u64>,
    pub(crate) outbox_depth: Gauge<i64>,
    pub(crate) outbox_age: Gauge<f64>,
    pub(crate) pool: database::PoolMetrics,
    pub(crate) router: router::RouterMetrics,
}

impl Metrics {
    fn new() -> Self {
        let meter = global::meter("plumbline.messaging");
        lag(&meter);
        Self {
            sent: meter
                .u64_counter("messaging.client.sent.messages")
                .with_description("Messages that Kafka acknowledged")
                .with_unit("{message}")
                .build(),
            consumed: meter
                .u64_counter("messaging.client.consumed.messages")
                .with_description("Messages that a consumer processed")
                .with_unit("{message}")
                .build(),
            send_duration: DurationHistogram::new(
                &meter,
                "messaging.client.operation.duration",
                "Time from sending an outbox frame to its last acknowledgement",
            )
            .series(&[system(), operation("send")]),
            dead_letters: meter
                .u64_counter("plumbline.dead_letters")
                .with_description("Messages that could not be processed and went to a dead-letter topic")
                .with_unit("{message}")
                .build(),
            skipped: meter
                .u64_counter("plumbline.consumer.skipped")
                .with_description("Messages skipped because their event type is unknown")
                .with_unit("{message}")
                .build(),
            relay_failures: meter
                .u64_counter("plumbline.relay.failures")
                .with_description("Relay sessions that failed and were restarted")
                .build(),
            relay_in_flight: meter
                .i64_up_down_counter("plumbline.relay.in_flight")
                .with_description("Messages sent to Kafka and not acknowledged yet")
                .with_unit("{message}")
                .build(),
            outbox_dwell: DurationHistogram::new(
                &meter,
                "plumbline.outbox.dwell",
                "Time from the commit of an outbox frame to sending it",
            ),
            owned_buckets: meter
                .i64_up_down_counter("plumbline.relay.owned_buckets")
                .with_description("Outbox buckets that this instance relays")
                .build(),
            batch_size: meter
                .u64_histogram("plumbline.consumer.batch_size")
                .with_description("Messages per batch")
                .with_unit("{message}")
                .with_boundaries(vec![1.0, 2.0, 5.0, 10.0, 20.0, 50.0, 100.0, 200.0, 500.0, 1000.0, 2000.0, 5000.0])
                .build(),
            batch_duration: DurationHistogram::new(
                &meter,
                "messaging.process.duration",
                "Time to process a batch, retries included",
            ),
            batch_retries: meter.u64_counter("plumbline.consumer.retries").with_description("Batch retries").build(),
            superseded: meter
                .u64_counter("plumbline.consumer.superseded")
                .with_description("Batches rejected because another consumer had processed some of their messages")
                .build(),
            outbox_depth: meter
                .i64_gauge("plumbline.outbox.depth")
                .with_description("Outbox messages in the buckets this instance relays")
                .with_unit("{message}")
                .build(),
            outbox_age: meter
                .f64_gauge("plumbline.outbox.age")
                .with_description("Age of the oldest message in the outbox")
                .with_unit("s")
                .build(),
            pool: pool(&meter),
            router: router(&meter),
        }
    }

    pub(crate) fn sent(&self, topic: String, count: u64) {
        self.sent.add(count, &[system(), operation("send"), destination(topic)]);
    }

    pub(crate) fn consumed(&self, messages: &[Message], group: &str) {
        for run in messages.chunk_by(|one, next| one.topic == next.topic) {
            self.consumed.add(run.len() as u64, &processing(run[0].topic_name.clone(), group));
        }
    }

    pub(crate) fn processed(&self, topic: Arc<str>, group: &str, duration: Duration, trace: Option<TraceContext>) {
        self.batch_duration.series(&processing(topic, group)).record(duration, trace);
    }

    pub(crate) fn dead_letter(&self, message: &Message) {
        self.dead_letters.add(1, &[destination(message.topic_name.clone())]);
    }

    pub(crate) fn skipped(&self, message: &Message) {
        self.skipped.add(1, &[destination(message.topic_name.clone())]);
    }
}

fn system() -> KeyValue {
    KeyValue::new(messaging::SYSTEM, messaging::KAFKA)
}

fn operation(name: &'static str) -> KeyValue {
    KeyValue::new(messaging::OPERATION_NAME, name)
}

fn destination(topic: impl Into<Value>) -> KeyValue {
    KeyValue::new(messaging::DESTINATION_NAME, topic)
}

fn processing(topic: Arc<str>, group: &str) -> [KeyValue; 4] {
    [
        system(),
        operation("process"),
        destination(topic),
        KeyValue::new(messaging::CONSUMER_GROUP_NAME, group.to_owned()),
    ]
}

/// Returns the name of the service's measured pool.
pub(crate) fn pool_name() -> KeyValue {
    KeyValue::new("db.client.connection.pool.name", "primary")
}

/// Registers the metrics of consumer lag.
fn lag(meter: &Meter) {
    meter
        .i64_observable_gauge("plumbline.consumer.lag")
        .with_description("Unprocessed messages per partition")
        .with_unit("{message}")
        .with_callback(|observer| {
            lag::for_each_partition(|assignment, lag| observer.observe(lag.messages, &attributes(assignment)))
        })
        .build();
    meter
        .f64_observable_gauge("plumbline.consumer.lag.time")
        .with_description("Age of the last processed message per partition; 0 without lag")
        .with_unit("s")
        .with_callback(|observer| {
            lag::for_each_partition(|assignment, lag| {
                if let Some(time) = lag.time {
                    observer.observe(time.as_secs_f64(), &attributes(assignment));
                }
            });
        })
        .build();
}

fn attributes(assignment: &lag::PartitionAssignment) -> [KeyValue; 3] {
    [
        KeyValue::new("messaging.consumer.group.name", assignment.group.clone()),
        destination(assignment.topic.clone()),
        KeyValue::new("messaging.destination.partition.id", assignment.partition.to_string()),
    ]
}

fn router(meter: &Meter) -> router::RouterMetrics {
    router::RouterMetrics {
        reads: meter
            .u64_counter("plumbline.copies.reads")
            .with_description("Database reads by consistency level and by primary or replica")
            .with_unit("{read}")
            .build(),
        skipped: meter
            .u64_counter("plumbline.copies.passed_over")
            .with_description("Reads sent to the primary instead of the replica, by reason")
            .with_unit("{read}")
            .build(),
        replica_age: meter
            .f64_gauge("plumbline.copies.replica.age")
            .with_description("Upper bound of the replication lag")
            .with_unit("s")
            .build(),
    }
}

fn pool(meter: &Meter) -> database::PoolMetrics {
    database::PoolMetrics {
        count: meter
            .i64_up_down_counter("db.client.connection.count")
            .with_description("Pool connections by state")
            .with_unit("{connection}")
            .build(),
        pending: meter
            .i64_up_down_counter("db.client.connection.pending_requests")
            .with_description("Requests waiting for a connection")
            .with_unit("{request}")
            .build(),
        wait: DurationHistogram::new(meter, "db.client.connection.wait_time", "Time to acquire a connection")
            .series(&[pool_name()]),
        reported: Default::default(),
    }
}
