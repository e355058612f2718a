//! Inserting orders, with retries.

use std::time::Duration;

use contracts::{
    Currency, Money, OrderLine,
    consistency::{Committed, Level, ReadConsistency},
    order::OrderStatus,
};
use coordination::settings::Setting;
use order::{
    domain::{NewOrder, OrderDraft},
    store::{Attempt, InsertOutcome, Store},
};
use service::{config::DatabaseConfig, idempotency::IdempotencyClaim};

use crate::env::{TestEnv, quantity, wait_for};

fn order(key: Option<&str>, quantity_ordered: i64) -> NewOrder {
    let unit_price = Money { minor: 255, currency: Currency::GBP };
    let lines = vec![OrderLine { sku: "A".parse().unwrap(), quantity: quantity(quantity_ordered), unit_price }];
    let draft = OrderDraft { customer_id: None, lines, total: unit_price };
    let claim = key.map(|key| IdempotencyClaim { key: key.to_owned(), fingerprint: draft.fingerprint() });
    NewOrder::new(draft, claim, Default::default())
}

async fn store(env: &TestEnv) -> Store {
    let primary = env.variables.get("PLUMBLINE_DATABASE_URL").parse().unwrap();
    let store = Store::new(&DatabaseConfig { primary, replica: None }, 2, &Setting::fixed(Duration::ZERO));
    store.migrate().await.unwrap();
    store
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_does_not_store_orders_twice() {
    let env = TestEnv::new().await;
    let store = store(&env).await;
    let mut writer = store.writer();
    let (before, now) = (
        [pending(order(Some("k"), 1)), pending(order(None, 1))],
        [pending(order(Some("l"), 1)), pending(order(None, 1))],
    );
    let first = writer.insert(&before, Attempt::First, None).await.unwrap();
    assert_eq!(first.value, [InsertOutcome::Inserted, InsertOutcome::Inserted]);
    // Retries the stored orders together with new ones.
    let all: Vec<_> = before.iter().chain(&now).cloned().collect();
    let Committed { value: outcomes, position } = writer.insert(&all, Attempt::Retry, None).await.unwrap();
    let stored = store.order(all[0].0.id, &ReadConsistency::new(Level::Strong, None)).await.unwrap();
    let stored_at = Committed::new(stored.value.unwrap(), stored.freshness.write_position);
    assert_eq!(outcomes[0], InsertOutcome::Duplicate(Box::new(stored_at)));
    assert!(stored.freshness.write_position == first.position && position > first.position, "{first:?} {position}");
    assert_eq!(outcomes[1..], [InsertOutcome::Inserted, InsertOutcome::Inserted, InsertOutcome::Inserted]);
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 4);
    assert_eq!(env.number("SELECT sum(message_count) FROM outbox").await, 4);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_of_equal_keys_in_a_transaction_wins() {
    let env = TestEnv::new().await;
    let store = store(&env).await;
    let orders = [
        pending(order(Some("k"), 1)),
        pending(order(Some("k"), 1)),
        pending(order(Some("k"), 2)),
        pending(order(Some("a"), 1)),
    ];
    let outcomes = store.writer().insert(&orders, Attempt::First, None).await.unwrap().value;
    assert_eq!(
        (&outcomes[0], &outcomes[2], &outcomes[3]),
        (&InsertOutcome::Inserted, &InsertOutcome::KeyReused, &InsertOutcome::Inserted)
    );
    assert!(matches!(&outcomes[1], InsertOutcome::Duplicate(first) if first.value.id == orders[0].0.id));
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn transactions_with_the_same_keys_never_deadlock() {
    let env = TestEnv::new().await;
    let store = store(&env).await;
    let tasks: Vec<_> = (0..8)
        .map(|_| {
            let mut writer = store.writer();
            tokio::spawn(async move {
                for round in 0..10 {
                    let mut orders: Vec<_> =
                        (0..20).map(|n| pending(order(Some(&format!("{round}-{n}")), 1))).collect();
                    // Each transaction inserts its keys in a different order.
                    orders.sort_by_key(|order| order.0.id.bucket(u16::MAX));
                    writer.insert(&orders, Attempt::First, None).await.unwrap();
                }
            })
        })
        .collect();
    for task in tasks {
        task.await.unwrap();
    }
    assert_eq!(env.number("SELECT count(*) FROM orders").await, 200);
    assert_eq!(env.number("SELECT sum(message_count) FROM outbox").await, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn decisions_are_hot_updates() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let mut orders = Vec::new();
    for _ in 0..50 {
        orders.push(order_service.place(&[("A", 1)]).await);
    }
    for order in &orders {
        env.inventory.reserves(order).await;
    }
    for order in &orders {
        order_service.wait_for_status(order.id, OrderStatus::Confirmed).await;
    }
    let updates = "SELECT n_tup_hot_upd FROM pg_stat_user_tables WHERE relname = 'orders' AND n_tup_upd = 50";
    let on_their_page: i64 = wait_for("the statistics", || async {
        sqlx::query_scalar(updates).fetch_optional(&env.database).await.unwrap()
    })
    .await;
    assert!(on_their_page >= 45, "{on_their_page} of 50");
}

/// Like the commit queue, passes orders as part of a larger type.
#[derive(Clone)]
struct PendingOrder(NewOrder);

fn pending(order: NewOrder) -> PendingOrder {
    PendingOrder(order)
}

impl AsRef<NewOrder> for PendingOrder {
    fn as_ref(&self) -> &NewOrder {
        &self.0
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_statement_matches_the_schema() {
    let env = TestEnv::new().await;
    store(&env).await;
    let count = testkit::sql::prepare_all(&env.database, concat!(env!("CARGO_MANIFEST_DIR"), "/src/store")).await;
    assert!(count >= 15, "only {count} statements found");
}
