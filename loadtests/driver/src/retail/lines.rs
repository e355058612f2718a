//! Parses the rows of a retail file and reports where and why they are invalid.

use std::collections::BTreeMap;

use contracts::CustomerId;
use time::PrimitiveDateTime;

use super::{
    DateOrder, DecimalMark, ImportError, ImportOptions, InvalidValue,
    table::{Row, Table},
    values,
};

/// A line with its fields parsed but not checked any further.
pub(super) struct Line {
    pub(super) invoice: String,
    /// Trimmed and in upper case.
    pub(super) code: String,
    pub(super) description: String,
    pub(super) quantity: i64,
    pub(super) at: PrimitiveDateTime,
    pub(super) price_pence: i64,
    pub(super) customer: Option<CustomerId>,
}

/// The required columns, in the order of [`Table::columns`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Column {
    Invoice,
    Code,
    Description,
    Quantity,
    Time,
    Price,
    Customer,
}

const ROUNDED: &str = "was rounded by a spreadsheet; format the column as text and export it again";
const AMBIGUOUS_DATE: &str = "can begin with the day or the month; pass --dates day-first or --dates month-first";
const AMBIGUOUS_NUMBER: &str = "can have decimals or thousands; pass --decimal point or --decimal comma";

pub(super) fn parse(table: &Table, options: &ImportOptions) -> Result<Vec<Line>, ImportError> {
    let mut parser = Parser { table, errors: BTreeMap::new() };
    let dates = options.dates.unwrap_or_else(|| {
        let orders = [DateOrder::DayFirst, DateOrder::MonthFirst];
        parser.detect(&[Column::Time], orders, values::time).unwrap_or_else(|(row, column)| {
            parser.reject(row, column, AMBIGUOUS_DATE);
            DateOrder::DayFirst
        })
    });
    let decimal = options.decimal.unwrap_or_else(|| {
        let marks = [DecimalMark::Point, DecimalMark::Comma];
        parser.detect(&[Column::Price, Column::Quantity], marks, values::decimal).unwrap_or_else(|(row, column)| {
            if !table.implies_decimal_point || parser.text(row, column).contains(',') {
                parser.reject(row, column, AMBIGUOUS_NUMBER);
            }
            DecimalMark::Point
        })
    });
    let lines = table.rows.iter().filter_map(|row| parser.line(row, dates, decimal)).collect();
    if parser.errors.is_empty() { Ok(lines) } else { Err(ImportError::Values(parser.errors.into_values().collect())) }
}

struct Parser<'a> {
    table: &'a Table,
    /// The first error of each column.
    errors: BTreeMap<Column, InvalidValue>,
}

impl<'a> Parser<'a> {
    /// Returns the notation of the first value that has only one. Without such a value, returns the location of the
    /// first whose meaning depends on the notation.
    fn detect<N: Copy, T: PartialEq>(
        &self,
        columns: &[Column],
        notations: [N; 2],
        parse: fn(&str, N) -> Option<T>,
    ) -> Result<N, (&'a Row, Column)> {
        let mut ambiguous = None;
        for row in &self.table.rows {
            for &column in columns {
                match notations.map(|notation| parse(self.text(row, column), notation)) {
                    [Some(_), None] => return Ok(notations[0]),
                    [None, Some(_)] => return Ok(notations[1]),
                    [first, second] if first != second => ambiguous = ambiguous.or(Some((row, column))),
                    _ => {}
                }
            }
        }
        ambiguous.map_or(Ok(notations[0]), Err)
    }

    fn line(&mut self, row: &'a Row, dates: DateOrder, decimal: DecimalMark) -> Option<Line> {
        let [invoice, code, customer] = [Column::Invoice, Column::Code, Column::Customer]
            .map(|column| self.value(row, column, ROUNDED, values::identifier));
        if invoice == Some("") {
            self.reject(row, Column::Invoice, "must not be empty");
        }
        let quantity = self.value(row, Column::Quantity, "is not an integer", |text| values::integer(text, decimal));
        let at =
            self.value(row, Column::Time, "is not a time, e.g. 2010-12-01T08:26", |text| values::time(text, dates));
        let price =
            self.value(row, Column::Price, "is not a decimal number such as 2.55", |text| values::price(text, decimal));
        let customer = customer.filter(|text| !values::is_missing(text)).map(CustomerId::try_from).transpose();
        let customer = customer.inspect_err(|error| self.reject(row, Column::Customer, &error.to_string())).ok()?;
        Some(Line {
            invoice: invoice?.to_owned(),
            code: code?.to_uppercase(),
            description: self.text(row, Column::Description).replace(char::is_control, " ").trim().to_owned(),
            quantity: quantity?,
            at: at?,
            price_pence: price?,
            customer,
        })
    }

    fn text(&self, row: &'a Row, column: Column) -> &'a str {
        row.cells[self.table.columns[column as usize]].trim()
    }

    fn value<T>(
        &mut self,
        row: &'a Row,
        column: Column,
        problem: &str,
        parse: impl Fn(&'a str) -> Option<T>,
    ) -> Option<T> {
        let value = parse(self.text(row, column));
        if value.is_none() {
            self.reject(row, column, problem);
        }
        value
    }

    fn reject(&mut self, row: &'a Row, column: Column, problem: &str) {
        let (name, value) = (&self.table.header[self.table.columns[column as usize]], self.text(row, column));
        self.errors.entry(column).or_insert_with(|| InvalidValue {
            line: row.line,
            column: name.to_owned(),
            value: value.chars().take(100).collect(),
            problem: problem.to_owned(),
        });
    }
}
