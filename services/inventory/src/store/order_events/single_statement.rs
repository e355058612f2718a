//! Applies order events in a single statement, after another one that reads the stock. Each is its own transaction.

use contracts::Timestamp;
use messaging::{
    crash,
    database::{self, router::WritePosition},
    inbox,
};
use sqlx::{Row as _, postgres::PgBindIterExt};
use telemetry::spans::trace_statement;

use super::{BatchContext, BatchOutcome, BatchPart, CancelledLines, OrderEventBatch, Stopwatch, WaitTimes};
use crate::{
    domain::{OrderEvent, StockState, decide},
    locking::{StockLockGuard, WriteMode},
    store::{StockUpdateError, Store, reservations, stock},
};

/// Maximum number of events. In larger batches, checking the rows before writing them costs more than the round trips.
const MAX_EVENTS: usize = 64;

const SUPERSEDED: i32 = 1;
const CONFLICT: i32 = 2;
const ALREADY_RESERVED: i32 = 3;

/// Writes a decided batch in one round trip instead of seven. At low rates these are most of an order's cost, and the
/// lock of its stock is held for as long.
///
/// Has no effect unless the inbox offsets are at the start of the batch, the stock is unchanged since it was read (with
/// fencing tokens only), and none of the placed orders has a reservation.
///
/// Rows are locked in the order of the conditions: offsets, SKUs, order ids. Primary keys serve all lookups.
const APPLY: &str = "
    WITH positions AS (
        SELECT topic, partition, batch.next_offset, greatest(stored.max_timestamp, batch.max_timestamp) AS latest
          FROM unnest($1::text[], $2::integer[], $3::bigint[], $4::bigint[], $5::bigint[])
               AS batch (topic, partition, next_offset, first_offset, max_timestamp)
          JOIN inbox_position AS stored USING (topic, partition)
         WHERE stored.next_offset = batch.first_offset
         ORDER BY topic, partition FOR UPDATE OF stored
    ), stock_rows AS (
        SELECT decided.*
          FROM unnest($6::text[], $7::bigint[], $8::bigint[], $9::bigint[])
               AS decided (sku, available, reserved, version)
          JOIN stock USING (sku)
         WHERE $21::bigint IS NULL -- no fencing token
            OR stock.version = decided.version AND (stock.token_epoch, stock.token_counter) <= ($21, $22)
         ORDER BY decided.sku FOR UPDATE OF stock
    ), checks AS MATERIALIZED (
        SELECT CASE WHEN (SELECT count(*) FROM positions) < cardinality($1) THEN 1
                    WHEN (SELECT count(*) FROM stock_rows) < cardinality($6) THEN 2
                    WHEN EXISTS (SELECT FROM reservations WHERE order_id = ANY($10)) THEN 3
                    ELSE 0 END AS error
    ), advanced AS (
        UPDATE inbox_position AS stored SET next_offset = positions.next_offset, max_timestamp = latest FROM positions
         WHERE (stored.topic, stored.partition) = (positions.topic, positions.partition)
           AND (SELECT error FROM checks) = 0
    ), updated_stock AS (
        UPDATE stock SET available = stock_rows.available, reserved = stock_rows.reserved, version = stock.version + 1,
                         token_epoch = coalesce($21, token_epoch), token_counter = coalesce($22, token_counter)
          FROM stock_rows WHERE stock.sku = stock_rows.sku AND (SELECT error FROM checks) = 0
    ), new_reservations AS (
        INSERT INTO reservations (order_id, status, lines, lacking, released_at, trace, decided_at, direct)
        SELECT *, $16, false
          FROM unnest($10::uuid[], $11::smallint[], $12::jsonb[], $13::jsonb[], $14::timestamptz[], $15::text[])
         WHERE (SELECT error FROM checks) = 0
    ), confirmed AS (
        UPDATE reservations SET status = 1
         WHERE order_id = ANY($17) AND status = 0 AND NOT direct AND (SELECT error FROM checks) = 0
    ), new_frames AS (
        INSERT INTO outbox (bucket, message_count, messages)
        SELECT * FROM unnest($18::smallint[], $19::integer[], $20::bytea[]) WHERE (SELECT error FROM checks) = 0
    )
    SELECT error, pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot FROM checks";

/// `db.query.summary` of the statement.
const QUERY_SUMMARY: &str = "UPDATE inbox_position UPDATE stock INSERT reservations UPDATE reservations INSERT outbox";

/// Returns whether a single statement can apply the events. It cannot release earlier reservations, whose rows must be
/// locked first, keep stock rows locked after the statement that reads them, or register a write mode.
pub(super) fn is_eligible(
    batch: &OrderEventBatch,
    guard: &StockLockGuard,
    registered: &stock::RegisteredWriteMode,
) -> bool {
    let cancels = || batch.events.iter().any(|received| matches!(received.event, OrderEvent::Cancelled(_)));
    let may_write = guard.is_empty() || (registered.is_registered(guard) && !guard.write_mode().locks_rows());
    batch.events.len() <= MAX_EVENTS && may_write && !cancels()
}

impl Store {
    /// Applies the events, or returns `None`, without any change, if a placed order has a reservation.
    pub(super) async fn apply_in_single_statement(
        &self,
        part: BatchPart<'_>,
        context: BatchContext<'_>,
    ) -> Result<Option<BatchOutcome>, StockUpdateError> {
        let BatchContext { batches, guard, waited, trace } = context;
        let (batch, mode) = (part.batch(), guard.write_mode());
        let mut clock = Stopwatch::start();
        let mut connection = database::acquire(&self.pool, trace).await?;
        let pool = clock.lap();
        let cancelled = CancelledLines::default();
        let skus = batch.skus(&cancelled);
        let reading = trace.filter(|_| !skus.is_empty());
        let (stock, versions) =
            trace_statement(mode.select_summary(), reading, stock::read_levels(&mut connection, skus, mode)).await?;
        let waits = WaitTimes { lock: waited, pool, rows: clock.lap(), ..WaitTimes::default() };

        let state = StockState { stock, ..StockState::default() };
        let decided_at = Timestamp::now();
        let decision = decide(batch.events.iter().map(|received| &received.event), &state);
        let (changes, new) = (&decision.stock, &decision.reservations);
        let traces = batch.placed_traces();
        let token = match mode {
            WriteMode::Fenced(token) => Some(token.columns()),
            _ => None,
        };
        let statement = sqlx::query(APPLY);
        let statement =
            stock::bind(inbox::bind_offset_ranges(statement, &part.offset_ranges(batches)), changes, &versions);
        let statement = reservations::bind(statement, new, decided_at, &traces);
        let statement = statement.bind(decision.confirmed.iter().map(|order| order.as_uuid()).bind_iter());
        let (epoch, counter) = token.unzip();
        let statement = batch.outbox_events(&decision, decided_at).bind(statement).bind(epoch).bind(counter);
        stock::check_lock(changes, guard)?;
        crash::point("consumer.before-commit");
        let row = trace_statement(QUERY_SUMMARY, trace, statement.fetch_one(&mut *connection)).await?;
        match row.try_get("error")? {
            SUPERSEDED => return Err(StockUpdateError::Superseded),
            CONFLICT => return Err(StockUpdateError::Conflict { by: None }),
            ALREADY_RESERVED => return Ok(None),
            _ => {}
        }
        let write = if changes.is_empty() { None } else { Some(WritePosition::from_row(&row)?) };
        self.update_stock_cache(changes, &versions, write);
        Ok(Some(batch.outcome(&decision, waits)))
    }
}
