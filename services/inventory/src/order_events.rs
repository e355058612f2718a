//! Handles order events from `orders.v1`, without blocking orders for other products.
//!
//! A batch needs one lock for all its SKUs. If another instance holds the lock of a few of them, the orders that need
//! none of these are decided first, in a transaction of their own, and the others wait for the lock. Batches that
//! arrive meanwhile are split the same way: orders for other products are decided, and orders for the same products
//! join the waiting ones and share their lock and transaction. An order that also needs other products is deferred
//! until that transaction is committed, and no further batch is fetched before.
//!
//! Only the transaction that completes the batches advances the inbox offsets.

use std::{collections::BTreeSet, pin::pin, sync::Arc, time::Instant};

use contracts::{
    Timestamp,
    event::{Event, OrderCancelled, OrderConfirmed, OrderPlaced},
};
use messaging::{
    InvalidMessage,
    consumer::{BatchMessage, HandleError, Handler, MessageBatch, PendingBatches, Received},
    crash, relay,
};
use telemetry::{context::TraceContext, logs::with_trace};

use crate::{
    domain::OrderEvent,
    locking::{StockLockGuard, StockLocks, TryLock},
    metric_definitions::METRICS,
    store::{BatchContext, BatchOutcome, BatchPart, CancelledLines, OrderEventBatch, Store},
};

/// Maximum number of SKUs locked by others that are left out of a lock. With more, the whole batch waits.
const MAX_CONTENDED_SKUS: usize = 4;

/// Limits for fetching further batches during the wait for a lock: batches processed together, and events that wait.
const MAX_BATCHES: usize = 16;
const MAX_WAITING_EVENTS: usize = 2_000;

/// Applies order events to stock and reservations.
#[derive(Debug)]
pub struct OrderEventHandler {
    /// The database.
    pub store: Store,
    /// Locks the stock of a batch.
    pub locks: StockLocks,
    /// Wakes the relay after a commit.
    pub relay: relay::Waker,
}

impl Handler for OrderEventHandler {
    async fn handle(&self, batch: &Arc<MessageBatch>, pending: &mut PendingBatches<'_>) -> Result<(), HandleError> {
        let (started_at, trace) = (Instant::now(), batch.trace_context());
        let outcome = BatchProcessor::new(&self.store, &self.locks, &self.relay, pending).process(batch).await?;
        with_trace(trace, || METRICS.record_batch(&outcome, started_at.elapsed(), trace));
        Ok(())
    }
}

/// Processes a batch, and further batches while it waits for a lock.
struct BatchProcessor<'a, 'f> {
    store: &'a Store,
    locks: &'a StockLocks,
    relay: &'a relay::Waker,
    pending: &'a mut PendingBatches<'f>,
    outcome: BatchOutcome,
}

/// The SKUs of a batch that could be locked without waiting.
enum FreeLocks {
    All(StockLockGuard),
    /// All except these SKUs, which others hold.
    AllExcept(BTreeSet<String>, StockLockGuard),
    /// Not known; the lock has to be waited for.
    MustWait,
}

impl<'a, 'f> BatchProcessor<'a, 'f> {
    fn new(
        store: &'a Store,
        locks: &'a StockLocks,
        relay: &'a relay::Waker,
        pending: &'a mut PendingBatches<'f>,
    ) -> Self {
        Self { store, locks, relay, pending, outcome: BatchOutcome::default() }
    }

    /// Locks the stock of a batch and applies its events, together with batches that arrive during the wait for a lock.
    ///
    /// # Errors
    /// Returns an error if the lock is not acquired in time or is lost, or if the database fails. Some orders may be
    /// decided by then; the retry of the batch finds their reservations.
    async fn process(mut self, messages: &Arc<MessageBatch>) -> Result<BatchOutcome, HandleError> {
        let (mut batch, trace) = (decode_batch(messages), messages.trace_context());
        loop {
            let cancelled = self.store.cancelled(&batch, trace).await?;
            let requested_at = Instant::now();
            let (guard, mut deferred) = match self.lock_free_skus(&batch, &cancelled, trace).await {
                FreeLocks::All(guard) => (guard, OrderEventBatch::default()),
                FreeLocks::AllExcept(contended, guard) => {
                    let independent = batch.split_off_without(&contended);
                    self.commit(
                        BatchPart::Partial(&independent),
                        CancelledLines::default(),
                        (guard, requested_at),
                        trace,
                    )
                    .await?;
                    self.process_while_waiting(&mut batch, &cancelled, trace).await?
                }
                FreeLocks::MustWait => {
                    (wait_for_lock(self.locks, batch.skus(&cancelled), trace).await?, OrderEventBatch::default())
                }
            };
            if deferred.is_empty() {
                self.commit(BatchPart::Final(&batch), cancelled, (guard, requested_at), trace).await?;
                return Ok(self.outcome);
            }
            // Only the final transaction writes dead letters: a redelivered batch cannot detect that they exist
            // already.
            deferred.invalid.splice(..0, batch.invalid.drain(..));
            self.commit(BatchPart::Partial(&batch), cancelled, (guard, requested_at), trace).await?;
            batch = deferred;
        }
    }

    /// Waits for the lock on the stock of these events, and processes orders for other products that arrive meanwhile.
    /// Appends events that need only the same stock. Returns those that need other stock too; they must be processed
    /// afterwards.
    async fn process_while_waiting(
        &mut self,
        batch: &mut OrderEventBatch,
        cancelled: &CancelledLines,
        trace: Option<TraceContext>,
    ) -> Result<(StockLockGuard, OrderEventBatch), HandleError> {
        let skus: BTreeSet<String> = batch.skus(cancelled).into_iter().map(str::to_owned).collect();
        let mut lock = pin!(wait_for_lock(self.locks, skus.iter().map(String::as_str), trace));
        let mut deferred = OrderEventBatch::default();
        loop {
            let may_fetch = deferred.is_empty()
                && self.pending.batches().len() < MAX_BATCHES
                && batch.events.len() < MAX_WAITING_EVENTS;
            let messages = tokio::select! {
                biased;
                guard = &mut lock => return Ok((guard?, deferred)),
                messages = self.pending.fetch_next(), if may_fetch => messages,
            };
            let mut next = decode_batch(&messages);
            let independent = next.split_off_without(&skus);
            deferred.append(next.split_off_beyond(&skus));
            batch.append(next);
            deferred.append(self.process_uncontended(independent, messages.trace_context()).await?);
        }
    }

    /// Applies the events of the orders whose stock can be locked without waiting. Returns the others.
    async fn process_uncontended(
        &mut self,
        mut batch: OrderEventBatch,
        trace: Option<TraceContext>,
    ) -> Result<OrderEventBatch, HandleError> {
        if batch.is_empty() {
            return Ok(batch);
        }
        let (cancelled, requested_at) = (CancelledLines::default(), Instant::now());
        let (free, guard) = match self.lock_free_skus(&batch, &cancelled, trace).await {
            FreeLocks::All(guard) => (std::mem::take(&mut batch), guard),
            FreeLocks::AllExcept(contended, guard) => (batch.split_off_without(&contended), guard),
            FreeLocks::MustWait => return Ok(batch),
        };
        self.commit(BatchPart::Partial(&free), cancelled, (guard, requested_at), trace).await?;
        Ok(batch)
    }

    async fn commit(
        &mut self,
        part: BatchPart<'_>,
        cancelled: CancelledLines,
        (guard, requested_at): (StockLockGuard, Instant),
        trace: Option<TraceContext>,
    ) -> Result<(), HandleError> {
        let is_partial = matches!(part, BatchPart::Partial(_));
        if is_partial && part.batch().is_empty() {
            guard.release().await;
            return Ok(());
        }
        let context =
            BatchContext { batches: self.pending.batches(), guard: &guard, waited: requested_at.elapsed(), trace };
        let outcome = self.store.apply_order_events(part, cancelled, context).await.inspect(|_| self.relay.wake());
        guard.release().await;
        let outcome = self.locks.record_conflict(outcome)?;
        for received in &part.batch().events {
            if let OrderEvent::Confirmed(order) = received.event
                && let Some(age) = order.age(Timestamp::now())
            {
                METRICS.record_confirmed(age, received.message.trace_context());
            }
        }
        self.outcome = outcome.merge(self.outcome);
        if is_partial {
            crash::point("consumer.part-taken");
        }
        Ok(())
    }

    async fn lock_free_skus(
        &self,
        batch: &OrderEventBatch,
        cancelled: &CancelledLines,
        trace: Option<TraceContext>,
    ) -> FreeLocks {
        let mut contended = BTreeSet::new();
        let mut skus = batch.skus(cancelled);
        loop {
            match self.locks.try_lock(skus.iter().copied(), trace).await {
                TryLock::Acquired(guard) if contended.is_empty() => return FreeLocks::All(guard),
                TryLock::Acquired(guard) => return FreeLocks::AllExcept(contended, guard),
                TryLock::Contended(sku) if contended.len() < MAX_CONTENDED_SKUS && skus.remove(sku.as_str()) => {
                    contended.insert(sku);
                }
                TryLock::Contended(_) | TryLock::Unknown => return FreeLocks::MustWait,
            }
        }
    }
}

async fn wait_for_lock(
    locks: &StockLocks,
    skus: impl IntoIterator<Item = &str>,
    trace: Option<TraceContext>,
) -> Result<StockLockGuard, HandleError> {
    locks.lock(skus, trace).await.map_err(|error| {
        let source = Box::new(error);
        HandleError::Unavailable { class: "not_locked", source }
    })
}

/// Decodes the messages of a batch. Invalid ones become dead letters.
fn decode_batch(messages: &Arc<MessageBatch>) -> OrderEventBatch {
    let mut batch = OrderEventBatch::default();
    for message in messages.items() {
        match decode_event(&message) {
            Ok(Some(event)) => batch.events.push(Received { event, message }),
            Ok(None) => {}
            Err(reason) => {
                message.with_span(|span| span.fail("dead_letter", &reason));
                batch.invalid.push((message, reason));
            }
        }
    }
    batch
}

/// Decodes an event. Skips the message and returns `None` if the event type is unknown.
fn decode_event(message: &BatchMessage) -> Result<Option<OrderEvent>, InvalidMessage> {
    let event = if message.is::<OrderPlaced>() {
        let placed: OrderPlaced = message.decode()?;
        OrderEvent::try_from(placed).map_err(|error| InvalidMessage::InvalidPayload {
            event_type: OrderPlaced::TYPE,
            fault: error.to_string(),
        })?
    } else if message.is::<OrderConfirmed>() {
        message.decode::<OrderConfirmed>()?.into()
    } else if message.is::<OrderCancelled>() {
        message.decode::<OrderCancelled>()?.into()
    } else {
        message.skip_unknown_type()?;
        return Ok(None);
    };
    Ok(Some(event))
}
