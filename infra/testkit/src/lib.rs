#![doc = include_str!("../README.md")]

pub mod child;
mod kafka;
mod postgres;
mod span_collector;
pub mod sql;
mod variables;
mod wait;

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use coordination::Cluster;
pub use local::servers::PrivateRedis;
use local::{
    coordinators::{self, CoordinatorCluster},
    servers::{Config, ServerEndpoints, Servers},
    test_run::{COORDINATORS_VARIABLE, SERVERS_VARIABLE, SHARED_SERVERS, TRACES_VARIABLE},
    trace_store,
};
use tokio::sync::OnceCell;

pub use self::{
    child::{ServiceProcess, TestProcess},
    kafka::{ConsoleProducer, TopicRecorder},
    postgres::ReplicatedPostgres,
    span_collector::{SpanCollector, attribute},
    variables::ServiceVariables,
    wait::{SchedulingDelay, TIMEOUT, wait_for, wait_until},
};

static SERVERS: OnceCell<TestServers> = OnceCell::const_new();
static COORDINATORS: OnceCell<TestCoordinators> = OnceCell::const_new();
static NEXT_ID: AtomicU32 = AtomicU32::new(0);

/// PostgreSQL and Kafka, shared by all tests of this process.
#[derive(Debug)]
pub struct TestServers {
    endpoints: ServerEndpoints,
    bootstrap: String,
    /// Set if this process started the servers.
    _own: Option<Servers>,
}

/// A new database with its own role.
#[derive(Debug, Clone)]
pub struct TestDatabase {
    url: String,
}

impl TestDatabase {
    /// Returns the URL with the password.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl TestServers {
    /// Returns the address of Kafka.
    pub fn kafka_bootstrap(&self) -> &str {
        &self.bootstrap
    }

    /// Creates a database whose name begins with `name`.
    ///
    /// # Panics
    /// Panics if the database can't be created.
    pub async fn database(&self, name: &str) -> TestDatabase {
        // The process ID distinguishes test programs that share the servers.
        let name = format!("{name}_{}_{}", std::process::id(), next_id());
        let created = self.endpoints.postgres().create_database(&name, &name).await;
        TestDatabase { url: created.unwrap_or_else(|error| panic!("could not create a test database: {error}")) }
    }
}

/// Returns the servers of the test run. Without any, the first call starts servers that end with this process.
///
/// # Panics
/// Panics if the servers don't start. The message names missing programs and how to install them.
pub async fn servers() -> &'static TestServers {
    SERVERS
        .get_or_init(async || {
            let running = std::env::var(SERVERS_VARIABLE).ok().map(|json| parse_endpoints(&json));
            let own = if running.is_none() { Some(start().await) } else { None };
            let endpoints = running.or_else(|| own.as_ref().map(|own| own.addresses().clone())).unwrap_or_default();
            let bootstrap = endpoints.kafka().bootstrap();
            TestServers { endpoints, bootstrap, _own: own }
        })
        .await
}

/// A coordination cluster, shared by all tests of this process.
#[derive(Debug)]
pub struct TestCoordinators {
    endpoints: Vec<String>,
    /// Set if this process started the cluster.
    _own: Option<CoordinatorCluster>,
}

impl TestCoordinators {
    /// Returns the client URLs. Every test must begin its keys with its own [`unique_prefix`].
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }
}

/// Returns the coordinators of the test run. Without any, the first call starts one that ends with this process.
///
/// # Panics
/// Panics if the coordinator doesn't start.
pub async fn coordinators() -> &'static TestCoordinators {
    COORDINATORS
        .get_or_init(async || match std::env::var(COORDINATORS_VARIABLE) {
            Ok(running) => TestCoordinators { endpoints: running.split(',').map(str::to_owned).collect(), _own: None },
            Err(_) => {
                let own = private_coordinators(1).await;
                TestCoordinators { endpoints: own.endpoints(), _own: Some(own) }
            }
        })
        .await
}

/// Returns a client of the shared coordinators, with a key prefix that no other test uses.
pub async fn cluster() -> Cluster {
    cluster_at(coordinators().await.endpoints())
}

/// Returns a client of these coordinators, with a key prefix that no other test uses and a timeout for a busy machine.
pub fn cluster_at(endpoints: &[String]) -> Cluster {
    let config = coordination::Config::new(endpoints, unique_prefix());
    Cluster::new(coordination::Config { patience: Duration::from_secs(30), ..config }).expect("valid endpoints")
}

/// Starts a separate coordination cluster, whose members the test may kill, pause and restart.
///
/// # Panics
/// Panics if the cluster doesn't start.
pub async fn private_coordinators(members: u16) -> CoordinatorCluster {
    let started = CoordinatorCluster::start(coordinators::Config::test(members)).await;
    started.unwrap_or_else(|error| panic!("test coordinators failed to start: {error}"))
}

/// Returns the trace store for shops in tests.
///
/// # Panics
/// Panics if [`TRACES_VARIABLE`] has another value than `embedded` or `jaeger`.
pub fn trace_store() -> trace_store::TraceStoreKind {
    match std::env::var(TRACES_VARIABLE).as_deref() {
        Err(_) | Ok("embedded") => trace_store::TraceStoreKind::Embedded,
        Ok("jaeger") => trace_store::TraceStoreKind::Jaeger,
        Ok(other) => panic!("invalid {TRACES_VARIABLE} {other:?}; expected embedded or jaeger"),
    }
}

/// Starts a separate Redis server that the test may kill, pause, restart and restore.
///
/// # Panics
/// Panics if the server doesn't start.
pub async fn private_redis() -> PrivateRedis {
    let started = PrivateRedis::start().await;
    started.unwrap_or_else(|error| panic!("test Redis failed to start: {error}"))
}

/// Starts a PostgreSQL with a replica that no other test uses, before or afterwards.
///
/// # Panics
/// Panics if the servers don't start.
pub async fn private_replicated_postgres() -> Servers {
    let started = postgres::start().await;
    started.unwrap_or_else(|error| panic!("replicated test PostgreSQL failed to start: {error}"))
}

/// Returns a PostgreSQL with a replica for exclusive use by one test. Later tests may reuse it.
///
/// # Panics
/// Panics if the servers don't start.
pub async fn replicated_postgres() -> ReplicatedPostgres {
    let acquired = ReplicatedPostgres::acquire().await;
    acquired.unwrap_or_else(|error| panic!("replicated test PostgreSQL failed to start: {error}"))
}

fn parse_endpoints(json: &str) -> ServerEndpoints {
    serde_json::from_str(json)
        .unwrap_or_else(|error| panic!("{SERVERS_VARIABLE} contains no valid server addresses: {error}"))
}

async fn start() -> Servers {
    let servers = Servers::start(Config::test(SHARED_SERVERS), |_| {}).await;
    servers.unwrap_or_else(|error| panic!("test servers failed to start: {error}"))
}

/// Removes the label `otel_scope_name` from metrics in Prometheus' format, so that tests can name a series briefly.
pub fn without_scope(metrics: &str) -> String {
    let mut parts = metrics.split("otel_scope_name=\"");
    let first = parts.next().unwrap_or_default().to_owned();
    let text = parts.fold(first, |text, part| text + part.split_once('"').map_or(part, |(_, rest)| rest));
    text.replace(",}", "}").replace(",,", ",").replace("{,", "{").replace("{}", "")
}

/// Returns a prefix for the topics and keys of one test.
pub fn unique_prefix() -> String {
    format!("t{}-{}-", std::process::id(), next_id())
}

fn next_id() -> u32 {
    NEXT_ID.fetch_add(1, Ordering::Relaxed)
}
