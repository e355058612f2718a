//! Watches across reconnects, failures and compaction.

use coordination::{
    Cluster, Config,
    key_watch::{KeyChange, KeyWatch, WatchUpdate},
};
use etcd_client::Client;

use crate::env::{Proxy, client, cluster, kill_current_member, with_timeout};

/// A writer that does not use the crate under test.
async fn writer(cluster: &Cluster) -> Client {
    Client::connect(&cluster.config().endpoints, None).await.unwrap()
}

async fn put(writer: &mut Client, cluster: &Cluster, key: &str, value: u32) {
    writer.put(format!("{}/keys/{key}", cluster.config().prefix), value.to_string(), None).await.unwrap();
}

fn value(bytes: &[u8]) -> u32 {
    String::from_utf8_lossy(bytes).parse().unwrap()
}

/// Reads until the value `last` and returns all values in order.
async fn read_until(watch: &mut KeyWatch, last: u32) -> Vec<u32> {
    let mut values = Vec::new();
    while values.last() != Some(&last) {
        let WatchUpdate::Changes(changes) = with_timeout("the next change", watch.next()).await else {
            panic!("listed again")
        };
        values.extend(changes.iter().map(|change| match change {
            KeyChange::Put(entry) => value(&entry.value),
            KeyChange::Delete { key, .. } => panic!("{key} was not deleted"),
        }));
    }
    values
}

async fn watch_through(proxy: &Proxy, cluster: &Cluster) -> (Cluster, KeyWatch) {
    let cluster = Cluster::new(Config::new([proxy.endpoint()], &cluster.config().prefix)).unwrap();
    let watch = KeyWatch::new(&cluster, "keys/");
    (cluster, watch)
}

#[tokio::test(flavor = "multi_thread")]
async fn yields_all_keys_and_then_their_changes() {
    let cluster = cluster().await;
    let mut writer = writer(&cluster).await;
    put(&mut writer, &cluster, "b", 1).await;
    put(&mut writer, &cluster, "a", 2).await;
    let mut watch = KeyWatch::new(&cluster, "keys/");
    let WatchUpdate::List(list) = watch.next().await else { panic!("the list comes first") };
    let keys: Vec<_> = list.iter().map(|entry| (entry.key.as_str(), value(&entry.value))).collect();
    assert_eq!(keys, [("b", 1), ("a", 2)], "in the order of creation");

    put(&mut writer, &cluster, "b", 3).await;
    writer.delete(format!("{}/keys/a", cluster.config().prefix), None).await.unwrap();
    let mut changes = Vec::new();
    while changes.len() < 2 {
        let WatchUpdate::Changes(more) = with_timeout("the next change", watch.next()).await else {
            panic!("changes follow")
        };
        changes.extend(more);
    }
    assert!(matches!(&changes[0], KeyChange::Put(entry) if entry.create_revision == list[0].create_revision));
    assert!(matches!(&changes[1], KeyChange::Delete { key, .. } if key == "a"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_is_yielded_once_despite_lost_connections() {
    let cluster = cluster().await;
    let proxy = Proxy::start(&testkit::coordinators().await.endpoints()[0]).await;
    let (_proxied, mut watch) = watch_through(&proxy, &cluster).await;
    assert_eq!(watch.next().await, WatchUpdate::List(Vec::new()));
    let mut writer = writer(&cluster).await;
    let writing = async {
        for n in 1..=500 {
            put(&mut writer, &cluster, &format!("k{}", n % 7), n).await;
            if n % 20 == 0 {
                proxy.cut();
            }
        }
    };
    let (values, ()) = tokio::join!(read_until(&mut watch, 500), writing);
    assert_eq!(values, (1..=500).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
async fn every_change_is_yielded_once_while_members_die() {
    let coordinators = testkit::private_coordinators(3).await;
    let watching = client(&coordinators);
    let mut watch = KeyWatch::new(&watching, "keys/");
    assert_eq!(watch.next().await, WatchUpdate::List(Vec::new()));
    for round in 0..2 {
        let killed = kill_current_member(&coordinators, &watching).await;
        // Write to a live member, so that every write succeeds at the first attempt.
        let endpoints = coordinators.endpoints();
        let living = endpoints.iter().enumerate().find(|(member, _)| *member != killed).unwrap().1;
        let mut writer = Client::connect([living], None).await.unwrap();
        let first = round * 100 + 1;
        for n in first..first + 100 {
            while writer.put(format!("test/keys/{n}"), n.to_string(), None).await.is_err() {}
        }
        let values = read_until(&mut watch, first + 99).await;
        assert!(values.is_sorted(), "{values:?}");
        let mut distinct = values.clone();
        distinct.dedup();
        assert_eq!(distinct, (first..first + 100).collect::<Vec<_>>());
        coordinators.restart(killed).await.unwrap();
    }
    coordinators.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn all_keys_are_listed_again_after_compaction() {
    let coordinators = testkit::private_coordinators(1).await;
    let (direct, proxy) = (client(&coordinators), Proxy::start(&coordinators.endpoints()[0]).await);
    let (_proxied, mut watch) = watch_through(&proxy, &direct).await;
    assert_eq!(watch.next().await, WatchUpdate::List(Vec::new()));
    let mut writer = writer(&direct).await;
    put(&mut writer, &direct, "a", 1).await;
    assert_eq!(read_until(&mut watch, 1).await, [1]);

    proxy.freeze();
    for n in 2..=5 {
        put(&mut writer, &direct, "a", n).await;
    }
    let revision = writer.put("any", "", None).await.unwrap().header().unwrap().revision();
    writer.compact(revision, None).await.unwrap();
    proxy.cut();
    let WatchUpdate::List(list) = with_timeout("the list", watch.next()).await else {
        panic!("the changes are compacted")
    };
    assert_eq!(list.iter().map(|entry| value(&entry.value)).collect::<Vec<_>>(), [5]);
    put(&mut writer, &direct, "a", 6).await;
    assert_eq!(read_until(&mut watch, 6).await, [6]);
    coordinators.stop().await;
}
