//! `./plumbline load flash-sale`.

mod audit;
mod strategies;

use std::{path::Path, time::Duration};

use contracts::Sku;
use driver::{
    Rate,
    flash_sale::{BackgroundLoad, FlashSale, FlashSaleError},
};
use local::shop::{MAX_INSTANCES, Service};

use self::audit::{AuditBaseline, AuditedSale};
pub(crate) use self::strategies::wait_for_strategy;
use super::{RunOptions, RunProgressBar};
use crate::{
    CommandError,
    commands::{audit::AuditSourceOptions, part, seed, status},
    interrupt::until_interrupted,
    shop_options::{CoordinatorOptions, ShopOptions},
};

/// Simulate a flash sale of one product and check for overselling
#[derive(Debug, clap::Args)]
#[command(
    after_help = "The product is created, or its stock set, before the sale. Each buyer orders one unit as a different customer. The shop \
is audited afterwards. Exits with 1 if orders fail, the product was oversold or the audit finds new violations.

Examples:
  ./plumbline load flash-sale
  ./plumbline load flash-sale --sku 85123A --stock 100 --buyers 5000 --rate 2500 --instances 3
  ./plumbline load flash-sale --others 200              measure the effect on orders for other products
  ./plumbline load flash-sale --strategy none           without locks; the stock is repaired afterwards
  ./plumbline load flash-sale --strategy all            compare all strategies.
                                                        Includes redlock if the shop was started with `up --redlock`"
)]
pub(crate) struct FlashSaleCommand {
    /// Product on sale
    #[arg(long, value_name = "SKU", default_value = "FLASH-SALE")]
    sku: Sku,

    /// Units in stock
    #[arg(long, value_name = "N", default_value_t = 5_000)]
    stock: u64,

    /// Number of buyers
    #[arg(long, value_name = "N", default_value_t = 20_000)]
    buyers: u64,

    /// Buyers per second
    #[arg(long, value_name = "R", default_value = "2000")]
    rate: Rate,

    /// Scale inventory to this many instances first; not reverted
    #[arg(long, value_name = "N", conflicts_with = "inventory_url",
          value_parser = clap::value_parser!(u16).range(1..=i64::from(MAX_INSTANCES)))]
    instances: Option<u16>,

    /// Background orders per second for 300 other products, before and during the sale
    #[arg(long, value_name = "R")]
    others: Option<Rate>,

    /// Seconds of each baseline measurement: background orders alone, then with the sale's order rate spread over all
    /// products
    #[arg(long, value_name = "SECONDS", default_value_t = 5, requires = "others",
          value_parser = clap::value_parser!(u64).range(1..=600))]
    before: u64,

    /// Inventory's lock strategy during the sale, or `all` to compare all strategies
    #[arg(long, value_name = "WORD")]
    strategy: Option<String>,

    /// Seconds the audit waits for orders in progress
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    patience: u64,

    #[command(flatten)]
    run_options: RunOptions,

    #[command(flatten)]
    coordinators: CoordinatorOptions,

    #[command(flatten)]
    shop: ShopOptions,

    #[command(flatten)]
    audit_source: AuditSourceOptions,
}

/// Reason a flash sale can't start.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FlashSaleOptionsError {
    /// The databases of an external shop are unknown.
    #[error("auditing an external shop requires --order-database, --inventory-database and --kafka")]
    NoDatabases,
    /// The shop has no independent Redis servers.
    #[error(
        "--strategy redlock requires independent Redis servers; restart the shop with `./plumbline up -d --redlock`"
    )]
    NoRedlock,
    /// All sales would have the same idempotency keys.
    #[error("--run can't be combined with --strategy all")]
    OneRun,
    /// The strategy's name can't be appended to the SKU.
    #[error(
        "--sku {sku} is too long: with --strategy all the strategy name is appended; use at most {max_length} characters"
    )]
    LongSku {
        /// The given SKU.
        sku: Sku,
        /// Maximum length of the SKU.
        max_length: usize,
    },
    /// An instance still uses another strategy.
    #[error(
        "not all inventory instances switched to the lock strategy {strategy} within {} s. `./plumbline locks show` lists held locks, \
         `./plumbline status` paused or killed instances", .waited.as_secs()
    )]
    NotSwitched {
        /// The new strategy.
        strategy: String,
        /// The timeout.
        waited: Duration,
    },
}

impl FlashSaleCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<bool, CommandError> {
        let sale = self.sale();
        sale.seed_product().map_err(FlashSaleError::from)?;
        let mut baseline = until_interrupted(self.audit_baseline(data_dir)).await??;
        if let Some(count) = self.instances {
            part::scale(data_dir, Service::Inventory, count).await?;
        }
        match self.strategy.as_deref() {
            Some(strategies::ALL) => strategies::compare_all(self, data_dir, &sale, &mut baseline).await,
            strategy => {
                let sale = match strategy {
                    Some(strategy) => strategies::run_with(self, data_dir, strategy, &sale, &mut baseline).await?,
                    None => self.run_sale(data_dir, &sale, &mut baseline).await?,
                };
                sale.show(strategy, self.run_options.json)?;
                Ok(sale.passed())
            }
        }
    }

    fn sale(&self) -> FlashSale {
        let others = self.others.map(|rate| BackgroundLoad { rate, before: Duration::from_secs(self.before) });
        FlashSale { sku: self.sku.clone(), units: self.stock, buyers: self.buyers, rate: self.rate, others }
    }

    async fn audit_baseline<'a>(&self, data_dir: &'a Path) -> Result<AuditBaseline<'a>, CommandError> {
        let external_source = self.audit_source.source();
        if external_source.is_none() && self.shop.is_external() {
            return Err(FlashSaleOptionsError::NoDatabases.into());
        }
        AuditBaseline::new(data_dir, external_source, Duration::from_secs(self.patience)).await
    }

    /// Returns whether the shop has Redis servers for Redlock. An external shop is assumed to.
    async fn has_redlock(&self, data_dir: &Path) -> Result<bool, CommandError> {
        Ok(self.shop.is_external() || !status::shop_status(data_dir).await?.endpoints.redlock.is_empty())
    }

    /// Runs one sale and audits the shop.
    async fn run_sale(
        &self,
        data_dir: &Path,
        sale: &FlashSale,
        baseline: &mut AuditBaseline<'_>,
    ) -> Result<AuditedSale, CommandError> {
        let product = sale.seed_product().map_err(FlashSaleError::from)?;
        until_interrupted(seed::seeder(data_dir, &self.shop).await?.set_exact_stock(&product)).await??;
        if sale.others.is_some() {
            seed::seed_products(data_dir, &self.shop, &BackgroundLoad::seed_products()).await?;
        }
        let config = self.run_options.flash_sale_config(data_dir, &self.shop, sale.buyers).await?;
        let progress = RunProgressBar::start();
        let mut report = driver::flash_sale::run(config, sale, progress.callback()).await?;
        drop(progress);
        let new_violations = until_interrupted(baseline.after(report.oversold > 0)).await.ok().transpose()?;
        report.run.interrupted |= new_violations.is_none();
        Ok(AuditedSale { report, new_violations })
    }
}
