//! Reads, inserts and releases reservations. The primary key serves every statement.

use std::collections::{BTreeSet, HashMap};

use contracts::{OrderId, Sku, StockLine, Timestamp, consistency::Committed, inventory::ReservationStatus};
use messaging::database::router::{self, WritePosition};
use sqlx::{FromRow as _, PgConnection, Row as _, postgres::PgBindIterExt, types::Json};
use telemetry::{context::TraceContext, spans::trace_statement};
use uuid::Uuid;

use super::{
    Error, Statement, StockUpdateError, Store,
    rows::{ExistingReservationRow, order_id, status_code, status_from_code},
    stock,
};
use crate::{
    domain::{ExistingReservation, NewReservation, OrderEvent, ReservationState, StockLevel, StockState, decide},
    locking::StockLockGuard,
};

const SELECT_EXISTING: &str = "
    SELECT order_id, status, lines, decided_at, released_at, lacking, direct, xmin AS row_xmin,
           pg_current_snapshot()::text AS snapshot, pg_current_xact_id_if_assigned()::text::bigint AS xid
      FROM reservations WHERE order_id = ANY($1)";

const STATUSES: &str = "SELECT order_id, status, direct FROM reservations WHERE order_id = ANY($1)";

const LINES: &str = "SELECT order_id, lines FROM reservations WHERE order_id = ANY($1) AND NOT direct";

/// Ordered by id, as the lock order requires.
const LOCK: &str =
    "SELECT order_id, status, direct FROM reservations WHERE order_id = ANY($1) ORDER BY order_id FOR UPDATE";

const INSERT: &str = "WITH stored AS (
         INSERT INTO reservations (order_id, status, lines, lacking, released_at, trace, decided_at, direct)
         SELECT decided.*, $7, $8
           FROM unnest($1::uuid[], $2::smallint[], $3::jsonb[], $4::jsonb[], $5::timestamptz[], $6::text[]) AS decided)
     SELECT pg_current_xact_id()::text::bigint AS xid";

const CONFIRM: &str = "UPDATE reservations SET status = 1 WHERE order_id = ANY($1) AND status = 0 AND NOT direct";

const CONFIRM_DIRECT: &str = "UPDATE reservations SET status = 1 WHERE order_id = $1 AND status = 0 AND direct";

const RELEASE: &str = "UPDATE reservations SET status = 3, released_at = $2 WHERE order_id = ANY($1)";

impl Store {
    /// Returns the reservation with this id, with or without an order.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn existing_reservation(&self, id: OrderId) -> Result<Option<Committed<ExistingReservation>>, Error> {
        let mut connection = self.pool.acquire().await?;
        Ok(select_one(&mut connection, id).await?)
    }

    /// Updates cached stock levels after the release is committed.
    pub(super) fn update_cache_after_release(&self, release: &ReleasedReservations) {
        self.update_stock_cache(&release.stock, &release.versions, release.write);
    }
}

/// Returns the existing reservations with these ids, each with the position of its last write.
pub(super) async fn select_existing(
    connection: &mut PgConnection,
    ids: impl Iterator<Item = OrderId>,
) -> Result<HashMap<OrderId, Committed<ExistingReservation>>, sqlx::Error> {
    let ids: Vec<Uuid> = ids.map(OrderId::as_uuid).collect();
    let rows = sqlx::query(SELECT_EXISTING).bind(ids).fetch_all(connection).await?;
    let existing = |row| {
        let ExistingReservationRow(existing) = ExistingReservationRow::from_row(row)?;
        Ok((existing.reservation.order_id, Committed::new(existing, router::row_position(row)?)))
    };
    rows.iter().map(existing).collect()
}

/// Returns the existing reservation with this id.
pub(super) async fn select_one(
    connection: &mut PgConnection,
    id: OrderId,
) -> Result<Option<Committed<ExistingReservation>>, sqlx::Error> {
    Ok(select_existing(connection, [id].into_iter()).await?.remove(&id))
}

/// Status of a reservation, and whether a request created it.
pub(super) struct ReservationOrigin {
    pub(super) status: ReservationStatus,
    pub(super) direct: bool,
}

/// Returns the status and origin of the existing reservations with these ids.
pub(super) async fn statuses(
    connection: &mut PgConnection,
    orders: &[Uuid],
) -> Result<HashMap<OrderId, ReservationOrigin>, sqlx::Error> {
    read_statuses(connection, STATUSES, orders).await
}

/// Like [`statuses`], but locks the rows until the transaction ends.
pub(super) async fn lock(
    connection: &mut PgConnection,
    orders: &[Uuid],
) -> Result<HashMap<OrderId, ReservationOrigin>, sqlx::Error> {
    read_statuses(connection, LOCK, orders).await
}

async fn read_statuses(
    connection: &mut PgConnection,
    statement: &'static str,
    orders: &[Uuid],
) -> Result<HashMap<OrderId, ReservationOrigin>, sqlx::Error> {
    if orders.is_empty() {
        return Ok(HashMap::new());
    }
    let rows = sqlx::query(statement).bind(orders).fetch_all(connection).await?;
    let origin = |row| {
        Ok((
            order_id(row)?,
            ReservationOrigin { status: status_from_code(row.try_get("status")?)?, direct: row.try_get("direct")? },
        ))
    };
    rows.iter().map(origin).collect()
}

/// Returns the lines of these orders' reservations, which never change. Ignores reservations without an order.
pub(super) async fn lines(
    connection: &mut PgConnection,
    orders: &[Uuid],
) -> Result<HashMap<OrderId, Vec<StockLine>>, sqlx::Error> {
    if orders.is_empty() {
        return Ok(HashMap::new());
    }
    let rows = sqlx::query(LINES).bind(orders).fetch_all(connection).await?;
    rows.iter().map(|row| Ok((order_id(row)?, row.try_get::<Json<_>, _>("lines")?.0))).collect()
}

/// Inserts reservations that were decided at `now`, with `direct` for those without an order. `traces` has the sampled
/// spans that made them. Returns the position of the write, or `None` if there was nothing to insert.
pub(super) async fn insert(
    connection: &mut PgConnection,
    new: &[NewReservation<'_>],
    (now, direct): (Timestamp, bool),
    traces: &HashMap<OrderId, TraceContext>,
) -> Result<Option<u64>, sqlx::Error> {
    if new.is_empty() {
        return Ok(None);
    }
    let row = bind(sqlx::query(INSERT), new, now, traces).bind(direct).fetch_one(connection).await?;
    Ok(Some(router::write_position(row.try_get("xid")?)))
}

/// Binds reservations as the next seven parameters of a statement, see [`insert`].
pub(super) fn bind<'q>(
    statement: Statement<'q>,
    new: &[NewReservation<'_>],
    now: Timestamp,
    traces: &HashMap<OrderId, TraceContext>,
) -> Statement<'q> {
    let released_at =
        |new: &NewReservation<'_>| (new.status == ReservationStatus::Released).then(|| now.to_offset_date_time());
    statement
        .bind(new.iter().map(|new| new.order_id.as_uuid()).bind_iter())
        .bind(new.iter().map(|new| status_code(new.status)).bind_iter())
        .bind(new.iter().map(|new| Json(new.lines)).bind_iter())
        .bind(new.iter().map(|new| new.shortages.as_ref().map(Json)).bind_iter())
        .bind(new.iter().map(released_at).bind_iter())
        .bind(new.iter().map(|new| traces.get(&new.order_id).map(ToString::to_string)).bind_iter())
        .bind(now.to_offset_date_time())
}

/// Confirms a reservation without an order, if it is HELD. Returns whether it was.
pub(super) async fn confirm_direct(connection: &mut PgConnection, id: OrderId) -> Result<bool, sqlx::Error> {
    let confirmed = sqlx::query(CONFIRM_DIRECT).bind(id.as_uuid()).execute(connection).await?;
    Ok(confirmed.rows_affected() == 1)
}

/// Confirms the HELD reservations of these orders.
pub(super) async fn confirm(connection: &mut PgConnection, orders: &[OrderId]) -> Result<(), sqlx::Error> {
    if orders.is_empty() {
        return Ok(());
    }
    sqlx::query(CONFIRM).bind(orders.iter().map(|order| order.as_uuid()).bind_iter()).execute(connection).await?;
    Ok(())
}

/// Marks locked reservations as released.
pub(super) async fn release(
    connection: &mut PgConnection,
    orders: &[OrderId],
    now: Timestamp,
) -> Result<(), sqlx::Error> {
    if orders.is_empty() {
        return Ok(());
    }
    sqlx::query(RELEASE)
        .bind(orders.iter().map(|order| order.as_uuid()).bind_iter())
        .bind(now.to_offset_date_time())
        .execute(connection)
        .await?;
    Ok(())
}

/// The released reservations and the stock they returned.
pub(super) struct ReleasedReservations {
    pub(super) released: Vec<OrderId>,
    /// See [`BatchDecision::violations`](crate::domain::BatchDecision::violations).
    pub(super) violations: u64,
    /// Changed stock levels.
    stock: Vec<(Sku, StockLevel)>,
    versions: stock::StockVersions,
    write: Option<WritePosition>,
}

/// Locks the reservations with these lines and releases those whose status is one of `from`. The status is read again,
/// because it may have changed since they were found.
pub(super) async fn release_with_stock(
    connection: &mut PgConnection,
    mut lines: HashMap<OrderId, Vec<StockLine>>,
    from: &[ReservationStatus],
    guard: &StockLockGuard,
    (now, trace): (Timestamp, Option<TraceContext>),
) -> Result<ReleasedReservations, StockUpdateError> {
    let skus: BTreeSet<&str> = lines.values().flatten().map(|line| line.sku.as_str()).collect();
    let mode = guard.write_mode();
    let (stock, versions) =
        trace_statement(mode.select_summary(), trace, stock::read_levels(connection, skus, mode)).await?;
    let ids: Vec<Uuid> = lines.keys().map(|order| order.as_uuid()).collect();
    let locking = lock(connection, &ids);
    let locked = trace_statement("SELECT reservations FOR UPDATE", trace, locking).await?;
    let due = locked.into_iter().filter(|(_, origin)| from.contains(&origin.status));
    let to_state = |(order, origin): (OrderId, ReservationOrigin)| {
        let lines = lines.remove(&order).unwrap_or_default();
        (order, ReservationState { status: origin.status, lines })
    };
    let state = StockState { stock, reservations: due.map(to_state).collect(), ..StockState::default() };
    let events: Vec<OrderEvent> = state.reservations.keys().copied().map(OrderEvent::Cancelled).collect();
    let decision = decide(&events, &state);

    let updating = stock::write_levels(connection, &decision.stock, &versions, guard);
    let write = trace_statement("UPDATE stock", trace, updating).await?;
    let releasing = release(connection, &decision.released, now);
    trace_statement("UPDATE reservations", trace, releasing).await?;
    let (released, violations, stock) = (decision.released, decision.violations, decision.stock);
    Ok(ReleasedReservations { released, violations, stock, versions, write })
}
