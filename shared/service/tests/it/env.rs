//! A test server with an endpoint for each feature under test.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use actix_web::{
    HttpResponse, Responder,
    web::{self, Data},
};
use contracts::{OrderId, order::PlaceOrder};
use serde_json::json;
use service::{
    Resource,
    body::Json,
    config::HttpConfig,
    env::Secret,
    health::Health,
    http::{self, Server},
    idempotency::IdempotencyKey,
    middleware::RequestContext,
    parameters::{self, Operator, PreferWait, QueryParameters},
    problem::ApiError,
};
use telemetry::{TelemetryConfig, logs};
use tokio::sync::Notify;
use utoipa::OpenApi;

pub(crate) const TOKEN: &str = "hush-hush";

#[derive(OpenApi)]
#[openapi(info(title = "A shop for tests", version = "1"), paths(place))]
struct Api;

/// A running test server.
pub(crate) struct TestServer {
    server: Server,
    pub(crate) health: Health,
    /// Blocks `GET /slow` until the test releases it.
    pub(crate) gate: Arc<Gate>,
}

#[derive(Debug, Default)]
pub(crate) struct Gate {
    pub(crate) entered: Notify,
    pub(crate) release: Notify,
}

impl TestServer {
    pub(crate) fn open() -> Self {
        Self::with(Some(TOKEN), Duration::from_secs(10))
    }

    pub(crate) fn with(token: Option<&str>, drain: Duration) -> Self {
        // Must run before the first instrument is created: earlier ones record nothing.
        let _telemetry = telemetry::init(TelemetryConfig {
            service_name: "shop",
            instance_id: "test".to_owned(),
            log_filter: logs::Filter::default(),
            log_format: logs::Format::default(),
        })
        .unwrap();
        let config = HttpConfig {
            listen: SocketAddr::from(([127, 0, 0, 1], 0)),
            workers: 1,
            allowed_origins: vec!["http://localhost:3000".to_owned()],
            drain,
            operator_token: token.map(Secret::new),
        };
        let (health, gate) = (Health::default(), Arc::new(Gate::default()));
        let data = Data::from(Arc::clone(&gate));
        let routes = move |config: &mut web::ServiceConfig| {
            config
                .app_data(data.clone())
                .service(Resource::at("/orders").get(list).post(place))
                .service(Resource::at("/orders/{id}").get(read))
                .service(Resource::at("/anything").post(anything))
                .service(Resource::at("/stock").put(adjust))
                .service(Resource::at("/trace").get(trace))
                .service(Resource::at("/panic").get(panicking))
                .service(Resource::at("/internal").get(internal))
                .service(Resource::at("/slow").get(slowly));
        };
        let server = http::serve(&config, &health, Api::openapi(), routes).unwrap();
        Self { server, health, gate }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.server.address()
    }

    pub(crate) async fn close(self) {
        self.server.stop().await;
    }
}

/// Place an order
#[utoipa::path(post, path = "/orders", request_body = PlaceOrder, responses((status = 202, description = "Accepted")))]
async fn place(key: IdempotencyKey, wait: PreferWait, body: Json<PlaceOrder>) -> impl Responder {
    let seconds = wait.0.map(|wait| wait.as_secs());
    HttpResponse::Accepted().json(json!({ "lines": body.0.lines.len(), "key": key.0, "wait": seconds }))
}

async fn list(mut query: QueryParameters) -> Result<impl Responder, ApiError> {
    let (limit, skus) = (query.limit(50, 200), query.repeated::<contracts::Sku>("sku"));
    query.finish()?;
    Ok(HttpResponse::Ok().json(json!({ "limit": limit, "skus": skus })))
}

async fn read(id: web::Path<String>) -> Result<HttpResponse, ApiError> {
    let id: OrderId = parameters::parse_path("id", &id)?;
    Err(ApiError::not_found(format!("order {id} not found")))
}

async fn anything(body: Json<serde_json::Value>) -> impl Responder {
    HttpResponse::Ok().json(body.0)
}

async fn adjust(_: Operator) -> impl Responder {
    HttpResponse::NoContent()
}

async fn trace(trace: RequestContext) -> impl Responder {
    HttpResponse::Ok().json(trace.0.trace.map(|context| context.to_string()))
}

async fn panicking() -> HttpResponse {
    panic!("a handler with a secret in its text");
}

async fn internal() -> Result<HttpResponse, ApiError> {
    Err(ApiError::internal("a database with a secret in its address"))
}

async fn slowly(gate: Data<Gate>) -> impl Responder {
    gate.entered.notify_one();
    gate.release.notified().await;
    HttpResponse::Ok().body("done")
}
