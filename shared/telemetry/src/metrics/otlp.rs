//! Encoding of the SDK's metrics for OTLP: `opentelemetry.proto.metrics.v1`.

use std::time::{SystemTime, UNIX_EPOCH};

use opentelemetry::KeyValue;
use opentelemetry_sdk::metrics::data::{
    AggregatedMetrics, ExponentialBucket, ExponentialHistogramDataPoint, HistogramDataPoint, Metric, MetricData,
    ResourceMetrics,
};

use super::{
    HistogramFormat, Temporality, buckets,
    histogram::{Exemplar, latest_exemplars},
};
use crate::{
    attribute,
    export::EncodedMetrics,
    protobuf::{self, ProtobufWriter, unix_nanos},
};

/// Field number of `ResourceMetrics.scope_metrics` and `ScopeMetrics.metrics`.
const NESTED: u8 = 2;

pub(super) fn encode(metrics: &ResourceMetrics, histograms: HistogramFormat) -> EncodedMetrics {
    let mut encoded_metrics = EncodedMetrics::default();
    for scope_metrics in metrics.scope_metrics() {
        let mut scope = Vec::new();
        let name = scope_metrics.scope().name();
        scope.header(1, protobuf::len_delimited(name.len()));
        scope.string(1, name);
        for metric in scope_metrics.metrics() {
            let (encoded, points) = self::metric(metric, histograms);
            scope.bytes(NESTED, &encoded);
            encoded_metrics.points += points;
        }
        encoded_metrics.scopes.bytes(NESTED, &scope);
    }
    encoded_metrics
}

/// Encodes a `Metric` and returns its number of data points.
fn metric(metric: &Metric, histograms: HistogramFormat) -> (Vec<u8>, usize) {
    let mut buffer = Vec::with_capacity(512);
    buffer.string(1, metric.name());
    buffer.string(2, metric.description());
    buffer.string(3, metric.unit());
    let points = match metric.data() {
        AggregatedMetrics::F64(data) => self::data(&mut buffer, metric.name(), data, histograms),
        AggregatedMetrics::U64(data) => self::data(&mut buffer, metric.name(), data, histograms),
        AggregatedMetrics::I64(data) => self::data(&mut buffer, metric.name(), data, histograms),
    };
    (buffer, points)
}

/// Fields of `Metric` for its data.
mod field {
    pub(super) const GAUGE: u8 = 5;
    pub(super) const SUM: u8 = 7;
    pub(super) const HISTOGRAM: u8 = 9;
    pub(super) const EXPONENTIAL_HISTOGRAM: u8 = 10;
}

fn data<T: MetricNumber>(buffer: &mut Vec<u8>, name: &str, data: &MetricData<T>, histograms: HistogramFormat) -> usize {
    let mut content = Vec::with_capacity(256);
    let (field, points) = match data {
        MetricData::Gauge(gauge) => {
            let start = gauge.start_time().unwrap_or(UNIX_EPOCH);
            let points =
                gauge.data_points().map(|point| number(point.attributes(), [start, gauge.time()], point.value()));
            (field::GAUGE, all(&mut content, points))
        }
        MetricData::Sum(sum) => {
            let times = [sum.start_time(), sum.time()];
            let points = sum.data_points().map(|point| number(point.attributes(), times, point.value()));
            let points = all(&mut content, points);
            content.integer(2, temporality(sum.temporality()));
            content.integer(3, u64::from(sum.is_monotonic()));
            (field::SUM, points)
        }
        MetricData::Histogram(histogram) => {
            let times = [histogram.start_time(), histogram.time()];
            let points = all(&mut content, histogram.data_points().map(|point| explicit(point, times)));
            content.integer(2, temporality(histogram.temporality()));
            (field::HISTOGRAM, points)
        }
        MetricData::ExponentialHistogram(histogram) if histograms == HistogramFormat::Explicit => {
            let times = [histogram.start_time(), histogram.time()];
            let points = all(&mut content, histogram.data_points().map(|point| with_fixed_bounds(name, point, times)));
            content.integer(2, temporality(histogram.temporality()));
            (field::HISTOGRAM, points)
        }
        MetricData::ExponentialHistogram(histogram) => {
            let times = [histogram.start_time(), histogram.time()];
            let points = all(&mut content, histogram.data_points().map(|point| exponential(name, point, times)));
            content.integer(2, temporality(histogram.temporality()));
            (field::EXPONENTIAL_HISTOGRAM, points)
        }
    };
    buffer.bytes(field, &content);
    points
}

/// Encodes data points, which are field 1 of every type of data, and returns their number.
fn all(buffer: &mut Vec<u8>, points: impl Iterator<Item = Vec<u8>>) -> usize {
    points.map(|point| buffer.bytes(1, &point)).count()
}

/// Encodes a `NumberDataPoint`.
fn number<'a, T: MetricNumber>(
    attributes: impl Iterator<Item = &'a KeyValue>,
    times: [SystemTime; 2],
    value: T,
) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(128);
    self::times(&mut buffer, times);
    value.encode(&mut buffer);
    self::attributes(&mut buffer, 7, attributes);
    buffer
}

/// Encodes a `HistogramDataPoint`.
fn explicit<T: MetricNumber>(point: &HistogramDataPoint<T>, times: [SystemTime; 2]) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(256);
    self::times(&mut buffer, times);
    buffer.fixed64(4, point.count());
    buffer.fixed64(5, point.sum().to_f64().to_bits());
    packed(&mut buffer, 6, point.bucket_counts());
    packed(&mut buffer, 7, point.bounds().map(f64::to_bits));
    attributes(&mut buffer, 9, point.attributes());
    extremes(&mut buffer, 11, point.min(), point.max());
    buffer
}

/// Encodes an exponential histogram as a `HistogramDataPoint`.
fn with_fixed_bounds<T: MetricNumber>(
    name: &str,
    point: &ExponentialHistogramDataPoint<T>,
    times: [SystemTime; 2],
) -> Vec<u8> {
    let (mut buffer, counts) = (Vec::with_capacity(1_024), buckets::counts(point));
    self::times(&mut buffer, times);
    buffer.fixed64(4, counts.iter().sum());
    buffer.fixed64(5, point.sum().to_f64().to_bits());
    packed(&mut buffer, 6, counts.into_iter());
    packed(&mut buffer, 7, buckets::bounds().iter().map(|bound| bound.to_bits()));
    for (_, latest) in latest_exemplars(name, point.attributes()) {
        buffer.bytes(8, &exemplar(latest));
    }
    attributes(&mut buffer, 9, point.attributes());
    extremes(&mut buffer, 11, point.min(), point.max());
    buffer
}

/// Returns the number of an `AggregationTemporality`.
fn temporality(temporality: Temporality) -> u64 {
    if temporality == Temporality::Cumulative { 2 } else { 1 }
}

/// Encodes an `ExponentialHistogramDataPoint`.
fn exponential<T: MetricNumber>(
    name: &str,
    point: &ExponentialHistogramDataPoint<T>,
    times: [SystemTime; 2],
) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(512);
    attributes(&mut buffer, 1, point.attributes());
    self::times(&mut buffer, times);
    buffer.fixed64(4, point.count() as u64);
    buffer.fixed64(5, point.sum().to_f64().to_bits());
    buffer.integer(6, zigzag(i32::from(point.scale())));
    buffer.fixed64(7, point.zero_count());
    buffer.bytes(8, &buckets(point.positive_bucket()));
    buffer.bytes(9, &buckets(point.negative_bucket()));
    for (_, latest) in latest_exemplars(name, point.attributes()) {
        buffer.bytes(11, &exemplar(latest));
    }
    extremes(&mut buffer, 12, point.min(), point.max());
    buffer.fixed64(14, point.zero_threshold().to_bits());
    buffer
}

fn buckets(buckets: &ExponentialBucket) -> Vec<u8> {
    let mut counts = Vec::with_capacity(160);
    buckets.counts().for_each(|count| counts.varint(count));
    let mut buffer = Vec::with_capacity(counts.len() + 8);
    buffer.integer(1, zigzag(buckets.offset()));
    buffer.bytes(2, &counts);
    buffer
}

fn exemplar(Exemplar { seconds, time, trace }: Exemplar) -> Vec<u8> {
    let mut buffer = Vec::with_capacity(48);
    buffer.fixed64(2, unix_nanos(time));
    buffer.fixed64(3, seconds.to_bits());
    buffer.bytes(4, &trace.span_id().to_bytes());
    buffer.bytes(5, &trace.trace_id().to_bytes());
    buffer
}

fn attributes<'a>(buffer: &mut Vec<u8>, field: u8, attributes: impl Iterator<Item = &'a KeyValue>) {
    for KeyValue { key, value, .. } in attributes {
        if let Some(value) = attribute::from_otel(value) {
            attribute::encode(buffer, field, key.as_str(), value);
        }
    }
}

/// Encodes the start and end time: fields 2 and 3 of every data point.
fn times(buffer: &mut Vec<u8>, [start, end]: [SystemTime; 2]) {
    buffer.fixed64(2, unix_nanos(start));
    buffer.fixed64(3, unix_nanos(end));
}

fn extremes<T: MetricNumber>(buffer: &mut Vec<u8>, field: u8, min: Option<T>, max: Option<T>) {
    for (field, value) in [(field, min), (field + 1, max)] {
        if let Some(value) = value {
            buffer.fixed64(field, value.to_f64().to_bits());
        }
    }
}

fn packed(buffer: &mut Vec<u8>, field: u8, numbers: impl Iterator<Item = u64>) {
    let numbers: Vec<u8> = numbers.flat_map(u64::to_le_bytes).collect();
    buffer.bytes(field, &numbers);
}

/// Encodes a `sint32`.
fn zigzag(number: i32) -> u64 {
    u64::from(((number << 1) ^ (number >> 31)).cast_unsigned())
}

/// A numeric type of metric values.
pub(super) trait MetricNumber: Copy {
    /// Encodes field 4 or 6 of a `NumberDataPoint`.
    fn encode(self, buffer: &mut Vec<u8>);
    fn to_f64(self) -> f64;
}

impl MetricNumber for f64 {
    fn encode(self, buffer: &mut Vec<u8>) {
        buffer.fixed64(4, self.to_bits());
    }

    fn to_f64(self) -> f64 {
        self
    }
}

impl MetricNumber for i64 {
    fn encode(self, buffer: &mut Vec<u8>) {
        buffer.fixed64(6, self.cast_unsigned());
    }

    fn to_f64(self) -> f64 {
        self as f64
    }
}

impl MetricNumber for u64 {
    fn encode(self, buffer: &mut Vec<u8>) {
        // OTLP's integers are signed.
        i64::try_from(self).unwrap_or(i64::MAX).encode(buffer);
    }

    fn to_f64(self) -> f64 {
        self as f64
    }
}
