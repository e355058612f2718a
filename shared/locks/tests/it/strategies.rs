//! Redlock, the coordinators, and all strategies under contention.

use std::{sync::Arc, time::Duration};

use futures::FutureExt;
use locks::{
    Config, FencingToken, Keys, LockError, Locks, Request, Strategy,
    bench::{self, Contention, CriticalSection, OverlapDetector, WaitMode},
};
use testkit::PrivateRedis;
use tokio::sync::{Mutex, OwnedMutexGuard};

use crate::env::{TIMEOUT, TTL, cluster, config, count_locked, lock, process, request, wait_until};

const CONTENTION: Contention = Contention {
    contenders: 6,
    keys: 2,
    hold: Duration::from_millis(1),
    think: Duration::ZERO,
    duration: Duration::from_secs(1),
    waiting: WaitMode::Queued,
};

/// Starts three servers and two processes that lock on a majority of them.
async fn redlock() -> (Vec<PrivateRedis>, [Locks; 2]) {
    let mut servers = Vec::new();
    for _ in 0..3 {
        servers.push(testkit::private_redis().await);
    }
    let redlock: Vec<String> = servers.iter().map(PrivateRedis::url).collect();
    let config = Config { redlock, ..config(&servers[0]) };
    let processes = [0, 1].map(|_| Locks::with_strategy(config.clone(), Strategy::Redlock, None).unwrap());
    (servers, processes)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_majority_of_servers_is_required() {
    let (servers, [a, b]) = redlock().await;
    let guard = lock(&a, "a").await;
    assert_eq!(guard.token(), None);
    assert!(matches!(b.try_lock(&Keys::one("a"), request()).await, Err(LockError::Busy { .. })));
    assert!(guard.release().await.held);
    servers[0].kill().await;
    let guard = lock(&b, "a").await;
    assert!(matches!(a.try_lock(&Keys::one("a"), request()).await, Err(LockError::Busy { .. })));
    assert_eq!((count_locked(&servers[1]).await, count_locked(&servers[2]).await), (1, 1));
    servers[1].pause();
    guard.lost().await;
    let error = a.lock(&Keys::one("a"), Request::within(TTL)).await.unwrap_err();
    assert!(matches!(error, LockError::TimedOut { last: Some(_), .. }), "{error}");
    servers[1].resume();
    drop(guard);
    drop(lock(&a, "a").await);
    wait_until("all keys are released", async || {
        count_locked(&servers[1]).await + count_locked(&servers[2]).await == 0
    })
    .await;
}

/// The renewal needs a majority of the servers, no matter which.
#[tokio::test(flavor = "multi_thread")]
async fn locks_are_renewed_while_a_majority_of_servers_is_available() {
    let (servers, [a, b]) = redlock().await;
    let guard = lock(&a, "a").await;
    let error = b.lock(&Keys::one("a"), Request::within(2 * TTL)).await.unwrap_err();
    assert!(matches!(error, LockError::TimedOut { last: None, .. }), "{error}");
    servers[2].kill().await;
    let error = b.lock(&Keys::one("a"), Request::within(2 * TTL)).await.unwrap_err();
    assert!(!error.is_outage() && guard.check().is_ok(), "{error}");
    servers[2].restart().await;
    assert!(guard.check().is_ok() && guard.lost().now_or_never().is_none());
    assert!(guard.release().await.held);
    lock(&b, "a").await;
}

/// A limit of Redlock: if the holder has a bare majority, one server that loses its data lets a second holder in.
#[tokio::test(flavor = "multi_thread")]
async fn a_server_that_loses_its_data_allows_two_holders() {
    let (servers, [a, b]) = redlock().await;
    servers[2].kill().await;
    let first = lock(&a, "a").await;
    servers[1].kill().await;
    servers[1].restart().await;
    servers[2].restart().await;
    let second = b.try_lock(&Keys::one("a"), request()).await.unwrap();
    assert!(second.check().is_ok());
    drop(first);
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_on_the_coordinators_take_turns_with_growing_tokens() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [a, b] = [0, 1].map(|_| process(&redis, Strategy::Coordination, &cluster));
    let mut last = FencingToken::ZERO;
    for _ in 0..3 {
        for (locks, keys) in [(&a, vec!["x y", "z"]), (&b, vec!["z"])] {
            let guard = locks.lock(&Keys::new(keys).unwrap(), request()).await.unwrap();
            assert!(guard.token().unwrap() > last && guard.check().is_ok());
            last = guard.token().unwrap();
            assert!(guard.release().await.held);
        }
    }
    let guard = lock(&a, "z").await;
    let wait = Request::within(Duration::from_millis(100));
    assert!(matches!(b.lock(&Keys::one("z"), wait).await, Err(LockError::TimedOut { .. })));
    assert!(matches!(b.try_lock(&Keys::one("z"), request()).await, Err(LockError::Busy { .. })));
    drop(guard);
    assert!(lock(&b, "z").await.token().unwrap() > last);
}

#[tokio::test(flavor = "multi_thread")]
async fn holders_only_overlap_without_a_lock() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let servers = [testkit::private_redis().await, testkit::private_redis().await, testkit::private_redis().await];
    let redlock: Vec<String> = servers.iter().map(PrivateRedis::url).collect();
    // Long timeouts, so that a busy machine causes no failures.
    let config = Config { ttl: TIMEOUT, patience: TIMEOUT, redlock_patience: TIMEOUT, redlock, ..config(&redis) };
    for strategy in Strategy::ALL {
        let locks = Locks::with_strategy(config.clone(), strategy, Some(cluster.clone())).unwrap();
        let report = bench::contend(|_| locks.clone(), CONTENTION).await;
        assert!(report.locks > 0 && report.failures == 0, "{strategy}: {report:?}");
        let guards = !matches!(strategy, Strategy::None | Strategy::Database);
        assert_eq!(report.violations == 0, guards, "{strategy}: {report:?}");
        assert!(report.wait_quantile(1.0) >= report.wait_quantile(0.5) && report.rate() > 0.0);
    }
}

/// A custom lock, such as a transaction that locks a row.
struct Row(OwnedMutexGuard<()>);

impl CriticalSection for Row {
    async fn exit(self) -> bool {
        drop(self.0);
        true
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn custom_locks_can_be_benchmarked() {
    let directory = tempfile::tempdir().unwrap();
    let row = Arc::new(Mutex::new(()));
    let enter = move |_, _, _| {
        let row = Arc::clone(&row);
        async move { Ok(Row(row.lock_owned().await)) }
    };
    let detector = OverlapDetector::across_processes(1, directory.path()).unwrap();
    let report = bench::contend_by(enter, Contention { keys: 1, ..CONTENTION }, detector).await;
    assert!(report.locks > 0 && report.failures == 0 && report.violations == 0, "{report:?}");
}
