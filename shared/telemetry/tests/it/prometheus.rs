//! Metrics in Prometheus' text formats.

use std::{
    collections::{BTreeMap, BTreeSet},
    thread,
    time::Duration,
};

use opentelemetry::{KeyValue, global};
use telemetry::{
    TelemetryConfig,
    context::TraceContext,
    logs,
    metrics::{self, DurationHistogram, buckets},
};

pub(crate) fn init() {
    let guard = telemetry::init(TelemetryConfig {
        service_name: "scraped",
        instance_id: "scraped-1".to_owned(),
        log_filter: logs::Filter::default(),
        log_format: logs::Format::default(),
    });
    drop(guard.unwrap());
}

#[test]
fn concurrent_initialization_loses_no_counts() {
    let starts: Vec<_> = (0..16)
        .map(|_| {
            thread::spawn(|| {
                init();
                global::meter("plumbline.test").u64_counter("plumbline.test.starts").build().add(1, &[]);
            })
        })
        .collect();
    starts.into_iter().for_each(|start| start.join().unwrap());
    let text = metrics::exposition(None).text;
    assert!(text.contains(r#"plumbline_test_starts_total{otel_scope_name="plumbline.test"} 16"#), "{text}");
}

#[test]
fn durations_always_have_the_same_bucket_bounds() {
    init();
    let meter = global::meter("plumbline.test");
    let wait = DurationHistogram::new(&meter, "plumbline.test.wait", "A wait");
    let relay = wait.series(&[KeyValue::new("plumbline.part", "relay")]);
    for micros in [0, 300, 300, 90_000_000_000] {
        relay.record(Duration::from_micros(micros), None);
    }
    // Boundaries set by the instrument are ignored.
    let custom = meter.f64_histogram("plumbline.test.asked").with_unit("s").with_boundaries(vec![1.0]).build();
    custom.record(3.0, &[]);
    let text = metrics::exposition(None).text;
    for expected in [
        r#"plumbline_test_wait_seconds_bucket{plumbline_part="relay",otel_scope_name="plumbline.test",le="0.0001220703125"} 1"#,
        r#"plumbline_test_wait_seconds_bucket{plumbline_part="relay",otel_scope_name="plumbline.test",le="0.000244140625"} 1"#,
        r#"plumbline_test_wait_seconds_bucket{plumbline_part="relay",otel_scope_name="plumbline.test",le="0.00034526698300124393"} 3"#,
        r#"plumbline_test_wait_seconds_bucket{plumbline_part="relay",otel_scope_name="plumbline.test",le="64"} 3"#,
        r#"plumbline_test_wait_seconds_bucket{plumbline_part="relay",otel_scope_name="plumbline.test",le="+Inf"} 4"#,
        r#"plumbline_test_wait_seconds_count{plumbline_part="relay",otel_scope_name="plumbline.test"} 4"#,
        "# TYPE plumbline_test_wait_seconds histogram",
        "# HELP plumbline_test_wait_seconds A wait",
        r#"target_info{host_arch="#,
    ] {
        assert!(text.contains(expected), "{expected}\n{text}");
    }
    for name in ["plumbline_test_wait_seconds_bucket{", "plumbline_test_asked_seconds_bucket{"] {
        assert_eq!(text.lines().filter(|line| line.starts_with(name)).count(), buckets::BOUNDS + 1, "{text}");
    }
    assert!(!text.contains(" # {") && !text.contains("# EOF"), "OpenMetrics syntax in Prometheus' format:\n{text}");
}

#[test]
fn openmetrics_output_is_valid_and_has_an_exemplar_per_bucket() {
    init();
    let meter = global::meter("plumbline.test");
    let [first, newest, unsampled]: [TraceContext; 3] = [
        "00-4bf92f3577b34da6a3ce929d0e0e4731-00f067aa0ba902b1-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4732-00f067aa0ba902b2-01",
        "00-4bf92f3577b34da6a3ce929d0e0e4733-00f067aa0ba902b3-00",
    ]
    .map(|text| text.parse().unwrap());
    let latency = DurationHistogram::new(&meter, "plumbline.test.latency", "A \"latency\"\\");
    let path = latency.series(&[KeyValue::new("path", "a\"b\\c\nd")]);
    for trace in [first, newest, unsampled] {
        path.record(Duration::from_millis(20), trace);
    }
    path.record(Duration::from_secs(100), first);
    latency.record(Duration::from_millis(20), unsampled);
    meter.u64_counter("plumbline.test.counted").with_unit("{order}").build().add(2, &[]);
    let exposition = metrics::exposition(Some("application/openmetrics-text; version=1.0.0, text/plain;q=0.5"));
    assert_eq!(exposition.content_type, "application/openmetrics-text; version=1.0.0; charset=utf-8");
    let document = Document::parse(&exposition.text);
    assert_eq!(document.value("plumbline_test_counted_total", &[]), 2.0);
    assert_eq!(document.kind("plumbline_test_counted"), "counter");
    assert_eq!(document.kind("target"), "info");
    let exemplars = document.exemplars("plumbline_test_latency_seconds_bucket");
    let traces: Vec<_> = exemplars.iter().map(|(_, trace)| trace.clone()).collect();
    assert_eq!(traces, [newest, first].map(|trace| (trace.trace_id().to_string(), trace.span_id().to_string())));
    assert_eq!(exemplars[1].0, "+Inf");
    assert_eq!(document.value("plumbline_test_latency_seconds_count", &[("path", "a\\\"b\\\\c\\nd")]), 4.0);
    // Clients that don't name OpenMetrics get Prometheus' format.
    assert_eq!(metrics::exposition(Some("*/*")).content_type, "text/plain; version=0.0.4; charset=utf-8");
}

/// A valid OpenMetrics document. The parser is strict: <https://prometheus.io/docs/specs/om/open_metrics_spec/>.
struct Document {
    kinds: BTreeMap<String, String>,
    samples: Vec<Sample>,
}

struct Sample {
    name: String,
    labels: Vec<(String, String)>,
    value: f64,
    exemplar: Option<Exemplar>,
}

struct Exemplar {
    labels: Vec<(String, String)>,
    value: f64,
}

impl Document {
    fn parse(text: &str) -> Self {
        let body = text.strip_suffix("# EOF\n").expect("the text must end with # EOF");
        let mut document = Self { kinds: BTreeMap::new(), samples: Vec::new() };
        let mut family = String::new();
        for line in body.lines() {
            if let Some(metadata) = line.strip_prefix("# ") {
                let [keyword, name, rest] = metadata.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
                if name != family {
                    assert!(!document.kinds.contains_key(name), "family {name} is not contiguous");
                    family = name.to_owned();
                }
                match keyword {
                    "TYPE" => drop(document.kinds.insert(name.to_owned(), rest.to_owned())),
                    "UNIT" => assert!(name.ends_with(&format!("_{rest}")), "{line}"),
                    other => assert_eq!(other, "HELP", "{line}"),
                }
                continue;
            }
            let sample = sample(line);
            let kind = document.kinds.get(&family).unwrap_or_else(|| panic!("sample without a type: {line}"));
            let suffix =
                sample.name.strip_prefix(&family).unwrap_or_else(|| panic!("sample outside its family: {line}"));
            let allowed: &[&str] = match kind.as_str() {
                "counter" => &["_total"],
                "gauge" => &[""],
                "info" => &["_info"],
                "histogram" => &["_bucket", "_sum", "_count"],
                other => panic!("unexpected type {other}"),
            };
            assert!(allowed.contains(&suffix), "{kind}: {line}");
            document.samples.push(sample);
        }
        document.check();
        document
    }

    fn check(&self) {
        let mut known = BTreeSet::new();
        for sample in &self.samples {
            assert!(known.insert((sample.name.clone(), sample.labels.clone())), "duplicate sample: {}", sample.name);
            if let Some(exemplar) = &sample.exemplar {
                let length: usize = exemplar.labels.iter().map(|(name, value)| name.len() + value.len()).sum();
                assert!(length <= 128 && sample.name.ends_with("_bucket"));
            }
        }
        let buckets: Vec<_> = self.samples.iter().filter(|sample| sample.name.ends_with("_bucket")).collect();
        for series in buckets.chunk_by(|a, b| a.name == b.name && a.labels_without_bound() == b.labels_without_bound())
        {
            let mut previous = (f64::NEG_INFINITY, 0.0);
            for bucket in series {
                let bound = bucket.bound();
                assert!(
                    bound > previous.0 && bucket.value >= previous.1,
                    "{}: buckets must be cumulative up to {bound}",
                    bucket.name
                );
                if let Some(Exemplar { value, .. }) = bucket.exemplar {
                    assert!(previous.0 < value && value <= bound, "exemplar {value} is outside the bucket {bound}");
                }
                previous = (bound, bucket.value);
            }
            assert_eq!(previous.0, f64::INFINITY);
            let count = format!("{}_count", series[0].name.trim_end_matches("_bucket"));
            let count =
                self.samples.iter().find(|s| s.name == count && s.labels == series[0].labels_without_bound()).unwrap();
            assert_eq!(count.value, previous.1);
        }
    }

    fn kind(&self, family: &str) -> &str {
        &self.kinds[family]
    }

    /// Returns the value of the sample with exactly these labels, in escaped form.
    fn value(&self, name: &str, labels: &[(&str, &str)]) -> f64 {
        let labels: Vec<_> = labels
            .iter()
            .chain(&[("otel_scope_name", "plumbline.test")])
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let sample = self.samples.iter().find(|sample| sample.name == name && sample.labels == labels);
        sample.unwrap_or_else(|| panic!("{name} not found")).value
    }

    /// Returns the bucket bound, trace ID and span ID of each exemplar.
    fn exemplars(&self, name: &str) -> Vec<(String, (String, String))> {
        let of = |exemplar: &Exemplar, name: &str| {
            exemplar
                .labels
                .iter()
                .find(|(known, _)| known == name)
                .expect("exemplars have a trace ID and a span ID")
                .1
                .clone()
        };
        let samples = self.samples.iter().filter(|sample| sample.name == name);
        samples
            .filter_map(|sample| {
                let exemplar = sample.exemplar.as_ref()?;
                let bound = sample.labels.last()?.1.clone();
                Some((bound, (of(exemplar, "trace_id"), of(exemplar, "span_id"))))
            })
            .collect()
    }
}

impl Sample {
    fn bound(&self) -> f64 {
        let (name, bound) = self.labels.last().unwrap();
        assert!(name == "le" && (bound == "+Inf" || bound.contains(['.', 'e'])), "{bound} must be written as a float");
        bound.parse().unwrap()
    }

    fn labels_without_bound(&self) -> &[(String, String)] {
        self.labels.split_last().unwrap().1
    }
}

fn sample(line: &str) -> Sample {
    let end = line.find(['{', ' ']).unwrap();
    let (name, rest) = line.split_at(end);
    assert!(name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_'), "{line}");
    let (labels, rest) = labels(rest);
    let (value, exemplar) = match rest.trim_start().split_once(" # ") {
        Some((value, rest)) => (value, Some(rest)),
        None => (rest.trim_start(), None),
    };
    let exemplar = exemplar.map(|text| {
        let (labels, rest) = self::labels(text);
        let [value, time] = rest.trim_start().split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
        assert!(time.parse::<f64>().unwrap() > 1e9, "{line}");
        Exemplar { labels, value: value.parse().unwrap() }
    });
    Sample { name: name.to_owned(), labels, value: value.parse().unwrap(), exemplar }
}

/// Parses labels, without unescaping them, and returns the remaining text.
fn labels(text: &str) -> (Vec<(String, String)>, &str) {
    let Some(mut rest) = text.strip_prefix('{') else { return (Vec::new(), text) };
    let mut labels = Vec::new();
    loop {
        if let Some(after) = rest.strip_prefix('}') {
            return (labels, after);
        }
        let (name, after) = rest.trim_start_matches(',').split_once("=\"").unwrap();
        let mut escaped = false;
        let end = after.find(|c| {
            let ends = c == '"' && !escaped;
            escaped = c == '\\' && !escaped;
            ends
        });
        let (value, after) = after.split_at(end.unwrap());
        labels.push((name.to_owned(), value.to_owned()));
        rest = &after[1..];
    }
}
