//! Test environment: a database, topics and consumer groups of its own, instances of the order service, and a stub for
//! the inventory service.

mod client;
mod events;

use std::{collections::HashMap, process::ExitStatus};

use messaging::{TopicNames, topics};
use order::{app::App, config::Config};
use sqlx::PgPool;
use testkit::ServiceVariables;
use testkit::TestServers;
pub(crate) use testkit::wait_for;

pub(crate) use self::{
    client::{Response, TestClient, order_request},
    events::{InventoryStub, PublishedEvents, decision_times, quantity},
};

pub(crate) struct TestEnv {
    servers: &'static TestServers,
    topics: TopicNames,
    /// The database of the order service.
    pub(crate) database: PgPool,
    pub(crate) variables: ServiceVariables,
    pub(crate) inventory: InventoryStub,
}

impl TestEnv {
    /// Creates an environment with the products A at 2.55, B at 1.00 and C at 0.10 pounds.
    pub(crate) async fn new() -> Self {
        let database = testkit::servers().await.database("order").await;
        Self::with_database(database.url().to_owned()).await
    }

    /// Creates an environment that uses an existing database.
    pub(crate) async fn with_database(database_url: String) -> Self {
        let servers = testkit::servers().await;
        let variables = ServiceVariables::isolated().await.with(&[("PLUMBLINE_DATABASE_URL", &database_url)]);
        let topics = variables.topics();
        topics::create_topics(servers.kafka_bootstrap(), &topics).await.unwrap();
        let database = PgPool::connect(&database_url).await.unwrap();
        let inventory = InventoryStub::start(servers, &topics).await;
        for (sku, minor) in [("A", 255), ("B", 100), ("C", 10)] {
            inventory.sells(sku, minor).await;
        }
        inventory.wait_until_published().await;
        Self { servers, topics, database, variables, inventory }
    }

    /// Starts an instance and waits until it accepts orders.
    pub(crate) async fn instance(&self) -> TestInstance {
        self.instance_with(&[]).await
    }

    /// Starts an instance with additional variables and waits until it accepts orders.
    pub(crate) async fn instance_with(&self, variables: &[(&str, &str)]) -> TestInstance {
        let app = App::build(self.variables.with(variables).config(Config::read)).await.unwrap();
        let client = TestClient::new(app.address());
        client.wait_until_ready().await;
        TestInstance { app, client }
    }

    /// Records all events published by the order service.
    pub(crate) fn published_events(&self) -> PublishedEvents {
        PublishedEvents::record(self.servers.kafka_bootstrap(), &self.topics)
    }

    /// Returns the number of dead letters for stock events and for the catalogue.
    pub(crate) async fn dead_letters(&self) -> (i64, i64) {
        let (kafka, topics) = (self.servers.kafka_bootstrap(), self.topics.clone());
        let counts = tokio::task::spawn_blocking(move || topics::dead_letter_counts(kafka, &topics)).await;
        let by_topic: HashMap<_, _> = counts.unwrap().unwrap().into_iter().collect();
        (by_topic[&contracts::event::Topic::Stock], by_topic[&contracts::event::Topic::Catalog])
    }

    /// Returns the number of stock events processed so far.
    pub(crate) async fn processed_messages(&self) -> i64 {
        self.number("SELECT coalesce(sum(next_offset), 0)::bigint FROM inbox_position").await
    }

    /// Returns a number from the database.
    pub(crate) async fn number(&self, query: &'static str) -> i64 {
        sqlx::query_scalar(query).fetch_one(&self.database).await.unwrap()
    }
}

/// A running instance and its client.
pub(crate) struct TestInstance {
    pub(crate) app: App,
    pub(crate) client: TestClient,
}

impl std::ops::Deref for TestInstance {
    type Target = TestClient;

    fn deref(&self) -> &TestClient {
        &self.client
    }
}

/// An instance that runs as a process of its own. Killed when dropped.
pub(crate) struct ServiceProcess {
    process: testkit::ServiceProcess,
    pub(crate) client: TestClient,
}

impl ServiceProcess {
    /// Starts an instance and waits until it accepts orders. It aborts at the crash point, if one is given.
    pub(crate) async fn start(env: &TestEnv, crash_at: Option<&str>) -> Self {
        let crash_at = crash_at.map(|point| ("PLUMBLINE_CRASH_AT", point));
        Self::start_with(env, crash_at.as_slice()).await
    }

    /// Starts an instance with additional variables and waits until it accepts orders.
    pub(crate) async fn start_with(env: &TestEnv, variables: &[(&str, &str)]) -> Self {
        let command = env.variables.with(variables).command(env!("CARGO_BIN_EXE_plumbline-order"));
        let process = testkit::ServiceProcess::start(command).await;
        let client = TestClient::new(process.address());
        client.wait_until_ready().await;
        Self { process, client }
    }

    pub(crate) fn id(&self) -> u32 {
        self.process.id()
    }

    /// Waits until the process has ended.
    pub(crate) async fn wait_for_exit(&mut self) -> ExitStatus {
        wait_for("the process to end", || {
            let ended = self.process.ended();
            async move { ended }
        })
        .await
    }
}
