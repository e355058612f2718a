//! Reading a topic without a consumer group, for state kept in memory.

use std::{
    collections::HashMap,
    thread,
    time::{Duration, Instant},
};

use contracts::{Timestamp, event::Topic};
use rdkafka::{
    ClientConfig, Message as _, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    Message, RETRY_BACKOFF, TopicNames,
    checkpoint::{self, CHECK_INTERVAL, Checkpoint, Checkpoints},
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// The offset at which reading starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartOffset {
    /// The first message of each partition.
    Earliest,
    /// At most this many messages before the end of each partition.
    Last(i64),
}

/// Topic reader configuration.
#[derive(Debug, Clone)]
pub struct Config {
    /// Kafka bootstrap servers, `host:port`, comma-separated.
    pub bootstrap: String,
    /// Topic names.
    pub topics: TopicNames,
    /// The topic to read.
    pub topic: Topic,
    /// The offset at which reading starts.
    pub start: StartOffset,
}

/// A running topic reader.
#[derive(Debug)]
pub struct Handle {
    stop: CancellationToken,
    caught_up: watch::Receiver<bool>,
    thread: thread::JoinHandle<()>,
}

impl Handle {
    /// Waits until all messages that were in the topic at the start have been read.
    pub async fn caught_up(&self) {
        // The sender lives as long as the reading thread, which ends only at shutdown.
        let _ = self.caught_up.clone().wait_for(|caught_up| *caught_up).await;
    }

    /// Returns a watch on whether the reader has caught up.
    pub fn watch_caught_up(&self) -> watch::Receiver<bool> {
        self.caught_up.clone()
    }

    /// Stops reading.
    pub async fn shutdown(self) {
        self.stop.cancel();
        let _ = tokio::task::spawn_blocking(|| self.thread.join()).await;
    }
}

/// Starts a thread that reads a topic and passes every message to the callback, in order within each partition. It runs
/// until shutdown and survives outages of Kafka. If the log is truncated or replaced, the topic is read again.
///
/// # Errors
/// Returns an error if the Kafka client rejects its configuration.
pub fn start(config: Config, mut on_message: impl FnMut(Message) + Send + 'static) -> Result<Handle, KafkaError> {
    let stop = CancellationToken::new();
    let stopped = stop.clone();
    let (reached, caught_up) = watch::channel(false);
    let consumer = connect(&config)?;
    let thread = thread::Builder::new()
        .name("kafka-tail".to_owned())
        .stack_size(256 * 1024)
        .spawn(move || {
            let mut task = ReadTask { name: config.topics.name(config.topic), config, consumer, stopped };
            while let Some(ends) = task.assign() {
                task.read(ends, &reached, &mut on_message);
            }
        })
        .expect("the process has just started and has few threads");
    Ok(Handle { stop, caught_up, thread })
}

fn connect(config: &Config) -> Result<BaseConsumer, KafkaError> {
    ClientConfig::new()
        .set("bootstrap.servers", &config.bootstrap)
        // librdkafka needs a group name to assign partitions, although no offset is ever committed.
        .set("group.id", config.topics.group("tail"))
        .set("enable.auto.commit", "false")
        .set("auto.offset.reset", "earliest")
        // Latency does not matter for state kept in memory, so messages are fetched together.
        .set("fetch.wait.max.ms", "50")
        .set("fetch.min.bytes", "65536")
        .set("queued.min.messages", "5000")
        .set("queued.max.messages.kbytes", "8192")
        .set("reconnect.backoff.ms", "50")
        .set("reconnect.backoff.max.ms", "1000")
        .create()
}

struct ReadTask {
    config: Config,
    name: String,
    consumer: BaseConsumer,
    stopped: CancellationToken,
}

impl ReadTask {
    fn is_stopped(&self) -> bool {
        self.stopped.is_cancelled()
    }

    /// Assigns all partitions to this consumer, with retries until the broker answers. Returns the end of each
    /// partition that has messages to read, or `None` if the reader is stopped first.
    fn assign(&mut self) -> Option<HashMap<i32, i64>> {
        let mut backoff = RETRY_BACKOFF;
        while !self.is_stopped() {
            match self.try_assign() {
                Ok(ends) => return Some(ends),
                Err(error) => {
                    tracing::debug!(%error, topic = self.name, "failed to read topic, retrying");
                    thread::sleep(backoff.next_delay());
                }
            }
        }
        None
    }

    fn try_assign(&mut self) -> Result<HashMap<i32, i64>, KafkaError> {
        let metadata = self.consumer.fetch_metadata(Some(&self.name), REQUEST_TIMEOUT)?;
        let partitions = metadata.topics().iter().find(|topic| topic.name() == self.name).map(|t| t.partitions());
        let partitions = partitions
            .filter(|partitions| !partitions.is_empty())
            .ok_or(KafkaError::MetadataFetch(rdkafka::error::RDKafkaErrorCode::UnknownTopicOrPartition))?;
        let mut assignment = TopicPartitionList::new();
        let mut ends = HashMap::new();
        for partition in partitions {
            let (low, end) = self.consumer.fetch_watermarks(&self.name, partition.id(), REQUEST_TIMEOUT)?;
            let first = match self.config.start {
                StartOffset::Earliest => low,
                StartOffset::Last(count) => low.max(end - count),
            };
            assignment.add_partition_offset(&self.name, partition.id(), Offset::Offset(first))?;
            if first < end {
                ends.insert(partition.id(), end);
            }
        }
        self.consumer.assign(&assignment)?;
        Ok(ends)
    }

    /// Reads until the reader is stopped, or the log has diverged from the messages read so far.
    fn read(
        &mut self,
        mut ends: HashMap<i32, i64>,
        reached: &watch::Sender<bool>,
        mut on_message: impl FnMut(Message),
    ) {
        // Messages before the start offset are never seen, but they are older than this.
        let initial = Checkpoint { next_offset: 0, max_timestamp: Timestamp::now().unix_millis() };
        let (mut checkpoints, mut earlier, mut checked_at) = (Checkpoints::new(), Checkpoints::new(), Instant::now());
        while !self.is_stopped() {
            if ends.is_empty() && !*reached.borrow() {
                reached.send_replace(true);
            }
            match self.consumer.poll(POLL_TIMEOUT) {
                Some(Ok(message)) => {
                    let received = Message::from_kafka(self.config.topic, &message);
                    let checkpoint = checkpoints.entry(received.topic_partition()).or_insert(initial);
                    checkpoint.advance(&received);
                    earlier.entry(received.topic_partition()).or_insert(*checkpoint);
                    on_message(received);
                    if ends.get(&message.partition()).is_some_and(|end| message.offset() + 1 >= *end) {
                        ends.remove(&message.partition());
                    }
                }
                Some(Err(error)) => tracing::debug!(%error, topic = self.name, "Kafka topic reader error"),
                None => self.remove_reached_ends(&mut ends),
            }
            if checked_at.elapsed() > CHECK_INTERVAL {
                match self.reconnect_if_diverged(&earlier) {
                    Ok(true) => return,
                    Ok(false) => earlier.clone_from(&checkpoints),
                    Err(error) => tracing::debug!(%error, topic = self.name, "failed to check Kafka's log"),
                }
                checked_at = Instant::now();
            }
        }
    }

    /// Replaces the client, which knows the old log, if the log contradicts the checkpoints. Returns whether it does.
    fn reconnect_if_diverged(&mut self, checkpoints: &Checkpoints) -> Result<bool, KafkaError> {
        if checkpoints.is_empty()
            || checkpoint::find_diverged(&self.config.bootstrap, &self.config.topics, checkpoints)?.is_empty()
        {
            return Ok(false);
        }
        tracing::warn!(topic = self.name, "Kafka's log was truncated or replaced; reading it again");
        self.consumer = connect(&self.config)?;
        // Otherwise an unread message with a timestamp in the future would contradict the checkpoints again and again.
        self.config.start = StartOffset::Earliest;
        Ok(true)
    }

    /// Removes partitions whose consumer position has reached the end. A compacted partition, or one with transaction
    /// markers, can end in offsets without a message.
    fn remove_reached_ends(&self, ends: &mut HashMap<i32, i64>) {
        if ends.is_empty() {
            return;
        }
        if let Ok(positions) = self.consumer.position() {
            for partition in positions.elements() {
                if let Offset::Offset(next) = partition.offset()
                    && ends.get(&partition.partition()).is_some_and(|end| next >= *end)
                {
                    ends.remove(&partition.partition());
                }
            }
        }
    }
}
