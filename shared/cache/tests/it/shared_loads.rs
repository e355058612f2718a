//! Loads that many readers share, and loads of processes that die or are slow.

use std::{
    convert::Infallible,
    time::{Duration, Instant},
};

use cache::{Config, LoadError, Source};
use futures::future::{join, join_all};
use testkit::{TestProcess, child::send};
use tokio::{
    runtime::Runtime,
    time::{sleep, timeout},
};

use crate::env::{
    LoadResult, Memcached, ReadResult, Row, TIMEOUT, any, cached, config, config_at, get, key, process, text,
    wait_until,
};

const CALLERS: usize = 1_000;
const LOAD: Duration = Duration::from_millis(30);
const LEASE: Duration = Duration::from_millis(400);

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_callers_of_three_instances_load_once() {
    let memcached = Memcached::start().await;
    let config = config(&memcached);
    let caches = [0, 1, 2].map(|_| process(&config));
    let row = Row::with_delay(LOAD);
    for round in 0..5 {
        let name = format!("hot {round}");
        let callers = (0..CALLERS).map(|caller| {
            let (cache, row, name) = (caches[caller % 3].clone(), row.clone(), name.clone());
            tokio::spawn(async move {
                let since = Instant::now();
                let source = get(&cache, &name, &row).await.source;
                (source, since.elapsed())
            })
        });
        let done = join_all(callers).await.into_iter().map(Result::unwrap).collect::<Vec<_>>();
        assert_eq!(row.loads(), round + 1);
        assert_eq!(done.iter().filter(|(source, _)| *source == Source::Loaded).count(), 1);
        let max_wait = done.iter().map(|(_, took)| *took).max().unwrap();
        println!("longest of {CALLERS}: {max_wait:?}");
        assert!(max_wait < config.lease, "a reader waited for a lease to expire: {max_wait:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn many_keys_loaded_by_another_process_are_awaited_together() {
    let memcached = Memcached::start().await;
    let config = config(&memcached);
    let [a, b] = [0, 1].map(|_| process(&config));
    let row = Row::with_delay(Duration::from_millis(200));
    let names: Vec<String> = (0..20).map(|i| format!("k{i}")).collect();
    let first = join_all(names.iter().map(|name| get(&a, name, &row)));
    let second = async {
        wait_until("all loads are running", async || row.loads() == 20).await;
        let keys: Vec<_> = names.iter().map(|name| key(name)).collect();
        let never = |_| async { panic!("the other process loads these keys") };
        let read: Result<_, LoadError<Infallible>> = b.get_many_or_load(&keys, &any(), never).await;
        read.unwrap()
    };
    let (_, read) = timeout(TIMEOUT, join(first, second)).await.unwrap();
    assert!(read.iter().all(|cached| cached.source == Source::Cache));
    assert_eq!((row.loads(), read.len()), (20, 20));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancelled_caller_does_not_cancel_the_shared_load() {
    let memcached = Memcached::start().await;
    let cache = process(&config(&memcached));
    let row = Row::new();
    row.block();
    let first = tokio::spawn({
        let (cache, row) = (cache.clone(), row.clone());
        async move { get(&cache, "a", &row).await }
    });
    wait_until("the load is running", async || row.loads() == 1).await;
    let second = tokio::spawn({
        let (cache, row) = (cache.clone(), row.clone());
        async move { get(&cache, "a", &row).await }
    });
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    row.unblock();
    assert_ne!(second.await.unwrap().source, Source::Loaded);
    wait_until("the value is stored", async || cached(&cache, "a").await.is_some()).await;
    assert_eq!(row.loads(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_crash_during_a_load_delays_others_by_its_lease() {
    let memcached = Memcached::start().await;
    let config = Config { lease: LEASE, ..config(&memcached) };
    let (cache, row) = (process(&config), Row::new());
    let mut child = TestProcess::start(&format!("load {}", memcached.address()), []);
    assert_eq!(child.receive().await, "loads");
    child.kill().await;
    let since = Instant::now();
    assert_eq!(text(&get(&cache, "a", &row).await), "1");
    let took = since.elapsed();
    assert!(took >= LEASE / 2 && took < LEASE * 10, "{took:?}");
    wait_until("the value is stored", async || cached(&cache, "a").await.is_some()).await;
}

/// Starts a load that never finishes, in a child process.
pub(crate) fn load_forever(runtime: &Runtime, address: &str) {
    runtime.block_on(async {
        let cache = process(&config_at([address.to_owned()]));
        let load = || async {
            send("loads");
            std::future::pending::<LoadResult>().await
        };
        let _: ReadResult = cache.get_or_load(&key("a"), &any(), load).await;
    });
}

/// The process that was granted the load may never have received the answer.
#[tokio::test(flavor = "multi_thread")]
async fn a_granted_load_without_a_lease_delays_others_by_two_timeouts() {
    let memcached = Memcached::start().await;
    let config = Config { lease: TIMEOUT, ..config(&memcached) };
    let raw = memcached.raw_client().await;
    assert!(raw.get("plumbline/stock.1:a").lease_ttl(30).send().await.unwrap().won_lease());
    let (cache, row, since) = (process(&config), Row::new(), Instant::now());
    assert!(cached(&cache, "a").await.is_none());
    assert_eq!(text(&get(&cache, "a", &row).await), "1");
    let took = since.elapsed();
    assert!(took >= config.patience * 2 && took < TIMEOUT, "{took:?}");
    wait_until("the value is stored", async || cached(&cache, "a").await.is_some()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn storing_on_a_slow_server_is_retried() {
    let memcached = Memcached::start().await;
    let patience = Duration::from_millis(400);
    let config = Config { lease: TIMEOUT, patience, faults: 100, ..config(&memcached) };
    let [slow, other] = [0, 1].map(|_| process(&config));
    let row = Row::new();
    row.block();
    let loading = tokio::spawn({
        let (slow, row) = (slow.clone(), row.clone());
        async move { text(&get(&slow, "a", &row).await).to_owned() }
    });
    wait_until("the load is running", async || row.loads() == 1).await;
    memcached.pause();
    row.unblock();
    assert_eq!(loading.await.unwrap(), "1", "readers get the value before it is stored");
    sleep(patience * 3 / 2).await;
    memcached.resume();
    let since = Instant::now();
    assert_eq!(text(&get(&other, "a", &row).await), "1");
    assert!(since.elapsed() < TIMEOUT, "the reader waited for a lease that was not released");
    assert_eq!(row.loads(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn others_do_not_wait_for_a_load_that_takes_much_longer_than_the_last() {
    let memcached = Memcached::start().await;
    let config = Config { lease: TIMEOUT, grace: Duration::ZERO, ..config(&memcached) };
    let [slow, other] = [0, 1].map(|_| process(&config));
    let [row, quick] = [0, 1].map(|_| Row::new());
    get(&slow, "a", &row).await;
    wait_until("the value is stored", async || cached(&slow, "a").await.is_some()).await;
    let [changed, _] = [row.change(), quick.change()];
    slow.apply_change(&key("a"), changed.value, changed.stamp).await;
    row.block();
    let loading = tokio::spawn({
        let row = row.clone();
        async move { text(&get(&slow, "a", &row).await).to_owned() }
    });
    wait_until("the load is running", async || row.loads() == 2).await;
    let since = Instant::now();
    assert_eq!(text(&get(&other, "a", &quick).await), "2");
    assert!(since.elapsed() < TIMEOUT && quick.loads() == 1);
    row.unblock();
    assert_eq!(loading.await.unwrap(), "2");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_load_that_outlives_its_lease_is_still_stored() {
    let memcached = Memcached::start().await;
    let config = Config { lease: Duration::from_millis(100), ..config(&memcached) };
    let [a, b] = [0, 1].map(|_| process(&config));
    let row = Row::with_delay(Duration::from_millis(300));
    let (one, other) = tokio::join!(get(&a, "a", &row), get(&b, "a", &row));
    assert_eq!([text(&one), text(&other)], ["1", "1"]);
    assert!(row.loads() <= 2);
    wait_until("the value is stored", async || cached(&a, "a").await.is_some()).await;
}
