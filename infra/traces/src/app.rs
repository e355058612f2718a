//! The trace store as a process: its command line, startup and shutdown.

use std::{
    io::{self, IsTerminal as _},
    net::SocketAddr,
    process::ExitCode,
    sync::Arc,
    time::Duration,
};

use serde::Serialize;
use tokio::{
    net::TcpListener,
    signal::unix::{Signal, SignalKind, signal},
    sync::watch,
    task::JoinSet,
};
use tracing_subscriber::EnvFilter;

use crate::{
    config::{Command, Config},
    cors::Cors,
    http::HttpServer,
    journal::{Journal, JournalError},
    otlp::{Grpc, Http, Receiver},
    protobuf::SpanBatch,
    query_endpoint::QueryEndpoint,
    store::Store,
};

/// Maximum time to finish requests in flight at shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the trace store as this process.
pub fn main() -> ExitCode {
    match Command::read(std::env::args().skip(1), |name| std::env::var(name).ok()) {
        Ok(Command::Print(text)) => {
            print!("{text}");
            ExitCode::SUCCESS
        }
        Ok(Command::Serve(config)) => serve(*config),
        Err(error) => {
            eprintln!("{error}");
            ExitCode::from(2)
        }
    }
}

fn serve(config: Config) -> ExitCode {
    // Standard output is reserved for the line with the addresses.
    let is_terminal = std::io::stderr().is_terminal();
    let log = tracing_subscriber::fmt().with_env_filter(EnvFilter::new(&config.log));
    log.with_writer(std::io::stderr).with_ansi(is_terminal).init();
    let runtime = match tokio::runtime::Runtime::new() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!(%error, "failed to start the async runtime");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(run(config)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!(%error, "trace store failed");
            ExitCode::FAILURE
        }
    }
}

/// An error that prevents the trace store from running.
#[derive(Debug, thiserror::Error)]
pub enum AppError {
    /// An address is not available.
    #[error("cannot listen on {address} (--{flag}): {source}")]
    Listen {
        /// Flag that sets the address.
        flag: &'static str,
        /// Address.
        address: SocketAddr,
        /// Error of the operating system.
        source: io::Error,
    },
    /// The journal cannot be used.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// Signal handlers cannot be installed.
    #[error("cannot handle signals: {0}")]
    Signals(#[source] io::Error),
}

/// The bound addresses, printed as one line of JSON at startup.
#[derive(Clone, Copy, Debug, Serialize)]
struct ListenAddresses {
    otlp_grpc: SocketAddr,
    otlp_http: SocketAddr,
    query: SocketAddr,
}

/// Runs the trace store until SIGTERM or SIGINT.
///
/// # Errors
/// Returns an error if an address or the journal cannot be used.
pub async fn run(config: Config) -> Result<(), AppError> {
    let mut signals = Signals::new().map_err(AppError::Signals)?;
    let otlp_grpc = bind("otlp-grpc", config.otlp_grpc).await?;
    let otlp_http = bind("otlp-http", config.otlp_http).await?;
    let query = bind("query", config.query).await?;
    let writers = std::thread::available_parallelism().map_or(1, usize::from);
    let store = Arc::new(Store::new(config.memory, writers));
    let journal = open_journal(&config, &store)?;
    let receiver = Arc::new(Receiver::new(Arc::clone(&store), journal, config.bounds, config.backlog));

    let addresses = ListenAddresses { otlp_grpc: otlp_grpc.1, otlp_http: otlp_http.1, query: query.1 };
    let (stop, stopping) = watch::channel(false);
    let mut servers = JoinSet::new();
    let server = |listener| HttpServer::new(listener, config.connections);
    servers.spawn(server(otlp_grpc.0).serve(Grpc(Arc::clone(&receiver)), stopping.clone()));
    servers.spawn(server(otlp_http.0).serve(
        Cors { origins: config.allowed_origins.clone(), handler: Http(Arc::clone(&receiver)) },
        stopping.clone(),
    ));
    servers.spawn(server(query.0).serve(
        Cors { origins: config.allowed_origins.clone(), handler: QueryEndpoint::new(receiver, store) },
        stopping,
    ));
    println!("{}", serde_json::to_string(&addresses).unwrap_or_default());
    tracing::info!(?addresses, memory = config.memory, "accepting traces");

    let signal = signals.next().await;
    tracing::info!(signal, "shutting down");
    stop.send_replace(true);
    let drained = async { while servers.join_next().await.is_some() {} };
    if tokio::time::timeout(DRAIN_TIMEOUT, drained).await.is_err() {
        tracing::info!("shutdown timed out, closing the remaining connections");
    }
    Ok(())
}

async fn bind(flag: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), AppError> {
    let failed = |source| AppError::Listen { flag, address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    let address = listener.local_addr().map_err(failed)?;
    Ok((listener, address))
}

/// Opens the journal, if one is configured, and replays it into the store.
fn open_journal(config: &Config, store: &Store) -> Result<Option<Journal>, AppError> {
    let Some(path) = &config.file else { return Ok(None) };
    let (journal, replayed) = Journal::open(path, config.file_size, |request| {
        // The request was valid when it was written, but the limits may have become stricter.
        if let Ok(batch) = SpanBatch::read(request, &config.bounds.limits) {
            store.add(&batch);
        }
    })?;
    let stats = store.state();
    tracing::info!(
        requests = replayed.requests,
        torn_bytes = replayed.torn_bytes,
        spans = stats.spans,
        "journal replayed"
    );
    Ok(Some(journal))
}

/// Signals that stop the program.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn new() -> io::Result<Self> {
        Ok(Self { terminate: signal(SignalKind::terminate())?, interrupt: signal(SignalKind::interrupt())? })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.terminate.recv() => "terminated",
            _ = self.interrupt.recv() => "interrupt",
        }
    }
}
