//! Lists orders.

use std::{
    str::FromStr,
    time::{Duration, Instant},
};

use contracts::{
    CustomerId, OrderId, Timestamp,
    consistency::{ReadConsistency, ReadValue},
    order::OrderStatus,
};
use messaging::database::router::{ReadSnapshot, SnapshotResult};
use sqlx::{PgPool, Postgres, QueryBuilder};
use uuid::Uuid;

use super::{
    Error, Store,
    read::{OrderRow, status_code},
};
use crate::domain::StoredOrder;

/// Number of orders that one query searches for a status.
const SCAN_WINDOW: i64 = 20_000;
/// Time after which a request stops searching and returns what it has found.
const TIME_LIMIT: Duration = Duration::from_millis(500);

/// Filter, cursor and limit of an order list. Orders are sorted by id, and therefore by time, to the millisecond.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderFilter {
    /// Lists only the orders of this customer.
    pub customer_id: Option<CustomerId>,
    /// Lists only orders in this status.
    pub status: Option<OrderStatus>,
    /// Lists only orders placed after this time.
    pub placed_after: Option<Timestamp>,
    /// Lists only orders that follow this one in the list.
    pub cursor: Option<OrderId>,
    /// Maximum number of orders.
    pub limit: u16,
    /// The direction of the list.
    pub sort: SortOrder,
}

/// The direction of an order list.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SortOrder {
    /// Oldest first.
    #[default]
    Oldest,
    /// Newest first.
    Newest,
}

impl SortOrder {
    fn clause(self) -> &'static str {
        match self {
            Self::Oldest => " ORDER BY id",
            Self::Newest => " ORDER BY id DESC",
        }
    }
}

/// Text that is not a sort order.
#[derive(Debug, thiserror::Error)]
#[error("must be oldest or newest")]
pub struct InvalidSortOrder;

impl FromStr for SortOrder {
    type Err = InvalidSortOrder;

    fn from_str(text: &str) -> Result<Self, InvalidSortOrder> {
        match text {
            "oldest" => Ok(Self::Oldest),
            "newest" => Ok(Self::Newest),
            _ => Err(InvalidSortOrder),
        }
    }
}

impl OrderFilter {
    /// Returns an id below all orders of the page.
    ///
    /// A version 7 UUID begins with its millisecond (RFC 9562, section 5.7), and an order's id is never older than its
    /// `placed_at`. A time therefore limits the range of the primary key too.
    pub fn lower_bound(&self) -> Uuid {
        let placed = self.placed_after.map_or(Uuid::nil(), min_uuid_at);
        self.cursor.filter(|_| self.sort == SortOrder::Oldest).map_or(placed, |cursor| cursor.as_uuid().max(placed))
    }
}

/// Returns the smallest version 7 UUID of a millisecond.
fn min_uuid_at(at: Timestamp) -> Uuid {
    let millis = u64::try_from(at.unix_millis()).unwrap_or(0);
    Uuid::from_u128(u128::from(millis) << 80)
}

/// A page of orders and the cursor of the next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderPage {
    /// The orders.
    pub orders: Vec<StoredOrder>,
    /// The cursor of the next page, or `None` on the last page.
    pub next: Option<OrderId>,
}

impl Store {
    /// Returns a page of orders.
    ///
    /// The status has no index, because it would make every decision update more expensive (see the migration). A list
    /// filtered by status therefore searches the orders in windows. If matches are rare, it ends after half a second
    /// with those found so far and a cursor to continue from.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn list(
        &self,
        filter: &OrderFilter,
        consistency: &ReadConsistency,
    ) -> Result<ReadValue<OrderPage>, Error> {
        self.replicas.read(consistency, |server: PgPool| async move { list(&server, filter).await }).await
    }
}

async fn list(server: &PgPool, filter: &OrderFilter) -> Result<SnapshotResult<OrderPage>, sqlx::Error> {
    let started_at = Instant::now();
    let limit = usize::from(filter.limit);
    let filter = &mut filter.clone();
    let (mut orders, mut snapshot) = (Vec::new(), None::<ReadSnapshot>);
    loop {
        let end = match filter.status {
            Some(_) => window_end(server, filter).await?,
            None => None,
        };
        // One extra row shows whether there is a next page.
        let window = window(server, filter, end, limit + 1 - orders.len()).await?;
        let combined = snapshot.map_or(window.snapshot, |snapshot| snapshot.combine(window.snapshot));
        snapshot = Some(combined);
        orders.extend(window.value.into_iter().map(|OrderRow(order)| order));
        let page = |orders, next| Ok(SnapshotResult { value: OrderPage { orders, next }, snapshot: combined });
        if orders.len() > limit {
            orders.truncate(limit);
            let last = orders.last().map(|order: &StoredOrder| order.id);
            return page(orders, last);
        }
        match end {
            None => return page(orders, None),
            Some(end) if started_at.elapsed() > TIME_LIMIT => return page(orders, Some(end.into())),
            Some(end) => filter.cursor = Some(end.into()),
        }
    }
}

/// Returns the last id of the window that starts at the cursor, or `None` if fewer orders are left.
async fn window_end(server: &PgPool, filter: &OrderFilter) -> Result<Option<Uuid>, sqlx::Error> {
    let mut query = QueryBuilder::new("SELECT id FROM orders");
    push_index_conditions(&mut query, filter);
    query.push(filter.sort.clause()).push(" LIMIT 1 OFFSET ").push_bind(SCAN_WINDOW - 1);
    query.build_query_scalar().fetch_optional(server).await
}

async fn window(
    server: &PgPool,
    filter: &OrderFilter,
    end: Option<Uuid>,
    max: usize,
) -> Result<SnapshotResult<Vec<OrderRow>>, sqlx::Error> {
    let mut query = QueryBuilder::new(
        "SELECT page.*, (SELECT pg_current_snapshot()::text) AS snapshot
           FROM (SELECT) AS one_row
           LEFT JOIN (SELECT id, row_to_json(orders) AS order_row, xmin AS row_xmin FROM orders",
    );
    push_index_conditions(&mut query, filter);
    if let Some(end) = end {
        query.push(if filter.sort == SortOrder::Oldest { " AND id <= " } else { " AND id >= " }).push_bind(end);
    }
    if let Some(after) = filter.placed_after {
        query.push(" AND placed_at > ").push_bind(after.to_offset_date_time());
    }
    if let Some(status) = filter.status {
        query.push(" AND status = ").push_bind(status_code(status));
    }
    query.push(filter.sort.clause()).push(" LIMIT ").push_bind(max as i64);
    // The join does not guarantee the order of the inner query.
    query.push(") AS page ON true").push(filter.sort.clause());
    SnapshotResult::from_rows(&query.build().fetch_all(server).await?)
}

/// Adds the conditions that the primary key or the index on customers serves.
fn push_index_conditions(query: &mut QueryBuilder<Postgres>, filter: &OrderFilter) {
    query.push(" WHERE id > ").push_bind(filter.lower_bound());
    if let (SortOrder::Newest, Some(cursor)) = (filter.sort, filter.cursor) {
        query.push(" AND id < ").push_bind(cursor.as_uuid());
    }
    if let Some(customer) = &filter.customer_id {
        query.push(" AND customer_id = ").push_bind(customer.as_str().to_owned());
    }
}

#[cfg(test)]
mod tests {
    use contracts::{Currency, Money, OrderLine, Quantity};

    use super::*;
    use crate::domain::{NewOrder, OrderDraft};

    /// Returns a new order with one line.
    fn new_order() -> NewOrder {
        let unit_price = Money { minor: 255, currency: Currency::GBP };
        let quantity = Quantity::try_from(1).unwrap();
        let lines = vec![OrderLine { sku: "A".parse().unwrap(), quantity, unit_price }];
        NewOrder::new(OrderDraft { customer_id: None, lines, total: unit_price }, None, Default::default())
    }

    #[test]
    fn an_orders_id_is_above_the_bound_of_its_own_time() {
        let mut filter = OrderFilter {
            sort: SortOrder::Oldest,
            customer_id: None,
            status: None,
            placed_after: None,
            cursor: None,
            limit: 1,
        };
        for _ in 0..1_000 {
            let order = new_order();
            filter.placed_after = Some(order.placed_at);
            assert!(order.id.as_uuid() > filter.lower_bound());
        }
    }

    #[test]
    fn the_later_of_cursor_and_time_applies() {
        let early: OrderId = "01900000-0000-7000-8000-000000000000".parse().unwrap();
        let late: OrderId = "01ff0000-0000-7000-8000-000000000000".parse().unwrap();
        let filter = |cursor| OrderFilter {
            sort: SortOrder::Oldest,
            customer_id: None,
            status: None,
            placed_after: Some("2025-11-24T00:00:00Z".parse().unwrap()),
            cursor: Some(cursor),
            limit: 1,
        };
        assert!(filter(early).lower_bound() > early.as_uuid());
        assert_eq!(filter(late).lower_bound(), late.as_uuid());
    }
}
