//! Recomputes stock levels from adjustments and reservations, after updates were lost without locks.

use std::collections::{BTreeSet, HashMap};

use contracts::{
    Timestamp,
    inventory::{Adjustment, StockCorrection},
};
use sqlx::PgConnection;

use super::{StockUpdateError, Store, adjust, cached::stock_written, rows::FencedStockRow};
use crate::{domain::StockLevel, locking::StockLockGuard};

const LOCK: &str = "
    SELECT sku, available, reserved, version, token_epoch, token_counter
    FROM stock WHERE sku = ANY($1) ORDER BY sku FOR UPDATE";

/// Reads the whole table, like [`SUM_RESERVED`]. Recounts are too rare for an index.
const SUM_ADJUSTED: &str = "SELECT sku, sum(delta)::bigint FROM stock_adjustments WHERE sku = ANY($1) GROUP BY sku";

const SUM_RESERVED: &str = "
    SELECT sku, sum(quantity)::bigint
    FROM reservations, jsonb_to_recordset(lines) AS line (sku text, quantity bigint)
    WHERE status IN (0, 1) AND sku = ANY($1) GROUP BY sku";

impl Store {
    /// Corrects the stock levels of these SKUs in one transaction. `guard` must cover them.
    pub(crate) async fn recount(
        &self,
        skus: &BTreeSet<&str>,
        guard: &StockLockGuard,
    ) -> Result<Vec<StockCorrection>, StockUpdateError> {
        let skus = Vec::from_iter(skus.iter().copied());
        let mut transaction = self.pool.begin().await?;
        self.write_mode.register(&mut transaction, guard).await?;
        let rows: Vec<FencedStockRow> = sqlx::query_as(LOCK).bind(&skus).fetch_all(&mut *transaction).await?;
        let sums =
            [sum(&mut transaction, SUM_ADJUSTED, &skus).await?, sum(&mut transaction, SUM_RESERVED, &skus).await?];
        let (mut corrections, mut cache_changes) = (Vec::new(), Vec::new());
        for row in rows {
            let [adjusted, reserved] = sums.each_ref().map(|sums| sums.get(row.sku.as_str()).copied().unwrap_or(0));
            let oversold = (reserved - adjusted).max(0);
            let level = StockLevel { available: adjusted + oversold - reserved, reserved };
            if level == row.level && oversold == 0 {
                continue;
            }
            let (stock, write) = adjust::update_stock(&mut transaction, &row.sku, level, (row.token, guard)).await?;
            if oversold > 0 {
                let adjustment = Adjustment {
                    sku: row.sku,
                    delta: oversold,
                    reason: "oversold".to_owned(),
                    stock: stock.clone(),
                    adjusted_at: Timestamp::now(),
                };
                adjust::insert_adjustment(&mut transaction, &adjustment, None).await?;
            }
            cache_changes.push(stock_written(stock.clone(), write));
            corrections.push(StockCorrection { stock, oversold });
        }
        transaction.commit().await?;
        self.write_mode.mark_committed(guard);
        self.caches.stock.queue_changes(cache_changes);
        Ok(corrections)
    }
}

async fn sum(
    connection: &mut PgConnection,
    statement: &'static str,
    skus: &[&str],
) -> Result<HashMap<String, i64>, sqlx::Error> {
    Ok(sqlx::query_as(statement).bind(skus).fetch_all(connection).await?.into_iter().collect())
}
