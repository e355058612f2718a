//! Holders and waiters in child processes that are killed and paused.

use std::{
    path::Path,
    time::{Duration, Instant},
};

use coordination::Cluster;
use local::process::Signal;
use locks::{FencingToken, Guard, Keys, LockError, Locks, Request, Strategy, inspect};
use testkit::{
    SchedulingDelay, TestProcess,
    child::{messages, role, send},
};

use crate::{
    env::{Resource, Superseded, TIMEOUT, TTL, cluster, config, config_at, lock, process, request, wait_until},
    spans_and_metrics, strategy_switch,
};

/// Starts a process that locks, checks and releases a key on command.
fn start_holder(url: &str, strategy: Strategy, cluster: &Cluster) -> TestProcess {
    TestProcess::start(&format!("holder {url} {strategy} {}", connection_arguments(cluster)), [])
}

/// Starts a process that follows the strategy setting and locks in a loop until it is stopped.
pub(crate) fn start_member(url: &str, cluster: &Cluster, directory: &Path) -> TestProcess {
    TestProcess::start(&format!("member {url} {} {}", directory.display(), connection_arguments(cluster)), [])
}

/// Returns the arguments with which a child process connects to these coordinators: endpoint and prefix.
fn connection_arguments(cluster: &Cluster) -> String {
    format!("{} {}", cluster.endpoint(), cluster.config().prefix)
}

fn connect(endpoint: &str, prefix: &str) -> Cluster {
    let config = coordination::Config::new([endpoint], prefix);
    Cluster::new(coordination::Config { patience: TIMEOUT, ..config }).unwrap()
}

/// Runs the role of a child process. Does nothing in the test process itself.
#[test]
fn child() {
    let Some(role) = role() else { return };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let words: Vec<&str> = role.split(' ').collect();
    match words.as_slice() {
        ["holder", url, strategy, endpoint, prefix] => {
            let config = config_at(url);
            let locks =
                || Locks::with_strategy(config, strategy.parse().unwrap(), Some(connect(endpoint, prefix))).unwrap();
            runtime.block_on(async { hold(locks()).await });
        }
        ["member", url, directory, endpoint, prefix] => {
            runtime.block_on(strategy_switch::run_member(url, &connect(endpoint, prefix), directory.as_ref()));
        }
        ["telemetry", url] => spans_and_metrics::record_telemetry(&runtime, url),
        other => panic!("unknown role {other:?}"),
    }
}

/// Locks `a` on command and reports its token and whether the lock is still held.
async fn hold(locks: Locks) {
    let (mut messages, mut held): (_, Option<Guard>) = (messages(), None);
    send("ready");
    while let Some(command) = messages.recv().await {
        match command.as_str() {
            "take" => {
                send("takes");
                let result: Result<Guard, LockError> = locks.lock(&Keys::one("a"), request()).await;
                let guard = held.insert(result.unwrap());
                send(&guard.token().map(|token| token.to_i128()).unwrap_or_default().to_string());
            }
            "check" => send(if held.as_ref().is_some_and(|guard| guard.check().is_ok()) { "held" } else { "lost" }),
            "release" => {
                let released = held.take().unwrap().release().await;
                send(if released.held { "held" } else { "lost" });
            }
            other => panic!("unknown command {other:?}"),
        }
    }
}

async fn acquire(child: &mut TestProcess) -> Option<FencingToken> {
    child.send("take").await;
    assert_eq!(child.receive().await, "takes");
    FencingToken::from_i128(child.receive().await.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_holder_blocks_its_key_for_one_ttl() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let survivor = process(&redis, Strategy::RedisFenced, &cluster);
    let mut holder = start_holder(&redis.url(), Strategy::RedisFenced, &cluster);
    assert_eq!(holder.receive().await, "ready");
    let first_token = acquire(&mut holder).await.unwrap();
    let waiting = tokio::spawn(async move { lock(&survivor, "a").await });
    let config = config(&redis);
    wait_until("the survivor waits", async || !inspect::held(&config, None).await.unwrap().held[0].waiters.is_empty())
        .await;
    let delay = SchedulingDelay::measure();
    holder.kill().await;
    let killed = Instant::now();
    let guard = waiting.await.unwrap();
    assert!(killed.elapsed() < TTL + TTL / 2 + delay.tolerance(), "{:?}", killed.elapsed());
    assert!(guard.token().unwrap() > first_token);
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_a_holder_paused_beyond_its_ttl_are_rejected() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let other = process(&redis, Strategy::RedisFenced, &cluster);
    let resource = Resource::new(10);
    let mut holder = start_holder(&redis.url(), Strategy::RedisFenced, &cluster);
    assert_eq!(holder.receive().await, "ready");
    let old_token = acquire(&mut holder).await;
    holder.send("check").await;
    assert_eq!(holder.receive().await, "held");
    let read = resource.stock();
    holder.signal(Signal::SIGSTOP);
    let guard = lock(&other, "a").await;
    resource.store(resource.stock() - 1, guard.token()).unwrap();
    guard.release().await;
    holder.signal(Signal::SIGCONT);
    holder.send("check").await;
    assert_eq!(holder.receive().await, "lost", "the lock was not renewed during the pause");
    assert_eq!((resource.store(read - 1, old_token), resource.stock()), (Err(Superseded), 9));
    holder.send("release").await;
    assert_eq!(holder.receive().await, "lost");
    assert!(lock(&other, "a").await.release().await.held, "a late release leaves the lock of another owner alone");
}

/// The first waiter is killed or paused. Those behind it continue.
#[tokio::test(flavor = "multi_thread")]
async fn a_dead_or_paused_waiter_delays_others_briefly() {
    let (redis, cluster) = (testkit::private_redis().await, cluster().await);
    let config = config(&redis);
    let wait_for_waiters = async |count: usize| {
        wait_until("all processes wait", async || {
            inspect::held(&config, None).await.unwrap().held[0].waiters.len() == count
        })
        .await;
    };
    for signal in [Signal::SIGKILL, Signal::SIGSTOP] {
        let [a, b] = [0, 1].map(|_| process(&redis, Strategy::Redis, &cluster));
        let guard = a.lock(&Keys::one("a"), Request::within(TIMEOUT)).await.unwrap();
        let mut first = start_holder(&redis.url(), Strategy::Redis, &cluster);
        assert_eq!(first.receive().await, "ready");
        first.send("take").await;
        wait_for_waiters(1).await;
        let second = tokio::spawn(async move { b.lock(&Keys::one("a"), request()).await.unwrap() });
        wait_for_waiters(2).await;
        if signal == Signal::SIGKILL {
            first.kill().await;
        } else {
            first.signal(signal);
        }
        let delay = SchedulingDelay::measure();
        guard.release().await;
        let released = Instant::now();
        let guard = second.await.unwrap();
        // 600 ms until the waiter loses its place, then up to 200 ms until the next one retries.
        let max_wait = Duration::from_millis(1_500) + delay.tolerance();
        assert!(released.elapsed() < max_wait, "{signal}: {:?}", released.elapsed());
        assert!(guard.check().is_ok());
        if signal == Signal::SIGSTOP {
            first.signal(Signal::SIGCONT);
            guard.release().await;
            assert_eq!(first.receive().await, "takes");
            assert_eq!(first.receive().await, "0", "the paused waiter returns and gets the lock");
            first.send("release").await;
            assert_eq!(first.receive().await, "held");
        }
    }
}
