//! Live changes of the lock strategy while two instances sell one product.

use std::sync::atomic::{AtomicI64, Ordering};

use contracts::OrderId;
use coordination::{Name, settings::Control};
use futures::future::join_all;
use reqwest::{Method, StatusCode};
use serde_json::json;

use super::{Instance, LockFixture};
use crate::env::{placed, push, send, wait_for};

const STRATEGY: Name = Name::literal("inventory.locks.strategy");
/// Quantity added to the stock before each change.
const DELIVERY: i64 = 60;
/// How much of it is ordered by events.
const ORDERED: i64 = 20;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn exactly_the_available_stock_is_sold_across_changes_of_safe_strategies() {
    let quick = [("PLUMBLINE_LOCK_PATIENCE_MILLIS", "5000")];
    let mut fixture = LockFixture::start("redis-fenced", "3000", &quick).await;
    fixture.env.stock_up(&[("A", 0)]).await;
    let instances: [Instance; 2] = fixture.replace_by_processes(&[]).await;
    let control = Control::new(&fixture.cluster);
    let strategies = ["redis-fenced", "database", "coordination", "redis-fenced", "coordination", "database"];
    for (round, strategy) in strategies.into_iter().enumerate() {
        // Both instances continue to sell during the change.
        let ((), sold) = tokio::join!(
            async {
                wait_for("the setting to be changed", async || {
                    control.set(&STRATEGY, Some(strategy), "a test").await.is_ok().then_some(())
                })
                .await;
            },
            sell(&fixture, &instances)
        );
        wait_for("both instances to use the strategy", async || {
            let label = format!("plumbline_lock_strategy=\"{strategy}\"");
            let mut all = true;
            for instance in &instances {
                instance.reserve(OrderId::generate(), &[("A", 1)]).await;
                all &= instance.metric("plumbline_locks_wait_seconds_count", &label).await > 0.0;
            }
            all.then_some(())
        })
        .await;
        let all = DELIVERY * (round as i64 + 1);
        assert_eq!(
            (fixture.level("A").await, fixture.held("A").await),
            ((0, all), all),
            "{sold} by requests, {strategy}"
        );
    }
    fixture.stop_processes(instances).await;
}

/// Adds stock and sells it until nothing is left. Returns the quantity sold by requests.
async fn sell(fixture: &LockFixture, instances: &[Instance; 2]) -> i64 {
    deliver(&instances[0]).await;
    let orders: Vec<OrderId> = (0..ORDERED).map(|_| OrderId::generate()).collect();
    fixture.env.publish(|batch| orders.iter().for_each(|order| push(batch, &placed(*order, &[("A", 1)])))).await;
    let sold = AtomicI64::new(0);
    let customer = async |n: usize| while customer(&instances[n % 2], &sold).await {};
    join_all((0..6).map(customer)).await;
    wait_for("all orders to be decided", async || {
        let decided: i64 = sqlx::query_scalar("SELECT count(*) FROM reservations WHERE order_id = ANY($1)")
            .bind(orders.iter().map(|order| order.as_uuid()).collect::<Vec<_>>())
            .fetch_one(&fixture.env.database)
            .await
            .unwrap();
        (decided == ORDERED).then_some(())
    })
    .await;
    sold.into_inner()
}

async fn deliver(instance: &Instance) {
    wait_for("the adjustment to succeed", async || {
        let adjusting = instance.request(Method::POST, "/stock/A/adjustments");
        let adjusting = adjusting.json(&json!({"delta": DELIVERY, "reason": "delivery"}));
        let (status, problem) = send(adjusting).await;
        assert!(matches!(status.as_u16(), 200 | 503), "{problem}");
        (status == StatusCode::OK).then_some(())
    })
    .await;
}

/// Buys one unit, with retries. Returns `false` if none was left.
async fn customer(instance: &Instance, sold: &AtomicI64) -> bool {
    let id = OrderId::generate();
    wait_for("a decision", async || {
        let (status, body) = instance.reserve(id, &[("A", 1)]).await;
        match status.as_u16() {
            200 | 201 => {
                sold.fetch_add(1, Ordering::Relaxed);
                Some(true)
            }
            409 => Some(false),
            503 => None,
            _ => panic!("{status}: {body}"),
        }
    })
    .await
}
