//! Processing of batches: skips messages already processed, and retries until the handler has committed the rest.

use std::{fmt, future::pending, sync::Arc, time::Duration};

use contracts::Timestamp;
use telemetry::{context::TraceContext, logs::with_trace};
use tokio_util::sync::CancellationToken;

use super::{HandleError, Handler, MessageBatch, buffer::BufferReader, fetcher::Fetcher, offsets::InboxOffsets};
use crate::{
    Message, RETRY_BACKOFF, crash,
    metric_definitions::METRICS,
    trace::{BatchSpans, PreviousAttempts},
};

/// Time limit of one attempt. A statement never returns if the database's machine disappears.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(120);

/// The task that passes batches to the handler and retries them until they are committed.
pub(super) struct BatchProcessor<'h, H> {
    builder: BatchBuilder,
    handler: &'h H,
    reader: BufferReader,
}

impl<'h, H: Handler> BatchProcessor<'h, H> {
    pub(super) fn new(builder: BatchBuilder, reader: BufferReader, handler: &'h H) -> Self {
        Self { builder, handler, reader }
    }

    pub(super) async fn run(mut self, stopped: CancellationToken) {
        loop {
            let messages = stopped.run_until_cancelled(self.reader.next()).await.flatten();
            let Some(messages) = messages else { break };
            if self.process(messages, &stopped).await.is_none() {
                break;
            }
        }
    }

    /// Processes a batch, with retries. Returns `None` if the consumer is stopped first.
    async fn process(&mut self, mut messages: Vec<Message>, stopped: &CancellationToken) -> Option<()> {
        let started_at = tokio::time::Instant::now();
        let mut previous: Option<PreviousAttempts> = None;
        let mut backoff = RETRY_BACKOFF;
        let topic = messages.first()?.topic_name.clone();
        loop {
            match self.try_process(messages, previous).await {
                Ok(trace) => {
                    METRICS.processed(topic, &self.builder.group, started_at.elapsed(), trace);
                    return Some(());
                }
                Err((HandleError::Superseded, rest)) => {
                    METRICS.superseded.add(1, &[]);
                    self.builder.offsets.mark_stale();
                    previous = previous.map(|previous| PreviousAttempts { ended_at: Timestamp::now(), ..previous });
                    messages = rest;
                }
                Err((error, rest)) => {
                    let failures = previous.map_or(0, |previous| previous.failures) + 1;
                    previous = Some(PreviousAttempts { ended_at: Timestamp::now(), failures });
                    METRICS.batch_retries.add(1, &[]);
                    let pause = backoff.next_delay();
                    with_trace(rest.iter().find_map(|message| message.trace), || {
                        tracing::warn!(%error, failures, ?pause, "batch failed, retrying");
                    });
                    messages = rest;
                    tokio::select! {
                        () = tokio::time::sleep(pause) => {}
                        () = stopped.cancelled() => return None,
                    }
                }
            }
        }
    }

    /// Makes one attempt and returns the batch's trace context.
    async fn try_process(
        &mut self,
        messages: Vec<Message>,
        previous: Option<PreviousAttempts>,
    ) -> Result<Option<TraceContext>, (HandleError, Vec<Message>)> {
        if let Err(error) = self.builder.offsets.refresh_if_stale(&messages).await {
            let error = HandleError::from(error);
            self.builder.start_spans(&messages, previous).fail(error.class(), &error);
            return Err((error, messages));
        }
        let Some(batch) = self.builder.build(messages, previous) else { return Ok(None) };
        let trace = batch.trace_context();
        let mut pending =
            PendingBatches { reader: &mut self.reader, builder: &mut self.builder, batches: vec![batch.clone()] };
        let handled = tokio::time::timeout(ATTEMPT_TIMEOUT, self.handler.handle(&batch, &mut pending))
            .await
            .unwrap_or_else(|elapsed| Err(HandleError::Unavailable { class: "timeout", source: elapsed.into() }));
        let batches = pending.batches;
        drop(batch);
        if let Err(error) = handled {
            batches.iter().for_each(|batch| batch.fail(error.class(), &error));
            return Err((error, batches.into_iter().flat_map(messages_of).collect()));
        }
        crash::point("consumer.handled");
        batches.iter().for_each(|batch| self.builder.committed(batch));
        Ok(trace)
    }
}

/// Returns the messages of a batch, without copying them if nothing else refers to it.
fn messages_of(batch: Arc<MessageBatch>) -> Vec<Message> {
    Arc::try_unwrap(batch).map_or_else(|kept| kept.messages.clone(), |batch| batch.messages)
}

/// The batch being processed and the batches fetched meanwhile, committed together.
///
/// A handler that has to wait for a part of its batch can go on with the next messages. They then belong to the batch:
/// the transaction that processes the last of them advances the inbox offsets for all (see
/// [`inbox::merge`](crate::inbox::merge)). If processing fails, all messages are retried as one batch.
pub struct PendingBatches<'a> {
    reader: &'a mut BufferReader,

    builder: &'a mut BatchBuilder,
    batches: Vec<Arc<MessageBatch>>,
}

impl fmt::Debug for PendingBatches<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingBatches").field("batches", &self.batches.len()).finish_non_exhaustive()
    }
}

impl PendingBatches<'_> {
    /// Returns the batch being processed, followed by those fetched since.
    pub fn batches(&self) -> &[Arc<MessageBatch>] {
        &self.batches
    }

    /// Waits for the next messages and adds them as a batch. Cancel safe.
    pub async fn fetch_next(&mut self) -> Arc<MessageBatch> {
        loop {
            let Some(messages) = self.reader.next().await else {
                // The session is ending.
                return pending().await;
            };
            if let Some(batch) = self.builder.build(messages, None) {
                self.batches.push(batch.clone());
                return batch;
            }
        }
    }
}

/// A builder of batches that skips messages already processed.
pub(super) struct BatchBuilder {
    pub(super) offsets: Arc<InboxOffsets>,
    pub(super) fetcher: Arc<Fetcher>,
    pub(super) group: String,
}

impl BatchBuilder {
    /// Builds a batch of the unprocessed messages, or returns `None` if there are none or the session is ending.
    fn build(&self, mut messages: Vec<Message>, previous: Option<PreviousAttempts>) -> Option<Arc<MessageBatch>> {
        let checkpoints = self.offsets.checkpoints_for(&messages)?;
        let is_processed = |message: &Message| {
            checkpoints.get(&message.topic_partition()).is_some_and(|known| message.offset < known.next_offset)
        };
        // Their traces are finished, so they get no further span.
        messages.retain(|message| !is_processed(message));
        if messages.is_empty() {
            return None;
        }
        let spans = self.start_spans(&messages, previous);
        METRICS.batch_size.record(messages.len() as u64, &[]);
        Some(Arc::new(MessageBatch::new(messages, &checkpoints, spans)))
    }

    fn start_spans(&self, messages: &[Message], previous: Option<PreviousAttempts>) -> BatchSpans {
        BatchSpans::start(messages, previous, &self.group)
    }

    /// Records that a batch is committed.
    fn committed(&mut self, batch: &MessageBatch) {
        self.offsets.advance(batch.offset_ranges());
        self.fetcher.store_offsets(batch.offset_ranges());
        self.fetcher.lag().processed(&batch.messages);
        batch.record_skipped();
        METRICS.consumed(&batch.messages, &self.group);
    }
}
