//! Order events: reservations, duplicates, cancellations and dead letters.

use contracts::{
    OrderId,
    event::{Event, OrderPlaced, ReleaseReason, StockRejected, StockReleased, StockReserved, Topic},
    inventory::ReservationStatus::{Confirmed, Held, Rejected, Released},
};
use messaging::BUCKETS;
use serde::{Deserialize, Serialize, Serializer, ser::SerializeMap};
use serde_json::json;

use crate::env::{TestEnv, cancelled, confirmed, placed, push, stock_lines, wait_for};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_is_reserved_completely_or_not_at_all() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 10), ("B 1", 1)]).await;
    let order = env.place(&[("A", 3), ("B 1", 1)]).await;
    let reservation = env.wait_for_status(order, Held).await;
    assert_eq!(reservation.lines, stock_lines(&[("A", 3), ("B 1", 1)]));
    assert_eq!((env.level("A").await, env.level("B%201").await), ((7, 3), (0, 1)));

    let greedy = env.place(&[("A", 1), ("B 1", 1), ("NONE", 2), ("A", 7)]).await;
    let reservation = env.wait_for_status(greedy, Rejected).await;
    assert_eq!(reservation.lines, stock_lines(&[("A", 8), ("B 1", 1), ("NONE", 2)]));
    assert_eq!((env.level("A").await, env.level("B%201").await), ((7, 3), (0, 1)));

    assert_eq!(env.wait_for_events(order, 1).await, ["reserved"]);
    assert_eq!(env.wait_for_events(greedy, 1).await, ["rejected"]);
    let reserved: StockReserved = env.events_of(order)[0].decode().unwrap();
    assert_eq!(reserved.lines, stock_lines(&[("A", 3), ("B 1", 1)]));
    let hops = reserved.hops;
    assert!(hops.published_at <= hops.received_at && hops.received_at <= hops.decided_at, "{hops:?}");
    let rejected: StockRejected = env.events_of(greedy)[0].decode().unwrap();
    let shortages: Vec<_> = rejected
        .lacking
        .iter()
        .map(|shortage| (shortage.sku.as_str(), shortage.requested.get(), shortage.available))
        .collect();
    assert_eq!(shortages, [("A", 8, 7), ("B 1", 1, 0), ("NONE", 2, 0)]);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn duplicate_events_have_no_effect() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 100)]).await;
    let lines = [("A", 2)];
    let orders: Vec<OrderId> = (0..6).map(|_| OrderId::generate()).collect();
    let push_all = |batch: &mut messaging::outbox::OutboxBatch| {
        for (n, order) in orders.iter().enumerate() {
            push(batch, &placed(*order, &lines));
            if n % 3 > 0 {
                push(batch, &confirmed(*order, &lines));
            }
            if n % 3 > 1 {
                push(batch, &cancelled(*order));
            }
        }
    };
    // Sends the whole frame again, like a relay that crashed between Kafka's acknowledgement and the deletion.
    env.publish(push_all).await;
    env.wait_until_idle().await;
    env.publish(push_all).await;
    env.publish(push_all).await;
    env.wait_until_idle().await;
    for (n, order) in orders.iter().enumerate() {
        let (status, events) = match n % 3 {
            0 => (Held, vec!["reserved"]),
            1 => (Confirmed, vec!["reserved"]),
            _ => (Released, vec!["reserved", "released"]),
        };
        assert_eq!(env.reservation(*order).await.unwrap().status, status);
        assert_eq!(env.wait_for_events(*order, 1).await, events);
    }
    assert_eq!(env.level("A").await, (92, 8));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancelling_an_order_releases_its_reservation() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 5)]).await;
    let lines = [("A", 5)];
    let held = env.place(&lines).await;
    env.wait_for_status(held, Held).await;
    let rejected = env.place(&[("A", 1)]).await;
    env.wait_for_status(rejected, Rejected).await;
    env.publish(|batch| push(batch, &cancelled(held))).await;
    let released = env.wait_for_status(held, Released).await;
    assert!(released.released_at.unwrap() >= released.decided_at);
    assert_eq!(env.level("A").await, (5, 0));

    let second = env.place(&lines).await;
    env.wait_for_status(second, Held).await;
    env.publish(|batch| push(batch, &confirmed(second, &lines))).await;
    env.wait_for_status(second, Confirmed).await;
    assert_eq!(env.level("A").await, (0, 5));
    env.publish(|batch| {
        push(batch, &cancelled(second));
        push(batch, &cancelled(rejected));
        push(batch, &confirmed(held, &lines));
        push(batch, &cancelled(OrderId::generate()));
    })
    .await;
    env.wait_for_status(second, Released).await;
    env.wait_until_idle().await;
    assert_eq!(env.level("A").await, (5, 0));
    assert_eq!(env.reservation(rejected).await.unwrap().status, Rejected);
    assert_eq!(env.reservation(held).await.unwrap().status, Released);

    assert_eq!(env.wait_for_events(second, 2).await, ["reserved", "released"]);
    assert_eq!(env.wait_for_events(rejected, 1).await, ["rejected"]);
    let released: StockReleased = env.events_of(second)[1].decode().unwrap();
    assert_eq!(released.reason, ReleaseReason::Cancelled);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_placed_and_cancelled_in_one_batch_does_not_change_stock() {
    let env = TestEnv::start_with(&[("PLUMBLINE_CONSUMER_BATCH_WAIT_MILLIS", "300")]).await;
    env.stock_up(&[("A", 5)]).await;
    let before = env.stock_of("A").await;
    let order = OrderId::generate();
    env.publish(|batch| {
        push(batch, &placed(order, &[("A", 5)]));
        push(batch, &cancelled(order));
    })
    .await;
    let reservation = env.wait_for_status(order, Released).await;
    assert_eq!(reservation.released_at, Some(reservation.decided_at));
    assert_eq!(env.wait_for_events(order, 2).await, ["reserved", "released"]);
    assert_eq!(env.stock_of("A").await, before);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn orders_for_sold_out_products_do_not_write_stock_rows() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 3), ("B", 10)]).await;
    let first = env.place(&[("A", 3)]).await;
    env.wait_for_status(first, Held).await;
    let before = env.stock_of("A").await;
    let version_of_row = "SELECT ctid::text FROM stock WHERE sku = 'A'";
    let row: String = sqlx::query_scalar(version_of_row).fetch_one(&env.database).await.unwrap();
    let late: Vec<OrderId> = (0..200).map(|_| OrderId::generate()).collect();
    env.publish(|batch| late.iter().for_each(|order| push(batch, &placed(*order, &[("A", 1), ("B", 1)])))).await;
    for order in &late {
        env.wait_for_status(*order, Rejected).await;
    }
    assert_eq!(env.stock_of("A").await, before);
    assert_eq!(sqlx::query_scalar::<_, String>(version_of_row).fetch_one(&env.database).await.unwrap(), row);
    assert_eq!(env.level("B").await, (10, 0));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_thousand_orders_for_one_product_need_few_updates_of_its_row() {
    let env = TestEnv::start_with(&[("PLUMBLINE_CONSUMER_BATCH_WAIT_MILLIS", "200")]).await;
    env.stock_up(&[("A", 1_500)]).await;
    let orders: Vec<OrderId> = (0..2_000).map(|_| OrderId::generate()).collect();
    env.publish(|batch| orders.iter().for_each(|order| push(batch, &placed(*order, &[("A", 1)])))).await;
    env.wait_until_idle().await;
    let stock = env.stock_of("A").await;
    assert_eq!((stock.available, stock.reserved), (0, 1_500));
    assert!(stock.version <= 30, "{} updates", stock.version);
    let counted = "SELECT count(*) FROM reservations WHERE status = $1 AND lines @> '[{\"sku\": \"A\"}]'";
    let count =
        async |status: i16| -> i64 { sqlx::query_scalar(counted).bind(status).fetch_one(&env.database).await.unwrap() };
    assert_eq!((count(0).await, count(2).await), (1_500, 500));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_messages_become_dead_letters_and_events_of_an_unknown_type_are_skipped() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 10)]).await;
    keep_frames(&env).await;
    let (before, after) = (OrderId::generate(), OrderId::generate());
    let placed_with = |change: &dyn Fn(&mut serde_json::Value)| {
        let mut value = serde_json::to_value(placed(OrderId::generate(), &[("A", 1)])).unwrap();
        change(&mut value);
        AnyJson(value)
    };
    env.publish(|batch| {
        push(batch, &placed(before, &[("A", 1)]));
        batch.push(before.bucket(BUCKETS), &InvalidJson, None);
        batch.push(before.bucket(BUCKETS), &UnknownType, None);
        batch.push(before.bucket(BUCKETS), &AnyJson(json!(17)), None);
        batch.push(before.bucket(BUCKETS), &placed_with(&|order| order["lines"][0]["quantity"] = json!(0)), None);
        batch.push(before.bucket(BUCKETS), &placed_with(&|order| order["lines"][0]["sku"] = json!("a/b")), None);
        batch.push(before.bucket(BUCKETS), &placed_with(&|order| order["lines"] = json!([])), None);
        push(batch, &placed(after, &[("A", 1)]));
    })
    .await;
    for order in [before, after] {
        env.wait_for_status(order, Held).await;
    }
    wait_for("five dead letters", async || Some(()).filter(|()| env.dead_letters(Topic::Orders) == 5)).await;
    for reason in [
        "invalid payload for plumbline.order.placed.v1: expected `:`",
        "invalid payload for plumbline.order.placed.v1: invalid type: integer `17`",
        "must be an integer from 1 to 1000000",
        "must contain only A-Z, a-z, 0-9, space, '_', '.' and '-'; found '/'",
        "the order has no lines",
    ] {
        assert!(was_written(&env, reason).await, "{reason}");
    }
    env.wait_until_idle().await;
    assert_eq!(env.level("A").await, (8, 2));
    assert_eq!(env.dead_letters(Topic::Orders), 5);
    env.end().await;
}

/// Any JSON value as the body of an `OrderPlaced` event.
#[derive(Serialize, Deserialize)]
#[serde(transparent)]
struct AnyJson(serde_json::Value);

impl Event for AnyJson {
    const TYPE: &'static str = OrderPlaced::TYPE;
    const TOPIC: Topic = Topic::Orders;

    fn key(&self) -> String {
        "claimed".to_owned()
    }
}

/// An unknown event type.
#[derive(Serialize, Deserialize)]
struct UnknownType;

impl Event for UnknownType {
    const TYPE: &'static str = "plumbline.order.exploded.v1";
    const TOPIC: Topic = Topic::Orders;

    fn key(&self) -> String {
        "exploded".to_owned()
    }
}

/// Invalid JSON: an object with keys but no values.
#[derive(Deserialize)]
struct InvalidJson;

impl Serialize for InvalidJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_key("order_id")?;
        map.serialize_key("lines")?;
        map.end()
    }
}

impl Event for InvalidJson {
    const TYPE: &'static str = OrderPlaced::TYPE;
    const TOPIC: Topic = Topic::Orders;

    fn key(&self) -> String {
        "garbled".to_owned()
    }
}

/// Copies every outbox frame, because the relay deletes them.
async fn keep_frames(env: &TestEnv) {
    let keep = "CREATE TABLE written (messages bytea);
        CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS
            'BEGIN INSERT INTO written VALUES (NEW.messages); RETURN NEW; END';
        CREATE TRIGGER keep AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION keep()";
    sqlx::raw_sql(keep).execute(&env.database).await.unwrap();
}

/// Returns whether a frame with a dead letter contains `text`.
async fn was_written(env: &TestEnv, text: &str) -> bool {
    let held = "SELECT count(*) FROM written WHERE position($1::bytea IN messages) > 0
        AND position('plumbline-reason'::bytea IN messages) > 0";
    let count: i64 = sqlx::query_scalar(held).bind(text.as_bytes()).fetch_one(&env.database).await.unwrap();
    count > 0
}

/// After a rebalance, the previous owner of a partition may still commit a part of its batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancellation_returns_stock_that_another_consumer_reserved_meanwhile() {
    const IS_BLOCKED: &str =
        "SELECT count(*) > 0 FROM pg_locks WHERE NOT granted AND pg_backend_pid() = ANY(pg_blocking_pids(pid))";
    const RESERVE: &str = "
        WITH taken AS (UPDATE stock SET available = available - 2, reserved = reserved + 2, version = version + 1)
        INSERT INTO reservations (order_id, status, lines, lacking, decided_at, direct)
        SELECT $1, status, lines, lacking, decided_at, direct FROM reservations";
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 5)]).await;
    let (order, lines) = (OrderId::generate(), [("A", 2)]);
    env.wait_for_status(env.place(&lines).await, Held).await;

    let mut other = env.database.begin().await.unwrap();
    sqlx::query("SELECT FROM inbox_position FOR UPDATE").execute(&mut *other).await.unwrap();
    env.publish(|batch| {
        push(batch, &placed(order, &lines));
        push(batch, &cancelled(order));
    })
    .await;
    testkit::wait_until("the consumer to wait for the inbox", async || {
        sqlx::query_scalar::<_, bool>(IS_BLOCKED).fetch_one(&mut *other).await.unwrap()
    })
    .await;
    sqlx::query(RESERVE).bind(order.as_uuid()).execute(&mut *other).await.unwrap();
    other.commit().await.unwrap();

    env.wait_for_status(order, Released).await;
    assert_eq!(env.level("A").await, (3, 2));
    env.end().await;
}
