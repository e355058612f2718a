//! `./plumbline seed`.

use std::path::{Path, PathBuf};

use driver::seed::{DemandCoverage, SeedProduct, SeedReport, Seeder};

use crate::{CommandError, file_options::FileOptions, interrupt::until_interrupted, output, shop_options::ShopOptions};

/// Create the products of a retail data file with initial stock
#[derive(Debug, clap::Args)]
#[command(after_help = "Repeating the command adds no stock.

Example:
  ./plumbline seed data/online-retail-2010-12.csv.gz --stock-cover 0.95")]
pub(crate) struct SeedCommand {
    /// CSV file or workbook; see data/README.md for its columns [default: December 2010]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    /// Initial stock as a fraction of the demand in the file, rounded up per product
    #[arg(long, value_name = "PART", default_value_t = DemandCoverage::default())]
    stock_cover: DemandCoverage,

    /// Print the report as JSON
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    shop: ShopOptions,

    #[command(flatten)]
    file_options: FileOptions,
}

impl SeedCommand {
    pub(crate) async fn run(&self, data_dir: &Path) -> Result<(), CommandError> {
        let retail = self.file_options.read(self.file.as_deref())?;
        let report = seed_products(data_dir, &self.shop, &retail.seed_products(self.stock_cover)).await?;
        if self.json {
            let reports = serde_json::json!({ "reading": retail.reading, "seeded": report });
            output::line(serde_json::to_string_pretty(&reports)?)?;
            return Ok(());
        }
        output::text(format_args!("{}\n{report}", retail.reading))?;
        Ok(())
    }
}

/// Creates products and their stock, with a progress bar.
pub(crate) async fn seed_products(
    data_dir: &Path,
    shop: &ShopOptions,
    products: &[SeedProduct],
) -> Result<SeedReport, CommandError> {
    let seeder = seeder(data_dir, shop).await?;
    let bar = output::progress_bar("seeding", 0);
    let report = seeder.run(products, |progress| {
        bar.set_length(progress.of);
        bar.set_position(progress.done);
    });
    let report = until_interrupted(report).await;
    bar.finish_and_clear();
    Ok(report??)
}

/// Returns a client that creates products and their stock.
pub(crate) async fn seeder(data_dir: &Path, shop: &ShopOptions) -> Result<Seeder, CommandError> {
    let orders = shop.orders(data_dir).await?;
    let inventory = shop.inventory(data_dir).await?;
    Ok(Seeder::new(orders, inventory, shop.operator_token(data_dir).await?))
}
