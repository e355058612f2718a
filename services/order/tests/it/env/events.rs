//! Events published by the order service, and stock events published in place of the inventory service.

use std::collections::HashSet;

use contracts::{
    Currency, Money, OrderId, Quantity, Shortage, StockLine, Timestamp,
    event::{DecisionTimes, Event, ProductUpserted, ReleaseReason, StockRejected, StockReleased, StockReserved, Topic},
    order::Order,
};
use messaging::{TopicNames, outbox, relay};
use sqlx::PgPool;
use testkit::{TestServers, TopicRecorder};

use super::wait_for;

pub(crate) struct PublishedEvents(TopicRecorder);

impl PublishedEvents {
    pub(super) fn record(kafka: &str, topics: &TopicNames) -> Self {
        Self(TopicRecorder::start(kafka, topics, Topic::Orders))
    }

    /// Returns every event of this type for an order so far. An event that a relay sent twice, as after a crash, has
    /// the same id and counts once.
    pub(crate) fn of_order<E: Event>(&self, id: OrderId) -> Vec<E> {
        let mut event_ids = HashSet::new();
        let events = self.0.with_key(id).into_iter().filter(|message| message.is::<E>());
        let events = events.filter(|message| event_ids.insert(message.event_id().unwrap().to_owned()));
        events.map(|message| message.decode().unwrap()).collect()
    }

    /// Waits for the first event of this type for an order.
    pub(crate) async fn wait_for_first<E: Event>(&self, id: OrderId) -> E {
        wait_for(E::TYPE, || async { self.of_order(id).into_iter().next() }).await
    }

    /// Returns the types of all events for an order so far, in their order.
    pub(crate) fn types(&self, id: OrderId) -> Vec<String> {
        self.0.with_key(id).into_iter().filter_map(|message| message.event_type).collect()
    }
}

/// Publishes stock events through an outbox and a relay.
pub(crate) struct InventoryStub {
    database: PgPool,
    relay: relay::Handle,
}

impl InventoryStub {
    pub(super) async fn start(servers: &TestServers, topics: &TopicNames) -> Self {
        let url = servers.database("inventory").await.url().to_owned();
        let database = PgPool::connect(&url).await.unwrap();
        sqlx::raw_sql(messaging::SCHEMA).execute(&database).await.unwrap();
        let relay = relay::start(relay::Config::new(servers.kafka_bootstrap(), topics.clone(), url.parse().unwrap()));
        Self { database, relay }
    }

    /// Publishes an event. All events use one bucket, so their order is preserved.
    pub(crate) async fn publish<E: Event>(&self, event: &E) {
        self.publish_corrupted(event, |_| {}).await;
    }

    /// Publishes an event after modifying its outbox frame.
    pub(crate) async fn publish_corrupted<E: Event>(&self, event: &E, corrupt: impl FnOnce(&mut [u8])) {
        let mut transaction = self.database.begin().await.unwrap();
        let mut events = outbox::OutboxBatch::new("/plumbline/inventory");
        events.push(0, event, None);
        events.write(&mut transaction).await.unwrap();
        let (id, mut frame): (i64, Vec<u8>) =
            sqlx::query_as("SELECT id, messages FROM outbox ORDER BY id DESC LIMIT 1")
                .fetch_one(&mut *transaction)
                .await
                .unwrap();
        corrupt(&mut frame);
        sqlx::query("UPDATE outbox SET messages = $2 WHERE id = $1")
            .bind(id)
            .bind(frame)
            .execute(&mut *transaction)
            .await
            .unwrap();
        transaction.commit().await.unwrap();
        self.relay.waker().wake();
    }

    /// Waits until all events are published.
    pub(crate) async fn wait_until_published(&self) {
        wait_for("inventory's events to be published", || async {
            let remaining: i64 =
                sqlx::query_scalar("SELECT count(*) FROM outbox").fetch_one(&self.database).await.unwrap();
            (remaining == 0).then_some(())
        })
        .await;
    }

    pub(crate) async fn sells(&self, sku: &str, minor: i64) {
        self.publish(&ProductUpserted {
            sku: sku.parse().unwrap(),
            name: format!("THING {sku}"),
            unit_price: Money { minor, currency: Currency::GBP },
            version: 1,
        })
        .await;
    }

    pub(crate) async fn reserves(&self, order: &Order) -> StockReserved {
        let lines =
            order.lines.iter().map(|line| StockLine { sku: line.sku.clone(), quantity: line.quantity }).collect();
        let event = StockReserved { order_id: order.id, lines, hops: decision_times(order) };
        self.publish(&event).await;
        event
    }

    /// Rejects the order, because its first line is out of stock.
    pub(crate) async fn rejects(&self, order: &Order) -> StockRejected {
        let line = &order.lines[0];
        let shortages = vec![Shortage { sku: line.sku.clone(), requested: line.quantity, available: 0 }];
        let event = StockRejected { order_id: order.id, lacking: shortages, hops: decision_times(order) };
        self.publish(&event).await;
        event
    }

    pub(crate) async fn releases(&self, id: OrderId, reason: ReleaseReason) -> StockReleased {
        let event = StockReleased { order_id: id, reason, released_at: Timestamp::now() };
        self.publish(&event).await;
        event
    }
}

/// Returns times for an order: published after 2 ms, received 1 ms later and decided 2 ms after that.
pub(crate) fn decision_times(order: &Order) -> DecisionTimes {
    let after = |millis: i64| Timestamp::from_unix_micros(order.placed_at.unix_micros() + millis * 1_000).unwrap();
    DecisionTimes { published_at: after(2), received_at: after(3), decided_at: after(5) }
}

pub(crate) fn quantity(number: i64) -> Quantity {
    Quantity::try_from(number).unwrap()
}
