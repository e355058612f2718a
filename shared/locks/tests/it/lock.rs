//! Acquiring, waiting and releasing.

use std::{
    collections::BTreeSet,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU32, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use futures::FutureExt;
use locks::{Keys, LockError, Locks, Request, Strategy};
use testkit::SchedulingDelay;
use tokio::task::JoinSet;

use crate::env::{TTL, cluster, command, config, count_locked, lock, process, request, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn many_keys_are_acquired_together_or_not_at_all() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [a, b] = [0, 1].map(|_| process(&redis, Strategy::RedisFenced, &cluster));
    let many = Keys::new((0..1_000).map(|i| format!("sku {i}"))).unwrap();
    let one = lock(&a, "sku 700").await;
    let result = b.try_lock(&many, request()).await;
    assert!(matches!(&result, Err(LockError::Busy { at: Some(key), .. }) if key == "sku 700"), "{result:?}");
    assert_eq!(count_locked(&redis).await, 1, "a failed attempt holds no keys");
    assert!(one.release().await.held);
    let guard = b.try_lock(&many, request()).await.unwrap();
    assert_eq!(count_locked(&redis).await, 1_000);
    assert!(matches!(a.try_lock(&Keys::one("sku 3"), request()).await, Err(LockError::Busy { .. })));
    assert!(guard.release().await.held);
    assert_eq!(count_locked(&redis).await, 0);
}

/// Two processes with many tasks lock overlapping sets of keys. No key has two holders, and every task gets its turn.
#[tokio::test(flavor = "multi_thread")]
async fn holders_never_overlap() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let processes = [0, 1].map(|_| process(&redis, Strategy::RedisFenced, &cluster));
    let held: Arc<Mutex<BTreeSet<u32>>> = Arc::default();
    let mut tasks = JoinSet::new();
    for task in 0..16u32 {
        let (locks, held) = (processes[task as usize % 2].clone(), Arc::clone(&held));
        tasks.spawn(async move {
            for turn in 0..25 {
                let set: BTreeSet<u32> = [task % 5, (task + turn) % 5, turn % 3].into();
                let keys = Keys::new(set.iter().map(u32::to_string)).unwrap();
                let guard = locks.lock(&keys, request()).await.unwrap();
                assert!(set.iter().all(|key| held.lock().unwrap().insert(*key)), "{set:?} has another holder");
                tokio::task::yield_now().await;
                held.lock().unwrap().retain(|key| !set.contains(key));
                if turn % 2 == 0 { drop(guard) } else { assert!(guard.release().await.held) }
            }
        });
    }
    tasks.join_all().await;
    wait_until("all keys are released", async || count_locked(&redis).await == 0).await;
}

/// Hands a lock over between processes 20,000 times. A lost wake-up delays a waiter by the retry interval of 200 ms.
/// Allows for some slow handovers on a busy machine.
#[tokio::test(flavor = "multi_thread")]
async fn no_wake_up_is_lost() {
    const TASKS: u64 = 9;
    const TIMES: u64 = 20_000;
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let processes = [0, 1, 2].map(|_| {
        let config = locks::Config { ttl: Duration::from_secs(60), ..config(&redis) };
        Locks::with_strategy(config, Strategy::RedisFenced, Some(cluster.clone())).unwrap()
    });
    let (remaining, slow) = (Arc::new(AtomicU64::new(TIMES)), Arc::new(AtomicU64::new(0)));
    let mut tasks = JoinSet::new();
    for task in 0..TASKS {
        let locks = processes[task as usize % 3].clone();
        let (remaining, slow) = (Arc::clone(&remaining), Arc::clone(&slow));
        tasks.spawn(async move {
            let decrement = |remaining: u64| remaining.checked_sub(1);
            while remaining.fetch_update(Ordering::Relaxed, Ordering::Relaxed, decrement).is_ok() {
                let started_at = Instant::now();
                drop(lock(&locks, "a").await);
                slow.fetch_add(u64::from(started_at.elapsed() > Duration::from_millis(200)), Ordering::Relaxed);
            }
        });
    }
    tasks.join_all().await;
    let slow = slow.load(Ordering::Relaxed);
    assert!(slow < TIMES / 100, "{slow} of {TIMES} waits were longer than 200 ms");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_holder_blocks_its_key_for_one_ttl() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let survivor = process(&redis, Strategy::RedisFenced, &cluster);
    // When the runtime ends, the renewal stops and nothing is released.
    let dead = process(&redis, Strategy::RedisFenced, &cluster);
    std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let guard = runtime.block_on(lock(&dead, "a"));
        drop(runtime);
        std::mem::forget((guard, dead));
    })
    .join()
    .unwrap();
    let (started_at, delay) = (Instant::now(), SchedulingDelay::measure());
    let _guard = lock(&survivor, "a").await;
    assert!(started_at.elapsed() < TTL + TTL / 2 + delay.tolerance(), "{:?}", started_at.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_is_renewed_while_it_is_held() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [a, b] = [0, 1].map(|_| process(&redis, Strategy::RedisFenced, &cluster));
    let guard = lock(&a, "a").await;
    let error = b.lock(&Keys::one("a"), Request::within(3 * TTL)).await.unwrap_err();
    assert!(matches!(error, LockError::TimedOut { last: None, .. }), "{error}");
    assert!(guard.check().is_ok() && guard.lost().now_or_never().is_none());
    assert!(guard.release().await.held);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_holder_notices_that_its_key_was_overwritten() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let locks = process(&redis, Strategy::Redis, &cluster);
    let guard = lock(&locks, "a").await;
    command(&redis, "SET plumbline:locks:key:a another").await;
    guard.lost().await;
    assert!(guard.check().is_err());
    assert!(!guard.release().await.held);
    let value: String = redis::from_redis_value(command(&redis, "GET plumbline:locks:key:a").await).unwrap();
    assert_eq!(value, "another", "a release leaves the key of another owner alone");
}

/// The holder counts the ttl from when it sent the command, so it needs no answer from the paused server.
#[tokio::test(flavor = "multi_thread")]
async fn a_lock_on_a_paused_server_is_lost_before_its_ttl_ends() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let locks = process(&redis, Strategy::RedisFenced, &cluster);
    let guard = lock(&locks, "a").await;
    redis.pause();
    let (paused, delay) = (Instant::now(), SchedulingDelay::measure());
    guard.lost().await;
    assert!(paused.elapsed() < TTL + delay.tolerance(), "{:?}", paused.elapsed());
    redis.resume();
    drop(guard);
    lock(&locks, "a").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cancelled_requests_leave_no_locks_behind() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [a, b] = [0, 1].map(|_| process(&redis, Strategy::RedisFenced, &cluster));
    let cancelled = Arc::new(AtomicU32::new(0));
    let mut tasks = JoinSet::new();
    for task in 0..40u64 {
        let (locks, cancelled) = (if task % 2 == 0 { a.clone() } else { b.clone() }, Arc::clone(&cancelled));
        tasks.spawn(async move {
            for turn in 0..20 {
                // Up to about a round trip, so that requests are dropped before, during and after the acquisition.
                let timeout = Duration::from_micros((task * 37 + turn * 91) % 1_500);
                let key = Keys::one("a");
                let acquisition = locks.lock(&key, request());
                if tokio::time::timeout(timeout, acquisition).await.is_err() {
                    cancelled.fetch_add(1, Ordering::Relaxed);
                }
            }
        });
    }
    tasks.join_all().await;
    assert!(cancelled.load(Ordering::Relaxed) > 0);
    wait_until("all keys are released", async || count_locked(&redis).await == 0).await;
    for locks in [a, b] {
        assert!(lock(&locks, "a").await.release().await.held, "no request is queued");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn strategies_without_a_lock_service_hold_nothing() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    for strategy in [Strategy::None, Strategy::Database] {
        let locks = process(&redis, strategy, &cluster);
        let [a, b] = [lock(&locks, "a").await, lock(&locks, "a").await];
        assert_eq!((a.strategy(), a.token(), b.check()), (strategy, None, Ok(())));
        assert!(a.release().await.held);
    }
    assert_eq!(count_locked(&redis).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_are_available_again_after_a_server_restart() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let locks = process(&redis, Strategy::Redis, &cluster);
    lock(&locks, "a").await.release().await;
    redis.kill().await;
    let error = locks.try_lock(&Keys::one("a"), request()).await.unwrap_err();
    assert!(matches!(error, LockError::Failed { .. }), "{error}");
    let timed_out = locks.lock(&Keys::one("a"), Request::within(Duration::from_millis(200))).await.unwrap_err();
    assert!(matches!(timed_out, LockError::TimedOut { last: Some(_), .. }), "{timed_out}");
    let (guard, ()) = tokio::join!(lock(&locks, "a"), redis.restart());
    assert!(guard.release().await.held);
}
