//! Fetching of messages from Kafka.

use std::{sync::Arc, thread, time::Duration};

use rdkafka::{
    ClientConfig, ClientContext, Message as _, Offset, Statistics, TopicPartitionList,
    consumer::{BaseConsumer, Consumer, ConsumerContext, Rebalance},
    error::KafkaError,
};
use tokio_util::sync::CancellationToken;

use super::{
    BatchSettings, Config,
    buffer::MessageBuffer,
    lag::{ConsumerLag, STATISTICS_INTERVAL_MS},
    offsets::InboxOffsets,
};
use crate::{Message, TopicNames, inbox};

const POLL_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) struct Fetcher {
    consumer: BaseConsumer<Context>,
    topics: TopicNames,
}

impl Fetcher {
    pub(super) fn new(config: &Config, offsets: Arc<InboxOffsets>) -> Result<Self, KafkaError> {
        let context =
            Context { lag: ConsumerLag::new(&config.group, &config.topics), topics: config.topics.clone(), offsets };
        let consumer: BaseConsumer<Context> = ClientConfig::new()
            .set("bootstrap.servers", &config.bootstrap)
            .set("group.id", config.topics.group(&config.group))
            .set("enable.auto.commit", "true")
            .set("auto.commit.interval.ms", "1000")
            .set("enable.auto.offset.store", "false")
            .set("auto.offset.reset", "earliest")
            .set("partition.assignment.strategy", "cooperative-sticky")
            .set("session.timeout.ms", config.session_timeout.as_millis().to_string())
            .set("heartbeat.interval.ms", (config.session_timeout.as_millis() / 4).to_string())
            // A batch may be retried for as long as the database is unavailable. Heartbeats detect a dead process.
            .set("max.poll.interval.ms", "3600000")
            .set("fetch.wait.max.ms", config.fetch_wait.as_millis().to_string())
            // The broker answers a fetch as soon as it has a message; batches are filled in this process. A broker that
            // waits 10 ms to fill a fetch wakes up a hundred times a second for every idle consumer.
            .set("fetch.min.bytes", "1")
            .set("fetch.queue.backoff.ms", "10")
            .set("queued.min.messages", "5000")
            .set("queued.max.messages.kbytes", "8192")
            .set("reconnect.backoff.ms", "50")
            .set("reconnect.backoff.max.ms", "1000")
            .set("statistics.interval.ms", STATISTICS_INTERVAL_MS)
            .create_with_context(context)?;
        let names: Vec<String> = config.subscribed.iter().map(|topic| config.topics.name(*topic)).collect();
        consumer.subscribe(&names.iter().map(String::as_str).collect::<Vec<_>>())?;
        Ok(Self { consumer, topics: config.topics.clone() })
    }

    /// Returns the lag of this consumer.
    pub(super) fn lag(&self) -> &ConsumerLag {
        &self.consumer.context().lag
    }

    /// Fetches messages on a separate thread, because polling librdkafka blocks. Ends when `stopped` is cancelled or
    /// the reader of the buffer is gone.
    pub(super) fn spawn(
        self: Arc<Self>,
        settings: &BatchSettings,
        buffer: Arc<MessageBuffer>,
        stopped: CancellationToken,
    ) -> thread::JoinHandle<()> {
        let max_messages = settings.max_messages.clone();
        thread::Builder::new()
            .name("kafka-fetch".to_owned())
            .stack_size(256 * 1024)
            .spawn(move || {
                while !stopped.is_cancelled() {
                    match self.consumer.poll(POLL_TIMEOUT) {
                        Some(Ok(message)) => {
                            if let Some(topic) = self.topics.parse(message.topic())
                                && !buffer.push(Message::from_kafka(topic, &message), max_messages.count())
                            {
                                break;
                            }
                        }
                        Some(Err(error)) => tracing::debug!(%error, "Kafka consumer error"),
                        None if buffer.is_reader_closed() => break,
                        None => {}
                    }
                }
                buffer.close();
                self.close();
            })
            .expect("the process has just started and has few threads")
    }

    /// Commits the stored offsets and leaves the consumer group, so that its partitions are reassigned immediately.
    fn close(&self) {
        if let Err(error) = self.consumer.commit_consumer_state(rdkafka::consumer::CommitMode::Sync) {
            tracing::debug!(%error, "failed to commit offsets at shutdown");
        }
        self.consumer.unsubscribe();
    }

    /// Stores the offsets for the next automatic commit. Only monitoring tools read them.
    pub(super) fn store_offsets(&self, ranges: &[inbox::OffsetRange]) {
        let mut offsets = TopicPartitionList::with_capacity(ranges.len());
        for range in ranges {
            let added = offsets.add_partition_offset(&range.topic_name, range.partition, Offset::Offset(range.end));
            debug_assert!(added.is_ok(), "offsets of messages are valid offsets");
        }
        if let Err(error) = self.consumer.store_offsets(&offsets) {
            tracing::debug!(%error, "failed to store offsets; the partition may have been reassigned");
        }
    }
}

struct Context {
    lag: Arc<ConsumerLag>,
    topics: TopicNames,
    offsets: Arc<InboxOffsets>,
}

impl ClientContext for Context {
    fn stats(&self, statistics: Statistics) {
        self.lag.update(&statistics);
    }
}

impl ConsumerContext for Context {
    /// Starts assigned partitions at their inbox offsets. The group's offsets are ahead of a restored database.
    fn pre_rebalance(&self, _: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        let Rebalance::Assign(assigned) = rebalance else { return };
        // The previous owner has probably advanced them.
        self.offsets.mark_stale();
        let checkpoints = self.offsets.checkpoints();
        for mut assigned in assigned.elements() {
            let known =
                self.topics.parse(assigned.topic()).and_then(|topic| checkpoints.get(&(topic, assigned.partition())));
            let set = assigned.set_offset(known.map_or(Offset::Beginning, |known| Offset::Offset(known.next_offset)));
            debug_assert!(set.is_ok(), "inbox offsets are valid offsets");
        }
    }
}
