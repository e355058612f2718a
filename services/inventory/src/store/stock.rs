//! Reads and writes stock levels, and registers how instances write them.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicU64, Ordering},
};

use cache::Change;
use contracts::{
    Sku,
    consistency::{ReadConsistency, ReadValue},
    inventory::Stock,
    rest::Page,
};
use locks::LockLost;
use messaging::{
    crash,
    database::router::{SnapshotResult, WritePosition},
};
use sqlx::{PgConnection, PgPool, Row as _, postgres::PgBindIterExt};
use telemetry::context::TraceContext;

use super::{
    Error, Statement, StockUpdateError, Store,
    cached::{self, CachedStock},
    rows::{FencedStockRow, StockRow},
};
use crate::{
    domain::StockLevel,
    locking::{StockLockGuard, WriteMode},
};

const GET: &str = "
    SELECT sku, available, reserved, version, stock.xmin AS row_xmin, pg_current_snapshot()::text AS snapshot
      FROM (SELECT) AS one_row LEFT JOIN stock ON sku = $1";

/// Sorted again, because the join does not guarantee an order.
const PAGE: &str = "
    SELECT page.*, (SELECT pg_current_snapshot()::text) AS snapshot
      FROM (SELECT) AS one_row LEFT JOIN (
               SELECT sku, available, reserved, version, xmin AS row_xmin
                 FROM stock WHERE sku > $1 ORDER BY sku LIMIT $2
           ) AS page ON true
     ORDER BY page.sku";

/// Ordered by SKU, as [`StockVersions`] requires.
const READ: &str = "SELECT sku, available, reserved, version, token_epoch, token_counter
       FROM stock WHERE sku = ANY($1) ORDER BY sku";

/// Like [`READ`], with row locks in the lock order.
const LOCK: &str = "SELECT sku, available, reserved, version, token_epoch, token_counter
       FROM stock WHERE sku = ANY($1) ORDER BY sku FOR UPDATE";

/// Finds each row by the primary key. Returns one row, however many are written.
const SET: &str = "
    WITH written AS (
        UPDATE stock SET available = decided.available, reserved = decided.reserved, version = stock.version + 1
          FROM unnest($1::text[], $2::bigint[], $3::bigint[]) AS decided (sku, available, reserved)
         WHERE stock.sku = decided.sku
    )
    SELECT pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

/// Like [`SET`], but writes only rows that are unchanged since they were read and have no greater fencing token.
const SET_FENCED: &str = "
    WITH written AS (
        UPDATE stock SET available = decided.available, reserved = decided.reserved, version = stock.version + 1,
                         token_epoch = $5, token_counter = $6
          FROM unnest($1::text[], $2::bigint[], $3::bigint[], $4::bigint[])
               AS decided (sku, available, reserved, version)
         WHERE stock.sku = decided.sku AND stock.version = decided.version
           AND (stock.token_epoch, stock.token_counter) <= ($5, $6)
        RETURNING 1
    )
    SELECT count(*), pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot FROM written";

const UPDATE_GUARD: &str = "UPDATE stock_guard SET careful = $1 WHERE careful <> $1";

const SELECT_GUARD: &str = "SELECT careful FROM stock_guard FOR SHARE";

impl Store {
    /// Returns the stock level of a product, or `None` if it does not exist. Cache spans are children of `trace`.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn stock(
        &self,
        sku: &Sku,
        consistency: &ReadConsistency,
        trace: Option<TraceContext>,
    ) -> Result<ReadValue<Option<Stock>>, Error> {
        self.read_through::<_, StockRow>(&self.caches.stock, GET, sku, consistency, trace).await
    }

    /// Returns the stock levels of up to `limit` products after `cursor`, ordered by SKU.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn list_stock(
        &self,
        cursor: Option<&Sku>,
        limit: u16,
        consistency: &ReadConsistency,
    ) -> Result<ReadValue<Page<Stock>>, Error> {
        // The empty string sorts before every SKU.
        let after = cursor.map_or("", Sku::as_str);
        // The extra row shows whether there is a next page.
        let max = i64::from(limit) + 1;
        let query = |pool: PgPool| async move {
            SnapshotResult::from_rows(&sqlx::query(PAGE).bind(after).bind(max).fetch_all(&pool).await?)
        };
        let rows = self.replicas.read(consistency, query).await?;
        Ok(rows.map(|rows: Vec<StockRow>| {
            let levels: Vec<Stock> = rows.into_iter().map(Into::into).collect();
            Page::from_rows(levels, limit, |stock| stock.sku.to_string())
        }))
    }

    /// Updates or invalidates cached stock levels after a commit.
    pub(super) fn update_stock_cache(
        &self,
        levels: &[(Sku, StockLevel)],
        versions: &StockVersions,
        write: Option<WritePosition>,
    ) {
        if let Some(write) = write {
            self.replicas.record_write(write.position);
            self.caches.stock.queue_changes(versions.cache_updates(levels, write));
        }
    }
}

/// Versions of the stock rows a transaction has read.
pub(super) struct StockVersions {
    skus: Vec<Sku>,
    /// In the order of `skus`.
    versions: Vec<i64>,
    mode: WriteMode,
}

impl StockVersions {
    /// Returns the versions of these rows, which must have been read.
    fn lookup<'a>(&'a self, levels: &'a [(Sku, StockLevel)]) -> impl Iterator<Item = i64> + 'a {
        let index = |sku: &Sku| self.skus.partition_point(|read| read.as_str() < sku.as_str());
        levels.iter().filter_map(move |(sku, _)| self.versions.get(index(sku)).copied())
    }

    /// Returns the cache updates for written rows. If rows are written without checks, their previous version is not
    /// known.
    fn cache_updates<'a>(
        &'a self,
        levels: &'a [(Sku, StockLevel)],
        write: WritePosition,
    ) -> impl Iterator<Item = Change<CachedStock>> + 'a {
        let is_known = self.mode != WriteMode::Unchecked;
        let before = self.lookup(levels).map(move |version| is_known.then_some(version));
        levels
            .iter()
            .zip(before)
            .map(move |((sku, level), before)| cached::stock_level_written(sku, *level, before, write))
    }
}

/// Reads the existing stock rows of these SKUs, ordered by SKU, and locks them if the write mode requires it.
///
/// # Errors
/// Returns an error if a row has a greater fencing token, or if the database fails.
pub(super) async fn read_levels(
    connection: &mut PgConnection,
    skus: BTreeSet<&str>,
    mode: WriteMode,
) -> Result<(Vec<(Sku, StockLevel)>, StockVersions), StockUpdateError> {
    let mut levels = Vec::with_capacity(skus.len());
    let mut versions = StockVersions { skus: Vec::new(), versions: Vec::new(), mode };
    if skus.is_empty() {
        return Ok((levels, versions));
    }
    let statement = if mode.locks_rows() { LOCK } else { READ };
    let rows: Vec<FencedStockRow> =
        sqlx::query_as(statement).bind(skus.into_iter().bind_iter()).fetch_all(connection).await?;
    for FencedStockRow { sku, level, version, token } in rows {
        mode.check_token(token)?;
        versions.skus.push(sku.clone());
        versions.versions.push(version);
        levels.push((sku, level));
    }
    Ok((levels, versions))
}

/// Writes rows that were read. Returns the position of the write, or `None` if there was nothing to write.
///
/// # Errors
/// Returns an error if the lock was lost, if a row was changed since it was read (with fencing tokens only), or if the
/// database fails.
pub(super) async fn write_levels(
    connection: &mut PgConnection,
    levels: &[(Sku, StockLevel)],
    versions: &StockVersions,
    guard: &StockLockGuard,
) -> Result<Option<WritePosition>, StockUpdateError> {
    if levels.is_empty() {
        return Ok(None);
    }
    check_lock(levels, guard)?;
    let row = match versions.mode {
        WriteMode::Fenced(token) => {
            let (epoch, counter) = token.columns();
            let fenced = bind(sqlx::query(SET_FENCED), levels, versions).bind(epoch).bind(counter);
            let row = fenced.fetch_one(connection).await?;
            if row.try_get::<i64, _>("count")?.cast_unsigned() != levels.len() as u64 {
                return Err(StockUpdateError::Conflict { by: None });
            }
            row
        }
        _ => bind_levels(sqlx::query(SET), levels).fetch_one(connection).await?,
    };
    Ok(Some(WritePosition::from_row(&row)?))
}

/// Checks the lock right before stock is written.
///
/// # Errors
/// Returns an error if the lock was lost.
pub(super) fn check_lock(levels: &[(Sku, StockLevel)], guard: &StockLockGuard) -> Result<(), LockLost> {
    if !levels.is_empty() {
        guard.check()?;
        crash::point("stock.before-write");
    }
    Ok(())
}

/// Binds the new levels of rows and their versions when read, as the next four parameters of a statement.
pub(super) fn bind<'q>(
    statement: Statement<'q>,
    levels: &[(Sku, StockLevel)],
    versions: &StockVersions,
) -> Statement<'q> {
    bind_levels(statement, levels).bind(versions.lookup(levels).bind_iter())
}

fn bind_levels<'q>(statement: Statement<'q>, levels: &[(Sku, StockLevel)]) -> Statement<'q> {
    statement
        .bind(levels.iter().map(|(sku, _)| sku.as_str()).bind_iter())
        .bind(levels.iter().map(|(_, level)| level.available).bind_iter())
        .bind(levels.iter().map(|(_, level)| level.reserved).bind_iter())
}

/// The strategy change whose write mode this process has registered, so that row locks are used only when that is safe.
///
/// An instance that cannot reach the lock service may fall back to row locks, unless other instances write without
/// checking rows. It cannot ask them for their strategy. So every instance that switches to another strategy records in
/// `stock_guard` whether the new one checks rows, in its first transaction that writes stock. A transaction that falls
/// back reads this row with a share lock, which delays such a switch until it ends. Strategies never overlap, so the
/// last value is valid for all lock owners.
#[derive(Debug)]
pub(super) struct RegisteredWriteMode(AtomicU64);

impl Default for RegisteredWriteMode {
    fn default() -> Self {
        Self(AtomicU64::new(u64::MAX))
    }
}

impl RegisteredWriteMode {
    /// Registers the write mode in a transaction that is about to change stock, or checks that row locks are safe.
    ///
    /// # Errors
    /// Returns an error if other instances may write without checks, or if the database fails.
    pub(super) async fn register(
        &self,
        connection: &mut PgConnection,
        guard: &StockLockGuard,
    ) -> Result<(), StockUpdateError> {
        match guard.switch_count() {
            None if guard.is_empty() => Ok(()),
            Some(_) if self.is_registered(guard) => Ok(()),
            Some(_) => {
                let checks_rows = guard.write_mode() != WriteMode::Unchecked;
                sqlx::query(UPDATE_GUARD).bind(checks_rows).execute(connection).await?;
                Ok(())
            }
            None => {
                let checks_rows: bool = sqlx::query_scalar(SELECT_GUARD).fetch_one(connection).await?;
                if checks_rows { Ok(()) } else { Err(StockUpdateError::UnsafeFallback) }
            }
        }
    }

    /// Returns whether the write mode of this lock is registered.
    pub(super) fn is_registered(&self, guard: &StockLockGuard) -> bool {
        guard.switch_count().is_some_and(|count| self.0.load(Ordering::Acquire) == count)
    }

    /// Records that the transaction with the registration is committed.
    pub(super) fn mark_committed(&self, guard: &StockLockGuard) {
        guard.switch_count().into_iter().for_each(|count| self.0.store(count, Ordering::Release));
    }
}
