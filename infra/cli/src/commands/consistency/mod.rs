//! `./plumbline consistency`.

mod faults;
mod render;

use std::{path::Path, process::ExitCode, time::Duration};

use coordination::Name;
use driver::consistency::{CheckConfig, CheckProgress, ConsistencyReport, History, MaxStaleness};
use indicatif::ProgressBar;
use tokio::sync::watch;

use self::faults::{FaultCounts, FaultInjector};
use crate::{
    CommandError,
    commands::seed,
    interrupt::{self, until_interrupted},
    output,
    shop_options::{CoordinatorOptions, ShopOptions},
    temporary_settings::TemporarySettings,
};

/// Maximum age of `eventual` reads.
const TTL: Name = Name::literal("cache.ttl_ms");
/// Author of the change in the settings' history.
const AUTHOR: &str = "consistency";
/// Time until every instance has received a changed setting.
const SETTING_DELAY: Duration = Duration::from_secs(1);
/// The services' default, which applies without coordinators.
const DEFAULT_MAX_AGE: Duration = Duration::from_secs(60);

/// Test the consistency guarantees of reads and measure their latency
#[derive(Debug, clap::Subcommand)]
#[command(after_help = "Examples:
  ./plumbline consistency check
  ./plumbline consistency check --faults                 with fault injection
  ./plumbline consistency check --faults --operations 20000 --json | jq '.levels[] | {level, violations, latency_ms}'")]
pub(crate) enum ConsistencyCommand {
    Check(CheckCommand),
}

/// An error from a consistency check.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ConsistencyError {
    #[error(transparent)]
    Invalid(#[from] driver::consistency::InvalidCheckConfig),
    #[error(transparent)]
    Check(#[from] driver::consistency::CheckError),
}

impl ConsistencyCommand {
    /// Runs the command. The exit code is 1 if a level violated its guarantee.
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<ExitCode, CommandError> {
        match self {
            Self::Check(check) => check.run(data_dir).await,
        }
    }
}

/// Read and write stock at every consistency level and check the results
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Clients read and write the stock of test products (CONSISTENCY-0001 and up) at all levels, in sessions, through all \
inventory instances. The recorded history is then checked for violations. STALE counts reads that a stronger level would not allow; \
they are not violations. Exits with 1 if a level violated its guarantee or had no successful read.

--faults kills and pauses memcached, pauses replication and kills inventory instances, one at a time. Everything is restored at the \
end. Parts that the shop doesn't run are skipped.

Examples:
  ./plumbline up -d --replica --instances inventory=3
  ./plumbline consistency check --faults
  ./plumbline consistency check --operations 20000 --skus 3 --clients 64 --seed 7"
)]
pub(crate) struct CheckCommand {
    /// Number of reads and writes
    #[arg(long, value_name = "N", default_value_t = 200_000)]
    operations: u64,

    /// Number of clients. Each runs one operation at a time, in sessions of 100
    #[arg(long, value_name = "N", default_value_t = 32)]
    clients: u32,

    /// Number of products
    #[arg(long, value_name = "M", default_value_t = 20)]
    skus: u32,

    /// Fraction of writes, from 0 to 1
    #[arg(long, value_name = "PART", default_value_t = driver::consistency::WRITE_SHARE)]
    write_share: f64,

    /// Random seed for operations and faults
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,

    /// Inject faults during the check
    #[arg(long, overrides_with = "no_faults", conflicts_with = "order_url")]
    faults: bool,

    /// Don't inject faults (default)
    #[arg(long, overrides_with = "faults")]
    no_faults: bool,

    /// Maximum age of `eventual` reads; sets cache.ttl_ms during the check
    #[arg(long, value_name = "TIME", default_value = "2s", value_parser = output::parse_duration)]
    ttl: Duration,

    /// Print the report as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    coordinators: CoordinatorOptions,

    #[command(flatten)]
    shop: ShopOptions,
}

impl CheckCommand {
    async fn run(&self, data_dir: &Path) -> Result<ExitCode, CommandError> {
        let faults = if self.faults && !self.no_faults {
            FaultInjector::of(data_dir, self.seed).await?
        } else {
            FaultInjector::none(data_dir)
        };
        let config = self.config(data_dir, &faults).await?;
        seed::seed_products(data_dir, &self.shop, &config.seed_products().map_err(ConsistencyError::from)?).await?;
        interrupt::listen()?;
        let mut settings = TemporarySettings::new(&self.coordinators, data_dir, AUTHOR).await?;
        let result = self.with_ttl(&mut settings, config, faults).await;
        settings.restore().await?;
        let (max_age, history, fault_counts) = result?;
        let report = ConsistencyReport::of(&history, max_age);
        if self.json {
            render::json(&report, &fault_counts)?;
        } else {
            render::text(&report, &fault_counts)?;
        }
        Ok(if report.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    async fn config(&self, data_dir: &Path, faults: &FaultInjector) -> Result<CheckConfig, CommandError> {
        let (inventory, token) = (self.shop.inventory(data_dir).await?, self.shop.operator_token(data_dir).await?);
        Ok(CheckConfig {
            operations: self.operations,
            clients: self.clients,
            products: self.skus,
            write_share: self.write_share,
            seed: self.seed,
            duration: faults.round_duration(),
            ..CheckConfig::new(inventory, token)
        })
    }

    async fn with_ttl(
        &self,
        settings: &mut TemporarySettings,
        config: CheckConfig,
        faults: FaultInjector,
    ) -> Result<(MaxStaleness, History, FaultCounts), CommandError> {
        let set = settings.set(&TTL, &self.ttl.as_millis().to_string()).await?;
        let max_age = if set { self.ttl } else { DEFAULT_MAX_AGE };
        if set {
            tokio::time::sleep(SETTING_DELAY).await;
        }
        let (stop, stopped) = watch::channel(false);
        let checking = async {
            let bar = output::progress_bar("operations", config.operations);
            let history = until_interrupted(driver::consistency::run(config, follow(bar.clone()))).await;
            bar.finish_and_clear();
            // Makes the fault injector repair the current fault and finish.
            stop.send_replace(true);
            history
        };
        let (history, fault_counts) = futures::join!(checking, faults.run(stopped));
        Ok((
            MaxStaleness { cache: max_age, replica: max_age },
            history?.map_err(ConsistencyError::from)?,
            fault_counts?,
        ))
    }
}

fn follow(bar: ProgressBar) -> impl FnMut(&CheckProgress) + Send + 'static {
    move |progress| {
        bar.set_position(progress.done);
        bar.set_prefix(format!("{} failed", progress.unanswered));
    }
}
