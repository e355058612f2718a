//! Joins the orders, idempotency keys and reservations of both databases by order ID. Their columns are defined by the
//! services' migrations.

use std::{collections::VecDeque, fmt};

use contracts::{OrderId, inventory::ReservationStatus, order::OrderStatus};
use sqlx::{Row as _, postgres::PgRow, types::Json};
use time::OffsetDateTime;
use uuid::Uuid;

use super::{Snapshot, failed};
use crate::{
    AuditError,
    checks::{Order, OrderRecord, Reservation},
};

/// Read in the order of the primary key.
const ORDERS: CursorQuery<Order> = CursorQuery {
    table: "orders",
    declare: "DECLARE audited_orders NO SCROLL CURSOR FOR
        SELECT id AS order_id, status, placed_at, lines, total_minor, currency, rejection FROM orders ORDER BY id",
    fetch: "FETCH 1000 FROM audited_orders",
    read: order,
};

/// Sorted once per pass: no service selects keys by order, so there is no index.
const KEYS: CursorQuery<String> = CursorQuery {
    table: "idempotency",
    declare: "DECLARE audited_keys NO SCROLL CURSOR FOR SELECT order_id, key FROM idempotency ORDER BY order_id, key",
    fetch: "FETCH 1000 FROM audited_keys",
    read: key,
};

/// Read in the order of the primary key.
const RESERVATIONS: CursorQuery<Reservation> = CursorQuery {
    table: "reservations",
    declare: "DECLARE audited_reservations NO SCROLL CURSOR FOR
        SELECT order_id, status, lines, direct FROM reservations ORDER BY order_id",
    fetch: "FETCH 1000 FROM audited_reservations",
    read: reservation,
};

/// Reads all order records in order of order ID. PostgreSQL sorts UUIDs as Rust does, by their bytes.
#[derive(Debug)]
pub(crate) struct OrderRecords {
    orders: CursorReader<Order>,
    keys: CursorReader<String>,
    reservations: CursorReader<Reservation>,
}

impl OrderRecords {
    pub(crate) async fn open(order: &mut Snapshot<'_>, inventory: &mut Snapshot<'_>) -> Result<Self, AuditError> {
        Ok(Self {
            orders: CursorReader::open(ORDERS, order).await?,
            keys: CursorReader::open(KEYS, order).await?,
            reservations: CursorReader::open(RESERVATIONS, inventory).await?,
        })
    }

    /// Returns the next order record. The snapshots must be the ones passed to [`open`](Self::open).
    ///
    /// # Errors
    /// Returns an error if a database fails or a row can't be decoded.
    pub(crate) async fn next(
        &mut self,
        order: &mut Snapshot<'_>,
        inventory: &mut Snapshot<'_>,
    ) -> Result<Option<OrderRecord>, AuditError> {
        let next_ids: [Option<OrderId>; 3] =
            [self.orders.peek(order).await?, self.keys.peek(order).await?, self.reservations.peek(inventory).await?];
        let Some(id) = next_ids.into_iter().flatten().min() else { return Ok(None) };
        let mut record =
            OrderRecord { id, order: self.orders.take(id), reservation: self.reservations.take(id), keys: Vec::new() };
        while self.keys.peek(order).await? == Some(id) {
            record.keys.extend(self.keys.take(id));
        }
        Ok(Some(record))
    }
}

fn key(row: &PgRow) -> Result<String, sqlx::Error> {
    row.try_get("key")
}

/// A query that is read through a cursor.
struct CursorQuery<T> {
    table: &'static str,
    /// Declares a cursor over rows that have an `order_id` and are sorted by it. The query is planned, and if
    /// necessary sorted, once for all pages.
    declare: &'static str,
    /// Fetches the next page.
    fetch: &'static str,
    /// Decodes the other columns.
    read: fn(&PgRow) -> Result<T, sqlx::Error>,
}

/// Reads a table in order of order ID, page by page, so that no table has to fit into memory.
struct CursorReader<T> {
    query: CursorQuery<T>,
    page: VecDeque<(OrderId, T)>,
    ended: bool,
}

impl<T> CursorReader<T> {
    async fn open(query: CursorQuery<T>, snapshot: &mut Snapshot<'_>) -> Result<Self, AuditError> {
        let declared = sqlx::query(query.declare).execute(&mut *snapshot.transaction).await;
        declared.map_err(failed(snapshot.database))?;
        Ok(Self { query, page: VecDeque::new(), ended: false })
    }

    /// Returns the order ID of the next row, or `None` after the last one. `snapshot` must be the one that the cursor
    /// was opened in.
    async fn peek(&mut self, snapshot: &mut Snapshot<'_>) -> Result<Option<OrderId>, AuditError> {
        if self.page.is_empty() && !self.ended {
            self.fetch_page(snapshot).await?;
        }
        Ok(self.page.front().map(|(id, _)| *id))
    }

    /// Removes and returns the next row of the current page if it belongs to this order.
    fn take(&mut self, id: OrderId) -> Option<T> {
        self.page.pop_front_if(|(next, _)| *next == id).map(|(_, row)| row)
    }

    async fn fetch_page(&mut self, snapshot: &mut Snapshot<'_>) -> Result<(), AuditError> {
        let database = snapshot.database;
        let rows = sqlx::query(self.query.fetch).fetch_all(&mut *snapshot.transaction).await;
        for row in rows.map_err(failed(database))? {
            let order: OrderId = row.try_get::<Uuid, _>("order_id").map_err(failed(database))?.into();
            let read = (self.query.read)(&row);
            let read = read.map_err(|source| AuditError::Row { database, table: self.query.table, order, source })?;
            self.page.push_back((order, read));
        }
        self.ended = self.page.is_empty();
        Ok(())
    }
}

impl<T> fmt::Debug for CursorReader<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CursorReader").field("table", &self.query.table).finish_non_exhaustive()
    }
}

/// A number that is not the code of a status.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not a status code")]
struct UnknownStatus(i16);

fn order(row: &PgRow) -> Result<Order, sqlx::Error> {
    let status = match row.try_get::<i16, _>("status")? {
        0 => OrderStatus::Pending,
        1 => OrderStatus::Confirmed,
        2 => OrderStatus::Rejected,
        3 => OrderStatus::Cancelled,
        code => return Err(unknown(code)),
    };
    Ok(Order {
        status,
        placed_at: row.try_get::<OffsetDateTime, _>("placed_at")?.into(),
        lines: row.try_get::<Json<_>, _>("lines")?.0,
        total_minor: row.try_get("total_minor")?,
        currency: row.try_get("currency")?,
        rejection: row.try_get::<Option<Json<_>>, _>("rejection")?.map(|json| json.0),
    })
}

fn reservation(row: &PgRow) -> Result<Reservation, sqlx::Error> {
    let status = match row.try_get::<i16, _>("status")? {
        0 => ReservationStatus::Held,
        1 => ReservationStatus::Confirmed,
        2 => ReservationStatus::Rejected,
        3 => ReservationStatus::Released,
        code => return Err(unknown(code)),
    };
    Ok(Reservation { status, lines: row.try_get::<Json<_>, _>("lines")?.0, direct: row.try_get("direct")? })
}

fn unknown(code: i16) -> sqlx::Error {
    sqlx::Error::Decode(Box::new(UnknownStatus(code)))
}
