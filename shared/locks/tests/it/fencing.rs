//! Fencing tokens grow, whatever data Redis loses.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use locks::{FencingToken, Keys, Locks, Request, Strategy};
use rand::{Rng, SeedableRng, rngs::StdRng};
use testkit::PrivateRedis;
use tokio::task::JoinSet;

use crate::env::{Resource, Superseded, TIMEOUT, cluster, command, connection, lock, process, request, wait_until};

/// Acquires and releases a lock and returns its token.
async fn token(locks: &Locks) -> FencingToken {
    let guard = lock(locks, "a").await;
    let token = guard.token().unwrap();
    guard.release().await;
    token
}

/// Starts two processes that have already held locks, and returns the last token.
async fn setup() -> (PrivateRedis, Locks, Locks, FencingToken) {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [a, b] = [0, 1].map(|_| process(&redis, Strategy::RedisFenced, &cluster));
    let mut last = FencingToken::ZERO;
    for locks in [&a, &b, &a, &b] {
        let token = token(locks).await;
        assert!(token > last);
        last = token;
    }
    (redis, a, b, last)
}

async fn assert_grows(processes: [&Locks; 2], after: FencingToken) {
    let first = token(processes[0]).await;
    let second = token(processes[1]).await;
    assert!(after < first && first < second, "{after}, then {first} and {second}");
}

#[tokio::test(flavor = "multi_thread")]
async fn one_server_process_has_one_epoch() {
    let (_redis, a, b, last) = setup().await;
    let next = token(&a).await;
    assert_eq!((next.epoch(), next.counter()), (last.epoch(), last.counter() + 1));
    assert_eq!(token(&b).await.epoch(), last.epoch());
}

/// Pauses a holder beyond its ttl while another one takes over. Then the first holder writes a value based on its
/// earlier read.
///
/// The paused holder has its own thread and runtime, so its renewal is paused as well.
async fn write_after_expiry(strategy: Strategy) -> (Result<(), Superseded>, i64) {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [a, b] = [0, 1].map(|_| process(&redis, strategy, &cluster));
    let resource = Arc::new(Resource::new(10));
    let (locked, has_locked) = tokio::sync::oneshot::channel();
    let (resume, resumed) = std::sync::mpsc::channel();
    let shared = Arc::clone(&resource);
    let paused = std::thread::spawn(move || {
        tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(async {
            let guard = lock(&a, "a").await;
            let read = shared.stock();
            // The check succeeds, but the lock expires right after it.
            guard.check().unwrap();
            locked.send(()).unwrap();
            resumed.recv().unwrap();
            let stored = shared.store(read - 1, guard.token());
            assert!(guard.check().is_err() && !guard.release().await.held);
            stored
        })
    });
    has_locked.await.unwrap();
    let other = lock(&b, "a").await;
    resource.store(resource.stock() - 1, other.token()).unwrap();
    resume.send(()).unwrap();
    let stored = tokio::task::spawn_blocking(|| paused.join().unwrap()).await.unwrap();
    (stored, resource.stock())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_a_paused_holder_are_rejected_with_a_token() {
    assert_eq!(write_after_expiry(Strategy::RedisFenced).await, (Err(Superseded), 9));
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_a_paused_holder_are_accepted_without_a_token() {
    let (stored, stock) = write_after_expiry(Strategy::Redis).await;
    assert_eq!((stored, stock), (Ok(()), 9), "two sales of one item each, but the stock only fell from 10 to 9");
}

#[tokio::test(flavor = "multi_thread")]
async fn killed_and_restarted_empty() {
    let (redis, a, b, last) = setup().await;
    redis.kill().await;
    redis.restart().await;
    assert_grows([&a, &b], last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_from_an_older_dump() {
    let (redis, a, b, _) = setup().await;
    command(&redis, "SAVE").await;
    let mut last = FencingToken::ZERO;
    for _ in 0..20 {
        last = token(&a).await;
    }
    redis.kill().await;
    redis.restart().await;
    let fence: u32 = redis::from_redis_value(command(&redis, "EXISTS plumbline:locks:fence").await).unwrap();
    assert_eq!(fence, 1, "the dump contains the older fence");
    assert_grows([&b, &a], last).await;
}

/// Like [`restored_from_an_older_dump`], but the lock is held throughout and is part of the dump.
#[tokio::test(flavor = "multi_thread")]
async fn restored_with_a_lock_in_the_dump() {
    let (redis, a, b, _) = setup().await;
    let guard = lock(&a, "a").await;
    command(&redis, "SAVE").await;
    redis.kill().await;
    redis.restart().await;
    let last = guard.token().unwrap();
    drop(guard);
    assert_grows([&b, &a], last).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn flushed_while_held() {
    for flush in ["FLUSHALL", "FLUSHDB ASYNC"] {
        let (redis, a, b, _) = setup().await;
        let held = lock(&a, "a").await;
        command(&redis, flush).await;
        let other = lock(&b, "a").await;
        assert!(other.token() > held.token(), "{:?} after {:?}", other.token(), held.token());
        held.lost().await;
        assert!(!held.release().await.held);
        let last = other.token().unwrap();
        other.release().await;
        assert_grows([&a, &b], last).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn evicted() {
    let (redis, a, b, last) = setup().await;
    command(&redis, "DEL plumbline:locks:fence").await;
    assert_grows([&a, &b], last).await;
}

/// The replica lacks the last tokens and is promoted. Clients reach it at its own address here, as after a change of
/// DNS or a load balancer.
#[tokio::test(flavor = "multi_thread")]
async fn a_stale_replica_is_promoted() {
    let (master, cluster) = (testkit::private_redis().await, cluster().await);
    let replica = testkit::private_redis().await;
    let [a, b] = [0, 1].map(|_| process(&master, Strategy::RedisFenced, &cluster));
    let [c, d] = [0, 1].map(|_| process(&replica, Strategy::RedisFenced, &cluster));
    token(&a).await;
    replica.replicate_from(&master).await;
    // Disconnected from the master, the replica keeps its data while the master continues.
    command(&replica, "REPLICAOF 127.0.0.1 1").await;
    token(&a).await;
    let last = token(&b).await;
    replica.promote().await;
    assert_grows([&c, &d], last).await;
}

/// A master becomes a replica of outdated data, then a master again, in the same process and with the same connections.
#[tokio::test(flavor = "multi_thread")]
async fn a_master_takes_over_a_stale_replicas_data() {
    let (redis, a, b, _) = setup().await;
    let stale = testkit::private_redis().await;
    stale.replicate_from(&redis).await;
    stale.promote().await;
    token(&a).await;
    let last = token(&b).await;
    redis.replicate_from(&stale).await;
    redis.promote().await;
    assert_grows([&a, &b], last).await;
}

/// A replica reconnects, continues by partial resynchronization, and is promoted.
#[tokio::test(flavor = "multi_thread")]
async fn a_replica_is_promoted_after_a_partial_resynchronization() {
    let (master, cluster) = (testkit::private_redis().await, cluster().await);
    let replica = testkit::private_redis().await;
    let a = process(&master, Strategy::RedisFenced, &cluster);
    let [c, d] = [0, 1].map(|_| process(&replica, Strategy::RedisFenced, &cluster));
    replica.replicate_from(&master).await;
    token(&a).await;
    command(&master, "CLIENT KILL TYPE replica").await;
    let last = token(&a).await;
    wait_until("a partial resynchronization", async || {
        let info: String = redis::from_redis_value(command(&master, "INFO stats").await).unwrap();
        info.contains("sync_partial_ok:1")
    })
    .await;
    replica.promote().await;
    assert_grows([&c, &d], last).await;
}

/// A process that has seen newer tokens finds a server with an older epoch.
#[tokio::test(flavor = "multi_thread")]
async fn an_old_master_comes_back() {
    let (_redis, a, b, _) = setup().await;
    // Reported by a resource that has seen a higher token. These coordinators can't have assigned this epoch.
    a.observe(FencingToken::new(1_000, 0).unwrap());
    let error = a.try_lock(&Keys::one("a"), request()).await.unwrap_err();
    assert!(error.to_string().contains("lost data"), "{error}");
    let seen = token(&b).await;
    let newer = FencingToken::new(seen.epoch(), seen.counter() + 100).unwrap();
    b.observe(newer);
    assert!(token(&b).await > newer, "a new epoch is needed, since the current one is behind");
}

/// Two clients find no epoch. The slow one drew its number first and must not install it after the other.
#[tokio::test(flavor = "multi_thread")]
async fn an_epoch_without_its_claim_is_not_installed() {
    let (redis, a, b, _) = setup().await;
    let mut connection = connection(&redis).await;
    for _ in 0..30 {
        let (first, second, ()) = tokio::join!(token(&a), token(&b), async {
            let _: () = redis::cmd("FLUSHALL").query_async(&mut connection).await.unwrap();
        });
        assert_ne!(first, second);
        let later = token(&a).await;
        assert!(later > first.max(second), "{later} after {first} and {second}");
    }
}

/// Applies a random fault to the server.
async fn inject_fault(redis: &PrivateRedis, choice: u32, saved: &mut Option<Vec<u8>>) {
    match choice {
        0 => drop(command(redis, "FLUSHALL").await),
        1 => drop(command(redis, "DEL plumbline:locks:key:a").await),
        2 => drop(command(redis, "DEL plumbline:locks:fence").await),
        3 => drop(command(redis, "SCRIPT FLUSH").await),
        4 => drop(command(redis, "CLIENT KILL TYPE normal SKIPME yes").await),
        5 => {
            command(redis, "SAVE").await;
            *saved = redis.dump().ok();
        }
        6 | 7 => {
            redis.kill().await;
            redis.restore_dump(saved.as_deref().filter(|_| choice == 7)).unwrap();
            redis.restart().await;
        }
        _ => {
            redis.pause();
            tokio::task::yield_now().await;
            redis.resume();
        }
    }
}

/// Injects random faults to check that the scripts behave like the model. Holders write with their tokens, some of them
/// late. New tokens and the tokens of accepted writes must both grow.
#[tokio::test(flavor = "multi_thread")]
async fn tokens_grow_despite_faults() {
    let seed: u64 = std::env::var("LOCKS_SEED").map_or_else(|_| rand::random(), |seed| seed.parse().unwrap());
    println!("LOCKS_SEED={seed}");
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let resource = Arc::new(Resource::new(0));
    // The highest token so far. Later requests must get a higher one.
    let highest = Arc::new(Mutex::new(FencingToken::ZERO));
    let done = Arc::new(AtomicBool::new(false));
    let mut tasks = JoinSet::new();
    for task in 0..4u64 {
        let locks = process(&redis, Strategy::RedisFenced, &cluster);
        let (resource, highest, done) = (Arc::clone(&resource), Arc::clone(&highest), Arc::clone(&done));
        let mut random = StdRng::seed_from_u64(seed ^ task);
        tasks.spawn(async move {
            let mut acquired = 0u32;
            while !done.load(Ordering::Relaxed) {
                let before = *highest.lock().unwrap();
                let Ok(guard) = locks.lock(&Keys::one("a"), Request::within(TIMEOUT)).await else { continue };
                let token = guard.token().unwrap();
                assert!(token > before, "seed {seed}: {token} after {before}");
                acquired += 1;
                {
                    let mut highest = highest.lock().unwrap();
                    *highest = token.max(*highest);
                }
                for _ in 0..random.random_range(0..3) {
                    tokio::task::yield_now().await;
                }
                let _ = resource.store(0, Some(token));
                if random.random_bool(0.5) {
                    guard.release().await;
                }
            }
            acquired
        });
    }
    let (mut random, mut saved) = (StdRng::seed_from_u64(seed), None);
    for _ in 0..40 {
        inject_fault(&redis, random.random_range(0..9), &mut saved).await;
        let before = resource.stored().len();
        wait_until("holders have written again", async || resource.stored().len() > before + 3).await;
    }
    done.store(true, Ordering::Relaxed);
    let acquired: u32 = tasks.join_all().await.into_iter().sum();
    let stored = resource.stored();
    assert!(acquired >= 160 && stored.is_sorted(), "seed {seed}");
}
