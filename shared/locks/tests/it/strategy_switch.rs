//! Switching the strategy while locks are acquired.

use std::{
    collections::HashMap,
    fs::File,
    path::Path,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use coordination::{
    Cluster, Name,
    settings::{self, Control, SettingsSync},
};
use locks::{Config, FencingToken, Guard, Keys, Locks, Strategy};
use testkit::{
    PrivateRedis,
    child::{messages, send},
};
use tokio::task::JoinSet;

use crate::{
    child,
    env::{TIMEOUT, cluster, config_at, lock, request, wait_until},
};

const STRATEGY: Name = Name::literal("inventory.lock-strategy");

/// Creates a client with its own view of the setting, queue and connections, as in a separate process.
pub(crate) fn member(redis: &PrivateRedis, cluster: &Cluster) -> (Locks, SettingsSync) {
    member_at(&redis.url(), cluster)
}

fn member_at(url: &str, cluster: &Cluster) -> (Locks, SettingsSync) {
    let mut definitions = settings::Definitions::new();
    let setting = definitions.define(STRATEGY, Strategy::setting(), "", "Lock strategy for stock").unwrap();
    let config = Config { membership: Duration::from_secs(5), redlock: vec![url.to_owned()], ..config_at(url) };
    let sync = settings::follow(cluster, definitions);
    (Locks::with_live_strategy(config, setting, cluster.clone()).unwrap(), sync)
}

pub(crate) async fn set(cluster: &Cluster, strategy: Strategy) {
    let control = Control::new(cluster);
    wait_until("the setting is defined", async || {
        control.set(&STRATEGY, Some(strategy.as_str()), "test").await.is_ok()
    })
    .await;
}

/// The holders of each key and their strategy.
#[derive(Default)]
struct Holders(Mutex<HashMap<u32, (Strategy, u32)>>);

impl Holders {
    fn enter(&self, key: u32, strategy: Strategy) {
        let mut held = self.0.lock().unwrap();
        let (other, count) = held.entry(key).or_insert((strategy, 0));
        assert!(*count == 0 || *other == strategy, "{strategy} and {other} lock {key} at the same time");
        let shares = matches!(strategy, Strategy::None | Strategy::Database);
        assert!(*count == 0 || shares, "{key} is locked twice with {strategy}");
        (*other, *count) = (strategy, *count + 1);
    }

    fn leave(&self, key: u32) {
        self.0.lock().unwrap().get_mut(&key).unwrap().1 -= 1;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_strategies_never_lock_a_key_at_the_same_time() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let members = [member(&redis, &cluster), member(&redis, &cluster)];
    let (held, done) = (Arc::new(Holders::default()), Arc::new(AtomicBool::new(false)));
    let mut tasks = JoinSet::new();
    for task in 0..6u32 {
        let (locks, held, done) = (members[task as usize % 2].0.clone(), Arc::clone(&held), Arc::clone(&done));
        tasks.spawn(async move {
            let mut last = FencingToken::ZERO;
            while !done.load(Ordering::Relaxed) {
                let key = task % 2;
                let guard = locks.lock(&Keys::one(key.to_string()), request()).await.unwrap();
                held.enter(key, guard.strategy());
                for _ in 0..20 {
                    tokio::task::yield_now().await;
                }
                held.leave(key);
                if let Some(token) = guard.token() {
                    assert!(token > last, "{token} after {last}: tokens must grow across switches");
                    last = token;
                }
                drop(guard);
            }
        });
    }
    use Strategy::{Coordination, Database, None, Redis, RedisFenced, Redlock};
    for strategy in [Redis, Coordination, RedisFenced, None, RedisFenced, Database, Redlock, Coordination, RedisFenced]
    {
        set(&cluster, strategy).await;
        for (locks, _) in &members {
            wait_until("the strategy is active", async || lock(locks, "probe").await.strategy() == strategy).await;
        }
    }
    done.store(true, Ordering::Relaxed);
    tasks.join_all().await;
}

/// A switch waits for the locks of all processes.
#[tokio::test(flavor = "multi_thread")]
async fn a_held_lock_delays_the_switch() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let [(a, _sync), (b, _other_sync)] = [member(&redis, &cluster), member(&redis, &cluster)];
    let guard = lock(&a, "x").await;
    assert_eq!(guard.strategy(), Strategy::RedisFenced);
    lock(&b, "y").await;
    set(&cluster, Strategy::Database).await;
    wait_until("the other process has stopped locking", async || b.try_lock(&Keys::one("y"), request()).await.is_err())
        .await;
    let waiting = tokio::spawn(async move { lock(&b, "x").await.strategy() });
    tokio::task::yield_now().await;
    assert!(guard.check().is_ok() && !waiting.is_finished());
    drop(guard);
    assert_eq!(tokio::time::timeout(TIMEOUT, waiting).await.unwrap().unwrap(), Strategy::Database);
}

/// A process that loses its connection to the coordinators treats its locks as lost before others continue without it.
#[tokio::test(flavor = "multi_thread")]
async fn a_disconnected_process_loses_its_locks() {
    let coordinators = testkit::private_coordinators(1).await;
    let config =
        coordination::Config { patience: TIMEOUT, ..coordination::Config::new(coordinators.endpoints(), "test") };
    let cluster = Cluster::new(config).unwrap();
    let redis = testkit::private_redis().await;
    let (locks, _sync) = member(&redis, &cluster);
    let guard = lock(&locks, "x").await;
    coordinators.pause(0);
    tokio::time::timeout(TIMEOUT, guard.lost()).await.unwrap();
    assert!(guard.check().is_err());
    assert!(locks.try_lock(&Keys::one("y"), request()).await.is_err());
    drop(guard);
    coordinators.resume(0);
    assert!(lock(&locks, "x").await.check().is_ok());
    coordinators.stop().await;
}

/// Locks one key in a loop and reports each new strategy, until told to stop. Then reports the number of overlaps with
/// other holders, which it detects by a file lock.
pub(crate) async fn run_member(url: &str, cluster: &Cluster, directory: &Path) {
    let (locks, _sync) = member_at(url, cluster);
    let (mut messages, mut last, mut overlaps) = (messages(), None, 0);
    let key = Keys::one("a");
    loop {
        let guard = tokio::select! {
            _ = messages.recv() => break,
            guard = locks.lock(&key, request()) => guard.unwrap(),
        };
        overlaps += u32::from(!is_alone(directory, &guard));
        let strategy = guard.strategy();
        drop(guard);
        if last.replace(strategy) != Some(strategy) {
            send(strategy.as_str());
        }
    }
    send(&overlaps.to_string());
}

/// Returns whether no other holder was in the critical section.
fn is_alone(directory: &Path, guard: &Guard) -> bool {
    let file = File::create(directory.join("inside")).unwrap();
    let is_alone = file.try_lock().is_ok();
    for _ in 0..20 {
        std::thread::yield_now();
    }
    // An overlap does not count if the lock expired meanwhile: the holder knows about it.
    let held = guard.check().is_ok();
    let _ = file.unlock();
    is_alone || !held
}

#[tokio::test(flavor = "multi_thread")]
async fn processes_switch_together() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let directory = tempfile::tempdir().unwrap();
    let mut members = [0, 1, 2].map(|_| child::start_member(&redis.url(), &cluster, directory.path()));
    for member in &mut members {
        assert_eq!(member.receive().await, "redis-fenced");
    }
    use Strategy::{Coordination, Redis, RedisFenced, Redlock};
    for strategy in [Redis, Coordination, RedisFenced, Redlock, Coordination, Redis] {
        set(&cluster, strategy).await;
        for member in &mut members {
            assert_eq!(member.receive().await, strategy.as_str());
        }
    }
    for member in &mut members {
        member.send("stop").await;
        assert_eq!(member.receive().await, "0", "two holders overlapped");
    }
}
