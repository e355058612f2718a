//! Trace sampling. The ratio and the threshold for slow requests can be changed at run time.

use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

use opentelemetry::trace::TraceId;

/// Bits of the `f64`.
static RATIO: AtomicU64 = AtomicU64::new(1f64.to_bits());

/// Returns the share of new traces that are sampled, from 0 to 1. It is initialized from `OTEL_TRACES_SAMPLER` and
/// `OTEL_TRACES_SAMPLER_ARG`, and 1 if they are not set.
pub fn ratio() -> f64 {
    f64::from_bits(RATIO.load(Ordering::Relaxed))
}

/// Sets the share of new traces that are sampled, clamped to 0 to 1. Traces from other processes keep their sampling
/// decision if the sampler follows the parent.
pub fn set_ratio(ratio: f64) {
    RATIO.store(ratio.clamp(0.0, 1.0).to_bits(), Ordering::Relaxed);
}

/// Returns whether a new trace is sampled.
pub(crate) fn is_sampled(trace: TraceId) -> bool {
    is_within(trace, ratio())
}

/// Decides by the right half of the trace ID, like OpenTelemetry's ratio sampler, so that processes with the same ratio
/// sample the same traces.
fn is_within(trace: TraceId, ratio: f64) -> bool {
    let half = u64::from_be_bytes(*trace.to_bytes().last_chunk().expect("an id has 16 bytes"));
    half >> 1 < (ratio * (1u64 << 63) as f64) as u64
}

/// Threshold in nanoseconds.
static SLOW_THRESHOLD: AtomicU64 = AtomicU64::new(1_000_000_000);

/// Returns the threshold for slow requests, which are recorded even if their trace is not sampled, like failed ones.
/// Only the request's own span is recorded, because the work below it was started as unsampled.
pub fn slow_threshold() -> Duration {
    Duration::from_nanos(SLOW_THRESHOLD.load(Ordering::Relaxed))
}

/// Sets the threshold for slow requests. The default is 1 s.
pub fn set_slow_threshold(threshold: Duration) {
    SLOW_THRESHOLD.store(u64::try_from(threshold.as_nanos()).unwrap_or(u64::MAX), Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]

    fn the_ratio_determines_the_share_of_sampled_traces() {
        let spread = |n: u64| TraceId::from(u128::from(n.wrapping_mul(0x9E37_79B9_7F4A_7C15)));
        for (ratio, min, max) in [(0.0, 0, 0), (0.25, 2_400, 2_600), (1.0, 10_000, 10_000)] {
            let sampled = (0..10_000).filter(|n| is_within(spread(*n), ratio)).count();
            assert!((min..=max).contains(&sampled), "{ratio}: {sampled}");
        }
    }
}
