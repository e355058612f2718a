//! Progress and summary of a load run.

use std::collections::BTreeMap;

use contracts::Timestamp;
use serde::Serialize;

use crate::{http::AttemptError, statistics::Quantiles};

/// Open or closed loop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    /// Open loop: requests are sent on schedule, however fast the services respond. Latency counts from the scheduled
    /// send time.
    OpenLoop,
    /// Closed loop: every connection sends its next order when the last one has a response. Latency counts from the
    /// actual send time, so it does not include the delays that a stalled service would cause.
    Saturation,
}

/// Phase of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// Orders are sent and acknowledged.
    Sending,
    /// Waits until every acknowledged order is final.
    Settling,
    /// Reads the orders back.
    Reading,
}

/// Progress of a run, reported every 100 ms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RunProgress {
    /// The current phase.
    pub phase: Phase,
    /// Time since the start, in milliseconds.
    pub elapsed_ms: u64,
    /// Number of orders in the schedule; null for a closed loop, which ends at its limit.
    pub orders: Option<u64>,
    /// Orders scheduled so far.
    pub planned: u64,
    /// Orders sent so far.
    pub sent: u64,
    /// Orders dropped so far.
    pub dropped: u64,
    /// Orders acknowledged so far.
    pub acknowledged: u64,
    /// Orders rejected, of unknown outcome, or not delivered so far.
    pub failed: u64,
    /// Retries so far.
    pub retries: u64,
    /// Scheduled orders without a response that were not given up.
    pub in_flight: u64,
    /// Orders found final so far, while they are read back.
    pub decided: u64,
}

/// Rejected requests with the same status.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct RejectedRequests {
    /// Number of requests.
    pub count: u64,
    /// Error message of the first one.
    pub example: String,
}

/// Stock adjustments of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct Adjustments {
    /// Scheduled adjustments.
    pub planned: u64,
    /// Adjustments made by the inventory service.
    pub made: u64,
    /// Adjustments rejected by the inventory service.
    pub refused: u64,
    /// Adjustments without a final response.
    pub unanswered: u64,
}

/// Final status of the acknowledged orders, read back from the order service after the run.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct Decisions {
    /// Confirmed orders.
    pub confirmed: u64,
    /// Rejected orders.
    pub rejected: u64,
    /// Cancelled orders.
    pub cancelled: u64,
    /// Orders still pending at the end of the time limit.
    pub undecided: u64,
    /// Acknowledged orders that the order service did not list.
    pub missing: u64,
    /// Latency from the scheduled send time to the decision, in milliseconds. Both times are from the same machine's
    /// clock.
    pub end_to_end_ms: Quantiles,
    /// Decided orders per second, from the first scheduled send time to the last decision.
    pub decided_per_second: f64,
    /// Time from the last response until no order was pending, in milliseconds.
    pub settling_ms: u64,
    /// Reason the orders could not all be read back; null if they were.
    pub fault: Option<String>,
}

/// Orders in one second of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct PerSecond {
    /// Acknowledged orders.
    pub acknowledged: u32,
    /// Decided orders.
    pub decided: u32,
}

/// Counters and latencies of a run.
///
/// Always `planned = sent + dropped` and `sent = acknowledged + refused + unknown + undelivered`.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Summary {
    /// Name of the run.
    pub run: String,
    /// Open or closed loop.
    pub mode: Mode,
    /// Start time.
    pub started_at: Timestamp,
    /// Whether the run was ended early.
    pub interrupted: bool,
    /// From the start to the last response, in seconds.
    pub seconds: f64,
    /// Scheduled orders.
    pub planned: u64,
    /// Orders with at least one attempt.
    pub sent: u64,
    /// Orders that were not sent, because of the in-flight limit or because no connection was free in time.
    pub dropped: u64,
    /// Acknowledged orders.
    pub acknowledged: u64,
    /// Orders rejected by the API, by status. They do not exist.
    pub refused: BTreeMap<String, RejectedRequests>,
    /// Orders without a final response that may have been created, by the reason the last attempt failed.
    pub unknown: BTreeMap<AttemptError, u64>,
    /// Orders that did not reach the service, by the reason the last attempt failed. They do not exist.
    pub undelivered: BTreeMap<AttemptError, u64>,
    /// Retries, by the reason the attempt before failed.
    pub retries: BTreeMap<AttemptError, u64>,
    /// Acknowledged orders per second, from the start to the last acknowledgement.
    pub acknowledged_per_second: f64,
    /// Latency from the scheduled send time to the acknowledgement, in milliseconds.
    pub acknowledgement_ms: Quantiles,
    /// Delay from the scheduled to the actual send time of the first attempt, in milliseconds. Caused by the driver
    /// itself.
    pub send_lag_ms: Quantiles,
    /// Final status of the acknowledged orders.
    pub settled: Decisions,
    /// Stock adjustments; all zero for a run without any.
    pub adjustments: Adjustments,
    /// Orders in each second from the start to the last acknowledgement or decision, for at most one day.
    pub by_second: Vec<PerSecond>,
}

impl Summary {
    /// Returns whether the run came to its end and every scheduled request succeeded.
    pub fn succeeded(&self) -> bool {
        !self.interrupted
            && self.acknowledged == self.planned
            && self.settled.fault.is_none()
            && self.adjustments.made == self.adjustments.planned
    }

    /// Returns whether every scheduled order was acknowledged and is final, and every stock adjustment was made.
    pub fn is_complete(&self) -> bool {
        self.succeeded() && self.settled.undecided + self.settled.missing == 0
    }
}
