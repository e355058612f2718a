//! Reads orders by id, from the cache, the replica or the primary.

use cache::{Change, Key, Kind, Stamp};
use contracts::{
    Currency, CustomerId, Money, OrderId, OrderLine, Timestamp,
    consistency::{Committed, ReadConsistency, ReadValue},
    order::{Order, OrderStatus, RejectionReason},
};
use messaging::database::router::{self, SnapshotResult, WritePosition};
use sqlx::{FromRow, PgPool, Row as _, postgres::PgRow, types::Json};
use telemetry::context::TraceContext;
use uuid::Uuid;

use super::{Error, Store};
use crate::domain::{Decision, OrderTimes, StoredOrder};

/// Served by the primary key.
pub(super) const SELECT_ORDER: &str = "
    SELECT row_to_json(orders) AS order_row, orders.xmin AS row_xmin, pg_current_snapshot()::text AS snapshot
      FROM (SELECT) AS one_row LEFT JOIN orders ON id = $1";

/// Served by the primary key.
const SELECT_DECIDED: &str = "
    SELECT row_to_json(orders) AS order_row, xmin AS row_xmin,
           pg_current_snapshot()::text AS snapshot, pg_current_xact_id_if_assigned()::text::bigint AS xid
      FROM orders WHERE id = ANY($1) AND status <> 0";

impl Store {
    /// Returns the order, from the cache if the requested consistency allows it, or `None`. Cache spans are children of
    /// `trace`.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn cached_order(
        &self,
        id: OrderId,
        consistency: &ReadConsistency,
        trace: Option<TraceContext>,
    ) -> Result<ReadValue<Option<Order>>, Error> {
        let store = self.clone();
        let load = move |consistency: ReadConsistency| {
            let store = store.clone();
            async move { store.order(id, &consistency).await.map(to_order) }
        };
        self.order_cache.read(&cache_key(id), *consistency, trace, load).await
    }

    /// Returns the order with all stored data, or `None`.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn order(
        &self,
        id: OrderId,
        consistency: &ReadConsistency,
    ) -> Result<ReadValue<Option<StoredOrder>>, Error> {
        let query = |server: PgPool| async move {
            SnapshotResult::from_row(&sqlx::query(SELECT_ORDER).bind(id.as_uuid()).fetch_one(&server).await?)
        };
        let order = self.replicas.read(consistency, query).await?;
        Ok(order.map(|row| row.map(|OrderRow(order)| order)))
    }

    /// Returns the decisions on those of these orders that are no longer PENDING.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn decisions(&self, ids: &[OrderId]) -> Result<Vec<(OrderId, Committed<Decision>)>, Error> {
        let ids: Vec<Uuid> = ids.iter().map(|id| id.as_uuid()).collect();
        let rows = sqlx::query(SELECT_DECIDED).bind(ids).fetch_all(&self.pool).await?;
        let decided = |row| {
            let (OrderRow(order), position) = (OrderRow::from_row(row)?, router::row_position(row)?);
            Ok(order.decision().map(|decision| (order.id, Committed::new(decision, position))))
        };
        let decided: Result<Vec<_>, sqlx::Error> = rows.iter().map(decided).collect();
        Ok(decided?.into_iter().flatten().collect())
    }
}

/// Converts a stored order to a response.
fn to_order(value: ReadValue<Option<StoredOrder>>) -> ReadValue<Option<Order>> {
    value.map(|order| order.map(StoredOrder::into_order))
}

/// An order, decoded from `row_to_json(orders) AS order_row`. Statements then need no list of columns, and unlike with
/// `orders.*`, those that running instances have prepared stay valid when a migration adds a column.
pub(super) struct OrderRow(pub(super) StoredOrder);

#[derive(serde::Deserialize)]
struct OrderColumns {
    id: OrderId,
    status: i16,
    customer_id: Option<CustomerId>,
    lines: Vec<OrderLine>,
    total_minor: i64,
    currency: Currency,
    placed_at: Timestamp,
    published_at: Option<Timestamp>,
    received_at: Option<Timestamp>,
    reserved_at: Option<Timestamp>,
    decided_at: Option<Timestamp>,
    cancelled_at: Option<Timestamp>,
    released_at: Option<Timestamp>,
    rejection: Option<RejectionReason>,
}

impl<'r> FromRow<'r, PgRow> for OrderRow {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        let Json(columns): Json<OrderColumns> = row.try_get("order_row")?;
        Ok(Self(StoredOrder {
            id: columns.id,
            status: status_from_code(columns.status)?,
            customer_id: columns.customer_id,
            lines: columns.lines,
            total: Money { minor: columns.total_minor, currency: columns.currency },
            times: OrderTimes {
                placed_at: columns.placed_at,
                published_at: columns.published_at,
                received_at: columns.received_at,
                reserved_at: columns.reserved_at,
                decided_at: columns.decided_at,
                cancelled_at: columns.cancelled_at,
                released_at: columns.released_at,
            },
            rejection: columns.rejection,
        }))
    }
}

/// Returns the code of a status in the database.
pub(super) fn status_code(status: OrderStatus) -> i16 {
    match status {
        OrderStatus::Pending => 0,
        OrderStatus::Confirmed => 1,
        OrderStatus::Rejected => 2,
        OrderStatus::Cancelled => 3,
    }
}

/// A number that is not the code of an order status.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not an order status")]
struct InvalidStatusCode(i16);

/// Returns the status for a code in the database.
pub(super) fn status_from_code(code: i16) -> Result<OrderStatus, sqlx::Error> {
    OrderStatus::ALL
        .into_iter()
        .find(|&status| status_code(status) == code)
        .ok_or_else(|| sqlx::Error::Decode(Box::new(InvalidStatusCode(code))))
}

/// Cache entries for orders, by id.
#[derive(Debug)]
pub(super) struct CachedOrder;

impl Kind for CachedOrder {
    const NAME: &'static str = "order";
    const SCHEMA: u16 = 1;
    const SPARSE: bool = true;
    type Value = Order;

    fn version(order: &Order) -> u64 {
        status_version(order.status)
    }
}

/// Returns the version of a cached order. Only the status of an order changes, and it never returns to an earlier one.
fn status_version(status: OrderStatus) -> u64 {
    match status {
        OrderStatus::Pending => 1,
        OrderStatus::Confirmed | OrderStatus::Rejected => 2,
        OrderStatus::Cancelled => 3,
    }
}

fn cache_key(id: OrderId) -> Key<CachedOrder> {
    Key::new(id.to_string())
}

/// Returns the cache update for a written order.
pub(super) fn order_written(
    order: Order,
    WritePosition { position, snapshot_position }: WritePosition,
) -> Change<CachedOrder> {
    Change::written(cache_key(order.id), order, position, snapshot_position)
}

/// Returns the cache update for a changed status. If the order was not read back, its entry is only invalidated.
pub(super) fn status_changed(
    id: OrderId,
    status: OrderStatus,
    order: Option<StoredOrder>,
    write: WritePosition,
) -> Change<CachedOrder> {
    match order {
        Some(order) => order_written(order.into_order(), write),
        None => {
            let stamp = Stamp { shows: write.position, version: status_version(status), ..Stamp::default() };
            Change { key: cache_key(id), value: None, stamp }
        }
    }
}

#[cfg(test)]
mod tests {
    use contracts::{Quantity, Shortage};

    use super::*;

    /// The encoded forms of the orders below, by schema version.
    ///
    /// If the test fails, append the new form and raise [`CachedOrder::SCHEMA`]. Don't change a form that was released:
    /// caches still contain orders in it.
    const FORMS: [&str; 1] = [concat!(
        r#"[{"id":"0193e2a5-7c1e-7bd2-9a41-6f0e7ad2c9b3","status":"REJECTED","customer_id":"17850","#,
        r#""lines":[{"sku":"85123A","quantity":6,"unit_price":{"minor":255,"currency":"GBP"}}],"#,
        r#""total":{"minor":1530,"currency":"GBP"},"placed_at":"2010-12-01T08:26:00.123456Z","#,
        r#""decided_at":"2010-12-01T08:26:01.5Z","rejection":{"reason":"insufficient_stock","#,
        r#""lines":[{"sku":"85123A","requested":6,"available":2}]}},"#,
        r#"{"id":"0193e2a5-7c1e-7bd2-9a41-6f0e7ad2c9b3","status":"CANCELLED","customer_id":null,"#,
        r#""lines":[],"total":{"minor":1530,"currency":"GBP"},"placed_at":"2010-12-01T08:26:00.123456Z","#,
        r#""decided_at":null,"rejection":{"reason":"reservation_expired"}}]"#,
    )];

    #[test]
    fn the_encoded_form_of_a_cached_order_has_the_current_version() {
        let (sku, quantity) = ("85123A".parse().unwrap(), Quantity::try_from(6).unwrap());
        let money = |minor| Money { minor, currency: Currency::GBP };
        let shortage = Shortage { sku: "85123A".parse().unwrap(), requested: quantity, available: 2 };
        let rejected = Order {
            id: "0193e2a5-7c1e-7bd2-9a41-6f0e7ad2c9b3".parse().unwrap(),
            status: OrderStatus::Rejected,
            customer_id: Some("17850".parse().unwrap()),
            lines: vec![OrderLine { sku, quantity, unit_price: money(255) }],
            total: money(1_530),
            placed_at: "2010-12-01T08:26:00.123456Z".parse().unwrap(),
            decided_at: Some("2010-12-01T08:26:01.5Z".parse().unwrap()),
            rejection: Some(RejectionReason::InsufficientStock { lines: vec![shortage] }),
        };
        let cancelled = Order {
            status: OrderStatus::Cancelled,
            customer_id: None,
            lines: Vec::new(),
            decided_at: None,
            rejection: Some(RejectionReason::ReservationExpired),
            ..rejected.clone()
        };
        let orders: [<CachedOrder as Kind>::Value; 2] = [rejected, cancelled];
        assert_eq!(serde_json::to_string(&orders).unwrap(), FORMS[FORMS.len() - 1]);
        assert_eq!(usize::from(CachedOrder::SCHEMA), FORMS.len());
    }
}
