//! Snapshots of query results, and the positions of writes.
//!
//! Statements return these columns beside their own. Computing the positions in SQL instead makes a read a third slower.
//!
//! | column | expression | decoded by |
//! |---|---|---|
//! | `snapshot` | `pg_current_snapshot()::text` | all |
//! | `row_xmin` | `xmin` of the table | [`SnapshotResult`], [`row_position`] |
//! | `xid` | `pg_current_xact_id()::text::bigint` | [`WritePosition`] |
//! | `xid` | `pg_current_xact_id_if_assigned()::text::bigint` | [`row_position`] |
//!
//! An empty result has a snapshot too. Queries for a [`SnapshotResult`] therefore use `(SELECT) AS one_row LEFT JOIN`,
//! which returns one row without `row_xmin` if nothing is found.

use sqlx::{FromRow, Row as _, postgres::PgRow};

/// Number of 32-bit transaction IDs.
const XID_WRAPAROUND: u64 = 1 << 32;

/// The snapshot position of a result and the position of its newest write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadSnapshot {
    /// The result includes every write up to this position.
    pub snapshot_position: u64,
    /// Position of the newest write in the result; 0 if the result is empty.
    pub write_position: u64,
}

/// A query result and the snapshot it was read from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotResult<T> {
    /// The result.
    pub value: T,
    /// The snapshot it was read from.
    pub snapshot: ReadSnapshot,
}

/// Converts a transaction ID, read as `pg_current_xact_id()::text::bigint`, to the position of its writes.
pub fn write_position(xid: i64) -> u64 {
    xid.cast_unsigned() + 1
}

/// The position of a write and the snapshot position it was made at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WritePosition {
    /// Position of the write.
    pub position: u64,
    /// Writes of other transactions up to this position were visible to the write.
    pub snapshot_position: u64,
}

impl WritePosition {
    /// Decodes the columns `xid` and `snapshot`.
    ///
    /// # Errors
    /// Returns an error if a column is missing.
    pub fn from_row(row: &PgRow) -> Result<Self, sqlx::Error> {
        let (snapshot_position, _) = parse_snapshot(row.try_get("snapshot")?)?;
        Ok(Self { position: write_position(row.try_get("xid")?), snapshot_position })
    }
}

/// Returns the position of the write that produced a row, from the columns `row_xmin`, `snapshot` and `xid`.
///
/// # Errors
/// Returns an error if a column is missing.
pub fn row_position(row: &PgRow) -> Result<u64, sqlx::Error> {
    let xmin = row_xmin(row)?.ok_or(sqlx::Error::RowNotFound)?;
    let (_, snapshot_xmax) = parse_snapshot(row.try_get("snapshot")?)?;
    // A transaction sees its own rows, although its ID can be past the end of its snapshot.
    let own_position = row.try_get::<Option<i64>, _>("xid")?.map_or(0, write_position);
    Ok(full_transaction_id(xmin, snapshot_xmax.max(own_position)) + 1)
}

/// Returns the 32-bit `xmin` of a row. sqlx has no type for it; it is sent as a four-byte integer.
fn row_xmin(row: &PgRow) -> Result<Option<u64>, sqlx::Error> {
    let xmin: Option<i32> = row.try_get_unchecked("row_xmin")?;
    Ok(xmin.map(|xmin| u64::from(xmin.cast_unsigned())))
}

/// An error for text that is not a PostgreSQL snapshot.
#[derive(Debug, thiserror::Error)]
#[error("invalid PostgreSQL snapshot {0:?}")]
struct InvalidSnapshot(String);

/// Returns `xmin` and `xmax` of a PostgreSQL snapshot, whose text form is `xmin:xmax:xip,…`.
fn parse_snapshot(snapshot: &str) -> Result<(u64, u64), sqlx::Error> {
    let mut numbers = snapshot.splitn(3, ':').map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(xmin)), Some(Ok(xmax))) => Ok((xmin, xmax)),
        _ => Err(sqlx::Error::Decode(Box::new(InvalidSnapshot(snapshot.to_owned())))),
    }
}

impl ReadSnapshot {
    /// Returns the snapshot of a value derived from both results.
    #[must_use]
    pub fn combine(self, other: Self) -> Self {
        Self {
            snapshot_position: self.snapshot_position.min(other.snapshot_position),
            write_position: self.write_position.max(other.write_position),
        }
    }
}

impl<R: for<'r> FromRow<'r, PgRow>> SnapshotResult<Vec<R>> {
    /// Decodes all rows of a query with the columns `snapshot` and `row_xmin`.
    ///
    /// # Errors
    /// Returns an error if a row can't be decoded.
    pub fn from_rows(rows: &[PgRow]) -> Result<Self, sqlx::Error> {
        let first = rows.first().ok_or(sqlx::Error::RowNotFound)?;
        let (snapshot_position, snapshot_xmax) = parse_snapshot(first.try_get("snapshot")?)?;
        let (mut value, mut write_position) = (Vec::with_capacity(rows.len()), 0);
        for row in rows {
            if let Some(xmin) = row_xmin(row)? {
                value.push(R::from_row(row)?);
                write_position = write_position.max(full_transaction_id(xmin, snapshot_xmax) + 1);
            }
        }
        Ok(Self { value, snapshot: ReadSnapshot { snapshot_position, write_position } })
    }
}

impl<R: for<'r> FromRow<'r, PgRow>> SnapshotResult<Option<R>> {
    /// Decodes the only row of a query with the columns `snapshot` and `row_xmin`.
    ///
    /// # Errors
    /// Returns an error if the row can't be decoded.
    pub fn from_row(row: &PgRow) -> Result<Self, sqlx::Error> {
        let SnapshotResult { mut value, snapshot } = SnapshotResult::from_rows(std::slice::from_ref(row))?;
        Ok(Self { value: value.pop(), snapshot })
    }
}

impl<T> SnapshotResult<T> {
    /// Converts the result and keeps its snapshot.
    pub fn map<U>(self, make: impl FnOnce(T) -> U) -> SnapshotResult<U> {
        SnapshotResult { value: make(self.value), snapshot: self.snapshot }
    }
}

/// Extends a 32-bit `xmin` to the 64-bit transaction ID: the highest one before the end of the snapshot, because the
/// transaction of a visible row has ended.
///
/// For a row older than 2^32 transactions the ID is too high. Readers then require a newer position than necessary,
/// never an older one.
fn full_transaction_id(xmin: u64, snapshot_xmax: u64) -> u64 {
    let nearest = (snapshot_xmax & !(XID_WRAPAROUND - 1)) | xmin;
    if nearest < snapshot_xmax { nearest } else { nearest.saturating_sub(XID_WRAPAROUND) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_xmin_is_extended_to_the_id_before_the_end_of_the_snapshot(
            id in 3..1u64 << 50,
            ahead in 1..XID_WRAPAROUND,
        ) {
            prop_assert_eq!(full_transaction_id(id % XID_WRAPAROUND, id + ahead), id);
        }

        #[test]
        fn the_id_of_an_old_row_is_never_too_low(id in 3..1u64 << 50, ahead in XID_WRAPAROUND..1u64 << 51) {
            prop_assert!(full_transaction_id(id % XID_WRAPAROUND, id + ahead) >= id);
        }
    }

    #[test]
    fn a_snapshot_is_parsed_without_its_running_transactions() {
        assert_eq!(parse_snapshot("10:20:10,14,15").unwrap(), (10, 20));
        assert_eq!(parse_snapshot("18446744073709551614:18446744073709551615:").unwrap(), (u64::MAX - 1, u64::MAX));
        for wrong in ["", "10", "10:", "a:b:", ":20:"] {
            assert!(parse_snapshot(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn ids_around_the_wraparound() {
        assert_eq!(full_transaction_id(5, XID_WRAPAROUND + 6), XID_WRAPAROUND + 5);
        assert_eq!(full_transaction_id(5, XID_WRAPAROUND + 5), 5);
        assert_eq!(full_transaction_id(XID_WRAPAROUND - 1, XID_WRAPAROUND), XID_WRAPAROUND - 1);
        assert_eq!(full_transaction_id(7, 5), 0, "no visible row has such an xmin");
    }

    #[test]
    fn a_combined_snapshot_has_the_lower_position_and_the_newest_write() {
        let (a, b) = (
            ReadSnapshot { snapshot_position: 5, write_position: 3 },
            ReadSnapshot { snapshot_position: 4, write_position: 9 },
        );
        assert_eq!(a.combine(b), ReadSnapshot { snapshot_position: 4, write_position: 9 });
    }
}
