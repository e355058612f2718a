//! Reads products, orders and returns from a file of retail lines.
//!
//! The rules are in this crate's README. Skipped lines are counted by reason.

mod error;
mod events;
mod lines;
mod table;
mod values;

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    fs::File,
    hash::Hash,
    path::Path,
};

use contracts::{CustomerId, Sku, StockLine, inventory::MAX_NAME_LENGTH};
use serde::Serialize;
use time::PrimitiveDateTime;

pub use error::{ImportError, InvalidValue};
use events::OrderedLine;
pub use values::{DateOrder, DecimalMark};

/// The orders of December 2010, part of the binary so that it works outside the checkout.
const DECEMBER_2010: &[u8] = include_bytes!("../../../../data/online-retail-2010-12.csv.gz");

/// Notations of a file. Those that are `None` are detected.
#[derive(Debug, Clone, Default)]
pub struct ImportOptions {
    /// Order of day and month.
    pub dates: Option<DateOrder>,
    /// Decimal mark of prices and quantities.
    pub decimal: Option<DecimalMark>,
    /// Name of a CSV file's encoding.
    pub encoding: Option<String>,
    /// Name of a workbook's sheet.
    pub sheet: Option<String>,
}

/// A product in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Product {
    /// SKU: the stock code, trimmed and in upper case.
    pub sku: Sku,
    /// Most frequent description among its kept lines; the SKU if there is none.
    pub name: String,
    /// Most frequent price among its kept lines, in pence.
    pub price_pence: i64,
    /// Number of units ordered in the file.
    pub demand: u64,
}

/// An invoice as an order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoricalOrder {
    /// Invoice number.
    pub invoice: String,
    /// Time of the invoice, in the shop's local time.
    pub at: PrimitiveDateTime,
    /// The customer, if known.
    pub customer: Option<CustomerId>,
    /// The kept lines in the order of the file. Several lines can have the same SKU.
    pub lines: Vec<StockLine>,
}

/// A cancellation invoice: products that return to stock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Return {
    /// Invoice number, beginning with `C`.
    pub invoice: String,
    /// Time of the invoice, in the shop's local time.
    pub at: PrimitiveDateTime,
    /// The returned products. Each line becomes a stock adjustment.
    pub lines: Vec<StockLine>,
}

/// An order or a return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RetailEvent {
    /// An order.
    Sale(HistoricalOrder),
    /// A return.
    Return(Return),
}

impl RetailEvent {
    /// Returns the time of the invoice, in the shop's local time.
    pub fn at(&self) -> PrimitiveDateTime {
        match self {
            Self::Sale(order) => order.at,
            Self::Return(returned) => returned.at,
        }
    }
}

/// Numbers of lines and invoices that were read, kept and skipped.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ImportReport {
    /// Lines in the file, without the header.
    pub lines: u64,
    /// Invoices, including cancellations.
    pub invoices: u64,
    /// Cancellation invoices.
    pub cancellations: u64,
    /// Products.
    pub products: u64,
    /// Invoices converted to orders.
    pub orders: u64,
    /// Lines of these orders.
    pub order_lines: u64,
    /// Cancellation invoices converted to returns.
    pub returns: u64,
    /// Lines of these returns. Each is a stock adjustment.
    pub return_lines: u64,
    /// Invoices without a kept line.
    pub invoices_skipped: u64,
    /// Skipped lines, by reason.
    pub skipped: SkippedLines,
    /// The code page of a file that is not Unicode, if it had to be guessed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guessed_encoding: Option<&'static str>,
}

/// Products, orders and returns of a retail file.
#[derive(Debug, Clone)]
pub struct RetailDataset {
    /// All products, sorted by SKU.
    pub products: Vec<Product>,
    /// Orders and returns, sorted by time and then by their order in the file.
    pub events: Vec<RetailEvent>,
    /// Numbers of lines that were read and skipped.
    pub reading: ImportReport,
}

impl RetailDataset {
    /// Reads a CSV file or a workbook; without a path the included orders of December 2010.
    ///
    /// # Errors
    /// Returns an error if the file can't be read, a column is missing, or a field is invalid; with the line and the
    /// column.
    pub fn read_or_december_2010(path: Option<&Path>, options: &ImportOptions) -> Result<Self, ImportError> {
        let table = match path {
            Some(path) => table::read(
                File::open(path).map_err(|source| ImportError::Open { path: path.to_owned(), source })?,
                options,
            )?,
            None => table::read(DECEMBER_2010, options)?,
        };
        let mut dataset = Self::build(lines::parse(&table, options)?);
        dataset.reading.guessed_encoding = table.guessed_encoding;
        Ok(dataset)
    }

    /// Reads a CSV file or a workbook, and detects its notations.
    ///
    /// # Errors
    /// See [`RetailDataset::read_or_december_2010`].
    pub fn read(path: &Path) -> Result<Self, ImportError> {
        Self::read_or_december_2010(Some(path), &ImportOptions::default())
    }

    fn build(lines: Vec<lines::Line>) -> Self {
        let mut reading = ImportReport { lines: lines.len() as u64, ..ImportReport::default() };
        let classified = events::classify(lines, &mut reading);
        let products = products(&classified.ordered);
        reading.products = products.len() as u64;
        let events = events::build(classified, &products, &mut reading);
        Self { products, events, reading }
    }

    /// Returns the orders, sorted by time.
    pub fn sales(&self) -> impl Iterator<Item = &HistoricalOrder> {
        self.events.iter().filter_map(|event| match event {
            RetailEvent::Sale(order) => Some(order),
            RetailEvent::Return(_) => None,
        })
    }
}

/// Reason a line of the file was skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum SkipReason {
    /// The stock code is that of a charge, fee, discount, voucher or correction.
    NotGoods,
    /// The stock code is not a valid SKU: it is empty, too long, or has characters that a SKU can't have.
    NoSku,
    /// The quantity is 0 or less outside of a cancellation: a write-off.
    WriteOff,
    /// The price is below half a penny.
    NoPrice,
    /// The quantity exceeds the maximum of an order line.
    TooMany,
    /// The line of a cancellation has no negative quantity.
    NothingReturned,
    /// The line returns a SKU without a kept order in the file, so the shop does not have the product.
    UnknownReturn,
    /// The invoice has more lines than an order can have.
    LongInvoice,
}

impl fmt::Display for SkipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NotGoods => "not a product (charge, fee, discount, voucher or correction)",
            Self::NoSku => "invalid SKU",
            Self::WriteOff => "quantity of 0 or less outside of a cancellation",
            Self::NoPrice => "price below half a penny",
            Self::TooMany => "quantity above the order limit",
            Self::NothingReturned => "cancellation without a negative quantity",
            Self::UnknownReturn => "return of a SKU without an order in the file",
            Self::LongInvoice => "invoice with more lines than an order can have",
        })
    }
}

/// Number of skipped lines, by reason.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct SkippedLines(BTreeMap<SkipReason, u64>);

impl SkippedLines {
    fn count(&mut self, reason: SkipReason, lines: u64) {
        if lines > 0 {
            *self.0.entry(reason).or_default() += lines;
        }
    }

    /// Returns the number of lines skipped for a reason.
    pub fn of(&self, reason: SkipReason) -> u64 {
        self.0.get(&reason).copied().unwrap_or(0)
    }

    /// Returns the number of skipped lines.
    pub fn total(&self) -> u64 {
        self.0.values().sum()
    }

    /// Returns each reason that occurred, with its number of lines.
    pub fn iter(&self) -> impl Iterator<Item = (SkipReason, u64)> + '_ {
        self.0.iter().map(|(&reason, &lines)| (reason, lines))
    }
}

#[derive(Default)]
struct ProductStats<'a> {
    names: HashMap<&'a str, u64>,
    prices: HashMap<i64, u64>,
    demand: u64,
}

/// Returns every ordered SKU with its most frequent name and price, sorted by SKU.
fn products(lines: &[OrderedLine]) -> Vec<Product> {
    let mut stats: BTreeMap<&Sku, ProductStats<'_>> = BTreeMap::new();
    for line in lines {
        let product = stats.entry(&line.sku).or_default();
        if !line.description.is_empty() {
            *product.names.entry(&line.description).or_default() += 1;
        }
        *product.prices.entry(line.price_pence).or_default() += 1;
        product.demand += u64::from(line.quantity.get());
    }
    stats
        .into_iter()
        .map(|(sku, product)| Product {
            sku: sku.clone(),
            name: most_frequent(product.names)
                .map_or_else(|| sku.to_string(), |name| name.chars().take(MAX_NAME_LENGTH).collect()),
            price_pence: most_frequent(product.prices)
                .expect("every product has an order line, and every line has a price"),
            demand: product.demand,
        })
        .collect()
}

/// Returns the value with the highest count, and the smallest of several, so that a file always gives the same
/// products.
fn most_frequent<T: Ord + Hash + Copy>(counts: HashMap<T, u64>) -> Option<T> {
    counts.into_iter().max_by(|a, b| a.1.cmp(&b.1).then(b.0.cmp(&a.0))).map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_smallest_of_equally_frequent_values_is_used() {
        assert_eq!(most_frequent(HashMap::from([(3, 2), (1, 2), (2, 1)])), Some(1));
        assert_eq!(most_frequent(HashMap::from([(3, 3), (1, 2)])), Some(3));
        assert_eq!(most_frequent(HashMap::<i64, u64>::new()), None);
    }
}
