//! Messages received from Kafka.

use std::{
    collections::BTreeSet,
    sync::{Arc, Mutex, PoisonError},
};

use contracts::{
    Timestamp,
    event::{Event, Topic},
};
use rdkafka::message::{BorrowedHeaders, BorrowedMessage, Headers, Message as _, OwnedHeaders};
use telemetry::{
    baggage::{BAGGAGE, Baggage},
    context::{TRACEPARENT, TRACESTATE, TraceContext, TraceState},
};

use crate::metric_definitions::METRICS;

/// Unknown event types that were logged.
static LOGGED_TYPES: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
/// Maximum number of logged types, because producers choose their names.
const MAX_LOGGED_TYPES: usize = 100;
const MAX_FAULT_BYTES: usize = 1_000;

/// The reason why a message cannot be processed and becomes a dead letter.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidMessage {
    /// The `ce_type` header is missing.
    #[error("missing header ce_type; expected a CloudEvent in binary content mode")]
    MissingType,
    /// The payload does not match the event type.
    #[error("invalid payload for {event_type}: {fault}")]
    InvalidPayload {
        /// The expected event type.
        event_type: &'static str,
        /// The decoding error.
        fault: String,
    },
}

/// A Kafka message that carries a CloudEvent in binary content mode.
#[derive(Debug, Clone)]
pub struct Message {
    /// The topic.
    pub topic: Topic,
    /// The topic's name on the broker.
    pub topic_name: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The offset.
    pub offset: i64,
    /// The key. Bytes that are not UTF-8 are replaced.
    pub key: String,
    /// CloudEvents `type`; `None` if the header is missing.
    pub event_type: Option<String>,
    /// Kafka's `CreateTime`, or the time of receipt if the message has none.
    pub timestamp: Timestamp,
    /// When the message was received.
    pub received_at: Timestamp,
    /// The trace context from the headers.
    pub trace: Option<TraceContext>,
    /// The vendors' trace state from the headers.
    pub trace_state: Option<TraceState>,
    /// The baggage from the headers.
    pub baggage: Option<Baggage>,
    /// The payload.
    pub payload: Vec<u8>,
    headers: Option<OwnedHeaders>,
}

impl Message {
    pub(crate) fn from_kafka(topic: Topic, message: &BorrowedMessage<'_>) -> Self {
        let mut event_type = None;
        let (mut trace, mut trace_state, mut baggage) = (None, None, None);
        for header in message.headers().into_iter().flat_map(|headers| headers.iter()) {
            match (header.key, header.value.map(std::str::from_utf8)) {
                ("ce_type", Some(Ok(value))) => event_type = Some(value.to_owned()),
                (TRACEPARENT, Some(Ok(value))) => trace = value.parse().ok(),
                (TRACESTATE, Some(Ok(value))) => trace_state = TraceState::parse([value.as_bytes()]),
                (BAGGAGE, Some(Ok(value))) => baggage = Baggage::parse([value.as_bytes()]),
                _ => {}
            }
        }
        Self {
            topic,
            topic_name: message.topic().into(),
            partition: message.partition(),
            offset: message.offset(),
            key: String::from_utf8_lossy(message.key().unwrap_or_default()).into_owned(),
            event_type,
            timestamp: message
                .timestamp()
                .to_millis()
                .and_then(Timestamp::from_unix_millis)
                .unwrap_or_else(Timestamp::now),
            received_at: Timestamp::now(),
            trace,
            trace_state,
            baggage,
            payload: message.payload().unwrap_or_default().to_vec(),
            // A dead letter keeps all headers, and it is not known yet whether this message will be one.
            headers: message.headers().map(BorrowedHeaders::detach),
        }
    }

    /// Returns a message without content, for tests.
    #[cfg(test)]
    pub(crate) fn empty(topic: Topic, partition: i32, offset: i64, received_at: Timestamp) -> Self {
        Self {
            topic,
            partition,
            offset,
            key: String::new(),
            event_type: None,
            timestamp: received_at,
            received_at,
            trace: None,
            trace_state: None,
            topic_name: topic.name().into(),
            baggage: None,
            payload: Vec::new(),
            headers: None,
        }
    }

    pub(crate) fn topic_partition(&self) -> crate::checkpoint::Partition {
        (self.topic, self.partition)
    }

    /// Returns whether the message is an event of type `E`.
    pub fn is<E: Event>(&self) -> bool {
        self.event_type.as_deref() == Some(E::TYPE)
    }

    /// Returns the CloudEvents `id`, which is the same for every delivery of the event, or `None` if the header is
    /// missing.
    pub fn event_id(&self) -> Option<&str> {
        let mut headers = self.headers.iter().flat_map(OwnedHeaders::iter);
        headers.find(|header| header.key == "ce_id").and_then(|header| std::str::from_utf8(header.value?).ok())
    }

    /// Decodes the payload as an event of type `E`.
    ///
    /// # Errors
    /// Returns an error if the payload is not JSON or does not match `E`.
    pub fn decode<E: Event>(&self) -> Result<E, InvalidMessage> {
        serde_json::from_slice(&self.payload).map_err(|error| {
            // The error quotes the invalid value, however long it is.
            let mut fault = error.to_string();
            fault.truncate(fault.floor_char_boundary(MAX_FAULT_BYTES));
            InvalidMessage::InvalidPayload { event_type: E::TYPE, fault }
        })
    }

    /// Skips the message because its event type is unknown: counts it, and logs each type once. For a message of a
    /// batch, use [`BatchMessage::skip_unknown_type`](crate::consumer::BatchMessage::skip_unknown_type).
    ///
    /// Consumers skip unknown types, so that a new producer can be started before they know its events.
    ///
    /// # Errors
    /// Returns an error if the message has no type. It is then not an event.
    pub fn skip_unknown_type(&self) -> Result<(), InvalidMessage> {
        let event_type = self.event_type.as_deref().ok_or(InvalidMessage::MissingType)?;
        METRICS.skipped(self);
        // No code panics while it holds the lock.
        let mut logged = LOGGED_TYPES.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.len() < MAX_LOGGED_TYPES && !logged.contains(event_type) {
            logged.insert(event_type.to_owned());
            tracing::warn!(event_type, topic = %self.topic, "unknown event type, skipping its messages");
        }
        Ok(())
    }

    /// Returns the headers for a dead letter, with the trace context replaced by `parent` if there is one.
    pub(crate) fn headers_for_dead_letter(&self, parent: Option<TraceContext>) -> Vec<(String, Vec<u8>)> {
        let headers = self.headers.iter().flat_map(OwnedHeaders::iter);
        let headers = headers.filter(|header| parent.is_none() || header.key != TRACEPARENT);
        let headers = headers.map(|header| (header.key.to_owned(), header.value.unwrap_or_default().to_vec()));
        headers.chain(parent.map(|trace| (TRACEPARENT.to_owned(), trace.to_header().as_bytes().to_vec()))).collect()
    }
}
