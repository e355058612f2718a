//! Recording of a span, encoded as OTLP's `Span`.

use std::{
    borrow::Cow,
    sync::Arc,
    time::{Duration, SystemTime},
};

use crate::{
    attribute::{self, AttributeKey, AttributeType, AttributeValue},
    context::TraceContext,
    export::ExportQueue,
    names,
    protobuf::{self, ProtobufWriter, unix_nanos},
    sampling,
};

/// Fields of `opentelemetry.proto.trace.v1.Span`.
mod field {
    pub(super) const TRACE_ID: u8 = 1;
    pub(super) const SPAN_ID: u8 = 2;
    pub(super) const TRACE_STATE: u8 = 3;
    pub(super) const PARENT_SPAN_ID: u8 = 4;
    pub(super) const NAME: u8 = 5;
    pub(super) const KIND: u8 = 6;
    pub(super) const START: u8 = 7;
    pub(super) const END: u8 = 8;
    pub(super) const ATTRIBUTES: u8 = 9;
    pub(super) const EVENTS: u8 = 11;
    pub(super) const LINKS: u8 = 13;
    pub(super) const STATUS: u8 = 15;
    pub(super) const FLAGS: u16 = 16;
    /// Field of `Span.Event`.
    pub(super) const EVENT_ATTRIBUTES: u8 = 3;
    /// Field of `Span.Link`.
    pub(super) const LINK_FLAGS: u16 = 6;
}

/// Initial capacity for attributes, events and links, enough for most spans.
const BODY_CAPACITY: usize = 512;
/// Encoded size of IDs, kind, times and flags.
const FIXED_LENGTH: usize = 18 + 10 + 2 + 9 + 9 + 6;
const STATUS_ERROR: u64 = 2;

/// The rule for keeping a span: always, or only if it failed or was slow.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SpanRetention {
    Always,
    IfNotable,
}

#[derive(Debug)]
pub(super) struct RecordedSpan {
    pub(super) name: Cow<'static, str>,
    pub(super) error: Option<String>,
    queue: Arc<ExportQueue>,
    retention: SpanRetention,
    context: TraceContext,
    parent: Option<TraceContext>,
    kind: u8,
    start: u64,
    /// Encoded attributes, events and links.
    body: Vec<u8>,
}

impl RecordedSpan {
    pub(super) fn start(
        queue: Arc<ExportQueue>,
        retention: SpanRetention,
        context: TraceContext,
        parent: Option<TraceContext>,
        kind: u8,
        name: Cow<'static, str>,
        started_at: Option<SystemTime>,
    ) -> Self {
        let start = unix_nanos(started_at.unwrap_or_else(SystemTime::now));
        Self {
            name,
            error: None,
            queue,
            retention,
            context,
            parent,
            kind,
            start,
            body: Vec::with_capacity(BODY_CAPACITY),
        }
    }

    pub(super) fn set(&mut self, key: &'static str, value: AttributeValue<'_>) {
        attribute::encode(&mut self.body, field::ATTRIBUTES, key, value);
    }

    pub(super) fn set_trace_state(&mut self, state: &str) {
        self.body.string(field::TRACE_STATE, state);
    }

    pub(super) fn link(&mut self, context: TraceContext) {
        let flags = u32::from(context.flags());
        self.body.header(field::LINKS, 18 + 10 + 5);
        self.body.bytes(1, &context.trace_id().to_bytes());
        self.body.bytes(2, &context.span_id().to_bytes());
        self.body.fixed32(field::LINK_FLAGS, flags);
    }

    pub(super) fn event(&mut self, name: &'static str, fill: impl FnOnce(&mut EventAttributes<'_>)) {
        let mut event = Vec::with_capacity(128);
        event.fixed64(1, unix_nanos(SystemTime::now()));
        event.string(2, name);
        fill(&mut EventAttributes { buffer: &mut event });
        self.body.bytes(field::EVENTS, &event);
    }

    pub(super) fn end(mut self, time: SystemTime) {
        // The clock may have been set back. A span must not end before it starts.
        let end = unix_nanos(time).max(self.start);
        if self.retention == SpanRetention::IfNotable {
            let Some(reason) = self.notable_reason(Duration::from_nanos(end - self.start)) else { return };
            self.set(names::plumbline::SAMPLING_KEPT.name(), AttributeValue::Text(reason));
        }
        let status = self.error.take().map(|error| status(&error)).unwrap_or_default();
        let parent = if self.parent.is_some() { 10 } else { 0 };
        let length = FIXED_LENGTH + parent + protobuf::len_delimited(self.name.len()) + self.body.len() + status.len();
        self.queue.push(length, |buffer| self.encode(buffer, end, &status));
    }

    /// Returns `error` or `slow` if the span is notable.
    fn notable_reason(&self, duration: Duration) -> Option<&'static str> {
        match () {
            () if self.error.is_some() => Some("error"),
            () if duration >= sampling::slow_threshold() => Some("slow"),
            () => None,
        }
    }

    fn encode(&self, buffer: &mut Vec<u8>, end: u64, status: &[u8]) {
        buffer.bytes(field::TRACE_ID, &self.context.trace_id().to_bytes());
        buffer.bytes(field::SPAN_ID, &self.context.span_id().to_bytes());
        if let Some(parent) = self.parent {
            buffer.bytes(field::PARENT_SPAN_ID, &parent.span_id().to_bytes());
        }
        buffer.string(field::NAME, &self.name);
        buffer.integer(field::KIND, u64::from(self.kind));
        buffer.fixed64(field::START, self.start);
        buffer.fixed64(field::END, end);
        buffer.extend_from_slice(&self.body);
        buffer.extend_from_slice(status);
        buffer.fixed32(field::FLAGS, u32::from(self.context.flags()));
    }
}

fn status(message: &str) -> Vec<u8> {
    let mut status = Vec::with_capacity(message.len() + 16);
    status.header(field::STATUS, protobuf::len_delimited(message.len()) + 2);
    status.string(2, message);
    status.integer(3, STATUS_ERROR);
    status
}

/// The attributes of a span event.
#[derive(Debug)]
pub struct EventAttributes<'a> {
    buffer: &'a mut Vec<u8>,
}

impl EventAttributes<'_> {
    /// Sets an attribute. Set each attribute only once.
    pub fn set<K: AttributeType + ?Sized>(&mut self, key: AttributeKey<K>, value: K::Value<'_>) {
        attribute::encode(self.buffer, field::EVENT_ATTRIBUTES, key.name(), K::any(value));
    }
}
