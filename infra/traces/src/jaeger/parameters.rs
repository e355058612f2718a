//! Parsing of query parameters.

use std::{
    collections::BTreeMap,
    time::{Duration, SystemTime},
};

use super::ApiError;
use crate::{http::QueryString, store::Search};

/// Maximum number of traces per request.
pub(super) const MAX_LIMIT: usize = 10_000;
/// Default number of traces per request.
const DEFAULT_LIMIT: usize = 100;
/// Default time range of searches.
const DEFAULT_LOOKBACK: Duration = Duration::from_secs(2 * 24 * 3_600);
/// Default time range for dependencies.
const DEPENDENCIES_LOOKBACK: Duration = Duration::from_secs(24 * 3_600);
/// Extends the default time range into the future, because clocks differ.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// A time range in nanoseconds since 1970.
#[derive(Debug)]
pub(super) struct TimeRange {
    pub(super) start: u64,
    pub(super) end: u64,
}

pub(super) fn search(query: &QueryString) -> Result<Search, ApiError> {
    let time_range = time_range(query)?;
    let tags = tags(query)?;
    let limit = limit(query)?;
    let min_duration = duration(query, "minDuration")?;
    let max_duration = duration(query, "maxDuration")?.filter(|duration| *duration > 0);
    let service = query.get("service").ok_or(ApiError::Required("service"))?;
    if max_duration.is_some_and(|max| max < min_duration.unwrap_or(0)) {
        return Err(ApiError::Durations);
    }
    Ok(Search {
        service: service.to_owned(),
        operation: query.get("operation").map(str::to_owned),
        tags,
        start: time_range.start,
        end: time_range.end,
        shortest: min_duration.unwrap_or(0),
        longest: max_duration.unwrap_or(u64::MAX),
        limit,
    })
}

/// Parses `start` and `end`, in microseconds. Without `start`, the range is `lookback` before the end. Jaeger's page
/// always sends `lookback`, and it may be a word there, which is ignored.
fn time_range(query: &QueryString) -> Result<TimeRange, ApiError> {
    let end = time(query, "end", 1_000)?.unwrap_or_else(|| now() + nanoseconds(CLOCK_TOLERANCE));
    let lookback = query.get("lookback").and_then(|text| duration::parse(text).ok()).map(nanoseconds);
    let start = time(query, "start", 1_000)?;
    let start = start.unwrap_or_else(|| end.saturating_sub(lookback.unwrap_or(nanoseconds(DEFAULT_LOOKBACK))));
    Ok(TimeRange { start, end })
}

/// Parses `endTs` and `lookback`, in milliseconds.
pub(super) fn dependencies(query: &QueryString) -> Result<TimeRange, ApiError> {
    let end = time(query, "endTs", 1_000_000)?.unwrap_or_else(|| now() + nanoseconds(CLOCK_TOLERANCE));
    let lookback = time(query, "lookback", 1_000_000)?.unwrap_or(nanoseconds(DEPENDENCIES_LOOKBACK));
    Ok(TimeRange { start: end.saturating_sub(lookback), end })
}

fn time(query: &QueryString, name: &'static str, unit: u64) -> Result<Option<u64>, ApiError> {
    let Some(text) = query.get(name) else { return Ok(None) };
    match text.parse::<i64>() {
        // There are no spans before 1970.
        Ok(number) => Ok(Some((number.max(0) as u64).saturating_mul(unit))),
        Err(_) => Err(ApiError::Parameter { name, reason: invalid_integer(text) }),
    }
}

fn duration(query: &QueryString, name: &'static str) -> Result<Option<u64>, ApiError> {
    let parse = |text| {
        duration::parse(text).map(nanoseconds).map_err(|error| ApiError::Parameter { name, reason: error.to_string() })
    };
    query.get(name).map(parse).transpose()
}

fn limit(query: &QueryString) -> Result<usize, ApiError> {
    let Some(text) = query.get("limit") else { return Ok(DEFAULT_LIMIT) };
    let limit: i64 = text.parse().map_err(|_| ApiError::Id(invalid_integer(text)))?;
    usize::try_from(limit).ok().filter(|limit| (1..=MAX_LIMIT).contains(limit)).ok_or(ApiError::Limit(limit))
}

/// Parses `tag=key:value`, which may be repeated, and `tags={"key":"value"}`.
fn tags(query: &QueryString) -> Result<Vec<(String, String)>, ApiError> {
    let mut tags = BTreeMap::new();
    for tag in query.get_all("tag") {
        let (key, value) = tag.split_once(':').ok_or_else(|| ApiError::Tag(tag.to_owned()))?;
        tags.insert(key.to_owned(), value.to_owned());
    }
    for json in query.get_all("tags").filter(|json| !json.is_empty()) {
        let more: Option<BTreeMap<String, String>> = serde_json::from_str(json).map_err(ApiError::Tags)?;
        tags.extend(more.unwrap_or_default());
    }
    Ok(tags.into_iter().collect())
}

fn invalid_integer(text: &str) -> String {
    format!("strconv.ParseInt: parsing {text:?}: invalid syntax")
}

fn now() -> u64 {
    SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).map_or(0, nanoseconds)
}

fn nanoseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}
