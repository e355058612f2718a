//! A lock owner is paused until its lock has expired, or until Redis has lost its data. Another instance acquires the
//! lock, then the first is resumed.

use contracts::OrderId;
use reqwest::StatusCode;

use super::{Instance, LockFixture};
use crate::env::wait_for;

/// One instance is paused right before it sells 6 of 10 units. Another sells all 10, then the first is resumed.
/// Returns the statuses of both requests, the paused one first.
async fn sell_while_stopped(fixture: &LockFixture, stopping: &Instance) -> (StatusCode, StatusCode) {
    fixture.env.stock_up(&[("A", 10)]).await;
    let [slow, quick] = [0, 1].map(|_| OrderId::generate());
    let (slow, quick) = tokio::join!(stopping.reserve(slow, &[("A", 6)]), async {
        stopping.wait_until_stopped().await;
        let sold = fixture.env.reserve(quick, &[("A", 10)]).await;
        stopping.resume();
        sold
    });
    (slow.0, quick.0)
}

/// Checks that both instances sell, and that the resumed one overwrites the stock level.
async fn assert_sold_twice(strategy: &str) {
    let fixture = LockFixture::start(strategy, "500", &[]).await;
    let stopping = fixture.start_stopping_instance().await;
    assert_eq!(sell_while_stopped(&fixture, &stopping).await, (StatusCode::CREATED, StatusCode::CREATED));
    assert_eq!(fixture.held("A").await, 16, "of 10");
    assert_eq!(fixture.level("A").await, (4, 6));
    drop(stopping);
    fixture.env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_fencing_tokens_a_resumed_owner_oversells() {
    assert_sold_twice("redis").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_locks_two_instances_oversell() {
    assert_sold_twice("none").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_fencing_tokens_a_resumed_owner_is_rejected() {
    let fixture = LockFixture::start("redis-fenced", "500", &[]).await;
    let stopping = fixture.start_stopping_instance().await;
    assert_eq!(sell_while_stopped(&fixture, &stopping).await, (StatusCode::CONFLICT, StatusCode::CREATED));
    assert_eq!((fixture.held("A").await, fixture.level("A").await), (10, (0, 10)));
    let rejected = stopping.metric("plumbline_inventory_changes_refused_total", "error_type=\"overtaken\"").await;
    assert_eq!(rejected, 1.0);
    drop(stopping);
    fixture.env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_strategy_coordination_a_resumed_owner_is_rejected() {
    let fixture = LockFixture::start("coordination", "1000", &[]).await;
    let stopping = fixture.start_stopping_instance().await;
    assert_eq!(sell_while_stopped(&fixture, &stopping).await, (StatusCode::CONFLICT, StatusCode::CREATED));
    assert_eq!((fixture.held("A").await, fixture.level("A").await), (10, (0, 10)));
    drop(stopping);
    fixture.env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_row_locks_the_other_instance_waits() {
    let fixture = LockFixture::start("database", "500", &[]).await;
    let stopping = fixture.start_stopping_instance().await;
    fixture.env.stock_up(&[("A", 10)]).await;
    let [slow, quick] = [0, 1].map(|_| OrderId::generate());
    let (slow, quick, ()) = tokio::join!(
        stopping.reserve(slow, &[("A", 6)]),
        async {
            stopping.wait_until_stopped().await;
            fixture.env.reserve(quick, &[("A", 10)]).await
        },
        async {
            wait_for("the other instance to wait for the row", async || is_waiting(&fixture).await.then_some(())).await;
            stopping.resume();
        }
    );
    assert_eq!(slow.0, StatusCode::CREATED, "{}", slow.1);
    assert_eq!(quick.0, StatusCode::CONFLICT, "{}", quick.1);
    assert_eq!(quick.1["lacking"], serde_json::json!([{"sku": "A", "requested": 10, "available": 4}]));
    assert_eq!((fixture.held("A").await, fixture.level("A").await), (6, (4, 6)));
    drop(stopping);
    fixture.env.end().await;
}

async fn is_waiting(fixture: &LockFixture) -> bool {
    let waiting = "SELECT count(*) > 0 FROM pg_stat_activity
        WHERE datname = current_database() AND wait_event_type = 'Lock' AND query LIKE '%FROM stock %FOR UPDATE%'";
    sqlx::query_scalar(waiting).fetch_one(&fixture.env.database).await.unwrap()
}

/// One instance is paused right before it sells 6 of 10 units, and Redis loses its data. `before` runs before the lock
/// is acquired, `lose_data` while it is held. Another instance sells all 10, then the first is resumed, and both
/// continue to sell.
async fn check_data_loss(before: impl AsyncFnOnce(&LockFixture), lose_data: impl AsyncFnOnce(&LockFixture)) {
    let fixture = LockFixture::start("redis-fenced", "60000", &[]).await;
    let stopping = fixture.start_stopping_instance().await;
    fixture.env.stock_up(&[("A", 10), ("B", 100)]).await;
    let reserve = async |lines: &[(&str, i64)]| fixture.env.reserve(OrderId::generate(), lines).await;
    assert_eq!(reserve(&[("B", 1)]).await.0, StatusCode::CREATED);
    before(&fixture).await;
    assert_eq!(reserve(&[("B", 1)]).await.0, StatusCode::CREATED);
    let last = fixture.token("B").await;
    let (slow, first) = tokio::join!(stopping.reserve(OrderId::generate(), &[("A", 6)]), async {
        stopping.wait_until_stopped().await;
        lose_data(&fixture).await;
        let (status, sold) = reserve(&[("A", 10)]).await;
        assert_eq!(status, StatusCode::CREATED, "{sold}");
        let first = fixture.token("A").await;
        stopping.resume();
        first
    });
    assert_eq!(slow.0, StatusCode::CONFLICT, "{}", slow.1);
    assert_eq!((fixture.held("A").await, fixture.level("A").await), (10, (0, 10)));
    assert!(last < first, "{last} before the data loss, {first} after it");
    assert!(stopping.metric("plumbline_inventory_changes_refused_total", "error_type=\"overtaken\"").await >= 1.0);

    let mut greatest = first;
    for round in 0..6 {
        let id = OrderId::generate();
        let lines = [("B", 1)];
        let sold =
            if round % 2 == 0 { stopping.reserve(id, &lines).await } else { fixture.env.reserve(id, &lines).await };
        assert_eq!(sold.0, StatusCode::CREATED, "{}", sold.1);
        let token = fixture.token("B").await;
        assert!(greatest < token, "{greatest}, then {token}");
        greatest = token;
    }
    assert_eq!((fixture.held("B").await, fixture.level("B").await), (8, (92, 8)));
    drop(stopping);
    fixture.env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_is_killed_and_restarted_without_data() {
    check_data_loss(
        async |_| {},
        async |fixture| {
            fixture.redis.kill().await;
            fixture.redis.restart().await;
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_is_restored_from_an_older_dump() {
    check_data_loss(
        async |fixture| {
            fixture.redis.command("SAVE").await;
        },
        async |fixture| {
            fixture.redis.kill().await;
            fixture.redis.restart().await;
            assert_ne!(fixture.redis.command("DBSIZE").await, ":0", "the older data is restored");
        },
    )
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn redis_is_flushed() {
    check_data_loss(
        async |_| {},
        async |fixture| {
            fixture.redis.command("FLUSHALL").await;
        },
    )
    .await;
}

/// The replica stopped replicating before the lock was acquired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stale_replica_is_promoted() {
    let replica = testkit::private_redis().await;
    check_data_loss(
        async |fixture| {
            replica.replicate_from(&fixture.redis).await;
            replica.promote().await;
        },
        async |fixture| {
            fixture.redis.replicate_from(&replica).await;
            fixture.redis.promote().await;
        },
    )
    .await;
}
