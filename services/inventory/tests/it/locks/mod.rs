//! Lock failures: paused owners, data loss and outages of Redis, unavailable coordinators, and live changes of the
//! strategy.

mod contention;
mod outage;
mod paused_owner;
mod switching;

use std::{
    fs,
    process::{ExitStatus, Stdio},
};

use contracts::OrderId;
use coordination::Cluster;
use locks::FencingToken;
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde_json::Value;
use testkit::{PrivateRedis, ServiceProcess};
use tokio::time::timeout;

use crate::env::{TIMEOUT, TOKEN, TestEnv, send, wait_for, with_reservation};

struct LockFixture {
    env: TestEnv,
    redis: PrivateRedis,
    cluster: Cluster,
}

impl LockFixture {
    /// Starts one instance in this process, with a lock ttl in milliseconds.
    async fn start(strategy: &str, ttl: &str, variables: &[(&str, &str)]) -> Self {
        Self::start_with_coordinators(testkit::coordinators().await.endpoints(), strategy, ttl, variables).await
    }

    /// Like [`Self::start`], with these coordinators.
    async fn start_with_coordinators(
        coordinators: &[String],
        strategy: &str,
        ttl: &str,
        variables: &[(&str, &str)],
    ) -> Self {
        let redis = testkit::private_redis().await;
        let cluster = testkit::cluster_at(coordinators);
        let (url, endpoints) = (redis.url(), coordinators.join(","));
        let defaults = [
            ("PLUMBLINE_COORDINATORS", &*endpoints),
            ("PLUMBLINE_COORDINATION_PREFIX", &cluster.config().prefix),
            ("PLUMBLINE_INSTANCE", "inventory-1"),
            ("PLUMBLINE_REDIS_URL", &url),
            ("PLUMBLINE_LOCK_STRATEGY", strategy),
            ("PLUMBLINE_LOCK_TTL_MILLIS", ttl),
            ("PLUMBLINE_LOCK_PATIENCE_MILLIS", "30000"),
            ("PLUMBLINE_RESERVE_PATIENCE_SECONDS", "60"),
        ];
        let variables: Vec<_> = defaults.into_iter().chain(variables.iter().copied()).collect();
        Self { env: TestEnv::start_with(&variables).await, redis, cluster }
    }

    /// Starts another instance as a process that stops itself after it has checked its lock, right before it writes
    /// stock.
    async fn start_stopping_instance(&self) -> Instance {
        Instance::start(&self.env, "inventory-2", &[("PLUMBLINE_STOP_AT", "stock.before-write")]).await
    }

    /// Runs an instance as a process until it exits.
    async fn run_until_exit(&self, variables: &[(&str, &str)]) -> ExitStatus {
        let command = self.env.variables().with(variables).command(env!("CARGO_BIN_EXE_plumbline-inventory"));
        let mut command = tokio::process::Command::from(command);
        command.stderr(Stdio::null()).kill_on_drop(true);
        timeout(TIMEOUT, command.spawn().unwrap().wait()).await.unwrap().unwrap()
    }

    /// Replaces the instance in this process by separate processes, each with its own metrics.
    async fn replace_by_processes<const N: usize>(&mut self, variables: &[(&str, &str)]) -> [Instance; N] {
        self.env.apps.remove(0).stop().await;
        let mut instances = Vec::new();
        for n in 0..N {
            instances.push(Instance::start(&self.env, &format!("inventory-{}", n + 2), variables).await);
        }
        instances.try_into().ok().unwrap()
    }

    /// Stops these processes and the environment.
    async fn stop_processes(self, instances: impl IntoIterator<Item = Instance>) {
        instances.into_iter().for_each(drop);
        self.env.end().await;
    }

    /// Returns the available and the reserved quantity of a SKU from the database.
    async fn level(&self, sku: &str) -> (i64, i64) {
        sqlx::query_as("SELECT available, reserved FROM stock WHERE sku = $1")
            .bind(sku)
            .fetch_one(&self.env.database)
            .await
            .unwrap()
    }

    /// Returns the total quantity of a SKU in live reservations.
    async fn held(&self, sku: &str) -> i64 {
        sqlx::query_scalar(
            "SELECT coalesce(sum((line->>'quantity')::bigint), 0)::bigint
               FROM reservations, jsonb_array_elements(lines) AS line WHERE status IN (0, 1) AND line->>'sku' = $1",
        )
        .bind(sku)
        .fetch_one(&self.env.database)
        .await
        .unwrap()
    }

    /// Returns the greatest fencing token of a SKU's stock row.
    async fn token(&self, sku: &str) -> FencingToken {
        let (epoch, counter) = sqlx::query_as("SELECT token_epoch, token_counter FROM stock WHERE sku = $1")
            .bind(sku)
            .fetch_one(&self.env.database)
            .await
            .unwrap();
        FencingToken::from_columns(epoch, counter).unwrap()
    }
}

/// An instance in a process of its own, killed on drop.
pub(crate) struct Instance {
    process: ServiceProcess,
    http: reqwest::Client,
}

impl Instance {
    /// Starts an instance with a name and further variables, and waits until it serves requests.
    pub(crate) async fn start(env: &TestEnv, name: &str, variables: &[(&str, &str)]) -> Self {
        let mut command = env.variables().command(env!("CARGO_BIN_EXE_plumbline-inventory"));
        command.env("PLUMBLINE_INSTANCE", name).envs(variables.iter().copied());
        Self { process: ServiceProcess::start(command).await, http: reqwest::Client::new() }
    }

    /// Creates a request as the operator.
    fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("http://{}{path}", self.process.address())).bearer_auth(TOKEN)
    }

    async fn reserve(&self, id: OrderId, lines: &[(&str, i64)]) -> (StatusCode, Value) {
        send(with_reservation(self.request(Method::POST, "/reservations"), id, lines)).await
    }

    /// Returns the sum of all series of a metric with this label.
    async fn metric(&self, name: &str, label: &str) -> f64 {
        let text = self.request(Method::GET, "/metrics").send().await.unwrap().text().await.unwrap();
        let series = text.lines().filter(|line| line.starts_with(name) && line.contains(label));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum()
    }

    /// Waits until the process has stopped itself at its crash point.
    pub(crate) async fn wait_until_stopped(&self) {
        let stat = format!("/proc/{}/stat", self.process.id());
        wait_for("the process to stop itself", async || {
            let stat = fs::read_to_string(&stat).unwrap();
            // The state follows the process name, which is in parentheses.
            stat.rsplit_once(") ").unwrap().1.starts_with('T').then_some(())
        })
        .await;
    }

    /// Resumes the process.
    pub(crate) fn resume(&self) {
        kill(Pid::from_raw(self.process.id().cast_signed()), Signal::SIGCONT).unwrap();
    }
}
