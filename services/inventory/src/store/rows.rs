//! Converts rows to domain types.

use contracts::{
    Money, OrderId, Shortage, Sku, Timestamp,
    inventory::{
        self, Product,
        ReservationStatus::{self, Confirmed, Held, Rejected, Released},
    },
};
use locks::FencingToken;
use sqlx::{FromRow, Row as _, postgres::PgRow, types::Json};
use time::OffsetDateTime;
use uuid::Uuid;

use crate::domain::{ExistingReservation, StockLevel};

/// Returns the code of a status, as stored in `reservations.status`.
pub(super) fn status_code(status: ReservationStatus) -> i16 {
    match status {
        Held => 0,
        Confirmed => 1,
        Rejected => 2,
        Released => 3,
    }
}

/// A number that is not the code of a reservation status.
#[derive(Debug, thiserror::Error)]
#[error("{0} is not a reservation status")]
struct InvalidStatusCode(i16);

/// Returns the status with this code.
pub(super) fn status_from_code(code: i16) -> Result<ReservationStatus, sqlx::Error> {
    let all = [Held, Confirmed, Rejected, Released];
    all.into_iter().find(|&status| status_code(status) == code).ok_or_else(|| decode(InvalidStatusCode(code)))
}

pub(super) fn decode(error: impl std::error::Error + Send + Sync + 'static) -> sqlx::Error {
    sqlx::Error::Decode(Box::new(error))
}

pub(super) fn sku(row: &PgRow) -> Result<Sku, sqlx::Error> {
    row.try_get::<&str, _>("sku")?.parse().map_err(decode)
}

pub(super) fn order_id(row: &PgRow) -> Result<OrderId, sqlx::Error> {
    row.try_get::<Uuid, _>("order_id").map(OrderId::from)
}

/// A row of `sku, name, price_minor, currency, version`.
pub(super) struct ProductRow(pub(super) Product);

impl<'r> FromRow<'r, PgRow> for ProductRow {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        let currency = row.try_get::<&str, _>("currency")?.parse().map_err(decode)?;
        Ok(Self(Product {
            sku: sku(row)?,
            name: row.try_get("name")?,
            unit_price: Money { minor: row.try_get("price_minor")?, currency },
            version: row.try_get("version")?,
        }))
    }
}

impl From<ProductRow> for Product {
    fn from(ProductRow(product): ProductRow) -> Self {
        product
    }
}

/// A row of `sku, available, reserved, version`.
pub(super) struct StockRow(pub(super) inventory::Stock);

impl<'r> FromRow<'r, PgRow> for StockRow {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        Ok(Self(inventory::Stock {
            sku: sku(row)?,
            available: row.try_get("available")?,
            reserved: row.try_get("reserved")?,
            version: row.try_get("version")?,
        }))
    }
}

impl From<StockRow> for inventory::Stock {
    fn from(StockRow(stock): StockRow) -> Self {
        stock
    }
}

/// A row of `sku, available, reserved, version, token_epoch, token_counter`.
pub(super) struct FencedStockRow {
    pub(super) sku: Sku,
    pub(super) level: StockLevel,
    pub(super) version: i64,
    /// The greatest fencing token with which the row was written.
    pub(super) token: FencingToken,
}

/// Two columns that do not form a fencing token.
#[derive(Debug, thiserror::Error)]
#[error("{0}.{1} is not a fencing token")]
struct InvalidFencingToken(i64, i64);

impl<'r> FromRow<'r, PgRow> for FencedStockRow {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        let level = StockLevel { available: row.try_get("available")?, reserved: row.try_get("reserved")? };
        let (epoch, counter) = (row.try_get("token_epoch")?, row.try_get("token_counter")?);
        let token =
            FencingToken::from_columns(epoch, counter).ok_or_else(|| decode(InvalidFencingToken(epoch, counter)))?;
        Ok(Self { sku: sku(row)?, level, version: row.try_get("version")?, token })
    }
}

/// A row of `order_id, status, lines, decided_at, released_at, lacking, direct`.
pub(super) struct ExistingReservationRow(pub(super) ExistingReservation);

impl<'r> FromRow<'r, PgRow> for ExistingReservationRow {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        let reservation = inventory::Reservation {
            order_id: order_id(row)?,
            status: status_from_code(row.try_get("status")?)?,
            lines: row.try_get::<Json<_>, _>("lines")?.0,
            decided_at: row.try_get::<OffsetDateTime, _>("decided_at")?.into(),
            released_at: row.try_get::<Option<OffsetDateTime>, _>("released_at")?.map(Timestamp::from),
        };
        let shortages: Option<Json<Vec<Shortage>>> = row.try_get("lacking")?;
        let shortages = shortages.map(|Json(shortages)| shortages).unwrap_or_default();
        Ok(Self(ExistingReservation { reservation, shortages, direct: row.try_get("direct")? }))
    }
}
