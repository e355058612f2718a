//! Initialization and shutdown of telemetry.

use std::{
    env,
    sync::{Arc, Mutex, PoisonError},
    time::{Duration, Instant},
};

use opentelemetry::KeyValue;
use opentelemetry_sdk::{Resource, resource::TelemetryResourceDetector};

use crate::{
    export::{self, ExportConfig, ExportQueue, Exporter},
    logs, metrics,
    names::resource,
    spans,
};

/// Service name, instance ID and log configuration.
#[derive(Debug, Clone)]
pub struct TelemetryConfig {
    /// `service.name`, such as `order`, unless `OTEL_SERVICE_NAME` is set.
    pub service_name: &'static str,
    /// `service.instance.id`, unique for each process.
    pub instance_id: String,
    /// Filter for log records.
    pub log_filter: logs::Filter,
    /// Format of log lines.
    pub log_format: logs::Format,
}

/// An error from initializing telemetry.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// An environment variable of OpenTelemetry has an invalid value.
    #[error(transparent)]
    Export(#[from] export::InvalidVariable),
    /// The endpoint of the collector is invalid.
    #[error("invalid telemetry endpoint: {0}")]
    Endpoint(#[source] tonic::transport::Error),
    /// An export thread could not be started.
    #[error("failed to start the telemetry export thread: {0}")]
    Thread(#[source] std::io::Error),
}

/// Initializes logs, metrics and traces. Later calls do nothing, so that tests can start several services in one
/// process.
///
/// A signal is exported by OTLP if `OTEL_EXPORTER_OTLP_ENDPOINT` or its own variable is set, see [`export`]. Spans are
/// recorded only if they are exported, with the sampler of `OTEL_TRACES_SAMPLER`, whose ratio
/// [`sampling`](crate::sampling) can change. Log lines and `/metrics` are always available.
///
/// # Errors
/// Returns an error if an environment variable is invalid or an exporter cannot be started.
pub fn init(config: TelemetryConfig) -> Result<TelemetryGuard, Error> {
    // Held until the end: a concurrent caller creates its instruments next, and needs the meter provider for that.
    static INITIALIZED: Mutex<bool> = Mutex::new(false);
    let mut initialized = INITIALIZED.lock().unwrap_or_else(PoisonError::into_inner);
    if *initialized {
        return Ok(TelemetryGuard::default());
    }
    let export = ExportConfig::from_env();
    let warnings = export.as_ref().map(|export| export.warnings.clone()).unwrap_or_default();
    let exporters = export.map_err(Error::from).and_then(|export| start_exporters(&resource(&config, &export), export));
    // Log lines are needed even if the exporters failed to start, to report the error.
    let records = exporters.as_ref().ok().and_then(|(_, records)| records.clone());
    logs::start(config.log_format, &config.log_filter, records);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    *initialized = exporters.is_ok();
    exporters.map(|(guard, _)| guard)
}

/// Starts the exporters and returns the queue for log records, if they are exported.
fn start_exporters(
    resource: &Resource,
    config: ExportConfig,
) -> Result<(TelemetryGuard, Option<Arc<ExportQueue>>), Error> {
    let ExportConfig { sampler, histograms, .. } = config;
    crate::sampling::set_ratio(config.sampling_ratio);
    metrics::start(resource.clone(), config.metrics.as_ref().map(|_| config.temporality).unwrap_or_default());
    let mut guard = TelemetryGuard::default();
    if let Some(config) = config.traces {
        let (queue, exporter) = export::start_batch_exporter(&config, resource)?;
        spans::install_recorder(queue, sampler);
        guard.exporters.push(exporter);
    }
    if let Some(config) = config.metrics {
        guard.exporters.push(export::start_metrics_exporter(&config, resource, move || metrics::encode(histograms))?);
    }
    let Some(config) = config.logs else { return Ok((guard, None)) };
    let (records, exporter) = export::start_batch_exporter(&config, resource)?;
    guard.exporters.push(exporter);
    Ok((guard, Some(records)))
}

/// Returns the resource that describes this process.
fn resource(config: &TelemetryConfig, export: &ExportConfig) -> Resource {
    Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_service_name(config.service_name)
        .with_attributes([
            KeyValue::new(resource::SERVICE_NAMESPACE, "plumbline"),
            KeyValue::new(resource::SERVICE_VERSION, env!("CARGO_PKG_VERSION")),
            KeyValue::new(resource::SERVICE_INSTANCE_ID, config.instance_id.clone()),
            KeyValue::new(resource::PROCESS_PID, i64::from(std::process::id())),
            KeyValue::new(resource::PROCESS_EXECUTABLE_NAME, executable_name()),
            KeyValue::new(resource::HOST_NAME, hostname()),
            KeyValue::new(resource::HOST_ARCH, architecture()),
        ])
        .with_attributes(export.resource.clone())
        .build()
}

/// A guard that flushes telemetry at shutdown.
#[derive(Debug, Default)]
#[must_use = "call shutdown before the process ends"]
pub struct TelemetryGuard {
    exporters: Vec<Exporter>,
}

impl TelemetryGuard {
    /// Exports the remaining spans, metrics and log records, and blocks for at most `timeout`. Don't call it on a
    /// thread of the async runtime.
    pub fn shutdown(mut self, timeout: Duration) {
        let deadline = Instant::now() + timeout;
        // All exporters are stopped before waiting for the first, so that they finish in parallel.
        self.exporters.iter_mut().for_each(Exporter::stop);
        let finish = |exporter: Exporter| exporter.wait(deadline.saturating_duration_since(Instant::now()));
        let all_finished = self.exporters.into_iter().all(finish);
        if !all_finished {
            tracing::warn!(bound = ?timeout, "telemetry shutdown timed out, data may be lost");
        }
    }
}

/// Returns the architecture as OpenTelemetry's conventions name it.
fn architecture() -> &'static str {
    match env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

fn executable_name() -> String {
    let path = env::current_exe().unwrap_or_default();
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn hostname() -> String {
    std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}
