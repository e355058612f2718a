//! Committed events reach Kafka in order and are then deleted from the outbox.

use std::collections::HashMap;

use contracts::OrderId;
use messaging::{BUCKETS, outbox};
use rdkafka::Message as _;
use telemetry::{
    baggage::Baggage,
    context::{PropagatedContext, TraceContext, TraceState},
};
use testkit::sql::owned_buckets;

use crate::env::{TestEnv, confirmed, header, number, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn an_event_arrives_as_a_cloud_event_with_its_key_and_trace() {
    let env = TestEnv::new().await;
    let order = OrderId::generate();
    let trace: TraceContext = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01".parse().unwrap();
    let mut batch = outbox::OutboxBatch::new("/plumbline/test");
    batch.push(
        order.bucket(BUCKETS),
        &confirmed(order),
        PropagatedContext {
            trace: Some(trace),
            trace_state: TraceState::parse([&b"ot=th:8"[..]]),
            baggage: Baggage::parse([&b"scenario=1;p"[..]]),
        },
    );
    batch.write(&mut env.pool.acquire().await.unwrap()).await.unwrap();
    let relay = env.relay();
    wait_until("the outbox to be empty", async || env.outbox_depth().await == 0).await;
    relay.shutdown().await;

    let messages = env.read_all(&env.orders_topic());
    assert_eq!(messages.len(), 1);
    let message = &messages[0];
    assert_eq!(message.key(), Some(order.to_string().as_bytes()));
    assert_eq!(header(message, "ce_specversion").as_deref(), Some("1.0"));
    assert_eq!(header(message, "ce_type").as_deref(), Some("plumbline.order.confirmed.v1"));
    assert_eq!(header(message, "ce_source").as_deref(), Some("/plumbline/test"));
    assert_eq!(header(message, "content-type").as_deref(), Some("application/json"));
    assert_eq!(header(message, "traceparent").as_deref(), Some(&*trace.to_string()));
    assert_eq!(header(message, "baggage").as_deref(), Some("scenario=1;p"));
    assert_eq!(header(message, "tracestate").as_deref(), Some("ot=th:8"));
    assert!(header(message, "ce_id").is_some() && header(message, "ce_time").is_some());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_within_a_key_survives_lost_connections_and_a_second_relay() {
    const EVENTS: i64 = 40;
    let env = TestEnv::new().await;
    let orders: Vec<OrderId> = (0..50).map(|_| OrderId::generate()).collect();
    let first = env.relay();
    let mut second = None;
    for n in 0..EVENTS {
        env.publish(&orders, n).await;
        first.waker().wake();
        if n == EVENTS / 3 {
            second = Some(env.relay());
        }
        if n == EVENTS / 2 {
            // Closes every other connection, including those of the relays.
            sqlx::query(
                "SELECT pg_terminate_backend(pid) FROM pg_stat_activity
                  WHERE datname = current_database() AND pid <> pg_backend_pid()",
            )
            .execute(&env.pool)
            .await
            .unwrap();
        }
    }
    wait_until("the outbox to be empty", async || env.outbox_depth().await == 0).await;
    first.shutdown().await;
    if let Some(second) = second {
        second.shutdown().await;
    }

    let mut next: HashMap<OrderId, i64> = HashMap::new();
    for message in env.read_all(&env.orders_topic()) {
        let (order, n) = number(message.payload().unwrap());
        let next = next.entry(order).or_default();
        // A frame may be sent twice, but events arrive in order the first time.
        assert!(n <= *next, "event {n} of {order} before event {next}");
        *next = (*next).max(n + 1);
    }
    assert_eq!(next.len(), orders.len());
    assert!(next.values().all(|&next| next == EVENTS), "an event was lost");
}

#[tokio::test(flavor = "multi_thread")]
async fn running_relays_share_the_buckets_and_take_over_those_of_a_stopped_one() {
    let env = TestEnv::new().await;
    let first = env.relay();
    wait_until("one relay to own all buckets", async || owned_buckets(&env.pool).await == [8]).await;
    let second = env.relay();
    wait_until("two relays to own four buckets each", async || owned_buckets(&env.pool).await == [4, 4]).await;
    let third = env.relay();
    wait_until("three relays to own all buckets", async || owned_buckets(&env.pool).await == [2, 3, 3]).await;
    third.shutdown().await;
    first.shutdown().await;
    wait_until("the other relay to own all buckets", async || owned_buckets(&env.pool).await == [8]).await;
    second.shutdown().await;
    wait_until("all buckets to be released", async || owned_buckets(&env.pool).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_statement_matches_the_schema() {
    let env = TestEnv::new().await;
    let count = testkit::sql::prepare_all(&env.pool, concat!(env!("CARGO_MANIFEST_DIR"), "/src")).await;
    assert!(count >= 10, "only {count} statements found");
}
