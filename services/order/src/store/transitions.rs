//! Status changes of orders: cancellations and stock events. Each statement for stock events updates a whole batch and
//! skips orders that may not change, so duplicate and late events have no effect. The primary key serves all of them.

use std::{collections::HashSet, time::Instant};

use contracts::{
    OrderId, Timestamp,
    consistency::Committed,
    event::{OrderCancelled, StockReleased},
    order::{OrderStatus, RejectionReason},
};
use messaging::{
    BUCKETS,
    database::router::{SnapshotResult, WritePosition},
    outbox,
};
use sqlx::{
    Connection as _, FromRow as _, PgConnection, Postgres, Row as _,
    postgres::{PgArguments, PgBindIterExt, PgRow},
    query::Query,
    types::Json,
};
use telemetry::{
    context::PropagatedContext,
    names::{plumbline, wait},
    spans::{self, Span, trace_statement},
};
use time::OffsetDateTime;
use uuid::Uuid;

use super::{
    Error, Store,
    read::{self, OrderRow, SELECT_ORDER, status_code, status_from_code},
};
use crate::{
    SOURCE,
    domain::{CancelOutcome, StockDecision, StoredOrder},
};

/// A PENDING order gets the status that inventory decided on. An order that its customer has cancelled keeps its
/// status, and only gets the times and the reason for its timeline.
const APPLY_DECISIONS: &str = "
    UPDATE orders
       SET status = CASE orders.status WHEN 0 THEN event.status ELSE orders.status END,
           decided_at = CASE orders.status WHEN 0 THEN $7 ELSE orders.decided_at END,
           published_at = event.published_at, received_at = event.received_at, reserved_at = event.reserved_at,
           rejection = event.rejection
      FROM unnest($1::uuid[], $2::smallint[], $3::timestamptz[], $4::timestamptz[], $5::timestamptz[], $6::jsonb[])
           WITH ORDINALITY AS event (id, status, published_at, received_at, reserved_at, rejection, ordinal)
     WHERE orders.id = event.id AND orders.status IN (0, 3) AND orders.reserved_at IS NULL
    RETURNING event.ordinal, orders.status, orders.placed_at, CASE WHEN $8 THEN row_to_json(orders) END AS order_row,
              pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

/// An order needs its reservation: without it, a PENDING order becomes REJECTED and a CONFIRMED one CANCELLED.
const EXPIRE_ORDERS: &str = "
    UPDATE orders
       SET status = CASE orders.status WHEN 0 THEN 2 ELSE 3 END,
           decided_at = CASE orders.status WHEN 0 THEN $2 ELSE orders.decided_at END,
           cancelled_at = CASE orders.status WHEN 1 THEN $2 ELSE orders.cancelled_at END,
           rejection = $3
      FROM unnest($1::uuid[]) WITH ORDINALITY AS event (id, ordinal)
     WHERE orders.id = event.id AND orders.status IN (0, 1)
    RETURNING event.ordinal, orders.status, orders.placed_at, CASE WHEN $4 THEN row_to_json(orders) END AS order_row,
              pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

const RECORD_RELEASES: &str = "
    UPDATE orders SET released_at = event.released_at
      FROM unnest($1::uuid[], $2::timestamptz[]) WITH ORDINALITY AS event (id, released_at, ordinal)
     WHERE orders.id = event.id AND orders.released_at IS NULL
    RETURNING event.ordinal, orders.status, orders.placed_at,
              pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

const SELECT_EXISTING: &str = "SELECT id FROM orders WHERE id = ANY($1)";

/// Served by the primary key.
const SELECT_FOR_UPDATE: &str = "SELECT row_to_json(orders) AS order_row FROM orders WHERE id = $1 FOR UPDATE";

/// Served by the primary key.
const UPDATE_CANCELLED: &str = "
    UPDATE orders SET status = 3, cancelled_at = $2 WHERE id = $1
    RETURNING row_to_json(orders) AS order_row,
              pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

/// An order changed by a statement, with the index of its event.
#[derive(Debug, Clone)]
pub(super) struct UpdatedOrder {
    /// Index of the event among those passed in.
    pub(super) index: usize,
    pub(super) status: OrderStatus,
    pub(super) placed_at: Timestamp,
    pub(super) write: WritePosition,
    /// The updated order, if it was read back.
    pub(super) order: Option<StoredOrder>,
}

/// Applies inventory's decisions, and reads the updated orders back if requested.
pub(super) async fn apply_decisions<'a, I: ExactSizeIterator<Item = &'a StockDecision>>(
    connection: &mut PgConnection,
    decisions: impl Fn() -> I,
    (now, read_back): (Timestamp, bool),
) -> Result<Vec<UpdatedOrder>, sqlx::Error> {
    if decisions().len() == 0 {
        return Ok(Vec::new());
    }
    let query = bind_decisions(sqlx::query(APPLY_DECISIONS), decisions, now).bind(read_back);
    query.fetch_all(connection).await?.iter().map(|row| read_updated(row, read_back)).collect()
}

/// Binds the decisions and the current time as the next seven parameters of a statement.
pub(super) fn bind_decisions<'q, 'a, I: ExactSizeIterator<Item = &'a StockDecision>>(
    statement: Query<'q, Postgres, PgArguments>,
    decisions: impl Fn() -> I,
    now: Timestamp,
) -> Query<'q, Postgres, PgArguments> {
    statement
        .bind(decisions().map(|decision| decision.order_id.as_uuid()).bind_iter())
        .bind(decisions().map(|decision| status_code(decision.status())).bind_iter())
        .bind(decisions().map(|decision| decision.times.published_at.to_offset_date_time()).bind_iter())
        .bind(decisions().map(|decision| decision.times.received_at.to_offset_date_time()).bind_iter())
        .bind(decisions().map(|decision| decision.times.decided_at.to_offset_date_time()).bind_iter())
        .bind(decisions().map(|decision| decision.rejection.as_ref().map(Json)).bind_iter())
        .bind(now.to_offset_date_time())
}

/// Rejects or cancels orders whose reservation expired, and reads them back if requested.
pub(super) async fn expire_orders<I: ExactSizeIterator<Item = OrderId>>(
    connection: &mut PgConnection,
    ids: impl Fn() -> I,
    (now, read_back): (Timestamp, bool),
) -> Result<Vec<UpdatedOrder>, sqlx::Error> {
    if ids().len() == 0 {
        return Ok(Vec::new());
    }
    let query = sqlx::query(EXPIRE_ORDERS)
        .bind(ids().map(|id| id.as_uuid()).bind_iter())
        .bind(now.to_offset_date_time())
        .bind(Json(RejectionReason::ReservationExpired))
        .bind(read_back);
    query.fetch_all(connection).await?.iter().map(|row| read_updated(row, read_back)).collect()
}

/// Records when reservations were released, whatever the orders' status.
pub(super) async fn record_releases<'a, I: ExactSizeIterator<Item = &'a StockReleased>>(
    connection: &mut PgConnection,
    releases: impl Fn() -> I,
) -> Result<Vec<UpdatedOrder>, sqlx::Error> {
    if releases().len() == 0 {
        return Ok(Vec::new());
    }
    let query = sqlx::query(RECORD_RELEASES)
        .bind(releases().map(|release| release.order_id.as_uuid()).bind_iter())
        .bind(releases().map(|release| release.released_at.to_offset_date_time()).bind_iter());
    query.fetch_all(connection).await?.iter().map(|row| read_updated(row, false)).collect()
}

/// Returns which of these orders exist.
pub(super) async fn existing_ids(connection: &mut PgConnection, ids: &[Uuid]) -> Result<HashSet<Uuid>, sqlx::Error> {
    let existing: Vec<Uuid> = sqlx::query_scalar(SELECT_EXISTING).bind(ids).fetch_all(connection).await?;
    Ok(existing.into_iter().collect())
}

/// Decodes the row that an update returns. It has the whole order only if that is read back.
pub(super) fn read_updated(row: &PgRow, read_back: bool) -> Result<UpdatedOrder, sqlx::Error> {
    let ordinal: i64 = row.try_get("ordinal")?;
    let order = if read_back { Some(OrderRow::from_row(row)?.0) } else { None };
    Ok(UpdatedOrder {
        index: usize::try_from(ordinal - 1).map_err(|error| sqlx::Error::Decode(Box::new(error)))?,
        status: status_from_code(row.try_get("status")?)?,
        placed_at: row.try_get::<OffsetDateTime, _>("placed_at")?.into(),
        write: WritePosition::from_row(row)?,
        order,
    })
}

impl Store {
    /// Cancels an order and writes its event in one transaction, if its status allows that. Returns the outcome and the
    /// current order, or `None` if there is no such order.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn cancel(
        &self,
        id: OrderId,
        now: Timestamp,
        context: PropagatedContext,
    ) -> Result<Option<(CancelOutcome, Committed<StoredOrder>)>, Error> {
        let mut span = start_cancel_span(id, &context);
        let result = self.cancel_in_transaction(&mut span, id, now, context).await;
        match &result {
            Err(error) => span.fail("database", error),
            Ok(None) => span.set(plumbline::OUTCOME, "unknown"),
            Ok(Some((outcome, _))) => span.set(plumbline::OUTCOME, outcome.name()),
        }
        let result = result?;
        result.iter().for_each(|(_, order)| self.replicas.record_write(order.position));
        Ok(result)
    }

    async fn cancel_in_transaction(
        &self,
        span: &mut Span,
        id: OrderId,
        now: Timestamp,
        context: PropagatedContext,
    ) -> Result<Option<(CancelOutcome, Committed<StoredOrder>)>, sqlx::Error> {
        let (trace, started_at) = (span.context(), Instant::now());
        let mut connection = self.pool.acquire().await?;
        span.set(wait::POOL, started_at.elapsed());
        let mut transaction = connection.begin().await?;
        let locking = sqlx::query_as(SELECT_FOR_UPDATE).bind(id.as_uuid()).fetch_optional(&mut *transaction);
        let locked: Option<OrderRow> = trace_statement("SELECT orders FOR UPDATE", trace, locking).await?;
        let Some(OrderRow(order)) = locked else { return Ok(None) };
        let outcome = order.cancel_outcome();
        if outcome != CancelOutcome::Cancelled {
            // The locked row may be newer than the snapshot of the first query, so its position needs another one.
            let query = sqlx::query(SELECT_ORDER).bind(id.as_uuid()).fetch_one(&mut *transaction);
            let result: SnapshotResult<Option<OrderRow>> =
                SnapshotResult::from_row(&trace_statement("SELECT orders", trace, query).await?)?;
            return Ok(Some((outcome, Committed::new(order, result.snapshot.write_position))));
        }
        let cancelling = sqlx::query(UPDATE_CANCELLED)
            .bind(id.as_uuid())
            .bind(now.to_offset_date_time())
            .fetch_one(&mut *transaction);
        let row = trace_statement("UPDATE orders", trace, cancelling).await?;
        let (OrderRow(cancelled), write) = (OrderRow::from_row(&row)?, WritePosition::from_row(&row)?);
        let mut events = outbox::OutboxBatch::new(SOURCE);
        events.push(id.bucket(BUCKETS), &OrderCancelled { order_id: id, cancelled_at: now }, context);
        trace_statement("INSERT outbox", trace, events.write(&mut transaction)).await?;
        trace_statement("COMMIT", trace, transaction.commit()).await?;
        self.order_cache.queue_changes([read::order_written(cancelled.clone().into_order(), write)]);
        Ok(Some((CancelOutcome::Cancelled, Committed::new(cancelled, write.position))))
    }
}

/// Starts the span of the transaction, as a child of the request's span.
fn start_cancel_span(id: OrderId, context: &PropagatedContext) -> Span {
    let mut span = spans::transaction("cancel order", context.trace);
    if span.is_recording() {
        span.set(plumbline::ORDER_ID, &id.to_string());
    }
    span
}
