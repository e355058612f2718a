//! Reads CSV files and workbooks into rows of text, and finds their header.

use std::io::{Cursor, ErrorKind, Read};

use calamine::{Data, Reader as _};
use csv::StringRecord;
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use flate2::read::MultiGzDecoder;

use super::{ImportError, ImportOptions};

/// Maximum size of a file, and of the content of a gzip file. The whole Online Retail data has 44 MiB.
pub(super) const MAX_BYTES: u64 = 256 << 20;
/// Number of rows to search for the header, because titles can precede it.
const HEADER_ROWS: usize = 50;

/// The required columns, each with its other names. Case, spaces and punctuation are ignored.
const COLUMNS: [&[&str]; 7] = [
    &["invoice", "invoice_no", "invoice_number", "invoice_id"],
    &["stock_code", "sku", "product_code"],
    &["description", "product_name"],
    &["quantity", "qty"],
    &["invoiced_at", "invoice_date", "date"],
    &["unit_price", "price"],
    &["customer_id", "customer_no", "customer"],
];

/// A row that is not empty.
pub(super) struct Row {
    pub(super) line: u64,
    pub(super) cells: StringRecord,
}

/// The header of a file and the rows below it.
pub(super) struct Table {
    pub(super) header: StringRecord,
    /// The position of each of [`COLUMNS`].
    pub(super) columns: [usize; COLUMNS.len()],
    pub(super) rows: Vec<Row>,
    /// Whether the file's format suggests that `1.250` has decimals.
    pub(super) implies_decimal_point: bool,
    /// The encoding, if it was guessed.
    pub(super) guessed_encoding: Option<&'static str>,
}

/// Reads a table. The format is recognized by the content.
pub(super) fn read(file: impl Read, options: &ImportOptions) -> Result<Table, ImportError> {
    let mut bytes = read_bytes(file)?;
    if bytes.starts_with(b"\x1f\x8b") {
        bytes = read_bytes(MultiGzDecoder::new(&bytes[..]))?;
    }
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        read_workbook(&bytes, options)
    } else {
        read_csv(&bytes, options)
    }
}

fn read_bytes(from: impl Read) -> Result<Vec<u8>, ImportError> {
    let mut bytes = Vec::new();
    match from.take(MAX_BYTES + 1).read_to_end(&mut bytes) {
        Ok(length) if length as u64 > MAX_BYTES => Err(ImportError::TooLarge),
        Ok(_) => Ok(bytes),
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            Err(ImportError::Truncated { line: line_breaks(&bytes) })
        }
        Err(source) => Err(ImportError::Broken { line: line_breaks(&bytes), source }),
    }
}

fn line_breaks(bytes: &[u8]) -> u64 {
    bytes.iter().filter(|byte| **byte == b'\n').count() as u64
}

fn read_csv(bytes: &[u8], options: &ImportOptions) -> Result<Table, ImportError> {
    let known = match &options.encoding {
        Some(name) => {
            Some(Encoding::for_label(name.as_bytes()).ok_or_else(|| ImportError::UnknownEncoding(name.clone()))?)
        }
        None => unicode_encoding(bytes),
    };
    let (text, encoding, malformed) = known.unwrap_or_else(|| guess_code_page(bytes)).decode(bytes);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if malformed {
        let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        return Err(ImportError::Encoding { line: line_breaks(valid.as_bytes()) + 1, encoding: encoding.name() });
    }
    let header_score =
        |delimiter: &u8| csv_rows(&text, *delimiter).take(HEADER_ROWS).flatten().map(|row| row.known_columns()).max();
    // A tie goes to the last delimiter.
    let delimiter = [b'|', b'\t', b';', b','].into_iter().max_by_key(header_score).unwrap_or(b',');
    Ok(Table {
        implies_decimal_point: delimiter == b',',
        guessed_encoding: known.is_none().then(|| encoding.name()),
        ..Table::new(csv_rows(&text, delimiter).collect::<Result<_, _>>()?)?
    })
}

fn unicode_encoding(bytes: &[u8]) -> Option<&'static Encoding> {
    Encoding::for_bom(bytes).map(|(encoding, _)| encoding).or_else(|| match bytes {
        [1..=127, 0, ..] => Some(UTF_16LE),
        [0, 1..=127, ..] => Some(UTF_16BE),
        _ => std::str::from_utf8(bytes).is_ok().then_some(UTF_8),
    })
}

fn guess_code_page(bytes: &[u8]) -> &'static Encoding {
    let mut detector = chardetng::EncodingDetector::new();
    bytes.split_inclusive(|byte| *byte == b'\n').filter(|line| !line.is_ascii()).for_each(|line| {
        detector.feed(line, false);
    });
    // Prefer Western European: a British file often has no other hint than the pound sign.
    detector.guess(Some(b"uk"), false)
}

fn csv_rows(text: &str, delimiter: u8) -> impl Iterator<Item = Result<Row, csv::Error>> {
    let reader =
        csv::ReaderBuilder::new().delimiter(delimiter).has_headers(false).flexible(true).from_reader(text.as_bytes());
    let row = |cells: StringRecord| {
        // The position of a record is before the blank lines that precede it.
        let (line, start) = cells.position().map_or((0, 0), |position| (position.line(), position.byte() as usize));
        let blank = text.as_bytes()[start..].iter().take_while(|byte| **byte == b'\n').count();
        Row::new(line + blank as u64, cells)
    };
    reader.into_records().filter_map(move |record| record.map(row).transpose())
}

/// Reads the selected sheet, or the only one with the required columns.
fn read_workbook(bytes: &[u8], options: &ImportOptions) -> Result<Table, ImportError> {
    let mut workbook = calamine::open_workbook_auto_from_rs(Cursor::new(bytes))?;
    let (names, mut tables, mut first_error) = (workbook.sheet_names(), Vec::new(), None);
    for name in names.iter().filter(|name| options.sheet.as_ref().is_none_or(|sheet| sheet == *name)) {
        let range = workbook.worksheet_range(name)?;
        let first_line = range.start().map_or(1, |(row, _)| u64::from(row) + 1);
        let rows = range
            .rows()
            .zip(first_line..)
            .filter_map(|(cells, line)| Row::new(line, cells.iter().map(cell_text).collect()));
        match Table::new(rows.collect()) {
            Ok(table) => tables.push(table),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    match (tables.pop(), first_error) {
        (Some(table), _) if tables.is_empty() => Ok(Table { implies_decimal_point: true, ..table }),
        (None, Some(error)) => Err(error),
        _ => Err(ImportError::Sheet(names)),
    }
}

fn cell_text(cell: &Data) -> String {
    let Data::DateTime(time) = cell else { return cell.to_string() };
    let (year, month, day, hour, minute, second, _) = time.to_ymd_hms_milli();
    format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}")
}

impl Table {
    fn new(mut rows: Vec<Row>) -> Result<Self, ImportError> {
        let candidates = rows.iter().take(HEADER_ROWS).enumerate().rev();
        let (index, _) = candidates.max_by_key(|(_, row)| row.known_columns()).ok_or(ImportError::Empty)?;
        let header = rows.drain(..=index).next_back().ok_or(ImportError::Empty)?;
        let (mut columns, mut missing, line) = ([0; COLUMNS.len()], Vec::new(), header.line);
        for (column, names) in columns.iter_mut().zip(COLUMNS) {
            match header.positions(names)[..] {
                [] => missing.push(names[0]),
                [position] => *column = position,
                _ => return Err(ImportError::DuplicateColumn { line, column: names[0] }),
            }
        }
        if !missing.is_empty() {
            let found = header.cells.iter().collect::<Vec<_>>().join(", ");
            return Err(ImportError::MissingColumns {
                line,
                columns: missing,
                found: found.chars().filter(|c| !c.is_control()).take(300).collect(),
            });
        }
        // Concatenated files repeat the header.
        rows.retain(|row| row.cells != header.cells);
        let expected = header.width();
        if let Some(row) = rows.iter().find(|row| row.cells.len() < expected || row.width() > header.cells.len()) {
            return Err(ImportError::Fields { line: row.line, found: row.cells.len(), expected });
        }
        if rows.is_empty() {
            return Err(ImportError::Empty);
        }
        Ok(Self { header: header.cells, columns, rows, implies_decimal_point: false, guessed_encoding: None })
    }
}

impl Row {
    fn new(line: u64, cells: StringRecord) -> Option<Self> {
        Some(Self { line, cells }).filter(|row| row.width() > 0)
    }

    /// Returns the number of cells, without the empty ones at the end.
    fn width(&self) -> usize {
        self.cells.len() - self.cells.iter().rev().take_while(|cell| cell.trim().is_empty()).count()
    }

    fn known_columns(&self) -> usize {
        COLUMNS.iter().filter(|names| !self.positions(names).is_empty()).count()
    }

    /// Returns the positions of the first of these names that occurs.
    fn positions(&self, names: &[&str]) -> Vec<usize> {
        let normalize = |name: &str| name.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
        let cells: Vec<_> = self.cells.iter().map(normalize).collect();
        let name = names.iter().map(|name| normalize(name)).find(|name| cells.contains(name));
        (0..cells.len()).filter(|index| Some(&cells[*index]) == name.as_ref()).collect()
    }
}
