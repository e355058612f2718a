//! The shared test environment.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering},
    },
    time::Duration,
};

use cache::{Cache, Cached, Config, Key, Kind, LoadError, Loaded, Policy, ReadOptions, Stamp, unix_millis};
use coordination::settings::Setting;
use local::servers::{self, Server, Servers};
use memcache::exp::AsyncMetaClient;
pub(crate) use testkit::{cluster, wait_until};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
    sync::Semaphore,
};

/// Timeout for steps that should not have to wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// A ttl that no test exceeds.
pub(crate) const LONG_TTL: Duration = Duration::from_secs(600);

/// Stock levels.
pub(crate) struct Stock;

impl Kind for Stock {
    const NAME: &'static str = "stock";
    const SCHEMA: u16 = 1;
    type Value = String;
}

pub(crate) fn key(text: &str) -> Key<Stock> {
    Key::new(text)
}

/// A memcached server used by one test.
pub(crate) struct Memcached(Servers);

impl Memcached {
    pub(crate) async fn start() -> Self {
        let config = servers::Config::test([Server::Memcached]);
        Self(Servers::start(config, |_| {}).await.unwrap_or_else(|error| panic!("memcached did not start: {error}")))
    }

    pub(crate) fn address(&self) -> String {
        self.0.memcached().address().to_string()
    }

    pub(crate) async fn kill(&self) {
        self.0.kill(Server::Memcached).await.unwrap();
    }

    /// Restarts the server empty, on the same port.
    pub(crate) async fn restart(&self) {
        self.0.restart(Server::Memcached).await.unwrap();
    }

    pub(crate) fn pause(&self) {
        self.0.pause(Server::Memcached).unwrap();
    }

    pub(crate) fn resume(&self) {
        self.0.resume(Server::Memcached).unwrap();
    }

    /// Returns a counter from the server's statistics.
    pub(crate) async fn count(&self, name: &str) -> u64 {
        let mut stream = TcpStream::connect(self.address()).await.unwrap();
        stream.write_all(b"stats\r\nquit\r\n").await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        let line = text.lines().find_map(|line| line.strip_prefix(&format!("STAT {name} "))).unwrap();
        line.trim().parse().unwrap()
    }

    /// Returns a plain client for direct access.
    pub(crate) async fn raw_client(&self) -> AsyncMetaClient {
        AsyncMetaClient::connect(self.address().as_str()).await.unwrap()
    }
}

/// Returns a configuration with a request timeout that is long enough for a busy machine.
pub(crate) fn config(memcached: &Memcached) -> Config {
    config_at([memcached.address()])
}

pub(crate) fn config_at<const N: usize>(servers: [String; N]) -> Config {
    Config { patience: Duration::from_secs(5), grace: Duration::ZERO, jitter: 0.0, ..Config::new(servers) }
}

/// Creates a cache with its own connections and loads, as in a separate process.
pub(crate) fn process(config: &Config) -> Cache {
    with_policy(config, Policy::Aside)
}

pub(crate) fn with_policy(config: &Config, policy: Policy) -> Cache {
    with_ttl(config, policy, LONG_TTL)
}

pub(crate) fn with_ttl(config: &Config, policy: Policy, ttl: Duration) -> Cache {
    Cache::with_policy(config.clone(), policy, Setting::fixed(ttl)).unwrap()
}

/// Accepts any value within the time to live.
pub(crate) fn any() -> ReadOptions {
    ReadOptions::any()
}

/// A database row that counts its reads. Its value is its version, and its position is ten times that.
#[derive(Debug, Clone)]
pub(crate) struct Row(Arc<RowState>);

#[derive(Debug)]
struct RowState {
    version: AtomicU64,
    loads: AtomicUsize,
    gate: Semaphore,
    delay: Duration,
}

pub(crate) type LoadResult = Result<Loaded<String>, Infallible>;

impl Row {
    pub(crate) fn new() -> Self {
        Self::with_delay(Duration::ZERO)
    }

    /// Creates a row that takes this long to read.
    pub(crate) fn with_delay(delay: Duration) -> Self {
        let gate = Semaphore::new(Semaphore::MAX_PERMITS);
        Self(Arc::new(RowState { version: AtomicU64::new(1), loads: AtomicUsize::new(0), gate, delay }))
    }

    pub(crate) fn loads(&self) -> usize {
        self.0.loads.load(Ordering::SeqCst)
    }

    /// Reads the row and counts the read.
    pub(crate) fn read(&self) -> Loaded<String> {
        self.0.loads.fetch_add(1, Ordering::SeqCst);
        self.current()
    }

    /// Returns the current value without counting a read.
    pub(crate) fn current(&self) -> Loaded<String> {
        at_version(self.0.version.load(Ordering::SeqCst))
    }

    /// Changes the row and returns the new value.
    pub(crate) fn change(&self) -> Loaded<String> {
        at_version(self.0.version.fetch_add(1, Ordering::SeqCst) + 1)
    }

    /// Returns a loader that reads the row.
    pub(crate) fn loader(&self) -> impl FnOnce() -> futures::future::BoxFuture<'static, LoadResult> + Send + use<> {
        let row = self.clone();
        move || {
            Box::pin(async move {
                let loaded = row.read();
                tokio::time::sleep(row.0.delay).await;
                let _open = row.0.gate.acquire().await.unwrap();
                Ok(loaded)
            })
        }
    }

    /// Blocks loads from finishing.
    pub(crate) fn block(&self) {
        self.0.gate.forget_permits(Semaphore::MAX_PERMITS);
    }

    pub(crate) fn unblock(&self) {
        self.0.gate.add_permits(1_000);
    }
}

pub(crate) fn at_version(version: u64) -> Loaded<String> {
    let stamp = Stamp { sees: version * 10, shows: version * 10, read_at: unix_millis(), version };
    Loaded { value: Some(version.to_string()), stamp, lags: false }
}

pub(crate) type ReadResult = Result<Cached<String>, LoadError<Infallible>>;

/// Reads the value from the cache, or loads it from the row.
pub(crate) async fn get(cache: &Cache, text: &str, row: &Row) -> Cached<String> {
    get_with(cache, text, row, &any()).await
}

pub(crate) async fn get_with(cache: &Cache, text: &str, row: &Row, options: &ReadOptions) -> Cached<String> {
    let got: ReadResult = cache.get_or_load(&key(text), options, row.loader()).await;
    got.unwrap()
}

pub(crate) fn text(cached: &Cached<String>) -> &str {
    cached.value.as_deref().map_or("", String::as_str)
}

/// Returns the cached value, if there is one.
pub(crate) async fn cached(cache: &Cache, name: &str) -> Option<String> {
    cache.get(&key(name), &any()).await.map(|cached| text(&cached).to_owned())
}
