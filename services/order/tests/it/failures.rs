//! Crashes, restarts and database errors: no order is lost, stored twice or failed by another order.

use std::{process::Command, time::Duration};

use contracts::{
    event::{OrderConfirmed, OrderPlaced},
    order::OrderStatus,
};
use reqwest::{Method, StatusCode};
use serde_json::json;
use sqlx::{Connection, Executor, PgConnection};
use tokio::time::{Instant, timeout};

use crate::env::{ServiceProcess, TestEnv, order_request, wait_for};

#[tokio::test(flavor = "multi_thread")]
async fn an_order_survives_a_crash_of_the_relay_before_and_after_sending() {
    for point in ["relay.before-send", "relay.acknowledged"] {
        let env = TestEnv::new().await;
        let events = env.published_events();
        let mut crashing = ServiceProcess::start(&env, Some(point)).await;
        // The response may be lost in the crash; the idempotency key finds the order again.
        let key = [("Idempotency-Key", "k")];
        let request = crashing.client.request(Method::POST, "/orders").json(&order_request(&[("A", 1)]));
        let _ = request.header(key[0].0, key[0].1).send().await;
        crashing.wait_for_exit().await;

        let next = ServiceProcess::start(&env, None).await;
        let order = next.client.post(&order_request(&[("A", 1)]), &key).await.order(202);
        let placed: OrderPlaced = events.wait_for_first(order.id).await;
        assert_eq!(placed.lines, order.lines, "{point}");
        assert_eq!(env.number("SELECT count(*) FROM orders").await, 1, "{point}");
        wait_for("the outbox to be empty", || async {
            (env.number("SELECT count(*) FROM outbox").await == 0).then_some(())
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_survives_a_crash_of_the_consumer_before_and_after_the_commit() {
    for point in ["consumer.before-commit", "consumer.handled"] {
        let env = TestEnv::new().await;
        let events = env.published_events();
        let mut crashing = ServiceProcess::start(&env, Some(point)).await;
        let order = crashing.client.place(&[("A", 1)]).await;
        env.inventory.reserves(&order).await;
        crashing.wait_for_exit().await;
        let decided = env.number("SELECT count(*) FROM orders WHERE status = 1").await;
        assert_eq!(decided, i64::from(point == "consumer.handled"), "{point}");

        let next = ServiceProcess::start(&env, None).await;
        next.client.wait_for_status(order.id, OrderStatus::Confirmed).await;
        events.wait_for_first::<OrderConfirmed>(order.id).await;
        wait_for("the outbox to be empty", || async {
            (env.number("SELECT count(*) FROM outbox").await == 0).then_some(())
        })
        .await;
        assert_eq!(events.of_order::<OrderConfirmed>(order.id).len(), 1, "{point}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_graceful_shutdown_finishes_requests_in_flight() {
    let env = TestEnv::new().await;
    let mut process = ServiceProcess::start(&env, None).await;
    let client = process.client.clone();
    let waiting = tokio::spawn(async move { client.post(&order_request(&[("A", 1)]), &[("Prefer", "wait=30")]).await });
    wait_for("the order", || async { (env.number("SELECT count(*) FROM orders").await == 1).then_some(()) }).await;
    let ended = Command::new("kill").args(["-TERM", &process.id().to_string()]).status().unwrap();
    assert!(ended.success());
    waiting.await.unwrap().order(202);
    let status = process.wait_for_exit().await;
    assert!(status.success(), "{status}");
    assert_eq!(env.number("SELECT count(*) FROM outbox").await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_that_the_database_rejects_does_not_fail_others() {
    let env = TestEnv::new().await;
    // A single commit worker, so that requests share transactions.
    let one = [("PLUMBLINE_COMMITTERS", "1"), ("PLUMBLINE_COMMIT_LINGER_MILLIS", "300")];
    let order_service = env.instance_with(&one).await;
    env.database.execute("ALTER TABLE orders ADD CHECK (customer_id <> 'unlucky')").await.unwrap();
    let sent: Vec<_> = (0..10)
        .map(|n| {
            let client = order_service.client.clone();
            let customer = if n == 4 { "unlucky" } else { "lucky" };
            let body = json!({"customer_id": customer, "lines": [{"sku": "A", "quantity": 1}]});
            tokio::spawn(async move { client.post(&body, &[]).await })
        })
        .collect();
    for (n, response) in sent.into_iter().enumerate() {
        let response = response.await.unwrap();
        if n == 4 {
            let problem = response.problem(500);
            assert!(!problem.detail.contains("check"), "{response}");
        } else {
            response.order(202);
        }
    }
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 9);
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_are_stored_once_despite_repeatedly_lost_connections() {
    let env = TestEnv::new().await;
    // The number of attempts depends on the machine, so the timeout is long.
    let order_service = env.instance_with(&[("PLUMBLINE_COMMIT_PATIENCE_SECONDS", "60")]).await;
    let client = order_service.client.clone();
    let mut placing = tokio::spawn(async move {
        let mut placed = Vec::new();
        for n in 0..150 {
            placed.push(
                client.post(&order_request(&[("A", 1)]), &[("Idempotency-Key", &format!("k{n}"))]).await.order(202).id,
            );
        }
        placed
    });
    let mut admin = PgConnection::connect(env.variables.get("PLUMBLINE_DATABASE_URL")).await.unwrap();
    // Some pauses leave enough time for a transaction on an overloaded machine, so that every order is stored in the
    // end.
    let mut pauses = [10, 30, 100, 500].into_iter().map(Duration::from_millis).cycle();
    let placed = loop {
        let terminate = "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity
             WHERE datname = current_database() AND application_name = 'plumbline-order'";
        let _: i64 = sqlx::query_scalar(terminate).fetch_one(&mut admin).await.unwrap();
        if let Ok(placed) = timeout(pauses.next().unwrap(), &mut placing).await {
            break placed.unwrap();
        }
    };
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 150);
    for id in placed {
        order_service.read(id).await;
    }
    wait_for("the outbox to be empty", || async {
        (env.number("SELECT count(*) FROM outbox").await == 0).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_timeout_is_answered_with_503_and_the_service_recovers() {
    let env = TestEnv::new().await;
    let order_service = env.instance_with(&[("PLUMBLINE_COMMIT_PATIENCE_SECONDS", "1")]).await;
    let mut locked = env.database.begin().await.unwrap();
    locked.execute("LOCK TABLE orders IN ACCESS EXCLUSIVE MODE").await.unwrap();
    let started_at = Instant::now();
    let response = order_service.post(&order_request(&[("A", 1)]), &[]).await;
    response.problem(503);
    assert_eq!(response.header("retry-after"), Some("1"));
    assert!(started_at.elapsed() >= Duration::from_secs(1));
    locked.rollback().await.unwrap();
    let order = order_service.place(&[("A", 1)]).await;
    assert_eq!(order_service.read(order.id).await.id, order.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_beyond_the_queue_capacity_are_rejected_immediately() {
    let env = TestEnv::new().await;
    let small_queue =
        [("PLUMBLINE_COMMITTERS", "1"), ("PLUMBLINE_COMMIT_BATCH_MAX", "1"), ("PLUMBLINE_COMMIT_QUEUE", "3")];
    let order_service = env.instance_with(&small_queue).await;
    let mut locked = env.database.begin().await.unwrap();
    locked.execute("LOCK TABLE orders IN ACCESS EXCLUSIVE MODE").await.unwrap();
    let sent: Vec<_> = (0..20)
        .map(|_| {
            let client = order_service.client.clone();
            tokio::spawn(async move { client.post(&order_request(&[("A", 1)]), &[]).await })
        })
        .collect();
    // At most three orders are queued and one is being written; the others are rejected without waiting for the lock.
    wait_for("the other orders to be rejected", || async {
        (sent.iter().filter(|response| response.is_finished()).count() >= 16).then_some(())
    })
    .await;
    locked.rollback().await.unwrap();
    let mut accepted = 0;
    for response in sent {
        let response = response.await.unwrap();
        match response.status {
            StatusCode::ACCEPTED => accepted += 1,
            _ => assert_eq!((response.problem(503).status, response.header("retry-after")), (503, Some("1"))),
        }
    }
    assert_eq!(env.number("SELECT count(*) FROM orders").await, accepted);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_locks_of_a_paused_instance_are_released() {
    let env = TestEnv::new().await;
    let events = env.published_events();
    let paused = ServiceProcess::start_with(&env, &[("PLUMBLINE_STOP_AT", "consumer.before-commit")]).await;
    let order = paused.client.place(&[("A", 1)]).await;
    events.wait_for_first::<contracts::event::OrderPlaced>(order.id).await;
    // Releases are applied in a transaction, so the instance stops with its buckets, an inbox row and the order locked.
    env.inventory.releases(order.id, contracts::event::ReleaseReason::Expired).await;
    let status = format!("/proc/{}/status", paused.id());
    testkit::wait_until("the instance to stop", async || {
        std::fs::read_to_string(&status).unwrap().contains("(stopped)")
    })
    .await;

    let other = env.instance().await;
    other.wait_for_status(order.id, OrderStatus::Rejected).await;
    let next = other.place(&[("A", 1)]).await;
    events.wait_for_first::<contracts::event::OrderPlaced>(next.id).await;
}
