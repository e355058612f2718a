//! Detection of partitions whose log was truncated or replaced.
//!
//! Kafka assigns offsets again after it has lost data or a topic was recreated, and reports no error to a consumer that
//! continues at its old offset. A checkpoint therefore has the highest timestamp below its offset. If the log has a
//! later message there, or ends before the offset, it is not the log that was read.

use std::{collections::BTreeMap, time::Duration};

use contracts::event::Topic;
use rdkafka::{
    ClientConfig, Offset, TopicPartitionList,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
};

use crate::{Message, TopicNames};

/// Interval at which running readers compare their checkpoints with the log.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) type Partition = (Topic, i32);
pub(crate) type Checkpoints = BTreeMap<Partition, Checkpoint>;

/// The progress of a reader in one partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Checkpoint {
    pub(crate) next_offset: i64,
    /// No message below `next_offset` has a later timestamp, in Unix milliseconds.
    pub(crate) max_timestamp: i64,
}

impl Checkpoint {
    /// Moves the checkpoint past a message.
    pub(crate) fn advance(&mut self, message: &Message) {
        self.next_offset = message.offset + 1;
        self.max_timestamp = self.max_timestamp.max(message.timestamp.unix_millis());
    }

    /// Returns whether the message has an offset that another message had before.
    pub(crate) fn is_contradicted_by(self, message: &Message) -> bool {
        message.offset < self.next_offset && message.timestamp.unix_millis() > self.max_timestamp
    }
}

/// Returns the partitions whose log contradicts their checkpoint. Blocks.
pub(crate) fn find_diverged(
    bootstrap: &str,
    topics: &TopicNames,
    checkpoints: &Checkpoints,
) -> Result<Vec<Partition>, KafkaError> {
    let (mut ends, mut later) = (TopicPartitionList::new(), TopicPartitionList::new());
    for (&(topic, partition), checkpoint) in checkpoints {
        let name = topics.name(topic);
        ends.add_partition_offset(&name, partition, Offset::End)?;
        later.add_partition_offset(&name, partition, Offset::Offset(checkpoint.max_timestamp + 1))?;
    }
    // A new client has no topic IDs or leader epochs of the old log.
    let client: BaseConsumer = ClientConfig::new().set("bootstrap.servers", bootstrap).create()?;
    let mut diverged = Vec::new();
    for request in [ends, later] {
        for found in client.offsets_for_times(request, REQUEST_TIMEOUT)?.elements() {
            found.error()?;
            if let (Some(topic), Offset::Offset(offset)) = (topics.parse(found.topic()), found.offset())
                && checkpoints
                    .get(&(topic, found.partition()))
                    .is_some_and(|checkpoint| offset < checkpoint.next_offset)
            {
                diverged.push((topic, found.partition()));
            }
        }
    }
    diverged.sort_unstable();
    diverged.dedup();
    Ok(diverged)
}
