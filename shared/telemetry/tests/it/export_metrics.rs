//! Export of metrics to a collector.

use std::time::Duration;

use opentelemetry::{KeyValue, global};
use opentelemetry_proto::tonic::metrics::v1::{metric::Data, number_data_point::Value};
use opentelemetry_sdk::Resource;
use telemetry::{
    context::TraceContext,
    export::{self, Destination, MetricsConfig, Protocol, Signal},
    metrics::{self, DurationHistogram},
};
use tonic::Code;

use crate::{
    collector::{Behaviour, Collector},
    prometheus::init,
};

const TRACE: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

fn start(endpoint: &str, protocol: Protocol, interval: Duration) -> export::Exporter {
    let destination =
        Destination { gzip: true, ..Destination::new(Signal::Metrics, endpoint.parse().unwrap(), protocol) };
    export::start_metrics_exporter(&MetricsConfig { destination, interval }, &Resource::builder_empty().build(), || {
        metrics::encode(metrics::HistogramFormat::Exponential)
    })
    .unwrap()
}

/// Shuts the exporter down, which exports a last time before the interval has passed.
async fn shutdown(exporter: export::Exporter) {
    assert!(tokio::task::spawn_blocking(move || exporter.shutdown(Duration::from_secs(20))).await.unwrap());
}

#[tokio::test]
async fn all_types_of_instruments_are_exported() {
    init();
    let meter = global::meter("plumbline.pushed");
    meter.u64_counter("pushed.counter").with_unit("{order}").build().add(3, &[KeyValue::new("kind", "a")]);
    meter.i64_up_down_counter("pushed.level").build().add(-2, &[]);
    meter.f64_gauge("pushed.gauge").build().record(0.25, &[]);
    meter.u64_histogram("pushed.batch").with_boundaries(vec![1.0, 10.0]).build().record(5, &[]);
    let collector = Collector::default();
    let server = collector.http().await;
    let endpoint = format!("http://{}/v1/metrics", server.address);
    shutdown(start(&endpoint, Protocol::Http, Duration::from_secs(3_600))).await;
    assert_eq!(collector.compressed(), 1);
    let (scope, counter, Data::Sum(sum)) = collector.metric("pushed.counter").unwrap() else {
        panic!("expected a sum")
    };
    assert_eq!((scope.as_str(), counter.unit.as_str(), sum.is_monotonic), ("plumbline.pushed", "{order}", true));
    assert_eq!((sum.aggregation_temporality, sum.data_points[0].value), (2, Some(Value::AsInt(3))));
    assert_eq!(sum.data_points[0].attributes[0].key, "kind");
    assert!(sum.data_points[0].start_time_unix_nano > 0);
    let (_, _, Data::Sum(level)) = collector.metric("pushed.level").unwrap() else { panic!("expected a sum") };
    assert_eq!((level.is_monotonic, level.data_points[0].value), (false, Some(Value::AsInt(-2))));
    let (_, _, Data::Gauge(gauge)) = collector.metric("pushed.gauge").unwrap() else { panic!("expected a gauge") };
    assert_eq!(gauge.data_points[0].value, Some(Value::AsDouble(0.25)));
    let (_, _, Data::Histogram(batch)) = collector.metric("pushed.batch").unwrap() else {
        panic!("expected a histogram")
    };
    let point = &batch.data_points[0];
    assert_eq!((point.count, point.sum, point.max), (1, Some(5.0), Some(5.0)));
    assert_eq!((&point.explicit_bounds[..], &point.bucket_counts[..]), (&[1.0, 10.0][..], &[0, 1, 0][..]));
}

#[tokio::test]
async fn durations_are_exported_as_exponential_histograms_with_exemplars() {
    init();
    let trace: TraceContext = TRACE.parse().unwrap();
    let histogram = DurationHistogram::new(&global::meter("plumbline.pushed"), "pushed.wait", "A wait");
    for millis in [1, 2, 500] {
        histogram.record(Duration::from_millis(millis), trace);
    }
    let collector = Collector::default();
    let server = collector.grpc(None).await;
    shutdown(start(&format!("http://{}", server.address), Protocol::Grpc, Duration::from_secs(3_600))).await;
    let (_, metric, Data::ExponentialHistogram(wait)) = collector.metric("pushed.wait").unwrap() else {
        panic!("expected an exponential histogram")
    };
    let point = &wait.data_points[0];
    assert_eq!((metric.unit.as_str(), wait.aggregation_temporality, point.scale, point.count), ("s", 2, 3, 3));
    assert_eq!((point.min, point.max, point.zero_count), (Some(0.001), Some(0.5), 0));
    let positive = point.positive.as_ref().unwrap();
    assert_eq!(positive.bucket_counts.iter().sum::<u64>(), 3);
    // The upper bound of the bucket is the next eighth of an octave above 1 ms.
    assert_eq!(positive.offset, (0.001f64.log2() * 8.0).ceil() as i32 - 1);
    assert_eq!(point.exemplars.len(), 3);
    for exemplar in &point.exemplars {
        assert_eq!(
            (&exemplar.trace_id[..], &exemplar.span_id[..]),
            (&trace.trace_id().to_bytes()[..], &trace.span_id().to_bytes()[..])
        );
        assert!(exemplar.time_unix_nano > 0);
    }
}

#[tokio::test]
async fn a_failed_export_is_covered_by_the_next_one() {
    init();
    let counter = global::meter("plumbline.pushed").u64_counter("pushed.again").build();
    counter.add(1, &[]);
    let collector = Collector::default();
    let server = collector.grpc(None).await;
    collector.set_behaviour(Behaviour::Fail(Code::Unavailable));
    let exporter = start(&format!("http://{}", server.address), Protocol::Grpc, Duration::from_millis(20));
    collector.wait_for_requests(2).await;
    assert!(collector.metric("pushed.again").is_none());
    counter.add(1, &[]);
    collector.set_behaviour(Behaviour::Accept);
    collector.wait_for_requests(4).await;
    shutdown(exporter).await;
    let (_, _, Data::Sum(sum)) = collector.metric("pushed.again").unwrap() else { panic!("expected a sum") };
    assert_eq!(sum.data_points[0].value, Some(Value::AsInt(2)));
}
