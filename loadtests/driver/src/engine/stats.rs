//! Counters and latencies of a run.

use std::{
    collections::{BTreeMap, HashMap},
    time::Duration,
};

use contracts::{OrderId, Timestamp, order::OrderStatus};

use super::{RunClock, RunConfig, Schedule};
use crate::{
    acknowledgement_log::{AcknowledgementEntry, AcknowledgementLog, AcknowledgementLogError},
    http::{ApiRequest, ApiResponse, AttemptError, RequestOutcome},
    statistics::{LatencyHistogram, Quantiles},
    summary::{Adjustments, Decisions, Mode, PerSecond, Phase, RunProgress, Summary},
};

/// Maximum length of the timeline, in seconds.
const DAY: usize = 86_400;

/// Counters and latencies of a run.
pub(super) struct RunStats {
    summary: Summary,
    phase: Phase,
    orders: Option<u64>,
    in_flight: u64,
    clock: RunClock,
    log: Option<AcknowledgementLog>,
    log_error: Option<AcknowledgementLogError>,
    acknowledgement: LatencyHistogram,
    send_lag: LatencyHistogram,
    end_to_end: LatencyHistogram,
    /// Scheduled send times of the acknowledged orders that were not read back yet.
    awaited: HashMap<OrderId, Duration>,
    last_acknowledgement: Duration,
    last_response: Duration,
    last_decision: Duration,
}

impl RunStats {
    pub(super) fn new(
        config: &RunConfig,
        schedule: &Schedule,
        clock: RunClock,
        log: Option<AcknowledgementLog>,
    ) -> Self {
        let (mode, orders) = match schedule {
            Schedule::OpenLoop { orders, .. } => (Mode::OpenLoop, Some((*orders).min(config.limit.orders))),
            Schedule::ClosedLoop { .. } => (Mode::Saturation, None),
        };
        Self {
            summary: empty(&config.run, mode, clock.started_at()),
            phase: Phase::Sending,
            orders,
            in_flight: 0,
            clock,
            log,
            log_error: None,
            acknowledgement: LatencyHistogram::new(),
            send_lag: LatencyHistogram::new(),
            end_to_end: LatencyHistogram::new(),
            awaited: HashMap::new(),
            last_acknowledgement: Duration::ZERO,
            last_response: Duration::ZERO,
            last_decision: Duration::ZERO,
        }
    }

    pub(super) fn planned(&self) -> u64 {
        self.summary.planned
    }

    /// Counts an order that is due. Returns `false` if it is dropped because the in-flight limit is reached.
    pub(super) fn admit_order(&mut self, max_in_flight: usize) -> bool {
        self.summary.planned += 1;
        let admitted = self.in_flight < max_in_flight as u64;
        if admitted {
            self.in_flight += 1;
        } else {
            self.summary.dropped += 1;
        }
        admitted
    }

    pub(super) fn count_adjustment(&mut self) {
        self.summary.adjustments.planned += 1;
    }

    /// Drops an order that has waited too long for a connection.
    pub(super) fn drop_late(&mut self) {
        self.in_flight -= 1;
        self.summary.dropped += 1;
    }

    pub(super) fn record_sent(&mut self, lag: Duration) {
        if self.summary.mode == Mode::Saturation {
            self.summary.planned += 1;
            self.in_flight += 1;
        }
        self.summary.sent += 1;
        self.send_lag.record(lag);
    }

    pub(super) fn record_retry(&mut self, error: AttemptError) {
        *self.summary.retries.entry(error).or_default() += 1;
    }

    pub(super) fn record_adjustment(&mut self, outcome: &RequestOutcome) {
        self.last_response = self.clock.elapsed();
        let Adjustments { made, refused, unanswered, .. } = &mut self.summary.adjustments;
        *match outcome {
            RequestOutcome::Answered(response) if response.status.is_success() => made,
            RequestOutcome::Answered(_) => refused,
            RequestOutcome::GaveUp { .. } => unanswered,
        } += 1;
    }

    /// Records the outcome of an order.
    pub(super) fn record_order(&mut self, scheduled_at: Duration, request: &ApiRequest, outcome: &RequestOutcome) {
        self.in_flight -= 1;
        self.last_response = self.clock.elapsed();
        match outcome {
            RequestOutcome::Answered(response) => match response.order_id().filter(|_| response.status.is_success()) {
                Some(id) => self.record_acknowledgement(id, scheduled_at, request, response),
                None => {
                    let rejected = self.summary.refused.entry(response.status.to_string()).or_default();
                    rejected.count += 1;
                    if rejected.count == 1 {
                        rejected.example = response.error_summary();
                    }
                }
            },
            RequestOutcome::GaveUp { last, possibly_applied: true } => {
                *self.summary.unknown.entry(*last).or_default() += 1;
                self.log_order(None, request, scheduled_at, None);
            }
            RequestOutcome::GaveUp { last, possibly_applied: false } => {
                *self.summary.undelivered.entry(*last).or_default() += 1;
            }
        }
    }

    fn record_acknowledgement(
        &mut self,
        id: OrderId,
        scheduled_at: Duration,
        request: &ApiRequest,
        response: &ApiResponse,
    ) {
        self.summary.acknowledged += 1;
        self.last_acknowledgement = self.last_response;
        self.acknowledgement.record(self.last_response.saturating_sub(scheduled_at));
        self.second(self.last_response).acknowledged += 1;
        self.awaited.insert(id, scheduled_at);
        self.log_order(Some(id), request, scheduled_at, Some(response.status.as_u16()));
    }

    fn log_order(&mut self, id: Option<OrderId>, request: &ApiRequest, scheduled_at: Duration, status: Option<u16>) {
        if let Some(log) = &mut self.log {
            let entry = AcknowledgementEntry {
                id,
                key: request.key().to_owned(),
                planned_at: self.clock.timestamp(scheduled_at),
                status,
            };
            if let Err(error) = log.write(&entry) {
                self.log_error.get_or_insert(error);
            }
        }
    }

    fn second(&mut self, at: Duration) -> &mut PerSecond {
        let second = (at.as_secs() as usize).min(DAY - 1);
        if self.summary.by_second.len() <= second {
            self.summary.by_second.resize(second + 1, PerSecond::default());
        }
        &mut self.summary.by_second[second]
    }

    pub(super) fn flush(&mut self) -> Result<(), AcknowledgementLogError> {
        match self.log_error.take() {
            Some(error) => Err(error),
            None => self.log.as_mut().map_or(Ok(()), AcknowledgementLog::flush),
        }
    }

    pub(super) fn set_phase(&mut self, phase: Phase) {
        self.phase = phase;
    }

    /// Returns whether the order was acknowledged and not read back yet.
    pub(super) fn is_awaited(&self, id: &OrderId) -> bool {
        self.awaited.contains_key(id)
    }

    /// Returns a time just before the run's first order.
    pub(super) fn started_before(&self) -> Timestamp {
        let started_at = self.clock.started_at();
        Timestamp::from_unix_micros(started_at.unix_micros() - 1_000).unwrap_or(started_at)
    }

    pub(super) fn has_awaited(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Records the status of an order as listed by the order service. Ignores orders of other runs.
    pub(super) fn read_back(&mut self, id: OrderId, status: OrderStatus, decided_at: Option<Timestamp>) {
        let Some(scheduled_at) = self.awaited.remove(&id) else { return };
        let settled = &mut self.summary.settled;
        *match status {
            OrderStatus::Pending => &mut settled.undecided,
            OrderStatus::Confirmed => &mut settled.confirmed,
            OrderStatus::Rejected => &mut settled.rejected,
            OrderStatus::Cancelled => &mut settled.cancelled,
        } += 1;
        if let Some(decided_at) = decided_at {
            let end_to_end = decided_at.unix_micros() - self.clock.unix_micros(scheduled_at);
            self.end_to_end.record_micros(u64::try_from(end_to_end).unwrap_or(0));
            let decision = u64::try_from(decided_at.micros_since(self.clock.started_at())).unwrap_or(0);
            let decision = Duration::from_micros(decision);
            self.last_decision = self.last_decision.max(decision);
            self.second(decision).decided += 1;
        }
    }

    /// Records how long it took until no order was pending or the time limit was reached.
    pub(super) fn set_settling_time(&mut self, settling: Duration) {
        self.summary.settled.settling_ms = settling.as_millis() as u64;
    }

    /// Records why the orders could not all be read back.
    pub(super) fn read_failed(&mut self, error: String) {
        self.summary.settled.fault = Some(error);
    }

    fn decided(&self) -> u64 {
        let Decisions { confirmed, rejected, cancelled, .. } = self.summary.settled;
        confirmed + rejected + cancelled
    }

    pub(super) fn progress(&self) -> RunProgress {
        let Summary { planned, sent, dropped, acknowledged, .. } = self.summary;
        RunProgress {
            phase: self.phase,
            elapsed_ms: self.clock.elapsed().as_millis() as u64,
            orders: self.orders,
            planned,
            sent,
            dropped,
            acknowledged,
            failed: planned - dropped - acknowledged - self.in_flight,
            retries: self.summary.retries.values().sum(),
            in_flight: self.in_flight,
            decided: self.decided(),
        }
    }

    pub(super) fn summary(&self) -> Summary {
        let per_second = |count: u64, time: Duration| {
            if time.is_zero() { 0.0 } else { count as f64 / time.as_secs_f64() }
        };
        let mut summary = self.summary.clone();
        summary.seconds = self.last_response.as_secs_f64();
        summary.acknowledged_per_second = per_second(summary.acknowledged, self.last_acknowledgement);
        summary.acknowledgement_ms = self.acknowledgement.quantiles();
        summary.send_lag_ms = self.send_lag.quantiles();
        summary.settled.missing = self.awaited.len() as u64;
        summary.settled.end_to_end_ms = self.end_to_end.quantiles();
        summary.settled.decided_per_second = per_second(self.decided(), self.last_decision);
        summary
    }
}

fn empty(run: &str, mode: Mode, started_at: Timestamp) -> Summary {
    Summary {
        run: run.to_owned(),
        mode,
        started_at,
        interrupted: false,
        seconds: 0.0,
        planned: 0,
        sent: 0,
        dropped: 0,
        acknowledged: 0,
        refused: BTreeMap::new(),
        unknown: BTreeMap::new(),
        undelivered: BTreeMap::new(),
        retries: BTreeMap::new(),
        acknowledged_per_second: 0.0,
        acknowledgement_ms: Quantiles::default(),
        send_lag_ms: Quantiles::default(),
        settled: Decisions::default(),
        adjustments: Adjustments::default(),
        by_second: Vec::new(),
    }
}
