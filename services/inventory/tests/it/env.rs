//! An isolated environment for each test: a database, prefixed topics, and service instances on free ports.

use std::collections::HashMap;

use contracts::{
    Currency, Money, OrderId, OrderLine, Sku, StockLine, Timestamp,
    event::{Event, OrderCancelled, OrderConfirmed, OrderPlaced, Topic},
    inventory::{Reservation, ReservationStatus, Stock},
};
use inventory::{app::App, config::Config};
use messaging::{BUCKETS, Message, outbox, topics};
use reqwest::{Method, RequestBuilder, StatusCode};
use serde::Serialize;
use serde_json::{Value, json};
use sqlx::PgPool;
use testkit::{ServiceVariables, TopicRecorder};
pub(crate) use testkit::{TIMEOUT, wait_for};

pub(crate) const TOKEN: &str = "the-operators-own";

pub(crate) struct TestEnv {
    pub(crate) apps: Vec<App>,
    pub(crate) database: PgPool,
    variables: ServiceVariables,
    http: reqwest::Client,
    stock: TopicRecorder,
}

impl TestEnv {
    pub(crate) async fn start() -> Self {
        Self::start_with(&[]).await
    }

    /// Starts an instance with further variables.
    pub(crate) async fn start_with(variables: &[(&str, &str)]) -> Self {
        let servers = testkit::servers().await;
        Self::start_on(servers.database("inventory").await.url(), variables).await
    }

    /// Like [`Self::start_with`], on a given database.
    pub(crate) async fn start_on(database_url: &str, variables: &[(&str, &str)]) -> Self {
        let defaults = [
            ("PLUMBLINE_DATABASE_URL", database_url),
            ("PLUMBLINE_DATABASE_POOL", "6"),
            ("PLUMBLINE_OPERATOR_TOKEN", TOKEN),
        ];
        let variables = ServiceVariables::isolated().await.with(&defaults).with(variables);
        let app = App::build(variables.config(Config::read)).await.unwrap();
        let stock = TopicRecorder::start(variables.kafka_bootstrap(), &variables.topics(), Topic::Stock);
        let database = PgPool::connect(database_url).await.unwrap();
        // Idle connections would delay the shutdown of the server, which checks for them only once a second.
        let http = reqwest::Client::builder().pool_max_idle_per_host(0).build().unwrap();
        Self { apps: vec![app], database, variables, http, stock }
    }

    /// Starts another instance with a name of its own.
    pub(crate) async fn start_another(&mut self) {
        self.start_another_with(&[]).await;
    }

    /// Like [`Self::start_another`], with further variables.
    pub(crate) async fn start_another_with(&mut self, overrides: &[(&str, &str)]) {
        let name = format!("inventory-{}", self.apps.len() + 1);
        let variables = self.variables.with(&[("PLUMBLINE_INSTANCE", &name)]).with(overrides);
        self.apps.push(App::build(variables.config(Config::read)).await.unwrap());
    }

    pub(crate) async fn end(self) {
        for app in self.apps {
            app.stop().await;
        }
        self.stock.finish().await;
    }

    /// Returns the variables of the first instance.
    pub(crate) fn variables(&self) -> &ServiceVariables {
        &self.variables
    }

    pub(crate) fn config(&self) -> Config {
        self.variables.config(Config::read)
    }

    pub(crate) fn record_topic(&self, topic: Topic) -> TopicRecorder {
        TopicRecorder::start(self.variables.kafka_bootstrap(), &self.variables.topics(), topic)
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.request_of(0, method, path)
    }

    /// Creates a request to one of the instances, numbered from 0.
    pub(crate) fn request_of(&self, instance: usize, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("http://{}{path}", self.apps[instance].address()))
    }

    pub(crate) async fn get(&self, path: &str) -> (StatusCode, Value) {
        send(self.request(Method::GET, path)).await
    }

    /// Sends a `PUT` request as the operator.
    pub(crate) async fn put(&self, path: &str, body: Value) -> (StatusCode, Value) {
        send(self.request(Method::PUT, path).bearer_auth(TOKEN).json(&body)).await
    }

    /// Adjusts stock as the operator.
    pub(crate) async fn adjust(&self, sku: &str, delta: i64, key: Option<&str>) -> (StatusCode, Value) {
        let request = self.request(Method::POST, &format!("/stock/{sku}/adjustments")).bearer_auth(TOKEN);
        let request = key.into_iter().fold(request, |request, key| request.header("Idempotency-Key", key));
        send(request.json(&json!({"delta": delta, "reason": "count"}))).await
    }

    /// Requests a reservation as the operator.
    pub(crate) async fn reserve(&self, id: OrderId, lines: &[(&str, i64)]) -> (StatusCode, Value) {
        let request = self.request(Method::POST, "/reservations").bearer_auth(TOKEN);
        send(with_reservation(request, id, lines)).await
    }

    /// Creates products with these stock levels.
    pub(crate) async fn stock_up(&self, levels: &[(&str, i64)]) {
        for (sku, available) in levels {
            let body = json!({"name": sku, "unit_price": {"minor": 255, "currency": "GBP"}});
            let (status, product) = self.put(&format!("/products/{sku}"), body).await;
            assert_eq!(status, 201, "{product}");
            if *available > 0 {
                let (status, adjustment) = self.adjust(sku, *available, None).await;
                assert_eq!(status, 200, "{adjustment}");
            }
        }
    }

    /// Returns the available and the reserved quantity.
    pub(crate) async fn level(&self, sku: &str) -> (i64, i64) {
        let stock = self.stock_of(sku).await;
        (stock.available, stock.reserved)
    }

    pub(crate) async fn stock_of(&self, sku: &str) -> Stock {
        let (status, stock) = self.get(&format!("/stock/{sku}")).await;
        assert_eq!(status, 200, "{stock}");
        serde_json::from_value(stock).unwrap()
    }

    pub(crate) async fn reservation(&self, order: OrderId) -> Option<Reservation> {
        let (status, reservation) = self.get(&format!("/reservations/{order}")).await;
        (status == StatusCode::OK).then(|| serde_json::from_value(reservation).unwrap())
    }

    pub(crate) async fn wait_for_status(&self, order: OrderId, expected: ReservationStatus) -> Reservation {
        wait_for(&format!("reservation {order} to be {expected:?}"), async || {
            self.reservation(order).await.filter(|reservation| reservation.status == expected)
        })
        .await
    }

    /// Publishes events through the outbox of the service, one frame per bucket. Its relay sends frames of any
    /// producer.
    pub(crate) async fn publish(&self, push_events: impl FnOnce(&mut outbox::OutboxBatch)) {
        let mut batch = outbox::OutboxBatch::new("/plumbline/test");
        push_events(&mut batch);
        let mut connection = self.database.acquire().await.unwrap();
        batch.write(&mut connection).await.unwrap();
    }

    /// Publishes the placement of an order.
    pub(crate) async fn place(&self, lines: &[(&str, i64)]) -> OrderId {
        let order = OrderId::generate();
        self.publish(|batch| push(batch, &placed(order, lines))).await;
        order
    }

    /// Returns the events published on `stock.v1` for an order, in order. Ignores duplicates, which relays may send
    /// when buckets change owners.
    pub(crate) fn events_of(&self, order: OrderId) -> Vec<Message> {
        let mut events: Vec<Message> = Vec::new();
        for message in self.stock.with_key(order) {
            if events.iter().all(|earlier| earlier.payload != message.payload) {
                events.push(message);
            }
        }
        events
    }

    /// Waits for this number of events for an order and returns their short types: `reserved`, `rejected`, `released`.
    pub(crate) async fn wait_for_events(&self, order: OrderId, count: usize) -> Vec<String> {
        let events = wait_for(&format!("{count} events about {order}"), async || {
            Some(self.events_of(order)).filter(|events| events.len() >= count)
        })
        .await;
        let short_type =
            |message: &Message| message.event_type.as_deref().unwrap().split('.').nth(2).unwrap().to_owned();
        events.iter().map(short_type).collect()
    }

    /// Returns the number of dead letters of a topic.
    pub(crate) fn dead_letters(&self, topic: Topic) -> i64 {
        let (bootstrap, topics) = (self.variables.kafka_bootstrap(), self.variables.topics());
        let counts = tokio::task::block_in_place(|| topics::dead_letter_counts(bootstrap, &topics).unwrap());
        counts.into_iter().find(|(counted, _)| *counted == topic).unwrap().1
    }

    /// Waits until all events published so far are processed, and all resulting events are recorded.
    pub(crate) async fn wait_until_idle(&self) {
        self.wait_until_outbox_is_empty().await;
        let orders = self.record_topic(Topic::Orders).finish().await;
        let ends = orders.iter().map(|message| (message.partition, message.offset + 1)).collect::<HashMap<_, _>>();
        wait_for("all order events to be processed", async || {
            let processed: Vec<(i32, i64)> =
                sqlx::query_as("SELECT partition, next_offset FROM inbox_position WHERE topic LIKE '%orders.v1'")
                    .fetch_all(&self.database)
                    .await
                    .unwrap();
            let processed: HashMap<i32, i64> = processed.into_iter().collect();
            ends.iter().all(|(partition, end)| processed.get(partition) >= Some(end)).then_some(())
        })
        .await;
        self.wait_until_outbox_is_empty().await;
        let events = self.record_topic(Topic::Stock).finish().await;
        wait_for("all events to be recorded", async || (self.stock.messages().len() >= events.len()).then_some(()))
            .await;
    }

    async fn wait_until_outbox_is_empty(&self) {
        wait_for("the outbox to be empty", async || {
            let rows: i64 = sqlx::query_scalar("SELECT count(*) FROM outbox").fetch_one(&self.database).await.unwrap();
            (rows == 0).then_some(())
        })
        .await;
    }
}

pub(crate) async fn send(request: RequestBuilder) -> (StatusCode, Value) {
    let response = request.send().await.unwrap();
    let status = response.status();
    (status, response.json().await.unwrap())
}

/// Adds the body of a reservation request.
pub(crate) fn with_reservation(request: RequestBuilder, id: OrderId, lines: &[(&str, i64)]) -> RequestBuilder {
    let line = |(sku, quantity): &(&str, i64)| json!({"sku": sku, "quantity": quantity});
    request.json(&json!({"order_id": id, "lines": lines.iter().map(line).collect::<Vec<_>>()}))
}

pub(crate) fn push(batch: &mut outbox::OutboxBatch, event: &(impl Event + OrderKeyed)) {
    batch.push(event.order_id().bucket(BUCKETS), event, None);
}

/// An event of an order.
pub(crate) trait OrderKeyed: Serialize {
    fn order_id(&self) -> OrderId;
}

impl OrderKeyed for OrderPlaced {
    fn order_id(&self) -> OrderId {
        self.order_id
    }
}

impl OrderKeyed for OrderConfirmed {
    fn order_id(&self) -> OrderId {
        self.order_id
    }
}

impl OrderKeyed for OrderCancelled {
    fn order_id(&self) -> OrderId {
        self.order_id
    }
}

pub(crate) fn placed(order_id: OrderId, lines: &[(&str, i64)]) -> OrderPlaced {
    let unit_price = Money { minor: 255, currency: Currency::GBP };
    let line = |line: StockLine| OrderLine { sku: line.sku, quantity: line.quantity, unit_price };
    OrderPlaced {
        order_id,
        customer_id: None,
        lines: stock_lines(lines).into_iter().map(line).collect(),
        total: unit_price,
        placed_at: Timestamp::now(),
    }
}

pub(crate) fn confirmed(order_id: OrderId, lines: &[(&str, i64)]) -> OrderConfirmed {
    OrderConfirmed { order_id, lines: stock_lines(lines), decided_at: Timestamp::now() }
}

pub(crate) fn cancelled(order_id: OrderId) -> OrderCancelled {
    OrderCancelled { order_id, cancelled_at: Timestamp::now() }
}

pub(crate) fn stock_lines(lines: &[(&str, i64)]) -> Vec<StockLine> {
    let line = |(sku, quantity): &(&str, i64)| StockLine {
        sku: Sku::try_from(*sku).unwrap(),
        quantity: (*quantity).try_into().unwrap(),
    };
    lines.iter().map(line).collect()
}
