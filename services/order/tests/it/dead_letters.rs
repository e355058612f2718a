//! Invalid messages go to the dead-letter topic, events of an unknown type are skipped, and the others are processed.

use contracts::{
    OrderId,
    event::{Event, ReleaseReason, Topic},
    order::OrderStatus,
};
use serde::{Deserialize, Serialize};

use crate::env::{ServiceProcess, TestEnv, order_request, wait_for};

/// A body that does not match its event type.
#[derive(Serialize, Deserialize)]
struct InvalidEvent {
    order_id: u8,
}

macro_rules! invalid_event {
    ($name:ident, $type:literal, $topic:ident) => {
        #[derive(Serialize, Deserialize)]
        struct $name(InvalidEvent);

        impl Event for $name {
            const TYPE: &'static str = $type;
            const TOPIC: Topic = Topic::$topic;

            fn key(&self) -> String {
                self.0.order_id.to_string()
            }
        }
    };
}
invalid_event!(UnknownType, "plumbline.stock.stolen.v1", Stock);
invalid_event!(InvalidPayload, "plumbline.stock.reserved.v1", Stock);
invalid_event!(InvalidProduct, "plumbline.product.upserted.v1", Catalog);
invalid_event!(UnknownProduct, "plumbline.product.eaten.v1", Catalog);

#[tokio::test(flavor = "multi_thread")]
async fn invalid_stock_events_become_dead_letters_and_the_others_are_processed() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let order = order_service.place(&[("A", 1)]).await;
    env.inventory.publish(&InvalidPayload(InvalidEvent { order_id: 2 })).await;
    env.inventory.publish_corrupted(&InvalidPayload(InvalidEvent { order_id: 3 }), corrupt_json).await;
    env.inventory.releases(OrderId::generate(), ReleaseReason::Cancelled).await;
    let mut unknown = order.clone();
    unknown.id = OrderId::generate();
    env.inventory.reserves(&unknown).await;
    env.inventory.reserves(&order).await;
    order_service.wait_for_status(order.id, OrderStatus::Confirmed).await;
    wait_for("the invalid messages to become dead letters", || async {
        (env.dead_letters().await == (4, 0)).then_some(())
    })
    .await;

    // A restarted instance must not write them again.
    order_service.app.stop().await;
    let next = env.instance().await;
    let later = next.place(&[("A", 1)]).await;
    env.inventory.reserves(&later).await;
    next.wait_for_status(later.id, OrderStatus::Confirmed).await;
    assert_eq!(env.dead_letters().await, (4, 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_product_becomes_one_dead_letter_for_all_instances() {
    let env = TestEnv::new().await;
    env.inventory.publish(&InvalidProduct(InvalidEvent { order_id: 1 })).await;
    let first = env.instance().await;
    let _second = env.instance().await;
    env.inventory.publish(&InvalidProduct(InvalidEvent { order_id: 2 })).await;
    env.inventory.sells("D", 5).await;
    wait_for("the new product", || async {
        (first.post(&order_request(&[("D", 1)]), &[]).await.status == 202).then_some(())
    })
    .await;
    wait_for("the invalid messages to become dead letters", || async {
        (env.dead_letters().await == (0, 2)).then_some(())
    })
    .await;
    first.app.stop().await;
    let third = env.instance().await;
    third.place(&[("D", 1)]).await;
    wait_for("the outbox to be empty", || async {
        (env.number("SELECT count(*) FROM outbox").await == 0).then_some(())
    })
    .await;
    assert_eq!(env.dead_letters().await, (0, 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn events_of_an_unknown_type_are_skipped_and_counted() {
    let env = TestEnv::new().await;
    let process = ServiceProcess::start(&env, None).await;
    let order = process.client.place(&[("A", 1)]).await;
    env.inventory.publish(&UnknownType(InvalidEvent { order_id: 1 })).await;
    env.inventory.publish(&UnknownProduct(InvalidEvent { order_id: 2 })).await;
    env.inventory.reserves(&order).await;
    process.client.wait_for_status(order.id, OrderStatus::Confirmed).await;
    wait_for("both events to be counted", || async {
        let metrics = process.client.metrics().await;
        let is_counted = |topic: Topic| {
            let topic = env.variables.topics().name(topic);
            metrics.contains(&format!("plumbline_consumer_skipped_total{{messaging_destination_name=\"{topic}\"}} 1"))
        };
        (is_counted(Topic::Stock) && is_counted(Topic::Catalog)).then_some(())
    })
    .await;
    wait_for("the outbox to be empty", || async {
        (env.number("SELECT count(*) FROM outbox").await == 0).then_some(())
    })
    .await;
    assert_eq!(env.dead_letters().await, (0, 0));
}

/// Makes the JSON of a frame's last message invalid.
fn corrupt_json(frame: &mut [u8]) {
    let brace = frame.iter().rposition(|byte| *byte == b'{').unwrap();
    frame[brace] = b'!';
}
