//! Placing orders, also with an `Idempotency-Key`: one order per key, and the original response for retries.

use std::collections::HashSet;

use contracts::{
    event::{OrderCancelled, OrderPlaced},
    order::{Order, OrderStatus},
    rest::Page,
};
use serde_json::{Value, json};

use crate::env::{ServiceProcess, TestClient, TestEnv, order_request, wait_for};

const KEY: (&str, &str) = ("Idempotency-Key", "8e03978e-40d5-43dd-bc93-6894a57f9324");

#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_accepted_stored_and_published() {
    let env = TestEnv::new().await;
    let (order_service, events) = (env.instance().await, env.published_events());
    let response = order_service.post(&order_request(&[("B", 2), ("A", 1), ("B", 3)]), &[]).await;
    let order = response.order(202);
    assert_eq!(response.header("location"), Some(&*format!("/orders/{}", order.id)));
    let expected: Value = json!({
        "id": order.id, "status": "PENDING", "customer_id": "17850",
        "lines": [
            {"sku": "B", "quantity": 5, "unit_price": {"minor": 100, "currency": "GBP"}},
            {"sku": "A", "quantity": 1, "unit_price": {"minor": 255, "currency": "GBP"}},
        ],
        "total": {"minor": 755, "currency": "GBP"},
        "placed_at": order.placed_at, "decided_at": null, "rejection": null,
    });
    assert_eq!(response.json::<Value>(), expected);
    assert_eq!(order_service.get(&format!("/orders/{}", order.id)).await.body, response.body);

    let placed: OrderPlaced = events.wait_for_first(order.id).await;
    assert_eq!((placed.lines, placed.total, placed.placed_at), (order.lines, order.total, order.placed_at));
    assert_eq!(placed.customer_id, order.customer_id);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_needs_no_customer() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    for body in [
        json!({"lines": [{"sku": "A", "quantity": 1}]}),
        json!({"customer_id": null, "lines": [{"sku": "A", "quantity": 1.0}]}),
    ] {
        let order = order_service.post(&body, &[]).await.order(202);
        assert_eq!(order_service.read(order.id).await.customer_id, None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_waits_gets_the_decision() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let (client, lines) = (order_service.client.clone(), order_request(&[("A", 1)]));
    let waiting = tokio::spawn(async move { client.post(&lines, &[("Prefer", "wait=30")]).await });
    env.inventory.reserves(&the_only_order(&env, &order_service).await).await;
    let response = waiting.await.unwrap();
    let order = response.order(200);
    assert_eq!(order.status, OrderStatus::Confirmed);
    assert!(order.decided_at.unwrap() > order.placed_at);
    assert_eq!(response.header("preference-applied"), Some("wait"));
    assert_eq!(order_service.read(order.id).await, order);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wait_that_times_out_returns_the_pending_order() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    for wait in ["wait=0", "wait=1"] {
        let response = order_service.post(&order_request(&[("A", 1)]), &[("Prefer", wait)]).await;
        assert_eq!(response.order(202).status, OrderStatus::Pending);
        assert_eq!(response.header("preference-applied"), None);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_reaches_waiting_requests_at_every_instance() {
    let env = TestEnv::new().await;
    let instances = [env.instance().await, env.instance().await];
    let waiting: Vec<_> = (0..20)
        .map(|n| {
            let client = instances[n % 2].client.clone();
            tokio::spawn(async move { client.post(&order_request(&[("A", 1)]), &[("Prefer", "wait=30")]).await })
        })
        .collect();
    let mut decided = HashSet::new();
    while decided.len() < waiting.len() {
        let page: Page<Order> = instances[0].get("/orders?limit=1000").await.json();
        for order in page.items.iter().filter(|order| decided.insert(order.id)) {
            env.inventory.reserves(order).await;
        }
    }
    for response in waiting {
        assert_eq!(response.await.unwrap().order(200).status, OrderStatus::Confirmed);
    }
}

async fn the_only_order(env: &TestEnv, order_service: &TestClient) -> Order {
    wait_for("an order", || async {
        let page: Page<Order> = order_service.get("/orders").await.json();
        assert!(env.number("SELECT count(*) FROM orders").await <= 1);
        page.items.into_iter().next()
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_identical_requests_to_two_instances_create_one_order() {
    let env = TestEnv::new().await;
    let (instances, events) = ([env.instance().await, env.instance().await], env.published_events());
    let sent: Vec<_> = (0..20)
        .map(|n| {
            let client = instances[n % 2].client.clone();
            tokio::spawn(async move { client.post(&order_request(&[("A", 2), ("B", 1)]), &[KEY]).await })
        })
        .collect();
    let (mut bodies, mut locations) = (HashSet::new(), HashSet::new());
    let mut id = None;
    for response in sent {
        let response = response.await.unwrap();
        id = Some(response.order(202).id);
        locations.insert(response.header("location").unwrap().to_owned());
        bodies.insert(response.body);
    }
    assert_eq!((bodies.len(), locations.len()), (1, 1));
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 1);
    // A later event of the same order shows that the twenty requests published only one.
    let id = id.unwrap();
    instances[0].cancel(id).await.order(200);
    events.wait_for_first::<OrderCancelled>(id).await;
    assert_eq!(events.types(id), ["plumbline.order.placed.v1", "plumbline.order.cancelled.v1"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_gets_the_original_response_in_any_status_of_the_order() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let first = order_service.post(&order_request(&[("A", 1)]), &[KEY]).await;
    let order = first.order(202);
    env.inventory.reserves(&order).await;
    order_service.wait_for_status(order.id, OrderStatus::Confirmed).await;

    let retried = order_service.post(&order_request(&[("A", 1)]), &[KEY]).await;
    assert_eq!((retried.status, retried.header("location")), (first.status, first.header("location")));
    assert_eq!(retried.body, first.body);
    // A request that waits gets the current status.
    let waited = order_service.post(&order_request(&[("A", 1)]), &[KEY, ("Prefer", "wait=5")]).await;
    assert_eq!(waited.order(200), order_service.read(order.id).await);
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_can_wait_for_the_decision() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let order = order_service.post(&order_request(&[("A", 1)]), &[KEY]).await.order(202);
    let client = order_service.client.clone();
    let waiting =
        tokio::spawn(async move { client.post(&order_request(&[("A", 1)]), &[KEY, ("Prefer", "wait=30")]).await });
    env.inventory.rejects(&order).await;
    let response = waiting.await.unwrap().order(200);
    assert_eq!((response.id, response.status), (order.id, OrderStatus::Rejected));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_may_be_formatted_differently() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let first = order_service.post(&json!({"lines": [{"sku": "A", "quantity": 3}]}), &[KEY]).await;
    first.order(202);
    for same in [
        json!({"customer_id": null, "lines": [{"quantity": 3.0, "sku": "A"}]}),
        json!({"lines": [{"sku": "A", "quantity": 1}, {"sku": "A", "quantity": 2}]}),
    ] {
        assert_eq!(order_service.post(&same, &[KEY]).await.body, first.body, "{same}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_reused_for_a_different_request_is_rejected() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let first = order_service.post(&order_request(&[("A", 1)]), &[KEY]).await.order(202);
    for other in [
        order_request(&[("A", 2)]),
        order_request(&[("B", 1)]),
        order_request(&[("A", 1), ("B", 1)]),
        json!({"customer_id": "1", "lines": [{"sku": "A", "quantity": 1}]}),
        json!({"lines": [{"sku": "A", "quantity": 1}]}),
    ] {
        let problem = order_service.post(&other, &[KEY]).await.problem(422);
        assert_eq!(problem.kind, "urn:plumbline:problem:idempotency-key-reused");
    }
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 1);
    assert_eq!(order_service.post(&order_request(&[("A", 1)]), &[KEY]).await.order(202).id, first.id);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_request_does_not_use_its_key() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    order_service.post(&order_request(&[("A", 0)]), &[KEY]).await.problem(400);
    order_service.post(&order_request(&[("A", 1)]), &[KEY]).await.order(202);
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_and_commits_are_counted_in_the_metrics() {
    let env = TestEnv::new().await;
    let process = ServiceProcess::start(&env, None).await;
    let order = process.client.place(&[("A", 1)]).await;
    env.inventory.reserves(&order).await;
    process.client.wait_for_status(order.id, OrderStatus::Confirmed).await;
    let metrics = process.client.metrics().await;
    for metric in [
        "plumbline_order_placed_total 1",
        "plumbline_order_decided_total{plumbline_order_status=\"CONFIRMED\"} 1",
        "plumbline_order_decision_latency_seconds_count 1",
        "plumbline_order_commit_batch_size_count 1",
        "plumbline_order_commit_queue_wait_seconds_count 1",
        "plumbline_order_commit_duration_seconds_count 1",
    ] {
        assert!(metrics.contains(metric), "{metric} not found in:\n{metrics}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_refused_if_its_expected_price_has_changed_unless_it_is_a_retry() {
    let env = TestEnv::new().await;
    let instance = env.instance().await;
    let price = |minor| contracts::Money { minor, currency: contracts::Currency::GBP };
    let at = |minor| serde_json::json!({"lines": [{"sku": "A", "quantity": 1, "expected_unit_price": price(minor)}]});
    let first = instance.post(&at(255), &[("Idempotency-Key", "first")]).await.order(202);

    let (sku, name) = ("A".parse().unwrap(), "A".to_owned());
    env.inventory.publish(&contracts::event::ProductUpserted { sku, name, unit_price: price(300), version: 2 }).await;
    testkit::wait_until("the new price", async || instance.post(&at(300), &[]).await.status == 202).await;

    let refused = instance.post(&at(255), &[("Idempotency-Key", "second")]).await.problem(409);
    assert_eq!(refused.errors[0].detail, "is 2.55 GBP, but the order would be charged 3.00 GBP");
    assert_eq!(instance.post(&at(255), &[("Idempotency-Key", "first")]).await.order(202), first);
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 2);

    let unknown = instance.post(&order_request(&[("NEW", 1)]), &[]).await;
    assert!(unknown.problem(400).detail.contains("retry in a second"));
    assert_eq!(unknown.header("retry-after"), Some("1"));
}
