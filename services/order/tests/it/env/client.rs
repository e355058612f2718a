//! HTTP client of one instance.

use std::net::SocketAddr;

use contracts::{
    OrderId,
    order::{Order, OrderStatus, TimelineEntry},
    rest::{Page, Problem},
};
use reqwest::{Method, RequestBuilder, StatusCode, header::HeaderMap};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::wait_for;

#[derive(Clone)]
pub(crate) struct TestClient {
    http: reqwest::Client,
    base: String,
}

/// A complete response.
#[derive(Debug, Clone)]
pub(crate) struct Response {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Vec<u8>,
}

impl Response {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> T {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {self}"))
    }

    /// Returns the order in a response with this status.
    #[track_caller]
    pub(crate) fn order(&self, status: u16) -> Order {
        assert_eq!(self.status.as_u16(), status, "{self}");
        self.json()
    }

    /// Returns the problem in a response with this status.
    #[track_caller]
    pub(crate) fn problem(&self, status: u16) -> Problem {
        assert_eq!(self.status.as_u16(), status, "{self}");
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{self}");
        let problem: Problem = self.json();
        assert_eq!(problem.status, status, "{self}");
        assert!(problem.kind.starts_with("urn:plumbline:problem:"), "{self}");
        assert!(!problem.title.is_empty() && !problem.detail.is_empty(), "{self}");
        problem
    }
}

impl std::fmt::Display for Response {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}: {}", self.status, String::from_utf8_lossy(&self.body))
    }
}

impl TestClient {
    pub(crate) fn new(address: SocketAddr) -> Self {
        // Idle connections would delay the server's shutdown, because it checks only once a second whether they are
        // closed.
        let http = reqwest::Client::builder().pool_max_idle_per_host(0).build().unwrap();
        Self { http, base: format!("http://{address}") }
    }

    /// Returns the instance's `host:port`.
    pub(crate) fn address(&self) -> String {
        self.base.trim_start_matches("http://").to_owned()
    }

    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.http.request(method, format!("{}{path}", self.base))
    }

    pub(crate) async fn send(&self, request: RequestBuilder) -> Response {
        let response = request.send().await.unwrap();
        let (status, headers) = (response.status(), response.headers().clone());
        Response { status, headers, body: response.bytes().await.unwrap().to_vec() }
    }

    pub(crate) async fn get(&self, path: &str) -> Response {
        self.send(self.request(Method::GET, path)).await
    }

    pub(crate) async fn metrics(&self) -> String {
        testkit::without_scope(&String::from_utf8(self.get("/metrics").await.body).unwrap())
    }

    /// Places an order with additional headers.
    pub(crate) async fn post(&self, body: &Value, headers: &[(&str, &str)]) -> Response {
        let request = self.request(Method::POST, "/orders").json(body);
        self.send(headers.iter().fold(request, |request, (name, value)| request.header(*name, *value))).await
    }

    /// Places an order with these lines.
    pub(crate) async fn place(&self, lines: &[(&str, i64)]) -> Order {
        self.post(&order_request(lines), &[]).await.order(202)
    }

    pub(crate) async fn read(&self, id: OrderId) -> Order {
        self.get(&format!("/orders/{id}")).await.order(200)
    }

    pub(crate) async fn cancel(&self, id: OrderId) -> Response {
        self.send(self.request(Method::POST, &format!("/orders/{id}/cancel"))).await
    }

    pub(crate) async fn timeline(&self, id: OrderId) -> Vec<TimelineEntry> {
        let page: Page<TimelineEntry> = self.get(&format!("/orders/{id}/timeline")).await.json();
        assert_eq!(page.next_cursor, None);
        page.items
    }

    /// Waits until the order has this status and returns it.
    pub(crate) async fn wait_for_status(&self, id: OrderId, status: OrderStatus) -> Order {
        wait_for(&format!("order {id} to be {status}"), || async {
            Some(self.read(id).await).filter(|order| order.status == status)
        })
        .await
    }

    /// Waits until the instance accepts orders.
    pub(crate) async fn wait_until_ready(&self) {
        wait_for("the service to be ready", || async {
            let response = self.request(Method::GET, "/readyz").send().await.ok()?;
            response.status().is_success().then_some(())
        })
        .await;
    }
}

/// Returns the request body for an order with these lines.
pub(crate) fn order_request(lines: &[(&str, i64)]) -> Value {
    let lines: Vec<_> = lines.iter().map(|(sku, quantity)| json!({"sku": sku, "quantity": quantity})).collect();
    json!({"customer_id": "17850", "lines": lines})
}
