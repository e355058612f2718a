//! Recovery from lost logs, restored databases, backups and oversized messages.

use std::ops::Range;

use contracts::{OrderId, event::Topic};
use messaging::{database, topic_reader::StartOffset, topics};
use rdkafka::{
    ClientConfig, Message as _,
    admin::{AdminClient, AdminOptions},
    client::DefaultClientContext,
    message::{Header, OwnedHeaders},
    producer::{FutureProducer, FutureRecord, Producer},
};

use crate::{
    consumer::{log, processed, start, start_reader},
    env::{TestEnv, header, numbered, wait_until},
};

fn client_config(env: &TestEnv) -> ClientConfig {
    ClientConfig::new().set("bootstrap.servers", &env.bootstrap).set("message.max.bytes", "4194304").clone()
}

/// Sends an event to the first partition.
async fn send(env: &TestEnv, producer: &FutureProducer, payload: &[u8]) {
    let headers = OwnedHeaders::new().insert(Header { key: "ce_type", value: Some("plumbline.order.cancelled.v1") });
    let topic = env.orders_topic();
    let record = FutureRecord::to(&topic).key("k").payload(payload).headers(headers).partition(0);
    producer.send(record, testkit::TIMEOUT).await.map_err(|(error, _)| error).unwrap();
}

fn event(n: i64) -> Vec<u8> {
    serde_json::to_vec(&numbered(OrderId::generate(), n)).unwrap()
}

async fn send_numbers(env: &TestEnv, numbers: Range<i64>) {
    let producer = client_config(env).create().unwrap();
    for n in numbers {
        send(env, &producer, &event(n)).await;
    }
}

async fn wait_for_numbers(env: &TestEnv, numbers: Range<i64>) {
    wait_until(&format!("events {numbers:?} to be processed"), async || {
        let found = processed(env).await;
        numbers.clone().all(|n| found.iter().any(|(_, found)| *found == n))
    })
    .await;
}

async fn delete_topic(env: &TestEnv) {
    let admin: AdminClient<DefaultClientContext> = client_config(env).create().unwrap();
    admin.delete_topics(&[&env.orders_topic()], &AdminOptions::new()).await.unwrap().remove(0).unwrap();
}

async fn recreate_topic(env: &TestEnv) {
    delete_topic(env).await;
    topics::create_topics(&env.bootstrap, &env.topics).await.unwrap();
    wait_until("the new topic", async || topics::message_count(&env.bootstrap, &env.topics, Topic::Orders) == Ok(0))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_log_that_is_longer_than_the_old_one_is_read_from_its_beginning() {
    let env = TestEnv::new().await;
    let log = log(&env, 0).await;
    send_numbers(&env, 0..5).await;
    let consumer = start(&env, &log);
    wait_for_numbers(&env, 0..5).await;
    consumer.shutdown().await;

    recreate_topic(&env).await;
    send_numbers(&env, 5..20).await;
    let consumer = start(&env, &log);
    wait_for_numbers(&env, 5..20).await;
    consumer.shutdown().await;
    assert_eq!(processed(&env).await.len(), 20);
}

#[tokio::test(flavor = "multi_thread")]
async fn running_readers_miss_nothing_when_their_topic_is_replaced() {
    let env = TestEnv::new().await;
    let consumer = start(&env, &log(&env, 0).await);
    let (reader, read) = start_reader(&env, StartOffset::Earliest);
    send_numbers(&env, 0..5).await;
    wait_for_numbers(&env, 0..5).await;
    wait_until("the reader to have the old log", async || read.lock().unwrap().len() == 5).await;

    recreate_topic(&env).await;
    send_numbers(&env, 5..20).await;
    wait_for_numbers(&env, 5..20).await;
    wait_until("the reader to have the new log", async || (5..20).all(|n| read.lock().unwrap().contains(&n))).await;
    consumer.shutdown().await;
    reader.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_topic_is_created_again_and_the_relay_continues() {
    let env = TestEnv::new().await;
    let (relay, consumer, order) = (env.relay(), start(&env, &log(&env, 0).await), OrderId::generate());
    env.publish(&[order], 0).await;
    wait_for_numbers(&env, 0..1).await;
    delete_topic(&env).await;
    wait_until("the new topic", async || topics::message_count(&env.bootstrap, &env.topics, Topic::Orders) == Ok(0))
        .await;
    env.publish(&[order], 1).await;
    wait_for_numbers(&env, 1..2).await;
    consumer.shutdown().await;
    relay.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_database_gets_the_messages_since_its_backup() {
    let env = TestEnv::new().await;
    let restore = "DELETE FROM notes WHERE n >= 2; UPDATE inbox_position SET next_offset = 2 WHERE partition = 0";
    let log = log(&env, 0).await;
    let consumer = start(&env, &log);
    send_numbers(&env, 0..5).await;
    wait_for_numbers(&env, 0..5).await;

    sqlx::raw_sql(restore).execute(&env.pool).await.unwrap();
    send_numbers(&env, 5..6).await;
    wait_for_numbers(&env, 0..6).await;

    consumer.shutdown().await;
    sqlx::raw_sql(restore).execute(&env.pool).await.unwrap();
    let consumer = start(&env, &log);
    wait_for_numbers(&env, 0..6).await;
    consumer.shutdown().await;
    assert_eq!(processed(&env).await.len(), 6);
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_markers_leave_harmless_gaps() {
    let env = TestEnv::new().await;
    let consumer = start(&env, &log(&env, 0).await);
    let producer: FutureProducer = client_config(&env).set("transactional.id", env.orders_topic()).create().unwrap();
    producer.init_transactions(testkit::TIMEOUT).unwrap();
    for n in 0..2 {
        producer.begin_transaction().unwrap();
        send(&env, &producer, &event(n)).await;
        producer.commit_transaction(testkit::TIMEOUT).unwrap();
        wait_for_numbers(&env, 0..n + 1).await;
    }
    consumer.shutdown().await;
    assert_eq!(processed(&env).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_instance_starts_during_a_backup_and_an_upgrade_gives_way_to_it() {
    let env = TestEnv::new().await;
    let mut backup = env.pool.begin().await.unwrap();
    sqlx::query("LOCK outbox, inbox_position IN ACCESS SHARE MODE").execute(&mut *backup).await.unwrap();
    database::migrate(&env.pool, &[]).await.unwrap();

    let upgrade = [("upgrade", "ALTER TABLE outbox ADD COLUMN note text")];
    assert!(database::migrate(&env.pool, &upgrade).await.unwrap_err().is_transient());
    backup.commit().await.unwrap();
    database::migrate(&env.pool, &upgrade).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_inbox_without_timestamps_is_migrated_and_keeps_its_offsets() {
    let env = TestEnv::new().await;
    send_numbers(&env, 0..5).await;
    sqlx::query("ALTER TABLE inbox_position DROP COLUMN max_timestamp").execute(&env.pool).await.unwrap();
    sqlx::query("INSERT INTO inbox_position VALUES ($1, 0, 3)")
        .bind(env.orders_topic())
        .execute(&env.pool)
        .await
        .unwrap();
    database::migrate(&env.pool, &[]).await.unwrap();
    let consumer = start(&env, &log(&env, 0).await);
    wait_for_numbers(&env, 3..5).await;
    consumer.shutdown().await;
    assert_eq!(processed(&env).await.len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_dead_letters_do_not_stop_the_relay() {
    let env = TestEnv::new().await;
    let producer = client_config(&env).create().unwrap();
    // The decoding error quotes this string, with six bytes for each character.
    let quoted = format!("\"{}\"", "\u{7f}".repeat(700_000));
    send(&env, &producer, quoted.as_bytes()).await;
    send(&env, &producer, &vec![b'x'; 4_100_000]).await;
    send(&env, &producer, &event(0)).await;
    let (relay, consumer) = (env.relay(), start(&env, &log(&env, 0).await));
    wait_for_numbers(&env, 0..1).await;
    wait_until("the outbox to be empty", async || env.outbox_depth().await == 0).await;
    consumer.shutdown().await;
    relay.shutdown().await;

    let letters = env.read_all(&env.topics.dead_letter_name(Topic::Orders));
    assert_eq!(letters[0].payload().map(<[u8]>::len), Some(quoted.len()));
    assert_eq!(header(&letters[1], "plumbline-omitted-bytes").as_deref(), Some("4100000"));
    assert_eq!(header(&letters[1], "plumbline-offset").as_deref(), Some("1"));
}
