//! `./plumbline load replay`.

use std::path::{Path, PathBuf};

use driver::{
    Rate, RunConfig,
    replay::{self, Pace, ReturnsConfig},
    retail::RetailDataset,
    summary::Summary,
};

use super::{BarrierOptions, RunOptions, RunProgressBar};
use crate::{CommandError, file_options::FileOptions, output, shop_options::ShopOptions};

/// Replay the orders and returns of a file
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  ./plumbline load replay data/online-retail-2010-12.csv.gz --rate 200
  ./plumbline load replay data/online-retail-2010-12.csv.gz --speed 3600    one hour per second")]
pub(crate) struct ReplayCommand {
    /// CSV file or workbook; see data/README.md for its columns [default: December 2010]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    /// Orders per second
    #[arg(long, value_name = "R", required_unless_present = "speed", conflicts_with = "speed")]
    rate: Option<Rate>,

    /// Keep the original timing, sped up by this factor
    #[arg(long, value_name = "TIMES")]
    speed: Option<Rate>,

    /// Skip returns, which require the operator token
    #[arg(long)]
    no_returns: bool,

    #[command(flatten)]
    run_options: RunOptions,

    #[command(flatten)]
    barrier: BarrierOptions,

    #[command(flatten)]
    shop: ShopOptions,

    #[command(flatten)]
    file_options: FileOptions,
}

impl ReplayCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<bool, CommandError> {
        let retail = self.file_options.read(self.file.as_deref())?;
        let pace = match (self.rate, self.speed) {
            (Some(rate), _) => Pace::PerSecond(rate),
            (None, Some(factor)) => Pace::Speedup(factor),
            (None, None) => unreachable!("clap requires one of the two"),
        };
        if !self.run_options.json {
            output::text(format_args!("{}\n", retail.reading))?;
        }
        output::note(format_args!("expected duration: {}", output::format_duration(pace.duration(&retail))));
        let mut config = self.run_options.config(data_dir, &self.shop).await?;
        config.gate = self.barrier.gate(data_dir).await?;
        let summary = replay(data_dir, config, &self.shop, &retail, pace, !self.no_returns).await?;
        super::show(&summary, self.run_options.json)
    }
}

/// Replays the file with a progress bar.
pub(crate) async fn replay(
    data_dir: &Path,
    config: RunConfig,
    shop: &ShopOptions,
    retail: &RetailDataset,
    pace: Pace,
    with_returns: bool,
) -> Result<Summary, CommandError> {
    let returns = if with_returns {
        let (inventory, token) = (shop.inventory(data_dir).await?, shop.operator_token(data_dir).await?);
        Some(ReturnsConfig { inventory, token })
    } else {
        None
    };
    let progress = RunProgressBar::start();
    Ok(replay::run(config, retail, pace, returns, progress.callback()).await?)
}
