//! The HTTP server and its resources.

use std::{io, net::SocketAddr, time::Duration};

use actix_cors::Cors;
use actix_web::{
    App, FromRequest, Handler, HttpRequest, HttpResponse, HttpServer, Responder, Route,
    dev::{AppService, HttpServiceFactory, ServerHandle},
    http::{
        Method,
        header::{self, ALLOW, HeaderValue},
    },
    middleware::{Condition, from_fn},
    web::{self, Data, PayloadConfig, ServiceConfig},
};
use telemetry::metrics::Exposition;
use tokio::task::JoinHandle;
use utoipa::openapi::OpenApi;
use utoipa_swagger_ui::SwaggerUi;

use crate::{
    body::MAX_BYTES,
    config::HttpConfig,
    health::{Health, livez, readyz},
    middleware::instrument_request,
    parameters::OperatorToken,
    problem::{ApiError, ProblemKind},
};

/// How long idle connections stay open. Load drivers and proxies reuse them; actix's default is only 5 s.
const KEEP_ALIVE: Duration = Duration::from_secs(75);

/// A running HTTP server.
#[derive(Debug)]
pub struct Server {
    address: SocketAddr,
    handle: ServerHandle,
    task: JoinHandle<io::Result<()>>,
}

impl Server {
    /// Returns the address it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops accepting connections, waits for in-flight requests up to the configured limit, and stops.
    pub async fn stop(self) {
        self.handle.stop(true).await;
        if let Ok(Err(error)) = self.task.await {
            tracing::warn!(%error, "HTTP server stopped with an error");
        }
    }
}

/// Starts a server with the given routes and `/livez`, `/readyz`, `/metrics`, `/openapi.json` and `/docs/`.
///
/// # Errors
/// Returns an error if the address cannot be bound.
pub fn serve<F>(config: &HttpConfig, health: &Health, openapi: OpenApi, routes: F) -> io::Result<Server>
where
    F: Fn(&mut ServiceConfig) + Clone + Send + 'static,
{
    let health = Data::new(health.clone());
    let token = Data::new(OperatorToken(config.operator_token.clone()));
    let origins = config.allowed_origins.clone();
    let server = HttpServer::new(move || {
        App::new()
            .wrap(from_fn(instrument_request))
            .wrap(Condition::new(!origins.is_empty(), cors(origins.clone())))
            .app_data(health.clone())
            .app_data(token.clone())
            .app_data(PayloadConfig::new(MAX_BYTES))
            .configure(routes.clone())
            .service(Resource::at("/livez").get(livez))
            .service(Resource::at("/readyz").get(readyz))
            .service(Resource::at("/metrics").get(metrics))
            .service(web::redirect("/docs", "/docs/"))
            .service(SwaggerUi::new("/docs/{_:.*}").url("/openapi.json", openapi.clone()))
    })
    .workers(config.workers)
    .keep_alive(KEEP_ALIVE)
    .shutdown_timeout(config.drain.as_secs())
    .disable_signals()
    .bind(config.listen)
    .map_err(|error| io::Error::new(error.kind(), format!("PLUMBLINE_LISTEN={}: {error}", config.listen)))?;
    let address = server.addrs()[0];
    let server = server.run();
    let handle = server.handle();
    Ok(Server { address, handle, task: tokio::spawn(server) })
}

fn cors(origins: Vec<String>) -> Cors {
    Cors::default()
        .allowed_origin_fn(move |origin, _| origins.iter().any(|allowed| allowed == "*" || origin == allowed))
        .allow_any_method()
        .allow_any_header()
        .expose_any_header()
        .max_age(600)
}

async fn metrics(request: HttpRequest) -> HttpResponse {
    let accept = request.headers().get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
    let Exposition { content_type, text } = telemetry::metrics::exposition(accept);
    HttpResponse::Ok().content_type(content_type).insert_header((header::VARY, "Accept")).body(text)
}

/// A path and the handlers of its methods. Other methods answer 405 with `Allow` (RFC 9110, section 15.5.6).
pub struct Resource {
    path: &'static str,
    routes: Vec<(Method, Route)>,
}

impl Resource {
    /// Creates a resource at a path, with `{name}` for parameters.
    pub fn at(path: &'static str) -> Self {
        Self { path, routes: Vec::new() }
    }

    /// Sets the handler for GET and HEAD.
    pub fn get<F, Args>(self, handler: F) -> Self
    where
        F: Handler<Args>,
        Args: FromRequest + 'static,
        F::Output: Responder + 'static,
    {
        self.method(Method::GET, handler)
    }

    /// Sets the handler for POST.
    pub fn post<F, Args>(self, handler: F) -> Self
    where
        F: Handler<Args>,
        Args: FromRequest + 'static,
        F::Output: Responder + 'static,
    {
        self.method(Method::POST, handler)
    }

    /// Sets the handler for PUT.
    pub fn put<F, Args>(self, handler: F) -> Self
    where
        F: Handler<Args>,
        Args: FromRequest + 'static,
        F::Output: Responder + 'static,
    {
        self.method(Method::PUT, handler)
    }

    /// Sets the handler for DELETE.
    pub fn delete<F, Args>(self, handler: F) -> Self
    where
        F: Handler<Args>,
        Args: FromRequest + 'static,
        F::Output: Responder + 'static,
    {
        self.method(Method::DELETE, handler)
    }

    fn method<F, Args>(mut self, method: Method, handler: F) -> Self
    where
        F: Handler<Args>,
        Args: FromRequest + 'static,
        F::Output: Responder + 'static,
    {
        self.routes.push((method.clone(), web::method(method).to(handler)));
        self
    }
}

impl HttpServiceFactory for Resource {
    fn register(self, config: &mut AppService) {
        let allowed = self
            .routes
            .iter()
            .map(|(method, _)| if method == Method::GET { "GET, HEAD" } else { method.as_str() })
            .collect::<Vec<_>>()
            .join(", ");
        let allow = HeaderValue::from_str(&allowed).expect("method names are valid header values");
        let reject = move || {
            let detail = format!("method not allowed; allowed: {allowed}");
            let error = ApiError::new(ProblemKind::MethodNotAllowed, detail).with_header(ALLOW, allow.clone());
            async move { Err::<web::Bytes, _>(error) }
        };
        let resource = self.routes.into_iter().fold(web::resource(self.path), |all, (_, route)| all.route(route));
        resource.default_service(web::to(reject)).register(config);
    }
}
