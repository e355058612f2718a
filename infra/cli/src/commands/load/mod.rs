//! `./plumbline load`.

pub(crate) mod browse;
pub(crate) mod flash_sale;
pub(crate) mod replay;
pub(crate) mod stampede;
pub(crate) mod synthetic;

use std::{path::Path, process::ExitCode, str::FromStr, time::Duration};

use clap::Subcommand;
use coordination::{Cluster, Name, barrier::Barrier};
use driver::{
    RunConfig, StartGate, StartGateError, acknowledgement_log,
    summary::{Phase, RunProgress, Summary},
};
use indicatif::ProgressBar;

use crate::{
    CommandError, data_folder, interrupt, output,
    shop_options::{CoordinatorOptions, ShopOptions},
};

const CONNECTIONS: usize = 256;
/// Open files besides the connections of the load, including those of background orders.
const OTHER_FILES: u64 = 128;
const MAX_IN_FLIGHT: usize = 10_000;
const SETTLE_SECONDS: u64 = 60;

const BARRIER_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Always the same, because each name can be used once.
const BARRIER_GENERATION: u64 = 0;

/// Generate load. Open loop: latency is measured from the scheduled send time
#[derive(Debug, Subcommand)]
pub(crate) enum LoadCommand {
    Replay(replay::ReplayCommand),
    Synthetic(synthetic::SyntheticCommand),
    FlashSale(flash_sale::FlashSaleCommand),
    Browse(browse::BrowseCommand),
    Stampede(stampede::StampedeCommand),
}

impl LoadCommand {
    /// Runs the load. The exit code is 1 if it was interrupted, requests failed, or a flash sale failed its checks.
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<ExitCode, CommandError> {
        interrupt::listen()?;
        let succeeded = match self {
            Self::Replay(replay) => replay.run(data_dir).await?,
            Self::Synthetic(synthetic) => synthetic.run(data_dir).await?,
            Self::FlashSale(sale) => sale.run(data_dir).await?,
            Self::Browse(browse) => browse.run(data_dir).await?,
            Self::Stampede(stampede) => stampede.run(data_dir).await?,
        };
        Ok(if succeeded { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }
}

/// Refuses a load that would fail at the driver's own limit of open files, which would look like a failure of the shop.
fn check_open_files(connections: usize) -> Result<(), CommandError> {
    let needed = (connections as u64).saturating_add(OTHER_FILES);
    match service::raise_open_file_limit() {
        Some(limit) if limit < needed => Err(CommandError::OpenFiles { needed, limit }),
        _ => Ok(()),
    }
}

/// Prints the summary of a run as text or JSON, and returns whether it succeeded.
fn show(summary: &Summary, json: bool) -> Result<bool, CommandError> {
    if json {
        output::line(serde_json::to_string_pretty(summary)?)?;
    } else {
        output::text(summary)?;
    }
    Ok(summary.succeeded())
}

/// Options of every load run.
#[derive(Debug, Clone, clap::Args)]
#[command(next_help_heading = "Run options")]
pub(crate) struct RunOptions {
    /// Number of connections, each with one request at a time
    #[arg(long, value_name = "N", default_value_t = CONNECTIONS)]
    connections: usize,

    /// In-flight limit; orders beyond it are dropped and counted [default: 10000, or all buyers of a flash sale]
    #[arg(long, value_name = "N")]
    in_flight: Option<usize>,

    /// Seconds to wait at the end for all orders to be decided
    #[arg(long, value_name = "SECONDS", default_value_t = SETTLE_SECONDS)]
    settle: u64,

    /// Run name, used as prefix of idempotency keys: repeating a run with the same name creates no duplicates [default:
    /// random]
    #[arg(long, value_name = "NAME")]
    pub(crate) run: Option<String>,

    /// Print the summary as JSON
    #[arg(long)]
    pub(crate) json: bool,
}

impl Default for RunOptions {
    fn default() -> Self {
        Self { connections: CONNECTIONS, in_flight: None, settle: SETTLE_SECONDS, run: None, json: false }
    }
}

impl RunOptions {
    /// Returns the driver's configuration. The acknowledgement log is written where the audit reads it.
    pub(crate) async fn config(&self, data_dir: &Path, shop: &ShopOptions) -> Result<RunConfig, CommandError> {
        check_open_files(self.connections)?;
        let mut config = RunConfig::new(shop.orders(data_dir).await?);
        config.interrupt = interrupt::token();
        if let Some(run) = &self.run {
            config.run.clone_from(run);
        }
        config.connections = self.connections;
        config.in_flight = self.in_flight.unwrap_or(MAX_IN_FLIGHT);
        config.settle_within = Duration::from_secs(self.settle);
        let runs = if shop.is_external() { data_folder::external_runs(data_dir) } else { data_folder::runs(data_dir) };
        config.ledger = Some(acknowledgement_log::path(&runs, &config.run));
        Ok(config)
    }

    /// Returns the configuration of a flash sale. By default, the in-flight limit admits all buyers.
    pub(crate) async fn flash_sale_config(
        &self,
        data_dir: &Path,
        shop: &ShopOptions,
        buyers: u64,
    ) -> Result<RunConfig, CommandError> {
        let mut config = self.config(data_dir, shop).await?;
        let all = usize::try_from(buyers).unwrap_or(usize::MAX).max(config.connections);
        config.in_flight = self.in_flight.unwrap_or(all);
        Ok(config)
    }
}

/// Progress bar of a load run.
pub(crate) struct RunProgressBar(ProgressBar);

impl RunProgressBar {
    pub(crate) fn start() -> Self {
        Self(output::progress_bar("orders", 0))
    }

    /// Returns a callback that updates the bar.
    pub(crate) fn callback(&self) -> impl FnMut(&RunProgress) + Send + 'static {
        let bar = self.0.clone();
        move |progress| update(&bar, progress)
    }
}

impl Drop for RunProgressBar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

fn update(bar: &ProgressBar, progress: &RunProgress) {
    bar.set_length(progress.orders.unwrap_or(progress.planned).max(1));
    let (message, position) = match progress.phase {
        Phase::Sending => ("orders", progress.acknowledged + progress.failed + progress.dropped),
        Phase::Settling => ("settling", progress.acknowledged),
        Phase::Reading => ("reading orders", progress.decided),
    };
    bar.set_message(message);
    bar.set_position(position);
    let time = output::format_duration(Duration::from_millis(progress.elapsed_ms));
    bar.set_prefix(format!("{time}  {} in flight, {} failed", progress.in_flight, progress.failed));
}

/// A barrier at which several drivers start together.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct BarrierOptions {
    /// Wait at a named barrier until COUNT drivers are ready, then start together. Each name can be used once
    #[arg(long, value_name = "NAME:COUNT", help_heading = "Run options")]
    start_with: Option<StartBarrier>,

    #[command(flatten)]
    coordinators: CoordinatorOptions,
}

/// `NAME:COUNT`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct StartBarrier {
    name: Name,
    drivers: usize,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected NAME:COUNT, e.g. evening:2, got {0:?}")]
struct InvalidStartBarrier(String);

impl FromStr for StartBarrier {
    type Err = InvalidStartBarrier;

    fn from_str(text: &str) -> Result<Self, InvalidStartBarrier> {
        let parsed = || {
            let (name, drivers) = text.rsplit_once(':')?;
            Some(Self { name: name.parse().ok()?, drivers: drivers.parse().ok().filter(|drivers| *drivers > 0)? })
        };
        parsed().ok_or_else(|| InvalidStartBarrier(text.to_owned()))
    }
}

impl BarrierOptions {
    /// Returns the gate at which the run waits, if there is one.
    pub(crate) async fn gate(&self, data_dir: &Path) -> Result<Option<StartGate>, CommandError> {
        let Some(StartBarrier { name, drivers }) = self.start_with.clone() else { return Ok(None) };
        let cluster = self.coordinators.cluster(data_dir).await?;
        let barrier = Barrier { name, generation: BARRIER_GENERATION, parties: drivers };
        if barrier.is_open(&cluster).await? {
            return Err(StartGateError::new(format_args!(
                "barrier {:?} was already used; choose another name",
                barrier.name.as_str()
            ))
            .into());
        }
        Ok(Some(StartGate::new(wait_at(barrier, cluster))))
    }
}

async fn wait_at(barrier: Barrier, cluster: Cluster) -> Result<(), StartGateError> {
    eprintln!("waiting at barrier {:?} for {} drivers", barrier.name.as_str(), barrier.parties);
    barrier.wait(&cluster, BARRIER_TIMEOUT).await.map_err(StartGateError::new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn barrier_has_a_name_and_a_positive_count() {
        let barrier: StartBarrier = "evening:2".parse().unwrap();
        assert_eq!((barrier.name.as_str(), barrier.drivers), ("evening", 2));
        for wrong in ["evening", "evening:", "evening:0", ":2", "evening:two", "a b:2"] {
            assert!(wrong.parse::<StartBarrier>().is_err(), "{wrong}");
        }
    }
}
