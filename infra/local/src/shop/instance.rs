//! A supervised process.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use tokio::{
    sync::{mpsc, oneshot, watch},
    time,
};

use super::{
    error::{NotReady, PartError},
    part::{Part, PartState, PartStatus},
    supervisor::{Launch, ProcessSupervisor, SupervisedState, SupervisorCommand, launch_from_spec},
};
use crate::{
    ports::ReservedPort,
    process::{Process, ProcessSpec, Reaper, SpawnError, tail},
    readiness::{self, Readiness},
    servers::{self, Server, ServerError, Servers},
};

const POLL_INTERVAL: Duration = Duration::from_millis(15);
/// Includes database migrations, loading the catalogue and joining the consumer group.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Slightly longer than the drain timeout of the services.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Number of log lines in an error.
const LOG_LINES: usize = 8;

/// A supervised process: a server, a service instance, a coordinator or the trace store.
#[derive(Debug)]
pub(super) struct Instance {
    /// Always a single instance.
    pub(super) part: Part,
    pub(super) address: SocketAddr,
    /// The path that answers 200 if the instance is ready. `None` for a server, whose start ends when it is ready.
    readiness_path: Option<&'static str>,
    stop_timeout: Duration,
    /// Reserves the ports while no process listens on them.
    _ports: Vec<ReservedPort>,
    log: PathBuf,
    commands: mpsc::Sender<SupervisorCommand>,
    state: watch::Receiver<SupervisedState>,
}

/// Name, address, readiness path and ports of an instance.
#[derive(Debug)]
pub(super) struct InstanceConfig {
    pub(super) part: Part,
    /// One of the ports.
    pub(super) address: SocketAddr,
    /// The path that answers 200 if the instance is ready.
    pub(super) readiness_path: &'static str,
    /// All reserved ports.
    pub(super) ports: Vec<ReservedPort>,
}

impl Instance {
    /// Starts an instance. Restarts use the second specification.
    pub(super) fn start(
        config: InstanceConfig,
        (first_spec, restart_spec): (ProcessSpec, ProcessSpec),
        reaper: &Arc<Reaper>,
    ) -> Result<Self, SpawnError> {
        let InstanceConfig { part, address, readiness_path, ports } = config;
        let log = first_spec.log.clone();
        let process = Process::spawn(first_spec, reaper)?;
        let (commands, state) = ProcessSupervisor::start(Arc::new(process), launch_from_spec(restart_spec, reaper));
        Ok(Self {
            part,
            address,
            readiness_path: Some(readiness_path),
            stop_timeout: DRAIN_TIMEOUT,
            _ports: ports,
            log,
            commands,
            state,
        })
    }

    /// Starts to supervise a running server.
    pub(super) fn of_server(servers: &Arc<Servers>, server: Server) -> Result<Self, ServerError> {
        // Weak, so that the servers end as soon as the shop is dropped.
        let weak = Arc::downgrade(servers);
        let launch: Launch = Box::new(move || {
            let servers = weak.upgrade();
            Box::pin(async move {
                let servers = servers.ok_or(ServerError::NotStarted(server))?;
                servers.restart(server).await?;
                Ok(servers.process(server)?)
            })
        });
        let (commands, state) = ProcessSupervisor::start(servers.process(server)?, launch);
        Ok(Self {
            part: Part::Server(server),
            address: servers.address(server),
            readiness_path: None,
            stop_timeout: servers::STOP_TIMEOUT,
            _ports: Vec::new(),
            log: servers.log(server),
            commands,
            state,
        })
    }

    async fn check_readiness(&self) -> Readiness {
        match self.readiness_path {
            Some(path) => readiness::check(self.address, path).await,
            None => Readiness::Ready,
        }
    }

    /// Returns whether the instance has a process, running or paused.
    pub(super) fn has_process(&self) -> bool {
        self.state.borrow().pid.is_some()
    }

    /// Waits until the instance is ready, and returns the time since its process started.
    pub(super) async fn ready(&self) -> Result<Duration, NotReady> {
        let (started_at, crashes) = (Instant::now(), self.state.borrow().crashes);
        loop {
            let readiness = self.check_readiness().await;
            let supervised = self.state.borrow().clone();
            if supervised.crashes > crashes || supervised.pid.is_none() {
                return Err(self.exited(&supervised));
            }
            match readiness {
                Readiness::Ready => return Ok(supervised.since.elapsed()),
                Readiness::NotReady(reason) | Readiness::Unreachable(reason)
                    if started_at.elapsed() > READY_TIMEOUT =>
                {
                    return Err(self.too_late(reason));
                }
                Readiness::NotReady(_) | Readiness::Unreachable(_) => time::sleep(POLL_INTERVAL).await,
            }
        }
    }

    fn exited(&self, supervised: &SupervisedState) -> NotReady {
        let exit = supervised.last_crash.clone().unwrap_or_else(|| supervised.state.to_string());
        NotReady::Ended { part: self.part, exit, log: self.log.clone(), last: tail(&self.log, LOG_LINES) }
    }

    fn too_late(&self, reason: String) -> NotReady {
        NotReady::TooLate { part: self.part, timeout: READY_TIMEOUT, reason, log: self.log.clone() }
    }

    /// Returns the current status, with a new readiness check.
    pub(super) async fn status(&self) -> PartStatus {
        let supervised = self.state.borrow().clone();
        let (state, detail) = match supervised.state {
            PartState::Running => match self.check_readiness().await {
                Readiness::Ready => (PartState::Ready, String::new()),
                Readiness::NotReady(reason) | Readiness::Unreachable(reason) => (PartState::Running, reason),
            },
            state => (state, String::new()),
        };
        let detail = if detail.is_empty() { supervised.last_crash.unwrap_or_default() } else { detail };
        PartStatus {
            part: self.part,
            state,
            detail,
            address: self.address,
            pid: supervised.pid,
            since: supervised.since.elapsed(),
            crashes: supervised.crashes,
            log: self.log.clone(),
        }
    }

    /// Returns how often the process exited unexpectedly.
    pub(super) fn crashes(&self) -> u32 {
        self.state.borrow().crashes
    }

    pub(super) async fn kill(&self) {
        self.execute(SupervisorCommand::Kill).await;
    }

    pub(super) async fn pause(&self) {
        self.execute(SupervisorCommand::Pause).await;
    }

    pub(super) async fn resume(&self) {
        self.execute(SupervisorCommand::Resume).await;
    }

    pub(super) async fn stop(&self) {
        self.execute(|done| SupervisorCommand::Stop(self.stop_timeout, done)).await;
    }

    /// Stops the process gracefully if it is running, and starts a new one, which may not be ready yet.
    pub(super) async fn restart(&self) -> Result<(), PartError> {
        self.execute(|done| SupervisorCommand::Restart(self.stop_timeout, done)).await
    }

    async fn execute<T>(&self, command: impl FnOnce(oneshot::Sender<T>) -> SupervisorCommand) -> T {
        let (done, answer) = oneshot::channel();
        let sent = self.commands.send(command(done)).await;
        sent.expect("the supervisor runs as long as there is a sender");
        answer.await.expect("the supervisor answers every command")
    }
}
