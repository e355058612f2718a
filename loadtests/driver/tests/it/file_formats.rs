//! The same orders as different programs and locales save them.

use std::path::Path;

use driver::retail::{DateOrder, DecimalMark, ImportError, ImportOptions, RetailDataset};

const PLAIN: &str = "invoice,stock_code,description,quantity,invoiced_at,unit_price,customer_id
536365,71053,CAFÉ MUG £5,6,2010-12-01T08:26,2.55,17850
536366,85123A,PIANO,1,2010-12-13T09:05,1234.50,
";

fn read(content: impl AsRef<[u8]>, options: &ImportOptions) -> Result<RetailDataset, ImportError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    RetailDataset::read_or_december_2010(Some(file.path()), options)
}

fn error(content: &str) -> String {
    read(content, &ImportOptions::default()).unwrap_err().to_string()
}

fn edited(replacements: &[(&str, &str)]) -> String {
    replacements.iter().fold(PLAIN.to_owned(), |text, (from, to)| text.replace(from, to))
}

fn assert_same(name: &str, found: Result<RetailDataset, ImportError>) {
    let (found, plain) =
        (found.unwrap_or_else(|error| panic!("{name}: {error}")), read(PLAIN, &ImportOptions::default()).unwrap());
    assert_eq!((found.products, found.events), (plain.products, plain.events), "{name}");
}

#[test]
fn notations_make_no_difference() {
    for (name, text) in [
        ("semicolons", edited(&[(",", ";"), (".", ","), ("1234", "1.234")])),
        ("tabs", edited(&[(",", "\t")])),
        (
            "names",
            edited(&[("invoice,stock_code", "InvoiceNo,StockCode"), ("invoiced_at,unit_price", "Invoice Date,PRICE")]),
        ),
        ("month first", edited(&[("2010-12-01T0", "12/1/2010 "), ("2010-12-13T0", "12/13/2010 ")])),
        ("day first", edited(&[("2010-12-01T", "01/12/2010 "), ("2010-12-13T", "13/12/2010 ")])),
        (
            "floats",
            edited(&[("536365,71053", "536365.0,71053.0"), (",6,", ",6.0,"), ("17850", "17850.0"), (",\n", ",NaN\n")]),
        ),
        ("title and empty rows", format!("\u{feff}Sales, December\r\n\r\n{}", edited(&[("\n", "\r\n,,,,,,\r\n")]))),
    ] {
        assert_same(name, read(text, &ImportOptions::default()));
    }
}

#[test]
fn encodings_are_detected_or_named() {
    let utf16: Vec<u8> = format!("\u{feff}{PLAIN}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes) in [
        ("UTF-16", &utf16[..]),
        ("without a mark", &utf16[2..]),
        ("Latin-1", &encoding_rs::WINDOWS_1252.encode(PLAIN).0),
    ] {
        assert_same(name, read(bytes, &ImportOptions::default()));
    }
    let named = ImportOptions { encoding: Some("macintosh".to_owned()), ..ImportOptions::default() };
    assert_same("named", read(encoding_rs::MACINTOSH.encode(PLAIN).0, &named));
}

#[test]
fn the_sheet_with_the_orders_is_found_in_a_workbook() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/orders.xlsx");
    assert_same("workbook", RetailDataset::read(&path));
    let unknown = ImportOptions { sheet: Some("2011".to_owned()), ..ImportOptions::default() };
    let error = RetailDataset::read_or_december_2010(Some(&path), &unknown).unwrap_err();
    assert_eq!(error.to_string(), "select a sheet with --sheet: Notes, Online Retail");
}

#[test]
fn ambiguous_values_name_the_options_that_settle_them() {
    let text = edited(&[(",", ";"), ("2010-12-01T", "01/12/2010 "), ("2.55", "2,550"), ("1234.50", "7")]);
    let message = error(&text);
    assert!(message.contains("--dates day-first") && message.contains("--decimal comma"), "{message}");
    let options = ImportOptions {
        dates: Some(DateOrder::DayFirst),
        decimal: Some(DecimalMark::Comma),
        ..ImportOptions::default()
    };
    let dataset = read(text, &options).unwrap();
    assert_eq!((dataset.products[0].price_pence, dataset.events[0].at().day()), (255, 1));
}

#[test]
fn all_wrong_columns_are_reported_with_their_true_lines() {
    let message = error(&edited(&[("\n", "\r\n\r\n"), ("536365", "5.36E+05"), ("1234.50", "dear")]));
    let places: Vec<_> = message.lines().map(|line| line.split_once("\": ").unwrap().0).collect();
    assert_eq!(places, ["line 3: column \"invoice", "line 5: column \"unit_price"]);
}
