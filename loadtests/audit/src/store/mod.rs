//! All SQL of the audit. It only reads, and relies on the services' migrations alone: the services' code is what the
//! audit checks, so it is not used.

mod orders;
mod stock;

use std::{io, time::Duration};

use contracts::Timestamp;
use futures::TryStreamExt as _;
use sqlx::{
    ConnectOptions as _, Connection as _, PgConnection, Postgres, Row as _, Transaction, postgres::PgConnectOptions,
};
use time::OffsetDateTime;

use crate::{AuditError, Database};
pub(crate) use orders::OrderRecords;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Each statement reads a page, one row per SKU, or sums. The slowest sorts the idempotency keys: some seconds for a
/// million.
const SETTINGS: [(&str, &str); 3] = [("statement_timeout", "60s"), ("lock_timeout", "20s"), ("jit", "off")];

const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// The first statement of a transaction also takes its snapshot.
const MISSING_TABLES: &str = "SELECT name FROM unnest($1::text[]) AS name WHERE to_regclass(name) IS NULL";

/// Reads the whole table: it is empty, or every row is a possible violation.
const FRAMES: &str = "SELECT id, message_count, written_at FROM outbox";

/// A connection to a service's database.
#[derive(Debug)]
pub(crate) struct Connection {
    database: Database,
    connection: PgConnection,
}

impl Connection {
    /// # Errors
    /// Returns an error if the URL is invalid or no connection is established within 10 s.
    pub(crate) async fn open(database: Database, url: &str) -> Result<Self, AuditError> {
        let is_postgres = url.starts_with("postgres://") || url.starts_with("postgresql://");
        let options: Option<PgConnectOptions> = url.parse().ok().filter(|_| is_postgres);
        let options = options.ok_or(AuditError::Url { database })?;
        // Slow statements are expected in a large shop.
        let options = options.application_name("plumbline-audit").options(SETTINGS).disable_statement_logging();
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, PgConnection::connect_with(&options));
        let connection = connecting.await.unwrap_or_else(|_| Err(connect_timeout()));
        connection
            .map(|connection| Self { database, connection })
            .map_err(|source| AuditError::Connect { database, source })
    }

    /// Starts a read-only transaction with a consistent snapshot.
    ///
    /// # Errors
    /// Returns an error if the database fails or lacks a table.
    pub(crate) async fn snapshot(&mut self) -> Result<Snapshot<'_>, AuditError> {
        let database = self.database;
        let mut transaction = self.connection.begin_with(BEGIN).await.map_err(failed(database))?;
        let missing = sqlx::query_scalar(MISSING_TABLES).bind(tables(database)).fetch_all(&mut *transaction).await;
        let missing: Vec<String> = missing.map_err(failed(database))?;
        if missing.is_empty() {
            Ok(Snapshot { database, transaction })
        } else {
            Err(AuditError::NoTables { database, missing })
        }
    }
}

/// A read-only transaction with a consistent snapshot of a database.
#[derive(Debug)]
pub(crate) struct Snapshot<'c> {
    database: Database,
    transaction: Transaction<'c, Postgres>,
}

impl Snapshot<'_> {
    pub(crate) fn database(&self) -> Database {
        self.database
    }

    /// Ends the transaction. While it is open, PostgreSQL can't remove dead rows.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub(crate) async fn end(self) -> Result<(), AuditError> {
        let failed = failed(self.database);
        self.transaction.rollback().await.map_err(failed)
    }

    /// Calls `each` for every row of the outbox. Streams the rows, as there may be very many while Kafka is
    /// unavailable.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub(crate) async fn frames(&mut self, mut each: impl FnMut(OutboxFrame)) -> Result<(), AuditError> {
        let failed = failed(self.database);
        let mut rows = sqlx::query(FRAMES).fetch(&mut *self.transaction);
        while let Some(row) = rows.try_next().await.map_err(failed)? {
            each(OutboxFrame {
                id: row.try_get("id").map_err(failed)?,
                messages: row.try_get("message_count").map_err(failed)?,
                written_at: row.try_get::<OffsetDateTime, _>("written_at").map_err(failed)?.into(),
            });
        }
        Ok(())
    }
}

/// A row of the outbox.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OutboxFrame {
    pub(crate) id: i64,
    pub(crate) messages: i32,
    pub(crate) written_at: Timestamp,
}

fn failed(database: Database) -> impl Fn(sqlx::Error) -> AuditError + Copy {
    move |source| AuditError::Database { database, source }
}

fn tables(database: Database) -> &'static [&'static str] {
    match database {
        Database::Order => &["orders", "idempotency", "outbox"],
        Database::Inventory => &["reservations", "stock", "stock_adjustments", "outbox"],
    }
}

fn connect_timeout() -> sqlx::Error {
    sqlx::Error::Io(io::Error::new(io::ErrorKind::TimedOut, format!("no response within {CONNECT_TIMEOUT:?}")))
}
