//! Runs the tests for `./plumbline test` with shared servers and a coordinator.

use std::process::ExitCode;

use local::{
    coordinators::{self, CoordinatorCluster},
    servers::{Config, Servers},
    test_run,
};
use tokio::process::Command;

use crate::{CommandError, output, supervisor::ShutdownSignals};

/// Run a command while private servers for tests are up, and end with its exit code
#[derive(Debug, clap::Args)]
pub(crate) struct WithTestServersCommand {
    /// Find or build Jaeger first, which may take minutes
    #[arg(long)]
    jaeger: bool,

    /// The command and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

impl WithTestServersCommand {
    pub(crate) async fn run(&self) -> Result<ExitCode, CommandError> {
        let mut signals = ShutdownSignals::listen()?;
        if self.jaeger {
            tokio::select! {
                found = find_jaeger() => found?,
                () = signals.recv() => return Ok(ExitCode::FAILURE),
            }
        }
        let (servers, coordinators) = tokio::select! {
            started = start() => started?,
            () = signals.recv() => return Ok(ExitCode::FAILURE),
        };
        let endpoints = serde_json::to_string(servers.addresses())?;
        let (program, arguments) = self.command.split_first().expect("clap requires the command");
        let mut command = Command::new(program);
        command
            .env(test_run::SERVERS_VARIABLE, endpoints)
            .env(test_run::COORDINATORS_VARIABLE, coordinators.endpoints().join(","));
        let mut child = command.args(arguments).kill_on_drop(true).spawn()?;
        let status = tokio::select! {
            status = child.wait() => Some(status?),
            // Ctrl-C in a terminal also reaches the command. On other signals, `kill_on_drop` ends it.
            () = signals.recv() => None,
        };
        tokio::join!(servers.stop(), coordinators.stop());
        let code = status.and_then(|status| status.code()).and_then(|code| u8::try_from(code).ok());
        Ok(code.map_or(ExitCode::FAILURE, ExitCode::from))
    }
}

/// Builds Jaeger before the tests, whose timeouts are too short for that.
async fn find_jaeger() -> Result<(), CommandError> {
    let version = local::install::JAEGER_VERSION;
    // Builds even if nobody reads the output.
    let building =
        || drop(output::line(format_args!("building Jaeger {version} with Go; takes 3 minutes or more, only once")));
    local::install::find_or_build_jaeger(building).await.map_err(local::trace_store::StartError::from)?;
    Ok(())
}

/// Starts the servers that all tests share. Tests that kill coordinators start their own cluster.
async fn start() -> Result<(Servers, CoordinatorCluster), CommandError> {
    let servers =
        async { Ok::<_, CommandError>(Servers::start(Config::test(test_run::SHARED_SERVERS), |_| {}).await?) };
    let coordinators = async { Ok(CoordinatorCluster::start(coordinators::Config::test(1)).await?) };
    tokio::try_join!(servers, coordinators)
}
