//! The inbox: the next offset of each partition, updated in the transaction that stores the effects.

use std::collections::BTreeMap;

use contracts::event::Topic;
use sqlx::{
    PgConnection, PgExecutor, Postgres,
    postgres::{PgArguments, PgBindIterExt},
    query::Query,
};

use crate::{
    TopicNames,
    checkpoint::{Checkpoint, Checkpoints},
};

/// The offsets of one partition that a batch covers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetRange {
    /// The topic's name on the broker.
    pub topic_name: String,
    /// The topic.
    pub topic: Topic,
    /// The partition.
    pub partition: i32,
    /// The inbox offset before the batch. The first message may follow after a gap, such as a transaction marker.
    pub start: i64,
    /// One past the last offset of the batch.
    pub end: i64,
    /// The highest timestamp of the messages, in Unix milliseconds.
    pub max_timestamp: i64,
}

/// An error from advancing the inbox offsets.
#[derive(Debug, thiserror::Error)]
pub enum AdvanceError {
    /// Another consumer has already processed some of these messages. The transaction must be rolled back; the consumer
    /// then retries the rest.
    #[error("another consumer has already processed part of this batch")]
    Superseded,
    /// The database failed.
    #[error(transparent)]
    Database(#[from] sqlx::Error),
}

/// Updates the rows whose offset is at the start of the batch. They are locked in a fixed order, so that batches
/// of several partitions can't deadlock.
const ADVANCE: &str = "
    WITH positions AS (
        SELECT topic, partition, batch.next_offset, greatest(stored.max_timestamp, batch.max_timestamp) AS latest
          FROM unnest($1::text[], $2::integer[], $3::bigint[], $4::bigint[], $5::bigint[])
               AS batch (topic, partition, next_offset, first_offset, max_timestamp)
          JOIN inbox_position AS stored USING (topic, partition)
         WHERE stored.next_offset = batch.first_offset
         ORDER BY topic, partition FOR UPDATE OF stored
    )
    UPDATE inbox_position AS stored SET next_offset = positions.next_offset, max_timestamp = latest FROM positions
     WHERE (stored.topic, stored.partition) = (positions.topic, positions.partition)";

const SELECT_OFFSETS: &str =
    "SELECT topic, partition, next_offset, max_timestamp FROM inbox_position WHERE topic = ANY($1)";

const CREATE: &str = "
    INSERT INTO inbox_position (topic, partition, next_offset, max_timestamp) VALUES ($1, $2, 0, 0)
    ON CONFLICT DO NOTHING";

const RESET: &str = "UPDATE inbox_position SET next_offset = 0, max_timestamp = 0 WHERE topic = $1 AND partition = $2";

/// Advances the inbox offsets past a batch. Fails if another transaction has done so.
///
/// This guarantees that each message is processed by exactly one transaction, also if two consumers have the same
/// messages because one was paused and the other took over. Call it first in the transaction, so that no work is done
/// for a batch that is rejected.
///
/// # Errors
/// Returns [`AdvanceError::Superseded`] if an offset is not at the start of the batch.
pub async fn advance(connection: &mut PgConnection, ranges: &[OffsetRange]) -> Result<(), AdvanceError> {
    let advanced = bind_offset_ranges(sqlx::query(ADVANCE), ranges).execute(connection).await?.rows_affected();
    if advanced == ranges.len() as u64 { Ok(()) } else { Err(AdvanceError::Superseded) }
}

/// Binds offset ranges as the next five parameters: arrays of topics, partitions, ends, starts and timestamps.
pub fn bind_offset_ranges<'q>(
    statement: Query<'q, Postgres, PgArguments>,
    ranges: &[OffsetRange],
) -> Query<'q, Postgres, PgArguments> {
    statement
        .bind(ranges.iter().map(|range| range.topic_name.as_str()).bind_iter())
        .bind(ranges.iter().map(|range| range.partition).bind_iter())
        .bind(ranges.iter().map(|range| range.end).bind_iter())
        .bind(ranges.iter().map(|range| range.start).bind_iter())
        .bind(ranges.iter().map(|range| range.max_timestamp).bind_iter())
}

/// Merges the offset ranges of consecutive batches, for a transaction that processes them together.
pub fn merge<'a>(batches: impl IntoIterator<Item = &'a [OffsetRange]>) -> Vec<OffsetRange> {
    let mut merged: BTreeMap<(&str, i32), OffsetRange> = BTreeMap::new();
    for range in batches.into_iter().flatten() {
        let whole = merged.entry((&range.topic_name, range.partition)).or_insert_with(|| range.clone());
        whole.start = whole.start.min(range.start);
        whole.end = whole.end.max(range.end);
        whole.max_timestamp = whole.max_timestamp.max(range.max_timestamp);
    }
    merged.into_values().collect()
}

/// Returns ranges that lock the inbox offsets without advancing them, for a transaction that processes only some of the
/// messages. All messages are delivered again if nothing else advances the offsets, so the handler must recognize
/// effects that are already stored.
pub fn without_advance(ranges: Vec<OffsetRange>) -> Vec<OffsetRange> {
    ranges.into_iter().map(|range| OffsetRange { end: range.start, max_timestamp: 0, ..range }).collect()
}

/// Returns the stored checkpoints of these topics.
pub(crate) async fn checkpoints(
    executor: impl PgExecutor<'_>,
    names: &TopicNames,
    topics: &[Topic],
) -> Result<Checkpoints, sqlx::Error> {
    let topics: Vec<String> = topics.iter().map(|topic| names.name(*topic)).collect();
    let rows: Vec<(String, i32, i64, i64)> = sqlx::query_as(SELECT_OFFSETS).bind(topics).fetch_all(executor).await?;
    let checkpoints = rows.into_iter().filter_map(|(name, partition, next_offset, max_timestamp)| {
        Some(((names.parse(&name)?, partition), Checkpoint { next_offset, max_timestamp }))
    });
    Ok(checkpoints.collect())
}

/// Creates the row of a partition if it is missing.
pub(crate) async fn create(executor: impl PgExecutor<'_>, topic: &str, partition: i32) -> Result<(), sqlx::Error> {
    sqlx::query(CREATE).bind(topic).bind(partition).execute(executor).await.map(drop)
}

/// Moves the offset of a partition to its beginning.
pub(crate) async fn reset(executor: impl PgExecutor<'_>, topic: &str, partition: i32) -> Result<(), sqlx::Error> {
    sqlx::query(RESET).bind(topic).bind(partition).execute(executor).await.map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(partition: i32, start: i64, end: i64) -> OffsetRange {
        OffsetRange {
            topic_name: "orders.v1".to_owned(),
            topic: Topic::Orders,
            partition,
            start,
            end,
            max_timestamp: 0,
        }
    }

    #[test]
    fn ranges_of_consecutive_batches_are_merged() {
        let (one, other) = ([range(1, 5, 8), range(3, 0, 2)], [range(1, 8, 9), range(0, 7, 8)]);
        let merged = merge([one.as_slice(), other.as_slice()]);
        assert_eq!(merged, [range(0, 7, 8), range(1, 5, 9), range(3, 0, 2)]);
        let locked_only = without_advance(merged);
        assert_eq!(locked_only, [range(0, 7, 7), range(1, 5, 5), range(3, 0, 0)], "no offset advances");
    }
}
