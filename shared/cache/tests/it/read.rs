//! Reading, loading and storing values, in memcached and in the process.

use std::{
    convert::Infallible,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use cache::{
    Cache, Config, InProcessConfig, Key, Kind, LoadError, Loaded, Policy, ReadOptions, Source, Stamp, unix_millis,
};
use testkit::SchedulingDelay;

use crate::env::{
    LONG_TTL, Memcached, Row, Stock, any, at_version, cached, config, get, get_with, key, process, text, wait_until,
    with_policy, with_ttl,
};

#[tokio::test]
async fn values_loaded_by_one_process_are_read_by_others() {
    let memcached = Memcached::start().await;
    let (config, row) = (config(&memcached), Row::new());
    let [a, b] = [0, 1].map(|_| process(&config));
    assert!(cached(&a, "gift 20%").await.is_none());
    assert_eq!(get(&a, "gift 20%", &row).await.source, Source::Loaded);
    wait_until("the value is stored", async || cached(&b, "gift 20%").await.is_some()).await;
    let found = get(&b, "gift 20%", &row).await;
    assert_eq!((text(&found), found.source, found.stamp.sees), ("1", Source::Cache, 10));
    assert_eq!(row.loads(), 1);
    assert!(cached(&b, "gift 20").await.is_none());
}

#[tokio::test]
async fn values_that_are_not_fresh_enough_are_loaded() {
    let memcached = Memcached::start().await;
    let (config, row) = (config(&memcached), Row::new());
    let cache = process(&config);
    get(&cache, "a", &row).await;
    wait_until("the value is stored", async || cached(&cache, "a").await.is_some()).await;
    assert!(cache.get(&key("a"), &any().at_position(10)).await.is_some());
    assert!(cache.get(&key("a"), &any().at_position(11)).await.is_none());
    row.change();
    let seen = get_with(&cache, "a", &row, &any().at_position(20)).await;
    assert_eq!((text(&seen), seen.source, row.loads()), ("2", Source::Loaded, 2));
    wait_until("the entry is replaced", async || cached(&cache, "a").await.as_deref() == Some("2")).await;
    tokio::time::sleep(Duration::from_millis(20)).await;
    let young = get_with(&cache, "a", &row, &ReadOptions::within(Duration::from_millis(10))).await;
    assert_eq!((young.source, row.loads()), (Source::Loaded, 3));
}

#[tokio::test]
async fn missing_values_are_cached_for_a_while() {
    let memcached = Memcached::start().await;
    let config = Config { negative_ttl: Duration::from_millis(300), ..config(&memcached) };
    let (cache, loads) = (process(&config), Arc::new(AtomicUsize::new(0)));
    let lookup = async || {
        let loads = Arc::clone(&loads);
        let absent = move || async move {
            loads.fetch_add(1, Ordering::SeqCst);
            Ok::<_, Infallible>(Loaded {
                value: None,
                stamp: Stamp { sees: 5, read_at: unix_millis(), ..Stamp::default() },
                lags: false,
            })
        };
        cache.get_or_load(&key("a"), &any(), absent).await.unwrap()
    };
    assert!(lookup().await.value.is_none());
    wait_until("the absence is stored", async || lookup().await.source == Source::Cache).await;
    let before = loads.load(Ordering::SeqCst);
    wait_until("the value is loaded again", async || {
        lookup().await;
        loads.load(Ordering::SeqCst) > before
    })
    .await;
}

#[tokio::test]
async fn the_ttl_is_applied_when_reading() {
    let memcached = Memcached::start().await;
    let (config, row) = (config(&memcached), Row::new());
    let [long, short] = [LONG_TTL, Duration::from_millis(200)].map(|ttl| with_ttl(&config, Policy::Aside, ttl));
    get(&long, "a", &row).await;
    wait_until("the value is stored", async || cached(&long, "a").await.is_some()).await;
    wait_until("the entry is too old for a shorter ttl", async || cached(&short, "a").await.is_none()).await;
    assert!(cached(&long, "a").await.is_some());
    get(&short, "a", &row).await;
    wait_until("the value is loaded again", async || row.loads() == 2).await;
}

struct Lists;

impl Kind for Lists {
    const NAME: &'static str = "lists";
    const SCHEMA: u16 = 1;
    type Value = Vec<u64>;
}

async fn load_list(cache: &Cache, name: &str, list: Vec<u64>) -> Source {
    let load = move || async move {
        Ok::<_, Infallible>(Loaded { value: Some(list), stamp: at_version(1).stamp, lags: false })
    };
    let got = cache.get_or_load(&Key::<Lists>::new(name), &any(), load).await.unwrap();
    assert!(got.value.is_some());
    got.source
}

#[tokio::test]
async fn large_values_are_compressed_and_too_large_ones_not_cached() {
    let memcached = Memcached::start().await;
    let config = Config { largest: 8 << 10, ..config(&memcached) };
    let cache = process(&config);
    let (regular, random) = ((0..5_000).collect::<Vec<u64>>(), (1..5_000_u64).map(|i| i.wrapping_mul(i << 33 | 7919)));
    let random: Vec<u64> = random.collect();
    assert_eq!(load_list(&cache, "regular", vec![7; 5_000]).await, Source::Loaded);
    wait_until("the value is stored", async || load_list(&cache, "regular", vec![]).await == Source::Cache).await;
    for _ in 0..3 {
        assert_eq!(load_list(&cache, "random", random.clone()).await, Source::Loaded);
    }
    assert!(regular.len() > 1);
    let raw = memcached.raw_client().await;
    let stored = raw.get("plumbline/lists.1:regular").send().await.unwrap().value.unwrap();
    assert!(stored.len() < 1_000, "{}", stored.len());
}

struct Newer;

impl Kind for Newer {
    const NAME: &'static str = "stock";
    const SCHEMA: u16 = 2;
    type Value = u64;
}

#[tokio::test]
async fn entries_of_another_schema_version_are_not_read() {
    let memcached = Memcached::start().await;
    let (config, row) = (config(&memcached), Row::new());
    let cache = process(&config);
    get(&cache, "a", &row).await;
    wait_until("the value is stored", async || cached(&cache, "a").await.is_some()).await;
    assert!(cache.get(&Key::<Newer>::new("a"), &any()).await.is_none());
}

#[tokio::test]
async fn invalid_data_is_replaced_by_a_load() {
    let memcached = Memcached::start().await;
    let (config, row) = (config(&memcached), Row::new());
    let (cache, raw) = (process(&config), memcached.raw_client().await);
    for junk in [&b"junk"[..], b"\x01", b"\x01\x10\0\0\0\0\0\0\0\0", b"\x01\xff"] {
        raw.set("plumbline/stock.1:a", junk).ttl_raw(60).send().await.unwrap();
        let before = row.loads();
        assert_eq!(text(&get(&cache, "a", &row).await), "1");
        assert_eq!(row.loads(), before + 1, "{junk:?}");
        wait_until("the data is replaced", async || cached(&cache, "a").await.is_some()).await;
    }
}

#[tokio::test]
async fn missing_keys_are_loaded_in_one_call() {
    let memcached = Memcached::start().await;
    let config = config(&memcached);
    let [cache, other] = [0, 1].map(|_| process(&config));
    let calls: Arc<Mutex<Vec<Vec<String>>>> = Arc::default();
    let read = async |cache: &Cache, names: &[&str]| {
        let calls = Arc::clone(&calls);
        let load = move |keys: Vec<Key<Stock>>| {
            let texts: Vec<String> = keys.iter().map(|key| key.text().to_owned()).collect();
            calls.lock().unwrap().push(texts.clone());
            async move {
                let each = texts.iter().map(|text| Loaded { value: Some(text.to_uppercase()), ..at_version(1) });
                Ok::<_, Infallible>(each.collect())
            }
        };
        let keys: Vec<_> = names.iter().map(|name| key(name)).collect();
        let read = cache.get_many_or_load(&keys, &any(), load).await.unwrap();
        read.iter().map(|cached| text(cached).to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(read(&cache, &["a", "b", "a"]).await, ["A", "B", "A"]);
    wait_until("the values are stored", async || {
        cached(&other, "a").await.is_some() && cached(&other, "b").await.is_some()
    })
    .await;
    assert_eq!(read(&other, &["c", "b", "d", "a"]).await, ["C", "B", "D", "A"]);
    assert_eq!(read(&other, &[]).await, [""; 0]);
    assert_eq!(*calls.lock().unwrap(), [vec!["a", "b"], vec!["c", "d"]]);
    let many: Vec<String> = (0..1_000).map(|i| format!("k{i}")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(read(&other, &many).await.len(), 1_000);
    assert_eq!(calls.lock().unwrap().len(), 3);
}

#[tokio::test]
async fn all_waiting_readers_get_the_load_error_and_the_next_read_retries() {
    let memcached = Memcached::start().await;
    let cache = process(&config(&memcached));
    let calls = Arc::new(AtomicUsize::new(0));
    let fail = || {
        let calls = Arc::clone(&calls);
        move || async move {
            calls.fetch_add(1, Ordering::SeqCst);
            tokio::time::sleep(Duration::from_millis(50)).await;
            Err::<Loaded<String>, _>("no database")
        }
    };
    let (name, any) = (key("a"), any());
    let together = (0..10).map(|_| cache.get_or_load(&name, &any, fail()));
    for failed in futures::future::join_all(together).await {
        assert_eq!(failed.unwrap_err().to_string(), "no database");
    }
    assert_eq!(calls.load(Ordering::SeqCst), 1);
    // A failed load releases its lease, so the next reader does not wait.
    let row = Row::new();
    assert_eq!(text(&get(&process(&config(&memcached)), "a", &row).await), "1");
    let panics = || async { panic!("panic in the loader") };
    let ended: Result<_, LoadError<Infallible>> = cache.get_or_load(&key("b"), &any, panics).await;
    assert!(matches!(ended.unwrap_err(), LoadError::Aborted));
}

#[tokio::test]
async fn policy_off_neither_reads_nor_stores() {
    let memcached = Memcached::start().await;
    let (config, row) = (config(&memcached), Row::new());
    let (off, aside) = (with_policy(&config, Policy::Off), process(&config));
    get(&aside, "a", &row).await;
    wait_until("the value is stored", async || cached(&aside, "a").await.is_some()).await;
    assert_eq!(get(&off, "a", &row).await.source, Source::Loaded);
    assert!(cached(&off, "a").await.is_none());
    assert_eq!(row.loads(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn repeated_reads_are_served_in_process() {
    let memcached = Memcached::start().await;
    let in_process = InProcessConfig { ttl: Duration::from_secs(60), entries: 10, bytes: 10_000 };
    let config = config(&memcached);
    let (near, far) = (process(&Config { near: Some(in_process), ..config.clone() }), process(&config));
    let row = Row::new();
    get(&far, "a", &row).await;
    wait_until("the value is stored", async || cached(&far, "a").await.is_some()).await;
    assert_eq!(get(&near, "a", &row).await.source, Source::Cache);
    assert_eq!(get(&near, "a", &row).await.source, Source::Near);
    assert_eq!(
        get_with(&near, "a", &row, &any().at_position(10)).await.source,
        Source::Cache,
        "a required position bypasses the in-process cache"
    );
    // The process sees its own changes immediately and those of others within a second.
    let changed = row.change();
    near.apply_change(&key("a"), changed.value, changed.stamp).await;
    assert_eq!(text(&get(&near, "a", &row).await), "2");
    let changed = row.change();
    far.apply_change(&key("a"), changed.value, changed.stamp).await;
    let (since, delay) = (Instant::now(), SchedulingDelay::measure());
    wait_until("the change is visible", async || text(&get(&near, "a", &row).await) == "3").await;
    assert!(since.elapsed() < Duration::from_millis(1_500) + delay.tolerance(), "{:?}", since.elapsed());
}

#[tokio::test(flavor = "multi_thread")]
async fn the_number_of_entries_in_process_is_limited() {
    let memcached = Memcached::start().await;
    let in_process = InProcessConfig { ttl: Duration::from_secs(1), entries: 3, bytes: 10_000 };
    let cache = process(&Config { near: Some(in_process), ..config(&memcached) });
    let row = Row::new();
    for i in 0..10 {
        get(&cache, &format!("k{i}"), &row).await;
    }
    assert_eq!(get(&cache, "k9", &row).await.source, Source::Near);
    memcached.kill().await;
    assert_eq!(get(&cache, "k8", &row).await.source, Source::Near);
    assert_eq!(get(&cache, "k0", &row).await.source, Source::Loaded);
}
