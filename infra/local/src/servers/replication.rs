//! Streaming replication (PostgreSQL's documentation, chapter 27): its configuration, status and pauses.
//!
//! The primary retains WAL for the replica in a replication slot, so that a replica can catch up after a restart.
//! [`PRIMARY_CONFIG`] limits its size, so that a replica that never returns doesn't fill the disk. If the replica needs
//! older WAL, it is copied again.

use std::{io, net::SocketAddr, path::Path, process::Command, time::Duration};

use serde::{Deserialize, Serialize};
use sqlx::{ConnectOptions, Connection, PgConnection, Row};
use tokio::time::timeout;

use super::endpoints::Postgres;
use crate::{folder, install::SUPERUSER, process::User};

/// The role that the replica connects as.
pub(super) const REPLICATOR: &str = "plumbline_replicator";
/// The replication slot of the replica.
const SLOT: &str = "plumbline_replica";
/// Marks a data directory as that of a replica.
pub(super) const STANDBY_SIGNAL: &str = "standby.signal";

/// Additional configuration of a primary.
pub(super) const PRIMARY_CONFIG: &str = "\
max_slot_wal_keep_size = 2GB
";

/// Timeout for reading the status of either server.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// Positions are bytes in the write-ahead log (`pg_lsn`).
const REPLICA_STATUS: &str = "
    SELECT pg_last_wal_replay_lsn()::text AS lsn, (pg_last_wal_replay_lsn() - '0/0'::pg_lsn)::bigint AS position,
           coalesce(extract(epoch FROM clock_timestamp() - pg_last_xact_replay_timestamp()), 0)::float8 AS lag,
           pg_get_wal_replay_pause_state() <> 'not paused' AS paused,
           EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming') AS streaming";
const PRIMARY_POSITION: &str = "SELECT pg_current_wal_lsn()::text, (pg_current_wal_lsn() - '0/0'::pg_lsn)::bigint";

/// Address and credentials of PostgreSQL's replica.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Replica {
    primary: Postgres,
    #[serde(rename = "own")]
    replica: Postgres,
}

/// Replication lag and positions of the replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ReplicationStatus {
    /// Whether the replica receives WAL.
    pub streaming: bool,
    /// Whether replay is paused.
    pub paused: bool,
    /// The primary's write position (`pg_lsn`), or `None` if the primary is unavailable.
    #[serde(rename = "written")]
    pub primary_position: Option<String>,
    /// The replica's replay position (`pg_lsn`).
    #[serde(rename = "replayed")]
    pub replay_position: String,
    /// Replication lag in bytes, or `None` if the primary is unavailable.
    #[serde(rename = "behind_bytes")]
    pub lag_bytes: Option<u64>,
    /// Time since the commit of the last replayed transaction. Zero if there is no lag in bytes.
    #[serde(rename = "behind")]
    pub lag: Duration,
}

impl Replica {
    pub(super) fn new(primary: Postgres, replica: Postgres) -> Self {
        Self { primary, replica }
    }

    /// Returns the address.
    pub fn address(&self) -> SocketAddr {
        self.replica.address()
    }

    /// Returns the URL of a database. Roles and passwords are those of the primary.
    pub fn url(&self, database: &str, role: &str) -> String {
        self.replica.url(database, role)
    }

    /// Pauses replay until [`resume_replay`](Self::resume_replay) or a restart, and returns when it has stopped. The
    /// replica still receives WAL.
    ///
    /// # Errors
    /// Returns an error if the replica is unavailable.
    pub async fn pause_replay(&self) -> Result<(), sqlx::Error> {
        let mut connection = superuser(&self.replica).await?;
        sqlx::query("SELECT pg_wal_replay_pause()").execute(&mut connection).await?;
        let mut state = String::new();
        while state != "paused" {
            // The replica finishes the current record first. While idle, it checks for a pause only once per second.
            tokio::time::sleep(Duration::from_millis(10)).await;
            state = sqlx::query_scalar("SELECT pg_get_wal_replay_pause_state()").fetch_one(&mut connection).await?;
        }
        connection.close().await
    }

    /// Resumes replay.
    ///
    /// # Errors
    /// Returns an error if the replica is unavailable.
    pub async fn resume_replay(&self) -> Result<(), sqlx::Error> {
        let mut connection = superuser(&self.replica).await?;
        sqlx::query("SELECT pg_wal_replay_resume()").execute(&mut connection).await?;
        connection.close().await
    }

    /// Returns the replication lag and positions.
    ///
    /// # Errors
    /// Returns an error if the replica is unavailable.
    pub async fn replication_status(&self) -> Result<ReplicationStatus, sqlx::Error> {
        // The primary first, so that writes between the two queries don't count as lag.
        let primary_position = timeout(STATUS_TIMEOUT, primary_position(&self.primary)).await.ok().and_then(Result::ok);
        let query = async { sqlx::query(REPLICA_STATUS).fetch_one(&mut superuser(&self.replica).await?).await };
        let row = timeout(STATUS_TIMEOUT, query).await.map_err(|_| sqlx::Error::PoolTimedOut)??;
        let position: i64 = row.try_get("position")?;
        let lag_bytes =
            primary_position.as_ref().map(|(_, primary)| primary.saturating_sub(position).max(0).unsigned_abs());
        let lag = if lag_bytes == Some(0) { 0.0 } else { row.try_get::<f64, _>("lag")?.max(0.0) };
        Ok(ReplicationStatus {
            streaming: row.try_get("streaming")?,
            paused: row.try_get("paused")?,
            primary_position: primary_position.map(|(text, _)| text),
            replay_position: row.try_get("lsn")?,
            lag_bytes,
            lag: Duration::from_secs_f64(lag),
        })
    }
}

async fn primary_position(primary: &Postgres) -> Result<(String, i64), sqlx::Error> {
    sqlx::query_as(PRIMARY_POSITION).fetch_one(&mut superuser(primary).await?).await
}

async fn superuser(server: &Postgres) -> Result<PgConnection, sqlx::Error> {
    server.options(SUPERUSER, "postgres").connect().await
}

/// Returns the additional configuration of a replica of `primary`.
pub(super) fn replica_config(primary: &Postgres) -> String {
    let address = primary.address();
    format!(
        "\
primary_conninfo = 'host={host} port={port} user={REPLICATOR} password={password} application_name=replica'
primary_slot_name = '{SLOT}'
hot_standby = on
# No hot_standby_feedback: the slot of a stopped replica would prevent all vacuuming on the primary. Queries that
# conflict with the replay are cancelled instead, and the services repeat them on the primary.
max_standby_streaming_delay = 1s
wal_receiver_status_interval = 1s
# Reconnect quickly after a restart of the primary.
wal_retrieve_retry_interval = 100ms
",
        host = address.ip(),
        port = address.port(),
        password = primary.password(REPLICATOR),
    )
}

/// Whether the replication slot still retains all WAL the replica needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum SlotState {
    Complete,
    /// WAL is missing, or the slot was just created.
    Lost,
}

/// Creates the replication slot if it is missing or invalid, and returns its previous state.
pub(super) async fn ensure_slot(primary: &Postgres) -> sqlx::Result<SlotState> {
    let mut connection = primary.connect_quietly().await?;
    primary.ensure_role(&mut connection, REPLICATOR, "REPLICATION").await?;
    let status = "SELECT wal_status FROM pg_replication_slots WHERE slot_name = $1";
    let status: Option<Option<String>> = sqlx::query_scalar(status).bind(SLOT).fetch_optional(&mut connection).await?;
    let state = match status.flatten().as_deref() {
        Some("reserved" | "extended" | "unreserved") => SlotState::Complete,
        _ => {
            drop_slot(&mut connection).await?;
            sqlx::query("SELECT pg_create_physical_replication_slot($1, true)")
                .bind(SLOT)
                .execute(&mut connection)
                .await?;
            SlotState::Lost
        }
    };
    connection.close().await?;
    Ok(state)
}

async fn drop_slot(connection: &mut PgConnection) -> sqlx::Result<()> {
    let statement =
        "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1 AND NOT active";
    sqlx::query(statement).bind(SLOT).execute(connection).await?;
    Ok(())
}

/// Copies a running primary. An immediate checkpoint saves most of the time.
pub(super) fn base_backup(programs: &Path, primary: &Postgres, to: &Path, user: Option<User>) -> io::Result<()> {
    let address = primary.address();
    let mut command = Command::new(programs.join("pg_basebackup"));
    command.args(["--checkpoint=fast", "--wal-method=stream", "--no-sync", "--no-password", "--slot", SLOT]);
    command.args(["--host", &address.ip().to_string(), "--port", &address.port().to_string()]);
    command.args(["--username", REPLICATOR, "--pgdata"]).arg(to).current_dir("/");
    // Arguments are visible to all processes.
    command.env("PGPASSWORD", primary.password(REPLICATOR));
    folder::run_command(command, user, "").map(drop)
}

impl Postgres {
    /// Drops the replication slot, so that no WAL is retained for a removed replica.
    pub(super) async fn drop_slot(&self) -> sqlx::Result<()> {
        let mut connection = self.connect_quietly().await?;
        drop_slot(&mut connection).await?;
        connection.close().await
    }
}
