//! Ownership of outbox buckets by this instance, through session-level advisory locks. They are released when their
//! connection ends.

use std::{collections::BTreeSet, time::Duration};

use sqlx::{Connection, PgConnection, postgres::PgConnectOptions};
use tokio::{sync::watch, task::JoinHandle, time::sleep};
use tokio_util::sync::CancellationToken;

use crate::{BUCKETS, database::with_timeout, metric_definitions::METRICS};

/// Interval between polls of the bucket locks.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// First keys of the two-key advisory locks: for buckets, and for running relays (each with the PID of its backend).
const BUCKET_LOCK: i32 = 0x504C_0001;
const RELAY_LOCK: i32 = 0x504C_0002;

/// Makes the server release the buckets of a paused process. PostgreSQL has the setting since version 14.
const SET_IDLE_TIMEOUT: &str =
    "SELECT set_config(name, '5s', false) FROM pg_settings WHERE name = 'idle_session_timeout'";
const REGISTER: &str = "SELECT pg_advisory_lock($1, pg_backend_pid())";
const TRY_LOCK: &str = "SELECT pg_try_advisory_lock($1, $2)";
const UNLOCK: &str = "SELECT pg_advisory_unlock($1, $2)";
const COUNT_RELAYS: &str = "
    SELECT count(*) FROM pg_locks
     WHERE locktype = 'advisory' AND granted AND objsubid = 2 AND classid::bigint = $1
       AND database = (SELECT oid FROM pg_database WHERE datname = current_database())";

type Buckets = BTreeSet<u16>;

/// A watch on the buckets this instance owns.
pub(super) type OwnedBuckets = watch::Receiver<Buckets>;

/// Starts competing for buckets, and releases all when `stopped` is cancelled.
pub(super) fn start(database: PgConnectOptions, stopped: CancellationToken) -> (OwnedBuckets, JoinHandle<()>) {
    let (sender, receiver) = watch::channel(Buckets::new());
    let task = tokio::spawn(async move {
        while !stopped.is_cancelled() {
            let result = compete(&database, &sender, &stopped).await;
            publish(&sender, Buckets::new());
            if let Err(error) = result {
                tracing::warn!(%error, "database connection lost, outbox buckets released");
            }
            stopped.run_until_cancelled(sleep(POLL_INTERVAL)).await;
        }
    });
    (receiver, task)
}

/// Keeps an even share of the buckets, until the connection fails or the relay is stopped.
async fn compete(
    database: &PgConnectOptions,
    sender: &watch::Sender<Buckets>,
    stopped: &CancellationToken,
) -> Result<(), sqlx::Error> {
    let mut connection = with_timeout(PgConnection::connect_with(database)).await?;
    with_timeout(sqlx::query(SET_IDLE_TIMEOUT).execute(&mut connection)).await?;
    with_timeout(sqlx::query(REGISTER).bind(RELAY_LOCK).execute(&mut connection)).await?;
    let mut owned = Buckets::new();
    while !stopped.is_cancelled() {
        let relays: i64 =
            with_timeout(sqlx::query_scalar(COUNT_RELAYS).bind(RELAY_LOCK).fetch_one(&mut connection)).await?;
        // Rounded up, so that every bucket has an owner.
        let share = usize::from(BUCKETS).div_ceil(relays.max(1) as usize);
        while owned.len() > share
            && let Some(bucket) = owned.pop_last()
        {
            // Stop relaying the bucket before releasing its lock. Messages already sent can still arrive, and the new
            // owner may send them again, which is harmless.
            publish(sender, owned.clone());
            with_timeout(sqlx::query(UNLOCK).bind(BUCKET_LOCK).bind(i32::from(bucket)).execute(&mut connection))
                .await?;
        }
        for bucket in 0..BUCKETS {
            if owned.len() < share && !owned.contains(&bucket) && try_lock(&mut connection, bucket).await? {
                owned.insert(bucket);
            }
        }
        publish(sender, owned.clone());
        stopped.run_until_cancelled(sleep(POLL_INTERVAL)).await;
    }
    connection.close().await
}

async fn try_lock(connection: &mut PgConnection, bucket: u16) -> Result<bool, sqlx::Error> {
    with_timeout(sqlx::query_scalar(TRY_LOCK).bind(BUCKET_LOCK).bind(i32::from(bucket)).fetch_one(connection)).await
}

fn publish(sender: &watch::Sender<Buckets>, owned: Buckets) {
    sender.send_if_modified(|current| {
        METRICS.owned_buckets.add(owned.len() as i64 - current.len() as i64, &[]);
        let changed = *current != owned;
        *current = owned;
        changed
    });
}
