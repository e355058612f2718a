//! One instance builds the model and the others copy it.

use contracts::OrderId;
use coordination::{Name, settings::Control};
use recommendation::{SERVICE, app::App};
use reqwest::StatusCode;

use crate::env::{Producer, TestEnv, confirmation, wait_for};

/// Returns for each instance whether it builds the model.
async fn building(env: &TestEnv, apps: &[&App]) -> Vec<bool> {
    let mut building = Vec::new();
    for app in apps {
        building.push(env.get(app, "/model").await.0 == StatusCode::OK);
    }
    building
}

fn builder(one: App, other: App, building: &[bool]) -> (App, App) {
    if building[0] { (one, other) } else { (other, one) }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_instance_builds_the_model_and_the_others_copy_it() {
    let env = TestEnv::open().await;
    let coordinators = testkit::private_coordinators(1).await;
    let cluster = testkit::cluster_at(&coordinators.endpoints());
    let start = async |instance: &str| {
        let variables = [
            ("PLUMBLINE_COORDINATORS", &*cluster.config().endpoints.join(",")),
            ("PLUMBLINE_COORDINATION_PREFIX", &cluster.config().prefix),
            ("PLUMBLINE_INSTANCE", instance),
        ];
        env.start(&variables).await
    };
    let mut producer = env.producer().await;
    let orders: Vec<_> = (0..200).map(|_| confirmation(OrderId::generate(), &["A", "B"])).collect();
    producer.send(&orders).await;
    let (one, other) = (start("one").await, start("other").await);
    for app in [&one, &other] {
        env.wait_until_ready(app).await;
        env.wait_for_orders(app, 200).await;
    }
    let builds = building(&env, &[&one, &other]).await;
    assert_eq!(builds.iter().filter(|builds| **builds).count(), 1, "{builds:?}");
    let (builder, follower) = builder(one, other, &builds);
    producer.confirm(OrderId::generate(), &["A", "C"]).await;
    env.wait_for_orders(&follower, 201).await;
    let recommendations = async |app: &App| env.recommendations(app, "sku=A&sku=C").await;
    assert_eq!(recommendations(&follower).await, recommendations(&builder).await);

    // A smaller window size rebuilds the model, and the follower copies it.
    let window: Name = SERVICE.join("window");
    Control::new(&cluster).set(&window, Some("100"), "a test").await.unwrap();
    for app in [&builder, &follower] {
        let smaller = async || (env.recommendations(app, "sku=A").await.1 == 100).then_some(());
        wait_for("the model with the smaller window", smaller).await;
    }
    assert_eq!(recommendations(&follower).await, recommendations(&builder).await);

    builder.stop().await;
    wait_for("the follower to become the builder", async || building(&env, &[&follower]).await[0].then_some(())).await;
    let counts_new_order = async |producer: &mut Producer, sku: &str| {
        producer.confirm(OrderId::generate(), &["NEW", sku]).await;
        wait_for("the new order to count", async || {
            let (found, _) = env.recommendations(&follower, "sku=NEW").await;
            found.iter().any(|(found, _)| found == sku).then_some(())
        })
        .await;
    };
    counts_new_order(&mut producer, "D").await;
    coordinators.kill(0).await;
    counts_new_order(&mut producer, "E").await;
    follower.stop().await;
    coordinators.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_builds_its_own_model_without_builder_and_coordinators() {
    let env = TestEnv::open().await;
    let coordinators = testkit::private_coordinators(1).await;
    let start = async |instance: &str| {
        let endpoints = coordinators.endpoints().join(",");
        env.start(&[("PLUMBLINE_COORDINATORS", &endpoints), ("PLUMBLINE_INSTANCE", instance)]).await
    };
    let mut producer = env.producer().await;
    producer.confirm(OrderId::generate(), &["A", "B"]).await;
    let (one, other) = (start("one").await, start("other").await);
    for app in [&one, &other] {
        env.wait_for_orders(app, 1).await;
    }
    let builds = building(&env, &[&one, &other]).await;
    let (builder, follower) = builder(one, other, &builds);
    coordinators.kill(0).await;
    producer.confirm(OrderId::generate(), &["A", "B"]).await;
    env.wait_for_orders(&follower, 2).await;
    builder.stop().await;
    producer.confirm(OrderId::generate(), &["A", "B"]).await;
    env.wait_for_orders(&follower, 3).await;
    assert_eq!(building(&env, &[&follower]).await, [true]);
    follower.stop().await;
    coordinators.stop().await;
}
