//! Listing of held locks.

use std::time::{Duration, SystemTime};

use locks::{
    Config, Keys, Locks, Request, Strategy,
    inspect::{self, LockInfo},
};
use testkit::PrivateRedis;

use crate::env::{TIMEOUT, TTL, cluster, config, request, wait_until};

fn named(holder: &str, redis: &PrivateRedis, redlock: &[PrivateRedis]) -> Config {
    let redlock = redlock.iter().map(PrivateRedis::url).collect();
    Config { holder: holder.to_owned(), ttl: TIMEOUT, redlock, ..config(redis) }
}

/// Checks the properties that all locks here share.
fn assert_common_properties(held: &[LockInfo]) {
    for held in held {
        assert!(
            held.remaining_ttl.unwrap() <= TIMEOUT && held.remaining_ttl.unwrap() > Duration::from_secs(1),
            "{held:?}"
        );
        assert!(held.since.unwrap().elapsed().unwrap_or_default() < TIMEOUT, "{held:?}");
        assert!(held.since.unwrap() <= SystemTime::now() + TTL, "{held:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn held_locks_are_listed_for_each_server() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let servers = [testkit::private_redis().await, testkit::private_redis().await, testkit::private_redis().await];
    let config = named("inventory-1", &redis, &servers);
    let acquire = async |strategy, keys: &[&str]| {
        let locks = Locks::with_strategy(config.clone(), strategy, Some(cluster.clone())).unwrap();
        locks.lock(&Keys::new(keys.iter().copied()).unwrap(), request()).await.unwrap()
    };
    let fenced = acquire(Strategy::RedisFenced, &["b", "a b"]).await;
    let plain = acquire(Strategy::Redis, &["*"]).await;
    let _redlock = acquire(Strategy::Redlock, &["c"]).await;
    let _coordination = acquire(Strategy::Coordination, &["d e"]).await;
    servers[1].kill().await;
    let found = inspect::held(&config, Some(&cluster)).await.unwrap();
    assert_common_properties(&found.held);
    let summary = |held: &LockInfo| (held.strategy, held.server.clone(), held.key.clone(), held.token);
    let at = |server: &PrivateRedis| format!("127.0.0.1:{}", server.port());
    assert_eq!(
        found.held.iter().map(summary).collect::<Vec<_>>(),
        [
            (Strategy::Redis, at(&redis), "*".to_owned(), None),
            (Strategy::RedisFenced, at(&redis), "a b".to_owned(), fenced.token()),
            (Strategy::RedisFenced, at(&redis), "b".to_owned(), fenced.token()),
            (Strategy::Redlock, at(&servers[0]), "c".to_owned(), None),
            (Strategy::Redlock, at(&servers[2]), "c".to_owned(), None),
            (Strategy::Coordination, "coordinators".to_owned(), "d e".to_owned(), None),
        ]
    );
    assert!(found.held.iter().all(|held| held.holder == "inventory-1" && held.waiters.is_empty()));
    let unavailable: Vec<_> = found.unavailable.iter().map(|(server, _)| server.clone()).collect();
    assert_eq!(unavailable, [at(&servers[1])]);
    fenced.release().await;
    plain.release().await;
    let found = inspect::held(&config, None).await.unwrap();
    assert!(found.held.iter().all(|held| held.strategy == Strategy::Redlock), "{:?}", found.held);
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_processes_are_listed() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    for strategy in [Strategy::Redis, Strategy::RedisFenced, Strategy::Coordination] {
        let process = |holder| {
            let config = named(holder, &redis, &[]);
            Locks::with_strategy(config, strategy, Some(cluster.clone())).unwrap()
        };
        let guard = process("first").lock(&Keys::one("a"), request()).await.unwrap();
        let second = process("second");
        let waiting = tokio::spawn(async move { second.lock(&Keys::one("a"), Request::within(TIMEOUT)).await });
        let config = named("inspector", &redis, &[]);
        let summary = async || {
            let found = inspect::held(&config, Some(&cluster)).await.unwrap();
            found.held.into_iter().map(|held| (held.holder, held.waiters)).collect::<Vec<_>>()
        };
        let expected = [("first".to_owned(), vec!["second".to_owned()])];
        wait_until("the second process is listed as waiting", async || summary().await == expected).await;
        guard.release().await;
        let second = waiting.await.unwrap().unwrap();
        wait_until("the second process holds the lock", async || {
            summary().await == [("second".to_owned(), Vec::new())]
        })
        .await;
        second.release().await;
    }
}
