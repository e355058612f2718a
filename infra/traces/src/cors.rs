//! Cross-origin requests (CORS), for pages that send or query spans.

use std::sync::Arc;

use hyper::{
    Method, Request, Response, StatusCode,
    body::Incoming,
    header::{self, HeaderValue},
};

use crate::http::{Body, Handler, build_response};

/// A handler whose responses the pages of some origins may read.
#[derive(Clone, Debug)]
pub(crate) struct Cors<H> {
    pub(crate) origins: Arc<[String]>,
    pub(crate) handler: H,
}

impl<H: Handler + Sync> Handler for Cors<H> {
    async fn handle(&self, request: Request<&mut Incoming>) -> Response<Body> {
        let is_allowed =
            |origin: &&HeaderValue| self.origins.iter().any(|allowed| allowed == "*" || *origin == allowed);
        let origin = request.headers().get(header::ORIGIN).filter(is_allowed).cloned();
        let requested = request.headers().get(header::ACCESS_CONTROL_REQUEST_HEADERS).cloned();
        let is_preflight = origin.is_some() && request.method() == Method::OPTIONS;
        let mut response = if is_preflight {
            build_response(StatusCode::NO_CONTENT, "text/plain", "")
        } else {
            self.handler.handle(request).await
        };
        let headers = response.headers_mut();
        headers.append(header::VARY, HeaderValue::from_static("Origin"));
        if let Some(origin) = origin {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
            headers.extend(requested.map(|names| (header::ACCESS_CONTROL_ALLOW_HEADERS, names)));
            // `navigator.sendBeacon` always sends credentials. The store ignores them.
            headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
            headers.insert(
                header::ACCESS_CONTROL_EXPOSE_HEADERS,
                HeaderValue::from_static("retry-after, x-evicted-spans"),
            );
        }
        response
    }
}
