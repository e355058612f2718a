//! Inserts orders with their idempotency keys and events, many in one transaction.

use std::{
    collections::{HashMap, HashSet},
    time::Instant,
};

use contracts::{OrderLine, consistency::Committed};
use coordination::settings::Setting;
use messaging::{BUCKETS, database::router, outbox};
use service::idempotency::IdempotencyClaim;
use sqlx::{
    Connection as _, FromRow, PgConnection, Postgres, Row as _,
    postgres::{PgArguments, PgBindIterExt, PgConnectOptions, PgRow},
    query::Query,
    types::Json,
};
use telemetry::{
    context::TraceContext,
    names::wait,
    spans::{Span, trace_statement},
};
use uuid::Uuid;

use super::{Error, read::OrderRow};
use crate::{
    SOURCE,
    domain::{NewOrder, StoredOrder},
};

type Statement<'q> = Query<'q, Postgres, PgArguments>;

/// Inserts keys, orders and events in one round trip instead of five, because round trips are the main cost of an order
/// at low rates. Changes nothing and returns null if one of the keys already belongs to an order. Keys are inserted in
/// sorted order, see [`sorted_claims`].
const INSERT_ALL: &str = "
    WITH checks AS MATERIALIZED (
        SELECT NOT EXISTS (SELECT FROM idempotency WHERE key = ANY($1)) AS all_new
    ), new_keys AS (
        INSERT INTO idempotency (key, body_hash, order_id)
        SELECT * FROM unnest($1::text[], $2::bytea[], $3::uuid[]) WHERE (SELECT all_new FROM checks)
    ), new_frames AS (
        INSERT INTO outbox (bucket, message_count, messages)
        SELECT * FROM unnest($4::smallint[], $5::integer[], $6::bytea[]) WHERE (SELECT all_new FROM checks)
    ), new_orders AS (
        INSERT INTO orders (id, customer_id, lines, total_minor, currency, placed_at)
        SELECT * FROM unnest($7::uuid[], $8::text[], $9::jsonb[], $10::bigint[], $11::text[], $12::timestamptz[])
         WHERE (SELECT all_new FROM checks)
    )
    SELECT CASE WHEN all_new THEN pg_current_xact_id()::text::bigint END AS xid FROM checks";

/// `db.query.summary` of [`INSERT_ALL`].
const INSERT_ALL_SUMMARY: &str = "INSERT idempotency INSERT orders INSERT outbox";

/// Keys are inserted in sorted order, see [`sorted_claims`].
const INSERT_CLAIMS: &str = "INSERT INTO idempotency (key, body_hash, order_id)
     SELECT * FROM unnest($1::text[], $2::bytea[], $3::uuid[])
     ON CONFLICT (key) DO NOTHING RETURNING order_id";

/// For the first attempt, when no order with these ids can exist.
const INSERT_ORDERS: &str = "
    WITH new_orders AS (
        INSERT INTO orders (id, customer_id, lines, total_minor, currency, placed_at)
        SELECT * FROM unnest($1::uuid[], $2::text[], $3::jsonb[], $4::bigint[], $5::text[], $6::timestamptz[])
    )
    SELECT pg_current_xact_id()::text::bigint AS xid";

/// For retries. An order that already exists was stored by an earlier attempt whose outcome was lost. Checking for that
/// costs a quarter more, so the first attempt doesn't.
const INSERT_MISSING_ORDERS: &str = "
    INSERT INTO orders (id, customer_id, lines, total_minor, currency, placed_at)
    SELECT * FROM unnest($1::uuid[], $2::text[], $3::jsonb[], $4::bigint[], $5::text[], $6::timestamptz[])
        ON CONFLICT (id) DO NOTHING RETURNING id";

/// Reads the positions of orders after a retry, whichever attempt stored them. Served by the primary key.
const SELECT_POSITIONS: &str = "
    SELECT xmin AS row_xmin,
           pg_current_snapshot()::text AS snapshot, pg_current_xact_id_if_assigned()::text::bigint AS xid
      FROM orders WHERE id = ANY($1)";

/// Served by both primary keys.
const SELECT_KEY_OWNERS: &str = "
    SELECT key, body_hash, row_to_json(orders) AS order_row, orders.xmin AS row_xmin,
           pg_current_snapshot()::text AS snapshot, pg_current_xact_id_if_assigned()::text::bigint AS xid
      FROM idempotency JOIN orders ON orders.id = idempotency.order_id
     WHERE key = ANY($1)";

/// Whether an earlier attempt may have stored the orders.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Attempt {
    /// There was no earlier attempt.
    First,
    /// There was at least one earlier attempt, with an unknown outcome.
    Retry,
}

/// Outcome of inserting an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InsertOutcome {
    /// The order is stored.
    Inserted,
    /// The idempotency key belongs to this order, which came from an identical request.
    Duplicate(Box<Committed<StoredOrder>>),
    /// The idempotency key belongs to a different order.
    KeyReused,
}

impl InsertOutcome {
    /// Returns the value of the span attribute for the outcome.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Inserted => "stored",
            Self::Duplicate(_) => "repeated",
            Self::KeyReused => "key_taken",
        }
    }
}

/// Inserts orders over a connection of its own and reconnects after errors.
#[derive(Debug)]
pub struct OrderWriter {
    options: PgConnectOptions,
    single_statement: Setting<bool>,
    connection: Option<PgConnection>,
}

impl OrderWriter {
    pub(super) fn new(options: PgConnectOptions, single_statement: Setting<bool>) -> Self {
        Self { options, single_statement, connection: None }
    }

    /// Inserts orders, idempotency keys and events in one transaction. Returns the outcome of each order, in the same
    /// order, and the position of the stored ones.
    ///
    /// After an error nothing is stored, unless the connection was lost during the commit. A retry of the same orders
    /// with [`Attempt::Retry`] then finds out, and stores nothing twice. `span` is the span of the transaction. Cancel
    /// safe.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn insert<O: AsRef<NewOrder> + Sync>(
        &mut self,
        orders: &[O],
        attempt: Attempt,
        span: Option<&mut Span>,
    ) -> Result<Committed<Vec<InsertOutcome>>, Error> {
        let trace = span.as_deref().and_then(Span::context);
        let orders: Vec<&NewOrder> = orders.iter().map(AsRef::as_ref).collect();
        // Taken out, so that a connection with an unfinished transaction is closed when this future is dropped.
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => trace_statement("CONNECT", trace, PgConnection::connect_with(&self.options)).await?,
        };
        let result = self.insert_batch(&mut connection, &orders, attempt, span).await.map_err(Error::from);
        if !result.as_ref().is_err_and(Error::is_transient) {
            self.connection = Some(connection);
        }
        result
    }

    async fn insert_batch(
        &self,
        connection: &mut PgConnection,
        orders: &[&NewOrder],
        attempt: Attempt,
        span: Option<&mut Span>,
    ) -> Result<Committed<Vec<InsertOutcome>>, sqlx::Error> {
        let trace = span.as_deref().and_then(Span::context);
        if attempt == Attempt::First
            && self.single_statement.get()
            && let Some(position) = insert_in_single_statement(connection, orders, trace).await?
        {
            return Ok(Committed::new(vec![InsertOutcome::Inserted; orders.len()], position));
        }
        insert_in_transaction(connection, orders, attempt, span).await
    }
}

/// Inserts orders on their first attempt, with their keys and events, and returns their position. Returns `None`,
/// without any change, if a transaction is needed: a key already belongs to an order, or occurs twice.
async fn insert_in_single_statement(
    connection: &mut PgConnection,
    orders: &[&NewOrder],
    trace: Option<TraceContext>,
) -> Result<Option<u64>, sqlx::Error> {
    let claims = sorted_claims(orders);
    if claims.windows(2).any(|two| two[0].0.key == two[1].0.key) {
        return Ok(None);
    }
    let query = bind_claims(sqlx::query(INSERT_ALL), &claims);
    let query = bind_orders(placed_events(orders.iter().copied()).bind(query), orders).fetch_one(connection);
    match trace_statement(INSERT_ALL_SUMMARY, trace, query).await {
        Ok(row) => Ok(row.try_get::<Option<i64>, _>("xid")?.map(router::write_position)),
        Err(error) if is_key_conflict(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether a concurrent transaction inserted the same idempotency key.
fn is_key_conflict(error: &sqlx::Error) -> bool {
    error.as_database_error().is_some_and(|error| error.constraint() == Some("idempotency_pkey"))
}

/// Inserts orders in a transaction of several statements. The orders and idempotency keys may already be stored.
async fn insert_in_transaction(
    connection: &mut PgConnection,
    orders: &[&NewOrder],
    attempt: Attempt,
    span: Option<&mut Span>,
) -> Result<Committed<Vec<InsertOutcome>>, sqlx::Error> {
    let trace = span.as_deref().and_then(Span::context);
    let started_at = Instant::now();
    let mut transaction = connection.begin().await?;
    if let Some(span) = span {
        span.set(wait::BEGIN, started_at.elapsed());
    }
    let insert_trace = trace.filter(|_| orders.iter().any(|order| order.claim.is_some()));
    let claimed = trace_statement("INSERT idempotency", insert_trace, insert_claims(&mut transaction, orders)).await?;
    let has_key = |order: &NewOrder| order.claim.is_none() || claimed.contains(&order.id.as_uuid());
    let new_orders: Vec<&NewOrder> = orders.iter().copied().filter(|order| has_key(order)).collect();
    let position = insert_rows(&mut transaction, &new_orders, attempt, trace).await?;
    let reused: Vec<&IdempotencyClaim> =
        orders.iter().filter(|order| !has_key(order)).filter_map(|order| order.claim.as_ref()).collect();
    let select_trace = trace.filter(|_| !reused.is_empty());
    let owners =
        trace_statement("SELECT idempotency", select_trace, select_key_owners(&mut transaction, &reused)).await?;
    let outcome = |order: &&NewOrder| match &order.claim {
        Some(claim) if !has_key(order) => owners.get(&claim.key).map(|owner| owner.outcome(claim)),
        _ => Some(InsertOutcome::Inserted),
    };
    let outcomes = orders.iter().map(outcome).collect::<Option<_>>().ok_or(sqlx::Error::RowNotFound)?;
    trace_statement("COMMIT", trace, transaction.commit()).await?;
    Ok(Committed::new(outcomes, position))
}

/// Inserts the idempotency keys and returns the ids of the orders that got theirs. Waits for a concurrent transaction
/// that inserts the same key.
async fn insert_claims(connection: &mut PgConnection, orders: &[&NewOrder]) -> Result<HashSet<Uuid>, sqlx::Error> {
    let claims = sorted_claims(orders);
    if claims.is_empty() {
        return Ok(HashSet::new());
    }
    let claimed = bind_claims(sqlx::query(INSERT_CLAIMS), &claims).fetch_all(connection).await?;
    claimed.iter().map(|row| row.try_get("order_id")).collect()
}

/// Inserts orders, and the events of those that were not stored yet. Returns the position of all, or 0 if there are
/// none.
async fn insert_rows(
    connection: &mut PgConnection,
    orders: &[&NewOrder],
    attempt: Attempt,
    trace: Option<TraceContext>,
) -> Result<u64, sqlx::Error> {
    if orders.is_empty() {
        return Ok(0);
    }
    let statement = match attempt {
        Attempt::First => INSERT_ORDERS,
        Attempt::Retry => INSERT_MISSING_ORDERS,
    };
    let query = bind_orders(sqlx::query(statement), orders).fetch_all(&mut *connection);
    let rows = trace_statement("INSERT orders", trace, query).await?;
    let (position, inserted) = match attempt {
        Attempt::First => {
            let row = rows.first().ok_or(sqlx::Error::RowNotFound)?;
            (router::write_position(row.try_get("xid")?), HashSet::new())
        }
        Attempt::Retry => {
            let inserted: HashSet<Uuid> = rows.iter().map(|row| row.try_get("id")).collect::<Result<_, _>>()?;
            (latest_position(&mut *connection, orders).await?, inserted)
        }
    };
    let is_new = |order: &&NewOrder| attempt == Attempt::First || inserted.contains(&order.id.as_uuid());
    let events = placed_events(orders.iter().copied().filter(is_new));
    trace_statement("INSERT outbox", trace, events.write(connection)).await?;
    Ok(position)
}

/// Returns the highest position of these orders, which are all stored.
async fn latest_position(connection: &mut PgConnection, orders: &[&NewOrder]) -> Result<u64, sqlx::Error> {
    let ids = orders.iter().map(|order| order.id.as_uuid()).bind_iter();
    let rows = sqlx::query(SELECT_POSITIONS).bind(ids).fetch_all(connection).await?;
    let positions: Vec<u64> = rows.iter().map(router::row_position).collect::<Result<_, _>>()?;
    Ok(positions.into_iter().max().unwrap_or_default())
}

/// The order that an idempotency key belongs to, and the request's fingerprint.
struct KeyOwner {
    order: Committed<StoredOrder>,
    key: String,
    body_hash: Vec<u8>,
}

impl KeyOwner {
    fn outcome(&self, claim: &IdempotencyClaim) -> InsertOutcome {
        if self.body_hash == claim.fingerprint.as_bytes() {
            InsertOutcome::Duplicate(Box::new(self.order.clone()))
        } else {
            InsertOutcome::KeyReused
        }
    }
}

impl<'r> FromRow<'r, PgRow> for KeyOwner {
    fn from_row(row: &'r PgRow) -> Result<Self, sqlx::Error> {
        let OrderRow(order) = OrderRow::from_row(row)?;
        Ok(Self {
            order: Committed::new(order, router::row_position(row)?),
            key: row.try_get("key")?,
            body_hash: row.try_get("body_hash")?,
        })
    }
}

/// Returns the orders that these keys belong to, by key.
async fn select_key_owners(
    connection: &mut PgConnection,
    claims: &[&IdempotencyClaim],
) -> Result<HashMap<String, KeyOwner>, sqlx::Error> {
    let keys: Vec<&str> = claims.iter().map(|claim| claim.key.as_str()).collect();
    if keys.is_empty() {
        return Ok(HashMap::new());
    }
    let owners: Vec<KeyOwner> = sqlx::query_as(SELECT_KEY_OWNERS).bind(keys).fetch_all(connection).await?;
    Ok(owners.into_iter().map(|owner| (owner.key.clone(), owner)).collect())
}

/// Binds the columns of the orders as the last parameters of a statement.
fn bind_orders<'q>(statement: Statement<'q>, orders: &[&NewOrder]) -> Statement<'q> {
    statement
        .bind(orders.iter().map(|order| order.id.as_uuid()).bind_iter())
        .bind(orders.iter().map(|order| order.customer_id.as_ref().map(|id| id.as_str())).bind_iter())
        .bind(orders.iter().map(|order| Json::<&[OrderLine]>(&order.lines)).bind_iter())
        .bind(orders.iter().map(|order| order.total.minor).bind_iter())
        .bind(orders.iter().map(|order| order.total.currency.as_str()).bind_iter())
        .bind(orders.iter().map(|order| order.placed_at.to_offset_date_time()).bind_iter())
}

/// Returns the idempotency keys with their order ids, sorted by key, so that concurrent transactions with the same keys
/// can't deadlock.
fn sorted_claims<'a>(orders: &[&'a NewOrder]) -> Vec<(&'a IdempotencyClaim, Uuid)> {
    let mut claims: Vec<_> =
        orders.iter().filter_map(|order| Some((order.claim.as_ref()?, order.id.as_uuid()))).collect();
    claims.sort_unstable_by(|(one, _), (other, _)| one.key.cmp(&other.key));
    claims
}

/// Binds idempotency keys as the next three parameters of a statement.
fn bind_claims<'q>(statement: Statement<'q>, claims: &[(&IdempotencyClaim, Uuid)]) -> Statement<'q> {
    statement
        .bind(claims.iter().map(|(claim, _)| claim.key.as_str()).bind_iter())
        .bind(claims.iter().map(|(claim, _)| claim.fingerprint.as_bytes()).bind_iter())
        .bind(claims.iter().map(|(_, id)| *id).bind_iter())
}

/// Returns the events of new orders.
fn placed_events<'a>(orders: impl Iterator<Item = &'a NewOrder>) -> outbox::OutboxBatch {
    let mut events = outbox::OutboxBatch::new(SOURCE);
    for order in orders {
        events.push(order.id.bucket(BUCKETS), &order.placed_event(), order.context.clone());
    }
    events
}
