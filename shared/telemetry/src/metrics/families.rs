//! Conversion of the SDK's metrics to Prometheus metric families.

use std::{borrow::Cow, collections::BTreeMap, fmt::Write as _};

use opentelemetry::KeyValue;
use opentelemetry_sdk::metrics::data::{
    AggregatedMetrics, ExponentialHistogramDataPoint, HistogramDataPoint, Metric, MetricData, ResourceMetrics,
};

use super::{
    buckets::{self, BOUNDS},
    histogram::{Exemplar, latest_exemplars},
    otlp::MetricNumber,
};

/// All series with one metric name.
pub(super) struct MetricFamily {
    pub(super) kind: FamilyType,
    pub(super) help: String,
    pub(super) unit: Option<&'static str>,
    /// Each series with its encoded labels.
    pub(super) series: Vec<(String, SeriesValue)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FamilyType {
    Counter,
    Gauge,
    Histogram,
    Info,
}

pub(super) enum SeriesValue {
    Number(f64),
    Histogram { buckets: Vec<Bucket>, count: u64, sum: f64 },
}

pub(super) struct Bucket {
    pub(super) bound: f64,
    /// Number of values up to the bound.
    pub(super) count: u64,
    pub(super) exemplar: Option<Exemplar>,
}

/// Returns the metric families by name, without the `_total` of counters.
pub(super) fn families(metrics: &ResourceMetrics) -> BTreeMap<String, MetricFamily> {
    let mut families = BTreeMap::new();
    let resource = metrics.resource().iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let target = MetricFamily {
        kind: FamilyType::Info,
        help: "Target metadata".to_owned(),
        unit: None,
        series: vec![(encode_labels(resource), SeriesValue::Number(1.0))],
    };
    families.insert("target".to_owned(), target);
    for (scope, metric) in metrics.scope_metrics().flat_map(|all| all.metrics().map(|metric| (all.scope(), metric))) {
        let (kind, series) = match metric.data() {
            AggregatedMetrics::F64(data) => series(metric.name(), data),
            AggregatedMetrics::U64(data) => series(metric.name(), data),
            AggregatedMetrics::I64(data) => series(metric.name(), data),
        };
        let (name, unit) = prometheus_name(metric);
        let help = metric.description().to_owned();
        let family = families.entry(name).or_insert_with(|| MetricFamily { kind, help, unit, series: Vec::new() });
        // Two instruments with the same name and different types are a programming error. The first one is kept.
        if family.kind == kind {
            let scope = format!("otel_scope_name=\"{}\"", escape(scope.name()));
            let scoped = |labels: String| if labels.is_empty() { scope.clone() } else { format!("{labels},{scope}") };
            family.series.extend(series.into_iter().map(|(labels, value)| (scoped(labels), value)));
        }
    }
    families
}

fn prometheus_name(metric: &Metric) -> (String, Option<&'static str>) {
    let sanitized = sanitize(metric.name());
    match unit_suffix(metric.unit()) {
        Some(unit) => (format!("{sanitized}_{unit}"), Some(unit)),
        None => (sanitized, None),
    }
}

fn series<T: MetricNumber>(name: &str, data: &MetricData<T>) -> (FamilyType, Vec<(String, SeriesValue)>) {
    let number = |value: T| SeriesValue::Number(value.to_f64());
    match data {
        MetricData::Gauge(gauge) => {
            let points = gauge.data_points().map(|point| (labels(point.attributes()), number(point.value())));
            (FamilyType::Gauge, points.collect())
        }
        MetricData::Sum(sum) => {
            let kind = if sum.is_monotonic() { FamilyType::Counter } else { FamilyType::Gauge };
            let points = sum.data_points().map(|point| (labels(point.attributes()), number(point.value())));
            (kind, points.collect())
        }
        MetricData::Histogram(histogram) => {
            let points = histogram.data_points().map(|point| (labels(point.attributes()), explicit(point)));
            (FamilyType::Histogram, points.collect())
        }
        MetricData::ExponentialHistogram(histogram) => {
            let points = histogram.data_points();
            let points = points.map(|point| (labels(point.attributes()), exponential(name, point)));
            (FamilyType::Histogram, points.collect())
        }
    }
}

fn labels<'a>(attributes: impl Iterator<Item = &'a KeyValue>) -> String {
    encode_labels(attributes.map(|attribute| (attribute.key.as_str(), attribute.value.as_str())))
}

fn explicit<T: MetricNumber>(point: &HistogramDataPoint<T>) -> SeriesValue {
    let bounds = point.bounds().chain([f64::INFINITY]);
    let buckets = cumulative(bounds.zip(point.bucket_counts()));
    SeriesValue::Histogram { buckets, count: point.count(), sum: point.sum().to_f64() }
}

fn exponential<T: MetricNumber>(name: &str, point: &ExponentialHistogramDataPoint<T>) -> SeriesValue {
    let bounds = buckets::bounds().iter().copied().chain([f64::INFINITY]);
    let mut buckets = cumulative(bounds.zip(buckets::counts(point)));
    debug_assert_eq!(buckets.len(), BOUNDS + 1);
    for (index, exemplar) in latest_exemplars(name, point.attributes()) {
        buckets[index].exemplar = Some(exemplar);
    }
    // Values recorded since the buckets were read are missing in them, and `_count` must equal the last bucket.
    let count = buckets.last().map_or(0, |bucket| bucket.count);
    SeriesValue::Histogram { buckets, count, sum: point.sum().to_f64() }
}

fn cumulative(buckets: impl Iterator<Item = (f64, u64)>) -> Vec<Bucket> {
    let mut total = 0;
    let add = |(bound, count)| {
        total += count;
        Bucket { bound, count: total, exemplar: None }
    };
    buckets.map(add).collect()
}

/// Replaces characters that Prometheus does not allow by `_`.
fn sanitize(name: &str) -> String {
    let first = name.starts_with(|first: char| first.is_ascii_digit()).then_some('_');
    let rest = name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '_' });
    first.into_iter().chain(rest).collect()
}

/// Returns the name suffix of a UCUM unit. Annotations such as `{order}` have none.
fn unit_suffix(unit: &str) -> Option<&'static str> {
    match unit {
        "s" => Some("seconds"),
        "ms" => Some("milliseconds"),
        "us" => Some("microseconds"),
        "ns" => Some("nanoseconds"),
        "By" => Some("bytes"),
        "1" => Some("ratio"),
        "%" => Some("percent"),
        _ => None,
    }
}

/// Encodes labels as `name="value"`, sorted by name. Values whose names become equal are joined by `;`.
fn encode_labels<'a>(attributes: impl Iterator<Item = (&'a str, Cow<'a, str>)>) -> String {
    let mut values = BTreeMap::<String, String>::new();
    for (name, value) in attributes {
        values
            .entry(sanitize(name))
            .and_modify(|joined| *joined = format!("{joined};{value}"))
            .or_insert(value.into_owned());
    }
    let mut text = String::new();
    for (name, value) in values {
        let comma = if text.is_empty() { "" } else { "," };
        let _ = write!(text, "{comma}{name}=\"{}\"", escape(&value));
    }
    text
}

/// Escapes backslashes, quotes and line breaks, as both formats require.
pub(super) fn escape(text: &str) -> Cow<'_, str> {
    if !text.contains(['\\', '"', '\n']) {
        return Cow::Borrowed(text);
    }
    Cow::Owned(text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n"))
}
