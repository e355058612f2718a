//! The HTTP server: common endpoints, trace context, metrics and graceful shutdown.

use std::{sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::{Instant, timeout},
};

use crate::{
    client::{Request, Response},
    env::TestServer,
};

const TIMEOUT: Duration = Duration::from_secs(20);

fn get(path: &str) -> Request {
    Request::new("GET", path)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_service_is_ready_when_all_components_are() {
    let server = TestServer::open();
    let (database, kafka) = (server.health.part("database"), server.health.part("kafka"));
    database.ready();
    let starting = get("/readyz").send(server.address()).await;
    assert_eq!((starting.status, &starting.json()["parts"]["kafka"]), (503, &"starting".into()));

    kafka.ready();
    let ready = get("/readyz").send(server.address()).await;
    assert_eq!((ready.status, &ready.json()["ready"]), (200, &true.into()));

    database.not_ready("connection refused");
    let broken = get("/readyz").send(server.address()).await;
    assert_eq!((broken.status, &broken.json()["parts"]["database"]), (503, &"connection refused".into()));
    assert_eq!(get("/livez").send(server.address()).await.status, 200, "the process is alive");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_documentation_works_offline() {
    let server = TestServer::open();
    let openapi = get("/openapi.json").send(server.address()).await;
    assert_eq!((openapi.status, openapi.header("content-type")), (200, Some("application/json")));
    assert!(openapi.json()["openapi"].as_str().unwrap().starts_with("3."));
    assert!(openapi.json()["paths"]["/orders"]["post"].is_object());

    let redirect = get("/docs").send(server.address()).await;
    assert!((300..400).contains(&redirect.status));
    assert_eq!(redirect.header("location"), Some("/docs/"));
    let page = get("/docs/").send(server.address()).await;
    assert_eq!(page.status, 200);
    assert!(page.header("content-type").unwrap().starts_with("text/html"));
    for file in ["swagger-ui.css", "swagger-ui-bundle.js", "swagger-initializer.js"] {
        assert!(page.text().contains(file), "{file}");
        let loaded = get(&format!("/docs/{file}")).send(server.address()).await;
        assert_eq!(loaded.status, 200, "{file}");
        assert!(!loaded.body.is_empty(), "{file}");
    }
    assert!(get("/docs/swagger-initializer.js").send(server.address()).await.text().contains("/openapi.json"));
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_responses_are_not_compressed() {
    let server = TestServer::open();
    let response = get("/livez").header("Accept-Encoding", "gzip").send(server.address()).await;
    assert_eq!(response.header("content-encoding"), None);
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn handlers_get_the_trace_context_of_unsampled_requests() {
    let server = TestServer::open();
    let traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-00";
    let trace = Request::new("GET", "/trace");
    assert_eq!(trace.clone().header("traceparent", traceparent).send(server.address()).await.json(), traceparent);
    for wrong in ["nonsense", "00-00000000000000000000000000000000-00f067aa0ba902b7-01"] {
        let response = trace.clone().header("traceparent", wrong).send(server.address()).await;
        assert_eq!((response.status, response.json()), (200, serde_json::Value::Null), "{wrong}");
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn durations_are_recorded_by_route_and_not_by_path() {
    let server = TestServer::open();
    for path in ["/orders/one", "/orders/two", "/scanned/by/somebody"] {
        Request::new("GET", path).send(server.address()).await;
    }
    let metrics = Request::new("GET", "/metrics").send(server.address()).await;
    assert!(metrics.header("content-type").unwrap().starts_with("text/plain; version=0.0.4"));
    let text = metrics.text();
    assert!(text.contains("http_server_request_duration_seconds_bucket{"), "{text}");
    assert!(text.contains(r#"http_route="/orders/{id}""#), "{text}");
    assert!(text.contains("http_server_active_requests"), "{text}");
    assert!(!text.contains("/orders/one") && !text.contains("/scanned"), "{text}");
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_flight_requests_finish_and_new_connections_are_refused() {
    let server = TestServer::open();
    let (address, gate) = (server.address(), Arc::clone(&server.gate));
    let response = tokio::spawn(async move { Request::new("GET", "/slow").send(address).await });
    timeout(TIMEOUT, gate.entered.notified()).await.unwrap();

    let closing = tokio::spawn(server.close());
    let refused = async {
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await
        }
    };
    timeout(TIMEOUT, refused).await.expect("a stopping server accepts no connections");
    assert!(!response.is_finished() && !closing.is_finished());

    gate.release.notify_one();
    let response = timeout(TIMEOUT, response).await.unwrap().unwrap();
    assert_eq!((response.status, response.text()), (200, "done"));
    timeout(TIMEOUT, closing).await.unwrap().unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_do_not_delay_shutdown() {
    let server = TestServer::open();
    let mut connection = TcpStream::connect(server.address()).await.unwrap();
    connection.write_all(b"GET /livez HTTP/1.1\r\nHost: shop\r\n\r\n").await.unwrap();
    let mut read = vec![0; 4096];
    let length = connection.read(&mut read).await.unwrap();
    assert_eq!(Response::read(&read[..length]).status, 200);

    let started_at = Instant::now();
    timeout(TIMEOUT, server.close()).await.unwrap();
    assert!(started_at.elapsed() < Duration::from_secs(5), "took {:?}, the limit is 10 s", started_at.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unfinished_requests_are_aborted_at_the_time_limit() {
    let server = TestServer::with(None, Duration::from_secs(1));
    let (address, gate) = (server.address(), Arc::clone(&server.gate));
    let mut connection = TcpStream::connect(address).await.unwrap();
    connection.write_all(b"GET /slow HTTP/1.1\r\nHost: shop\r\n\r\n").await.unwrap();
    timeout(TIMEOUT, gate.entered.notified()).await.unwrap();
    timeout(TIMEOUT, server.close()).await.expect("the server stops at the time limit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn head_returns_the_headers_of_get_without_the_body() {
    let server = TestServer::open();
    for path in ["/orders", "/readyz", "/openapi.json", "/docs/"] {
        let (head, get) =
            (Request::new("HEAD", path).send(server.address()).await, get(path).send(server.address()).await);
        assert_eq!(
            (head.status, head.header("content-length"), head.text()),
            (200, get.header("content-length"), ""),
            "{path}"
        );
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_allowed_origins_pass_the_preflight_and_read_responses() {
    let server = TestServer::open();
    let preflight = Request::new("OPTIONS", "/orders")
        .header("Access-Control-Request-Method", "POST")
        .header("Access-Control-Request-Headers", "idempotency-key");
    for (origin, allowed) in [("http://localhost:3000", true), ("http://localhost:3001", false)] {
        for request in [preflight.clone(), get("/orders")] {
            let response = request.header("Origin", origin).send(server.address()).await;
            assert_eq!(response.header("access-control-allow-origin"), allowed.then_some(origin));
        }
    }
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_panic_is_counted_for_its_route() {
    let server = TestServer::open();
    get("/panic").send(server.address()).await;
    let metrics = get("/metrics").send(server.address()).await;
    assert!(
        metrics
            .text()
            .lines()
            .any(|line| line.contains(r#"http_route="/panic""#) && line.contains(r#"error_type="500""#))
    );
    server.close().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_wait_is_shortened_and_the_response_names_the_trace() {
    let server = TestServer::open();
    let trace = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
    let request = Request::new("POST", "/orders").header("Prefer", "wait=60").header("traceparent", trace);
    let response = request.json(r#"{"lines": []}"#).send(server.address()).await;
    assert_eq!((response.status, &response.json()["wait"]), (202, &30.into()));
    assert_eq!(response.header("server-timing"), Some(&*format!("trace;desc={trace}")));
    server.close().await;
}
