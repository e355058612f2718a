//! Stores stock adjustments.

use std::time::Instant;

use contracts::{
    Sku, Timestamp,
    consistency::Committed,
    inventory::{Adjustment, Stock},
};
use locks::FencingToken;
use messaging::database::router::{self, WritePosition};
use service::idempotency::IdempotencyClaim;
use sqlx::{Connection as _, FromRow, PgConnection, Row as _, postgres::PgRow};
use telemetry::{
    context::TraceContext,
    names::{plumbline, wait},
    spans::{self, Span, trace_statement},
};
use time::OffsetDateTime;
use uuid::Uuid;

use super::{
    StockUpdateError, Store,
    cached::stock_written,
    rows::{FencedStockRow, StockRow, sku},
};
use crate::{
    domain::{AdjustError, NewAdjustment, StockLevel},
    locking::StockLockGuard,
};

/// Uses the primary key, like [`SET`]. Locks the row under every strategy: adjustments are rare, and the lock
/// serializes retries with the same idempotency key.
const LOCK: &str = "SELECT sku, available, reserved, version, token_epoch, token_counter
       FROM stock WHERE sku = $1 FOR UPDATE";

/// Updates a locked row. Its fencing token never decreases.
const SET: &str = "
    UPDATE stock
       SET available = $2, reserved = $5, version = version + 1, token_epoch = greatest(token_epoch, $3),
           token_counter = CASE WHEN $3 > token_epoch THEN $4 ELSE greatest(token_counter, $4) END
     WHERE sku = $1
    RETURNING sku, available, reserved, version,
              pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

/// Uses the unique index on the key.
const SELECT_KEY_OWNER: &str = "
    SELECT sku, delta, reason, available_after, reserved_after, version_after, adjusted_at, body_hash, xmin AS row_xmin,
           pg_current_snapshot()::text AS snapshot, pg_current_xact_id_if_assigned()::text::bigint AS xid
      FROM stock_adjustments WHERE idempotency_key = $1";

/// Inserts nothing if the key exists. Waits for a concurrent transaction that inserts the same key.
const INSERT: &str = "INSERT INTO stock_adjustments (id, sku, delta, reason, idempotency_key, body_hash,
        available_after, reserved_after, version_after, adjusted_at)
     VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10) ON CONFLICT (idempotency_key) DO NOTHING";

/// Outcome of a stock adjustment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdjustOutcome {
    /// Stored by this request.
    Stored(Committed<Adjustment>),
    /// Stored by an earlier request with the same key.
    Duplicate(Committed<Adjustment>),
    /// The key was used for a different adjustment.
    KeyReused,
    /// The product does not exist.
    UnknownProduct,
    /// The resulting stock would be negative or above the limit.
    Refused(AdjustError),
}

impl AdjustOutcome {
    /// Returns the outcome's name in spans.
    fn name(&self) -> &'static str {
        match self {
            Self::Stored(_) => "stored",
            Self::Duplicate(_) => "repeated",
            Self::KeyReused => "key_taken",
            Self::UnknownProduct => "unknown",
            Self::Refused(_) => "refused",
        }
    }
}

impl Store {
    /// Adjusts the stock of a product and stores the adjustment, in one transaction. `guard` must cover the SKU.
    ///
    /// # Errors
    /// Returns an error if the lock was lost, or if the database fails. The transaction is then rolled back.
    pub async fn adjust(
        &self,
        request: &NewAdjustment,
        claim: Option<&IdempotencyClaim>,
        guard: &StockLockGuard,
        trace: Option<TraceContext>,
    ) -> Result<AdjustOutcome, StockUpdateError> {
        let mut span = spans::transaction("adjust stock", trace);
        let result = self.adjust_in_transaction(&mut span, request, claim, guard).await;
        match &result {
            Ok(outcome) => span.set(plumbline::OUTCOME, outcome.name()),
            Err(error) => span.fail(error.class(), error),
        }
        if let Ok(AdjustOutcome::Stored(committed) | AdjustOutcome::Duplicate(committed)) = &result {
            self.replicas.record_write(committed.position);
        }
        result
    }

    async fn adjust_in_transaction(
        &self,
        span: &mut Span,
        request: &NewAdjustment,
        claim: Option<&IdempotencyClaim>,
        guard: &StockLockGuard,
    ) -> Result<AdjustOutcome, StockUpdateError> {
        let (trace, started_at) = (span.context(), Instant::now());
        let mut connection = self.pool.acquire().await?;
        span.set(wait::POOL, started_at.elapsed());
        let mut transaction = connection.begin().await?;
        self.write_mode.register(&mut transaction, guard).await?;
        // Locks the row before the key is looked up, so that of two concurrent retries the second finds the first.
        let locking = sqlx::query_as(LOCK).bind(request.sku.as_str()).fetch_optional(&mut *transaction);
        let locked: Option<FencedStockRow> = trace_statement("SELECT stock FOR UPDATE", trace, locking).await?;
        let Some(FencedStockRow { level, token: stored_token, .. }) = locked else {
            return Ok(AdjustOutcome::UnknownProduct);
        };
        if let Some(claim) = claim
            && let Some(outcome) =
                trace_statement("SELECT stock_adjustments", trace, select_key_owner(&mut transaction, claim)).await?
        {
            return Ok(outcome);
        }
        let level = match level.adjust(request.delta) {
            Ok(level) => level,
            Err(error) => return Ok(AdjustOutcome::Refused(error)),
        };
        let updating = update_stock(&mut transaction, &request.sku, level, (stored_token, guard));
        let (stock, write) = trace_statement("UPDATE stock", trace, updating).await?;
        let adjustment = Adjustment {
            sku: request.sku.clone(),
            delta: request.delta,
            reason: request.reason.clone(),
            stock,
            adjusted_at: Timestamp::now(),
        };
        if !trace_statement("INSERT stock_adjustments", trace, insert_adjustment(&mut transaction, &adjustment, claim))
            .await?
        {
            // A concurrent adjustment of another product has used the same key.
            return Ok(AdjustOutcome::KeyReused);
        }
        trace_statement("COMMIT", trace, transaction.commit()).await?;
        self.write_mode.mark_committed(guard);
        self.caches.stock.queue_changes([stock_written(adjustment.stock.clone(), write)]);
        Ok(AdjustOutcome::Stored(Committed::new(adjustment, write.position)))
    }
}

/// Updates a locked row, given its fencing token.
pub(super) async fn update_stock(
    connection: &mut PgConnection,
    sku: &Sku,
    level: StockLevel,
    (stored_token, guard): (FencingToken, &StockLockGuard),
) -> Result<(Stock, WritePosition), StockUpdateError> {
    let mode = guard.write_mode();
    mode.check_token(stored_token)?;
    guard.check()?;
    let (epoch, counter) = mode.token().columns();
    let updating =
        sqlx::query(SET).bind(sku.as_str()).bind(level.available).bind(epoch).bind(counter).bind(level.reserved);
    let row = updating.fetch_one(connection).await?;
    let StockRow(stock) = StockRow::from_row(&row)?;
    Ok((stock, WritePosition::from_row(&row)?))
}

/// Returns the outcome for a key that was used before, or `None` for a new key.
async fn select_key_owner(
    connection: &mut PgConnection,
    claim: &IdempotencyClaim,
) -> Result<Option<AdjustOutcome>, sqlx::Error> {
    let owner: Option<KeyOwner> = sqlx::query_as(SELECT_KEY_OWNER).bind(&claim.key).fetch_optional(connection).await?;
    Ok(owner.map(|owner| match owner.body_hash.as_deref() == Some(claim.fingerprint.as_bytes()) {
        true => AdjustOutcome::Duplicate(owner.adjustment),
        false => AdjustOutcome::KeyReused,
    }))
}

/// Inserts the adjustment. Returns `false` if its key exists.
pub(super) async fn insert_adjustment(
    connection: &mut PgConnection,
    adjustment: &Adjustment,
    claim: Option<&IdempotencyClaim>,
) -> Result<bool, sqlx::Error> {
    let inserted = sqlx::query(INSERT)
        .bind(Uuid::now_v7())
        .bind(adjustment.sku.as_str())
        .bind(adjustment.delta)
        .bind(&adjustment.reason)
        .bind(claim.map(|claim| &claim.key))
        .bind(claim.map(|claim| claim.fingerprint.as_bytes()))
        .bind(adjustment.stock.available)
        .bind(adjustment.stock.reserved)
        .bind(adjustment.stock.version)
        .bind(adjustment.adjusted_at.to_offset_date_time())
        .execute(connection)
        .await?;
    Ok(inserted.rows_affected() == 1)
}

/// The adjustment that an idempotency key belongs to, and the request's fingerprint.
struct KeyOwner {
    adjustment: Committed<Adjustment>,
    body_hash: Option<Vec<u8>>,
}

impl<'r> FromRow<'r, PgRow> for KeyOwner {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        let sku: Sku = sku(row)?;
        let stock = Stock {
            sku: sku.clone(),
            available: row.try_get("available_after")?,
            reserved: row.try_get("reserved_after")?,
            version: row.try_get("version_after")?,
        };
        let adjusted_at = row.try_get::<OffsetDateTime, _>("adjusted_at")?.into();
        let adjustment =
            Adjustment { sku, delta: row.try_get("delta")?, reason: row.try_get("reason")?, stock, adjusted_at };
        Ok(Self {
            adjustment: Committed::new(adjustment, router::row_position(row)?),
            body_hash: row.try_get("body_hash")?,
        })
    }
}
