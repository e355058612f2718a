//! The HTTP API: its OpenAPI description, and problem responses for invalid requests.

use std::collections::BTreeSet;

use contracts::OrderId;
use reqwest::{Method, RequestBuilder};
use serde_json::{Value, json};

use crate::env::{TestClient, TestEnv};

#[tokio::test(flavor = "multi_thread")]
async fn the_openapi_description_is_complete_and_has_no_dangling_references() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let description: Value = order_service.get("/openapi.json").await.json();
    let paths: BTreeSet<&str> = description["paths"].as_object().unwrap().keys().map(String::as_str).collect();
    assert_eq!(
        paths.into_iter().collect::<Vec<_>>(),
        ["/orders", "/orders/{id}", "/orders/{id}/cancel", "/orders/{id}/timeline"]
    );
    let read = &description["paths"]["/orders/{id}"]["get"];
    let names: Vec<_> =
        read["parameters"].as_array().unwrap().iter().map(|one| one["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["Plumbline-Consistency", "Plumbline-Session", "id"]);
    for (status, count) in [("200", 5), ("404", 5), ("503", 1)] {
        assert_eq!(read["responses"][status]["headers"].as_object().unwrap().len(), count, "{status}: {read}");
    }
    assert!(description["paths"]["/orders"]["post"]["responses"]["202"]["headers"]["Plumbline-Session"].is_object());
    let mut references = BTreeSet::new();
    collect(&description, &mut references);
    assert!(references.contains("#/components/schemas/Problem"));
    for reference in references {
        let pointer = reference.strip_prefix('#').unwrap();
        assert!(description.pointer(pointer).is_some(), "{reference}");
    }
}

fn collect(value: &Value, references: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            references.extend(fields.get("$ref").and_then(Value::as_str).map(str::to_owned));
            fields.values().for_each(|field| collect(field, references));
        }
        Value::Array(items) => items.iter().for_each(|item| collect(item, references)),
        _ => {}
    }
}

/// A request with the expected status and the expected pointers or parameters of its errors.
struct Case {
    name: &'static str,
    request: RequestBuilder,
    status: u16,
    locations: &'static [&'static str],
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_rejected_with_the_location_of_each_error() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let cases = [bodies(&order_service), raw_bodies(&order_service), headers(&order_service), urls(&order_service)];
    for Case { name, request, status, locations } in cases.into_iter().flatten() {
        let response = order_service.send(request).await;
        assert_eq!(response.status.as_u16(), status, "{name}: {response}");
        let problem = response.problem(status);
        let reported: Vec<_> = problem
            .errors
            .iter()
            .map(|error| error.pointer.as_deref().or(error.parameter.as_deref()).unwrap())
            .collect();
        assert_eq!(reported, locations, "{name}: {response}");
        assert!(problem.errors.iter().all(|error| !error.detail.is_empty()), "{name}: {response}");
    }
    for table in ["SELECT count(*) FROM orders", "SELECT count(*) FROM idempotency", "SELECT count(*) FROM outbox"] {
        assert_eq!(env.number(table).await, 0, "{table}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_for_malformed_json_has_its_line_and_column() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let response = order_service.send(raw(&order_service, "{\"lines\": [\n  {\"sku\": }\n]}")).await;
    assert!(response.problem(400).errors[0].detail.contains("line 2 column 11"), "{response}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsupported_method_is_answered_with_the_allowed_ones() {
    let env = TestEnv::new().await;
    let order_service = env.instance().await;
    let response = order_service.send(order_service.request(Method::DELETE, "/orders")).await;
    response.problem(405);
    assert_eq!(response.header("allow"), Some("GET, HEAD, POST"));
}

fn bodies(client: &TestClient) -> Vec<Case> {
    let line = |sku: &str, quantity: Value| json!({"lines": [{"sku": sku, "quantity": quantity}]});
    let bodies: Vec<(&'static str, Value, &'static [&'static str])> = vec![
        ("no lines", json!({"lines": []}), &["/lines"]),
        ("too many lines", json!({"lines": vec![json!({"sku": "A", "quantity": 1}); 1_001]}), &["/lines"]),
        ("quantity 0", line("A", json!(0)), &["/lines/0/quantity"]),
        ("negative quantity", line("A", json!(-1)), &["/lines/0/quantity"]),
        ("fractional quantity", line("A", json!(1.5)), &["/lines/0/quantity"]),
        ("quantity over 1,000,000", line("A", json!(1_000_001)), &["/lines/0/quantity"]),
        ("quantity beyond 64 bits", line("A", json!(1e30)), &["/lines/0/quantity"]),
        ("quantity as text", line("A", json!("6")), &["/lines/0/quantity"]),
        ("unknown SKU", line("NOPE", json!(1)), &["/lines/0/sku"]),
        ("SKU in another case", line("a", json!(1)), &["/lines/0/sku"]),
        ("empty SKU", line("", json!(1)), &["/lines/0/sku"]),
        ("SKU too long", line(&"A".repeat(33), json!(1)), &["/lines/0/sku"]),
        ("SKU with an invalid character", line("A/B", json!(1)), &["/lines/0/sku"]),
        ("SKU with a null character", line("A\0", json!(1)), &["/lines/0/sku"]),
        ("SKU as a number", json!({"lines": [{"sku": 85123, "quantity": 1}]}), &["/lines/0/sku"]),
        ("empty customer", json!({"customer_id": "", "lines": [{"sku": "A", "quantity": 1}]}), &["/customer_id"]),
        (
            "customer too long",
            json!({"customer_id": "1".repeat(65), "lines": [{"sku": "A", "quantity": 1}]}),
            &["/customer_id"],
        ),
        ("unknown field", json!({"lines": [{"sku": "A", "quantity": 1}], "colour": "red"}), &["/colour"]),
        ("unknown field in a line", json!({"lines": [{"sku": "A", "quantity": 1, "price": 1}]}), &["/lines/0/price"]),
        ("missing field lines", json!({"customer_id": "17850"}), &[""]),
        ("missing field quantity", json!({"lines": [{"sku": "A"}]}), &["/lines/0"]),
        ("lines of another type", json!({"lines": "all"}), &["/lines"]),
        ("another type", json!([]), &[""]),
        (
            "total quantity over 1,000,000",
            json!({"lines": [{"sku": "A", "quantity": 1_000_000}, {"sku": "B", "quantity": 1}, {"sku": "A", "quantity": 1}]}),
            &["/lines/2/quantity"],
        ),
        (
            "several errors",
            json!({"customer_id": "a b", "lines": [{"sku": "NOPE", "quantity": 0}, {"sku": "A", "quantity": 0.5}]}),
            &["/customer_id", "/lines/0/sku", "/lines/0/quantity", "/lines/1/quantity"],
        ),
    ];
    let case = |(name, body, locations)| Case {
        name,
        request: client.request(Method::POST, "/orders").json(&body),
        status: 400,
        locations,
    };
    bodies.into_iter().map(case).collect()
}

const VALID: &str = r#"{"lines": [{"sku": "A", "quantity": 1}]}"#;

fn raw(client: &TestClient, body: impl Into<reqwest::Body>) -> RequestBuilder {
    client.request(Method::POST, "/orders").header("Content-Type", "application/json").body(body)
}

fn raw_bodies(client: &TestClient) -> Vec<Case> {
    let post = || client.request(Method::POST, "/orders");
    let large = format!(r#"{{"customer_id": "{}", "lines": []}}"#, "1".repeat(1024 * 1024));
    let case = |name, request, status, locations| Case { name, request, status, locations };
    vec![
        case("malformed JSON", raw(client, "{\"lines\": [}"), 400, &[""]),
        case("no body", raw(client, ""), 400, &[""]),
        case("not UTF-8", raw(client, b"{\"lines\": [], \"customer_id\": \"\xff\"}".to_vec()), 400, &[""]),
        case("body over 1 MiB", raw(client, large), 413, &[]),
        case("text", post().header("Content-Type", "text/plain").body(VALID), 415, &[]),
        case("no content type", post().body(VALID), 415, &[]),
    ]
}

fn headers(client: &TestClient) -> Vec<Case> {
    let with = |name: &'static str, header: &'static str, value: String| Case {
        name,
        request: raw(client, VALID).header(header, value),
        status: 400,
        locations: if header == "Prefer" { &["Prefer"] } else { &["Idempotency-Key"] },
    };
    vec![
        with("key too long", "Idempotency-Key", "k".repeat(256)),
        with("empty key", "Idempotency-Key", String::new()),
        with("key with invalid characters", "Idempotency-Key", "clé".to_owned()),
    ]
}

fn urls(client: &TestClient) -> Vec<Case> {
    let unknown = OrderId::generate();
    let case = |name, method, path: &str, status, locations| Case {
        name,
        request: client.request(method, path),
        status,
        locations,
    };
    vec![
        case("unknown order", Method::GET, &format!("/orders/{unknown}"), 404, &[]),
        case("timeline of an unknown order", Method::GET, &format!("/orders/{unknown}/timeline"), 404, &[]),
        case("cancelling an unknown order", Method::POST, &format!("/orders/{unknown}/cancel"), 404, &[]),
        case("invalid id", Method::GET, "/orders/17", 400, &["id"]),
        case("cancelling an invalid id", Method::POST, "/orders/17/cancel", 400, &["id"]),
        case("unknown path", Method::GET, "/nowhere", 404, &[]),
        case("wrong method", Method::PUT, "/orders", 405, &[]),
        case("wrong method of an order", Method::DELETE, &format!("/orders/{unknown}"), 405, &[]),
        case("limit 0", Method::GET, "/orders?limit=0", 400, &["limit"]),
        case("limit too high", Method::GET, "/orders?limit=1001", 400, &["limit"]),
        case("unknown status", Method::GET, "/orders?status=pending", 400, &["status"]),
        case("invalid time", Method::GET, "/orders?placed_after=yesterday", 400, &["placed_after"]),
        case("invalid cursor", Method::GET, "/orders?cursor=17", 400, &["cursor"]),
        case("invalid customer", Method::GET, "/orders?customer_id=", 400, &["customer_id"]),
        case("unknown parameter", Method::GET, "/orders?page=2", 400, &["page"]),
    ]
}
