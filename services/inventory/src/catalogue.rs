//! Publishes the catalogue again if Kafka has lost it. The order service knows products from that topic only.

use std::time::Duration;

use contracts::event::Topic;
use messaging::{KafkaError, TopicNames, topics};
use tokio::{
    task::{JoinError, spawn_blocking},
    time::sleep,
};

use crate::store::{self, Store};

const CHECK_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Kafka(#[from] KafkaError),
    #[error(transparent)]
    Task(#[from] JoinError),
}

/// Checks the topic now and at an interval, forever.
pub(crate) async fn keep_published(store: Store, bootstrap: String, topics: TopicNames) {
    loop {
        if let Err(error) = check(&store, bootstrap.clone(), topics.clone()).await {
            tracing::debug!(%error, "failed to check the catalogue topic");
        }
        sleep(CHECK_INTERVAL).await;
    }
}

async fn check(store: &Store, bootstrap: String, topics: TopicNames) -> Result<(), CheckError> {
    // In this order, so that products created meanwhile don't count as missing.
    let products = store.count_published_products().await?;
    if products <= 0 {
        return Ok(());
    }
    let messages = spawn_blocking(move || topics::message_count(&bootstrap, &topics, Topic::Catalog)).await??;
    if messages < products {
        tracing::warn!(products, messages, "Kafka has lost the catalogue; publishing it again");
        store.publish_all_products().await?;
    }
    Ok(())
}
