//! `./plumbline demo`.

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
    time::Duration,
};

use driver::{Rate, replay::Pace, seed::DemandCoverage};
use local::shop::Service;

use crate::{
    CommandError,
    commands::{
        audit,
        load::{RunOptions, replay},
        seed, status, up,
    },
    control::{ControlError, ShopStatus},
    file_options::FileOptions,
    output::{self, Style},
    shop_options::ShopOptions,
    start_options::StartOptions,
};

/// How long the audit waits for orders in progress.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Start the shop, replay a month of real orders and audit the result; leaves the shop running
#[derive(Debug, clap::Args)]
#[command(after_help = "If the shop is already running, its configuration stays and the orders are replayed again.

Example:
  ./plumbline demo --instances order=2,inventory=3 --rate 500")]
pub(crate) struct DemoCommand {
    /// Orders per second
    #[arg(long, value_name = "R", default_value = "200")]
    rate: Rate,

    /// Initial stock as a fraction of the month's demand, rounded up per product
    #[arg(long, value_name = "PART", default_value_t = DemandCoverage::default())]
    stock_cover: DemandCoverage,

    /// CSV file or workbook to replay instead of December 2010; see data/README.md for its columns
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,

    #[command(flatten)]
    start_options: StartOptions,

    #[command(flatten)]
    file_options: FileOptions,
}

impl DemoCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<ExitCode, CommandError> {
        let retail = self.file_options.read(self.file.as_deref())?;
        let shop = ShopOptions::default();

        heading("Starting the shop")?;
        let shop_status = self.find_or_start_shop(data_dir).await?;

        let orders = self.file.as_ref().map_or("the orders of December 2010".into(), |file| file.to_string_lossy());
        heading(format_args!("Seeding products and stock from {orders}"))?;
        output::text(&retail.reading)?;
        output::text(seed::seed_products(data_dir, &shop, &retail.seed_products(self.stock_cover)).await?)?;

        heading(format_args!("Replaying one month of orders at {}/s", self.rate))?;
        let config = RunOptions::default().config(data_dir, &shop).await?;
        output::text(replay::replay(data_dir, config, &shop, &retail, Pace::PerSecond(self.rate), true).await?)?;

        heading("Auditing the databases")?;
        let report = audit::run_audit(data_dir, None, TIMEOUT).await?;
        output::text(&report)?;

        heading("Next steps")?;
        output::text(next_steps(&shop_status))?;
        Ok(if report.passed() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    }

    /// Returns the running shop, or starts one.
    async fn find_or_start_shop(&self, data_dir: &Path) -> Result<ShopStatus, CommandError> {
        match status::shop_status(data_dir).await {
            Err(CommandError::Control(ControlError::NotRunning(_))) => {
                let shop_status = up::start_detached(data_dir, &self.start_options).await?;
                output::line(format_args!("\n{}", up::summary(&shop_status)))?;
                Ok(shop_status)
            }
            running => {
                output::line("The shop is already running.")?;
                running
            }
        }
    }
}

fn heading(text: impl std::fmt::Display) -> std::io::Result<()> {
    output::line(format_args!("\n{}\n", Style::Heading.paint(&format!("== {text}"), output::colour())))
}

fn next_steps(shop_status: &ShopStatus) -> String {
    let url = |service: Service| {
        let address = shop_status.endpoints.services.iter().find(|(name, _)| *name == service);
        address.and_then(|(_, all)| all.first()).map(|first| format!("http://{first}")).unwrap_or_default()
    };
    let (order, inventory) = (url(Service::Order), url(Service::Inventory));
    let recommendation = url(Service::Recommendation);
    format!(
        "API pages          {order}/docs  {inventory}/docs  {recommendation}/docs
metrics            {order}/metrics
place an order     ./plumbline order 85123A=6
bought together    curl -s '{recommendation}/recommendations?sku=85123A&limit=5'
kill a service     ./plumbline kill inventory && ./plumbline order 85123A=6; ./plumbline restart inventory
coordinators       ./plumbline cluster; ./plumbline settings list
load               ./plumbline load synthetic --rate 1000 --for 10
audit again        ./plumbline audit

The shop is still running. Stop it with `./plumbline down`; this keeps its data folder."
    )
}
