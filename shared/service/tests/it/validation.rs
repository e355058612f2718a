//! Invalid requests: all are answered with problem details, and none with a 500.

use service::{body::MAX_BYTES, problem::ProblemKind};

use crate::{
    client::{Request, send},
    env::{TOKEN, TestServer},
};

fn get(path: &str) -> Request {
    Request::new("GET", path)
}

fn place(body: impl AsRef<[u8]>) -> Request {
    Request::new("POST", "/orders").json(body)
}

const GOOD: &str = r#"{"lines": [{"sku": "85123A", "quantity": 6}]}"#;

/// A name, a request, the expected status, and the pointer or parameter and part of the detail of its only error.
type Case = (&'static str, Request, u16, &'static str, &'static str);

fn bodies() -> Vec<Case> {
    let deep = "[".repeat(100_000);
    let unknown_field = r#"{"lines": [{"sku": "A", "quantity": 1, "a/b~c": 1}]}"#;
    vec![
        ("no body", place(""), 400, "", "empty"),
        ("white space", place(" \r\n"), 400, "", "empty"),
        ("cut off", place(r#"{"lines": ["#), 400, "", "line 1 column 11"),
        ("in the second line", place("{\"lines\":\n [,]}"), 400, "", "line 2 column 3"),
        ("more after it", place(format!("{GOOD} {GOOD}")), 400, "", "line 1 column 47"),
        ("not UTF-8", place(b"{\"lines\": [], \"customer_id\": \"\xff\"}"), 400, "", "line 1 column"),
        ("nested deeply", Request::new("POST", "/anything").json(&deep), 400, "", "recursion limit exceeded at line 1"),
        ("deep in an unknown field", place(format!("{{\"x\": {deep}")), 400, "/x", "unknown field"),
        ("another type", place("[]"), 400, "", "line 1 column"),
        ("unknown field", place(unknown_field), 400, "/lines/0/a~1b~0c", "unknown field"),
        ("missing field", place("{}"), 400, "", "missing field `lines`"),
        ("field twice", place(r#"{"lines": [], "lines": []}"#), 400, "", "duplicate field `lines`"),
        ("wrong type", place(r#"{"lines": [{"sku": 5, "quantity": 1}]}"#), 400, "/lines/0/sku", "invalid type"),
    ]
}

fn parameters() -> Vec<Case> {
    let keyed = |key: &str| place(GOOD).header("Idempotency-Key", key);
    vec![
        ("path", get("/orders/nonsense"), 400, "id", "nonsense"),
        ("path with a slash", get("/orders/%2F"), 400, "id", "/"),
        ("limit of 0", get("/orders?limit=0"), 400, "limit", "1 to 200"),
        ("limit no number", get("/orders?limit=x"), 400, "limit", "x"),
        ("limit twice", get("/orders?limit=1&limit=2"), 400, "limit", "once"),
        ("unknown parameter", get("/orders?colour=red"), 400, "colour", "unknown"),
        ("SKU too long", get(&format!("/orders?sku={}", "A".repeat(33))), 400, "sku", "at most 32"),
        ("key too long", keyed(&"k".repeat(256)), 400, "Idempotency-Key", "at most 255"),
        ("empty key", keyed(""), 400, "Idempotency-Key", "empty"),
        ("key not ASCII", keyed("schlüssel"), 400, "Idempotency-Key", "ASCII"),
        ("key twice", keyed("a").header("Idempotency-Key", "b"), 400, "Idempotency-Key", "once"),
    ]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_are_reported_with_their_location() {
    let server = TestServer::open();
    for (name, request, status, place, detail) in bodies().into_iter().chain(parameters()) {
        let response = request.send(server.address()).await;
        assert_eq!(response.status, status, "{name}: {}", response.text());
        let problem = response.problem();
        assert_eq!(problem.kind, "urn:plumbline:problem:invalid-request", "{name}");
        let [error] = &problem.errors[..] else { panic!("{name}: {problem:?}") };
        assert_eq!(error.pointer.as_deref().or(error.parameter.as_deref()), Some(place), "{name}: {error:?}");
        assert!(error.detail.contains(detail), "{name}: {error:?}");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn valid_requests_are_accepted() {
    let server = TestServer::open();
    let longest = "k".repeat(255);
    for (name, request) in [
        ("plain", place(GOOD)),
        (
            "charset",
            Request::new("POST", "/orders").header("Content-Type", "Application/JSON; charset=utf-8").body(GOOD),
        ),
        ("suffix", Request::new("POST", "/orders").header("Content-Type", "application/merge-patch+json").body(GOOD)),
        (
            "in chunks",
            Request::new("POST", "/orders").header("Content-Type", "application/json").chunks(GOOD.as_bytes(), 1),
        ),
        ("longest key", place(GOOD).header("Idempotency-Key", &longest)),
        ("longest wait", place(GOOD).header("Prefer", "handling=lenient, Wait=\"30\"; x=y")),
        ("largest body", place(format!("{GOOD}{}", " ".repeat(MAX_BYTES - GOOD.len())))),
    ] {
        let response = request.send(server.address()).await;
        assert_eq!(response.status, 202, "{name}: {}", response.text());
        assert_eq!(response.json()["lines"], 1, "{name}");
    }
    let response = get("/orders?sku=A&sku=B%20C&limit=7").send(server.address()).await;
    assert_eq!(response.json(), serde_json::json!({ "limit": 7, "skus": ["A", "B C"] }));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_error_responses_have_problem_details() {
    let server = TestServer::open();
    let typed = |content_type: &str| Request::new("POST", "/orders").header("Content-Type", content_type).body(GOOD);
    let large = || Request::new("POST", "/orders").header("Content-Type", "application/json");
    for (name, request, kind) in [
        ("no content type", Request::new("POST", "/orders").body(GOOD), ProblemKind::UnsupportedMediaType),
        ("text", typed("text/plain"), ProblemKind::UnsupportedMediaType),
        ("form", typed("application/x-www-form-urlencoded"), ProblemKind::UnsupportedMediaType),
        ("nearly JSON", typed("application/jsonp"), ProblemKind::UnsupportedMediaType),
        ("large by its length", large().body(vec![b' '; MAX_BYTES + 1]), ProblemKind::TooLarge),
        ("large in chunks", large().chunks(&[b' '; 64 * 1024], 17), ProblemKind::TooLarge),
        ("unknown path", get("/nothing"), ProblemKind::NotFound),
        ("below a path", get("/orders/a/b/c"), ProblemKind::NotFound),
        ("unknown order", get("/orders/0193e2a5-7c1e-7bd2-9a41-6f0e7ad2c9b3"), ProblemKind::NotFound),
        ("unknown page", get("/docs/nothing.js"), ProblemKind::NotFound),
    ] {
        let response = request.send(server.address()).await;
        assert_eq!(response.status, kind.status().as_u16(), "{name}: {}", response.text());
        response.problem();
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_large_body_is_rejected_by_its_declared_length() {
    let server = TestServer::open();
    let declared = "POST /orders HTTP/1.1\r\nHost: shop\r\nContent-Type: application/json\r\n\
                    Content-Length: 1048577\r\nConnection: close\r\n\r\n";
    let response = send(server.address(), declared.as_bytes()).await;
    assert_eq!(response.status, 413);
    response.problem();
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsupported_methods_are_answered_with_the_allowed_ones() {
    let server = TestServer::open();
    for (method, path, allow) in [
        ("DELETE", "/orders", "GET, HEAD, POST"),
        ("PATCH", "/stock", "PUT"),
        ("BREW", "/trace", "GET, HEAD"),
        ("POST", "/readyz", "GET, HEAD"),
        ("POST", "/metrics", "GET, HEAD"),
    ] {
        let response = Request::new(method, path).send(server.address()).await;
        assert_eq!(response.status, 405, "{method} {path}: {}", response.text());
        assert_eq!(response.header("allow"), Some(allow), "{method} {path}");
        response.problem();
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn operator_endpoints_require_the_token() {
    let server = TestServer::open();
    let put = || Request::new("PUT", "/stock");
    for (name, request) in [
        ("nothing", put()),
        ("another token", put().header("Authorization", "Bearer hush-hust")),
        ("a part of it", put().header("Authorization", "Bearer hush")),
        ("more than it", put().header("Authorization", "Bearer hush-hush-hush")),
        ("another scheme", put().header("Authorization", "Basic hush-hush")),
        ("no token", put().header("Authorization", "Bearer ")),
    ] {
        let response = request.send(server.address()).await;
        assert_eq!(response.status, 401, "{name}");
        assert!(response.header("www-authenticate").unwrap().starts_with("Bearer"), "{name}");
        assert!(!response.text().contains(TOKEN), "{name}");
        response.problem();
    }
    let response = put().header("Authorization", &format!("Bearer {TOKEN}")).send(server.address()).await;
    assert_eq!(response.status, 204);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_configured_token_all_operator_requests_are_rejected() {
    let server = TestServer::with(None, std::time::Duration::from_secs(10));
    for given in ["", "Bearer ", "Bearer x"] {
        let response = Request::new("PUT", "/stock").header("Authorization", given).send(server.address()).await;
        assert_eq!(response.status, 401, "{given:?}");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn malformed_http_is_rejected_and_the_server_keeps_running() {
    let server = TestServer::open();
    for octets in [
        &b"nonsense\r\n\r\n"[..],
        b"GET /orders HTTP/1.1\r\nHost shop\r\n\r\n",
        b"GET /orders HTTP/9.9\r\n\r\n",
        b"POST /orders HTTP/1.1\r\nHost: shop\r\nContent-Length: many\r\n\r\n",
        b"POST /orders HTTP/1.1\r\nHost: shop\r\nContent-Length: 2\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
    ] {
        let response = send(server.address(), octets).await;
        assert_eq!(response.status, 400, "{}", String::from_utf8_lossy(octets));
    }
    assert_eq!(get("/livez").send(server.address()).await.status, 200);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn internal_errors_do_not_leak_details() {
    let server = TestServer::open();
    for path in ["/panic", "/internal", "/panic"] {
        let response = get(path).send(server.address()).await;
        assert_eq!(response.status, 500, "{path}");
        assert!(!response.text().contains("secret"), "{path}: {}", response.text());
        assert_eq!(response.problem().kind, "urn:plumbline:problem:internal");
    }
    assert_eq!(get("/livez").send(server.address()).await.status, 200, "the worker survives a panic");
    server.close().await;
}
