//! Applies order events to stock and reservations.
//!
//! A batch is one transaction with a constant number of statements. Small batches are written by a single statement.

mod batch;
mod single_statement;

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use contracts::{OrderId, Timestamp};
use messaging::{
    consumer::{HandleError, MessageBatch},
    crash,
    database::{self, router::WritePosition},
    inbox,
};
use sqlx::{Connection as _, PgConnection};
use telemetry::{context::TraceContext, spans::trace_statement};
use uuid::Uuid;

use super::{StockUpdateError, Store, reservations, stock};
use crate::{
    domain::{BatchDecision, ReservationState, StockState, decide},
    locking::{StockLockGuard, WriteMode},
};

pub use batch::{CancelledLines, OrderEventBatch};

/// The events of one transaction, and whether it completes their batches.
#[derive(Debug, Clone, Copy)]
pub enum BatchPart<'a> {
    /// Some of the events. If the process crashes afterwards, the batches are redelivered and their decided orders
    /// skipped.
    Partial(&'a OrderEventBatch),
    /// All remaining events.
    Final(&'a OrderEventBatch),
}

impl<'a> BatchPart<'a> {
    /// Returns the events.
    pub fn batch(self) -> &'a OrderEventBatch {
        let (Self::Partial(batch) | Self::Final(batch)) = self;
        batch
    }

    /// Returns the inbox offsets of the batches. Both kinds of transaction lock them, but only the final one advances
    /// them.
    fn offset_ranges(self, batches: &[Arc<MessageBatch>]) -> Vec<inbox::OffsetRange> {
        let ranges = inbox::merge(batches.iter().map(|batch| batch.offset_ranges()));
        match self {
            Self::Partial(_) => inbox::without_advance(ranges),
            Self::Final(_) => ranges,
        }
    }
}

/// Batches, lock and trace of a transaction.
#[derive(Debug, Clone, Copy)]
pub struct BatchContext<'a> {
    /// All batches that are not completed yet.
    pub batches: &'a [Arc<MessageBatch>],
    /// The lock for the events' [SKUs](OrderEventBatch::skus).
    pub guard: &'a StockLockGuard,
    /// How long the transaction waited for the lock.
    pub waited: Duration,
    /// Parent of the transaction's spans.
    pub trace: Option<TraceContext>,
}

/// Outcome of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct BatchOutcome {
    /// Number of events, without invalid messages.
    pub events: usize,
    /// Number of reserved orders.
    pub reserved: u64,
    /// Number of rejected orders.
    pub rejected: u64,
    /// Number of released reservations.
    pub released: u64,
    /// See [`BatchDecision::violations`](crate::domain::BatchDecision::violations).
    pub violations: u64,
    /// How long the transaction waited.
    pub waits: WaitTimes,
}

impl BatchOutcome {
    /// Adds the counts of an earlier transaction. The wait times stay those of this one.
    #[must_use]
    pub fn merge(self, earlier: Self) -> Self {
        Self {
            events: self.events + earlier.events,
            reserved: self.reserved + earlier.reserved,
            rejected: self.rejected + earlier.rejected,
            released: self.released + earlier.released,
            violations: self.violations + earlier.violations,
            waits: self.waits,
        }
    }
}

/// How long a transaction waited, by cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct WaitTimes {
    /// For a connection from the pool.
    pub pool: Duration,
    /// For `BEGIN`, if it was a statement of its own.
    pub begin: Option<Duration>,
    /// For the lock of the stock.
    pub lock: Duration,
    /// For the stock rows, including the statement that reads them.
    pub rows: Duration,
    /// For `COMMIT`, if it was a statement of its own.
    pub commit: Option<Duration>,
}

impl Store {
    /// Returns the reserved lines of the cancelled orders.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn cancelled(
        &self,
        batch: &OrderEventBatch,
        trace: Option<TraceContext>,
    ) -> Result<CancelledLines, HandleError> {
        let (_, orders) = batch.orders();
        if orders.is_empty() {
            return Ok(CancelledLines::default());
        }
        let mut connection = database::acquire(&self.pool, trace).await?;
        let reading = reservations::lines(&mut connection, &orders);
        Ok(CancelledLines(trace_statement("SELECT reservations", trace, reading).await?))
    }

    /// Applies events in one transaction: advances the inbox offsets, decides the events, updates stock and
    /// reservations, and writes events and dead letters to the outbox.
    ///
    /// # Errors
    /// Returns an error if another consumer has processed some of the events, if the lock was lost, or if the database
    /// fails. The transaction is then rolled back.
    pub async fn apply_order_events(
        &self,
        part: BatchPart<'_>,
        cancelled: CancelledLines,
        context: BatchContext<'_>,
    ) -> Result<BatchOutcome, StockUpdateError> {
        let applied = if self.single_statement.get()
            && single_statement::is_eligible(part.batch(), context.guard, &self.write_mode)
        {
            self.apply_in_single_statement(part, context).await?
        } else {
            None
        };
        let outcome = match applied {
            Some(outcome) => outcome,
            None => self.apply_in_transaction(part, cancelled, context).await?,
        };
        if let BatchPart::Partial(batch) = part {
            batch.events.iter().for_each(|received| received.message.end_span());
        }
        Ok(outcome)
    }

    /// Applies any number of events, with several statements.
    async fn apply_in_transaction(
        &self,
        part: BatchPart<'_>,
        cancelled: CancelledLines,
        context: BatchContext<'_>,
    ) -> Result<BatchOutcome, StockUpdateError> {
        let BatchContext { batches, guard, waited, trace } = context;
        let batch = part.batch();
        let mut clock = Stopwatch::start();
        let mut connection = database::acquire(&self.pool, trace).await?;
        let pool = clock.lap();
        let mut transaction = connection.begin().await?;
        let begin = clock.lap();
        trace_statement("UPDATE inbox_position", trace, inbox::advance(&mut transaction, &part.offset_ranges(batches)))
            .await?;
        self.write_mode.register(&mut transaction, guard).await?;
        let (state, versions, waited_for_rows) =
            load_state(&mut transaction, batch, cancelled, guard.write_mode(), trace).await?;
        let decided_at = Timestamp::now();
        let decision = decide(batch.events.iter().map(|received| &received.event), &state);
        let traces = batch.placed_traces();
        let write = write_decision(&mut transaction, &decision, (&versions, guard), decided_at, &traces, trace).await?;
        let events = batch.outbox_events(&decision, decided_at);
        let inserting = trace.filter(|_| !events.is_empty());
        trace_statement("INSERT outbox", inserting, events.write(&mut transaction)).await?;
        crash::point("consumer.before-commit");
        clock.lap();
        trace_statement("COMMIT", trace, transaction.commit()).await?;
        self.write_mode.mark_committed(guard);
        self.update_stock_cache(&decision.stock, &versions, write);
        let (begin, commit) = (Some(begin), Some(clock.lap()));
        let waits = WaitTimes { lock: waited, pool, begin, rows: waited_for_rows, commit };
        Ok(batch.outcome(&decision, waits))
    }
}

/// Reads the state that the decision depends on, and locks the rows that it may change. There are two exceptions:
/// reservations that are only confirmed need one update without a read, and stock rows are locked only if the write
/// mode requires it.
///
/// Only data that cannot change meanwhile is read before it is locked. All events of an order are in one partition,
/// whose inbox offset this transaction has locked, so no other transaction reserves stock for these orders. The lines
/// of a reservation never change. Its status may be changed by the sweep, and is read under the row lock where it
/// matters. If a concurrent request stores a reservation with the id of one of these orders, this transaction fails on
/// its insert, and the retry finds that reservation.
async fn load_state(
    connection: &mut PgConnection,
    batch: &OrderEventBatch,
    cancelled: CancelledLines,
    mode: WriteMode,
    trace: Option<TraceContext>,
) -> Result<(StockState, stock::StockVersions, Duration), StockUpdateError> {
    let (placed, cancellations) = batch.orders();
    let selecting = reservations::statuses(connection, &placed);
    let placed_before = trace_statement("SELECT reservations", trace_if_any(trace, &placed), selecting).await?;
    // The cancelled lines were read before the inbox was locked. The previous owner of the partition may have reserved
    // such an order since, in a partial transaction. Releasing it without its lines would return no stock.
    let lacks_lines = |order: &OrderId| cancellations.contains(&order.as_uuid()) && !cancelled.0.contains_key(order);
    if placed_before.iter().any(|(order, origin)| !origin.direct && lacks_lines(order)) {
        return Err(StockUpdateError::Superseded);
    }

    let skus = batch.skus(&cancelled);
    let mut clock = Stopwatch::start();
    let reading = trace.filter(|_| !skus.is_empty());
    let (levels, versions) =
        trace_statement(mode.select_summary(), reading, stock::read_levels(connection, skus, mode)).await?;
    let waited = clock.lap();

    let CancelledLines(mut cancelled_lines) = cancelled;
    let cancelled_ids: Vec<Uuid> = cancelled_lines.keys().map(|order| order.as_uuid()).collect();
    let selecting = reservations::lock(connection, &cancelled_ids);
    let cancelled_before =
        trace_statement("SELECT reservations FOR UPDATE", trace_if_any(trace, &cancelled_ids), selecting).await?;
    let direct_ids = placed_before.iter().filter(|(_, origin)| origin.direct).map(|(order, _)| *order).collect();
    let mut origins = placed_before;
    // Overwrites statuses that were read before the rows were locked.
    origins.extend(cancelled_before);
    let to_state = |(order, origin): (OrderId, reservations::ReservationOrigin)| {
        let lines = cancelled_lines.remove(&order).unwrap_or_default();
        (order, ReservationState { status: origin.status, lines })
    };
    let reservations = origins.into_iter().map(to_state).collect();
    Ok((StockState { stock: levels, reservations, direct_ids }, versions, waited))
}

async fn write_decision(
    connection: &mut PgConnection,
    decision: &BatchDecision<'_>,
    (versions, guard): (&stock::StockVersions, &StockLockGuard),
    now: Timestamp,
    traces: &HashMap<OrderId, TraceContext>,
    trace: Option<TraceContext>,
) -> Result<Option<WritePosition>, StockUpdateError> {
    let updating = stock::write_levels(connection, &decision.stock, versions, guard);
    let write = trace_statement("UPDATE stock", trace_if_any(trace, &decision.stock), updating).await?;
    let (confirmed, released) = (&decision.confirmed, &decision.released);
    trace_statement(
        "UPDATE reservations",
        trace_if_any(trace, confirmed),
        reservations::confirm(connection, confirmed),
    )
    .await?;
    let inserted = reservations::insert(connection, &decision.reservations, (now, false), traces);
    trace_statement("INSERT reservations", trace_if_any(trace, &decision.reservations), inserted).await?;
    trace_statement(
        "UPDATE reservations",
        trace_if_any(trace, released),
        reservations::release(connection, released, now),
    )
    .await?;
    Ok(write)
}

/// Returns the trace for a statement on these rows, or `None` if there are no rows and the statement is skipped.
fn trace_if_any<T>(trace: Option<TraceContext>, rows: &[T]) -> Option<TraceContext> {
    trace.filter(|_| !rows.is_empty())
}

/// Measures consecutive steps.
struct Stopwatch(Instant);

impl Stopwatch {
    fn start() -> Self {
        Self(Instant::now())
    }

    fn lap(&mut self) -> Duration {
        let now = Instant::now();
        now - std::mem::replace(&mut self.0, now)
    }
}
