//! Exported spans and metrics of locks.

use std::time::Duration;

use locks::{Config, Keys, Locks, Request, Strategy};
use opentelemetry_proto::tonic::trace::v1::{Span, status::StatusCode};
use telemetry::{
    TelemetryConfig,
    context::TraceContext,
    logs::{Filter, Format},
};
use testkit::{SpanCollector, TestProcess, attribute, child::send};
use tokio::{
    runtime::{Builder, Runtime},
    task::yield_now,
};

use crate::env::TIMEOUT;

const PARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

/// A ttl that is longer than the pauses of a busy machine, and a hold time beyond a third of it, so that the lock is
/// renewed.
const LOCK_TTL: Duration = Duration::from_secs(6);
const HOLD_TIME: Duration = Duration::from_secs(3);

/// Exercises locks in a child process, since telemetry is global to a process.
pub(crate) fn record_telemetry(runtime: &Runtime, url: &str) {
    let config = Config { ttl: LOCK_TTL, patience: TIMEOUT, ..Config::new(url) };
    let (log_filter, log_format) = (Filter::default(), Format::default());
    let instance_id = std::process::id().to_string();
    let settings = TelemetryConfig { service_name: "plumbline-locks", instance_id, log_filter, log_format };
    let telemetry_guard = telemetry::init(settings).unwrap();
    runtime.block_on(async {
        let [a, b] = [0, 1].map(|_| Locks::with_strategy(config.clone(), Strategy::Redis, None).unwrap());
        let parent: TraceContext = PARENT.parse().unwrap();
        let request = || Request::within(Duration::from_secs(10)).parent(parent);
        let keys = Keys::new(["a", "b"]).unwrap();
        let guard = a.lock(&keys, request()).await.unwrap();
        b.try_lock(&Keys::one("a"), request()).await.unwrap_err();
        // Long enough for a renewal.
        tokio::time::sleep(HOLD_TIME).await;
        assert!(guard.release().await.held);
    });
    release_while_renewal_is_stalled(runtime, config);
    let metrics = testkit::without_scope(&telemetry::metrics::prometheus_text());
    metrics.lines().filter(|line| line.starts_with("plumbline_locks")).for_each(send);
    send("end");
    telemetry_guard.shutdown(Duration::from_secs(10));
}

/// The renewal task runs before and after the release but not during it, as on a busy machine.
fn release_while_renewal_is_stalled(runtime: &Runtime, config: Config) {
    let stalled = Builder::new_current_thread().enable_all().build().unwrap();
    let (keys, request) = (Keys::one("c"), || Request::within(TIMEOUT));
    let locks = runtime.block_on(async {
        let locks = Locks::with_strategy(config, Strategy::Redis, None).unwrap();
        // Opens the connection on the runtime that keeps running.
        locks.lock(&keys, request()).await.unwrap().release().await;
        locks
    });
    let guard = stalled.block_on(locks.lock(&keys, request())).unwrap();
    stalled.block_on(yield_now());
    assert!(runtime.block_on(guard.release()).held);
    stalled.block_on(yield_now());
}

fn value(metrics: &[String], series: &str) -> f64 {
    let line = metrics.iter().find(|line| line.starts_with(series));
    let line = line.unwrap_or_else(|| panic!("{series}: {metrics:#?}"));
    line.rsplit_once(' ').unwrap().1.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_are_recorded_as_spans_and_metrics() {
    let redis = testkit::private_redis().await;
    let mut collector = SpanCollector::start().await;
    // The child acquires and releases locks and returns its metrics.
    let mut child = TestProcess::start(&format!("telemetry {}", redis.url()), collector.variables());
    let metrics = child.receive_until("end").await;
    let spans = collector.next(3).await;
    for span in &spans {
        assert_eq!(span.parent_span_id, 0x00f0_67aa_0ba9_02b7_u64.to_be_bytes(), "{span:?}");
    }
    let failed = |span: &Span| span.status.as_ref().is_some_and(|status| status.code == StatusCode::Error as i32);
    assert!(!spans.iter().any(failed), "contention is not an error");
    let has_outcome = |span: &Span| span.attributes.iter().any(|attribute| attribute.key == "plumbline.outcome");
    let [rejected, acquired, held] = [("take lock", true), ("take lock", false), ("hold lock", false)]
        .map(|(name, rejected)| spans.iter().find(|span| span.name == name && has_outcome(span) == rejected).unwrap());
    assert_eq!(attribute(rejected, "plumbline.outcome"), "busy");
    assert_eq!(
        (attribute(acquired, "plumbline.lock.keys"), attribute(acquired, "plumbline.lock.strategy")),
        ("2".into(), "redis".into())
    );
    assert!(attribute(acquired, "plumbline.wait.lock").parse::<f64>().unwrap() > 0.0);
    assert_eq!(attribute(held, "plumbline.lock.strategy"), "redis");
    assert!(
        held.end_time_unix_nano - held.start_time_unix_nano >= HOLD_TIME.as_nanos() as u64,
        "the span covers the time the lock is held"
    );
    let of = |name: &str, labels: &str| value(&metrics, &format!("plumbline_locks_{name}{{{labels}}}"));
    let (redis, outcome) = ("plumbline_lock_strategy=\"redis\"", "plumbline_outcome=");
    assert_eq!(of("hold_seconds_count", redis), 3.0);
    assert!(of("hold_seconds_sum", redis) >= HOLD_TIME.as_secs_f64());
    assert_eq!(of("wait_seconds_count", &format!("{redis},{outcome}\"taken\"")), 3.0);
    assert_eq!(of("wait_seconds_count", &format!("{redis},{outcome}\"busy\"")), 1.0);
    assert!(of("extensions_total", &format!("{redis},{outcome}\"extended\"")) >= 1.0);
    assert!(!metrics.iter().any(|line| line.starts_with("plumbline_locks_lost")), "{metrics:#?}");
}
