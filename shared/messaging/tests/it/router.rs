//! Snapshot positions reported by the primary and the replica.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use contracts::consistency::{Level, ReadConsistency};
use futures::future;
use local::servers::{Config, Server, Servers};
use messaging::database::{
    self, DatabaseUrl, ReplicaRouter,
    router::{ReadSnapshot, SnapshotResult},
};
use rand::Rng as _;
use sqlx::PgPool;

/// Each row holds the position of the transaction that wrote it.
const SELECT_ALL: &str = "
    SELECT position, written.xmin AS row_xmin, pg_current_snapshot()::text AS snapshot
      FROM (SELECT) AS one_row LEFT JOIN written ON true";

/// The rows of a result, and its snapshot.
type Observation = (BTreeSet<i64>, ReadSnapshot);

async fn pool(url: &str) -> PgPool {
    let url: DatabaseUrl = url.parse().unwrap();
    database::pool(&url.connect_options("copies"), 20)
}

async fn read_rows(server: &PgPool) -> Result<SnapshotResult<BTreeSet<i64>>, sqlx::Error> {
    let rows = sqlx::query(SELECT_ALL).fetch_all(server).await?;
    let result: SnapshotResult<Vec<(i64,)>> = SnapshotResult::from_rows(&rows)?;
    Ok(result.map(|rows| rows.into_iter().map(|(position,)| position).collect()))
}

/// Writes rows in overlapping transactions and rolls some of them back.
async fn write(primary: PgPool, transactions: u32) {
    for _ in 0..transactions {
        let mut transaction = primary.begin().await.unwrap();
        sqlx::query("INSERT INTO written VALUES (pg_current_xact_id()::text::bigint + 1)")
            .execute(&mut *transaction)
            .await
            .unwrap();
        let (pause, committed) = {
            let mut random = rand::rng();
            (random.random_range(0..30_000), random.random_bool(0.8))
        };
        tokio::time::sleep(Duration::from_micros(pause)).await;
        if committed {
            transaction.commit().await.unwrap();
        } else {
            transaction.rollback().await.unwrap();
        }
    }
}

async fn observe(server: &PgPool, done: &AtomicBool) -> Vec<Observation> {
    let mut observations = Vec::new();
    while !done.load(Ordering::Relaxed) {
        let SnapshotResult { value, snapshot } = read_rows(server).await.unwrap();
        observations.push((value, snapshot));
    }
    observations
}

#[tokio::test(flavor = "multi_thread")]
async fn a_result_includes_every_write_up_to_its_snapshot_position() {
    let servers = testkit::private_replicated_postgres().await;
    let primary = pool(&servers.postgres().create_database("copies", "copies").await.unwrap()).await;
    let replica = pool(&servers.replica().url("copies", "copies")).await;
    sqlx::raw_sql("CREATE TABLE written (position bigint NOT NULL)").execute(&primary).await.unwrap();
    while read_rows(&replica).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }

    let done = AtomicBool::new(false);
    let writing = async {
        future::join_all((0..8).map(|_| tokio::spawn(write(primary.clone(), 60)))).await;
        done.store(true, Ordering::Relaxed);
    };
    let ((), from_primary, from_replica) = tokio::join!(writing, observe(&primary, &done), observe(&replica, &done));
    let all = read_rows(&primary).await.unwrap().value;
    assert!(all.len() > 200 && from_primary.len() > 10 && from_replica.len() > 10, "{}", all.len());
    for (server, observations) in [("primary", from_primary), ("replica", from_replica)] {
        let mut lag = 0;
        for (rows, ReadSnapshot { snapshot_position, write_position }) in observations {
            let missed =
                all.iter().find(|position| position.cast_unsigned() <= snapshot_position && !rows.contains(position));
            assert_eq!(missed, None, "missing at the {server}, whose snapshot position is {snapshot_position}");
            assert_eq!(rows.last().map_or(0, |newest| newest.cast_unsigned()), write_position, "{server}");
            lag += usize::from(write_position > snapshot_position);
        }
        // Because writes overlap, results include writes past the snapshot position.
        assert!(lag > 0, "{server}");
    }
    servers.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn snapshot_positions_exclude_ids_that_could_be_reused_after_a_crash() {
    // Uses a server of its own, because transactions in other databases hold back the snapshot position.
    let servers = Servers::start(Config::test([Server::Postgres]), |_| {}).await.unwrap();
    let primary = pool(&servers.postgres().create_database("copies", "copies").await.unwrap()).await;
    sqlx::raw_sql("CREATE TABLE written (position bigint NOT NULL)").execute(&primary).await.unwrap();
    write(primary.clone(), 10).await;
    // The IDs of these transactions may never reach the disk.
    for _ in 0..10 {
        let mut transaction = primary.begin().await.unwrap();
        sqlx::query("SELECT pg_current_xact_id()").execute(&mut *transaction).await.unwrap();
        transaction.rollback().await.unwrap();
    }
    let (router, strong) = (ReplicaRouter::new(&primary, None), ReadConsistency::new(Level::Strong, None));
    let query = |server: PgPool| async move { read_rows(&server).await };
    let snapshot = read_rows(&primary).await.unwrap().snapshot;
    let freshness = router.read(&strong, query).await.unwrap().freshness;
    assert_eq!(
        (freshness.snapshot_position, freshness.write_position),
        (snapshot.write_position, snapshot.write_position)
    );
    assert!(freshness.snapshot_position < snapshot.snapshot_position, "{snapshot:?}");
    router.record_write(snapshot.write_position + 3);
    assert_eq!(router.read(&strong, query).await.unwrap().freshness.snapshot_position, snapshot.write_position + 3);
    servers.stop().await;
}
