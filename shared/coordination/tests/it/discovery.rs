//! Service discovery.

use std::{collections::HashMap, sync::Arc};

use coordination::{
    Cluster, Config, Name,
    discovery::{self, Balancer, Instance, Instances, Registration},
};

use crate::env::{Proxy, TTL, client, cluster, kill_current_member, wait_until};

const SERVICE: Name = Name::literal("inventory");

fn register(cluster: &Cluster, id: &str, load: u32) -> Registration {
    let instance = Instance { id: id.parse().unwrap(), address: format!("{id}:80"), load };
    discovery::register(cluster, &SERVICE, instance, TTL * 5)
}

fn ids(instances: &Instances) -> Vec<String> {
    instances.list().iter().map(|instance| instance.id.to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn registered_instances_are_listed_with_their_load() {
    let cluster = cluster().await;
    let (a, b) = (register(&cluster, "a", 1), register(&cluster, "b", 2));
    let instances = discovery::watch(&cluster, &SERVICE);
    wait_until("both are listed", async || ids(&instances) == ["a", "b"]).await;
    assert_eq!(*instances.list()[1], Instance { id: Name::literal("b"), address: "b:80".to_owned(), load: 2 });

    (0..=500).for_each(|load| a.set_load(load));
    wait_until("the latest load is listed", async || instances.list()[0].load == 500).await;
    b.deregister().await;
    wait_until("one has deregistered", async || ids(&instances) == ["a"]).await;
    drop(a);
    wait_until("the other was dropped", async || ids(&instances).is_empty()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn services_start_without_coordinators() {
    let coordinators = testkit::private_coordinators(1).await;
    let cluster = client(&coordinators);
    coordinators.kill(0).await;
    let registration = register(&cluster, "a", 0);
    let instances = discovery::watch(&cluster, &SERVICE);
    assert!(ids(&instances).is_empty() && !*registration.registered().borrow());
    coordinators.restart(0).await.unwrap();
    wait_until("it is listed", async || ids(&instances) == ["a"]).await;

    coordinators.kill(0).await;
    assert_eq!(ids(&instances), ["a"], "the last known list stays");
    coordinators.restart(0).await.unwrap();
    coordinators.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn least_loaded_registered_instance_is_selected() {
    let cluster = cluster().await;
    let balancer = Balancer::new(discovery::watch(&cluster, &SERVICE));
    assert!(balancer.pick().is_none());
    let (busy, idle) = (register(&cluster, "busy", 100), register(&cluster, "idle", 0));
    wait_until("both are listed", async || balancer.instances().list().len() == 2).await;
    let picks: Vec<_> = (0..100).map(|_| balancer.pick().unwrap()).collect();
    assert!(picks.iter().all(|pick| pick.id.as_str() == "idle"), "requests in progress count, up to the other's load");
    let mut more = HashMap::<String, u32>::new();
    let _more: Vec<_> = (0..100)
        .map(|_| balancer.pick().unwrap())
        .inspect(|pick| *more.entry(pick.id.to_string()).or_default() += 1)
        .collect();
    assert!(more.values().all(|count| *count == 50), "{more:?}");
    drop(picks);

    idle.deregister().await;
    wait_until("one has deregistered", async || balancer.instances().list().len() == 1).await;
    assert_eq!(balancer.pick().unwrap().id.as_str(), "busy");
    busy.deregister().await;
    wait_until("none is listed", async || balancer.pick().is_none()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn registrations_and_watches_survive_their_members_death() {
    let coordinators = testkit::private_coordinators(3).await;
    let (here, there) = (client(&coordinators), client(&coordinators));
    let first = register(&here, "first", 0);
    let instances = discovery::watch(&there, &SERVICE);
    wait_until("the first is listed", async || ids(&instances) == ["first"]).await;

    let killed = kill_current_member(&coordinators, &there).await;
    let second = register(&here, "second", 0);
    wait_until("the second is listed", async || ids(&instances) == ["first", "second"]).await;
    coordinators.restart(killed).await.unwrap();
    let killed = kill_current_member(&coordinators, &here).await;
    first.deregister().await;
    wait_until("the first has deregistered", async || ids(&instances) == ["second"]).await;
    coordinators.restart(killed).await.unwrap();
    assert!(*second.registered().borrow());
    coordinators.stop().await;
}

/// Compares an undisturbed watch with one whose connection is cut between any two changes: both must end with the same
/// list.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_watches_end_with_the_same_list() {
    let direct = cluster().await;
    let proxy = Arc::new(Proxy::start(&testkit::coordinators().await.endpoints()[0]).await);
    let proxied = Cluster::new(Config::new([proxy.endpoint()], &direct.config().prefix)).unwrap();
    let (undisturbed, disturbed) = (discovery::watch(&direct, &SERVICE), discovery::watch(&proxied, &SERVICE));
    let mut registrations = Vec::new();
    for round in 0..30 {
        registrations.push(register(&direct, &format!("i{round:02}"), round));
        proxy.cut();
        if round % 3 == 2 {
            registrations.remove(0).deregister().await;
        }
    }
    wait_until("the undisturbed watch is up to date", async || undisturbed.list().len() == 20).await;
    wait_until("the interrupted watch has the same list", async || undisturbed.list() == disturbed.list()).await;
}
