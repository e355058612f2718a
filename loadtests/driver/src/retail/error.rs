//! Errors from reading a retail file.

use std::{io, path::PathBuf};

use super::table::MAX_BYTES;

/// An error from reading a retail file. Lines are counted from 1, as editors and spreadsheets do.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ImportError {
    #[error("cannot open {path}: {source}")]
    Open { path: PathBuf, source: io::Error },
    #[error("the file has more than {} MiB; split it, for example by month", MAX_BYTES >> 20)]
    TooLarge,
    #[error("after line {line}: the gzip data ends too early; the file is truncated")]
    Truncated { line: u64 },
    #[error("after line {line}: {source}")]
    Broken { line: u64, source: io::Error },
    #[error("cannot read the workbook: {0}. If it is a ZIP archive, unpack it; otherwise save it as .xlsx or CSV")]
    Workbook(#[from] calamine::Error),
    #[error("select a sheet with --sheet: {}", .0.join(", "))]
    Sheet(Vec<String>),
    #[error("unknown encoding {0:?}; expected a name such as utf-8, windows-1252 or shift_jis")]
    UnknownEncoding(String),
    #[error("line {line}: not valid {encoding}; name the file's encoding with --encoding")]
    Encoding { line: u64, encoding: &'static str },
    #[error(transparent)]
    Csv(#[from] csv::Error),
    #[error("line {line}: missing columns: {}; the file has {found}", .columns.join(", "))]
    MissingColumns { line: u64, columns: Vec<&'static str>, found: String },
    #[error("line {line}: several columns could be {column}; rename or remove all but one")]
    DuplicateColumn { line: u64, column: &'static str },
    #[error("line {line}: has {found} fields, the header has {expected}")]
    Fields { line: u64, found: usize, expected: usize },
    /// The first invalid value of each column.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Values(Vec<InvalidValue>),
    #[error("the file has no lines")]
    Empty,
}

/// An invalid or ambiguous value and its location.
#[derive(Debug, thiserror::Error)]
#[error("line {line}: column {column:?}: {value:?} {problem}")]
pub struct InvalidValue {
    pub(super) line: u64,
    pub(super) column: String,
    pub(super) value: String,
    pub(super) problem: String,
}
