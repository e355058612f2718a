//! Restarts a process when it exits unexpectedly.

use std::{
    io,
    process::ExitStatus,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::{self, BoxFuture};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time,
};

use super::{
    error::{NotReady, PartError},
    part::PartState,
};
use crate::process::{Process, ProcessSpec, Reaper, SpawnError};

const MIN_DELAY: Duration = Duration::from_millis(200);
const MAX_DELAY: Duration = Duration::from_secs(10);
/// A run of at least this length resets the delay.
const MIN_HEALTHY_RUN: Duration = Duration::from_secs(30);

/// A function that starts the next process of a part.
pub(super) type Launch = Box<dyn Fn() -> BoxFuture<'static, Result<Arc<Process>, PartError>> + Send + Sync>;

/// Returns a function that starts a process without waiting until it is ready.
pub(super) fn launch_from_spec(spec: ProcessSpec, reaper: &Arc<Reaper>) -> Launch {
    // Weak, so that dropping the reaper elsewhere kills the processes.
    let reaper = Arc::downgrade(reaper);
    Box::new(move || {
        let exited = || SpawnError::Reaper { name: spec.name.clone(), source: io::ErrorKind::BrokenPipe.into() };
        let process = reaper.upgrade().ok_or_else(exited).and_then(|reaper| Process::spawn(spec.clone(), &reaper));
        Box::pin(future::ready(process.map(Arc::new).map_err(|error| NotReady::from(error).into())))
    })
}

/// A command to the supervisor of a process. Each is answered when it is done.
#[derive(Debug)]
pub(super) enum SupervisorCommand {
    /// Kills the process (SIGKILL). It is not restarted automatically.
    Kill(oneshot::Sender<()>),
    /// Stops the process (SIGTERM, with this timeout) if it is running, and starts a new one. Answered when
    /// [`Launch`] returns.
    Restart(Duration, oneshot::Sender<Result<(), PartError>>),
    /// Suspends the process (SIGSTOP).
    Pause(oneshot::Sender<()>),
    /// Resumes the process (SIGCONT).
    Resume(oneshot::Sender<()>),
    /// Stops the process (SIGTERM, with this timeout).
    Stop(Duration, oneshot::Sender<()>),
}

/// State, process ID and crash count of a supervised process.
#[derive(Debug, Clone)]
pub(super) struct SupervisedState {
    pub(super) state: PartState,
    pub(super) pid: Option<u32>,
    pub(super) since: Instant,
    /// Number of unexpected exits.
    pub(super) crashes: u32,
    /// Exit status of the last unexpected exit.
    pub(super) last_crash: Option<String>,
}

/// Restarts a process that exits unexpectedly, but not one that was killed by a command.
pub(super) struct ProcessSupervisor {
    launch: Launch,
    process: Option<Arc<Process>>,
    state: watch::Sender<SupervisedState>,
    backoff: Backoff,
    restart_at: Option<time::Instant>,
}

impl ProcessSupervisor {
    /// Starts to supervise a process. Restarts use `launch`.
    pub(super) fn start(
        process: Arc<Process>,
        launch: Launch,
    ) -> (mpsc::Sender<SupervisorCommand>, watch::Receiver<SupervisedState>) {
        let first = SupervisedState {
            state: PartState::Running,
            pid: Some(process.pid()),
            since: Instant::now(),
            crashes: 0,
            last_crash: None,
        };
        let (state, watched) = watch::channel(first);
        let (sender, commands) = mpsc::channel(8);
        let supervisor = Self { launch, process: Some(process), state, backoff: Backoff::default(), restart_at: None };
        tokio::spawn(supervisor.run(commands));
        (sender, watched)
    }

    async fn run(mut self, mut commands: mpsc::Receiver<SupervisorCommand>) {
        loop {
            tokio::select! {
                exit = wait_exit(self.process.as_deref()) => self.crashed(exit),
                () = sleep_until(self.restart_at) => drop(self.restart().await),
                command = commands.recv() => match command {
                    Some(command) => self.execute(command).await,
                    None => return,
                },
            }
        }
    }

    // The command is executed even if its sender no longer waits for the answer.
    async fn execute(&mut self, command: SupervisorCommand) {
        match command {
            SupervisorCommand::Kill(done) => {
                if let Some(process) = self.process.take() {
                    process.kill();
                    process.wait_exit().await;
                }
                self.set_stopped(PartState::Killed);
                let _ = done.send(());
            }
            SupervisorCommand::Restart(timeout, done) => {
                self.end(timeout).await;
                let _ = done.send(self.restart().await);
            }
            SupervisorCommand::Pause(done) => {
                if let Some(process) = &self.process {
                    process.pause();
                    self.state.send_modify(|supervised| supervised.state = PartState::Paused);
                }
                let _ = done.send(());
            }
            SupervisorCommand::Resume(done) => {
                if let Some(process) = &self.process {
                    process.resume();
                    self.state.send_modify(|supervised| supervised.state = PartState::Running);
                }
                let _ = done.send(());
            }
            SupervisorCommand::Stop(timeout, done) => {
                self.end(timeout).await;
                self.set_stopped(PartState::Stopped);
                let _ = done.send(());
            }
        }
    }

    async fn end(&mut self, timeout: Duration) {
        if let Some(process) = self.process.take() {
            process.stop(timeout).await;
        }
    }

    fn set_stopped(&mut self, state: PartState) {
        self.restart_at = None;
        self.state.send_modify(|supervised| {
            (supervised.state, supervised.pid, supervised.since) = (state, None, Instant::now())
        });
    }

    /// Starts the next process. If that fails, another attempt is scheduled.
    async fn restart(&mut self) -> Result<(), PartError> {
        self.set_stopped(PartState::RestartPending);
        let process = (self.launch)().await.inspect_err(|error| {
            tracing::warn!(%error, "restart failed");
            self.schedule_restart(Duration::ZERO, error.to_string());
        })?;
        let pid = Some(process.pid());
        self.state.send_modify(|supervised| {
            (supervised.state, supervised.pid, supervised.since) = (PartState::Running, pid, Instant::now())
        });
        self.process = Some(process);
        Ok(())
    }

    fn crashed(&mut self, exit: ExitStatus) {
        let Some(process) = self.process.take() else { return };
        let run_time = process.age();
        tracing::warn!(name = process.name(), %exit, ?run_time, "process exited unexpectedly, restarting");
        self.schedule_restart(run_time, exit.to_string());
    }

    fn schedule_restart(&mut self, run_time: Duration, reason: String) {
        let delay = self.backoff.next_delay(run_time);
        self.set_stopped(PartState::RestartPending);
        self.restart_at = Some(time::Instant::now() + delay);
        self.state.send_modify(|supervised| {
            supervised.crashes += 1;
            supervised.last_crash = Some(reason);
        });
    }
}

async fn wait_exit(process: Option<&Process>) -> ExitStatus {
    match process {
        Some(process) => process.wait_exit().await,
        None => std::future::pending().await,
    }
}

async fn sleep_until(at: Option<time::Instant>) {
    match at {
        Some(at) => time::sleep_until(at).await,
        None => std::future::pending().await,
    }
}

/// Restart delays that double from 0.2 s to 10 s as long as the process exits early.
#[derive(Debug, Default)]
struct Backoff {
    short_runs: u32,
}

impl Backoff {
    /// Returns the restart delay after a run of this length.
    fn next_delay(&mut self, run: Duration) -> Duration {
        if run >= MIN_HEALTHY_RUN {
            self.short_runs = 0;
        }
        let delay = MIN_DELAY.saturating_mul(2u32.saturating_pow(self.short_runs)).min(MAX_DELAY);
        self.short_runs = self.short_runs.saturating_add(1);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::process::{Cleanup, Signal};

    struct TestSupervisor {
        commands: mpsc::Sender<SupervisorCommand>,
        state: watch::Receiver<SupervisedState>,
        _reaper: Arc<Reaper>,
        _folder: tempfile::TempDir,
    }

    impl TestSupervisor {
        fn start(script: &str) -> Self {
            let folder = tempfile::tempdir().unwrap();
            let reaper = Arc::new(Reaper::start(Cleanup::default()).unwrap());
            let mut spec = ProcessSpec::new("test", "/bin/sh", folder.path().join("log"));
            spec.args = vec!["-c".to_owned(), script.to_owned()];
            let process = Process::spawn(spec.clone(), &reaper).unwrap();
            let (commands, state) = ProcessSupervisor::start(Arc::new(process), launch_from_spec(spec, &reaper));
            Self { commands, state, _reaper: reaper, _folder: folder }
        }

        async fn execute<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> SupervisorCommand) -> T {
            let (done, answer) = oneshot::channel();
            self.commands.send(command(done)).await.unwrap();
            answer.await.unwrap()
        }

        async fn wait_for(&self, condition: impl FnMut(&SupervisedState) -> bool) -> SupervisedState {
            let mut state = self.state.clone();
            time::timeout(Duration::from_secs(30), state.wait_for(condition)).await.unwrap().unwrap().clone()
        }
    }

    #[tokio::test]
    async fn unexpected_exits_are_counted_and_followed_by_a_restart() {
        let supervisor = TestSupervisor::start("exit 3");
        let state = supervisor.wait_for(|state| state.crashes >= 2).await;
        assert_eq!(state.last_crash.as_deref(), Some("exit status: 3"));
    }

    #[tokio::test]
    async fn killed_process_stays_down_until_restarted() {
        let supervisor = TestSupervisor::start("exec sleep 60");
        let first = supervisor.state.borrow().pid;
        supervisor.execute(SupervisorCommand::Kill).await;
        let killed = supervisor.state.borrow().clone();
        assert_eq!((killed.state, killed.pid, killed.crashes), (PartState::Killed, None, 0));
        supervisor.execute(|done| SupervisorCommand::Restart(Duration::from_secs(5), done)).await.unwrap();
        let restarted = supervisor.state.borrow().clone();
        assert_eq!((restarted.state, restarted.crashes), (PartState::Running, 0));
        assert!(restarted.pid.is_some() && restarted.pid != first);
    }

    #[tokio::test]
    async fn external_signal_counts_as_crash_even_while_paused() {
        let supervisor = TestSupervisor::start("exec sleep 60");
        supervisor.execute(SupervisorCommand::Pause).await;
        assert_eq!(supervisor.state.borrow().state, PartState::Paused);
        let pid = supervisor.state.borrow().pid.unwrap();
        nix::sys::signal::kill(nix::unistd::Pid::from_raw(pid as i32), Signal::SIGKILL).unwrap();
        let state = supervisor.wait_for(|state| state.crashes == 1 && state.state == PartState::Running).await;
        assert_ne!(state.pid, Some(pid));
    }

    #[tokio::test]
    async fn stop_is_graceful() {
        let supervisor = TestSupervisor::start("trap 'exit 0' TERM; sleep 60 & wait");
        supervisor.execute(|done| SupervisorCommand::Stop(Duration::from_secs(30), done)).await;
        assert_eq!(supervisor.state.borrow().state, PartState::Stopped);
    }

    #[test]
    fn delays_double_until_a_run_was_long_enough() {
        let mut backoff = Backoff::default();
        let delays: Vec<_> = (0..8).map(|_| backoff.next_delay(Duration::ZERO).as_millis()).collect();
        assert_eq!(delays, [200, 400, 800, 1_600, 3_200, 6_400, 10_000, 10_000]);
        assert_eq!(backoff.next_delay(MIN_HEALTHY_RUN), MIN_DELAY);
        assert_eq!(backoff.next_delay(Duration::ZERO), MIN_DELAY * 2);
    }
}
