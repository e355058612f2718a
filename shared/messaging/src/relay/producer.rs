//! Sending the messages of frames and tracking their acknowledgements.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use contracts::event::Topic;
use rdkafka::{
    ClientConfig, ClientContext, Message as _,
    error::{KafkaError, RDKafkaErrorCode},
    message::{DeliveryResult, Header, OwnedHeaders},
    producer::{BaseRecord, Producer as _, ProducerContext, ThreadedProducer},
};
use telemetry::{
    baggage::BAGGAGE,
    context::{TRACEPARENT, TRACESTATE, TraceContext},
    logs::with_trace,
    names,
    spans::Span,
};
use tokio::sync::mpsc;

use super::Config;
use crate::{TopicNames, metric_definitions::METRICS, outbox::OutboxMessage, trace};

/// The delivery result of a frame.
#[derive(Debug)]
pub(super) struct FrameDelivery {
    pub(super) id: i64,
    pub(super) failed: bool,
}

/// A frame whose messages are not all acknowledged yet.
#[derive(Debug)]
pub(super) struct FrameInFlight {
    id: i64,
    unacknowledged: AtomicU32,
    failed: AtomicBool,
    sent_at: Instant,
}

/// A message waiting for its delivery acknowledgement, with its span if it is sampled.
#[derive(Debug)]
pub(super) struct MessageInFlight {
    frame: Arc<FrameInFlight>,
    span: Option<Span>,
}

struct DeliveryContext {
    delivered: mpsc::UnboundedSender<FrameDelivery>,
}

impl ClientContext for DeliveryContext {}

impl ProducerContext for DeliveryContext {
    type DeliveryOpaque = Box<MessageInFlight>;

    fn delivery(&self, result: &DeliveryResult<'_>, message_in_flight: Box<MessageInFlight>) {
        let MessageInFlight { frame, span } = *message_in_flight;
        if let Err((error, message)) = result {
            let trace = span.as_ref().and_then(Span::context);
            with_trace(
                trace,
                || tracing::error!(%error, topic = message.topic(), "failed to deliver message to Kafka"),
            );
            frame.failed.store(true, Ordering::Relaxed);
        }
        if let Some(mut span) = span {
            match result {
                Ok(message) => span.set(names::messaging::KAFKA_OFFSET, message.offset()),
                Err((error, _)) => span.fail("kafka", error),
            }
        }
        frame.finish(1, &self.delivered);
    }
}

impl FrameInFlight {
    fn finish(&self, messages: u32, delivered: &mpsc::UnboundedSender<FrameDelivery>) {
        if self.unacknowledged.fetch_sub(messages, Ordering::AcqRel) == messages {
            METRICS.send_duration.record(self.sent_at.elapsed(), None);
            // The receiver is gone if the session that sent the frame has ended.
            let _ = delivered.send(FrameDelivery { id: self.id, failed: self.failed.load(Ordering::Acquire) });
        }
    }
}

/// An idempotent producer that preserves message order. It uses `acks=all`, and messages never time out, because a
/// later message must not overtake one that is retried.
pub(super) struct Producer {
    inner: ThreadedProducer<DeliveryContext>,
    topics: Vec<(Topic, String, String)>,
}

impl Producer {
    pub(super) fn new(config: &Config, delivered: mpsc::UnboundedSender<FrameDelivery>) -> Result<Self, KafkaError> {
        let inner = ClientConfig::new()
            .set("bootstrap.servers", &config.bootstrap)
            .set("enable.idempotence", "true")
            .set("acks", "all")
            .set("message.timeout.ms", "0")
            .set("linger.ms", config.linger.as_millis().to_string())
            .set("batch.num.messages", "10000")
            .set("batch.size", "1000000")
            .set("message.max.bytes", "4000000")
            .set("queue.buffering.max.messages", "100000")
            .set("queue.buffering.max.kbytes", "32768")
            .set("reconnect.backoff.ms", "50")
            .set("reconnect.backoff.max.ms", "1000")
            .set("topic.metadata.refresh.interval.ms", "60000")
            .set("partitioner", "murmur2_random")
            .create_with_context(DeliveryContext { delivered })?;
        let topics = Topic::ALL.into_iter().map(|t| topic_names(t, &config.topics)).collect();
        Ok(Self { inner, topics })
    }

    /// Passes the messages of a frame to Kafka, in order. A [`FrameDelivery`] follows when Kafka has answered for all
    /// of them.
    ///
    /// `dwell` is how long the frame has waited in the outbox.
    pub(super) async fn send(
        &self,
        id: i64,
        messages: &[OutboxMessage<'_>],
        dwell: Duration,
    ) -> Result<(), KafkaError> {
        let unacknowledged = messages.len() as u32;
        let frame = Arc::new(FrameInFlight {
            id,
            unacknowledged: AtomicU32::new(unacknowledged),
            failed: AtomicBool::new(false),
            sent_at: Instant::now(),
        });
        if messages.is_empty() {
            let _ = self.inner.context().delivered.send(FrameDelivery { id, failed: false });
        }
        for message in messages {
            self.send_one(message, &frame, dwell).await?;
        }
        Ok(())
    }

    async fn send_one(
        &self,
        message: &OutboxMessage<'_>,
        frame: &Arc<FrameInFlight>,
        dwell: Duration,
    ) -> Result<(), KafkaError> {
        let mut record = self.record(message, frame.clone(), dwell);
        loop {
            match self.inner.send(record) {
                Ok(()) => return Ok(()),
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), rejected)) => {
                    record = rejected;
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
                Err((error, _)) => return Err(error),
            }
        }
    }

    fn record<'a>(
        &'a self,
        message: &'a OutboxMessage<'_>,
        frame: Arc<FrameInFlight>,
        dwell: Duration,
    ) -> BaseRecord<'a, str, [u8], Box<MessageInFlight>> {
        match message {
            OutboxMessage::Event { topic, key, id, event_type, source, time, trace, trace_state, baggage, payload } => {
                let id = id.to_string();
                let time = time.to_string();
                let mut headers = OwnedHeaders::new_with_capacity(8);
                for (name, value) in [
                    ("ce_specversion", "1.0"),
                    ("ce_id", &*id),
                    ("ce_source", source),
                    ("ce_type", event_type),
                    ("ce_time", &*time),
                    ("content-type", "application/json"),
                ] {
                    headers = headers.insert(Header { key: name, value: Some(value) });
                }
                if let Some(baggage) = baggage {
                    headers = headers.insert(Header { key: BAGGAGE, value: Some(baggage.as_str()) });
                }
                if let Some(state) = trace_state {
                    headers = headers.insert(Header { key: TRACESTATE, value: Some(state.as_str()) });
                }
                let (_, name, _) = self.topic(*topic);
                let (headers, span) = match trace {
                    Some(trace) => {
                        let mut span = trace::start_send_span(*topic, name, key, *trace, dwell);
                        span.set_trace_state(trace_state.as_ref());
                        inject_trace_context(span, *trace, headers)
                    }
                    None => (headers, None),
                };
                BaseRecord::with_opaque_to(name, Box::new(MessageInFlight { frame, span }))
                    .key(&**key)
                    .payload(&**payload)
                    .headers(headers)
            }
            OutboxMessage::DeadLetter { topic, key, headers, payload } => {
                let (_, _, dead_letters) = self.topic(*topic);
                let of_trace = headers.iter().find(|(name, _)| name == TRACEPARENT);
                let trace = of_trace.and_then(|(_, value)| TraceContext::from_header(value).ok());
                // The trace context of the producer span replaces the original one.
                let kept = headers.iter().filter(|(name, _)| trace.is_none() || name != TRACEPARENT);
                let kept = kept.fold(OwnedHeaders::new_with_capacity(headers.len()), |kept, (name, value)| {
                    kept.insert(Header { key: name, value: Some(value) })
                });
                let (kept, span) = match trace {
                    Some(trace) => inject_trace_context(
                        trace::start_dead_letter_span(*topic, dead_letters, key, trace, dwell),
                        trace,
                        kept,
                    ),
                    None => (kept, None),
                };

                BaseRecord::with_opaque_to(dead_letters, Box::new(MessageInFlight { frame, span }))
                    .key(&**key)
                    .payload(&**payload)
                    .headers(kept)
            }
        }
    }

    fn topic(&self, topic: Topic) -> &(Topic, String, String) {
        self.topics.iter().find(|(known, ..)| *known == topic).expect("the producer knows the names of all topics")
    }

    /// Returns the fatal error of the idempotent producer, if any. The producer can't send anything after it.
    pub(super) fn fatal_error(&self) -> Option<String> {
        self.inner.client().fatal_error().map(|(_, reason)| reason)
    }
}

/// Adds the producer span's context to the headers. Returns the span if it is recorded.
fn inject_trace_context(span: Span, parent: TraceContext, headers: OwnedHeaders) -> (OwnedHeaders, Option<Span>) {
    let header = span.context().unwrap_or(parent).to_header();
    let headers = headers.insert(Header { key: TRACEPARENT, value: Some(header.as_bytes()) });
    (headers, Some(span).filter(Span::is_recording))
}

fn topic_names(topic: Topic, topics: &TopicNames) -> (Topic, String, String) {
    (topic, topics.name(topic), topics.dead_letter_name(topic))
}
