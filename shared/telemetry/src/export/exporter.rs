//! The threads that export spans, log records and metrics.

use std::{
    cell::Cell,
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};

use bytes::Bytes;
use opentelemetry_sdk::Resource;
use rand::Rng as _;
use tokio::{
    runtime::Builder,
    sync::oneshot,
    time::{MissedTickBehavior, interval, sleep},
};

use super::{
    BatchConfig, Destination, MetricsConfig, Signal,
    queue::{Chunk, ExportCounts, ExportQueue},
    self_metrics,
    transport::{ExportError, RequestEnvelope, Transport},
};

/// Backoff after the first failure. Doubles up to the maximum.
const MIN_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// A running export thread. It stops when the exporter is shut down or dropped.
#[derive(Debug)]
pub struct Exporter {
    /// The thread stops when this is dropped.
    running: Option<oneshot::Sender<()>>,
    ended: mpsc::Receiver<()>,
}

impl Exporter {
    /// Starts a thread that runs `task`. The receiver passed to it completes when the exporter is stopped.
    fn start<F: Future<Output = ()>>(
        destination: &Destination,
        task: impl FnOnce(Transport, oneshot::Receiver<()>) -> F + Send + 'static,
    ) -> Result<Self, crate::Error> {
        let (running, stopped) = oneshot::channel();
        let (end, ended) = mpsc::channel::<()>();
        // The service's runtime may be busy, or shut down before the last export. The blocking threads of this one
        // resolve host names.
        let runtime = Builder::new_current_thread().enable_all().on_thread_start(mark_export_thread).build();
        let runtime = runtime.map_err(crate::Error::Thread)?;
        let transport = {
            let _context = runtime.enter();
            Transport::new(destination)?
        };
        let work = move || {
            mark_export_thread();
            runtime.block_on(task(transport, stopped));
            drop(end);
        };
        let name = destination.signal.thread_name().to_owned();
        thread::Builder::new().name(name).spawn(work).map_err(crate::Error::Thread)?;
        Ok(Self { running: Some(running), ended })
    }

    /// Exports the remaining items or the latest metrics, without retries, and blocks for at most `timeout`. Returns
    /// whether all were exported or counted as failed.
    pub fn shutdown(mut self, timeout: Duration) -> bool {
        self.stop();
        self.wait(timeout)
    }

    /// Starts the last export.
    pub(crate) fn stop(&mut self) {
        drop(self.running.take());
    }

    /// Waits for the thread to end, for at most `timeout`, and returns whether it did.
    pub(crate) fn wait(self, timeout: Duration) -> bool {
        self.ended.recv_timeout(timeout) == Err(mpsc::RecvTimeoutError::Disconnected)
    }
}

// Log records of export threads are written to standard error only: exporting them would create new ones.
thread_local!(static IS_EXPORT_THREAD: Cell<bool> = const { Cell::new(false) });

/// Marks the current thread as an export thread.
pub(crate) fn mark_export_thread() {
    IS_EXPORT_THREAD.set(true);
}

/// Returns whether the current thread is an export thread.
pub(crate) fn is_export_thread() -> bool {
    IS_EXPORT_THREAD.get()
}

/// Starts exporting spans or log records from a new queue.
///
/// # Errors
/// Returns an error if the configuration is invalid or the thread cannot be started.
pub fn start_batch_exporter(
    config: &BatchConfig,
    resource: &Resource,
) -> Result<(Arc<ExportQueue>, Exporter), crate::Error> {
    let queue = Arc::new(ExportQueue::with_batch_size(config.queue, config.batch));
    let (signal, delay) = (config.destination.signal, config.delay);
    let (task_queue, envelope) = (Arc::clone(&queue), RequestEnvelope::for_items(resource));
    let exporter = Exporter::start(&config.destination, move |transport, stopped| {
        let queue = task_queue;
        BatchExportTask { signal, queue, transport, envelope, failures: 0, stopped, stopping: false }.run(delay)
    })?;
    self_metrics::observe_queue(signal, &queue);
    Ok((queue, exporter))
}

struct BatchExportTask {
    signal: Signal,
    queue: Arc<ExportQueue>,
    transport: Transport,
    envelope: RequestEnvelope,
    /// Number of consecutive failures.
    failures: u32,
    stopped: oneshot::Receiver<()>,
    stopping: bool,
}

impl BatchExportTask {
    async fn run(mut self, delay: Duration) {
        let mut due = interval(delay.max(Duration::from_millis(1)));
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        while !self.stopping {
            let include_open = tokio::select! {
                () = self.queue.ready.notified() => false,
                _ = due.tick() => true,
                // Also completes when the exporter is dropped without a shutdown.
                _ = &mut self.stopped => {
                    self.stopping = true;
                    true
                }
            };
            while let Some(chunk) = self.queue.pop(include_open || self.stopping) {
                self.export(chunk).await;
            }
        }
    }

    /// Exports a chunk and retries after transient errors, except during shutdown.
    async fn export(&mut self, mut chunk: Chunk) {
        let signal = self.signal.items();
        let items = Bytes::from(std::mem::take(&mut chunk.bytes));
        let header = self.envelope.header(items.len());
        let queue = Arc::clone(&self.queue);
        let counts = &queue.counts;
        loop {
            match self.transport.send([header.clone(), items.clone()]).await {
                Ok(rejected) => {
                    if self.failures > 0 {
                        tracing::info!(failures = self.failures, "{signal} export resumed");
                    }
                    self.failures = 0;
                    let rejected = usize::try_from(rejected).unwrap_or(0).min(chunk.items);
                    ExportCounts::add(&counts.rejected, rejected);
                    ExportCounts::add(&counts.exported, chunk.items - rejected);
                    break;
                }
                Err(ExportError { message, retryable, retry_after }) if retryable && !self.stopping => {
                    self.failures += 1;
                    if self.failures == 1 {
                        tracing::warn!(fault = message, "{signal} export failed, retrying");
                    }
                    self.back_off(retry_after).await;
                }
                Err(ExportError { message, .. }) => {
                    tracing::warn!(fault = message, lost = chunk.items, "{signal} export failed, items dropped");
                    ExportCounts::add(&counts.failed, chunk.items);
                    break;
                }
            }
        }
        // The transport holds no other reference now, so the buffer is reused instead of copied.
        chunk.bytes = items.into();
        queue.release(chunk);
    }

    /// Waits before the next attempt. A shutdown ends the wait.
    async fn back_off(&mut self, retry_after: Option<Duration>) {
        let delay = retry_delay(self.failures, retry_after);
        tokio::select! {
            () = sleep(delay) => {}
            _ = &mut self.stopped => self.stopping = true,
        }
    }
}

/// Returns an exponential backoff with jitter, or the delay that the collector requested if that is longer.
fn retry_delay(failures: u32, retry_after: Option<Duration>) -> Duration {
    let backoff = MIN_BACKOFF.saturating_mul(1 << failures.saturating_sub(1).min(10)).min(MAX_BACKOFF);
    backoff.mul_f64(rand::rng().random_range(0.5..=1.0)).max(retry_after.unwrap_or_default())
}

/// Encoded metrics and their number of data points.
#[derive(Debug, Default)]
pub struct EncodedMetrics {
    /// `ResourceMetrics.scope_metrics`.
    pub(crate) scopes: Vec<u8>,
    pub(crate) points: usize,
}

/// Starts exporting metrics, which `encode` collects, at an interval.
///
/// # Errors
/// Returns an error if the configuration is invalid or the thread cannot be started.
pub fn start_metrics_exporter(
    config: &MetricsConfig,
    resource: &Resource,
    encode: impl Fn() -> EncodedMetrics + Send + 'static,
) -> Result<Exporter, crate::Error> {
    let counts = Arc::<ExportCounts>::default();
    let (task_counts, envelope, period) = (Arc::clone(&counts), RequestEnvelope::for_scopes(resource), config.interval);
    let exporter = Exporter::start(&config.destination, move |transport, stopped| {
        MetricsExportTask { transport, envelope, encode, counts: task_counts, succeeded: true }.run(period, stopped)
    })?;
    self_metrics::observe_exports(Signal::Metrics, &counts);
    Ok(exporter)
}

struct MetricsExportTask<R> {
    transport: Transport,
    envelope: RequestEnvelope,
    encode: R,
    counts: Arc<ExportCounts>,
    /// Whether the last export succeeded. Failures are logged once, not at every interval.
    succeeded: bool,
}

impl<R: Fn() -> EncodedMetrics> MetricsExportTask<R> {
    async fn run(mut self, period: Duration, mut stopped: oneshot::Receiver<()>) {
        let mut due = interval(period);
        due.set_missed_tick_behavior(MissedTickBehavior::Delay);
        // The first tick completes immediately, before there is anything to export.
        due.tick().await;
        loop {
            let last = tokio::select! {
                _ = due.tick() => false,
                // Also completes when the exporter is dropped without a shutdown.
                _ = &mut stopped => true,
            };
            self.export().await;
            if last {
                break;
            }
        }
    }

    /// Exports the current values. A failed export is not retried: the next one has all totals again, but deltas are
    /// lost.
    async fn export(&mut self) {
        let EncodedMetrics { scopes, points } = (self.encode)();
        if points == 0 {
            return;
        }
        let header = self.envelope.header(scopes.len());
        match self.transport.send([header, Bytes::from(scopes)]).await {
            Ok(rejected) => {
                if !self.succeeded {
                    tracing::info!("metrics export resumed");
                }
                self.succeeded = true;
                let rejected = usize::try_from(rejected).unwrap_or(usize::MAX).min(points);
                ExportCounts::add(&self.counts.rejected, rejected);
                ExportCounts::add(&self.counts.exported, points - rejected);
            }
            Err(ExportError { message, .. }) => {
                if self.succeeded {
                    tracing::warn!(fault = message, "metrics export failed");
                }
                self.succeeded = false;
                ExportCounts::add(&self.counts.failed, points);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_collector_can_lengthen_the_backoff_but_not_shorten_it() {
        assert!(retry_delay(20, Some(Duration::ZERO)) >= MAX_BACKOFF / 2);
        assert_eq!(retry_delay(1, Some(MAX_BACKOFF * 2)), MAX_BACKOFF * 2);
    }
}
