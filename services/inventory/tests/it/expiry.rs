//! Expired reservations, released by one or several instances.

use contracts::{
    OrderId,
    event::{ReleaseReason, StockReleased},
    inventory::ReservationStatus::{Confirmed, Held, Rejected, Released},
};
use coordination::{Name, election, settings::Control};
use inventory::{SERVICE, sweep};

use crate::env::{TestEnv, confirmed, placed, push, wait_for};

const SHORT_TTL: [(&str, &str); 2] =
    [("PLUMBLINE_RESERVATION_TTL_SECONDS", "1"), ("PLUMBLINE_SWEEP_INTERVAL_MILLIS", "20")];

const TIME_TO_LIVE: Name = Name::literal("inventory.reservation.ttl_seconds");

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reservations_that_are_not_confirmed_in_time_are_released() {
    let env = TestEnv::start_with(&SHORT_TTL).await;
    env.stock_up(&[("A", 10)]).await;
    let (forgotten, kept, excessive) = (OrderId::generate(), OrderId::generate(), OrderId::generate());
    env.publish(|batch| {
        push(batch, &placed(forgotten, &[("A", 4)]));
        push(batch, &placed(kept, &[("A", 2)]));
        push(batch, &confirmed(kept, &[("A", 2)]));
        push(batch, &placed(excessive, &[("A", 11)]));
    })
    .await;
    let expired = env.wait_for_status(forgotten, Released).await;
    assert!(expired.released_at.unwrap().micros_since(expired.decided_at) >= 1_000_000, "{expired:?}");
    assert_eq!(env.wait_for_events(forgotten, 2).await, ["reserved", "released"]);
    let released: StockReleased = env.events_of(forgotten)[1].decode().unwrap();
    assert_eq!((released.reason, Some(released.released_at)), (ReleaseReason::Expired, expired.released_at));

    // A late confirmation has no effect.
    env.publish(|batch| push(batch, &confirmed(forgotten, &[("A", 4)]))).await;
    env.wait_until_idle().await;
    assert_eq!(env.reservation(forgotten).await.unwrap().status, Released);
    assert_eq!(env.reservation(kept).await.unwrap().status, Confirmed);
    assert_eq!(env.reservation(excessive).await.unwrap().status, Rejected);
    assert_eq!(env.level("A").await, (8, 2));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_reservations_expire_in_batches_and_each_once_with_three_instances() {
    let mut env = TestEnv::start_with(&SHORT_TTL).await;
    env.start_another().await;
    env.start_another().await;
    env.stock_up(&[("A", 1_000), ("B", 1_000)]).await;
    let orders: Vec<OrderId> = (0..700).map(|_| OrderId::generate()).collect();
    let late = OrderId::generate();
    env.publish(|batch| orders.iter().for_each(|order| push(batch, &placed(*order, &[("B", 1), ("A", 1)])))).await;
    wait_for("all reservations to be released", async || {
        let released: i64 = sqlx::query_scalar("SELECT count(*) FROM reservations WHERE status = 3")
            .fetch_one(&env.database)
            .await
            .unwrap();
        (released == 700).then_some(())
    })
    .await;
    // Earlier sweeps have covered the time before, and later reservations are still found.
    env.publish(|batch| push(batch, &placed(late, &[("A", 1)]))).await;
    env.wait_for_status(late, Held).await;
    env.wait_for_status(late, Released).await;
    env.wait_until_idle().await;
    for order in orders.iter().chain([&late]) {
        assert_eq!(env.wait_for_events(*order, 2).await, ["reserved", "released"]);
    }
    assert_eq!((env.level("A").await, env.level("B").await), ((1_000, 0), (1_000, 0)));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_elected_instance_sweeps_with_live_settings_and_sweeping_survives_the_coordinators() {
    let coordinators = testkit::private_coordinators(1).await;
    let cluster = testkit::cluster_at(&coordinators.endpoints());
    let variables = [
        ("PLUMBLINE_COORDINATORS", &*cluster.config().endpoints.join(",")),
        ("PLUMBLINE_COORDINATION_PREFIX", &cluster.config().prefix),
        ("PLUMBLINE_INSTANCE", "inventory-1"),
        ("PLUMBLINE_SWEEP_INTERVAL_MILLIS", "20"),
    ];
    let mut env = TestEnv::start_with(&variables).await;
    let owner = async || election::leader(&cluster, &SERVICE.join(sweep::DUTY.as_str())).await.unwrap();
    let owner = async |instance: &str| owner().await.filter(|leader| leader.candidate == instance).map(|_| ());
    wait_for("the first instance to be elected", async || owner("inventory-1").await).await;
    env.start_another().await;
    env.stock_up(&[("A", 10)]).await;
    let order = env.place(&[("A", 1)]).await;
    env.wait_until_idle().await;
    assert!(env.reservation(order).await.unwrap().released_at.is_none(), "the time to live is 15 minutes");

    let control = Control::new(&cluster);
    control.set(&TIME_TO_LIVE, Some("0"), "a test").await.unwrap_err();
    control.set(&TIME_TO_LIVE, Some("1"), "a test").await.unwrap();
    env.wait_for_status(order, Released).await;

    env.apps.remove(0).stop().await;
    wait_for("the second instance to be elected", async || owner("inventory-2").await).await;
    let expires = async |env: &TestEnv| -> OrderId {
        let order = env.place(&[("A", 1)]).await;
        env.wait_for_status(order, Released).await;
        order
    };
    expires(&env).await;
    coordinators.kill(0).await;
    let last = expires(&env).await;
    env.wait_until_idle().await;
    assert_eq!(env.wait_for_events(last, 2).await, ["reserved", "released"]);
    assert_eq!(env.level("A").await, (10, 0));
    env.end().await;
    coordinators.stop().await;
}
