//! Reads the retail file in `data/` and invalid files, seeds its products, and replays its orders.

use std::{io::Write, path::PathBuf, time::Duration};

use driver::{
    OperatorToken, Rate, RunConfig, RunLimit, acknowledgement_log,
    replay::{self, Pace, ReplayError, ReturnsConfig},
    retail::{ImportError, RetailDataset, RetailEvent, SkipReason},
    seed::{DemandCoverage, SeedError, SeedProduct, SeedReport, Seeder},
};
use flate2::{Compression, write::GzEncoder};
use time::macros::datetime;

use crate::server::{Server, token};

const HEADER: &str = "invoice,stock_code,description,quantity,invoiced_at,unit_price,customer_id,country\n";

fn december() -> RetailDataset {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../data/online-retail-2010-12.csv.gz");
    RetailDataset::read(&path).unwrap()
}

fn read(content: &[u8]) -> Result<RetailDataset, ImportError> {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    file.write_all(content).unwrap();
    RetailDataset::read(file.path())
}

fn lines(lines: &str) -> Result<RetailDataset, ImportError> {
    read(format!("{HEADER}{lines}").as_bytes())
}

fn gzip(content: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(content).unwrap();
    encoder.finish().unwrap()
}

#[test]
fn all_lines_of_december_2010_are_accounted_for() {
    let RetailDataset { products, events, reading } = december();
    assert_eq!((reading.lines, reading.invoices, reading.cancellations), (42_481, 2_025, 326));
    assert_eq!((reading.products, reading.orders, reading.order_lines), (2_722, 1_550, 41_315));
    assert_eq!((reading.returns, reading.return_lines), (295, 688));
    let skipped = [SkipReason::NotGoods, SkipReason::WriteOff, SkipReason::NoPrice, SkipReason::UnknownReturn]
        .map(|reason| reading.skipped.of(reason));
    assert_eq!(skipped, [195, 70, 203, 10]);
    assert_eq!(reading.skipped.total(), 478);
    assert_eq!(reading.order_lines + reading.return_lines + reading.skipped.total(), reading.lines);
    assert_eq!(reading.orders + reading.returns + reading.invoices_skipped, reading.invoices);
    assert_eq!(products.len(), 2_722);
    assert_eq!(products.iter().map(|product| product.demand).sum::<u64>(), 358_749);
    assert_eq!(events.len(), 1_845);
    assert!(events.is_sorted_by_key(RetailEvent::at));
}

#[test]
fn orders_and_products_match_the_file() {
    let retail = december();
    let first = retail.sales().next().unwrap();
    assert_eq!(first.invoice, "536365");
    assert_eq!(first.at, datetime!(2010-12-01 08:26));
    assert_eq!(first.customer.as_ref().unwrap().as_str(), "17850");
    assert_eq!(first.lines.len(), 7);
    assert_eq!((first.lines[0].sku.as_str(), first.lines[0].quantity.get()), ("85123A", 6));
    let heart = retail.products.iter().find(|product| product.sku.as_str() == "85123A").unwrap();
    assert_eq!((heart.name.as_str(), heart.price_pence), ("WHITE HANGING HEART T-LIGHT HOLDER", 295));
    assert_eq!(retail.sales().map(|sale| sale.lines.len()).max(), Some(674));
}

#[test]
fn codes_that_differ_in_case_are_one_product_with_its_most_frequent_name_and_price() {
    let retail = lines(
        "1,85123a,HEART,1,2010-12-01T08:00,2.55,,UK\n\
         1, 85123A ,HEART,2,2010-12-01T08:00,2.554,,UK\n\
         2,85123A,LOST,3,2010-12-01T08:01,9.99,7,UK\n",
    )
    .unwrap();
    let [product] = &retail.products[..] else { panic!("{:?}", retail.products) };
    assert_eq!(
        (product.sku.as_str(), product.name.as_str(), product.price_pence, product.demand),
        ("85123A", "HEART", 255, 6)
    );
}

#[test]
fn skipped_lines_are_counted_by_reason() {
    let retail = lines(
        "1,POST,POSTAGE,1,2010-12-01T08:00,18,,F\n\
         1,,NAMELESS,1,2010-12-01T08:00,18,,F\n\
         1,A,A,0,2010-12-01T08:00,1,,F\n\
         1,A,A,1,2010-12-01T08:00,0.004,,F\n\
         1,A,A,1000001,2010-12-01T08:00,1,,F\n\
         C2,A,A,1,2010-12-01T08:00,1,,F\n\
         C2,A,A,-1,2010-12-01T08:00,1,,F\n",
    )
    .unwrap();
    let all = [
        SkipReason::NotGoods,
        SkipReason::NoSku,
        SkipReason::WriteOff,
        SkipReason::NoPrice,
        SkipReason::TooMany,
        SkipReason::NothingReturned,
        SkipReason::UnknownReturn,
    ];
    assert!(all.iter().all(|&reason| retail.reading.skipped.of(reason) == 1), "{:?}", retail.reading);
    assert_eq!((retail.reading.orders, retail.reading.returns, retail.reading.invoices_skipped), (0, 0, 2));
}

#[test]
fn an_invoice_with_more_lines_than_an_order_can_have_is_skipped() {
    let long = "1,A,A,1,2010-12-01T08:00,1,,F\n".repeat(1_001);
    let retail = lines(&format!("{long}2,A,A,1,2010-12-01T08:01,1,,F\n")).unwrap();
    assert_eq!((retail.reading.skipped.of(SkipReason::LongInvoice), retail.reading.orders), (1_001, 1));
}

#[test]
fn errors_name_line_and_column() {
    let error = |text: &str| lines(text).unwrap_err().to_string();
    let good = "1,A,A,1,2010-12-01T08:00,1,,F\n";
    assert_eq!(
        error(&format!("{good}1,A,A,six,2010-12-01T08:00,1,,F\n")),
        "line 3: column \"quantity\": \"six\" is not an integer"
    );
    assert_eq!(
        error("1,A,A,1,yesterday,1,,F\n"),
        "line 2: column \"invoiced_at\": \"yesterday\" is not a time, e.g. 2010-12-01T08:26"
    );
    assert_eq!(
        error("1,A,A,1,2010-12-01T08:00,cheap,,F\n"),
        "line 2: column \"unit_price\": \"cheap\" is not a decimal number such as 2.55"
    );
    assert!(error("1,A,A,1,2010-12-01T08:00,1,a b,F\n").starts_with("line 2: column \"customer_id\": \"a b\""));
    assert_eq!(error(&format!("{good}{good}1,A\n")), "line 4: has 2 fields, the header has 8");
    assert_eq!(error(""), "the file has no lines");
    assert_eq!(read(b"").unwrap_err().to_string(), "the file has no lines");
    let missing = read(b"invoice,stock_code,quantity\n1,A,1\n").unwrap_err().to_string();
    assert_eq!(
        missing,
        "line 1: missing columns: description, invoiced_at, unit_price, customer_id; the file has invoice, stock_code, quantity"
    );
    let latin = [b"\xef\xbb\xbf", HEADER.as_bytes(), b"1,A,\xa3,1,2010-12-01T08:00,1,,F\n"].concat();
    assert_eq!(
        read(&latin).unwrap_err().to_string(),
        "line 2: not valid UTF-8; name the file's encoding with --encoding"
    );
    assert!(
        RetailDataset::read("/nowhere.csv".as_ref()).unwrap_err().to_string().starts_with("cannot open /nowhere.csv")
    );
}

#[test]
fn a_truncated_or_corrupt_archive_is_reported_with_the_last_complete_line() {
    let many: String = (0..20_000).map(|n| format!("{n},SKU-{n},THING {n},1,2010-12-01T08:00,1.{n:02},,F\n")).collect();
    let whole = gzip(format!("{HEADER}{many}").as_bytes());
    assert_eq!(read(&whole).unwrap().reading.lines, 20_000);
    let error = read(&whole[..whole.len() / 2]).unwrap_err();
    assert!(matches!(error, ImportError::Truncated { line } if (1_000..20_000).contains(&line)), "{error}");
    let mut flipped = whole.clone();
    flipped.iter_mut().skip(whole.len() / 2).take(64).for_each(|byte| *byte ^= 0x55);
    let error = read(&flipped).unwrap_err();
    assert!(matches!(error, ImportError::Broken { .. }), "{error}");
}

fn seeder(server: &Server) -> Seeder {
    Seeder::new(server.targets(), server.targets(), token())
}

async fn seed(server: &Server, products: &[SeedProduct]) -> SeedReport {
    let mut last = None;
    let report = seeder(server).run(products, |progress| last = Some(progress)).await.unwrap();
    let last = last.unwrap();
    assert_eq!(last.done, last.of);
    report
}

#[tokio::test]
async fn seeding_again_changes_nothing() {
    let server = Server::healthy();
    let products = december().seed_products(DemandCoverage::default());
    let report = seed(&server, &products).await;
    assert_eq!((report.products, report.products_put, report.stocked), (2_722, 2_722, 2_722));
    let stock = server.state.data.lock().stock.clone();
    assert!(products.iter().all(|product| stock[&product.sku] == i64::try_from(product.stock).unwrap()));

    let again = seed(&server, &products).await;
    assert_eq!((again.products_put, again.stocked, again.stocked_before), (0, 0, 2_722));
    assert_eq!(server.state.data.lock().stock, stock);
    assert_eq!(server.state.data.lock().puts, 2_722);
}

#[tokio::test]
async fn a_different_quantity_is_reported_and_changes_no_stock() {
    let server = Server::healthy();
    let retail = december();
    seed(&server, &retail.seed_products("0.5".parse().unwrap())).await;
    let stock = server.state.data.lock().stock.clone();
    let report = seed(&server, &retail.seed_products("2".parse().unwrap())).await;
    assert_eq!((report.stocked, report.stocked_otherwise.len()), (0, 2_722));
    assert_eq!(server.state.data.lock().stock, stock);
    assert!(report.to_string().contains("their stock was not changed"), "{report}");
}

#[tokio::test]
async fn a_changed_product_is_updated() {
    let server = Server::healthy();
    let mut products: Vec<SeedProduct> =
        december().seed_products(DemandCoverage::default()).into_iter().take(10).collect();
    seed(&server, &products).await;
    products[3].price_pence += 1;
    products[7].stock = 0;
    let report = seed(&server, &products).await;
    assert_eq!((report.products_put, report.stocked_before, report.stocked_otherwise.len()), (1, 9, 0));
}

#[tokio::test]
async fn a_wrong_token_is_reported() {
    let server = Server::healthy();
    let products = december().seed_products(DemandCoverage::default());
    let wrong = Seeder { token: OperatorToken::new("wrong").unwrap(), ..seeder(&server) };
    let error = wrong.run(&products, |_| {}).await.unwrap_err();
    assert!(matches!(error, SeedError::Refused { status: 401, .. }), "{error}");
    assert!(error.to_string().contains("operator token"), "{error}");
    assert!(!format!("{wrong:?}").contains("wrong\""), "a token is not shown");
}

fn rate(rate: f64) -> Rate {
    Rate::new(rate).unwrap()
}

async fn seeded(retail: &RetailDataset) -> Server {
    let server = Server::healthy();
    seeder(&server).run(&retail.seed_products(DemandCoverage::default()), |_| {}).await.unwrap();
    server
}

#[tokio::test]
async fn every_order_and_return_is_sent_once() {
    let retail = december();
    let server = seeded(&retail).await;
    let dir = tempfile::tempdir().unwrap();
    let path = acknowledgement_log::path(dir.path(), "december");
    let config = RunConfig { ledger: Some(path.clone()), ..RunConfig::new(server.targets()) };
    let returns = ReturnsConfig { inventory: server.targets(), token: token() };
    let summary = replay::run(config, &retail, Pace::PerSecond(rate(1_000.0)), Some(returns), |_| {}).await.unwrap();

    assert_eq!((summary.planned, summary.acknowledged, summary.settled.confirmed), (1_550, 1_550, 1_550), "{summary}");
    assert_eq!((summary.adjustments.planned, summary.adjustments.made), (688, 688));
    assert!(summary.is_complete(), "{summary}");
    assert_eq!(acknowledgement_log::read(&path).unwrap().len(), 1_550);
    let data = server.state.data.lock();
    assert_eq!(data.orders.len(), 1_550);
    assert_eq!(data.bodies.iter().map(|body| body.lines.len()).sum::<usize>(), 41_315);
    let returned = data.adjustments.values().filter(|adjustment| adjustment.reason == "return");
    assert_eq!(returned.count(), 688);
}

#[tokio::test]
async fn original_times_are_scaled() {
    let mut retail = december();
    // The first day, from 08:26 to 17:37, takes less than two seconds at 18,000 times the original pace.
    let first = retail.events[0].at().date();
    retail.events.retain(|event| event.at().date() == first);
    let whole_day = retail.events.last().unwrap().at() - retail.events[0].at();
    let server = seeded(&retail).await;
    let summary = replay::run(RunConfig::new(server.targets()), &retail, Pace::Speedup(rate(18_000.0)), None, |_| {})
        .await
        .unwrap();
    assert_eq!(summary.acknowledged as usize, retail.sales().count());
    assert_eq!(summary.adjustments.planned, 0);
    let expected = whole_day.as_seconds_f64() / 18_000.0;
    assert!(summary.seconds > expected - 0.05, "{} s for {expected} s", summary.seconds);
}

#[tokio::test]
async fn a_replay_beyond_the_time_limit_sends_nothing() {
    let retail = december();
    let server = Server::healthy();
    let limit = RunLimit { orders: 1_000_000, sending: Duration::from_secs(60) };
    let config = RunConfig { limit, ..RunConfig::new(server.targets()) };
    let error = replay::run(config, &retail, Pace::Speedup(rate(1.0)), None, |_| {}).await.unwrap_err();
    assert!(matches!(error, ReplayError::TooLong { .. }), "{error}");
    assert_eq!(server.state.requests(), 0);
}
