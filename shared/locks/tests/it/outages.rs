//! Errors distinguish an outage from a long queue.

use std::time::Duration;

use coordination::Cluster;
use locks::{AttemptError, Config, Keys, LockError, Locks, Request, Strategy};

use crate::{
    env::{TIMEOUT, cluster, config, lock, process, request, wait_until},
    strategy_switch::{member, set},
};

async fn lock_error(locks: &Locks, key: &str, wait: Duration) -> LockError {
    locks.lock(&Keys::one(key), Request::within(wait)).await.unwrap_err()
}

fn last_error(error: &LockError) -> Option<&AttemptError> {
    match error {
        LockError::TimedOut { last, .. } => last.as_deref(),
        _ => panic!("expected a timeout, not {error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_queue_is_not_an_outage() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    for strategy in [Strategy::Redis, Strategy::RedisFenced, Strategy::Coordination] {
        let [a, b] = [0, 1].map(|_| process(&redis, strategy, &cluster));
        let _held = lock(&a, "a").await;
        for locks in [&a, &b] {
            let error = lock_error(locks, "a", Duration::from_millis(300)).await;
            assert!(last_error(&error).is_none() && !error.is_outage(), "{strategy}: {error}");
        }
        let busy = b.try_lock(&Keys::one("a"), request()).await.unwrap_err();
        assert!(!busy.is_outage(), "{busy}");
    }
}

/// Requests queued behind another in the same process report its error, but only while it lasts.
#[tokio::test(flavor = "multi_thread")]
async fn an_unavailable_server_is_an_outage_for_all_queued_requests() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let locks = process(&redis, Strategy::RedisFenced, &cluster);
    lock(&locks, "a").await.release().await;
    redis.kill().await;
    let wait = Duration::from_millis(500);
    let (head, queued) = tokio::join!(lock_error(&locks, "a", wait), lock_error(&locks, "a", wait));
    for error in [head, queued] {
        assert!(matches!(last_error(&error), Some(AttemptError::Server(_))) && error.is_outage(), "{error}");
    }
    // Uses another key, since the local queue of `a` may not be empty yet.
    let error = locks.try_lock(&Keys::one("b"), request()).await.unwrap_err();
    assert!(error.is_outage(), "{error}");
    redis.restart().await;
    let other = process(&redis, Strategy::RedisFenced, &cluster);
    let _held = lock(&other, "a").await;
    let error = lock_error(&locks, "a", wait).await;
    assert!(!error.is_outage(), "{error}");
}

/// A paused server still runs the commands it received, although their senders have given up or retried.
#[tokio::test(flavor = "multi_thread")]
async fn keys_acquired_by_a_resumed_server_are_released() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    for strategy in [Strategy::Redis, Strategy::RedisFenced] {
        let config = Config { ttl: TIMEOUT * 10, ..config(&redis) };
        let [waiting, cancelled, next] =
            [0, 1, 2].map(|_| Locks::with_strategy(config.clone(), strategy, Some(cluster.clone())).unwrap());
        for locks in [&waiting, &cancelled, &next] {
            lock(locks, "a").await.release().await;
        }
        redis.pause();
        let result = tokio::time::timeout(Duration::from_millis(50), lock(&cancelled, "b")).await;
        assert!(result.is_err(), "the paused server answered");
        let error = lock_error(&waiting, "a", Duration::from_secs(1)).await;
        assert!(error.is_outage(), "{error}");
        redis.resume();
        for key in ["a", "b"] {
            assert!(lock(&next, key).await.release().await.held, "{strategy}: {key}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_missing_configuration_is_not_an_outage() {
    let redis = testkit::private_redis().await;
    let missing = Locks::with_strategy(config(&redis), Strategy::RedisFenced, None).unwrap();
    let error = missing.lock(&Keys::one("a"), request()).await.unwrap_err();
    assert!(matches!(error, LockError::Failed { .. }) && !error.is_outage(), "{error}");
}

/// Redis is empty and needs an epoch, or the coordinators hold the locks themselves.
#[tokio::test(flavor = "multi_thread")]
async fn unavailable_coordinators_are_an_outage() {
    let coordinators = testkit::private_coordinators(1).await;
    let settings = coordination::Config::new(coordinators.endpoints(), "test");
    let settings = coordination::Config { request_timeout: Duration::from_millis(200), patience: TIMEOUT, ..settings };
    let cluster = Cluster::new(settings).unwrap();
    let redis = testkit::private_redis().await;
    coordinators.pause(0);
    for strategy in [Strategy::RedisFenced, Strategy::Coordination] {
        let locks =
            Locks::with_strategy(Config { ttl: TIMEOUT, ..config(&redis) }, strategy, Some(cluster.clone())).unwrap();
        let error = lock_error(&locks, "a", Duration::from_secs(1)).await;
        assert!(error.is_outage(), "{strategy}: {error}");
        assert!(
            matches!(
                last_error(&error),
                Some(AttemptError::NoEpoch | AttemptError::Epoch(_) | AttemptError::NoCoordinator)
            ),
            "{error}"
        );
    }
    coordinators.resume(0);
    coordinators.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_strategy_switch_is_an_outage() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [(a, _sync), (b, _other_sync)] = [member(&redis, &cluster), member(&redis, &cluster)];
    let _held = lock(&a, "x").await;
    lock(&b, "y").await;
    set(&cluster, Strategy::Redis).await;
    wait_until("the other process has stopped locking", async || b.try_lock(&Keys::one("y"), request()).await.is_err())
        .await;
    let error = lock_error(&b, "y", Duration::from_millis(100)).await;
    assert!(matches!(last_error(&error), Some(AttemptError::Switching)) && error.is_outage(), "{error}");
}
