//! Request spans, metrics and panic handling.

use std::{
    cell::RefCell,
    collections::HashMap,
    convert::Infallible,
    panic::AssertUnwindSafe,
    sync::atomic::{AtomicU32, Ordering},
    time::{Duration, Instant},
};

use actix_web::{
    Error, FromRequest, HttpMessage as _, HttpRequest, ResponseError as _,
    body::{BodySize, BoxBody, MessageBody},
    dev::{Payload, ServiceRequest, ServiceResponse},
    http::{
        Method, StatusCode,
        header::{HeaderName, HeaderValue},
    },
    middleware::Next,
};
use futures::{
    FutureExt as _,
    future::{Ready, ready},
};
use opentelemetry::KeyValue;
use telemetry::{
    baggage::{BAGGAGE, Baggage},
    context::{PropagatedContext, TRACEPARENT, TRACESTATE, TraceContext, TraceState},
    logs,
    metrics::DurationSeries,
    names,
    spans::{self, Span},
};

use crate::{
    metric_definitions::METRICS,
    problem::{ApiError, ProblemKind},
};

/// Route name for requests without a route. A single name keeps scanners from creating unlimited metric series.
const NO_ROUTE: &str = "unmatched";

/// The trace context and baggage of the request.
#[derive(Debug, Clone, Default)]
pub struct RequestContext(pub PropagatedContext);

impl FromRequest for RequestContext {
    type Error = Infallible;
    type Future = Ready<Result<Self, Infallible>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(Ok(request.extensions().get::<Self>().cloned().unwrap_or_default()))
    }
}

impl From<Infallible> for ApiError {
    fn from(never: Infallible) -> Self {
        match never {}
    }
}

/// How long a request waited for its order's decision; a response extension that becomes a span attribute.
#[derive(Debug, Clone, Copy)]
pub struct DecisionWait(pub Duration);

pub(crate) async fn instrument_request(
    mut request: ServiceRequest,
    next: Next<impl MessageBody + 'static>,
) -> Result<ServiceResponse<BoxBody>, Error> {
    let started_at = Instant::now();
    // Known before the handler runs, because the request is lost if it panics.
    let (method, route) = (method_attribute(request.method()), request.match_pattern());
    let in_flight = InFlightGuard::new(method);
    let caller = caller_context(&request);
    let mut span = start_span(&request, route.as_deref(), &caller);
    request.extensions_mut().insert(RequestContext(PropagatedContext { trace: span.context(), ..caller }));
    if request.method() == Method::HEAD {
        // The connection remembers the method, and omits the body of the response.
        request.head_mut().method = Method::GET;
    }
    // Adds the request's trace to log records.
    let response = logs::with_trace_async(span.context(), next.call(request));
    let result = AssertUnwindSafe(response).catch_unwind().await;
    drop(in_flight);
    // The panic hook has logged the message and location.
    let result = result.unwrap_or_else(|_| Err(ApiError::new(ProblemKind::Internal, "internal error").into()));
    let mut result = result.map(|response| with_problem_body(response.map_into_boxed_body()));
    let status = match &mut result {
        Ok(response) => {
            set_trace_headers(response, &span);
            if let Some(DecisionWait(wait)) = response.response().extensions().get() {
                span.set(names::wait::DECISION, *wait);
            }
            response.status()
        }
        Err(error) => {
            span.fail("panic", error);
            error.as_response_error().status_code()
        }
    };
    span.set(names::http::RESPONSE_STATUS_CODE, i64::from(status.as_u16()));
    if status.is_server_error() {
        span.fail("server_error", &status);
    }
    record(method, route.unwrap_or_else(|| NO_ROUTE.to_owned()), status, started_at, &span);
    result
}

/// Names a recorded trace in `Server-Timing`, as the draft of Trace Context Level 3 does, and in its predecessor
/// `traceresponse`.
fn set_trace_headers(response: &mut ServiceResponse<BoxBody>, span: &Span) {
    let Some(context) = span.context().filter(|context| context.is_sampled()) else { return };
    for (name, value) in [("traceresponse", context.to_string()), ("server-timing", format!("trace;desc={context}"))] {
        if let Ok(value) = HeaderValue::try_from(value) {
            response.headers_mut().append(HeaderName::from_static(name), value);
        }
    }
}

fn caller_context(request: &ServiceRequest) -> PropagatedContext {
    let values = |name| request.headers().get_all(name).map(HeaderValue::as_bytes);
    let trace = values(TRACEPARENT).next().and_then(|value| TraceContext::from_header(value).ok());
    PropagatedContext {
        trace,
        trace_state: trace.and_then(|_| TraceState::parse(values(TRACESTATE))),
        baggage: Baggage::parse(values(BAGGAGE)),
    }
}

fn start_span(request: &ServiceRequest, route: Option<&str>, caller: &PropagatedContext) -> Span {
    let mut span = spans::server("HTTP").parent(caller.trace).start();
    if span.is_recording() {
        let method = method_attribute(request.method());
        span.rename(format!("{method} {}", route.unwrap_or(NO_ROUTE)));
        span.set(names::http::REQUEST_METHOD, method);
        span.set(names::http::URL_PATH, request.path());
        span.set(names::http::URL_SCHEME, "http");
        if let Some(route) = route {
            span.set(names::http::ROUTE, route);
        }
        if let Some(query) = request.uri().query() {
            span.set(names::http::URL_QUERY, query);
        }
        span.set_trace_state(caller.trace_state.as_ref());
        span.set_baggage(caller.baggage.as_ref());
    }
    span
}

/// Adds problem details to the framework's own error responses, which have no body.
fn with_problem_body(response: ServiceResponse<BoxBody>) -> ServiceResponse<BoxBody> {
    let empty = matches!(response.response().body().size(), BodySize::None | BodySize::Sized(0));
    let error = match response.status() {
        StatusCode::NOT_FOUND if empty => ApiError::not_found(format!("{} not found", response.request().path())),
        StatusCode::BAD_REQUEST if empty => ApiError::new(ProblemKind::InvalidRequest, "malformed HTTP request"),
        _ => return response,
    };
    let (request, _) = response.into_parts();
    ServiceResponse::new(request, error.error_response())
}

/// Records the duration. Each thread caches the metric series by method, route and status.
fn record(method: &'static str, route: String, status: StatusCode, started_at: Instant, span: &Span) {
    type SeriesByRoute = HashMap<(&'static str, String, u16), DurationSeries>;
    thread_local!(static SERIES: RefCell<SeriesByRoute> = RefCell::default());
    SERIES.with_borrow_mut(|series| {
        let key = (method, route, status.as_u16());
        if !series.contains_key(&key) {
            let mut attributes = vec![
                KeyValue::new(names::http::REQUEST_METHOD, method),
                KeyValue::new(names::http::ROUTE, key.1.clone()),
                KeyValue::new(names::http::RESPONSE_STATUS_CODE, i64::from(status.as_u16())),
                KeyValue::new(names::http::URL_SCHEME, "http"),
            ];
            attributes
                .extend(status.is_server_error().then(|| KeyValue::new(names::ERROR_TYPE, status.as_str().to_owned())));
            if series.len() > 1_000 {
                series.clear();
            }
            series.insert(key.clone(), METRICS.duration.series(&attributes));
        }
        series[&key].record(started_at.elapsed(), span.context());
    });
}

/// Returns the method for spans and metrics. Unknown methods are `_OTHER`, as in the semantic conventions.
fn method_attribute(method: &Method) -> &'static str {
    match method.as_str() {
        "GET" => "GET",
        "POST" => "POST",
        "PUT" => "PUT",
        "DELETE" => "DELETE",
        "PATCH" => "PATCH",
        "HEAD" => "HEAD",
        "OPTIONS" => "OPTIONS",
        _ => "_OTHER",
    }
}

/// Requests in flight. The same number as in the metric, which can't be read.
static IN_FLIGHT: AtomicU32 = AtomicU32::new(0);

/// Returns the number of requests in flight.
pub(crate) fn requests_in_flight() -> u32 {
    IN_FLIGHT.load(Ordering::Relaxed)
}

/// Counts a request as in flight until dropped, also if its connection breaks.
struct InFlightGuard([KeyValue; 2]);

impl InFlightGuard {
    fn new(method: &'static str) -> Self {
        let attributes =
            [KeyValue::new(names::http::REQUEST_METHOD, method), KeyValue::new(names::http::URL_SCHEME, "http")];
        METRICS.in_flight.add(1, &attributes);
        IN_FLIGHT.fetch_add(1, Ordering::Relaxed);
        Self(attributes)
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        METRICS.in_flight.add(-1, &self.0);
        IN_FLIGHT.fetch_sub(1, Ordering::Relaxed);
    }
}
