//! The database of a service, which holds its outbox and inbox beside its own tables.
//!
//! **Query plans don't depend on table sizes.** Every statement of the services is served by an index. Sequential
//! scans, and the joins that need them, are disabled on every connection. Otherwise PostgreSQL could choose a scan
//! while a table is small, and keep that plan when the table has grown.

mod replica;
pub mod router;
mod snapshot;

use std::{
    fmt,
    str::FromStr,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::{Duration, Instant},
};

use coordination::{
    Name,
    settings::{DefineError, Definitions, Flag, Setting},
};
use opentelemetry::{KeyValue, metrics::UpDownCounter};
use sqlx::{
    Connection, PgConnection, PgPool, Postgres, SqlStr,
    migrate::{MigrateError, Migration, MigrationType, Migrator},
    pool::PoolConnection,
    postgres::{PgConnectOptions, PgPoolOptions},
};
use telemetry::{context::TraceContext, metrics::DurationSeries};

pub use self::router::ReplicaRouter;
use crate::metric_definitions::{METRICS, pool_name};

/// Planner settings. They leave index scans, and nested loops that probe an index for each row of a batch. JIT
/// compilation costs more than these statements take. Custom plans would be no different from generic ones: at low
/// rates, planning took a tenth of PostgreSQL's processor time.
const PLANNER_SETTINGS: [(&str, &str); 7] = [
    ("enable_seqscan", "off"),
    ("enable_bitmapscan", "off"),
    ("enable_hashjoin", "off"),
    ("enable_mergejoin", "off"),
    ("enable_memoize", "off"),
    ("jit", "off"),
    ("plan_cache_mode", "force_generic_plan"),
];

/// Make the server end the sessions of a paused process or a lost machine, which releases their locks. By default it
/// waits forever for the former and two hours for the latter.
const SESSION_TIMEOUTS: [(&str, &str); 5] = [
    ("idle_in_transaction_session_timeout", "10s"),
    ("tcp_keepalives_idle", "5"),
    ("tcp_keepalives_interval", "2"),
    ("tcp_keepalives_count", "3"),
    ("tcp_user_timeout", "10s"),
];
/// Time limit for statements of background tasks.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(15);

/// Connections that were idle for longer are pinged before use.
const MAX_UNCHECKED_IDLE: Duration = Duration::from_secs(1);
const ACQUIRE_TIMEOUT: Duration = Duration::from_secs(5);

/// Advisory lock held while the outbox and inbox tables are created.
const MIGRATION_LOCK: i64 = 0x504C_5052_4550_4152;

/// A PostgreSQL URL. Its `Debug` output omits the password.
#[derive(Clone)]
pub struct DatabaseUrl(PgConnectOptions);

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The derived output would include the password.
        f.write_str("DatabaseUrl(…)")
    }
}

impl FromStr for DatabaseUrl {
    type Err = InvalidUrl;

    fn from_str(url: &str) -> Result<Self, InvalidUrl> {
        let known = url.starts_with("postgres://") || url.starts_with("postgresql://");
        url.parse().ok().filter(|_| known).map(Self).ok_or(InvalidUrl)
    }
}

impl DatabaseUrl {
    /// Returns connection options with the service's name and planner settings. PostgreSQL lists the connections under
    /// that name.
    pub fn connect_options(&self, service: &str) -> PgConnectOptions {
        self.0.clone().application_name(service).options(PLANNER_SETTINGS).options(SESSION_TIMEOUTS)
    }
}

/// Defines the live setting `database.single_statement`, which all services with a database share.
///
/// # Errors
/// Returns an error if the setting is already defined.
pub fn define_single_statement(definitions: &mut Definitions) -> Result<Setting<bool>, DefineError> {
    let help = "Write a batch with one SQL statement where possible, instead of a transaction of several";
    definitions.define(Name::literal("database.single_statement"), Flag { default: true }, "", help)
}

/// Creates a pool with at most this many connections. It connects on first use. Acquiring a connection times out after
/// 5 s.
pub fn pool(options: &PgConnectOptions, connections: u32) -> PgPool {
    PgPoolOptions::new()
        .max_connections(connections)
        .acquire_timeout(ACQUIRE_TIMEOUT)
        .test_before_acquire(false)
        .before_acquire(|connection, meta| {
            Box::pin(async move {
                if meta.idle_for > MAX_UNCHECKED_IDLE {
                    connection.ping().await?;
                }
                Ok(true)
            })
        })
        .connect_lazy_with(options.clone())
}

/// Acquires a connection and records the wait, with `trace` as its exemplar.
///
/// # Errors
/// Returns an error if the pool is closed or acquiring a connection times out or fails.
pub async fn acquire(pool: &PgPool, trace: Option<TraceContext>) -> Result<PoolConnection<Postgres>, sqlx::Error> {
    let started_at = Instant::now();
    let pending = PendingAcquire::start();
    let acquired = pool.acquire().await;
    drop(pending);
    METRICS.pool.wait.record(started_at.elapsed(), trace);
    let (all, idle) = (i64::from(pool.size()), pool.num_idle() as i64);
    for ((state, count), reported) in
        [("used", (all - idle).max(0)), ("idle", idle)].into_iter().zip(&METRICS.pool.reported)
    {
        let change = count - reported.swap(count, Ordering::Relaxed);
        METRICS.pool.count.add(change, &[pool_name(), KeyValue::new("db.client.connection.state", state)]);
    }
    acquired
}

/// Limits the time of a database call, which would never return if the server's machine disappeared.
pub(crate) async fn with_timeout<T>(call: impl Future<Output = Result<T, sqlx::Error>>) -> Result<T, sqlx::Error> {
    tokio::time::timeout(STATEMENT_TIMEOUT, call).await.map_err(std::io::Error::from)?
}

/// Runs the outbox, inbox and service migrations. Safe to run concurrently.
///
/// `migrations` has the name and SQL of each version, from 1. `sqlx::migrate!` would list them, but it compiles sqlx
/// and tokio a second time.
///
/// # Errors
/// Returns an error if the database fails or a migration fails.
pub async fn migrate(pool: &PgPool, migrations: &[(&'static str, &'static str)]) -> Result<(), MigrationError> {
    // Not returned to the pool, because it keeps its lock timeout, and after an error the migrator's lock.
    let mut connection = pool.acquire().await.map_err(Error::from)?.detach();
    migrate_messaging(&mut connection).await.map_err(Error::from)?;
    let migrations = migrations.iter().zip(1..).map(|(&(name, sql), version)| {
        Migration::new(version, name.into(), MigrationType::Simple, SqlStr::from_static(sql), false)
    });
    Migrator::with_migrations(migrations.collect()).run(&mut connection).await?;
    Ok(connection.close().await.map_err(Error::from)?)
}

/// Creates the outbox and inbox tables under an advisory lock. If two instances create the same table at once,
/// PostgreSQL reports an error to one of them.
async fn migrate_messaging(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    // While a migration waits for a table, all other statements on that table wait behind it.
    sqlx::query("SET lock_timeout = '1s'").execute(&mut *connection).await?;
    let mut transaction = connection.begin().await?;
    sqlx::query("SELECT pg_advisory_xact_lock($1)").bind(MIGRATION_LOCK).execute(&mut *transaction).await?;
    sqlx::raw_sql(crate::SCHEMA).execute(&mut *transaction).await?;
    transaction.commit().await
}

/// A database error. Cheap to clone, because one statement can serve many callers.
#[derive(Debug, Clone, thiserror::Error)]
pub enum Error {
    /// The database is unreachable or overloaded, or the statement conflicted with another transaction. A retry can
    /// succeed.
    #[error("database unavailable: {0}")]
    Unavailable(#[source] Arc<sqlx::Error>),
    /// A permanent error.
    #[error("database rejected the statement: {0}")]
    Rejected(#[source] Arc<sqlx::Error>),
}

impl Error {
    /// Returns whether a retry can succeed.
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }
}

impl From<sqlx::Error> for Error {
    fn from(error: sqlx::Error) -> Self {
        use sqlx::Error as E;
        let transient = match &error {
            E::Database(error) => error.code().is_some_and(|code| is_transient_sqlstate(&code)),
            E::Io(_) | E::Tls(_) | E::Protocol(_) | E::PoolTimedOut | E::PoolClosed | E::WorkerCrashed => true,
            _ => false,
        };
        if transient { Self::Unavailable(Arc::new(error)) } else { Self::Rejected(Arc::new(error)) }
    }
}

/// Returns whether an error with this SQLSTATE can be retried (PostgreSQL manual, appendix A): lost connections (class
/// 08), serialization failures and deadlocks (40), insufficient resources (53), operator intervention such as a
/// shutdown (57), system errors (58), writes to a server that is still a replica (25006), and timeouts of idle
/// transactions (25P03) and locks (55P03).
fn is_transient_sqlstate(code: &str) -> bool {
    matches!(code.get(..2), Some("08" | "40" | "53" | "57" | "58")) || matches!(code, "25006" | "25P03" | "55P03")
}

/// An error that prevented the schema from being migrated.
#[derive(Debug, thiserror::Error)]
pub enum MigrationError {
    /// The database failed.
    #[error(transparent)]
    Database(#[from] Error),
    /// A migration failed.
    #[error("database migration failed: {0}")]
    Migration(#[from] MigrateError),
}

impl MigrationError {
    /// Returns whether a retry can succeed.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Database(error) => error.is_transient(),
            Self::Migration(MigrateError::Execute(error) | MigrateError::ExecuteMigration(error, _)) => error
                .as_database_error()
                .and_then(|error| error.code())
                .is_some_and(|code| is_transient_sqlstate(&code)),
            Self::Migration(_) => false,
        }
    }
}

/// An error for text that is not a PostgreSQL URL.
#[derive(Debug, thiserror::Error)]
#[error("invalid PostgreSQL URL; expected postgres://user:password@host/database")]
pub struct InvalidUrl;

/// Metrics of the connection pool: <https://opentelemetry.io/docs/specs/semconv/database/database-metrics/>.
pub(crate) struct PoolMetrics {
    pub(crate) count: UpDownCounter<i64>,
    /// The numbers of used and idle connections in `count`.
    pub(crate) reported: [AtomicI64; 2],
    pub(crate) pending: UpDownCounter<i64>,
    pub(crate) wait: DurationSeries,
}

/// A caller waiting for a connection, counted until dropped.
struct PendingAcquire;

impl PendingAcquire {
    fn start() -> Self {
        METRICS.pool.pending.add(1, &[pool_name()]);
        Self
    }
}

impl Drop for PendingAcquire {
    fn drop(&mut self) {
        METRICS.pool.pending.add(-1, &[pool_name()]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn debug_output_omits_the_password() {
        let url: DatabaseUrl = "postgres://role:hunter2@127.0.0.1/shop".parse().unwrap();
        assert!(!format!("{url:?}").contains("hunter2"));
    }
}
