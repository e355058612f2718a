//! Parts of a shop are killed, paused or crash during a replay.

use std::{net::TcpListener, time::Duration};

use contracts::order::{Order, OrderStatus};
use coordination::{
    Cluster,
    members::{self, MemberRole},
};
use local::{
    servers::Server,
    shop::{Config, InstanceEnv, Part, PartState, Service, Shop},
};
use reqwest::{Client, Response, StatusCode};
use tokio::time::sleep;

use super::TestShop;

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_orders_survive_the_death_of_any_part() {
    let parts = [
        Part::Service(Service::Order, None),
        Part::Service(Service::Inventory, None),
        Part::Service(Service::Recommendation, None),
        Part::Server(Server::Kafka),
        Part::Server(Server::Postgres),
    ];
    let test_shop = TestShop::start(Config::test(), 600).await;
    let mut replay = test_shop.replay(60);
    for (n, part) in parts.into_iter().enumerate() {
        replay.wait_for_acknowledged(60 + 90 * n as u64).await;
        test_shop.shop.kill(part).await.unwrap();
        test_shop.shop.restart(part).await.unwrap();
    }
    test_shop.finish(replay).await;
}

async fn check_with_killed_instances(count: u16) {
    let mut config =
        Config { instances: Service::ALL.into_iter().map(|service| (service, count)).collect(), ..Config::test() };
    let proxy = TcpListener::bind("127.0.0.1:0").unwrap();
    proxy.set_nonblocking(true).unwrap();
    config.env.insert("http_proxy".to_owned(), format!("http://{}", proxy.local_addr().unwrap()));
    config.env.extend(["no_proxy", "NO_PROXY"].map(|name| (name.to_owned(), String::new())));
    let test_shop = TestShop::start(config, 300).await;
    let mut replay = test_shop.replay(40);
    let cancellations = tokio::spawn(order_and_cancel(test_shop.urls(Service::Order), 60));
    replay.wait_for_acknowledged(80).await;
    for service in Service::ALL {
        test_shop.shop.kill(Part::Service(service, Some(count))).await.unwrap();
    }
    replay.wait_for_acknowledged(200).await;
    for service in Service::ALL {
        test_shop.shop.restart(Part::Service(service, Some(count))).await.unwrap();
    }
    let cancelled = cancellations.await.unwrap();
    assert!(cancelled > 0);
    // If the events of an order were reordered, inventory would receive the cancellation first and keep the reservation
    // of a CANCELLED order. The audit would report that.
    test_shop.finish(replay).await;
    assert!(proxy.accept().is_err(), "instances call each other without the proxy");
}

/// Places orders and cancels each at once, through another instance. Returns the number of cancelled orders.
async fn order_and_cancel(instances: Vec<String>, times: usize) -> u32 {
    let client = Client::new();
    let mut cancelled = 0;
    for n in 0..times {
        let body = serde_json::json!({ "lines": [{ "sku": "85123A", "quantity": 1 }] });
        let key = format!("fickle-{n}");
        let place =
            |base: &str| client.post(format!("{base}/orders")).header("Idempotency-Key", &key).json(&body).send();
        let order: Order = send_until_answered(&instances, n, place).await.json().await.unwrap();
        let cancel = |base: &str| client.post(format!("{base}/orders/{}/cancel", order.id)).send();
        let response = send_until_answered(&instances, n + 1, cancel).await;
        match response.status() {
            StatusCode::OK => {
                assert_eq!(response.json::<Order>().await.unwrap().status, OrderStatus::Cancelled);
                cancelled += 1;
            }
            status => assert_eq!(status, StatusCode::CONFLICT, "the order was rejected before it could be cancelled"),
        }
    }
    cancelled
}

/// Sends a request to one instance after the other until one responds, like a load balancer.
async fn send_until_answered<F>(instances: &[String], first: usize, send: impl Fn(&str) -> F) -> Response
where
    F: Future<Output = reqwest::Result<Response>>,
{
    for base in instances.iter().cycle().skip(first % instances.len()).take(600) {
        match send(base).await {
            Ok(response) if !response.status().is_server_error() => return response,
            _ => sleep(Duration::from_millis(50)).await,
        }
    }
    panic!("no instance has responded")
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_are_killed_with_two_of_every_service() {
    check_with_killed_instances(2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_are_killed_with_three_of_every_service() {
    check_with_killed_instances(3).await;
}

/// Returns the current leader.
async fn find_leader(shop: &Shop) -> Part {
    let endpoints = shop.coordinators().into_iter().map(|address| format!("http://{address}"));
    let cluster = Cluster::new(coordination::Config::new(endpoints, "plumbline")).unwrap();
    let search = async {
        loop {
            let all = members::members(&cluster).await;
            // Members are sorted by name, and so by number.
            if let Some(index) = all.iter().position(|member| member.role() == MemberRole::Leader) {
                return Part::Coordinator(Some(u16::try_from(index).unwrap() + 1));
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), search).await.unwrap()
}

async fn assert_all_ready(shop: &Shop) {
    let status = shop.status().await;
    let down: Vec<_> = status.iter().filter(|part| part.state != PartState::Ready).collect();
    assert!(down.is_empty(), "{down:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_are_processed_without_a_leader_and_without_coordinators() {
    let test_shop = TestShop::start(Config::test(), 500).await;
    let mut replay = test_shop.replay(60);
    let shop = &test_shop.shop;

    replay.wait_for_acknowledged(60).await;
    let first = find_leader(shop).await;
    shop.kill(first).await.unwrap();
    replay.wait_for_acknowledged(150).await;
    shop.restart(first).await.unwrap();

    replay.wait_for_acknowledged(200).await;
    let second = find_leader(shop).await;
    shop.pause(second).await.unwrap();
    replay.wait_for_acknowledged(260).await;
    shop.resume(second).await.unwrap();

    replay.wait_for_acknowledged(300).await;
    shop.kill(Part::Coordinator(None)).await.unwrap();
    replay.wait_for_acknowledged(400).await;
    shop.restart(Part::Coordinator(None)).await.unwrap();
    assert_all_ready(shop).await;
    test_shop.finish(replay).await;
}

/// Lets two instances of the order and inventory services crash, each when it reaches its point for the third time.
async fn check_crashes_at(points: [&str; 2]) {
    let crashing = [Service::Order, Service::Inventory];
    let mut config = Config { instances: crashing.map(|service| (service, 2)).into(), ..Config::test() };
    for (instance, point) in (1..).zip(points) {
        config.instance_env.extend(crashing.map(|service| InstanceEnv {
            service,
            instance,
            name: "PLUMBLINE_CRASH_AT".to_owned(),
            value: format!("{point}:3"),
            first_start_only: true,
        }));
    }
    let test_shop = TestShop::start(config, 250).await;
    let replay = test_shop.replay(50);
    let shop = test_shop.shop.clone();
    test_shop
        .finish_with(replay, || {
            for (instance, point) in (1..).zip(points) {
                for service in crashing {
                    let crashes = shop.crashes(Part::Service(service, Some(instance))).unwrap();
                    assert_eq!(crashes, 1, "{service} at {point}");
                }
            }
            drop(shop);
        })
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn relays_crash_before_they_send_and_before_they_delete_acknowledged_messages() {
    check_crashes_at(["relay.before-send", "relay.acknowledged"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn consumers_crash_before_the_commit_of_a_batch_and_before_that_of_its_offsets() {
    check_crashes_at(["consumer.before-commit", "consumer.handled"]).await;
}
