//! `./plumbline load stampede`.

use std::{path::Path, time::Duration};

use contracts::Sku;
use driver::{
    seed::SeedProduct,
    stampede::{self, StampedeConfig, StampedeReport},
};

use crate::{
    CommandError,
    commands::seed,
    output,
    shop_options::{CoordinatorOptions, ShopOptions},
    temporary_settings::CacheSettings,
};

/// Simulate a cache stampede on one key
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The product is seeded first. A write invalidates its cached stock; all callers then read it at once through all instances. \
Settings are restored afterwards.

Examples:
  ./plumbline load stampede
  ./plumbline load stampede --callers 2000 --load-takes 100ms --json"
)]
pub(crate) struct StampedeCommand {
    /// Number of concurrent callers
    #[arg(long, value_name = "N", default_value_t = 1_000)]
    callers: usize,

    /// Product whose stock is read
    #[arg(long, value_name = "SKU", default_value = "STAMPEDE")]
    sku: Sku,

    /// Artificial delay of each cache load
    #[arg(long, value_name = "TIME", default_value = "30ms", value_parser = output::parse_duration)]
    load_takes: Duration,

    /// Cache policy during the test: off or aside
    #[arg(long, value_name = "WORD", default_value = "aside")]
    policy: String,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    coordinators: CoordinatorOptions,

    #[command(flatten)]
    shop: ShopOptions,
}

impl StampedeCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<bool, CommandError> {
        super::check_open_files(self.callers)?;
        let name = format!("Read by {} callers at once", self.callers);
        let product = SeedProduct { sku: self.sku.clone(), name, price_pence: 100, stock: 1 };
        seed::seed_products(data_dir, &self.shop, &[product]).await?;
        let config = StampedeConfig {
            inventory: self.shop.inventory(data_dir).await?,
            token: self.shop.operator_token(data_dir).await?,
            sku: self.sku.clone(),
            callers: self.callers,
        };
        let mut cache_settings = CacheSettings::new(&self.coordinators, data_dir).await?;
        let report = self.run_with_settings(&mut cache_settings, config).await;
        cache_settings.restore().await?;
        let report = report?;
        if self.json {
            output::line(serde_json::to_string_pretty(&report)?)?;
        } else {
            output::text(&report)?;
        }
        Ok(report.failed.is_empty())
    }

    async fn run_with_settings(
        &self,
        cache_settings: &mut CacheSettings,
        config: StampedeConfig,
    ) -> Result<StampedeReport, CommandError> {
        cache_settings.set_load_delay(self.load_takes).await?;
        cache_settings.set_policy(&self.policy).await?;
        Ok(stampede::run(config).await?)
    }
}
