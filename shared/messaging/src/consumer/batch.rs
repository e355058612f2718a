//! Batches of messages and their spans.

use std::{
    collections::BTreeMap,
    fmt::Display,
    ops::Deref,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use telemetry::{
    context::{PropagatedContext, TraceContext},
    names::plumbline,
    spans::Span,
};

use crate::{InvalidMessage, Message, checkpoint::Checkpoints, inbox, trace::BatchSpans};

/// Messages committed in one transaction, in order within each partition.
#[derive(Debug)]
pub struct MessageBatch {
    /// The messages, without any that are already processed.
    pub messages: Vec<Message>,
    offset_ranges: Vec<inbox::OffsetRange>,
    /// Whether `spans` has any. Usually it has none, and then the mutex is not locked.
    recorded: bool,
    spans: Mutex<BatchSpans>,
    /// Indexes of the messages that the handler skips.
    skipped: Mutex<Vec<usize>>,
}

impl MessageBatch {
    /// Returns the offset range of each partition, for [`inbox::advance`].
    pub fn offset_ranges(&self) -> &[inbox::OffsetRange] {
        &self.offset_ranges
    }

    /// Returns the parent for spans of the whole batch, or `None` if no message is sampled.
    pub fn trace_context(&self) -> Option<TraceContext> {
        self.recorded.then(|| self.spans().batch_context())?
    }

    /// Modifies the spans of all messages that are recorded.
    pub fn with_spans(&self, modify: impl Fn(&mut Span)) {
        if self.recorded {
            let mut spans = self.spans();
            (0..self.messages.len()).for_each(|index| spans.message_mut(index).into_iter().for_each(&modify));
        }
    }

    /// Returns the messages, each with access to its span.
    pub fn items(self: &Arc<Self>) -> impl Iterator<Item = BatchMessage> {
        (0..self.messages.len()).map(|index| BatchMessage { batch: self.clone(), index })
    }

    /// Counts and logs the skipped messages, after the batch is committed.
    pub(super) fn record_skipped(&self) {
        for &index in &*self.skipped() {
            // Only messages with a type are skipped.
            let _ = self.messages[index].skip_unknown_type();
        }
    }

    fn skipped(&self) -> MutexGuard<'_, Vec<usize>> {
        // No code panics while it holds the lock.
        self.skipped.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn fail(&self, class: &'static str, error: &dyn Display) {
        self.spans().fail(class, error);
    }

    fn spans(&self) -> MutexGuard<'_, BatchSpans> {
        // A panic in the handler fails the whole batch, and the spans are dropped with it.
        self.spans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn new(messages: Vec<Message>, checkpoints: &Checkpoints, spans: BatchSpans) -> Self {
        let mut ranges = BTreeMap::new();
        for message in &messages {
            let range = ranges.entry(message.topic_partition()).or_insert_with_key(|partition| inbox::OffsetRange {
                topic_name: message.topic_name.to_string(),
                topic: message.topic,
                partition: message.partition,
                start: checkpoints.get(partition).map_or(0, |checkpoint| checkpoint.next_offset),
                end: 0,
                max_timestamp: 0,
            });
            range.end = message.offset + 1;
            range.max_timestamp = range.max_timestamp.max(message.timestamp.unix_millis());
        }
        let offset_ranges = ranges.into_values().collect();
        Self {
            messages,
            offset_ranges,
            recorded: !spans.is_empty(),
            spans: Mutex::new(spans),
            skipped: Mutex::default(),
        }
    }
}

/// A message and its index in its batch. Clones refer to the same message.
#[derive(Debug, Clone)]
pub struct BatchMessage {
    batch: Arc<MessageBatch>,
    index: usize,
}

impl BatchMessage {
    /// Returns the parent for spans of the message.
    pub fn trace_context(&self) -> Option<TraceContext> {
        let recorded = self.batch.recorded.then(|| self.batch.spans().message(self.index).and_then(Span::context));
        recorded.flatten().or(self.trace)
    }

    /// Returns the trace context and baggage for events published because of the message.
    pub fn propagated_context(&self) -> PropagatedContext {
        PropagatedContext {
            trace: self.trace_context(),
            trace_state: self.trace_state.clone(),
            baggage: self.baggage.clone(),
        }
    }

    /// Modifies the span of the message if it is recorded.
    pub fn with_span(&self, modify: impl FnOnce(&mut Span)) {
        if self.batch.recorded
            && let Some(span) = self.batch.spans().message_mut(self.index)
        {
            modify(span);
        }
    }

    /// Skips the message because its event type is unknown. It is counted and logged when the batch is committed.
    ///
    /// # Errors
    /// Returns an error if the message has no type. It is then invalid.
    pub fn skip_unknown_type(&self) -> Result<(), InvalidMessage> {
        if self.event_type.is_none() {
            return Err(InvalidMessage::MissingType);
        }
        self.with_span(|span| span.set(plumbline::OUTCOME, "skipped"));
        self.batch.skipped().push(self.index);
        Ok(())
    }

    /// Ends the span of the message, whose effects are committed.
    pub fn end_span(&self) {
        if self.batch.recorded {
            self.batch.spans().end(self.index);
        }
    }
}

impl Deref for BatchMessage {
    type Target = Message;

    fn deref(&self) -> &Message {
        &self.batch.messages[self.index]
    }
}

/// An event and the message that carried it.
#[derive(Debug, Clone)]
pub struct Received<E> {
    /// The event.
    pub event: E,
    /// The message.
    pub message: BatchMessage,
}
