//! Exporter configuration from OpenTelemetry's environment variables:
//! <https://opentelemetry.io/docs/specs/otel/protocol/exporter/> and
//! <https://opentelemetry.io/docs/specs/otel/configuration/sdk-environment-variables/>.

mod tls;
mod variables;

use std::{cell::RefCell, collections::BTreeSet, time::Duration};

use http::{HeaderMap, Uri};
use opentelemetry::KeyValue;
use opentelemetry_sdk::metrics::Temporality;

use self::variables::{Environment, SignalVariables};
pub use self::{
    tls::{TlsConfig, TlsConfigError},
    variables::InvalidVariable,
};
use super::Signal;
use crate::{metrics::HistogramFormat, names::resource, spans::Sampler};

/// Capacity of the span queue. OpenTelemetry's default of 2,048 fills up within a tenth of a second under load, and
/// further spans would be dropped.
const SPAN_QUEUE_CAPACITY: usize = 65_536;
/// Capacity of the log record queue: enough for one record per failure of about a second.
const LOG_QUEUE_CAPACITY: usize = 16_384;
/// Maximum time that a span waits in a chunk that is not full.
const SPAN_DELAY: Duration = Duration::from_millis(500);
const LOG_DELAY: Duration = Duration::from_secs(1);
const METRIC_INTERVAL: Duration = Duration::from_secs(60);
const METRIC_TIMEOUT: Duration = Duration::from_secs(30);

/// An OTLP transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// `grpc`
    Grpc,
    /// `http/protobuf`
    Http,
}

/// The collector endpoint of a signal, with headers, timeout and TLS.
#[derive(Debug, Clone)]
pub struct Destination {
    /// The exported signal.
    pub signal: Signal,
    /// URL of the collector. For HTTP it includes the path: `http://127.0.0.1:4318/v1/traces`.
    pub endpoint: Uri,
    /// Transport protocol.
    pub protocol: Protocol,
    /// Headers of every request, such as an API key.
    pub headers: HeaderMap,
    /// Timeout of one request.
    pub timeout: Duration,
    /// Whether requests are compressed with gzip.
    pub gzip: bool,
    /// TLS configuration for `https` endpoints.
    pub tls: Option<TlsConfig>,
}

impl Destination {
    /// Creates a destination without headers, compression and TLS, with a timeout of 10 s.
    pub fn new(signal: Signal, endpoint: Uri, protocol: Protocol) -> Self {
        let timeout = Duration::from_secs(10);
        Self { signal, endpoint, protocol, headers: HeaderMap::new(), timeout, gzip: false, tls: None }
    }
}

/// Configuration of a batch exporter, for spans or log records.
#[derive(Debug, Clone)]
pub struct BatchConfig {
    /// Collector endpoint.
    pub destination: Destination,
    /// Maximum time that an item waits for others before it is exported.
    pub delay: Duration,
    /// Capacity of the queue in items. Items beyond it are dropped and counted.
    pub queue: usize,
    /// Maximum number of items per request. Requests are also limited by size.
    pub batch: usize,
}

/// Configuration of the metrics exporter.
#[derive(Debug, Clone)]
pub struct MetricsConfig {
    /// Collector endpoint.
    pub destination: Destination,
    /// Time between two exports.
    pub interval: Duration,
}

/// Configuration of all signals. `None` for a signal that is not exported.
#[derive(Debug)]
pub(crate) struct ExportConfig {
    pub(crate) traces: Option<BatchConfig>,
    pub(crate) metrics: Option<MetricsConfig>,
    pub(crate) logs: Option<BatchConfig>,
    pub(crate) histograms: HistogramFormat,
    pub(crate) temporality: Temporality,
    pub(crate) sampler: Sampler,
    pub(crate) sampling_ratio: f64,
    /// Resource attributes, which replace those of the service.
    pub(crate) resource: Vec<KeyValue>,
    /// Messages about ignored values, to log once logging has started.
    pub(crate) warnings: BTreeSet<String>,
}

impl ExportConfig {
    /// Reads the configuration from the environment.
    ///
    /// # Errors
    /// Returns an error for the first invalid endpoint, header or certificate.
    pub(crate) fn from_env() -> Result<Self, InvalidVariable> {
        Self::read(&|name| std::env::var(name).ok().filter(|value| !value.is_empty()))
    }

    fn read(environment: Environment<'_>) -> Result<Self, InvalidVariable> {
        let warnings = RefCell::default();
        let variables = |signal| SignalVariables { signal, environment, warnings: &warnings };
        let (sampler, sampling_ratio) = sampling(&variables(Signal::Traces));
        let (histograms, temporality) = metrics_format(&variables(Signal::Metrics));
        Ok(Self {
            traces: batch_config(&variables(Signal::Traces), "OTEL_BSP", (SPAN_QUEUE_CAPACITY, SPAN_DELAY))?,
            metrics: metrics_config(&variables(Signal::Metrics))?,
            logs: batch_config(&variables(Signal::Logs), "OTEL_BLRP", (LOG_QUEUE_CAPACITY, LOG_DELAY))?,
            histograms,
            temporality,
            sampler,
            sampling_ratio,
            resource: resource_attributes(&variables(Signal::Traces)),
            warnings: warnings.take(),
        })
    }
}

/// Reads the configuration of a batch exporter. `prefix` is OpenTelemetry's prefix for the signal's batch processor.
fn batch_config(
    variables: &SignalVariables<'_>,
    prefix: &str,
    (queue, delay): (usize, Duration),
) -> Result<Option<BatchConfig>, InvalidVariable> {
    let Some(mut destination) = variables.destination()? else { return Ok(None) };
    let size = |suffix: &str, default: usize| {
        let value = variables.number(&format!("{prefix}_{suffix}"));
        value.map_or(default, |size| usize::try_from(size).unwrap_or(usize::MAX).max(1))
    };
    if let Some(timeout) = variables.timeout(&format!("{prefix}_EXPORT_TIMEOUT")) {
        destination.timeout = destination.timeout.min(timeout);
    }
    Ok(Some(BatchConfig {
        delay: variables.milliseconds(&format!("{prefix}_SCHEDULE_DELAY")).unwrap_or(delay),
        queue: size("MAX_QUEUE_SIZE", queue),
        batch: size("MAX_EXPORT_BATCH_SIZE", usize::MAX),
        destination,
    }))
}

fn metrics_config(variables: &SignalVariables<'_>) -> Result<Option<MetricsConfig>, InvalidVariable> {
    let Some(mut destination) = variables.destination()? else { return Ok(None) };
    let timeout = variables.timeout("OTEL_METRIC_EXPORT_TIMEOUT").unwrap_or(METRIC_TIMEOUT);
    destination.timeout = destination.timeout.min(timeout);
    let interval = variables.milliseconds("OTEL_METRIC_EXPORT_INTERVAL").unwrap_or(METRIC_INTERVAL);
    Ok(Some(MetricsConfig { destination, interval: interval.max(Duration::from_millis(1)) }))
}

fn metrics_format(variables: &SignalVariables<'_>) -> (HistogramFormat, Temporality) {
    let histograms = variables.choice(
        variables.get("OTEL_EXPORTER_OTLP_METRICS_DEFAULT_HISTOGRAM_AGGREGATION"),
        &[
            ("explicit_bucket_histogram", HistogramFormat::Explicit),
            ("base2_exponential_bucket_histogram", HistogramFormat::Exponential),
        ],
    );
    let temporality = variables.choice(
        variables.get("OTEL_EXPORTER_OTLP_METRICS_TEMPORALITY_PREFERENCE"),
        &[
            ("cumulative", Temporality::Cumulative),
            ("delta", Temporality::Delta),
            ("lowmemory", Temporality::LowMemory),
        ],
    );
    (histograms.unwrap_or(HistogramFormat::Explicit), temporality.unwrap_or_default())
}

/// Returns the sampler and its initial ratio.
fn sampling(variables: &SignalVariables<'_>) -> (Sampler, f64) {
    let default = (Sampler::FollowsParent, Some(1.0));
    let samplers = [
        ("always_on", (Sampler::Independent, Some(1.0))),
        ("always_off", (Sampler::Independent, Some(0.0))),
        ("traceidratio", (Sampler::Independent, None)),
        ("parentbased_always_on", default),
        ("parentbased_always_off", (Sampler::FollowsParent, Some(0.0))),
        ("parentbased_traceidratio", (Sampler::FollowsParent, None)),
    ];
    let (sampler, ratio) = variables.choice(variables.get("OTEL_TRACES_SAMPLER"), &samplers).unwrap_or(default);
    let parse = |text: &str| text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio));
    let argument = || variables.parse(variables.get("OTEL_TRACES_SAMPLER_ARG"), "a ratio from 0 to 1", parse);
    (sampler, ratio.or_else(argument).unwrap_or(1.0))
}

/// Reads the resource attributes. The SDK's own reader doesn't decode them.
fn resource_attributes(variables: &SignalVariables<'_>) -> Vec<KeyValue> {
    let decode = |text: &str| String::from_utf8(variables::percent_decode(text.trim())?).ok();
    let attribute =
        |pair: &str| pair.split_once('=').and_then(|(key, value)| Some(KeyValue::new(decode(key)?, decode(value)?)));
    let list = variables.get("OTEL_RESOURCE_ATTRIBUTES");
    let pairs = list.iter().flat_map(|list| list.value.split(',')).filter(|pair| !pair.trim().is_empty());
    let parsed: Option<Vec<_>> = pairs.map(attribute).collect();
    let mut attributes = variables.parse(list, "key=value,key=value", |_| parsed).unwrap_or_default();
    attributes.extend(variables.get("OTEL_SERVICE_NAME").map(|name| KeyValue::new(resource::SERVICE_NAME, name.value)));
    attributes
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENDPOINT: &str = "OTEL_EXPORTER_OTLP_ENDPOINT";

    fn read(variables: &[(&str, &str)]) -> Result<ExportConfig, InvalidVariable> {
        ExportConfig::read(&|name| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_owned()))
    }

    fn traces(variables: &[(&str, &str)]) -> Option<Destination> {
        read(variables).unwrap().traces.map(|config| config.destination)
    }

    #[test]
    fn signals_without_an_endpoint_are_not_exported() {
        let exported = |variables: &[(&str, &str)]| {
            let ExportConfig { traces, metrics, logs, .. } = read(variables).unwrap();
            [traces.is_some(), metrics.is_some(), logs.is_some()]
        };
        let endpoint = (ENDPOINT, "http://127.0.0.1:4317");
        assert_eq!(exported(&[]), [false; 3]);
        assert_eq!(exported(&[endpoint]), [true; 3]);
        assert_eq!(exported(&[endpoint, ("OTEL_SDK_DISABLED", "true")]), [false; 3]);
        assert_eq!(exported(&[endpoint, ("OTEL_TRACES_EXPORTER", "none")]), [false, true, true]);
        assert_eq!(exported(&[endpoint, ("OTEL_METRICS_EXPORTER", "prometheus")]), [true, false, true]);
        assert_eq!(exported(&[endpoint, ("OTEL_METRICS_EXPORTER", "otlp,prometheus")]), [true; 3]);
        assert_eq!(exported(&[("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://a:1")]), [true, false, false]);
        assert_eq!(exported(&[("OTEL_EXPORTER_OTLP_LOGS_ENDPOINT", "http://a:1")]), [false, false, true]);
        assert_eq!(exported(&[("OTEL_LOGS_EXPORTER", "otlp")]), [false, false, true]);
    }

    #[test]
    fn unset_variables_have_defaults() {
        let ExportConfig { traces, metrics, logs, .. } = read(&[(ENDPOINT, "http://127.0.0.1:4317")]).unwrap();
        let (traces, metrics, logs) = (traces.unwrap(), metrics.unwrap(), logs.unwrap());
        assert_eq!((traces.destination.protocol, traces.queue, traces.batch), (Protocol::Grpc, 65_536, usize::MAX));
        assert_eq!((metrics.interval, metrics.destination.timeout), (METRIC_INTERVAL, Duration::from_secs(10)));
        assert_eq!((logs.delay, logs.queue, logs.destination.gzip), (LOG_DELAY, LOG_QUEUE_CAPACITY, false));
    }

    #[test]
    fn variables_of_one_signal_take_precedence() {
        let ExportConfig { traces, metrics, logs, .. } = read(&[
            (ENDPOINT, "http://a:1"),
            ("OTEL_EXPORTER_OTLP_METRICS_ENDPOINT", "http://b:2/m"),
            ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "http/protobuf"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "1000"),
            ("OTEL_EXPORTER_OTLP_LOGS_TIMEOUT", "2000"),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", "gzip"),
            ("OTEL_EXPORTER_OTLP_TRACES_COMPRESSION", "none"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "5000"),
            ("OTEL_METRIC_EXPORT_TIMEOUT", "500"),
            ("OTEL_BLRP_MAX_QUEUE_SIZE", "10"),
            ("OTEL_BLRP_MAX_EXPORT_BATCH_SIZE", "5"),
            ("OTEL_BSP_EXPORT_TIMEOUT", "300"),
        ])
        .unwrap();
        let (traces, metrics, logs) = (traces.unwrap(), metrics.unwrap(), logs.unwrap());
        assert_eq!(
            (metrics.destination.endpoint.to_string().as_str(), metrics.destination.protocol),
            ("http://b:2/m", Protocol::Http)
        );
        assert_eq!(
            (metrics.interval, metrics.destination.timeout),
            (Duration::from_secs(5), Duration::from_millis(500))
        );
        assert_eq!((logs.destination.timeout, logs.queue, logs.batch), (Duration::from_secs(2), 10, 5));
        assert_eq!((traces.destination.timeout, traces.destination.gzip), (Duration::from_millis(300), false));
        assert!(metrics.destination.gzip && logs.destination.gzip);
    }

    #[test]
    fn the_path_is_appended_to_the_common_endpoint_only() {
        let http = ("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf");
        let endpoints = |variables: &[(&str, &str)]| {
            let ExportConfig { traces, metrics, logs, .. } = read(variables).unwrap();
            [traces.unwrap().destination, metrics.unwrap().destination, logs.unwrap().destination]
                .map(|destination| destination.endpoint.to_string())
        };
        let all = ["http://a:4318/v1/traces", "http://a:4318/v1/metrics", "http://a:4318/v1/logs"];
        assert_eq!(endpoints(&[http, (ENDPOINT, "http://a:4318/")]), all);
        let own = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://a:4318/here");
        assert_eq!(endpoints(&[http, (ENDPOINT, "http://a:4318"), own])[0], "http://a:4318/here");
    }

    #[test]
    fn headers_are_decoded() {
        let headers = ("OTEL_EXPORTER_OTLP_HEADERS", "api-key=a%20b%3D, x=1");
        let destination = traces(&[(ENDPOINT, "http://a:1"), headers]).unwrap();
        assert_eq!(destination.headers["api-key"], "a b=");
        assert_eq!(destination.headers["x"], "1");
    }

    #[test]
    fn invalid_endpoints_and_headers_are_errors_and_other_values_are_ignored_with_a_warning() {
        for (name, value) in [
            (ENDPOINT, "127.0.0.1:4317"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "ftp://collector:4317"),
            ("OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "http/json"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "secret"),
            ("OTEL_EXPORTER_OTLP_COMPRESSION", "zstd"),
            ("OTEL_EXPORTER_OTLP_LOGS_TIMEOUT", "soon"),
            ("OTEL_TRACES_EXPORTER", "jaeger"),
            ("OTEL_LOGS_EXPORTER", "prometheus"),
            ("OTEL_METRICS_EXPORTER", "console"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "many"),
            ("OTEL_BSP_SCHEDULE_DELAY", "-1"),
            ("OTEL_BLRP_MAX_EXPORT_BATCH_SIZE", "1.5"),
            ("OTEL_METRIC_EXPORT_INTERVAL", "1m"),
            ("OTEL_METRIC_EXPORT_TIMEOUT", "1m"),
            ("OTEL_TRACES_SAMPLER", "sometimes"),
            ("OTEL_RESOURCE_ATTRIBUTES", "team"),
        ] {
            let result = read(&[(name, value), (ENDPOINT, "http://a:1")]);
            let error = if name.ends_with("ENDPOINT") || name.ends_with("HEADERS") {
                result.unwrap_err().to_string()
            } else {
                let config = result.unwrap();
                assert!(config.traces.is_some() && config.metrics.is_some() && config.logs.is_some(), "{name}");
                config.warnings.into_iter().collect()
            };
            assert!(error.contains(name), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn errors_name_the_variable_of_an_invalid_certificate() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("empty.pem");
        std::fs::write(&file, "none here").unwrap();
        let file = file.to_str().unwrap();
        let endpoint = (ENDPOINT, "https://a:1");
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/nowhere.pem"),
            ("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", file),
            ("OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE", file),
        ] {
            let error = read(&[endpoint, (name, value)]).unwrap_err().to_string();
            assert!(error.contains(name), "{error}");
        }
        // Certificates are read for https endpoints only.
        assert!(traces(&[(ENDPOINT, "http://a:1"), ("OTEL_EXPORTER_OTLP_CERTIFICATE", "/nowhere.pem")]).is_some());
    }

    #[test]
    fn the_default_protocol_is_http_except_on_the_grpc_port() {
        let protocol = |variables: &[(&str, &str)]| traces(variables).unwrap().protocol;
        assert_eq!(protocol(&[(ENDPOINT, "http://a:4318")]), Protocol::Http);
        assert_eq!(protocol(&[(ENDPOINT, "http://a:4317")]), Protocol::Grpc);
        assert_eq!(protocol(&[(ENDPOINT, "http://a:1"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "GRPC")]), Protocol::Grpc);
    }

    #[test]
    fn a_timeout_of_zero_means_no_limit() {
        let unlimited =
            [(ENDPOINT, "http://a:1"), ("OTEL_EXPORTER_OTLP_TIMEOUT", "0"), ("OTEL_BSP_EXPORT_TIMEOUT", "0")];
        assert_eq!(traces(&unlimited).unwrap().timeout, variables::NO_TIMEOUT);
    }

    #[test]
    fn the_initial_ratio_comes_from_the_environment() {
        assert_eq!(read(&[]).unwrap().sampling_ratio, 1.0);
        for (name, argument, ratio, warnings) in [
            ("ALWAYS_OFF", "1", 0.0, 0),
            ("parentbased_traceidratio", "0.25", 0.25, 0),
            ("traceidratio", "1%", 1.0, 1),
            ("traceidratio", "2", 1.0, 1),
            ("parentbased_always_on", "0.25", 1.0, 0),
        ] {
            let config = read(&[("OTEL_TRACES_SAMPLER", name), ("OTEL_TRACES_SAMPLER_ARG", argument)]).unwrap();
            assert_eq!((config.sampling_ratio, config.warnings.len()), (ratio, warnings), "{name} {argument}");
        }
    }
}
