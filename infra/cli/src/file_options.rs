//! Options for reading a retail file.

use std::path::Path;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use driver::retail::{DateOrder, DecimalMark, ImportError, ImportOptions, RetailDataset};

#[derive(Debug, clap::Args)]
#[command(next_help_heading = "File format, if it can't be detected")]
pub(crate) struct FileOptions {
    /// Meaning of a date such as 01/12/2010
    #[arg(long, value_name = "ORDER", value_parser = date_order())]
    dates: Option<DateOrder>,

    /// Decimal mark of a number such as 1,250
    #[arg(long, value_name = "MARK", value_parser = decimal_mark())]
    decimal: Option<DecimalMark>,

    /// Encoding of a CSV file, e.g. windows-1250
    #[arg(long, value_name = "NAME")]
    encoding: Option<String>,

    /// Sheet of a workbook
    #[arg(long, value_name = "NAME")]
    sheet: Option<String>,
}

impl FileOptions {
    /// Reads a file, or the included orders of December 2010.
    pub(crate) fn read(&self, path: Option<&Path>) -> Result<RetailDataset, ImportError> {
        let options = ImportOptions {
            dates: self.dates,
            decimal: self.decimal,
            encoding: self.encoding.clone(),
            sheet: self.sheet.clone(),
        };
        RetailDataset::read_or_december_2010(path, &options)
    }
}

fn date_order() -> impl TypedValueParser<Value = DateOrder> {
    PossibleValuesParser::new(["day-first", "month-first"])
        .map(|name| if name == "day-first" { DateOrder::DayFirst } else { DateOrder::MonthFirst })
}

fn decimal_mark() -> impl TypedValueParser<Value = DecimalMark> {
    PossibleValuesParser::new(["point", "comma"])
        .map(|name| if name == "point" { DecimalMark::Point } else { DecimalMark::Comma })
}
