//! Counters and latencies of load runs, also on a server that stalls.

use std::{
    sync::{OnceLock, atomic::Ordering::SeqCst},
    time::{Duration, Instant},
};

use contracts::Timestamp;
use driver::{
    Rate, RunConfig, RunLimit, Targets, acknowledgement_log,
    summary::{Mode, Summary},
    synthetic::{self, SyntheticLoad},
};
use testkit::SchedulingDelay;

use crate::server::{Handling, Server};

/// Orders per second: one per millisecond.
const RATE: f64 = 1_000.0;
/// Tolerance in milliseconds: the times come from two clocks and a histogram with three digits.
const ROUNDING: f64 = 25.0;

fn run_config(server: &Server, seconds: u64) -> RunConfig {
    let limit = RunLimit { orders: 1_000_000, sending: Duration::from_secs(seconds) };
    RunConfig { limit, ..RunConfig::new(server.targets()) }
}

fn per_second(rate: f64) -> SyntheticLoad {
    SyntheticLoad { rate: Some(Rate::new(rate).unwrap()), ..SyntheticLoad::default() }
}

async fn run(config: RunConfig, load: SyntheticLoad) -> Summary {
    synthetic::run(config, load, |_| {}).await.unwrap()
}

#[tokio::test]
async fn orders_are_sent_at_the_configured_rate_and_read_back() {
    let server = Server::healthy();
    let summary = run(run_config(&server, 1), per_second(400.0)).await;

    assert_eq!((summary.planned, summary.acknowledged, summary.settled.confirmed), (400, 400, 400));
    assert!(summary.seconds > 0.99, "400 orders at 400/s took {} s", summary.seconds);
    assert!(summary.is_complete());
    assert_eq!(summary.settled.end_to_end_ms.count, 400);
    assert!(summary.settled.end_to_end_ms.p50 <= summary.acknowledgement_ms.p50 + 1.0);
    let (acknowledged, decided): (Vec<u32>, Vec<u32>) =
        summary.by_second.iter().map(|second| (second.acknowledged, second.decided)).unzip();
    assert_eq!((acknowledged.iter().sum::<u32>(), decided.iter().sum::<u32>()), (400, 400));
    assert!(summary.to_string().contains("confirmed             400"), "{summary}");
}

#[tokio::test]
async fn a_closed_loop_keeps_every_connection_busy_and_ends_at_its_order_limit() {
    let server = Server::start(|_| Handling::RespondAt(Instant::now() + Duration::from_millis(2)));
    let limit = RunLimit { orders: 2_000, sending: Duration::from_secs(60) };
    let config = RunConfig { connections: 7, limit, ..run_config(&server, 1) };
    let summary = run(config, SyntheticLoad { rate: None, ..SyntheticLoad::default() }).await;

    assert_eq!(
        (summary.mode, summary.planned, summary.acknowledged, summary.dropped),
        (Mode::Saturation, 2_000, 2_000, 0)
    );
    assert_eq!(server.state.max_in_flight.load(SeqCst), 7);
}

#[tokio::test]
async fn a_closed_loop_ends_at_its_time_limit() {
    let server = Server::healthy();
    let started_at = Instant::now();
    let summary = run(run_config(&server, 1), SyntheticLoad { rate: None, ..SyntheticLoad::default() }).await;
    assert!(summary.acknowledged > 0);
    assert_eq!(summary.settled.confirmed, summary.acknowledged);
    assert!(started_at.elapsed() < Duration::from_secs(30));
}

#[tokio::test]
async fn a_run_reports_its_progress_and_ends_when_dropped() {
    let server = Server::healthy();
    let (sender, mut progress) = tokio::sync::mpsc::unbounded_channel();
    let running = tokio::spawn(synthetic::run(run_config(&server, 600), per_second(200.0), move |progress| {
        let _ = sender.send(*progress);
    }));
    while progress.recv().await.expect("the run reports its progress").acknowledged == 0 {}
    running.abort();
    // The sender is dropped with the run.
    let end = async { while progress.recv().await.is_some() {} };
    tokio::time::timeout(Duration::from_secs(10), end).await.expect("the run ends");
}

#[tokio::test]
async fn a_run_against_a_healthy_server_needs_no_retries() {
    let server = Server::healthy();
    let summary = run(run_config(&server, 1), per_second(20.0)).await;
    assert_eq!(summary.acknowledged, 20);
    assert!(summary.retries.is_empty());
}

#[test]
fn load_is_only_sent_to_this_machine() {
    let error = Targets::parse(["http://127.0.0.1:8081", "http://192.0.2.7:8081"]).unwrap_err();
    assert!(error.to_string().contains("resolves to 192.0.2.7:8081;"), "{error}");
}

/// Starts a server that stalls from one to two seconds after the first request.
fn stalling() -> Server {
    let first = OnceLock::new();
    Server::start(move |_| {
        let stall = *first.get_or_init(Instant::now) + Duration::from_secs(1);
        let end = stall + Duration::from_secs(1);
        if (stall..end).contains(&Instant::now()) { Handling::RespondAt(end) } else { Handling::Respond }
    })
}

/// An order that was sent. Times are in milliseconds after the first scheduled send time.
struct SentOrder {
    scheduled: f64,
    /// When the server had created the order and was about to respond.
    decided: f64,
}

/// Results of three seconds of orders on a server that stalls for one of them.
///
/// The measured latencies are compared with the server's own timestamps, so the tests do not depend on the speed of the
/// machine. The timestamps can't show how long the driver's thread was kept from reading a response, so that time is
/// measured separately.
struct Stall {
    summary: Summary,
    /// The orders by scheduled send time.
    orders: Vec<SentOrder>,
    /// How long a response may have waited for the driver to read it, in milliseconds.
    read_delay: f64,
}

impl Stall {
    async fn run(settings: impl FnOnce(RunConfig) -> RunConfig) -> Self {
        let (server, dir, delay) = (stalling(), tempfile::tempdir().unwrap(), SchedulingDelay::measure());
        let log = acknowledgement_log::path(dir.path(), "stall");
        let settings = settings(RunConfig { ledger: Some(log.clone()), ..run_config(&server, 3) });
        let summary = run(settings, per_second(RATE)).await;
        let data = server.state.data.lock();
        assert_eq!(data.orders.len() as u64, summary.sent);
        let entries = acknowledgement_log::read(&log).unwrap();
        let first = entries.iter().map(|entry| entry.planned_at).min().unwrap();
        let since = |time: Timestamp| (time.unix_micros() - first.unix_micros()) as f64 / 1e3;
        let known = entries.iter().map(|entry| {
            let decided = data.orders[data.by_key[&entry.key]].placed_at;
            SentOrder { scheduled: since(entry.planned_at), decided: since(decided) }
        });
        let mut orders: Vec<SentOrder> = known.collect();
        orders.sort_by(|a, b| a.scheduled.total_cmp(&b.scheduled));
        // The driver's timers run on the same thread.
        Self { summary, orders, read_delay: ROUNDING + delay.tolerance().as_secs_f64() * 1e3 }
    }

    /// Returns the latency that this many of 1,000 orders did not exceed, by the server's timestamps.
    fn min_latency(&self, of_1000: usize) -> f64 {
        let mut waits: Vec<f64> = self.orders.iter().map(|order| order.decided - order.scheduled).collect();
        waits.sort_by(f64::total_cmp);
        waits[(waits.len() * of_1000).div_ceil(1_000) - 1]
    }

    /// Returns how many of the orders scheduled before a time may have been in flight at that time.
    fn in_flight_at(&self, scheduled: f64) -> usize {
        let before = self.orders.iter().take_while(|order| order.scheduled < scheduled);
        before.filter(|order| order.decided + self.read_delay > scheduled).count()
    }
}

/// Sends 1,000 orders per second for three seconds. The server stalls during the second one, so an order scheduled at
/// time t in it waits for 2 - t. A third of the latencies are therefore spread evenly from 0 to 1 s: 1 % of the 3,000
/// orders exceed 0.97 s and 10 % exceed 0.7 s. A driver that measured from the actual send time would only see the
/// delay of the 64 orders on its connections.
#[tokio::test]
async fn latencies_during_a_stall_match_the_theory() {
    let stall = Stall::run(|config| RunConfig { connections: 64, ..config }).await;
    let (summary, found) = (&stall.summary, &stall.summary.acknowledgement_ms);
    assert_eq!((summary.mode, summary.planned, summary.acknowledged), (Mode::OpenLoop, 3_000, 3_000));
    for (of_1000, millis, theory) in [(900, found.p90, 700.0), (990, found.p99, 970.0), (999, found.p999, 997.0)] {
        let (min, read_delay) = (stall.min_latency(of_1000), stall.read_delay);
        assert!(
            millis > theory - ROUNDING,
            "{of_1000} in 1,000: {millis} ms do not include the whole stall: {found:?}"
        );
        assert!(millis > min - ROUNDING, "{of_1000} in 1,000: {millis} ms are less than {min}: {found:?}");
        assert!(
            millis < min + read_delay,
            "{of_1000} in 1,000: {millis} ms are more than {min} and {read_delay}: {found:?}"
        );
    }
    assert!(found.max > 1_000.0 - ROUNDING && found.max < stall.min_latency(1_000) + stall.read_delay, "{found:?}");
    assert!(summary.send_lag_ms.max > 800.0, "orders waited for one of 64 connections: {:?}", summary.send_lag_ms);
}

/// The same stall with an in-flight limit of 100. Of the 1,000 orders scheduled during it, 900 are dropped, and only
/// those that would exceed the limit.
#[tokio::test]
async fn orders_above_the_in_flight_limit_are_dropped_and_counted() {
    let stall = Stall::run(|config| RunConfig { connections: 50, in_flight: 100, ..config }).await;
    let summary = &stall.summary;
    assert_eq!(summary.planned, 3_000);
    assert_eq!(summary.sent + summary.dropped, 3_000);
    assert_eq!(summary.acknowledged, summary.sent);
    assert!(summary.dropped >= 850, "{} dropped", summary.dropped);
    let sent: Vec<usize> = stall.orders.iter().map(|order| order.scheduled.round() as usize).collect();
    for dropped in (0..3_000).filter(|number| sent.binary_search(number).is_err()) {
        let room_for = stall.in_flight_at(dropped as f64);
        assert!(room_for >= 100, "the order at {dropped} ms was dropped with {room_for} in flight");
    }
}
