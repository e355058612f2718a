//! `./plumbline load browse`.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use clap::ArgGroup;
use contracts::consistency::Level;
use driver::{
    Rate,
    browse::{self, BrowseConfig, BrowseReport, Popularity},
    seed::DemandCoverage,
};
use indicatif::ProgressBar;
use local::{servers::Server, shop::Part};
use serde::Serialize;

use crate::{
    CommandError,
    commands::{seed, status},
    cpu_time::cpu_time,
    file_options::FileOptions,
    interrupt,
    output::{self, Cell, Style, Table},
    shop_options::{CoordinatorOptions, ShopOptions},
    temporary_settings::CacheSettings,
};

/// Fills the caches before the measurement.
const WARM_UP: Duration = Duration::from_secs(3);

/// Read products and stock with the popularity of real orders
#[derive(Debug, clap::Args)]
#[command(
    group = ArgGroup::new("pace").args(["rate", "saturate"]).required(true),
    after_help = "Half of the reads fetch a product, half its stock. Writes add one unit of stock. The products are seeded first. \
--policies measures each cache policy after a 3 s warm-up, then restores the setting.

Examples:
  ./plumbline load browse --rate 2000 --for 20
  ./plumbline load browse --saturate --policies off,aside,write-through
  ./plumbline load browse --saturate --level session --write-share 0.2"
)]
pub(crate) struct BrowseCommand {
    /// Requests per second
    #[arg(long, value_name = "R")]
    rate: Option<Rate>,

    /// Closed loop: each connection sends its next request as soon as the last one is answered. Measures maximum
    /// throughput; latencies don't include queueing
    #[arg(long)]
    saturate: bool,

    /// Duration in seconds
    #[arg(long = "for", value_name = "SECONDS", default_value_t = 10)]
    seconds: u64,

    /// Fraction of writes, from 0 to 1
    #[arg(long, value_name = "PART", default_value_t = 0.02)]
    write_share: f64,

    /// Consistency level: strong, session, monotonic or eventual
    #[arg(long, value_name = "LEVEL", default_value_t = Level::Eventual)]
    level: Level,

    /// CSV file or workbook of orders to take product popularity from, optionally gzipped [default: a month of real
    /// orders]
    #[arg(long, value_name = "FILE")]
    zipf_from: Option<PathBuf>,

    /// Cache policies to compare: off, aside, write-through [default: the current policy]
    #[arg(long, value_name = "WORDS", value_delimiter = ',')]
    policies: Vec<String>,

    /// Number of connections. Each is one session with one request at a time
    #[arg(long, value_name = "N", default_value_t = 64)]
    connections: usize,

    /// Random seed
    #[arg(long, value_name = "N", default_value_t = 1)]
    seed: u64,

    /// Print JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    coordinators: CoordinatorOptions,

    #[command(flatten)]
    shop: ShopOptions,

    #[command(flatten)]
    file_options: FileOptions,
}

/// Result of one cache policy.
#[derive(Debug, Serialize)]
struct PolicyResult {
    /// `None` for the current policy.
    policy: Option<String>,
    #[serde(flatten)]
    report: BrowseReport,
    /// CPU time of PostgreSQL and its replica per 1,000 reads. `None` if it is unknown.
    postgres_ms_per_thousand_reads: Option<f64>,
}

impl BrowseCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<bool, CommandError> {
        super::check_open_files(self.connections)?;
        let retail = self.file_options.read(self.zipf_from.as_deref())?;
        seed::seed_products(data_dir, &self.shop, &retail.seed_products(DemandCoverage::default())).await?;
        let config = self.config(data_dir, Popularity::of(&retail)).await?;
        let mut cache_settings = CacheSettings::new(&self.coordinators, data_dir).await?;
        let results = self.measure_each(data_dir, &config, &mut cache_settings).await;
        cache_settings.restore().await?;
        let results = results?;
        self.show(&results)?;
        Ok(results
            .iter()
            .all(|PolicyResult { report, .. }| !report.interrupted && report.failed.is_empty() && report.dropped == 0))
    }

    async fn config(&self, data_dir: &Path, popularity: Popularity) -> Result<BrowseConfig, CommandError> {
        Ok(BrowseConfig {
            inventory: self.shop.inventory(data_dir).await?,
            token: self.shop.operator_token(data_dir).await?,
            popularity,
            rate: self.rate,
            duration: Duration::from_secs(self.seconds),
            connections: self.connections,
            level: self.level,
            write_share: self.write_share,
            seed: self.seed,
            interrupt: interrupt::token(),
        })
    }

    async fn measure_each(
        &self,
        data_dir: &Path,
        config: &BrowseConfig,
        cache_settings: &mut CacheSettings,
    ) -> Result<Vec<PolicyResult>, CommandError> {
        if self.policies.is_empty() {
            return Ok(vec![self.measure(data_dir, config, None).await?]);
        }
        let mut all = Vec::new();
        for policy in &self.policies {
            match cache_settings.set_policy(policy).await {
                // The measurement then ends at once, and its report is marked as interrupted.
                Ok(()) | Err(CommandError::Interrupted) => {}
                Err(error) => return Err(error),
            }
            all.push(self.measure(data_dir, config, Some(policy.clone())).await?);
            if config.interrupt.is_cancelled() {
                break;
            }
        }
        Ok(all)
    }

    /// Runs the load after a warm-up.
    async fn measure(
        &self,
        data_dir: &Path,
        config: &BrowseConfig,
        policy: Option<String>,
    ) -> Result<PolicyResult, CommandError> {
        let bar = output::progress_bar(policy.clone().unwrap_or_else(|| "measuring".to_owned()), self.seconds);
        browse::run(BrowseConfig { duration: WARM_UP, ..config.clone() }, |_| {}).await?;
        let before = self.postgres_cpu_time(data_dir).await?;
        let report = browse::run(config.clone(), follow(bar.clone())).await?;
        let after = self.postgres_cpu_time(data_dir).await?;
        bar.finish_and_clear();
        let spent = after.zip(before).map(|(after, before)| after.saturating_sub(before).as_secs_f64() * 1e3);
        let spent = spent.filter(|_| report.reads > 0).map(|spent| spent / (report.reads as f64 / 1e3));
        Ok(PolicyResult { policy, report, postgres_ms_per_thousand_reads: spent })
    }

    /// Returns the CPU time of PostgreSQL and its replica, or `None` for an external shop.
    async fn postgres_cpu_time(&self, data_dir: &Path) -> Result<Option<Duration>, CommandError> {
        if self.shop.is_external() {
            return Ok(None);
        }
        let parts = status::shop_status(data_dir).await?.parts;
        let databases = [Server::Postgres, Server::Replica].map(Part::Server);
        let pids = parts.iter().filter(|status| databases.contains(&status.part)).filter_map(|status| status.pid);
        Ok(pids.map(cpu_time).sum())
    }

    fn show(&self, results: &[PolicyResult]) -> Result<(), CommandError> {
        if self.json {
            output::line(serde_json::to_string_pretty(results)?)?;
            return Ok(());
        }
        for PolicyResult { policy, report, .. } in results {
            if let Some(policy) = policy {
                output::line(Style::Heading.paint(&format!("== {policy}"), output::colour()))?;
            }
            output::text(report)?;
            output::line("")?;
        }
        output::line(table(results).render(output::colour()))?;
        Ok(())
    }
}

fn follow(bar: ProgressBar) -> impl FnMut(Duration) + Send + 'static {
    move |elapsed| bar.set_position(elapsed.as_secs())
}

fn table(results: &[PolicyResult]) -> Table {
    let numbers = [
        "READS/S",
        "READ p50",
        "p99",
        "HITS",
        "AGE p50",
        "p99",
        "MAX",
        "WRITE p50",
        "p99",
        "FAILED",
        "DB CPU/1,000 READS",
    ];
    let mut table = Table::new([Cell::text("POLICY")].into_iter().chain(numbers.map(Cell::number)));
    for PolicyResult { policy, report, postgres_ms_per_thousand_reads: postgres } in results {
        let ms = |time: f64| Cell::number(output::format_duration(Duration::from_secs_f64(time / 1e3)));
        let failed = report.failed.values().sum::<u64>() + report.dropped;
        table.row([
            Cell::text(policy.as_deref().unwrap_or("current")),
            Cell::number(format_args!("{:.0}", report.reads_per_second)),
            ms(report.read_ms.p50),
            ms(report.read_ms.p99),
            Cell::number(format_args!("{:.1} %", report.hit_ratio * 100.0)),
            ms(report.age_ms.p50),
            ms(report.age_ms.p99),
            ms(report.age_ms.max),
            ms(report.write_ms.p50),
            ms(report.write_ms.p99),
            Cell::number(failed).styled(if failed > 0 { Style::Error } else { Style::Success }),
            postgres.map_or_else(|| Cell::number("unknown"), ms),
        ]);
    }
    table
}
