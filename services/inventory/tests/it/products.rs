//! Products and stock adjustments.

use contracts::event::{Event, ProductUpserted, Topic};
use futures::future::join_all;
use serde_json::json;

use crate::env::{TestEnv, wait_for};

fn body(name: &str, minor: i64) -> serde_json::Value {
    json!({"name": name, "unit_price": {"minor": minor, "currency": "GBP"}})
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_stored_product_is_published_and_only_changes_get_a_new_version() {
    let env = TestEnv::start().await;
    let catalogue = env.record_topic(Topic::Catalog);
    let path = "/products/BANK%20CHARGES";

    let (status, created) = env.put(path, body("MUG", 255)).await;
    assert_eq!(status, 201);
    let expected = |name: &str, minor: i64, version: i64| json!({"sku": "BANK CHARGES", "name": name, "unit_price": {"minor": minor, "currency": "GBP"}, "version": version});
    assert_eq!(created, expected("MUG", 255, 1));
    assert_eq!(env.level("BANK%20CHARGES").await, (0, 0));
    assert_eq!(env.put(path, body("MUG", 255)).await, (200.try_into().unwrap(), expected("MUG", 255, 1)));
    assert_eq!(env.put(path, body("MUG", 300)).await, (200.try_into().unwrap(), expected("MUG", 300, 2)));
    assert_eq!(env.put(path, body("CUP", 300)).await, (200.try_into().unwrap(), expected("CUP", 300, 3)));
    assert_eq!(env.get(path).await, (200.try_into().unwrap(), expected("CUP", 300, 3)));
    env.put("/products/Z", body("LAST", 1)).await;

    let published =
        wait_for("five events", async || Some(catalogue.messages()).filter(|messages| messages.len() >= 5)).await;
    let events: Vec<(String, String, i64, i64)> = published
        .iter()
        .map(|message| {
            assert_eq!(message.event_type.as_deref(), Some(ProductUpserted::TYPE));
            let product: ProductUpserted = message.decode().unwrap();
            assert_eq!(message.key, product.sku.as_str());
            (product.sku.to_string(), product.name, product.unit_price.minor, product.version)
        })
        .collect();
    let events: Vec<_> = events.iter().map(|(sku, name, minor, version)| (&**sku, &**name, *minor, *version)).collect();
    let expected = [
        ("BANK CHARGES", "MUG", 255, 1),
        ("BANK CHARGES", "MUG", 255, 1),
        ("BANK CHARGES", "MUG", 300, 2),
        ("BANK CHARGES", "CUP", 300, 3),
        ("Z", "LAST", 1, 1),
    ];
    assert_eq!(events, expected);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn products_are_listed_in_pages_ordered_by_sku() {
    let env = TestEnv::start().await;
    let skus = ["a", "B", "A", "10 B", "_", "10"];
    env.stock_up(&skus.map(|sku| (sku, 0))).await;
    let mut listed = Vec::new();
    let mut cursor = String::new();
    for page in 0.. {
        let (status, list) = env.get(&format!("/products?limit=2{cursor}")).await;
        assert_eq!(status, 200, "{list}");
        listed.extend(list["items"].as_array().unwrap().iter().map(|item| item["sku"].as_str().unwrap().to_owned()));
        match list["next_cursor"].as_str() {
            Some(next) => cursor = format!("&cursor={}", next.replace(' ', "%20")),
            None => {
                assert_eq!(page, 2);
                break;
            }
        }
    }
    assert_eq!(listed, ["10", "10 B", "A", "B", "_", "a"]);
    let (_, all) = env.get("/products").await;
    assert_eq!((all["items"].as_array().unwrap().len(), &all["next_cursor"]), (6, &json!(null)));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_requests_create_a_product_once() {
    let env = TestEnv::start().await;
    let catalogue = env.record_topic(Topic::Catalog);
    let puts = (0..20).map(|_| env.put("/products/A", body("MUG", 255)));
    let responses = futures::future::join_all(puts).await;
    assert_eq!(responses.iter().filter(|(status, _)| *status == 201).count(), 1);
    assert!(responses.iter().all(|(_, product)| product["version"] == 1), "{responses:?}");
    env.put("/products/B", body("MUG", 255)).await;
    wait_for("the last event", async || catalogue.with_key("B").pop()).await;
    let versions: Vec<_> =
        catalogue.with_key("A").iter().map(|message| message.decode::<ProductUpserted>().unwrap().version).collect();
    assert_eq!(versions, [1; 20]);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_openapi_description_lists_all_paths() {
    let env = TestEnv::start().await;
    let (status, description) = env.get("/openapi.json").await;
    assert_eq!(status, 200);
    let paths: Vec<_> = description["paths"].as_object().unwrap().keys().cloned().collect();
    let expected = [
        "/products",
        "/products/{sku}",
        "/recounts",
        "/reservations",
        "/reservations/{order_id}",
        "/reservations/{order_id}/confirm",
        "/stock",
        "/stock/{sku}",
        "/stock/{sku}/adjustments",
    ];
    assert_eq!(paths, expected);
    let (status, health) = env.get("/readyz").await;
    assert_eq!((status.as_u16(), &health["ready"]), (200, &json!(true)), "{health}");
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_returns_the_original_adjustment_and_a_different_body_is_rejected() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 0), ("B", 0)]).await;
    let (status, first) = env.adjust("A", 7, Some("monday")).await;
    assert_eq!(status, 200);
    assert_eq!(first["stock"], json!({"sku": "A", "available": 7, "reserved": 0, "version": 1}));
    assert_eq!((&first["delta"], &first["reason"]), (&json!(7), &json!("count")));

    env.adjust("A", 5, None).await;
    assert_eq!(env.adjust("A", 7, Some("monday")).await, (status, first));
    assert_eq!(env.level("A").await, (12, 0));

    for (sku, delta) in [("A", 8), ("A", -7), ("B", 7)] {
        let (status, problem) = env.adjust(sku, delta, Some("monday")).await;
        assert_eq!(status, 422, "{problem}");
        assert_eq!(problem["type"], "urn:plumbline:problem:idempotency-key-reused");
    }
    assert_eq!((env.level("A").await, env.level("B").await), ((12, 0), (0, 0)));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stock_is_never_negative_and_a_rejected_adjustment_is_not_stored() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 7)]).await;
    let (status, problem) = env.adjust("A", -8, Some("loss")).await;
    assert_eq!(status, 409);
    assert!(problem["detail"].as_str().unwrap().contains("only 7 available"), "{problem}");
    assert_eq!(env.level("A").await, (7, 0));
    // The same request succeeds once enough stock is available.
    env.adjust("A", 1, None).await;
    let (status, _) = env.adjust("A", -8, Some("loss")).await;
    assert_eq!(status, 200);
    assert_eq!(env.level("A").await, (0, 0));
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_retries_adjust_stock_once() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 0)]).await;
    let responses = join_all((0..20).map(|_| env.adjust("A", 7, Some("k")))).await;
    assert!(responses.iter().all(|response| *response == responses[0]), "{responses:?}");
    assert_eq!(responses[0].0, 200);
    assert_eq!(env.level("A").await, (7, 0));
    let (rows,): (i64,) =
        sqlx::query_as("SELECT count(*) FROM stock_adjustments").fetch_one(&env.database).await.unwrap();
    assert_eq!(rows, 1);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_adjustments_of_two_products_with_one_key_adjust_one() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 0), ("B", 0)]).await;
    for round in 0..20 {
        let key = format!("k{round}");
        let (one, other) = tokio::join!(env.adjust("A", 1, Some(&key)), env.adjust("B", 1, Some(&key)));
        let mut statuses = [one.0.as_u16(), other.0.as_u16()];
        statuses.sort_unstable();
        assert_eq!(statuses, [200, 422], "{one:?} {other:?}");
    }
    assert_eq!(env.level("A").await.0 + env.level("B").await.0, 20);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_adjustments_never_remove_more_than_is_available() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 30)]).await;
    let responses = join_all((0..50).map(|_| env.adjust("A", -1, None))).await;
    let count = |status: u16| responses.iter().filter(|(found, _)| *found == status).count();
    assert_eq!((count(200), count(409)), (30, 20));
    let mut remaining: Vec<i64> =
        responses.iter().filter_map(|(_, response)| response["stock"]["available"].as_i64()).collect();
    remaining.sort_unstable();
    assert_eq!(remaining, (0..30).collect::<Vec<_>>());
    assert_eq!(env.stock_of("A").await.version, 31);
    env.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recount_repairs_lost_updates_and_covers_oversold_units() {
    let env = TestEnv::start().await;
    env.stock_up(&[("A", 5), ("B", 5), ("C", 5)]).await;
    for _ in 0..2 {
        env.reserve(contracts::OrderId::generate(), &[("A", 4), ("B", 1), ("C", 1)]).await;
        sqlx::query("UPDATE stock SET available = 5, reserved = 0 WHERE sku <> 'C'")
            .execute(&env.database)
            .await
            .unwrap();
    }
    let recount = |token, skus| {
        crate::env::send(
            env.request(reqwest::Method::POST, "/recounts").bearer_auth(token).json(&json!({"skus": skus})),
        )
    };
    let (token, skus) = (crate::env::TOKEN, &["A", "B", "C", "UNKNOWN"][..]);
    assert_eq!(recount("wrong", skus).await.0, 401);
    assert_eq!(recount(token, &[]).await.0, 400);
    let (_, page) = recount(token, skus).await;
    assert_eq!(Vec::from_iter(page["items"].as_array().unwrap().iter().map(|item| item["oversold"].clone())), [3, 0]);
    assert_eq!([env.level("A").await, env.level("B").await, env.level("C").await], [(0, 8), (3, 2), (3, 2)]);
    assert_eq!(recount(token, skus).await.1["items"], json!([]));
    env.end().await;
}
