//! Read loads and cache stampedes.

use std::{collections::BTreeMap, time::Duration};

use contracts::{Sku, consistency::Level};
use driver::{
    Rate,
    browse::{self, BrowseConfig, Popularity},
    retail::RetailDataset,
    seed::{DemandCoverage, SeedProduct, Seeder},
    stampede::{self, StampedeConfig},
};

use crate::server::{Server, token};

async fn seeded(server: &Server, products: &[SeedProduct]) {
    Seeder::new(server.targets(), server.targets(), token()).run(products, |_| {}).await.unwrap();
}

/// Returns three orders: two with the first product only, one with both.
fn retail() -> RetailDataset {
    let header = "invoice,stock_code,description,quantity,invoiced_at,unit_price,customer_id,country";
    let line =
        |invoice: u32, code: &str| format!("{invoice},{code},THING,1,2010-12-01T08:26,2.55,17850,United Kingdom");
    let lines = [line(1, "10001"), line(2, "10001"), line(3, "10001"), line(3, "10002")];
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), [header.to_owned()].into_iter().chain(lines).collect::<Vec<_>>().join("\n")).unwrap();
    RetailDataset::read(file.path()).unwrap()
}

fn browse_config(server: &Server, rate: Option<f64>) -> BrowseConfig {
    BrowseConfig {
        interrupt: Default::default(),
        inventory: server.targets(),
        token: token(),
        popularity: Popularity::of(&retail()),
        rate: rate.map(|rate| Rate::new(rate).unwrap()),
        duration: Duration::from_secs(1),
        connections: 8,
        level: Level::Eventual,
        write_share: 0.2,
        seed: 1,
    }
}

#[tokio::test]
async fn reads_are_counted_by_store_with_their_ages() {
    let server = Server::healthy();
    seeded(&server, &retail().seed_products(DemandCoverage::default())).await;
    let report = browse::run(browse_config(&server, Some(500.0)), |_| {}).await.unwrap();
    assert_eq!((report.reads + report.writes, report.dropped, report.failed.len()), (500, 0, 0), "{report}");
    assert!(report.writes > 50 && report.by_cache > 100 && report.by_primary > 100, "{report}");
    assert_eq!(report.by_cache + report.by_primary, report.reads);
    assert!((report.hit_ratio - report.by_cache as f64 / report.reads as f64).abs() < 1e-9);
    assert_eq!((report.read_ms.count, report.write_ms.count), (report.reads, report.writes));
    assert!((6.9..7.1).contains(&report.age_ms.max), "{report}");
    let text = report.to_string();
    for words in ["consistency level eventual", "from cache", "send lag"] {
        assert!(text.contains(words), "{words}: {text}");
    }
    // The first product is in three times as many orders as the second.
    let writes = |sku: &str| server.state.data.lock().stocks[sku].len() as f64 - 1.0;
    let (one, other) = (writes("10001"), writes("10002"));
    assert!(one > other, "{one} {other}");
}

#[tokio::test]
async fn a_closed_loop_keeps_sending_and_counts_failures_by_reason() {
    let server = Server::healthy();
    let report = browse::run(browse_config(&server, None), |_| {}).await.unwrap();
    assert_eq!((report.reads, report.open_loop), (0, false), "{report}");
    assert!(report.failed["status 404: there is no such product"] > 100, "{report}");
}

#[tokio::test]
async fn a_stampede_counts_responses_and_cache_loads() {
    let server = Server::healthy();
    let sku = Sku::try_from("WANTED").unwrap();
    seeded(&server, &[SeedProduct { sku: sku.clone(), name: "Wanted".to_owned(), price_pence: 1, stock: 1 }]).await;
    let config = StampedeConfig { inventory: server.targets(), token: token(), sku, callers: 40 };
    let report = stampede::run(config.clone()).await.unwrap();
    assert_eq!((report.callers, report.loads, report.wait_ms.count), (40, Some(40), 40), "{report}");
    assert_eq!((report.by, report.failed), (BTreeMap::from([("primary".to_owned(), 40)]), BTreeMap::new()));
    let refused = stampede::run(StampedeConfig { callers: 0, ..config }).await.unwrap_err();
    assert!(refused.to_string().contains("number of callers must be between 1 and"), "{refused}");
}
