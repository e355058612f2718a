//! The shared test environment.

use std::{sync::Mutex, time::Duration};

use coordination::Cluster;
use locks::{Config, FencingToken, Guard, Keys, Locks, Request, Strategy};
use testkit::PrivateRedis;
pub(crate) use testkit::{cluster, wait_until};

/// Timeout for steps that should not have to wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// A ttl that a test can wait for.
pub(crate) const TTL: Duration = Duration::from_millis(600);

pub(crate) fn config(redis: &PrivateRedis) -> Config {
    config_at(&redis.url())
}

pub(crate) fn config_at(url: &str) -> Config {
    Config { ttl: TTL, patience: Duration::from_millis(300), ..Config::new(url) }
}

/// Creates a client with its own queue and connections, as in a separate process.
pub(crate) fn process(redis: &PrivateRedis, strategy: Strategy, cluster: &Cluster) -> Locks {
    Locks::with_strategy(config(redis), strategy, Some(cluster.clone())).unwrap()
}

pub(crate) fn request() -> Request {
    Request::within(TIMEOUT)
}

pub(crate) async fn lock(locks: &Locks, key: &str) -> Guard {
    locks.lock(&Keys::one(key), request()).await.unwrap()
}

/// Opens a connection for direct access to the server.
pub(crate) async fn connection(redis: &PrivateRedis) -> redis::aio::MultiplexedConnection {
    redis::Client::open(redis.url()).unwrap().get_multiplexed_async_connection().await.unwrap()
}

/// Runs a command given as words separated by spaces.
pub(crate) async fn command(redis: &PrivateRedis, words: &str) -> redis::Value {
    let mut words = words.split(' ');
    let mut command = redis::cmd(words.next().unwrap());
    for word in words {
        command.arg(word);
    }
    command.query_async(&mut connection(redis).await).await.unwrap()
}

/// Returns the number of locked keys.
pub(crate) async fn count_locked(redis: &PrivateRedis) -> usize {
    let keys: Vec<String> = redis::from_redis_value(command(redis, "KEYS plumbline:locks:key:*").await).unwrap();
    keys.len()
}

/// The stock level of one product. Remembers the highest token it has seen, like a row in a database.
#[derive(Debug)]
pub(crate) struct Resource(Mutex<ResourceState>);

#[derive(Debug)]
struct ResourceState {
    stock: i64,
    seen: FencingToken,
    stored: Vec<FencingToken>,
}

/// The token is lower than one already seen.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Superseded;

impl Resource {
    pub(crate) fn new(stock: i64) -> Self {
        Self(Mutex::new(ResourceState { stock, seen: FencingToken::ZERO, stored: Vec::new() }))
    }

    pub(crate) fn stock(&self) -> i64 {
        self.0.lock().unwrap().stock
    }

    /// Stores a value computed from an earlier read. Without a token nothing is checked.
    pub(crate) fn store(&self, stock: i64, token: Option<FencingToken>) -> Result<(), Superseded> {
        let mut state = self.0.lock().unwrap();
        if let Some(token) = token {
            if token < state.seen {
                return Err(Superseded);
            }
            state.seen = token;
            state.stored.push(token);
        }
        state.stock = stock;
        Ok(())
    }

    /// Returns the tokens of all successful writes, in order.
    pub(crate) fn stored(&self) -> Vec<FencingToken> {
        self.0.lock().unwrap().stored.clone()
    }
}
