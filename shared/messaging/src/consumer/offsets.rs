//! The inbox offsets known to a consumer session.
//!
//! Partitions are fetched from these offsets, which only grow. If the database or Kafka contradicts them, the session
//! ends, and the next one starts from the inbox again.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError},
};

use sqlx::PgPool;
use tokio::{task::spawn_blocking, time::sleep};
use tokio_util::sync::CancellationToken;

use super::Config;
use crate::{
    Message,
    checkpoint::{self, CHECK_INTERVAL, Checkpoint, Checkpoints, Partition},
    database::with_timeout,
    inbox, topics,
};

pub(super) struct InboxOffsets {
    inbox: PgPool,
    config: Config,
    state: Mutex<State>,
    /// Cancelled when the session must end.
    session: CancellationToken,
}

#[derive(Default)]
struct State {
    checkpoints: Checkpoints,
    /// The checkpoints for the next comparison with Kafka. Newer ones could come from a log that has replaced the old
    /// one.
    earlier: Checkpoints,
    /// Whether another consumer may have advanced the offsets.
    stale: bool,
    /// Partitions that the next session must read from the beginning.
    diverged: BTreeSet<Partition>,
}

impl InboxOffsets {
    pub(super) fn new(inbox: PgPool, config: Config, session: CancellationToken) -> Self {
        Self { inbox, config, state: Mutex::default(), session }
    }

    pub(super) fn checkpoints(&self) -> Checkpoints {
        self.state().checkpoints.clone()
    }

    /// Creates the missing inbox rows of these partitions, and loads the offsets of all.
    pub(super) async fn refresh(&self, partitions: BTreeSet<Partition>) -> Result<(), sqlx::Error> {
        let (known, topics) = (self.checkpoints(), &self.config.topics);
        for (topic, partition) in partitions.into_iter().filter(|partition| !known.contains_key(partition)) {
            with_timeout(inbox::create(&self.inbox, &topics.name(topic), partition)).await?;
        }
        let stored = with_timeout(inbox::checkpoints(&self.inbox, topics, &self.config.subscribed)).await?;
        if known.iter().any(|(partition, known)| stored.get(partition).is_none_or(|stored| stored < known)) {
            tracing::warn!("inbox offsets moved back, as after a database restore; reading the messages again");
            self.session.cancel();
        }
        self.raise(stored);
        Ok(())
    }

    pub(super) fn mark_stale(&self) {
        self.state().stale = true;
    }

    pub(super) async fn refresh_if_stale(&self, messages: &[Message]) -> Result<(), sqlx::Error> {
        if !std::mem::take(&mut self.state().stale) {
            return Ok(());
        }
        self.refresh(messages.iter().map(Message::topic_partition).collect()).await.inspect_err(|_| self.mark_stale())
    }

    /// Moves the offsets past a committed batch.
    pub(super) fn advance(&self, ranges: &[inbox::OffsetRange]) {
        self.raise(ranges.iter().map(|range| {
            ((range.topic, range.partition), Checkpoint { next_offset: range.end, max_timestamp: range.max_timestamp })
        }));
    }

    fn raise(&self, checkpoints: impl IntoIterator<Item = (Partition, Checkpoint)>) {
        let mut state = self.state();
        for (partition, checkpoint) in checkpoints {
            let known = state.checkpoints.entry(partition).or_default();
            known.next_offset = known.next_offset.max(checkpoint.next_offset);
            known.max_timestamp = known.max_timestamp.max(checkpoint.max_timestamp);
            // No log contradicts offset 0, so the first progress is kept.
            let known = *known;
            if state.earlier.get(&partition).is_none_or(|earlier| earlier.next_offset == 0) {
                state.earlier.insert(partition, known);
            }
        }
    }

    /// Returns the checkpoints before these messages, or `None` if the session ends.
    pub(super) fn checkpoints_for(&self, messages: &[Message]) -> Option<Checkpoints> {
        let checkpoints = self.checkpoints();
        let contradicts = |message: &&Message| {
            checkpoints.get(&message.topic_partition()).is_some_and(|known| known.is_contradicted_by(message))
        };
        self.mark_diverged(messages.iter().filter(contradicts).map(Message::topic_partition));
        (!self.session.is_cancelled()).then_some(checkpoints)
    }

    /// Compares the offsets with Kafka's log. Creates topics that are missing.
    pub(super) async fn verify(&self) {
        let current = self.checkpoints();
        let checkpoints = self.state().earlier.clone();
        let Config { bootstrap, topics, .. } = self.config.clone();
        let found = spawn_blocking(move || checkpoint::find_diverged(&bootstrap, &topics, &checkpoints)).await;
        if let Ok(Ok(diverged)) = found {
            self.mark_diverged(diverged);
            self.state().earlier.extend(current.into_iter().filter(|(_, checkpoint)| checkpoint.next_offset > 0));
        } else if let Err(error) = topics::create_topics(&self.config.bootstrap, &self.config.topics).await {
            tracing::debug!(%error, "failed to compare the inbox with Kafka's log");
        }
    }

    /// Compares the offsets with the database and Kafka at an interval, forever.
    pub(super) async fn monitor(&self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            if let Err(error) = self.refresh(BTreeSet::new()).await {
                tracing::debug!(%error, "failed to read the inbox offsets");
            }
            self.verify().await;
        }
    }

    fn mark_diverged(&self, partitions: impl IntoIterator<Item = Partition>) {
        for partition in partitions {
            self.state().diverged.insert(partition);
            self.session.cancel();
        }
    }

    /// Resets the inbox offsets of diverged partitions. Duplicates are harmless, but skipped messages would be lost.
    pub(super) async fn reset_diverged(&self) -> Result<(), sqlx::Error> {
        let diverged = self.state().diverged.clone();
        for (topic, partition) in diverged {
            tracing::warn!(%topic, partition, "Kafka's log was truncated or replaced; reading it from the beginning");
            with_timeout(inbox::reset(&self.inbox, &self.config.topics.name(topic), partition)).await?;
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        // No code panics while it holds the lock.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
