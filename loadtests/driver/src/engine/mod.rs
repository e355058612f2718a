//! Load engine: sends requests on schedule and measures latency from the scheduled send time.
//!
//! A run has its own thread with a single-threaded runtime. No request crosses threads, which keeps the driver's own
//! cost low.

mod config;
mod decisions;
mod schedule;
mod stats;

use std::{cell::RefCell, fmt, rc::Rc, sync::Arc, thread, time::Duration};

use contracts::Timestamp;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Shared},
};
use tokio::{sync::oneshot, task::LocalSet, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    acknowledgement_log::{AcknowledgementLog, AcknowledgementLogError},
    summary::{RunProgress, Summary},
};
pub(crate) use config::idempotency_key;
pub use config::{InvalidRunConfig, InvalidToken, OperatorToken, RunConfig, RunLimit};
pub(crate) use schedule::{RequestKind, Schedule, ScheduledRequest};
use stats::RunStats;

/// Interval at which a run reports its progress and flushes its acknowledgement log.
pub const PROGRESS_EVERY: Duration = Duration::from_millis(100);

/// How long an interrupted run waits for responses, and then for decisions.
const GRACE: Duration = Duration::from_secs(2);

/// An error from a load run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The configuration is invalid.
    #[error(transparent)]
    Settings(#[from] InvalidRunConfig),
    /// The acknowledgement log could not be opened or written, so acknowledgements would be lost.
    #[error(transparent)]
    Ledger(#[from] AcknowledgementLogError),
    /// The start gate did not open.
    #[error(transparent)]
    NotBegun(#[from] StartGateError),
    /// See [`ThreadError`].
    #[error(transparent)]
    Thread(#[from] ThreadError),
}

/// Runs a schedule. Dropping the future stops the run.
pub(crate) async fn run(
    config: RunConfig,
    schedule: Schedule,
    progress: impl FnMut(&RunProgress) + Send + 'static,
) -> Result<Summary, RunError> {
    config.validate()?;
    let log = config.ledger.as_deref().map(AcknowledgementLog::open).transpose()?;
    if let Some(gate) = &config.gate {
        config.interrupt.run_until_cancelled(gate.wait()).await.transpose()?;
    }
    run_on_driver_thread(move || perform(config, schedule, log, progress)).await?
}

async fn perform(
    config: RunConfig,
    schedule: Schedule,
    log: Option<AcknowledgementLog>,
    progress: impl FnMut(&RunProgress),
) -> Result<Summary, RunError> {
    let clock = RunClock::start();
    let stats = Rc::new(RefCell::new(RunStats::new(&config, &schedule, clock, log)));
    let send_and_settle = async {
        schedule::send(&config, schedule, clock, &stats).await;
        decisions::wait_for_decisions(&config, &stats).await;
    };
    tokio::select! {
        biased;
        error = report(&stats, progress) => return Err(error.into()),
        () = send_and_settle => {}
    }
    let mut stats = stats.borrow_mut();
    stats.flush()?;
    Ok(Summary { interrupted: config.interrupt.is_cancelled(), ..stats.summary() })
}

/// Runs a future, but after an interrupt only for a grace period.
async fn with_grace<T>(interrupt: &CancellationToken, grace: Duration, work: impl Future<Output = T>) -> Option<T> {
    let over = async {
        interrupt.cancelled().await;
        tokio::time::sleep(grace).await;
    };
    tokio::select! {
        biased;
        result = work => Some(result),
        () = over => None,
    }
}

/// Reports the progress and flushes the acknowledgement log until that fails.
async fn report(stats: &RefCell<RunStats>, mut progress: impl FnMut(&RunProgress)) -> AcknowledgementLogError {
    let mut ticks = tokio::time::interval(PROGRESS_EVERY);
    loop {
        ticks.tick().await;
        let snapshot = {
            let mut stats = stats.borrow_mut();
            if let Err(error) = stats.flush() {
                return error;
            }
            stats.progress()
        };
        progress(&snapshot);
    }
}

/// The start gate did not open, for example because another driver did not arrive.
#[derive(Debug, Clone, thiserror::Error)]
#[error("run not started: {0}")]
pub struct StartGateError(Arc<str>);

impl StartGateError {
    /// Creates the error with its reason.
    pub fn new(reason: impl fmt::Display) -> Self {
        Self(reason.to_string().into())
    }
}

/// A future to wait for before the first request, when the run is ready to start.
///
/// The caller decides how drivers find each other; this crate only connects to the shop's services.
#[derive(Debug, Clone)]
pub struct StartGate(Shared<BoxFuture<'static, Result<(), StartGateError>>>);

impl StartGate {
    /// Creates a gate that opens when the future completes. The future is not polled before the run is ready to start.
    pub fn new(opens: impl Future<Output = Result<(), StartGateError>> + Send + 'static) -> Self {
        Self(opens.boxed().shared())
    }

    async fn wait(&self) -> Result<(), StartGateError> {
        self.0.clone().await
    }
}

/// Start of a run on the monotonic and the system clock. Scheduled times are offsets from it. Requests are sent by the
/// monotonic clock; the services' timestamps are compared by the system clock.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunClock {
    started: Instant,
    wall: Timestamp,
}

impl RunClock {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now(), wall: Timestamp::now() }
    }

    pub(crate) fn elapsed(self) -> Duration {
        self.started.elapsed()
    }

    pub(crate) fn instant(self, offset: Duration) -> Instant {
        self.started + offset
    }

    pub(crate) fn started_at(self) -> Timestamp {
        self.wall
    }

    /// Returns a scheduled time in microseconds since 1970.
    fn unix_micros(self, offset: Duration) -> i64 {
        self.wall.unix_micros() + offset.as_micros() as i64
    }

    fn timestamp(self, offset: Duration) -> Timestamp {
        Timestamp::from_unix_micros(self.unix_micros(offset)).unwrap_or(self.wall)
    }
}

/// An error from the driver's thread.
#[derive(Debug, thiserror::Error)]
pub enum ThreadError {
    /// The thread or its runtime could not be started.
    #[error("cannot start the driver's thread: {0}")]
    Start(#[from] std::io::Error),
    /// The thread panicked. Its message was written to standard error.
    #[error("the driver's thread panicked")]
    Panicked,
}

/// Runs a future on a thread with its own single-threaded runtime. Dropping the returned future stops it.
pub(crate) async fn run_on_driver_thread<T, Fut>(work: impl FnOnce() -> Fut + Send + 'static) -> Result<T, ThreadError>
where
    T: Send + 'static,
    Fut: Future<Output = T>,
{
    let (mut sender, receiver) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    thread::Builder::new().name("driver".to_owned()).spawn(move || {
        let result = LocalSet::new().block_on(&runtime, async {
            tokio::select! {
                result = work() => Some(result),
                () = sender.closed() => None,
            }
        });
        if let Some(result) = result {
            // This fails if the caller no longer waits for the result.
            let _ = sender.send(result);
        }
    })?;
    receiver.await.map_err(|_| ThreadError::Panicked)
}
