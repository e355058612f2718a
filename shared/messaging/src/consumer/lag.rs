//! Consumer lag. It is taken from librdkafka's periodic statistics, so it needs no requests to the broker.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

use contracts::{Timestamp, event::Topic};
use rdkafka::Statistics;

use crate::{Message, TopicNames, trace};

/// Value of `statistics.interval.ms`.
pub(super) const STATISTICS_INTERVAL_MS: &str = "5000";

/// The consumers of this process.
static CONSUMERS: Mutex<Vec<Weak<ConsumerLag>>> = Mutex::new(Vec::new());

/// A partition and the consumer group that reads it.
#[derive(Debug)]
pub(crate) struct PartitionAssignment {
    pub(crate) group: String,
    pub(crate) topic: String,
    pub(crate) partition: i32,
}

/// Number of unprocessed messages of a partition, and the age of the last processed one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lag {
    pub(crate) messages: i64,
    /// Zero without lag; `None` if no message was processed yet.
    pub(crate) time: Option<Duration>,
}

/// Calls a function with the lag of every assigned partition.
pub(crate) fn for_each_partition(mut observe: impl FnMut(&PartitionAssignment, Lag)) {
    let consumers: Vec<_> = lock(&CONSUMERS).iter().filter_map(Weak::upgrade).collect();
    for consumer in consumers {
        for (&(topic, partition), lag) in &*lock(&consumer.partitions) {
            let Some(messages) = lag.messages else { continue };
            let assignment =
                PartitionAssignment { group: consumer.group.clone(), topic: consumer.topics.name(topic), partition };
            let age = lag.last_processed.map(|at| trace::duration(Timestamp::now().micros_since(at)));
            let time = if messages == 0 { Some(Duration::ZERO) } else { age };
            observe(&assignment, Lag { messages, time });
        }
    }
}

/// Lag of one consumer, by partition.
#[derive(Debug)]
pub(super) struct ConsumerLag {
    group: String,
    topics: TopicNames,
    partitions: Mutex<BTreeMap<(Topic, i32), PartitionLag>>,
}

#[derive(Debug, Default)]
struct PartitionLag {
    /// `None` if the partition is not assigned to this consumer.
    messages: Option<i64>,
    /// Timestamp of the last processed message.
    last_processed: Option<Timestamp>,
}

impl ConsumerLag {
    pub(super) fn new(group: &str, topics: &TopicNames) -> Arc<Self> {
        let lag = Self { group: group.to_owned(), topics: topics.clone(), partitions: Mutex::default() };
        let lag = Arc::new(lag);
        let mut consumers = lock(&CONSUMERS);
        consumers.retain(|consumer| consumer.strong_count() > 0);
        consumers.push(Arc::downgrade(&lag));
        lag
    }

    /// Records processed messages.
    pub(super) fn processed(&self, messages: &[Message]) {
        let mut partitions = lock(&self.partitions);
        for messages in messages.chunk_by(|a, b| (a.topic, a.partition) == (b.topic, b.partition)) {
            if let Some(newest) = messages.last() {
                partitions.entry((newest.topic, newest.partition)).or_default().last_processed = Some(newest.timestamp);
            }
        }
    }

    /// Takes the lag from librdkafka's statistics.
    pub(super) fn update(&self, statistics: &Statistics) {
        let mut partitions = lock(&self.partitions);
        partitions.values_mut().for_each(|partition| partition.messages = None);
        for (name, topic) in &statistics.topics {
            let Some(topic_id) = self.topics.parse(name) else { continue };
            for (&number, partition) in &topic.partitions {
                // The lag is negative if it is unknown or the partition is not assigned. Partition -1 is for
                // messages without a partition.
                if number >= 0 && partition.consumer_lag_stored >= 0 {
                    partitions.entry((topic_id, number)).or_default().messages = Some(partition.consumer_lag_stored);
                }
            }
        }
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // No code that holds the lock can panic, except when out of memory.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lag_is_reported_only_for_assigned_partitions() {
        let topics = TopicNames::default();
        let lag = ConsumerLag::new("lag-test", &topics);

        let statistics = |lag: i64| {
            let mut statistics = Statistics::default();
            let mut topic = rdkafka::statistics::Topic::default();
            let partition = rdkafka::statistics::Partition { consumer_lag_stored: lag, ..Default::default() };
            topic.partitions.insert(3, partition);
            statistics.topics.insert(topics.name(Topic::Orders), topic);
            statistics
        };
        let reported = || {
            let mut reported = Vec::new();
            for_each_partition(|assignment, lag| {
                if assignment.group == "lag-test" {
                    reported.push((topics.parse(&assignment.topic).unwrap(), assignment.partition, lag));
                }
            });
            reported
        };
        lag.update(&statistics(7));
        assert_eq!(reported(), [(Topic::Orders, 3, Lag { messages: 7, time: None })]);
        lag.update(&statistics(0));
        assert_eq!(reported(), [(Topic::Orders, 3, Lag { messages: 0, time: Some(Duration::ZERO) })]);
        lag.update(&statistics(-1));
        assert_eq!(reported(), []);
        drop(lag);
        assert_eq!(reported(), []);
    }
}
