//! `./plumbline load synthetic`.

use std::{path::Path, time::Duration};

use clap::ArgGroup;
use driver::{
    Rate, RunLimit,
    synthetic::{self, LinesPerOrder, SkuDistribution, SyntheticLoad},
};

use super::{BarrierOptions, RunOptions, RunProgressBar};
use crate::{CommandError, commands::seed, shop_options::ShopOptions};

/// Send generated orders at a fixed rate or at maximum throughput
#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("pace").args(["rate", "saturate"]).required(true),
    after_help = "The products (SYN-00001 and up) are seeded first.

Examples:
  ./plumbline load synthetic --rate 2000 --for 30
  ./plumbline load synthetic --rate 500 --skus 100 --choice zipf:1.1
  ./plumbline load synthetic --saturate --choice hot --connections 64"
)]
pub(crate) struct SyntheticCommand {
    /// Orders per second
    #[arg(long, value_name = "R")]
    rate: Option<Rate>,

    /// Closed loop: each connection sends its next order as soon as the last one is answered. Measures maximum
    /// throughput; latencies don't include queueing
    #[arg(long)]
    saturate: bool,

    /// Duration in seconds
    #[arg(long = "for", value_name = "SECONDS", default_value_t = 30)]
    seconds: u64,

    /// Maximum number of orders
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    orders: u64,

    /// Lines per order: a number or an inclusive range
    #[arg(long, value_name = "N..M", default_value_t = LinesPerOrder::default())]
    lines: LinesPerOrder,

    /// Number of products
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    skus: usize,

    /// Product popularity: uniform, zipf:EXPONENT, or hot (one product in every order)
    #[arg(long, value_name = "KIND", default_value_t = SkuDistribution::Uniform)]
    choice: SkuDistribution,

    /// Random seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,

    /// Initial stock per product; added only once
    #[arg(long, value_name = "N", default_value_t = 1_000_000_000)]
    stock: u64,

    #[command(flatten)]
    run_options: RunOptions,

    #[command(flatten)]
    barrier: BarrierOptions,

    #[command(flatten)]
    shop: ShopOptions,
}

impl SyntheticCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<bool, CommandError> {
        let (lines, choice) = (self.lines.clone(), self.choice);
        let load = SyntheticLoad { rate: self.rate, lines, skus: self.skus, choice, seed: self.seed };
        let products = load.seed_products(self.stock).map_err(synthetic::LoadError::from)?;
        seed::seed_products(data_dir, &self.shop, &products).await?;
        let mut config = self.run_options.config(data_dir, &self.shop).await?;
        config.limit = RunLimit { orders: self.orders, sending: Duration::from_secs(self.seconds) };
        config.gate = self.barrier.gate(data_dir).await?;
        let progress = RunProgressBar::start();
        let summary = synthetic::run(config, load, progress.callback()).await?;
        drop(progress);
        super::show(&summary, self.run_options.json)
    }
}
