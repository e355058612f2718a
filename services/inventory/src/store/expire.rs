//! Releases expired reservations.
//!
//! An expired reservation continues the trace of its order: a span `expire reservation` is the parent of the published
//! event. The transaction is shared by many orders, so it has a trace of its own, linked to theirs.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    time::{Duration, Instant, SystemTime},
};

use contracts::{
    OrderId, StockLine, Timestamp,
    event::{ReleaseReason, StockReleased},
    inventory::ReservationStatus,
};
use messaging::{BUCKETS, outbox};
use sqlx::{Connection as _, PgConnection, Row as _, types::Json};
use telemetry::{
    context::TraceContext,
    names::{db, plumbline, wait},
    spans::{self, Span, trace_statement},
};

use super::{
    Error, StockUpdateError, Store,
    reservations::{ReleasedReservations, release_with_stock},
    rows::order_id,
};
use crate::{SOURCE, locking::StockLockGuard};

/// Key of the advisory lock that admits one sweeping instance.
const SWEEP_LOCK: i64 = 0x504C_494E_5645_4E01;

/// Held until the transaction ends, so that a crashed instance leaves no lock behind.
const TRY_SWEEP_LOCK: &str = "SELECT pg_try_advisory_xact_lock($1)";

/// Block range indexes support only bitmap scans. Disabled again afterwards, because the connection caches the plans of
/// the statements that follow, and other transactions use them too.
const BITMAP_ON: &str = "SET LOCAL enable_bitmapscan = on";
const BITMAP_OFF: &str = "SET LOCAL enable_bitmapscan = off";

/// Uses the block range index on `decided_at`.
const SELECT_EXPIRED: &str = "SELECT order_id, lines, trace, direct FROM reservations
      WHERE decided_at >= $1 AND decided_at < $2 AND status = 0 LIMIT $3";

/// Reservations held for longer than their time to live.
#[derive(Debug)]
pub struct ExpiredReservations {
    reservations: HashMap<OrderId, ExpiredReservation>,
    started_at: SystemTime,
    pool: Duration,
}

/// An expired reservation.
#[derive(Debug)]
struct ExpiredReservation {
    lines: Vec<StockLine>,
    /// The span that made the reservation, if it was sampled.
    trace: Option<TraceContext>,
    /// Whether the reservation was made by a request, without an order.
    direct: bool,
}

impl ExpiredReservations {
    /// Returns the number of reservations.
    pub fn count(&self) -> usize {
        self.reservations.len()
    }

    /// Returns the SKUs whose stock changes when the reservations are released.
    pub fn skus(&self) -> BTreeSet<&str> {
        self.reservations.values().flat_map(|expired| &expired.lines).map(|line| line.sku.as_str()).collect()
    }
}

/// Outcome of one sweep transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SweepOutcome {
    /// Another instance holds the sweep lock.
    LockedByOther,
    /// This instance released reservations.
    Released {
        /// Number of reservations that were still HELD.
        released: usize,
        /// See [`BatchDecision::violations`](crate::domain::BatchDecision::violations).
        violations: u64,
    },
}

impl Store {
    /// Returns up to `max` HELD reservations that were decided at or after `since` and before `before`, or `None` if
    /// another instance is sweeping.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn find_expired(
        &self,
        since: Timestamp,
        before: Timestamp,
        max: i64,
    ) -> Result<Option<ExpiredReservations>, Error> {
        let (started_at, clock) = (SystemTime::now(), Instant::now());
        let mut connection = self.pool.acquire().await?;
        let pool = clock.elapsed();
        let mut transaction = connection.begin().await?;
        if !try_sweep_lock(&mut transaction).await? {
            return Ok(None);
        }
        let reservations = select_expired(&mut transaction, since, before, max).await?;
        Ok(Some(ExpiredReservations { reservations, started_at, pool }))
    }

    /// Releases the reservations that are still HELD. `guard` must cover their [SKUs](ExpiredReservations::skus).
    ///
    /// # Errors
    /// Returns an error if the lock was lost, or if the database fails. The transaction is then rolled back.
    pub async fn expire(
        &self,
        expired: ExpiredReservations,
        guard: &StockLockGuard,
    ) -> Result<SweepOutcome, StockUpdateError> {
        let mut spans = SweepSpans::start(&expired);
        let result = self.expire_in_transaction(expired.reservations, guard, &mut spans).await;
        result.inspect_err(|error| spans.fail(error))
    }

    async fn expire_in_transaction(
        &self,
        expired: HashMap<OrderId, ExpiredReservation>,
        guard: &StockLockGuard,
        spans: &mut SweepSpans,
    ) -> Result<SweepOutcome, StockUpdateError> {
        let mut connection = self.pool.acquire().await?;
        let mut transaction = connection.begin().await?;
        if !try_sweep_lock(&mut transaction).await? {
            return Ok(SweepOutcome::LockedByOther);
        }
        self.write_mode.register(&mut transaction, guard).await?;
        let outcome = release(&mut transaction, expired, guard, spans).await?;
        trace_statement("COMMIT", spans.trace(), transaction.commit()).await?;
        self.write_mode.mark_committed(guard);
        self.update_cache_after_release(&outcome);
        Ok(SweepOutcome::Released { released: outcome.released.len(), violations: outcome.violations })
    }
}

/// Tries to acquire the sweep lock for this transaction.
async fn try_sweep_lock(connection: &mut PgConnection) -> Result<bool, sqlx::Error> {
    sqlx::query_scalar(TRY_SWEEP_LOCK).bind(SWEEP_LOCK).fetch_one(connection).await
}

async fn select_expired(
    connection: &mut PgConnection,
    since: Timestamp,
    before: Timestamp,
    max: i64,
) -> Result<HashMap<OrderId, ExpiredReservation>, sqlx::Error> {
    sqlx::query(BITMAP_ON).execute(&mut *connection).await?;
    let query =
        sqlx::query(SELECT_EXPIRED).bind(since.to_offset_date_time()).bind(before.to_offset_date_time()).bind(max);
    let rows = query.fetch_all(&mut *connection).await?;
    sqlx::query(BITMAP_OFF).execute(connection).await?;
    let expired = rows.iter().map(|row| {
        let trace: Option<&str> = row.try_get("trace")?;
        let lines = row.try_get::<Json<_>, _>("lines")?.0;
        let trace = trace.and_then(|text| text.parse().ok());
        Ok((order_id(row)?, ExpiredReservation { lines, trace, direct: row.try_get("direct")? }))
    });
    expired.collect()
}

/// Locks the reservations and releases those that are still HELD. Others were confirmed or cancelled meanwhile.
async fn release(
    connection: &mut PgConnection,
    expired: HashMap<OrderId, ExpiredReservation>,
    guard: &StockLockGuard,
    spans: &mut SweepSpans,
) -> Result<ReleasedReservations, StockUpdateError> {
    let mut direct = HashSet::new();
    let mut lines = HashMap::with_capacity(expired.len());
    for (order, reservation) in expired {
        if reservation.direct {
            direct.insert(order);
        }
        lines.insert(order, reservation.lines);
    }
    let (released_at, trace) = (Timestamp::now(), spans.trace());
    let outcome =
        release_with_stock(connection, lines, &[ReservationStatus::Held], guard, (released_at, trace)).await?;
    let mut events = outbox::OutboxBatch::new(SOURCE);
    for &order_id in &outcome.released {
        // No other service knows reservations without an order, so no event is published.
        if direct.contains(&order_id) {
            spans.released(order_id);
            continue;
        }
        let expired = StockReleased { order_id, reason: ReleaseReason::Expired, released_at };
        events.push(order_id.bucket(BUCKETS), &expired, spans.released(order_id));
    }
    trace_statement("INSERT outbox", trace, events.write(connection)).await?;
    Ok(outcome)
}

/// Spans of a sweep: one for the transaction, one in the trace of each order.
struct SweepSpans {
    transaction: Span,
    orders: HashMap<OrderId, Span>,
}

impl SweepSpans {
    fn start(ExpiredReservations { reservations, started_at, pool }: &ExpiredReservations) -> Self {
        let mut orders: HashMap<OrderId, Span> = reservations
            .iter()
            .filter_map(|(order, expired)| Some((*order, expired.trace.filter(|trace| trace.is_sampled())?)))
            .map(|(order, trace)| {
                let mut span = spans::internal("expire reservation").parent(trace).started_at(*started_at).start();
                span.set(plumbline::ORDER_ID, &order.to_string());
                (order, span)
            })
            .collect();
        let contexts = orders.values().filter_map(Span::context);
        let mut transaction = spans::client("expire reservations").started_at(*started_at).linked_to(contexts).start();
        transaction.set(db::SYSTEM_NAME, db::POSTGRESQL);
        transaction.set(plumbline::BATCH_SIZE, reservations.len() as i64);
        transaction.set(wait::POOL, *pool);
        let link = transaction.context();
        orders.values_mut().for_each(|span| span.link(link));
        Self { transaction, orders }
    }

    fn trace(&self) -> Option<TraceContext> {
        self.transaction.context()
    }

    /// Marks an order's span as released and returns its context, the parent of the published event.
    fn released(&mut self, order: OrderId) -> Option<TraceContext> {
        let span = self.orders.get_mut(&order)?;
        span.set(plumbline::OUTCOME, "released");
        span.context()
    }

    fn fail(&mut self, error: &StockUpdateError) {
        self.orders.values_mut().chain([&mut self.transaction]).for_each(|span| span.fail(error.class(), error));
    }
}
