//! Topics: their names on the broker, their creation, and the numbers of dead letters.

use std::{
    thread,
    time::{Duration, Instant},
};

use contracts::event::Topic;
use rdkafka::{
    ClientConfig,
    admin::{AdminClient, AdminOptions, NewTopic, TopicReplication},
    client::DefaultClientContext,
    consumer::{BaseConsumer, Consumer},
    error::KafkaError,
    types::RDKafkaErrorCode,
};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Topic and consumer group names on the broker, with an optional prefix, so that several installations can share a
/// broker.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicNames {
    prefix: String,
}

impl TopicNames {
    /// Creates names with this prefix. An empty prefix changes nothing.
    pub fn with_prefix(prefix: impl Into<String>) -> Self {
        Self { prefix: prefix.into() }
    }

    /// Returns the topic's name on the broker.
    pub fn name(&self, topic: Topic) -> String {
        format!("{}{}", self.prefix, topic.name())
    }

    /// Returns the name of the dead-letter topic for `topic` on the broker.
    pub fn dead_letter_name(&self, topic: Topic) -> String {
        format!("{}{}", self.prefix, topic.dead_letter_name())
    }

    /// Returns a consumer group's name on the broker.
    pub fn group(&self, group: &str) -> String {
        format!("{}{group}", self.prefix)
    }

    /// Returns the topic with this name on the broker, or `None` if it is not one of the shop's.
    pub fn parse(&self, name: &str) -> Option<Topic> {
        let own = name.strip_prefix(&self.prefix)?;
        Topic::ALL.into_iter().find(|topic| topic.name() == own)
    }
}

/// An error that prevented the topics from being created.
#[derive(Debug, thiserror::Error)]
pub enum CreateTopicsError {
    /// The client could not be created, or the broker did not answer in time.
    #[error("failed to create topics on Kafka at {bootstrap}: {source}")]
    Kafka {
        /// The configured Kafka servers.
        bootstrap: String,
        /// The client's error.
        source: KafkaError,
    },
    /// The broker refused to create a topic.
    #[error("Kafka at {bootstrap} refused to create topic {topic}: {code}")]
    Refused {
        /// The configured Kafka servers.
        bootstrap: String,
        /// The topic's name.
        topic: String,
        /// Kafka's error code.
        code: RDKafkaErrorCode,
    },
}

/// Creates the topics and dead-letter topics that do not exist yet.
///
/// # Errors
/// Returns an error if the broker does not answer within 10 s or refuses to create a topic.
pub async fn create_topics(bootstrap: &str, topics: &TopicNames) -> Result<(), CreateTopicsError> {
    let failed = |source| CreateTopicsError::Kafka { bootstrap: bootstrap.to_owned(), source };
    let admin: AdminClient<DefaultClientContext> =
        ClientConfig::new().set("bootstrap.servers", bootstrap).create().map_err(failed)?;
    let names: Vec<(Topic, String)> = Topic::ALL
        .into_iter()
        .flat_map(|topic| [(topic, topics.name(topic)), (topic, topics.dead_letter_name(topic))])
        .collect();
    let new_topics: Vec<NewTopic<'_>> = names.iter().map(|(topic, name)| new_topic(*topic, name, topics)).collect();
    let options = AdminOptions::new().request_timeout(Some(REQUEST_TIMEOUT)).operation_timeout(Some(REQUEST_TIMEOUT));
    for result in admin.create_topics(&new_topics, &options).await.map_err(failed)? {
        match result {
            Ok(_) | Err((_, RDKafkaErrorCode::TopicAlreadyExists)) => {}
            Err((topic, code)) => {
                return Err(CreateTopicsError::Refused { bootstrap: bootstrap.to_owned(), topic, code });
            }
        }
    }
    Ok(())
}

fn new_topic<'a>(topic: Topic, name: &'a str, topics: &TopicNames) -> NewTopic<'a> {
    let dead_letters = name == topics.dead_letter_name(topic);
    let partitions = if dead_letters { 1 } else { i32::from(topic.partitions()) };
    let new = NewTopic::new(name, partitions, TopicReplication::Fixed(-1)).set("retention.ms", "-1");
    if dead_letters {
        // A dead letter is larger than its original, which may have been at the broker's limit.
        new.set("max.message.bytes", "4194304")
    } else if topic.compacted() {
        new.set("cleanup.policy", "compact")
    } else {
        new
    }
}

/// Returns the number of messages in each dead-letter topic. Blocks for up to 10 s per topic.
///
/// # Errors
/// Returns an error if the Kafka client fails or a topic does not exist.
pub fn dead_letter_counts(bootstrap: &str, topics: &TopicNames) -> Result<Vec<(Topic, i64)>, KafkaError> {
    let consumer: BaseConsumer = ClientConfig::new().set("bootstrap.servers", bootstrap).create()?;
    Topic::ALL
        .into_iter()
        .map(|topic| {
            let (low, high) = watermarks(&consumer, &topics.dead_letter_name(topic))?;
            Ok((topic, high - low))
        })
        .collect()
}

/// Returns the first offset and the end of a topic with one partition. Waits for the leader of a topic that is new, or
/// whose broker has just started.
fn watermarks(client: &BaseConsumer, topic: &str) -> Result<(i64, i64), KafkaError> {
    use RDKafkaErrorCode::{LeaderNotAvailable, NotLeaderForPartition};
    let (started_at, mut backoff) = (Instant::now(), crate::RETRY_BACKOFF);
    loop {
        match client.fetch_watermarks(topic, 0, REQUEST_TIMEOUT) {
            Err(KafkaError::MetadataFetch(LeaderNotAvailable | NotLeaderForPartition))
                if started_at.elapsed() < REQUEST_TIMEOUT =>
            {
                thread::sleep(backoff.next_delay())
            }
            result => return result,
        }
    }
}

/// Returns the number of messages ever written to a topic. Blocks.
///
/// # Errors
/// Returns an error if Kafka is unavailable or the topic does not exist.
pub fn message_count(bootstrap: &str, topics: &TopicNames, topic: Topic) -> Result<i64, KafkaError> {
    let client: BaseConsumer = ClientConfig::new().set("bootstrap.servers", bootstrap).create()?;
    let (name, timeout) = (topics.name(topic), Duration::from_secs(2));
    let metadata = client.fetch_metadata(Some(&name), timeout)?;
    let partitions = metadata.topics().first().map_or(0, |topic| topic.partitions().len());
    // An unknown topic has no partitions; asking for the first one returns the error.
    (0..partitions.max(1) as i32).map(|partition| Ok(client.fetch_watermarks(&name, partition, timeout)?.1)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_parsed_back_to_their_topic() {
        let topics = TopicNames::with_prefix("t1-");
        for topic in Topic::ALL {
            assert_eq!(topics.parse(&topics.name(topic)), Some(topic));
            assert_eq!(topics.parse(&topics.dead_letter_name(topic)), None);
        }
        assert_eq!(topics.parse("orders.v1"), None);
    }
}
