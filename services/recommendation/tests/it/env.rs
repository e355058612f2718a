//! Topics with their own prefix for each test, instances of the service on free ports, and a producer.

use contracts::{
    OrderId, Timestamp,
    event::{Event, OrderConfirmed, Topic},
    rest::Recommendations,
};
use messaging::topics;
use recommendation::app::{App, Config};
use reqwest::StatusCode;
use serde_json::{Value, json};
pub(crate) use testkit::wait_for;
use testkit::{ConsoleProducer, ServiceVariables};

pub(crate) struct TestEnv {
    variables: ServiceVariables,
    http: reqwest::Client,
}

impl TestEnv {
    pub(crate) async fn open() -> Self {
        let env = Self {
            variables: ServiceVariables::isolated().await,
            // No idle connections: a stopping server checks only once a second whether they are closed.
            http: reqwest::Client::builder().pool_max_idle_per_host(0).build().unwrap(),
        };
        topics::create_topics(env.variables.kafka_bootstrap(), &env.variables.topics()).await.unwrap();
        env
    }

    pub(crate) async fn producer(&self) -> Producer {
        let topic = self.variables.topics().name(Topic::Orders);
        Producer(ConsoleProducer::start(self.variables.kafka_bootstrap(), &topic).await)
    }

    /// Starts an instance with additional environment variables.
    pub(crate) async fn start(&self, variables: &[(&str, &str)]) -> App {
        App::build(self.variables.with(variables).config(Config::read)).await.unwrap()
    }

    pub(crate) async fn get(&self, app: &App, path: &str) -> (StatusCode, Value) {
        let response = self.http.get(format!("http://{}{path}", app.address())).send().await.unwrap();
        let status = response.status();
        (status, response.json().await.unwrap())
    }

    /// Returns the recommended products with their counts, and the number of orders in the model.
    pub(crate) async fn recommendations(&self, app: &App, query: &str) -> (Vec<(String, u64)>, u64) {
        let (status, body) = self.get(app, &format!("/recommendations?{query}")).await;
        assert_eq!(status, 200, "{body}");
        let found: Recommendations = serde_json::from_value(body).unwrap();
        (found.items.into_iter().map(|item| (item.sku.to_string(), item.together)).collect(), found.orders_learnt)
    }

    /// Waits until the model of an instance has this many orders.
    pub(crate) async fn wait_for_orders(&self, app: &App, orders: u64) {
        wait_for(&format!("{orders} orders in the model"), async || {
            let (_, count) = self.recommendations(app, "sku=NONE").await;
            (count >= orders).then_some(())
        })
        .await;
    }

    pub(crate) async fn wait_until_ready(&self, app: &App) {
        wait_for("the instance to be ready", async || {
            let (status, _) = self.get(app, "/readyz").await;
            (status == StatusCode::OK).then_some(())
        })
        .await;
    }
}

/// A producer of order events.
pub(crate) struct Producer(ConsoleProducer);

impl Producer {
    /// Sends messages, each with a CloudEvents type, a key and a value.
    pub(crate) async fn send(&mut self, messages: &[(&str, String, String)]) {
        for (event_type, key, value) in messages {
            self.0.send(&[("ce_specversion", "1.0"), ("ce_type", event_type)], key, value).await;
        }
    }

    /// Publishes the confirmation of an order with one unit of each product.
    pub(crate) async fn confirm(&mut self, order: OrderId, skus: &[&str]) {
        self.send(&[confirmation(order, skus)]).await;
    }
}

pub(crate) fn confirmation(order: OrderId, skus: &[&str]) -> (&'static str, String, String) {
    let lines: Vec<Value> = skus.iter().map(|sku| json!({"sku": sku, "quantity": 1})).collect();
    let body = json!({"order_id": order, "lines": lines, "decided_at": Timestamp::now()});
    (OrderConfirmed::TYPE, order.to_string(), body.to_string())
}
