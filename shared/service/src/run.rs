//! Runs a service as a process, from configuration to shutdown.

use std::{collections::HashMap, error::Error, process::ExitCode, time::Duration};

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use telemetry::{TelemetryConfig, baggage};
use tokio::signal::unix::{SignalKind, signal};
use tokio_util::sync::CancellationToken;

use crate::env::{EnvReader, Variable};

/// Time limit for exporting the last telemetry at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(3);

/// Enough open files for the largest load run. Each connection needs one.
const OPEN_FILES: u64 = 65_536;
/// Below this limit, a thousand connections leave no file for the database.
const MIN_OPEN_FILES: u64 = 2_048;

/// A service that runs as a process.
pub trait Application {
    /// Value of `service.name`. The executable is named `plumbline-` and this name.
    const NAME: &'static str;
    /// Short description for `--help`.
    const DESCRIPTION: &'static str;
    /// Configuration of the service.
    type Config;
    /// The running service.
    type App;

    /// Reads the configuration. Returns `None` if a required variable is missing or invalid.
    fn configure(env: &mut EnvReader) -> Option<Self::Config>;

    /// Returns the instance name, for telemetry.
    fn instance_id(config: &Self::Config) -> String;

    /// Starts the service. Cancelled if a shutdown signal arrives first.
    ///
    /// # Errors
    /// Returns an error if the service cannot start.
    fn build(config: Self::Config) -> impl Future<Output = Result<Self::App, Box<dyn Error>>>;

    /// Shuts the service down gracefully.
    fn stop(app: Self::App) -> impl Future<Output = ()>;
}

/// Runs a service as a process: handles `--help` and `--version`, reads the configuration, initializes telemetry, and
/// shuts down gracefully at SIGTERM or SIGINT.
///
/// Exits with code 2 if the configuration is invalid, and with 1 if the service fails.
pub fn run<A: Application>() -> ExitCode {
    match std::env::args().nth(1).as_deref() {
        None => {}
        Some("--help" | "-h") => {
            print!("{}", help::<A>());
            return ExitCode::SUCCESS;
        }
        Some("--version" | "-V") => {
            println!("plumbline-{} {}", A::NAME, env!("CARGO_PKG_VERSION"));
            return ExitCode::SUCCESS;
        }
        Some(other) => {
            eprintln!(
                "plumbline-{}: unknown argument {other:?}; configure with environment variables, see --help",
                A::NAME
            );
            return ExitCode::from(2);
        }
    }
    let mut env = EnvReader::from_env();
    let config = configure::<A>(&mut env);
    let (config, telemetry) = match env.finish(config) {
        Ok(configured) => configured,
        Err(errors) => {
            eprintln!("plumbline-{}: invalid configuration:\n{errors}\n(--help lists all variables)", A::NAME);
            return ExitCode::from(2);
        }
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return exit_with_error::<A>(&error),
    };
    match runtime.block_on(run_until_signal::<A>(config, telemetry)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => exit_with_error::<A>(&*error),
    }
}

/// Raises the soft limit of open files, usually 1,024, as far as needed and allowed. Returns the limit if it is known.
pub fn raise_open_file_limit() -> Option<u64> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let wanted = OPEN_FILES.clamp(soft, hard);
    Some(setrlimit(Resource::RLIMIT_NOFILE, wanted, hard).map_or(soft, |()| wanted))
}

/// Reads the service's configuration and the telemetry options of all services.
fn configure<A: Application>(env: &mut EnvReader) -> Option<(A::Config, TelemetryConfig)> {
    let log_filter = env.optional("PLUMBLINE_LOG", Default::default(), "log filter, for example debug");
    let log_format = env.optional("PLUMBLINE_LOG_FORMAT", Default::default(), "log format: pretty or json");
    let config = A::configure(env)?;
    let recorded_keys = env.optional(
        "PLUMBLINE_BAGGAGE_ATTRIBUTES",
        baggage::SCENARIO.to_owned(),
        "baggage members to record as span attributes, comma-separated",
    );
    baggage::set_recorded_keys(
        recorded_keys.split(',').map(|key| key.trim().to_owned()).filter(|key| !key.is_empty()).collect(),
    );
    let instance_id = A::instance_id(&config);
    Some((config, TelemetryConfig { service_name: A::NAME, instance_id, log_filter, log_format }))
}

async fn run_until_signal<A: Application>(config: A::Config, telemetry: TelemetryConfig) -> Result<(), Box<dyn Error>> {
    let telemetry = telemetry::init(telemetry)?;
    if let Some(limit) = raise_open_file_limit().filter(|limit| *limit < MIN_OPEN_FILES) {
        tracing::warn!(limit, "few open files are allowed, which limits connections; raise the limit with ulimit -n");
    }
    let stop = CancellationToken::new();
    let (mut terminate, mut interrupt) = (signal(SignalKind::terminate())?, signal(SignalKind::interrupt())?);
    let token = stop.clone();
    tokio::spawn(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
        tracing::info!("shutting down");
        token.cancel();
    });
    let result = run_until::<A>(config, stop).await;
    tokio::task::spawn_blocking(move || telemetry.shutdown(FLUSH_TIMEOUT)).await?;
    result
}

async fn run_until<A: Application>(config: A::Config, stop: CancellationToken) -> Result<(), Box<dyn Error>> {
    let app = tokio::select! {
        app = A::build(config) => app?,
        () = stop.cancelled() => return Ok(()),
    };
    stop.cancelled().await;
    A::stop(app).await;
    Ok(())
}

fn exit_with_error<A: Application>(error: &dyn Error) -> ExitCode {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        let message = error.to_string();
        if !text.contains(&message) {
            text = format!("{text}: {message}");
        }
        cause = error.source();
    }
    eprintln!("plumbline-{}: {text}", A::NAME);
    ExitCode::FAILURE
}

fn help<A: Application>() -> String {
    let mut env = EnvReader::from_map(HashMap::new());
    let _ = configure::<A>(&mut env);
    let describe = |variable: &Variable| {
        let default = variable.default.as_ref().map(|d| format!(" [default: {d}]")).unwrap_or_default();
        format!("  {}\n        {}{default}\n", variable.name, variable.help)
    };
    let variables: String = env.variables().iter().map(describe).collect();
    format!(
        "plumbline-{}: {}\n\nTakes only --help and --version. Configure with environment variables:\n\n{variables}\n\
         Traces, metrics and logs are exported over OTLP if OTEL_EXPORTER_OTLP_ENDPOINT or a signal's own variable is \
         set. The other OTEL_ variables apply.\n",
        A::NAME,
        A::DESCRIPTION
    )
}
