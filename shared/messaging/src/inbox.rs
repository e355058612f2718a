//! The inbox: the next offset of each partition, updated in the transaction that stores the effects.

use std::collections::BTreeMap;

use contracts::event::Topic;
use sqlx::{
    PgConnection, PgExecutor, Postgres,
    postgres::{PgArguments, PgBindIterExt},
    query::Query,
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
    /// The first offset of the batch.
    pub start: i64,
    /// One past the last offset of the batch.
    pub end: i64,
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

/// Updates the rows whose offset is not past the start of the batch. They are locked in a fixed order, so that batches
/// of several partitions can't deadlock.
const ADVANCE: &str = "
    WITH positions AS (
        SELECT topic, partition, batch.next_offset
          FROM unnest($1::text[], $2::integer[], $3::bigint[], $4::bigint[])
               AS batch (topic, partition, next_offset, first_offset)
          JOIN inbox_position AS stored USING (topic, partition)
         WHERE stored.next_offset <= batch.first_offset
         ORDER BY topic, partition FOR UPDATE OF stored
    )
    UPDATE inbox_position AS stored SET next_offset = positions.next_offset FROM positions
     WHERE (stored.topic, stored.partition) = (positions.topic, positions.partition)";

const SELECT_OFFSETS: &str = "SELECT topic, partition, next_offset FROM inbox_position WHERE topic = ANY($1)";

const RECONCILE: &str = "INSERT INTO inbox_position AS stored (topic, partition, next_offset) VALUES ($1, $2, 0)
         ON CONFLICT (topic, partition) DO UPDATE SET next_offset = $3 WHERE stored.next_offset > $4";

/// Advances the inbox offsets past a batch. Fails if another transaction has done so.
///
/// This guarantees that each message is processed by exactly one transaction, also if two consumers have the same
/// messages because one was paused and the other took over. Call it first in the transaction, so that no work is done
/// for a batch that is rejected.
///
/// # Errors
/// Returns [`AdvanceError::Superseded`] if an offset is already past the start of the batch.
pub async fn advance(connection: &mut PgConnection, ranges: &[OffsetRange]) -> Result<(), AdvanceError> {
    let advanced = bind_offset_ranges(sqlx::query(ADVANCE), ranges).execute(connection).await?.rows_affected();
    if advanced == ranges.len() as u64 { Ok(()) } else { Err(AdvanceError::Superseded) }
}

/// Binds offset ranges as the next four parameters of a statement: arrays of topics, partitions, ends and starts.
pub fn bind_offset_ranges<'q>(
    statement: Query<'q, Postgres, PgArguments>,
    ranges: &[OffsetRange],
) -> Query<'q, Postgres, PgArguments> {
    statement
        .bind(ranges.iter().map(|range| range.topic_name.as_str()).bind_iter())
        .bind(ranges.iter().map(|range| range.partition).bind_iter())
        .bind(ranges.iter().map(|range| range.end).bind_iter())
        .bind(ranges.iter().map(|range| range.start).bind_iter())
}

/// Merges the offset ranges of consecutive batches, for a transaction that processes them together.
pub fn merge<'a>(batches: impl IntoIterator<Item = &'a [OffsetRange]>) -> Vec<OffsetRange> {
    let mut merged: BTreeMap<(&str, i32), OffsetRange> = BTreeMap::new();
    for range in batches.into_iter().flatten() {
        let whole = merged.entry((&range.topic_name, range.partition)).or_insert_with(|| range.clone());
        whole.start = whole.start.min(range.start);
        whole.end = whole.end.max(range.end);
    }
    merged.into_values().collect()
}

/// Returns ranges that lock the inbox offsets without advancing them, for a transaction that processes only some of the
/// messages. All messages are delivered again if nothing else advances the offsets, so the handler must recognize
/// effects that are already stored.
pub fn without_advance(ranges: Vec<OffsetRange>) -> Vec<OffsetRange> {
    ranges.into_iter().map(|range| OffsetRange { end: range.start, ..range }).collect()
}

/// Returns the stored offsets of these topics.
///
/// # Errors
/// Returns an error if the database fails.
pub(crate) async fn offsets(
    executor: impl PgExecutor<'_>,
    topics: &[String],
) -> Result<Vec<(String, i32, i64)>, sqlx::Error> {
    sqlx::query_as(SELECT_OFFSETS).bind(topics).fetch_all(executor).await
}

/// Creates missing rows and resets offsets beyond the end of the partition.
///
/// An offset can be beyond the end if the broker lost its data or was replaced. The offset is then reset to the first
/// one, `low`: duplicates are harmless because effects are idempotent, but skipped messages would be lost.
///
/// # Errors
/// Returns an error if the database fails.
pub(crate) async fn reconcile(
    executor: impl PgExecutor<'_>,
    topic: &str,
    partition: i32,
    low: i64,
    end: i64,
) -> Result<(), sqlx::Error> {
    sqlx::query(RECONCILE).bind(topic).bind(partition).bind(low).bind(end).execute(executor).await?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn range(partition: i32, start: i64, end: i64) -> OffsetRange {
        OffsetRange { topic_name: "orders.v1".to_owned(), topic: Topic::Orders, partition, start, end }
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
