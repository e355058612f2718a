//! Outages of the lock service: Redis or the coordinators are unavailable.

use contracts::{OrderId, inventory::ReservationStatus};
use reqwest::StatusCode;
use serde_json::Value;

use super::{Instance, LockFixture};
use crate::env::{wait_for, with_reservation};

const FALLBACKS: &str = "plumbline_inventory_locks_fallbacks_total";
const REJECTED: &str = "plumbline_inventory_changes_refused_total";

async fn reserve(instance: &Instance) -> (StatusCode, Value) {
    instance.reserve(OrderId::generate(), &[("A", 1)]).await
}

/// Waits for the decision on an order and returns its status.
async fn decided(fixture: &LockFixture, order: OrderId) -> ReservationStatus {
    let status = wait_for("the order to be decided", async || {
        let status: Option<i16> = sqlx::query_scalar("SELECT status FROM reservations WHERE order_id = $1")
            .bind(order.as_uuid())
            .fetch_optional(&fixture.env.database)
            .await
            .unwrap();
        status
    })
    .await;
    if status == 0 { ReservationStatus::Held } else { ReservationStatus::Rejected }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instances_fall_back_to_row_locks_until_redis_is_available_again() {
    let mut fixture = LockFixture::start("redis-fenced", "1000", &[]).await;
    fixture.env.stock_up(&[("A", 100)]).await;
    let [one, other] = fixture.replace_by_processes(&[]).await;
    for instance in [&one, &other] {
        assert_eq!(reserve(instance).await.0, StatusCode::CREATED);
    }
    fixture.redis.kill().await;
    let order = fixture.env.place(&[("A", 1)]).await;
    let (mine, theirs) = tokio::join!(reserve(&one), reserve(&other));
    assert_eq!((mine.0, theirs.0), (StatusCode::CREATED, StatusCode::CREATED), "{} {}", mine.1, theirs.1);
    assert_eq!(decided(&fixture, order).await, ReservationStatus::Held);
    let (first, second) = (one.metric(FALLBACKS, "").await, other.metric(FALLBACKS, "").await);
    assert!(first >= 1.0 && second >= 1.0, "{first} {second}");

    fixture.redis.restart().await;
    let before = fixture.token("A").await;
    wait_for("the lock service to be available again", async || {
        assert_eq!(reserve(&one).await.0, StatusCode::CREATED);
        (fixture.token("A").await > before).then_some(())
    })
    .await;
    let (available, reserved) = fixture.level("A").await;
    assert_eq!((available + reserved, fixture.held("A").await), (100, reserved));
    fixture.stop_processes([one, other]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_the_fallback_wait_orders_are_decided_after_the_outage() {
    let variables = [("PLUMBLINE_LOCK_WHEN_GONE", "wait"), ("PLUMBLINE_LOCK_PATIENCE_MILLIS", "1000")];
    let mut fixture = LockFixture::start("redis-fenced", "1000", &variables).await;
    fixture.env.stock_up(&[("A", 100)]).await;
    let [one] = fixture.replace_by_processes(&[]).await;
    fixture.redis.kill().await;
    let order = fixture.env.place(&[("A", 1)]).await;
    let request = one.request(reqwest::Method::POST, "/reservations");
    let rejected = with_reservation(request, OrderId::generate(), &[("A", 1)]).send().await.unwrap();
    assert_eq!(rejected.status(), StatusCode::SERVICE_UNAVAILABLE);
    assert!(rejected.headers().contains_key("retry-after"));
    assert_eq!((fixture.level("A").await, one.metric(FALLBACKS, "").await), ((100, 0), 0.0));

    fixture.redis.restart().await;
    assert_eq!(decided(&fixture, order).await, ReservationStatus::Held);
    assert_eq!(reserve(&one).await.0, StatusCode::CREATED);
    assert_eq!((fixture.level("A").await, fixture.held("A").await), ((98, 2), 2));
    fixture.stop_processes([one]).await;
}

/// Other instances may write stock they have read without checking row locks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn there_is_no_fallback_while_other_instances_may_write_without_checks() {
    let mut fixture = LockFixture::start("redis", "1000", &[]).await;
    fixture.env.stock_up(&[("A", 100)]).await;
    let [one] = fixture.replace_by_processes(&[]).await;
    fixture.redis.kill().await;
    let (status, problem) = reserve(&one).await;
    assert_eq!(status, StatusCode::SERVICE_UNAVAILABLE, "{problem}");
    assert!(problem["detail"].as_str().unwrap().contains("row locks are unsafe"), "{problem}");
    assert!(one.metric(REJECTED, "error_type=\"unguarded\"").await >= 1.0);
    assert_eq!(fixture.level("A").await, (100, 0));

    fixture.redis.restart().await;
    wait_for("the lock service to be available again", async || {
        (reserve(&one).await.0 == StatusCode::CREATED).then_some(())
    })
    .await;
    assert_eq!(fixture.level("A").await, (99, 1));
    fixture.stop_processes([one]).await;
}

/// Redis has lost the fencing epoch, and no coordinator is available to start a new one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn instances_fall_back_to_row_locks_if_no_epoch_can_be_started() {
    let coordinators = testkit::private_coordinators(1).await;
    // The fallback starts within this time.
    let timeout = [("PLUMBLINE_LOCK_PATIENCE_MILLIS", "10000")];
    let mut fixture =
        LockFixture::start_with_coordinators(&coordinators.endpoints(), "redis-fenced", "1000", &timeout).await;
    fixture.env.stock_up(&[("A", 100)]).await;
    let [one, other] = fixture.replace_by_processes(&[]).await;
    assert_eq!(reserve(&one).await.0, StatusCode::CREATED);
    coordinators.kill(0).await;
    // No coordinator is needed while Redis has its epoch.
    let before = fixture.token("A").await;
    assert_eq!(reserve(&one).await.0, StatusCode::CREATED);
    assert!(fixture.token("A").await > before);
    assert_eq!(one.metric(FALLBACKS, "").await, 0.0);

    fixture.redis.command("FLUSHALL").await;
    let (mine, theirs) = tokio::join!(reserve(&one), reserve(&other));
    assert_eq!((mine.0, theirs.0), (StatusCode::CREATED, StatusCode::CREATED), "{} {}", mine.1, theirs.1);
    let order = fixture.env.place(&[("A", 1)]).await;
    assert_eq!(decided(&fixture, order).await, ReservationStatus::Held);
    assert!(one.metric(FALLBACKS, "").await >= 1.0);
    assert_eq!((fixture.level("A").await, fixture.held("A").await), ((95, 5), 5));

    coordinators.restart(0).await.unwrap();
    let before = fixture.token("A").await;
    wait_for("the lock service to be available again", async || {
        assert_eq!(reserve(&one).await.0, StatusCode::CREATED);
        (fixture.token("A").await > before).then_some(())
    })
    .await;
    fixture.stop_processes([one, other]).await;
    coordinators.stop().await;
}
