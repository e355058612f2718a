//! Reads stock levels and adjustments, and the latest reservations of oversold SKUs.

use std::collections::HashMap;

use sqlx::{Row as _, postgres::PgRow};
use time::OffsetDateTime;

use super::{Snapshot, failed};
use crate::{
    AuditError,
    checks::stock::{MAX_NAMED, ReservationOwner, StockLevel, StockRow},
};

/// Reads both tables completely, as it sums all adjustments. The sums are read as text, because corrupted rows can make
/// them exceed `bigint`.
const STOCK_ROWS: &str = "
     SELECT sku, stock.available, stock.reserved, adjusted.delta::text, coalesce(adjusted.rows, 0) AS adjustments
       FROM stock FULL JOIN
            (SELECT sku, sum(delta) AS delta, count(*) AS rows FROM stock_adjustments GROUP BY sku) AS adjusted
            USING (sku)";

/// Reads all reservations, but only in a pass that finds an oversold SKU: no service selects reservations by SKU, so
/// there is no index. Reservations of one transaction have the same time; their IDs show which order was placed first.
const LAST_RESERVATIONS: &str = "SELECT sku, order_id, units, decided_at, direct
       FROM (SELECT sku, order_id, (line ->> 'quantity')::bigint AS units, decided_at, direct,
                    row_number() OVER (PARTITION BY sku ORDER BY decided_at DESC, order_id DESC) AS place
               FROM reservations, jsonb_array_elements(lines) AS line
                    JOIN unnest($1::text[]) AS oversold (sku) ON sku = line ->> 'sku'
              WHERE status IN (0, 1)) AS owners
      WHERE place <= $2
      ORDER BY sku, place";

impl Snapshot<'_> {
    /// Returns every SKU that has a stock row or an adjustment, with the number of its adjustments.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub(crate) async fn stock_rows(&mut self) -> Result<Vec<(StockRow, u64)>, AuditError> {
        let read = sqlx::query(STOCK_ROWS).fetch_all(&mut *self.transaction).await;
        let stock_rows = read.and_then(|rows| rows.iter().map(stock_row).collect());
        stock_rows.map_err(failed(self.database))
    }

    /// Returns the latest live reservations of each SKU, at most [`MAX_NAMED`], newest first.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub(crate) async fn last_reservations(
        &mut self,
        skus: &[&str],
    ) -> Result<HashMap<String, Vec<ReservationOwner>>, AuditError> {
        let read =
            sqlx::query(LAST_RESERVATIONS).bind(skus).bind(MAX_NAMED as i64).fetch_all(&mut *self.transaction).await;
        let owners = read.and_then(|rows| rows.iter().map(reservation_owner).collect::<Result<Vec<_>, _>>());
        let mut by_sku: HashMap<String, Vec<ReservationOwner>> = HashMap::new();
        for (sku, owner) in owners.map_err(failed(self.database))? {
            by_sku.entry(sku).or_default().push(owner);
        }
        Ok(by_sku)
    }
}

fn stock_row(row: &PgRow) -> Result<(StockRow, u64), sqlx::Error> {
    let available: Option<i64> = row.try_get("available")?;
    let reserved: Option<i64> = row.try_get("reserved")?;
    let level = available.zip(reserved).map(|(available, reserved)| StockLevel { available, reserved });
    let adjusted = row.try_get::<Option<&str>, _>("delta")?.map_or(Ok(0), str::parse);
    let adjusted = adjusted.map_err(|error| sqlx::Error::Decode(Box::new(error)))?;
    let adjustments: i64 = row.try_get("adjustments")?;
    Ok((StockRow { sku: row.try_get("sku")?, level, adjusted }, adjustments.unsigned_abs()))
}

fn reservation_owner(row: &PgRow) -> Result<(String, ReservationOwner), sqlx::Error> {
    let order = row.try_get::<uuid::Uuid, _>("order_id")?.into();
    let decided_at = row.try_get::<OffsetDateTime, _>("decided_at")?.into();
    Ok((
        row.try_get("sku")?,
        ReservationOwner { order, units: row.try_get("units")?, decided_at, direct: row.try_get("direct")? },
    ))
}
