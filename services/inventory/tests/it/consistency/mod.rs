//! Consistency levels of reads from cache, replica and primary.

mod cache;
mod replica;
mod sessions;

use contracts::consistency::{AGE_MS_HEADER, LEVEL_HEADER, SERVED_BY_HEADER, SESSION_HEADER, VERSION_HEADER};
use coordination::{Cluster, Name, settings::Control};
use local::servers::{Config, Server, Servers};
use reqwest::{Method, RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use testkit::ReplicatedPostgres;

use crate::env::{TOKEN, TestEnv, wait_for};

/// Signs the session tokens of the tests.
const KEY: (&str, &str) = ("PLUMBLINE_SESSION_KEY", "a key of the tests alone");

struct ReplicaFixture {
    env: TestEnv,
    /// The primary and its replica, if there is one.
    replicated: Option<ReplicatedPostgres>,
    /// The memcached server, if there is a cache.
    memcached: Option<Servers>,
    /// The coordinators with the cache settings, if there is a cache.
    cluster: Option<Cluster>,
}

/// A response with its consistency headers.
#[derive(Debug, Clone)]
struct ReadResponse {
    status: StatusCode,
    served_by: String,
    age: String,
    age_ms: Option<u64>,
    version: Option<i64>,
    token: Option<String>,
    body: Value,
}

impl ReadResponse {
    /// Returns the store that served the read, and the available quantity.
    #[track_caller]
    fn stock(&self) -> (&str, i64) {
        assert_eq!(self.status, 200, "{self:?}");
        (&self.served_by, self.body["available"].as_i64().unwrap())
    }

    /// Returns whether the replica served the read.
    fn is_from_replica(&self) -> bool {
        self.served_by == "replica"
    }

    fn token(&self) -> &str {
        self.token.as_deref().unwrap_or_else(|| panic!("no token: {self:?}"))
    }
}

impl ReplicaFixture {
    /// Starts one instance and creates product A with a stock of 10, which the replica has received.
    async fn start(variables: &[(&str, &str)]) -> Self {
        let servers = testkit::replicated_postgres().await;
        let (primary, replica) = servers.database("inventory").await;
        let defaults = [("PLUMBLINE_DATABASE_REPLICA_URL", &*replica), KEY];
        let variables: Vec<_> = defaults.into_iter().chain(variables.iter().copied()).collect();
        let env = TestEnv::start_on(&primary, &variables).await;
        env.stock_up(&[("A", 10)]).await;
        let fixture = Self { env, replicated: Some(servers), memcached: None, cluster: None };
        fixture.wait_for_replica(10).await;
        fixture
    }

    /// Starts instances with a memcached server of their own and a ttl of one hour, and creates product A with a stock
    /// of 10. There is no replica.
    async fn cached(instances: usize, variables: &[(&str, &str)]) -> Self {
        let database = testkit::servers().await.database("inventory").await;
        Self::cached_on(database.url(), instances, variables).await
    }

    /// Like [`Self::cached`], with a replica whose replication can be paused.
    async fn cached_with_replica(instances: usize) -> Self {
        let servers = testkit::replicated_postgres().await;
        let (primary, replica) = servers.database("inventory").await;
        let variables = [("PLUMBLINE_DATABASE_REPLICA_URL", &*replica)];
        Self { replicated: Some(servers), ..Self::cached_on(&primary, instances, &variables).await }
    }

    async fn cached_on(primary: &str, instances: usize, variables: &[(&str, &str)]) -> Self {
        let memcached = Servers::start(Config::test([Server::Memcached]), |_| {}).await.unwrap();
        let coordinators = testkit::coordinators().await.endpoints();
        let cluster = testkit::cluster_at(coordinators);
        let (address, endpoints) = (memcached.memcached().address().to_string(), coordinators.join(","));
        let defaults = [
            KEY,
            ("PLUMBLINE_MEMCACHED", &*address),
            ("PLUMBLINE_CACHE_TTL_MILLIS", "3600000"),
            ("PLUMBLINE_COORDINATORS", &endpoints),
            ("PLUMBLINE_COORDINATION_PREFIX", &cluster.config().prefix),
            ("PLUMBLINE_INSTANCE", "inventory-1"),
        ];
        let variables: Vec<_> = defaults.into_iter().chain(variables.iter().copied()).collect();
        let mut env = TestEnv::start_on(primary, &variables).await;
        for _ in 1..instances {
            env.start_another().await;
        }
        env.stock_up(&[("A", 10)]).await;
        Self { env, replicated: None, memcached: Some(memcached), cluster: Some(cluster) }
    }

    /// Returns the primary and its replica. Panics if there is no replica.
    fn servers(&self) -> &Servers {
        self.replicated.as_ref().unwrap()
    }

    /// Returns the memcached server. Panics if there is no cache.
    fn memcached(&self) -> &Servers {
        self.memcached.as_ref().unwrap()
    }

    /// Sets the cache policy of all instances.
    async fn set_policy(&self, policy: &str) {
        let control = Control::new(self.cluster.as_ref().unwrap());
        control.set(&Name::literal("cache.policy"), Some(policy), "a test").await.unwrap();
    }

    /// Reads from one of the instances.
    async fn read_of(&self, instance: usize, path: &str, level: &str, token: Option<&str>) -> ReadResponse {
        let request = self.env.request_of(instance, Method::GET, path).header(LEVEL_HEADER, level);
        read_response(with_session(request, token).send().await.unwrap()).await
    }

    /// Waits until the cache serves an eventual read of one of the instances.
    async fn read_from_cache(&self, instance: usize, path: &str) -> ReadResponse {
        wait_for("the cache to serve the read", async || {
            Some(self.read_of(instance, path, "eventual", None).await).filter(|response| response.served_by == "cache")
        })
        .await
    }

    /// Waits until an eventual read of A from one of the instances returns this available quantity.
    async fn wait_for_stock(&self, instance: usize, available: i64) {
        wait_for("the change to be visible", async || {
            let response = self.read_of(instance, "/stock/A", "eventual", None).await;
            (response.stock().1 == available).then_some(())
        })
        .await;
    }

    /// Waits until the replica serves an eventual read of A with this available quantity.
    async fn wait_for_replica(&self, available: i64) {
        wait_for("the replica to serve the read", async || {
            let response = self.stock("eventual", None).await;
            (response.status == 200 && response.stock() == ("replica", available)).then_some(())
        })
        .await;
    }

    /// Returns the replica's response. On a busy machine the replica may be considered unavailable for a while, and the
    /// primary serves the reads.
    async fn read_from_replica(&self, path: &str, level: &str, token: Option<&str>) -> ReadResponse {
        wait_for("the replica to serve the read", async || {
            Some(self.read(path, level, token).await).filter(|response| {
                // 503 if the primary is down at that time.
                assert!(
                    response.is_from_replica() || response.served_by == "primary" || response.status == 503,
                    "{response:?}"
                );
                response.is_from_replica()
            })
        })
        .await
    }

    async fn pause(&self) {
        self.servers().replica().pause_replay().await.unwrap();
    }

    async fn resume(&self) {
        self.servers().replica().resume_replay().await.unwrap();
    }

    /// Reads the stock level of A.
    async fn stock(&self, level: &str, token: Option<&str>) -> ReadResponse {
        self.read("/stock/A", level, token).await
    }

    async fn read(&self, path: &str, level: &str, token: Option<&str>) -> ReadResponse {
        let request = self.env.request(Method::GET, path).header(LEVEL_HEADER, level);
        read_response(with_session(request, token).send().await.unwrap()).await
    }

    /// Sends a request as the operator.
    async fn write(&self, method: Method, path: &str, body: Value, token: Option<&str>) -> ReadResponse {
        let request = self.env.request(method, path).bearer_auth(TOKEN).json(&body);
        read_response(with_session(request, token).send().await.unwrap()).await
    }

    /// Adjusts the stock of A.
    async fn adjust(&self, delta: i64, token: Option<&str>) -> ReadResponse {
        let body = json!({"delta": delta, "reason": "count"});
        let response = self.write(Method::POST, "/stock/A/adjustments", body, token).await;
        assert_eq!(response.status, 200, "{response:?}");
        response
    }

    async fn end(self) {
        self.env.end().await;
    }
}

fn with_session(request: RequestBuilder, token: Option<&str>) -> RequestBuilder {
    token.into_iter().fold(request, |request, token| request.header(SESSION_HEADER, token))
}

async fn read_response(response: Response) -> ReadResponse {
    let header = |name: &str| response.headers().get(name).map(|value| value.to_str().unwrap().to_owned());
    let (status, token) = (response.status(), header(SESSION_HEADER));
    let (served_by, age) = (header(SERVED_BY_HEADER).unwrap_or_default(), header("age").unwrap_or_default());
    let age_ms = header(AGE_MS_HEADER).map(|age| age.parse().unwrap());
    let version = header(VERSION_HEADER).map(|version| version.parse().unwrap());
    ReadResponse { status, served_by, age, age_ms, version, token, body: response.json().await.unwrap() }
}
