//! Every message takes effect once despite failures, invalid messages become dead letters, and a topic reader returns
//! all messages of a topic.

use std::{
    collections::HashMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU32, Ordering},
    },
};

use contracts::{
    OrderId,
    event::{OrderCancelled, Topic},
};
use coordination::settings::Setting;
use messaging::{
    InvalidMessage,
    consumer::{self, BatchMessage, HandleError, Handler, MessageBatch, PendingBatches},
    inbox::{self, AdvanceError, OffsetRange},
    outbox,
    topic_reader::{self, StartOffset},
    topics,
};
use rdkafka::{
    ClientConfig, Message as _,
    message::{Header, OwnedHeaders},
    producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer},
};
use sqlx::PgPool;

use crate::env::{TestEnv, header, number, wait_until};

/// Records the number of each processed event.
pub(crate) struct EventLog {
    pool: PgPool,
    failures: AtomicU32,
    found_invalid: AtomicBool,
}

struct LogHandler(Arc<EventLog>);

impl Handler for LogHandler {
    async fn handle(&self, batch: &Arc<MessageBatch>, _pending: &mut PendingBatches<'_>) -> Result<(), HandleError> {
        self.0.process(batch).await
    }
}

impl EventLog {
    async fn process(&self, batch: &Arc<MessageBatch>) -> Result<(), HandleError> {
        let mut transaction = self.pool.begin().await?;
        inbox::advance(&mut transaction, batch.offset_ranges()).await?;
        let mut events = outbox::OutboxBatch::new("/plumbline/test");
        for message in batch.items() {
            match decode(&message) {
                Ok(None) => {}
                Ok(Some(event)) => {
                    sqlx::query("INSERT INTO notes (order_id, n) VALUES ($1, $2)")
                        .bind(event.order_id.as_uuid())
                        .bind(event.cancelled_at.unix_micros())
                        .execute(&mut *transaction)
                        .await?;
                }
                Err(error) => {
                    self.found_invalid.store(true, Ordering::Relaxed);
                    events.push_dead_letter(&message, &error, message.trace);
                }
            }
        }
        events.write(&mut transaction).await?;
        if self.failures.fetch_update(Ordering::AcqRel, Ordering::Acquire, |remaining| remaining.checked_sub(1)).is_ok()
        {
            return Err(HandleError::Database(sqlx::Error::PoolTimedOut));
        }
        Ok(transaction.commit().await?)
    }
}

fn decode(message: &BatchMessage) -> Result<Option<OrderCancelled>, InvalidMessage> {
    if message.is::<OrderCancelled>() {
        return message.decode().map(Some);
    }
    message.skip_unknown_type().map(|()| None)
}

pub(crate) async fn log(env: &TestEnv, failures: u32) -> Arc<EventLog> {
    // Transactions on the same partition are serialized, so `seq` gives the processing order within an order.
    let table = "CREATE TABLE IF NOT EXISTS notes (order_id uuid, n bigint, seq bigint GENERATED ALWAYS AS IDENTITY)";
    sqlx::query(table).execute(&env.pool).await.unwrap();
    Arc::new(EventLog {
        pool: env.pool.clone(),
        failures: AtomicU32::new(failures),
        found_invalid: AtomicBool::new(false),
    })
}

pub(crate) fn start(env: &TestEnv, log: &Arc<EventLog>) -> consumer::Handle {
    let mut config = consumer::Config::new(&env.bootstrap, env.topics.clone(), "notes", vec![Topic::Orders]);
    config.batching.max_messages = Setting::fixed(50);
    consumer::start(config, env.pool.clone(), LogHandler(log.clone())).unwrap()
}

pub(crate) async fn processed(env: &TestEnv) -> Vec<(uuid::Uuid, i64)> {
    sqlx::query_as("SELECT order_id, n FROM notes ORDER BY seq").fetch_all(&env.pool).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_message_takes_effect_once_and_in_order_despite_failures_and_takeovers() {
    const EVENTS: i64 = 30;
    let env = TestEnv::new().await;
    let orders: Vec<OrderId> = (0..40).map(|_| OrderId::generate()).collect();
    let log = log(&env, 5).await;
    let relay = env.relay();
    let mut consumer = start(&env, &log);
    let mut second = None;
    for n in 0..EVENTS {
        env.publish(&orders, n).await;
        relay.waker().wake();
        if n == EVENTS / 3 {
            second = Some(start(&env, &log));
        }
        if n == EVENTS * 2 / 3 {
            consumer.shutdown().await;
            consumer = start(&env, &log);
        }
    }
    let expected = orders.len() as i64 * EVENTS;
    wait_until("all messages to be processed", async || processed(&env).await.len() as i64 >= expected).await;
    consumer.shutdown().await;
    if let Some(second) = second {
        second.shutdown().await;
    }
    relay.shutdown().await;

    let mut next: HashMap<uuid::Uuid, i64> = HashMap::new();
    for (order, n) in processed(&env).await {
        let next = next.entry(order).or_default();
        assert_eq!(n, *next, "order {order}");
        *next += 1;
    }
    assert!(next.len() == orders.len() && next.values().all(|&next| next == EVENTS));
}

/// A new producer may publish new types before all consumers know them.
#[tokio::test(flavor = "multi_thread")]
async fn an_event_of_an_unknown_type_is_skipped_and_a_message_without_a_type_becomes_a_dead_letter() {
    let env = TestEnv::new().await;
    let log = log(&env, 1).await;
    let producer: ThreadedProducer<DefaultProducerContext> =
        ClientConfig::new().set("bootstrap.servers", &env.bootstrap).create().unwrap();
    let topic = env.orders_topic();
    let unknown = OwnedHeaders::new().insert(Header { key: "ce_type", value: Some("plumbline.order.exploded.v1") });
    for (payload, headers) in [("{}", unknown), ("no event", OwnedHeaders::new())] {
        let record = BaseRecord::to(&topic).key("k").payload(payload).headers(headers).partition(0);
        producer.send(record).map_err(|(error, _)| error).unwrap();
    }
    producer.flush(std::time::Duration::from_secs(10)).unwrap();
    let (relay, consumer) = (env.relay(), start(&env, &log));
    wait_until("both messages to be processed", async || {
        let next = "SELECT coalesce(sum(next_offset), 0)::bigint FROM inbox_position";
        let next: i64 = sqlx::query_scalar(next).fetch_one(&env.pool).await.unwrap();
        next == 2 && env.outbox_depth().await == 0
    })
    .await;
    consumer.shutdown().await;
    relay.shutdown().await;
    let dead_letters = env.read_all(&env.topics.dead_letter_name(Topic::Orders));
    let payloads: Vec<_> = dead_letters.iter().map(|message| message.payload()).collect();
    assert_eq!(payloads, [Some(&b"no event"[..])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_invalid_message_becomes_a_dead_letter_and_the_others_are_processed() {
    let env = TestEnv::new().await;
    let log = log(&env, 1).await;
    let producer: ThreadedProducer<DefaultProducerContext> =
        ClientConfig::new().set("bootstrap.servers", &env.bootstrap).create().unwrap();
    let topic = env.orders_topic();
    let trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";
    let headers = OwnedHeaders::new()
        .insert(Header { key: "traceparent", value: Some(trace) })
        .insert(Header { key: "baggage", value: Some("scenario=1") })
        .insert(Header { key: "ce_type", value: Some("plumbline.order.cancelled.v1") })
        .insert(Header { key: "ce_id", value: Some("42") });
    let record = BaseRecord::to(&topic).key("k").payload("{not json").headers(headers).partition(0);
    producer.send(record).map_err(|(error, _)| error).unwrap();
    producer.flush(std::time::Duration::from_secs(10)).unwrap();

    let order = OrderId::generate();
    env.publish(&[order], 0).await;
    let relay = env.relay();
    let consumer = start(&env, &log);
    let dead_letters = env.topics.dead_letter_name(Topic::Orders);
    wait_until("both messages to be processed", async || {
        processed(&env).await.len() == 1 && log.found_invalid.load(Ordering::Relaxed) && env.outbox_depth().await == 0
    })
    .await;
    consumer.shutdown().await;
    relay.shutdown().await;

    let messages = env.read_all(&dead_letters);
    assert_eq!(messages.len(), 1, "one dead letter, although the batch was retried");
    assert_eq!(messages[0].payload(), Some(&b"{not json"[..]));
    assert_eq!(header(&messages[0], "plumbline-partition").as_deref(), Some("0"));
    assert_eq!(header(&messages[0], "ce_type").as_deref(), Some("plumbline.order.cancelled.v1"));
    assert_eq!(header(&messages[0], "ce_id").as_deref(), Some("42"));
    assert_eq!(header(&messages[0], "traceparent").as_deref(), Some(trace), "the trace continues");
    assert_eq!(header(&messages[0], "baggage").as_deref(), Some("scenario=1"));
    let reason = header(&messages[0], "plumbline-reason").unwrap();
    assert!(reason.contains("invalid payload for plumbline.order.cancelled.v1"), "{reason}");
    let counted = tokio::task::spawn_blocking(move || topics::dead_letter_counts(&env.bootstrap, &env.topics))
        .await
        .unwrap()
        .unwrap();
    assert_eq!(counted, [(Topic::Orders, 1), (Topic::Stock, 0), (Topic::Catalog, 0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_beyond_the_end_of_the_partition_is_reset() {
    let env = TestEnv::new().await;
    let log = log(&env, 0).await;
    for partition in 0..6 {
        sqlx::query("INSERT INTO inbox_position VALUES ($1, $2, 1000)")
            .bind(env.orders_topic())
            .bind(partition)
            .execute(&env.pool)
            .await
            .unwrap();
    }
    env.publish(&[OrderId::generate()], 0).await;
    let relay = env.relay();
    let consumer = start(&env, &log);
    wait_until("the message to be processed", async || processed(&env).await.len() == 1).await;
    consumer.shutdown().await;
    relay.shutdown().await;
}

fn range(start: i64, end: i64) -> OffsetRange {
    OffsetRange { topic_name: "orders.v1".to_owned(), topic: Topic::Orders, partition: 0, start, end, max_timestamp: 0 }
}

async fn set_offset(pool: &PgPool, next: i64) {
    sqlx::query("INSERT INTO inbox_position VALUES ('orders.v1', 0, $1)").bind(next).execute(pool).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn the_second_of_two_transactions_with_the_same_messages_is_rejected() {
    let env = TestEnv::new().await;
    set_offset(&env.pool, 10).await;
    let mut first = env.pool.begin().await.unwrap();
    inbox::advance(&mut first, &[range(10, 20)]).await.unwrap();
    let pool = env.pool.clone();
    let second = tokio::spawn(async move {
        let mut second = pool.begin().await.unwrap();
        inbox::advance(&mut second, &[range(10, 15)]).await
    });
    first.commit().await.unwrap();
    assert!(matches!(second.await.unwrap(), Err(AdvanceError::Superseded)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_leaves_the_offset_unchanged() {
    let env = TestEnv::new().await;
    set_offset(&env.pool, 10).await;
    let mut first = env.pool.begin().await.unwrap();
    inbox::advance(&mut first, &[range(10, 20)]).await.unwrap();
    first.rollback().await.unwrap();
    inbox::advance(&mut env.pool.acquire().await.unwrap(), &[range(10, 15)]).await.unwrap();
    let retried = inbox::advance(&mut env.pool.acquire().await.unwrap(), &[range(14, 16)]).await;
    assert!(matches!(retried, Err(AdvanceError::Superseded)));
    let ahead = inbox::advance(&mut env.pool.acquire().await.unwrap(), &[range(18, 19)]).await;
    assert!(matches!(ahead, Err(AdvanceError::Superseded)), "a restored database must not skip messages");
}

pub(crate) fn start_reader(env: &TestEnv, start: StartOffset) -> (topic_reader::Handle, Arc<Mutex<Vec<i64>>>) {
    let numbers = Arc::new(Mutex::new(Vec::new()));
    let received = numbers.clone();
    let (bootstrap, topics) = (env.bootstrap.clone(), env.topics.clone());
    let config = topic_reader::Config { bootstrap, topics, topic: Topic::Orders, start };
    let handle = topic_reader::start(config, move |message| {
        received.lock().unwrap().push(number(&message.payload).1);
    })
    .unwrap();
    (handle, numbers)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_reader_returns_existing_messages_and_then_new_ones() {
    let env = TestEnv::new().await;
    let (empty, _) = start_reader(&env, StartOffset::Earliest);
    empty.caught_up().await;
    empty.shutdown().await;

    let order = OrderId::generate();
    let relay = env.relay();
    for n in 0..10 {
        env.publish(&[order], n).await;
    }
    wait_until("the outbox to be empty", async || env.outbox_depth().await == 0).await;
    let (all, numbers) = start_reader(&env, StartOffset::Earliest);
    let (last, newest) = start_reader(&env, StartOffset::Last(3));
    all.caught_up().await;
    last.caught_up().await;
    assert_eq!(*numbers.lock().unwrap(), (0..10).collect::<Vec<_>>());
    assert_eq!(*newest.lock().unwrap(), [7, 8, 9]);

    env.publish(&[order], 10).await;
    wait_until("the new message to be read", async || newest.lock().unwrap().last() == Some(&10)).await;
    all.shutdown().await;
    last.shutdown().await;
    relay.shutdown().await;
}
