//! The command line.

use std::{path::PathBuf, process::ExitCode};

use clap::{Parser, Subcommand};
use clap_complete::Shell;

use crate::{
    CommandError,
    commands::{
        audit::AuditCommand,
        cluster::ClusterCommand,
        consistency::ConsistencyCommand,
        demo::DemoCommand,
        load::LoadCommand,
        locks::LocksCommand,
        logs::LogsCommand,
        order::OrderCommand,
        part::{PartCommand, ScaleCommand},
        replica::ReplicaCommand,
        reset::ResetCommand,
        seed::SeedCommand,
        settings::SettingsCommand,
        simulate::SimulateCommand,
        status::StatusCommand,
        up,
        with_test_servers::WithTestServersCommand,
    },
    completion, detached,
    start_options::StartOptions,
    undo,
};

/// Run, load-test and audit the Plumbline shop
#[derive(Debug, Parser)]
#[command(
    name = "plumbline",
    version,
    arg_required_else_help = true,
    after_help = "Examples:
  ./plumbline demo                              start the shop, replay a month of real orders, audit
  ./plumbline up -d && ./plumbline status
  ./plumbline order 85123A=6                    place an order and show its timeline
  ./plumbline kill inventory#1                  kill an instance
  ./plumbline load synthetic --rate 2000        send 2,000 orders per second
  ./plumbline audit                             check all orders
  ./plumbline settings list                     list the live settings
  ./plumbline down"
)]
pub(crate) struct Cli {
    /// Data folder [default: /var/lib/plumbline for root, otherwise ~/.local/state/plumbline]
    #[arg(long, global = true, value_name = "DIR", env = "PLUMBLINE_DATA_DIR")]
    data_dir: Option<PathBuf>,

    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Demo(DemoCommand),
    Up(up::UpCommand),
    /// Stop the shop and keep its data
    Down,
    Reset(ResetCommand),
    Status(StatusCommand),
    Logs(LogsCommand),
    /// Restart a part gracefully and wait until it is ready
    Restart(PartCommand),
    /// Kill a part (SIGKILL); it stays down until `restart`
    Kill(PartCommand),
    Scale(ScaleCommand),
    #[command(subcommand)]
    Replica(ReplicaCommand),
    Seed(SeedCommand),
    Order(OrderCommand),
    #[command(subcommand)]
    Load(LoadCommand),
    Audit(AuditCommand),
    #[command(subcommand)]
    Consistency(ConsistencyCommand),
    Cluster(ClusterCommand),
    #[command(subcommand)]
    Settings(SettingsCommand),
    #[command(subcommand)]
    Locks(LocksCommand),
    Simulate(SimulateCommand),
    /// Run all tests; arguments are passed to `cargo test --workspace`
    Test {
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        arguments: Vec<String>,
    },
    /// Print shell completions; load them with `source <(plumbline completions bash)`
    Completions {
        shell: Shell,
    },
    /// Run the supervisor for `up --detach`
    #[command(name = detached::COMMAND, hide = true)]
    Supervise(StartOptions),
    /// Run a command with test servers for `./plumbline test`
    #[command(hide = true)]
    WithTestServers(WithTestServersCommand),
}

impl Command {
    /// Returns whether the result depends on the shop's settings, parts or stock. Commands that stop or repair a shop
    /// must not wait for it.
    fn uses_the_shop(&self) -> bool {
        use Command::{Audit, Consistency, Demo, Load, Locks, Order, Replica, Seed, Settings, Status};
        matches!(
            self,
            Audit(_)
                | Consistency(_)
                | Demo(_)
                | Load(_)
                | Locks(_)
                | Order(_)
                | Replica(_)
                | Seed(_)
                | Settings(_)
                | Status(_)
        )
    }
}

impl Cli {
    /// Runs the command. The exit code is 1 if a check failed.
    pub(crate) async fn run(self) -> Result<ExitCode, CommandError> {
        let data_dir = self.data_dir.unwrap_or_else(local::data_folder::data_dir);
        let data_dir = std::path::absolute(data_dir)?;
        if self.command.uses_the_shop() {
            undo::recover(&data_dir).await;
        }
        match self.command {
            Command::Demo(demo) => return demo.run(&data_dir).await,
            Command::Audit(audit) => return audit.run(&data_dir).await,
            Command::Cluster(cluster) => return cluster.run(&data_dir).await,
            Command::Simulate(simulate) => return simulate.run(),
            Command::Consistency(consistency) => return consistency.run(&data_dir).await,
            Command::Load(load) => return load.run(&data_dir).await,
            Command::Up(up) => up.run(&data_dir).await?,
            Command::Down => up::down(&data_dir).await?,
            Command::Reset(reset) => reset.run(&data_dir).await?,
            Command::Status(status) => status.run(&data_dir).await?,
            Command::Logs(logs) => logs.run(&data_dir).await?,
            Command::Restart(part) => part.restart(&data_dir).await?,
            Command::Kill(part) => part.kill(&data_dir).await?,
            Command::Scale(scale) => scale.run(&data_dir).await?,
            Command::Replica(replica) => replica.run(&data_dir).await?,
            Command::Seed(seed) => seed.run(&data_dir).await?,
            Command::Order(order) => order.run(&data_dir).await?,
            Command::Locks(locks) => locks.run(&data_dir).await?,
            Command::Settings(settings) => settings.run(&data_dir).await?,
            Command::Test { .. } => return Err(CommandError::TestsNeedTheScript),
            Command::Completions { shell } => completion::print_script(shell)?,
            Command::WithTestServers(command) => return command.run().await,
            Command::Supervise(options) => detached::supervise(&data_dir, &options).await?,
        }
        Ok(ExitCode::SUCCESS)
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn command_line_is_valid() {
        Cli::command().debug_assert();
    }
}
