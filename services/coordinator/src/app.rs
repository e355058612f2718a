//! The coordinator as a process: command line, startup, operation and shutdown.

use std::{
    io,
    os::{
        linux::net::SocketAddrExt as _,
        unix::net::{SocketAddr, UnixDatagram},
    },
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use consensus::node;
use futures::FutureExt as _;
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
    task::JoinSet,
};

use crate::{
    backup::{self, BackupError},
    bootstrap::{self, BootstrapError, RecoveredMember},
    config::{Command, Config, ConfigError},
    engine::{self, Engine, EngineConfig, EngineError, Limits, RunningEngine},
    grpc,
    http::{self, ClientListener, Endpoints, PROTOCOLS},
    logs,
    peers::{self, PeerServerConfig, PeerTls},
    tls::TlsError,
    urls::Url,
    version,
};

/// Time limit for transferring the leadership at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_millis(500);
/// Time limit for draining client connections at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(500);
/// How long a removed member keeps running, so that the client that removed it gets its response.
const REMOVAL_DELAY: Duration = Duration::from_secs(1);
/// etcd's request timeout is this plus two election timeouts.
const BASE_REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Time limit for background threads at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(100);

/// Runs the coordinator, or one of its commands, as this process.
pub fn main() -> ExitCode {
    match Command::read(std::env::args().skip(1), std::env::vars()) {
        Ok(Command::Print(text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Ok(Command::Serve(config)) => serve(*config),
        Ok(Command::Restore(config)) => print_result(backup::restore(&config)),
        Ok(Command::Status(file)) => print_result(backup::status(&file)),
        Err(error) => {
            eprintln!("{error}");
            // Like etcd, use separate exit codes for an invalid command line and for invalid values.
            ExitCode::from(if matches!(error, ConfigError::Flags(_)) { 2 } else { 1 })
        }
    }
}

fn print_result(result: Result<String, BackupError>) -> ExitCode {
    match result {
        Ok(text) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn serve(config: Config) -> ExitCode {
    if let Err(error) = logs::install(&config.log) {
        eprintln!("{error}");
        return ExitCode::FAILURE;
    }
    let runtime = match runtime() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!(%error, "failed to start the runtime");
            return ExitCode::FAILURE;
        }
    };
    let ended = runtime.block_on(run(config));
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "member failed");
            ExitCode::FAILURE
        }
    }
}

/// Creates the runtime, with `GOMAXPROCS` threads as in etcd, or one per processor by default.
fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    let configured = std::env::var("GOMAXPROCS").ok().and_then(|threads| threads.parse().ok());
    let threads = configured.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from)).max(1);
    let mut builder = match threads {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    builder.worker_threads(threads).enable_all().build()
}

/// An error from running the member.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// The member could not bootstrap.
    #[error(transparent)]
    Bootstrap(#[from] BootstrapError),
    /// The engine failed to start or stopped with an error.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// The certificates are invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// A URL can't be listened on.
    #[error("listen tcp {url}: {source}")]
    Listen {
        /// The URL.
        url: Url,
        /// The reason.
        source: io::Error,
    },
    /// Signal handlers can't be installed.
    #[error("cannot receive signals: {0}")]
    Signals(#[source] io::Error),
}

/// Runs a member until it receives a signal, is removed from the cluster, or fails.
///
/// # Errors
/// Returns an error if the member can't start or has to stop. See [`AppError`].
pub async fn run(config: Config) -> Result<(), AppError> {
    let mut signals = ShutdownSignals::new().map_err(AppError::Signals)?;
    for flag in &config.without_effect {
        tracing::warn!(flag, "flag has no effect");
    }
    let tls = peer_tls(&config)?;
    let peers = bind(&config.listen_peer_urls).await?;
    let clients = bind(&config.listen_client_urls).await?;
    let monitoring = bind(&config.listen_metrics_urls).await?;
    let member = bootstrap::prepare(&config, tls.as_ref()).await?;
    let mut running = start(&config, member, tls.clone())?;
    let engine = running.engine().clone();
    let mut servers = JoinSet::new();
    for (url, listener) in peers {
        let (data, version) = (config.data_dir.clone(), version::json().into());
        let tls = tls.clone().filter(|_| url.secure);
        let server_config = PeerServerConfig { engine: engine.clone(), data, tls, version };
        servers.spawn(peers::serve(listener, server_config));
    }
    serve_http(&config, &engine, monitoring, &mut servers)?;
    servers.spawn(serve_clients(config.clone(), engine.clone(), clients)?);
    if let Some(urls) = config.pinned_peers().remove(&config.name) {
        servers.spawn(engine::publish_peer_urls(engine.clone(), urls));
    }
    if let Some(retention) = config.auto_compaction {
        servers.spawn(engine::compact_automatically(engine.clone(), retention));
    }
    tokio::select! {
        ended = running.ended() => return Ok(ended?),
        signal = signals.recv() => {
            tracing::info!(signal, "received signal; shutting down");
            if let Err(error) = engine.resign(TRANSFER_TIMEOUT).await {
                tracing::warn!(%error, "leadership transfer failed");
            }
        }
        () = engine.removed() => {
            tracing::warn!("the local member has been permanently removed from the cluster; the data-dir used by this member must be removed so that this host can be given a new one");
            tokio::time::sleep(REMOVAL_DELAY).await;
        }
    }
    engine.begin_stop();
    let drained = async { while servers.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::info!("closing remaining connections");
    }
    servers.abort_all();
    running.stop().await?;
    tracing::info!("closed etcd server");
    Ok(())
}

fn start(config: &Config, member: RecoveredMember, tls: Option<PeerTls>) -> Result<RunningEngine, AppError> {
    let RecoveredMember { identity, boot, recovered, log } = member;
    tracing::info!(
        name = identity.name,
        "data-dir" = %config.data_dir.display(),
        "local-member-id" = %format_args!("{:x}", identity.member_id),
        "cluster-id" = %format_args!("{:x}", identity.cluster_id),
        "etcd-version" = version::ETCD,
        "starting coordinator (etcd v3 API)"
    );
    let heartbeat_ticks = heartbeat_ticks(config.heartbeat_interval);
    let tick = config.heartbeat_interval / heartbeat_ticks;
    let ticks = config.election_timeout.as_nanos() / tick.as_nanos();
    let node = node::Config {
        id: identity.member_id,
        cluster_id: identity.cluster_id,
        boot,
        election_ticks: usize::try_from(ticks).unwrap_or(usize::MAX),
        heartbeat_ticks: heartbeat_ticks as usize,
        snapshot_entries: config.snapshot_count,
        snapshot_bytes: 64 << 20,
        catch_up_entries: config.snapshot_catchup_entries,
        tail_bytes: 4 << 20,
        message_bytes: 512 << 10,
        batch_bytes: 1 << 20,
        seed: rand::random(),
    };
    let limits = Limits {
        max_request_bytes: config.max_request_bytes,
        max_txn_ops: config.max_txn_ops,
        max_learners: config.max_learners,
        quota_bytes: config.quota_backend_bytes,
        request_timeout: BASE_REQUEST_TIMEOUT + 2 * config.election_timeout,
        election_timeout: config.election_timeout,
        strict_reconfiguration: config.strict_reconfig_check,
    };
    let data = config.data_dir.clone();
    Ok(Engine::start(EngineConfig {
        identity,
        limits,
        config: node,
        tick,
        recovered,
        log,
        data,
        tls,
        pinned_peers: config.pinned_peers(),
    })?)
}

/// Returns the number of ticks per heartbeat: ten, or fewer if a tick would be shorter than 10 ms. More ticks make
/// simultaneous elections rarer, but every tick wakes an idle member.
fn heartbeat_ticks(heartbeat: Duration) -> u32 {
    (heartbeat.as_millis() / 10).clamp(1, 10) as u32
}

/// Serves clients once this member has published its client URLs, which requires a leader and an up-to-date store.
fn serve_clients(
    config: Config,
    engine: Engine,
    listeners: Vec<(Url, TcpListener)>,
) -> Result<impl Future<Output = ()> + Send + 'static, AppError> {
    let urls = config.advertise_client_urls.iter().map(|url| url.as_str().to_owned()).collect();
    let mut serving = JoinSet::new();
    let tls = config.client_tls.server(&PROTOCOLS)?;
    Ok(async move {
        if !engine::publish(&engine, urls).await {
            return;
        }
        // A lease must outlive an election: one and a half election timeouts, in whole seconds.
        let min_lease_ttl = (3 * config.election_timeout).div_f64(2.0).as_secs_f64().ceil() as i64;
        let options = grpc::Options { min_lease_ttl, watch_progress_interval: config.watch_progress_interval };
        tracing::info!("ready to serve client requests");
        if let Err(error) = notify_systemd() {
            tracing::warn!(%error, "failed to notify systemd");
        }
        let grpc = grpc::routes(engine.clone(), options);
        for (url, listener) in listeners {
            if url.secure {
                tracing::info!(address = %url, "serving client traffic securely");
            } else {
                tracing::warn!(
                    address = %url,
                    "serving client traffic insecurely; this is strongly discouraged!"
                );
            }
            let listener = ClientListener::new(listener, tls.clone().filter(|_| url.secure));
            let endpoints = Arc::new(Endpoints::new(engine.clone(), config.enable_grpc_gateway));
            serving.spawn(listener.serve(Some(grpc.clone()), endpoints, engine.stopping().shared()));
        }
        while serving.join_next().await.is_some() {}
    })
}

/// Reports readiness to a systemd unit of `Type=notify`, see sd_notify(3).
fn notify_systemd() -> io::Result<()> {
    let Ok(socket) = std::env::var("NOTIFY_SOCKET") else { return Ok(()) };
    let address =
        socket.strip_prefix('@').map_or_else(|| SocketAddr::from_pathname(&socket), SocketAddr::from_abstract_name)?;
    UnixDatagram::unbound()?.send_to_addr(b"READY=1", &address).map(drop)
}

fn serve_http(
    config: &Config,
    engine: &Engine,
    listeners: Vec<(Url, TcpListener)>,
    servers: &mut JoinSet<()>,
) -> Result<(), AppError> {
    let tls = config.client_tls.server(&PROTOCOLS)?;
    for (url, listener) in listeners {
        let listener = ClientListener::new(listener, tls.clone().filter(|_| url.secure));
        let endpoints = Arc::new(Endpoints::new(engine.clone(), false));
        servers.spawn(listener.serve(None, endpoints, engine.stopping().shared()));
    }
    Ok(())
}

fn peer_tls(config: &Config) -> Result<Option<PeerTls>, AppError> {
    let server = config.peer_tls.server(&[])?;
    Ok(config.peer_tls.client()?.map(|client| PeerTls::new(client, server)))
}

async fn bind(urls: &[Url]) -> Result<Vec<(Url, TcpListener)>, AppError> {
    let mut listeners = Vec::new();
    for url in urls {
        let listener = http::bind(url).await.map_err(|source| AppError::Listen { url: url.clone(), source })?;
        listeners.push((url.clone(), listener));
    }
    Ok(listeners)
}

/// The signals that shut the member down.
struct ShutdownSignals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
    /// Caught so that a write beyond the file size limit (`ulimit -f`) returns an error, like a full disk. The signal
    /// would otherwise kill the process.
    _file_size: tokio::signal::unix::Signal,
}

/// The signal's number on Linux, on all supported processors.
const SIGXFSZ: i32 = 25;

impl ShutdownSignals {
    fn new() -> io::Result<Self> {
        Ok(Self {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            _file_size: signal(SignalKind::from_raw(SIGXFSZ))?,
        })
    }

    async fn recv(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "terminated",
            _ = self.interrupt.recv() => "interrupt",
        }
    }
}
