//! Service discovery and live settings with real coordinators.

use std::{process::Command, time::Duration};

use contracts::event::OrderPlaced;
use coordination::{
    Cluster, Name,
    discovery::{self, Instances},
    settings::{Control, SetError},
};
use futures::future::join_all;
use order::SERVICE;
use serde_json::Value;
use testkit::{sql::owned_buckets, wait_until};

use crate::env::{ServiceProcess, TestEnv, wait_for};

const BATCH: Name = Name::literal("order.commit.batch_max");

/// A connection to the coordinators and the key prefix of this test.
struct CoordinatedFixture {
    cluster: Cluster,
}

impl CoordinatedFixture {
    fn at(endpoints: &[String]) -> Self {
        Self { cluster: testkit::cluster_at(endpoints) }
    }

    /// Uses coordinators that are shared with other tests.
    async fn shared() -> Self {
        Self::at(testkit::coordinators().await.endpoints())
    }

    async fn start(&self, env: &TestEnv, instance: &str) -> ServiceProcess {
        let coordinators = self.cluster.config().endpoints.join(",");
        let variables = [
            ("PLUMBLINE_COORDINATORS", &*coordinators),
            ("PLUMBLINE_COORDINATION_PREFIX", &self.cluster.config().prefix),
            ("PLUMBLINE_INSTANCE", instance),
        ];
        ServiceProcess::start_with(env, &variables).await
    }
}

fn registered(instances: &Instances) -> Vec<(String, String)> {
    instances.list().iter().map(|instance| (instance.id.to_string(), instance.address.clone())).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn instances_share_the_buckets_and_take_over_those_of_a_killed_one() {
    let (env, fixture) = (TestEnv::new().await, CoordinatedFixture::shared().await);
    let events = env.published_events();
    let (first, second) = (fixture.start(&env, "order-1").await, fixture.start(&env, "order-2").await);
    wait_until("each instance to own half of the buckets", async || owned_buckets(&env.database).await == [4, 4]).await;

    drop(first);
    let orders = join_all((0..20).map(|_| second.client.place(&[("A", 1)]))).await;
    for order in &orders {
        events.wait_for_first::<OrderPlaced>(order.id).await;
    }
    assert_eq!(owned_buckets(&env.database).await, [8], "the running instance relays all buckets");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_live_setting_takes_effect_and_an_invalid_value_is_rejected() {
    let (env, fixture) = (TestEnv::new().await, CoordinatedFixture::shared().await);
    let process = fixture.start(&env, "order-1").await;
    let control = Control::new(&fixture.cluster);
    let all = [
        "order.commit.pace_ms",
        "order.relay.batch",
        "order.consumer.batch_max",
        "telemetry.sampling",
        "telemetry.slow",
    ];
    wait_for("the settings to be published", || async {
        let names: Vec<_> = control.definitions().await.unwrap().into_iter().map(|known| known.name).collect();
        all.iter().all(|name| names.contains(&name.parse().unwrap())).then_some(())
    })
    .await;
    let rejected = control.set(&BATCH, Some("10001"), "a test").await.unwrap_err();
    assert!(matches!(rejected, SetError::InvalidValue { .. }), "{rejected}");
    control.set(&BATCH, Some("1"), "a test").await.unwrap();
    let is = |value: &str| format!("plumbline_coordination_setting{{plumbline_setting=\"{BATCH}\"}} {value}");
    wait_for("the setting to be applied", || async { process.client.metrics().await.contains(&is("1")).then_some(()) })
        .await;

    join_all((0..10).map(|_| process.client.place(&[("A", 1)]))).await;
    let text = process.client.metrics().await;
    let changed = format!("plumbline_coordination_settings_changed_total{{plumbline_setting=\"{BATCH}\"}} 1");
    for expected in ["plumbline_order_commit_batch_size_sum 10", "plumbline_order_commit_batch_size_count 10", &changed]
    {
        assert!(text.contains(expected), "{expected} not found in:\n{text}");
    }
    control.set(&BATCH, None, "a test").await.unwrap();
    wait_for("the default to be restored", || async {
        process.client.metrics().await.contains(&is("256")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_is_registered_until_its_shutdown() {
    let (env, fixture) = (TestEnv::new().await, CoordinatedFixture::shared().await);
    let instances = discovery::watch(&fixture.cluster, &SERVICE);
    let mut process = fixture.start(&env, "order-1").await;
    let expected = [("order-1".to_owned(), process.client.address())];
    wait_for("the instance to be registered", || async { (registered(&instances) == expected).then_some(()) }).await;
    let ready: Value = process.client.get("/readyz").await.json();
    assert_eq!(ready["parts"]["coordination"], "ready", "{ready}");
    assert!(Command::new("kill").args(["-TERM", &process.id().to_string()]).status().unwrap().success());
    assert!(process.wait_for_exit().await.success());
    let deregistered = tokio::time::timeout(Duration::from_secs(1), async {
        wait_for("the instance to be deregistered", || async { registered(&instances).is_empty().then_some(()) }).await;
    });
    deregistered.await.expect("the instance deregisters before its lease expires");
    wait_until("its buckets to be released", async || owned_buckets(&env.database).await.is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn orders_are_accepted_without_one_coordinator_and_without_all() {
    let (env, coordinators) = (TestEnv::new().await, testkit::private_coordinators(3).await);
    let (fixture, events) = (CoordinatedFixture::at(&coordinators.endpoints()), env.published_events());
    let process = fixture.start(&env, "order-1").await;
    let instances = discovery::watch(&fixture.cluster, &SERVICE);
    wait_until("the instance to be registered", async || !registered(&instances).is_empty()).await;
    let order = async || {
        let orders = join_all((0..10).map(|_| process.client.place(&[("A", 1)]))).await;
        for order in orders {
            events.wait_for_first::<OrderPlaced>(order.id).await;
        }
    };
    order().await;
    coordinators.kill(0).await;
    order().await;
    for member in 1..3 {
        coordinators.kill(member).await;
    }
    order().await;
    wait_for("the instance to report that no coordinator is available", || async {
        process.client.metrics().await.contains("plumbline_coordination_connected 0").then_some(())
    })
    .await;
    let response = process.client.get("/readyz").await;
    let ready: Value = response.json();
    assert_eq!((response.status.as_u16(), &ready["ready"]), (200, &Value::Bool(true)), "{ready}");
    assert!(ready["parts"]["coordination"].as_str().unwrap().contains("coordinators unavailable"), "{ready}");
    order().await;
    coordinators.stop().await;
}
