//! Reservations without an order.

use contracts::{
    OrderId,
    event::Topic,
    inventory::{
        Reservation,
        ReservationStatus::{Confirmed, Held, Rejected, Released},
    },
};
use futures::future::join_all;
use reqwest::{Method, StatusCode, header};
use serde_json::{Value, json};

use crate::{
    env::{TOKEN, TestEnv, cancelled, confirmed, placed, push, send, stock_lines, wait_for, with_reservation},
    locks::Instance,
};

async fn confirm(env: &TestEnv, id: OrderId) -> (StatusCode, Value) {
    send(env.request(Method::POST, &format!("/reservations/{id}/confirm")).bearer_auth(TOKEN)).await
}

async fn release(env: &TestEnv, id: OrderId) -> (StatusCode, Value) {
    send(env.request(Method::DELETE, &format!("/reservations/{id}")).bearer_auth(TOKEN)).await
}

fn status_of(response: (StatusCode, Value)) -> (u16, String) {
    (response.0.as_u16(), response.1["status"].as_str().unwrap_or_default().to_owned())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_lines_are_reserved_or_none_and_a_retry_is_not_decided_again() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 10), ("B", 1)]).await;
    let id = OrderId::generate();
    let lines = [("A", 2), ("B", 1), ("A", 1)];
    let request = env.request(Method::POST, "/reservations").bearer_auth(TOKEN);
    let created = with_reservation(request, id, &lines).send().await.unwrap();
    assert_eq!(created.status(), StatusCode::CREATED);
    assert_eq!(created.headers()[header::LOCATION], format!("/reservations/{id}"));
    let created: Reservation = created.json().await.unwrap();
    assert_eq!((created.status, &created.lines), (Held, &stock_lines(&[("A", 3), ("B", 1)])));
    assert_eq!(env.reservation(id).await.as_ref(), Some(&created));

    let (status, retried) = env.reserve(id, &[("A", 3), ("B", 1)]).await;
    assert_eq!((status, serde_json::from_value(retried).unwrap()), (StatusCode::OK, created));
    let (status, problem) = env.reserve(id, &[("A", 4), ("B", 1)]).await;
    assert_eq!((status.as_u16(), &problem["type"]), (422, &json!("urn:plumbline:problem:idempotency-key-reused")));

    // A rejection is final, even if enough stock has become available.
    let greedy = OrderId::generate();
    let (status, rejection) = env.reserve(greedy, &[("A", 8), ("NONE", 2)]).await;
    assert_eq!((status.as_u16(), &rejection["type"]), (409, &json!("urn:plumbline:problem:insufficient-stock")));
    let lacking =
        json!([{"sku": "A", "requested": 8, "available": 7}, {"sku": "NONE", "requested": 2, "available": 0}]);
    assert_eq!(rejection["lacking"], lacking);
    env.adjust("A", 10, None).await;
    assert_eq!(env.reserve(greedy, &[("A", 8), ("NONE", 2)]).await, (status, rejection));
    assert_eq!(env.reservation(greedy).await.unwrap().status, Rejected);
    assert_eq!((env.level("A").await, env.level("B").await), ((17, 3), (0, 1)));

    let body = json!({"lines": [{"sku": "A", "quantity": 1}]});
    let post = || env.request(Method::POST, "/reservations").bearer_auth(TOKEN).json(&body);
    let (one, other) = (send(post()).await, send(post()).await);
    assert_eq!((one.0, other.0), (StatusCode::CREATED, StatusCode::CREATED));
    assert_ne!(one.1["order_id"], other.1["order_id"]);
    env.wait_until_idle().await;
    assert!(env.events_of(id).is_empty() && env.events_of(greedy).is_empty(), "no events are published");
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn confirming_and_releasing_are_idempotent() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 10)]).await;
    let [kept, dropped, rejected, unknown] = [0; 4].map(|_| OrderId::generate());
    for (id, units) in [(kept, 3), (dropped, 2), (rejected, 100)] {
        env.reserve(id, &[("A", units)]).await;
    }
    for _ in 0..2 {
        assert_eq!(status_of(confirm(&env, kept).await), (200, "CONFIRMED".to_owned()));
        assert_eq!(status_of(release(&env, dropped).await), (200, "RELEASED".to_owned()));
        assert_eq!(confirm(&env, dropped).await.0.as_u16(), 409);
        assert_eq!(confirm(&env, rejected).await.0.as_u16(), 409);
        assert_eq!(status_of(release(&env, rejected).await), (200, "REJECTED".to_owned()));
        assert_eq!((confirm(&env, unknown).await.0.as_u16(), release(&env, unknown).await.0.as_u16()), (404, 404));
        assert_eq!(env.level("A").await, (7, 3));
    }
    let (status, retried) = env.reserve(dropped, &[("A", 2)]).await;
    assert_eq!((status.as_u16(), &retried["status"]), (200, &json!("RELEASED")), "a retry returns the current status");
    assert_eq!(status_of(release(&env, kept).await), (200, "RELEASED".to_owned()));
    assert_eq!(env.level("A").await, (10, 0));

    let many = OrderId::generate();
    env.reserve(many, &[("A", 4)]).await;
    let responses = join_all((0..10).map(|_| release(&env, many))).await;
    assert!(responses.into_iter().all(|response| status_of(response) == (200, "RELEASED".to_owned())));
    assert_eq!(env.level("A").await, (10, 0), "released once");
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unconfirmed_reservations_expire_without_an_event() {
    let quick = [("PLUMBLINE_RESERVATION_TTL_SECONDS", "1"), ("PLUMBLINE_SWEEP_INTERVAL_MILLIS", "20")];
    let env = TestEnv::start_with(&quick).await;
    env.stock_up(&[("A", 10)]).await;
    let [forgotten, kept] = [0; 2].map(|_| OrderId::generate());
    env.reserve(kept, &[("A", 1)]).await;
    assert_eq!(status_of(confirm(&env, kept).await), (200, "CONFIRMED".to_owned()));
    env.reserve(forgotten, &[("A", 4)]).await;
    let order = env.place(&[("A", 2)]).await;
    env.wait_for_status(forgotten, Released).await;
    assert_eq!(env.wait_for_events(order, 2).await, ["reserved", "released"]);
    env.wait_until_idle().await;
    assert!(env.events_of(forgotten).is_empty());
    assert_eq!((env.reservation(kept).await.unwrap().status, env.level("A").await), (Confirmed, (9, 1)));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_are_decided_together_with_individual_outcomes() {
    let mut env = TestEnv::start_with(&[("PLUMBLINE_RESERVE_PACE_MILLIS", "50")]).await;
    env.start_another().await;
    env.stock_up(&[("A", 30), ("B", 1_000)]).await;
    let ids: Vec<OrderId> = (0..50).map(|_| OrderId::generate()).collect();
    // Every id twice, and different lines with every tenth id.
    let requests = (0..110).map(async |n: usize| match n {
        0..100 => env.reserve(ids[n / 2], &[("A", 1), ("B", 2)]).await,
        _ => env.reserve(ids[(n - 100) * 5], &[("B", 3)]).await,
    });
    let responses = join_all(requests).await;
    let count = |status: u16| responses[..100].iter().filter(|(found, _)| *found == status).count();
    let with_other_lines = responses[100..].iter().filter(|(status, _)| *status == 201).count() as i64;
    let (available, reserved) = env.level("A").await;
    assert_eq!((available, reserved), (30 - reserved, count(201) as i64), "{responses:?}");
    assert!(responses.iter().all(|(status, _)| matches!(status.as_u16(), 200 | 201 | 409 | 422)), "{responses:?}");
    assert!(reserved <= 30);
    assert_eq!(env.level("B").await.1, 2 * reserved + 3 * with_other_lines);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reservations_of_orders_cannot_be_changed_by_requests() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 10)]).await;
    let order = env.place(&[("A", 1)]).await;
    env.wait_for_status(order, Held).await;
    for (status, problem) in
        [env.reserve(order, &[("A", 1)]).await, confirm(&env, order).await, release(&env, order).await]
    {
        assert_eq!(status, StatusCode::CONFLICT, "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains("belongs to an order"), "{problem}");
    }
    assert_eq!((env.reservation(order).await.unwrap().status, env.level("A").await), (Held, (9, 1)));
    env.end().await;
}

/// A caller has used the id of an order that is placed later. The order becomes a dead letter, and its events do not
/// change the reservation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_order_with_the_id_of_an_existing_reservation_becomes_a_dead_letter() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 10)]).await;
    let [used, both] = [0; 2].map(|_| OrderId::generate());
    for id in [used, both] {
        assert_eq!(env.reserve(id, &[("A", 2)]).await.0, StatusCode::CREATED);
    }
    let other = OrderId::generate();
    env.publish(|batch| {
        push(batch, &placed(used, &[("A", 1)]));
        push(batch, &placed(both, &[("A", 1)]));
        push(batch, &cancelled(both));
        push(batch, &placed(other, &[("A", 1)]));
    })
    .await;
    env.wait_until_idle().await;
    env.publish(|batch| push(batch, &confirmed(used, &[("A", 1)]))).await;
    env.publish(|batch| push(batch, &cancelled(used))).await;
    env.wait_until_idle().await;
    for id in [used, both] {
        let reservation = env.reservation(id).await.unwrap();
        assert_eq!((reservation.status, reservation.lines), (Held, stock_lines(&[("A", 2)])));
        assert!(env.events_of(id).is_empty());
    }
    assert_eq!((env.wait_for_events(other, 1).await, env.level("A").await), (vec!["reserved".to_owned()], (5, 5)));
    wait_for("the dead letters", async || (env.dead_letters(Topic::Orders) == 2).then_some(())).await;
    env.end().await;
}

/// The batch finds no reservation for the order; then a request creates one with the same id.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reservation_created_during_a_batch_is_found_by_its_retry() {
    let mut env = TestEnv::start().await;
    env.stock_up(&[("A", 10), ("B", 10)]).await;
    env.apps.remove(0).stop().await;
    let stopping = Instance::start(&env, "stops", &[("PLUMBLINE_STOP_AT", "stock.before-write")]).await;
    let order = env.place(&[("A", 1)]).await;
    stopping.wait_until_stopped().await;
    env.start_another().await;
    // Another product, because the row of A is locked.
    assert_eq!(env.reserve(order, &[("B", 2)]).await.0, StatusCode::CREATED);
    stopping.resume();
    wait_for("the dead letter", async || (env.dead_letters(Topic::Orders) == 1).then_some(())).await;
    drop(stopping);
    assert_eq!(env.reservation(order).await.unwrap().lines, stock_lines(&[("B", 2)]));
    assert_eq!((env.level("A").await, env.level("B").await), ((10, 0), (8, 2)));
    env.end().await;
}
