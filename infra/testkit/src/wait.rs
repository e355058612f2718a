//! Polls instead of sleeping for a fixed time, and measures how busy the machine is.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use tokio::{
    task::AbortHandle,
    time::{Instant, sleep, sleep_until},
};

/// Long enough for any busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Interval at which delays are measured.
const MEASUREMENT_INTERVAL: Duration = Duration::from_millis(1);
/// Number of thread and process switches in a typical operation. Each may be delayed like a timer.
const SWITCHES: u32 = 4;

/// Polls until there is a result.
///
/// # Panics
/// Panics if there is none within [`TIMEOUT`].
pub async fn wait_for<T>(what: &str, mut poll: impl AsyncFnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        if let Some(result) = poll().await {
            return result;
        }
        assert!(Instant::now() < deadline, "waited {TIMEOUT:?} for {what}");
        sleep(POLL_INTERVAL).await;
    }
}

/// Polls until a condition is true.
///
/// # Panics
/// Panics if it is not true within [`TIMEOUT`].
pub async fn wait_until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    wait_for(what, async || condition().await.then_some(())).await;
}

/// Measures how late timers fire, to extend time limits on a busy machine.
///
/// On an idle machine a limit grows by a few milliseconds.
#[derive(Debug)]
pub struct SchedulingDelay {
    max_delay_micros: Arc<AtomicU64>,
    task: AbortHandle,
}

impl SchedulingDelay {
    /// Starts to measure, until dropped.
    ///
    /// # Panics
    /// Panics outside of a tokio runtime.
    pub fn measure() -> Self {
        let max_delay_micros = Arc::new(AtomicU64::new(0));
        let task = tokio::spawn(measure_delays(max_delay_micros.clone())).abort_handle();
        Self { max_delay_micros, task }
    }

    /// Returns the time to add to a limit: a multiple of the longest delay so far.
    pub fn tolerance(&self) -> Duration {
        Duration::from_micros(self.max_delay_micros.load(Ordering::Relaxed)) * SWITCHES
    }
}

impl Drop for SchedulingDelay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn measure_delays(max_delay_micros: Arc<AtomicU64>) {
    loop {
        let due = Instant::now() + MEASUREMENT_INTERVAL;
        sleep_until(due).await;
        let delay = u64::try_from(due.elapsed().as_micros()).unwrap_or(u64::MAX);
        max_delay_micros.fetch_max(delay, Ordering::Relaxed);
    }
}
