//! Applies stock events to orders: one transaction per batch.

use std::{collections::HashSet, time::Instant};

use contracts::{
    OrderId, Timestamp,
    consistency::Committed,
    event::{Event, OrderCancelled, ReleaseReason, StockRejected, StockReleased, StockReserved},
    order::{OrderStatus, RejectionReason},
};
use messaging::{
    BUCKETS, InvalidMessage, Message,
    consumer::{BatchMessage, HandleError, MessageBatch, Received},
    crash, database, inbox, outbox,
};
use sqlx::{Connection as _, PgConnection, Row as _};
use telemetry::{
    context::TraceContext,
    names::{plumbline, wait},
    spans::trace_statement,
};
use uuid::Uuid;

use super::{
    Store,
    read::{self, CachedOrder},
    transitions::{self, UpdatedOrder},
};
use crate::{
    SOURCE,
    domain::{Decision, StockDecision},
};

/// Larger batches use a transaction. For them, round trips hardly matter, but looking up the orders before updating
/// them does.
const MAX_DECISIONS: usize = 64;

const SUPERSEDED: i32 = 1;
const NOT_PENDING: i32 = 2;

/// Advances the inbox, updates the orders and writes their events in one round trip instead of five, because round
/// trips are the main cost of an order at low rates. Changes nothing unless all inbox offsets are at the start of the
/// batch and all orders still wait for this decision, because the events are written on that assumption. Served by the
/// primary keys.
const APPLY_DECISIONS: &str = "
    WITH positions AS (
        SELECT topic, partition, batch.next_offset, greatest(stored.max_timestamp, batch.max_timestamp) AS latest
          FROM unnest($1::text[], $2::integer[], $3::bigint[], $4::bigint[], $5::bigint[])
               AS batch (topic, partition, next_offset, first_offset, max_timestamp)
          JOIN inbox_position AS stored USING (topic, partition)
         WHERE stored.next_offset = batch.first_offset
         ORDER BY topic, partition FOR UPDATE OF stored
    ), pending AS (
        SELECT event.*
          FROM unnest($6::uuid[], $7::smallint[], $8::timestamptz[], $9::timestamptz[], $10::timestamptz[], $11::jsonb[])
               WITH ORDINALITY AS event (id, status, published_at, received_at, reserved_at, rejection, ordinal)
          JOIN orders USING (id)
         WHERE orders.status = 0 AND orders.reserved_at IS NULL
         ORDER BY event.id FOR UPDATE OF orders
    ), checks AS MATERIALIZED (
        SELECT CASE WHEN (SELECT count(*) FROM positions) < cardinality($1) THEN 1
                    WHEN (SELECT count(*) FROM pending) < cardinality($6) THEN 2
                    ELSE 0 END AS error
    ), advanced AS (
        UPDATE inbox_position AS stored SET next_offset = positions.next_offset, max_timestamp = latest FROM positions
         WHERE (stored.topic, stored.partition) = (positions.topic, positions.partition)
           AND (SELECT error FROM checks) = 0
    ), updated AS (
        UPDATE orders SET status = event.status, decided_at = $12, published_at = event.published_at,
                          received_at = event.received_at, reserved_at = event.reserved_at, rejection = event.rejection
          FROM pending AS event WHERE orders.id = event.id AND (SELECT error FROM checks) = 0
        RETURNING event.ordinal, orders.status, orders.placed_at, CASE WHEN $16 THEN row_to_json(orders) END AS order_row,
                  pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot
    ), new_frames AS (
        INSERT INTO outbox (bucket, message_count, messages)
        SELECT * FROM unnest($13::smallint[], $14::integer[], $15::bytea[]) WHERE (SELECT error FROM checks) = 0
    )
    SELECT updated.*, error FROM checks LEFT JOIN updated ON true";

/// `db.query.summary` of the statement.
const QUERY_SUMMARY: &str = "UPDATE inbox_position UPDATE orders INSERT outbox";

/// The decoded events of one batch.
#[derive(Debug, Default)]
pub struct StockEventBatch {
    /// Decisions on orders.
    pub decisions: Vec<Received<StockDecision>>,
    /// Released reservations.
    pub releases: Vec<Received<StockReleased>>,
    /// Invalid messages, with the reason.
    pub invalid: Vec<(BatchMessage, InvalidMessage)>,
}

/// An order that reached a final status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DecidedOrder {
    /// Order id.
    pub id: OrderId,
    /// Time the order was placed.
    pub placed_at: Timestamp,
    /// The decision and its position.
    pub decision: Committed<Decision>,
    /// The trace context of the message.
    pub trace: Option<TraceContext>,
}

impl Store {
    /// Applies a batch and returns the orders that reached a final status. One transaction advances the inbox, updates
    /// the orders and writes events and dead letters.
    ///
    /// # Errors
    /// Returns an error if another consumer has processed part of the batch or the database fails. Nothing is changed
    /// then.
    pub async fn apply_stock_events(
        &self,
        batch: &MessageBatch,
        events: &StockEventBatch,
        now: Timestamp,
    ) -> Result<Vec<DecidedOrder>, HandleError> {
        let trace = batch.trace_context();
        let started_at = Instant::now();
        let mut connection = database::acquire(&self.pool, trace).await?;
        let pool = started_at.elapsed();
        batch.with_spans(|span| span.set(wait::POOL, pool));
        let context = BatchContext { batch, now, read_back: self.order_cache.is_write_through() };
        let applied = if self.single_statement.get() {
            apply_in_single_statement(&mut connection, events, context).await?
        } else {
            None
        };
        let outcome = match applied {
            Some(outcome) => outcome,
            None => apply_in_transaction(&mut connection, events, context).await?,
        };
        self.order_cache.queue_changes(outcome.cache_updates);
        Ok(outcome.decided)
    }
}

/// The batch, its time, and whether to return updated orders for the cache.
#[derive(Debug, Clone, Copy)]
struct BatchContext<'a> {
    batch: &'a MessageBatch,
    now: Timestamp,
    read_back: bool,
}

/// Outcome of a batch.
#[derive(Debug, Default)]
struct BatchOutcome {
    decided: Vec<DecidedOrder>,
    /// Updates for cached orders.
    cache_updates: Vec<cache::Change<CachedOrder>>,
}

impl BatchOutcome {
    /// Adds the orders that inventory's decisions have changed.
    fn add_decided(&mut self, received: &[Received<StockDecision>], updated: &[UpdatedOrder], now: Timestamp) {
        for UpdatedOrder { index, status, placed_at, write, order } in updated {
            let received = &received[*index];
            let (decision, id) = (&received.event, received.event.order_id);
            received.message.with_span(|span| span.set(plumbline::OUTCOME, status.as_str()));
            // An order that its customer has cancelled keeps its status and only gets the times for its timeline.
            if *status != OrderStatus::Cancelled {
                self.cache_updates.push(read::status_changed(id, *status, order.clone(), *write));
                self.decided.push(DecidedOrder {
                    id,
                    placed_at: *placed_at,
                    decision: Committed::new(decision.decision(now), write.position),
                    trace: received.message.trace_context(),
                });
            }
        }
    }
}

/// Applies a batch that contains only decisions on pending orders. Returns `None`, without any change, if a transaction
/// is needed.
async fn apply_in_single_statement(
    connection: &mut PgConnection,
    events: &StockEventBatch,
    context: BatchContext<'_>,
) -> Result<Option<BatchOutcome>, HandleError> {
    let StockEventBatch { decisions, releases, invalid } = events;
    if decisions.is_empty() || decisions.len() > MAX_DECISIONS || !releases.is_empty() || !invalid.is_empty() {
        return Ok(None);
    }
    let orders: HashSet<_> = decisions.iter().map(|decision| decision.event.order_id).collect();
    if orders.len() < decisions.len() {
        return Ok(None);
    }
    let mut confirmed = outbox::OutboxBatch::new(SOURCE);
    for decision in decisions.iter().filter(|decision| decision.event.status() == OrderStatus::Confirmed) {
        push_confirmed(&mut confirmed, decision, context.now);
    }
    let statement = inbox::bind_offset_ranges(sqlx::query(APPLY_DECISIONS), context.batch.offset_ranges());
    let statement =
        transitions::bind_decisions(statement, || decisions.iter().map(|decision| &decision.event), context.now);
    crash::point("consumer.before-commit");
    let query = confirmed.bind(statement).bind(context.read_back).fetch_all(connection);
    let rows = trace_statement(QUERY_SUMMARY, context.batch.trace_context(), query).await?;
    match rows.first().ok_or(sqlx::Error::RowNotFound)?.try_get("error")? {
        SUPERSEDED => return Err(HandleError::Superseded),
        NOT_PENDING => return Ok(None),
        _ => {}
    }
    let updated: Vec<_> =
        rows.iter().map(|row| transitions::read_updated(row, context.read_back)).collect::<Result<_, _>>()?;
    let mut outcome = BatchOutcome::default();
    outcome.add_decided(decisions, &updated, context.now);
    Ok(Some(outcome))
}

/// Applies any batch, in a transaction of several statements.
async fn apply_in_transaction(
    connection: &mut PgConnection,
    events: &StockEventBatch,
    context: BatchContext<'_>,
) -> Result<BatchOutcome, HandleError> {
    let (batch, trace) = (context.batch, context.batch.trace_context());
    let mut clock = Instant::now();
    let mut transaction = connection.begin().await?;
    let begin = clock.elapsed();
    trace_statement("UPDATE inbox_position", trace, inbox::advance(&mut transaction, batch.offset_ranges())).await?;
    let mut state = BatchTransaction {
        context,
        events: outbox::OutboxBatch::new(SOURCE),
        outcome: BatchOutcome::default(),
        unmatched: Vec::new(),
    };
    state.apply_decisions(&mut transaction, &events.decisions).await?;
    state.apply_releases(&mut transaction, &events.releases).await?;
    state.dead_letters(&mut transaction, &events.invalid).await?;
    let insert_trace = trace.filter(|_| !state.events.is_empty());
    trace_statement("INSERT outbox", insert_trace, state.events.write(&mut transaction)).await?;
    crash::point("consumer.before-commit");
    clock = Instant::now();
    trace_statement("COMMIT", trace, transaction.commit()).await?;
    let commit = clock.elapsed();
    batch.with_spans(|span| {
        span.set(wait::BEGIN, begin);
        span.set(wait::COMMIT, commit);
    });
    Ok(state.outcome)
}

/// State of a batch during its transaction.
struct BatchTransaction<'a> {
    context: BatchContext<'a>,
    events: outbox::OutboxBatch,
    outcome: BatchOutcome,
    /// Messages that changed no order, most likely duplicates.
    unmatched: Vec<(OrderId, BatchMessage)>,
}

impl BatchTransaction<'_> {
    async fn apply_decisions(
        &mut self,
        connection: &mut PgConnection,
        received: &[Received<StockDecision>],
    ) -> Result<(), sqlx::Error> {
        let decisions = || received.iter().map(|received| &received.event);
        let query = transitions::apply_decisions(connection, decisions, (self.context.now, self.context.read_back));
        let trace = self.context.batch.trace_context().filter(|_| !received.is_empty());
        let updated = trace_statement("UPDATE orders", trace, query).await?;
        for updated in updated.iter().filter(|updated| updated.status == OrderStatus::Confirmed) {
            push_confirmed(&mut self.events, &received[updated.index], self.context.now);
        }
        self.outcome.add_decided(received, &updated, self.context.now);
        self.collect_unmatched(received, &updated, |decision| decision.order_id);
        Ok(())
    }

    async fn apply_releases(
        &mut self,
        connection: &mut PgConnection,
        received: &[Received<StockReleased>],
    ) -> Result<(), sqlx::Error> {
        let expired: Vec<&Received<_>> =
            received.iter().filter(|received| received.event.reason == ReleaseReason::Expired).collect();
        let ids = || expired.iter().map(|received| received.event.order_id);
        let trace = self.context.batch.trace_context().filter(|_| !expired.is_empty());
        let query = transitions::expire_orders(connection, ids, (self.context.now, self.context.read_back));
        for updated in trace_statement("UPDATE orders", trace, query).await? {
            let UpdatedOrder { index, status, placed_at, write, order } = updated;
            let (id, message) = (expired[index].event.order_id, &expired[index].message);
            if status == OrderStatus::Cancelled {
                let cancelled = OrderCancelled { order_id: id, cancelled_at: self.context.now };
                self.events.push(id.bucket(BUCKETS), &cancelled, message.propagated_context());
            }
            message.with_span(|span| span.set(plumbline::OUTCOME, status.as_str()));
            let rejection = Some(RejectionReason::ReservationExpired);
            let decision = Decision { status, decided_at: self.context.now, rejection };
            self.outcome.cache_updates.push(read::status_changed(id, status, order, write));
            self.outcome.decided.push(DecidedOrder {
                id,
                placed_at,
                decision: Committed::new(decision, write.position),
                trace: message.trace_context(),
            });
        }
        let query = transitions::record_releases(connection, || received.iter().map(|received| &received.event));
        let trace = self.context.batch.trace_context().filter(|_| !received.is_empty());
        let updated = trace_statement("UPDATE orders", trace, query).await?;
        for UpdatedOrder { index, .. } in &updated {
            // For an expired reservation, the outcome was recorded above if the order's status changed.
            if received[*index].event.reason != ReleaseReason::Expired {
                received[*index].message.with_span(|span| span.set(plumbline::OUTCOME, "released"));
            }
        }
        self.collect_unmatched(received, &updated, |release| release.order_id);
        Ok(())
    }

    fn collect_unmatched<T>(&mut self, received: &[Received<T>], updated: &[UpdatedOrder], id: impl Fn(&T) -> OrderId) {
        if updated.len() == received.len() {
            return;
        }
        let updated: HashSet<usize> = updated.iter().map(|updated| updated.index).collect();
        let unmatched = received.iter().enumerate().filter(|(index, _)| !updated.contains(index));
        self.unmatched.extend(unmatched.map(|(_, received)| (id(&received.event), received.message.clone())));
    }

    /// Writes dead letters for invalid messages and for messages about unknown orders.
    async fn dead_letters(
        &mut self,
        connection: &mut PgConnection,
        invalid: &[(BatchMessage, InvalidMessage)],
    ) -> Result<(), sqlx::Error> {
        for (message, reason) in invalid {
            self.events.push_dead_letter(message, reason, message.trace_context());
        }
        if self.unmatched.is_empty() {
            return Ok(());
        }
        let ids: Vec<Uuid> = self.unmatched.iter().map(|(id, _)| id.as_uuid()).collect();
        let query = transitions::existing_ids(connection, &ids);
        let existing = trace_statement("SELECT orders", self.context.batch.trace_context(), query).await?;
        for (id, message) in &self.unmatched {
            if existing.contains(&id.as_uuid()) {
                message.with_span(|span| span.set(plumbline::OUTCOME, "unchanged"));
                continue;
            }
            let reason = unknown_order(*id, message);
            message.with_span(|span| span.fail("dead_letter", &reason));
            self.events.push_dead_letter(message, &reason, message.trace_context());
        }
        Ok(())
    }
}

fn unknown_order(id: OrderId, message: &Message) -> InvalidMessage {
    let event_type = match () {
        () if message.is::<StockReserved>() => StockReserved::TYPE,
        () if message.is::<StockRejected>() => StockRejected::TYPE,
        () => StockReleased::TYPE,
    };
    InvalidMessage::InvalidPayload { event_type, fault: format!("order {id} not found") }
}

/// Adds the event that an order is confirmed.
fn push_confirmed(
    events: &mut outbox::OutboxBatch,
    Received { event: decision, message }: &Received<StockDecision>,
    now: Timestamp,
) {
    let bucket = decision.order_id.bucket(BUCKETS);
    events.push(bucket, &decision.confirmed_event(now), message.propagated_context());
}
