//! Results of a read load.

use std::{collections::BTreeMap, fmt, time::Duration};

use contracts::consistency::{Level, ServedBy};
use hyper::header::HeaderValue;
use serde::Serialize;

use super::BrowseConfig;
use crate::{
    http::{ApiResponse, RequestOutcome},
    render::{format_thousands, write_heading, write_quantiles},
    statistics::{LatencyHistogram, Quantiles},
    stock_client,
};

/// Results of a read load. Implements `Display` and `Serialize`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct BrowseReport {
    /// Consistency level of the reads.
    pub level: Level,
    /// Whether the run was ended early.
    pub interrupted: bool,
    /// Whether requests were sent on schedule (open loop) or every connection was kept busy (closed loop).
    pub open_loop: bool,
    /// From the start to the last response, in seconds.
    pub seconds: f64,
    /// Successful reads.
    pub reads: u64,
    /// Successful reads per second.
    pub reads_per_second: f64,
    /// Acknowledged writes.
    pub writes: u64,
    /// Scheduled requests that were not sent because no connection was free.
    pub dropped: u64,
    /// Failed requests, by reason.
    pub failed: BTreeMap<String, u64>,
    /// Reads served by the cache.
    pub by_cache: u64,
    /// Reads served by a replica.
    pub by_replica: u64,
    /// Reads served by the primary.
    pub by_primary: u64,
    /// Share of reads served by the cache, from 0 to 1.
    pub hit_ratio: f64,
    /// Age of the data as reported by the service, in milliseconds.
    pub age_ms: Quantiles,
    /// Latency of reads from the scheduled send time to the response, in milliseconds.
    pub read_ms: Quantiles,
    /// Latency of writes from the scheduled send time to the response, in milliseconds.
    pub write_ms: Quantiles,
    /// Delay of requests from the scheduled to the actual send time, in milliseconds. Caused by the driver itself.
    pub send_lag_ms: Quantiles,
}

/// Counters and latencies of a read load.
pub(super) struct BrowseStats {
    last: Duration,
    writes: u64,
    failed: BTreeMap<String, u64>,
    by: BTreeMap<&'static str, u64>,
    age: LatencyHistogram,
    read: LatencyHistogram,
    write: LatencyHistogram,
    send_lag: LatencyHistogram,
}

impl Default for BrowseStats {
    fn default() -> Self {
        Self {
            last: Duration::ZERO,
            writes: 0,
            failed: BTreeMap::new(),
            by: BTreeMap::new(),
            age: LatencyHistogram::new(),
            read: LatencyHistogram::new(),
            write: LatencyHistogram::new(),
            send_lag: LatencyHistogram::new(),
        }
    }
}

impl BrowseStats {
    pub(super) fn record_sent(&mut self, lag: Duration) {
        self.send_lag.record(lag);
    }

    /// Records the outcome of a request and returns the session token of its response.
    pub(super) fn record_outcome(
        &mut self,
        outcome: &RequestOutcome,
        is_write: bool,
        latency: Duration,
        at: Duration,
    ) -> Option<HeaderValue> {
        self.last = at;
        let response = match outcome {
            RequestOutcome::Answered(response) if response.status.is_success() => response,
            RequestOutcome::Answered(response) => {
                self.record_failure(format!("status {}: {}", response.status.as_u16(), response.error_summary()));
                return None;
            }
            RequestOutcome::GaveUp { last, .. } => {
                self.record_failure(last.to_string());
                return None;
            }
        };
        if is_write {
            self.writes += 1;
            self.write.record(latency);
        } else {
            self.record_read(response, latency);
        }
        stock_client::session_token(&response.headers)
    }

    fn record_read(&mut self, response: &ApiResponse, latency: Duration) {
        match stock_client::freshness(&response.headers) {
            Ok((by, age)) => {
                *self.by.entry(by.as_str()).or_default() += 1;
                self.age.record(age);
                self.read.record(latency);
            }
            Err(reason) => self.record_failure(format!("an answer with {reason}")),
        }
    }

    fn record_failure(&mut self, reason: String) {
        *self.failed.entry(reason).or_default() += 1;
    }

    pub(super) fn report(self, config: &BrowseConfig, dropped: u64) -> BrowseReport {
        let by = |store: ServedBy| self.by.get(store.as_str()).copied().unwrap_or(0);
        let (by_cache, by_replica, by_primary) = (by(ServedBy::Cache), by(ServedBy::Replica), by(ServedBy::Primary));
        let reads = by_cache + by_replica + by_primary;
        let seconds = self.last.as_secs_f64();
        let ratio = |part: f64, whole: f64| if whole > 0.0 { part / whole } else { 0.0 };
        BrowseReport {
            level: config.level,
            interrupted: config.interrupt.is_cancelled(),
            open_loop: config.rate.is_some(),
            seconds,
            reads,
            reads_per_second: ratio(reads as f64, seconds),
            writes: self.writes,
            dropped,
            failed: self.failed,
            by_cache,
            by_replica,
            by_primary,
            hit_ratio: ratio(by_cache as f64, reads as f64),
            age_ms: self.age.quantiles(),
            read_ms: self.read.quantiles(),
            write_ms: self.write.quantiles(),
            send_lag_ms: self.send_lag.quantiles(),
        }
    }
}

impl fmt::Display for BrowseReport {
    /// Writes at most 80 columns.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        crate::render::write_interrupted(f, self.interrupted)?;
        let mode = if self.open_loop { "open loop, latency from scheduled send time" } else { "closed loop" };
        writeln!(f, "consistency level {}, {mode}", self.level)?;
        let rate = format_thousands(self.reads_per_second.round() as u64);
        writeln!(f, "reads           {:>9} in {:.1} s, {rate}/s", format_thousands(self.reads), self.seconds)?;
        for (name, count) in [("cache", self.by_cache), ("replica", self.by_replica), ("primary", self.by_primary)] {
            let share = if self.reads > 0 { count as f64 / self.reads as f64 * 100.0 } else { 0.0 };
            writeln!(f, "{:<16}{:>9} {share:.1} %", format!("from {name}"), format_thousands(count))?;
        }
        writeln!(f, "writes          {:>9}", format_thousands(self.writes))?;
        if self.dropped > 0 {
            writeln!(f, "dropped         {:>9} not sent: no free connection", format_thousands(self.dropped))?;
        }
        for (reason, count) in &self.failed {
            writeln!(f, "failed          {:>9} {reason}", format_thousands(*count))?;
        }
        write_heading(f)?;
        write_quantiles(f, "read", &self.read_ms)?;
        write_quantiles(f, "write", &self.write_ms)?;
        write_quantiles(f, "age", &self.age_ms)?;
        write_quantiles(f, "send lag", &self.send_lag_ms)
    }
}
