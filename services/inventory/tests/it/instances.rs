//! Several instances process the same orders, also after crashes at critical points.

use std::{
    os::unix::process::ExitStatusExt,
    process::Stdio,
    sync::atomic::{AtomicI64, Ordering},
};

use contracts::{
    OrderId,
    inventory::ReservationStatus::{Confirmed, Held, Rejected, Released},
};
use futures::future::join_all;
use tokio::{process::Command, time::timeout};

use crate::env::{TIMEOUT, TestEnv, cancelled, confirmed, placed, push};

const SKUS: [&str; 5] = ["A", "B", "C", "D", "E"];
const INITIAL_STOCK: i64 = 400;

/// Returns the lines of an order: one to three of a few contended products, in any order of SKUs.
fn lines(n: usize) -> Vec<(&'static str, i64)> {
    (0..=n % 3).map(|i| (SKUS[(n * 7 + i * 3) % SKUS.len()], 1 + ((n + i) % 3) as i64)).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn total_stock_is_preserved_with_several_instances_and_concurrent_adjustments() {
    let mut env = TestEnv::start().await;
    env.start_another().await;
    env.stock_up(&SKUS.map(|sku| (sku, INITIAL_STOCK))).await;
    let adjusted = AtomicI64::new(0);
    let orders: Vec<OrderId> = (0..1_200).map(|_| OrderId::generate()).collect();
    tokio::join!(
        async {
            for (wave, orders) in orders.chunks(100).enumerate() {
                env.publish(|batch| push_events(batch, wave, orders)).await;
            }
        },
        async {
            for n in 0..20 {
                let delta = [3, -2, 5, -4][n % 4];
                let responses = join_all(SKUS.map(|sku| env.adjust(sku, delta, None))).await;
                let adjustments = responses.iter().filter(|(status, _)| *status == 200).count();
                adjusted.fetch_add(adjustments as i64 * delta, Ordering::Relaxed);
            }
        },
        async {
            // A third instance joins and leaves, which rebalances the partitions.
            let mut third = env.config();
            third.common.instance = "third".to_owned();
            let third = inventory::app::App::build(third).await.unwrap();
            env.wait_until_idle().await;
            third.stop().await;
        }
    );
    env.wait_until_idle().await;
    check_sums(&env, adjusted.into_inner()).await;
    let (decided,): (i64,) = sqlx::query_as("SELECT count(*) FROM reservations WHERE order_id = ANY($1)")
        .bind(orders.iter().map(|order| order.as_uuid()).collect::<Vec<_>>())
        .fetch_one(&env.database)
        .await
        .unwrap();
    assert_eq!(decided, 1_200);
    env.end().await;
}

/// Two of every five orders are confirmed, and one of these is cancelled. A third is cancelled without a confirmation.
fn push_events(batch: &mut messaging::outbox::OutboxBatch, wave: usize, orders: &[OrderId]) {
    for (n, order) in orders.iter().enumerate() {
        let lines = lines(wave * 100 + n);
        push(batch, &placed(*order, &lines));
        if n % 5 < 2 {
            push(batch, &confirmed(*order, &lines));
        }
        if n % 5 == 1 || n % 5 == 2 {
            push(batch, &cancelled(*order));
        }
    }
}

/// Checks that available and reserved quantities add up to the initial stock and the adjustments, and that the reserved
/// quantity equals the live reservations.
async fn check_sums(env: &TestEnv, adjusted: i64) {
    let mut sum = 0;
    for sku in SKUS {
        let (available, reserved) = env.level(sku).await;
        assert!(available >= 0 && reserved >= 0, "{sku}: {available} {reserved}");
        sum += available + reserved;
        let held: i64 = sqlx::query_scalar(
            "SELECT coalesce(sum((line->>'quantity')::bigint), 0)::bigint
               FROM reservations, jsonb_array_elements(lines) AS line WHERE status IN (0, 1) AND line->>'sku' = $1",
        )
        .bind(sku)
        .fetch_one(&env.database)
        .await
        .unwrap();
        assert_eq!(held, reserved, "{sku}");
    }
    assert_eq!(sum, INITIAL_STOCK * SKUS.len() as i64 + adjusted);
}

/// Stock suffices for four in five orders. Every fourth order is confirmed, and every fourth is cancelled.
async fn crash_at(point: &str) {
    let mut env = TestEnv::start().await;
    env.stock_up(&[("A", 80), ("B", 1_000)]).await;
    env.apps.remove(0).stop().await;
    let orders: Vec<OrderId> = (0..100).map(|_| OrderId::generate()).collect();
    let lines = [("A", 1), ("B", 2)];
    env.publish(|batch| {
        orders.iter().for_each(|order| push(batch, &placed(*order, &lines)));
        orders.iter().step_by(4).for_each(|order| push(batch, &confirmed(*order, &lines)));
        orders.iter().skip(1).step_by(4).for_each(|order| push(batch, &cancelled(*order)));
    })
    .await;

    let mut process = Command::from(env.variables().command(env!("CARGO_BIN_EXE_plumbline-inventory")))
        .env("PLUMBLINE_CRASH_AT", point)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let status = timeout(TIMEOUT, process.wait()).await.unwrap().unwrap();
    assert!(status.signal().is_some(), "ended by itself: {status}");

    env.start_another().await;
    env.wait_until_idle().await;
    let mut held = 0;
    for (n, order) in orders.iter().enumerate() {
        let status = env.reservation(*order).await.unwrap().status;
        let events = env.wait_for_events(*order, 1).await;
        match status {
            Rejected => assert_eq!(events, ["rejected"]),
            Released => assert_eq!((n % 4, events), (1, vec!["reserved".to_owned(), "released".to_owned()])),
            Held | Confirmed => {
                held += 1;
                assert_eq!(events, ["reserved"]);
                assert_eq!(status == Confirmed, n % 4 == 0);
            }
        }
    }
    assert_eq!(env.level("A").await, (80 - held, held));
    assert_eq!(env.level("B").await, (1_000 - 2 * held, 2 * held));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_before_the_commit_of_a_batch() {
    crash_at("consumer.before-commit").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_the_commit_of_a_batch_and_before_that_of_its_offsets() {
    crash_at("consumer.handled").await;
}

/// The orders themselves are the first eight frames, one per bucket; the ninth is the first with decisions.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_the_commit_and_before_sending_the_events() {
    crash_at("relay.before-send:9").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn crash_after_kafkas_acknowledgement_and_before_deleting_the_frame() {
    crash_at("relay.acknowledged").await;
}
