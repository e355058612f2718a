//! Producer and consumer spans, after OpenTelemetry's messaging conventions.
//!
//! The spans of a message belong to the trace of the request that caused it, so that one trace covers the whole
//! processing of an order. Work done once for many messages has a span in a trace of its own, with links in both
//! directions.

use std::{
    borrow::Cow,
    time::{Duration, SystemTime},
};

use contracts::{Timestamp, event::Topic};
use telemetry::{
    context::TraceContext,
    names::{messaging, plumbline, wait},
    spans::{self, Span},
};

use crate::Message;

/// Starts the producer span of an event. It ends when Kafka acknowledges the message. `outbox` is how long the message
/// has waited in the outbox.
pub(crate) fn start_send_span(
    topic: Topic,
    destination: &str,
    key: &str,
    parent: TraceContext,
    outbox: Duration,
) -> Span {
    let name = match topic {
        Topic::Orders => "send orders.v1",
        Topic::Stock => "send stock.v1",
        Topic::Catalog => "send catalog.v1",
    };
    start_producer_span(name, destination, key, parent, outbox)
}

/// Starts the producer span of a dead letter.
pub(crate) fn start_dead_letter_span(
    topic: Topic,
    destination: &str,
    key: &str,
    parent: TraceContext,
    outbox: Duration,
) -> Span {
    let name = match topic {
        Topic::Orders => "send orders.v1.dlq",
        Topic::Stock => "send stock.v1.dlq",
        Topic::Catalog => "send catalog.v1.dlq",
    };
    start_producer_span(name, destination, key, parent, outbox)
}

fn start_producer_span(
    name: &'static str,
    destination: &str,
    key: &str,
    parent: TraceContext,
    outbox: Duration,
) -> Span {
    let mut span = spans::producer(name).parent(parent).start();
    if span.is_recording() {
        set_kafka_attributes(&mut span, destination, "send");
        span.set(messaging::KAFKA_MESSAGE_KEY, key);
        span.set(wait::OUTBOX, outbox);
    }
    span
}

/// Starts the consumer span of a message, if it is sampled. It lasts from the receipt of the message until its effects
/// are committed.
pub fn start_process_span(message: &Message, received_at: Timestamp) -> Option<Span> {
    let mut span = start_consumer_span(message, received_at)?;
    span.set(wait::BROKER, duration(received_at.micros_since(message.timestamp)));
    Some(span)
}

fn start_consumer_span(message: &Message, started_at: Timestamp) -> Option<Span> {
    let parent = message.trace.filter(|trace| trace.is_sampled())?;
    let name = match message.topic {
        Topic::Orders => "process orders.v1",
        Topic::Stock => "process stock.v1",
        Topic::Catalog => "process catalog.v1",
    };
    let mut span = spans::consumer(name).parent(parent).started_at(system_time(started_at)).start();
    if span.is_recording() {
        set_kafka_attributes(&mut span, &message.topic_name, "process");
        span.set(messaging::DESTINATION_PARTITION_ID, &partition(message.partition));
        span.set(messaging::KAFKA_OFFSET, message.offset);
        span.set_trace_state(message.trace_state.as_ref());
        span.set_baggage(message.baggage.as_ref());
        if message.topic != Topic::Catalog {
            span.set(plumbline::ORDER_ID, &message.key);
        }
    }
    Some(span)
}

fn set_kafka_attributes(span: &mut Span, destination: &str, operation: &str) {
    span.set(messaging::SYSTEM, messaging::KAFKA);
    span.set(messaging::OPERATION_NAME, operation);
    span.set(messaging::OPERATION_TYPE, operation);
    span.set(messaging::DESTINATION_NAME, destination);
}

/// The number of failed attempts and the time of the last.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PreviousAttempts {
    pub(crate) ended_at: Timestamp,
    pub(crate) failures: u32,
}

/// The spans of a batch and of its messages.
#[derive(Debug, Default)]
pub(crate) struct BatchSpans {
    /// One entry per message, or none at all if no message is sampled.
    messages: Vec<Option<Span>>,
    batch: Option<Span>,
}

impl BatchSpans {
    /// Starts the spans at the time the messages were received, or for a retry, at the time of the previous failure.
    pub(crate) fn start(received: &[Message], previous: Option<PreviousAttempts>, group: &str) -> Self {
        if !received.iter().any(|message| message.trace.is_some_and(TraceContext::is_sampled)) {
            return Self::default();
        }
        let mut messages: Vec<_> = received
            .iter()
            .map(|message| match previous {
                None => start_process_span(message, message.received_at),
                Some(PreviousAttempts { ended_at, .. }) => start_consumer_span(message, ended_at),
            })
            .collect();
        let contexts = messages.iter().flatten().filter_map(Span::context);
        // The span of a single message also serves as the span of the batch.
        let batch = (received.len() > 1).then(|| {
            let topic = received[0].topic;
            let name = match topic {
                Topic::Orders => "batch orders.v1",
                Topic::Stock => "batch stock.v1",
                Topic::Catalog => "batch catalog.v1",
            };
            let mut span = spans::internal(name).linked_to(contexts).start();
            set_kafka_attributes(&mut span, &received[0].topic_name, "process");
            span.set(messaging::CONSUMER_GROUP_NAME, group);
            span.set(messaging::BATCH_MESSAGE_COUNT, received.len() as i64);
            span
        });
        let now = Timestamp::now();
        let link = batch.as_ref().and_then(Span::context);
        for (span, message) in messages.iter_mut().zip(received) {
            let Some(span) = span else { continue };
            span.set(messaging::BATCH_MESSAGE_COUNT, received.len() as i64);
            if let Some(PreviousAttempts { ended_at, failures }) = previous {
                span.set(wait::RETRY, duration(now.micros_since(ended_at)));
                span.set(plumbline::RETRIES, i64::from(failures));
            } else {
                span.set(wait::BATCH, duration(now.micros_since(message.received_at)));
            }
            span.link(link);
        }
        Self { messages, batch }
    }

    /// Returns whether no message is sampled.
    pub(crate) fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// Returns the trace context of the batch.
    pub(crate) fn batch_context(&self) -> Option<TraceContext> {
        let span = self.batch.as_ref().or_else(|| self.messages.first().and_then(Option::as_ref));
        span.and_then(Span::context)
    }

    pub(crate) fn message(&self, index: usize) -> Option<&Span> {
        self.messages.get(index).and_then(Option::as_ref)
    }

    pub(crate) fn message_mut(&mut self, index: usize) -> Option<&mut Span> {
        self.messages.get_mut(index).and_then(Option::as_mut)
    }

    pub(crate) fn end(&mut self, index: usize) {
        self.messages.get_mut(index).and_then(Option::take);
    }

    /// Marks all spans as failed.
    pub(crate) fn fail(&mut self, class: &'static str, error: &dyn std::fmt::Display) {
        self.messages.iter_mut().flatten().chain(&mut self.batch).for_each(|span| span.fail(class, error));
    }
}

/// Converts microseconds to a duration. Negative values become zero, because the clocks of two machines may differ.
pub(crate) fn duration(micros: i64) -> Duration {
    Duration::from_micros(u64::try_from(micros).unwrap_or(0))
}

fn system_time(at: Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + duration(at.unix_micros())
}

/// Returns a partition number as text, without an allocation for the usual small numbers.
fn partition(number: i32) -> Cow<'static, str> {
    const SMALL: [&str; 12] = ["0", "1", "2", "3", "4", "5", "6", "7", "8", "9", "10", "11"];
    let small = usize::try_from(number).ok().and_then(|number| SMALL.get(number));
    small.map_or_else(|| number.to_string().into(), |text| (*text).into())
}
