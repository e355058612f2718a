//! Problem details (RFC 9457) for errors.

use std::fmt;

use actix_web::{
    HttpResponse, ResponseError,
    http::{
        StatusCode,
        header::{self, HeaderName, HeaderValue},
    },
};
use contracts::{
    Shortage,
    rest::{MEDIA_TYPE, Problem, ValidationError},
};
use utoipa::IntoResponses;

macro_rules! problem_kinds {
    ($($(#[$doc:meta])* $kind:ident = $status:literal, $urn:literal, $title:literal;)+) => {
        /// A kind of problem, with its HTTP status, URN and title.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum ProblemKind { $($(#[$doc])* $kind,)+ }

        impl ProblemKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$kind),+];

            fn definition(self) -> (u16, &'static str, &'static str) {
                match self { $(Self::$kind => ($status, concat!("urn:plumbline:problem:", $urn), $title),)+ }
            }
        }
    };
}

problem_kinds! {
    /// The request is malformed or has invalid values.
    InvalidRequest = 400, "invalid-request", "Invalid request";
    /// The operator token is missing or invalid.
    Unauthorized = 401, "unauthorized", "Operator token required";
    /// The resource does not exist.
    NotFound = 404, "not-found", "Not found";
    /// The resource does not support the method.
    MethodNotAllowed = 405, "method-not-allowed", "Method not allowed";
    /// The request conflicts with the current state.
    Conflict = 409, "conflict", "Conflict with the current state";
    /// Order lines exceed the available stock.
    InsufficientStock = 409, "insufficient-stock", "Insufficient stock";
    /// A price differs from the one that the caller expects.
    PriceChanged = 409, "price-changed", "Price differs from the expected price";
    /// The body is too large.
    TooLarge = 413, "too-large", "Body too large";
    /// The content type is not JSON.
    UnsupportedMediaType = 415, "unsupported-media-type", "Unsupported content type";
    /// The idempotency key was used for a different request.
    KeyReused = 422, "idempotency-key-reused", "Idempotency key reused for a different request";
    /// An error in the service.
    Internal = 500, "internal", "Internal error";
    /// A dependency is unavailable; the request may be retried.
    Unavailable = 503, "unavailable", "Temporarily unavailable";
}

impl ProblemKind {
    /// Returns the HTTP status.
    pub fn status(self) -> StatusCode {
        StatusCode::from_u16(self.definition().0).expect("the table contains valid HTTP statuses")
    }
}

/// An error response with problem details.
#[derive(Debug)]
pub struct ApiError {
    kind: ProblemKind,
    detail: String,
    errors: Vec<ValidationError>,
    shortages: Vec<Shortage>,
    header: Option<Box<(HeaderName, HeaderValue)>>,
}

impl ApiError {
    /// Creates an error. `detail` says what went wrong, and how to fix it.
    pub fn new(kind: ProblemKind, detail: impl Into<String>) -> Self {
        Self { kind, detail: detail.into(), errors: Vec::new(), shortages: Vec::new(), header: None }
    }

    /// Creates a 400 with all errors in the request.
    pub fn invalid(errors: Vec<ValidationError>) -> Self {
        let detail = match errors.len() {
            1 => "the request has 1 error; see errors".to_owned(),
            n => format!("the request has {n} errors; see errors"),
        };
        Self { errors, ..Self::new(ProblemKind::InvalidRequest, detail) }
    }

    /// Adds the locations of errors in the request.
    pub fn with_errors(self, errors: Vec<ValidationError>) -> Self {
        Self { errors, ..self }
    }

    /// Creates a 404.
    pub fn not_found(detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::NotFound, detail)
    }

    /// Creates a 409.
    pub fn conflict(detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::Conflict, detail)
    }

    /// Creates a 409 with each line that exceeds the available stock.
    pub fn insufficient_stock(shortages: Vec<Shortage>) -> Self {
        let detail = "some lines exceed the available stock, nothing was reserved; see lacking";
        Self { shortages, ..Self::new(ProblemKind::InsufficientStock, detail) }
    }

    /// Creates a 503 that asks the client to retry after a second.
    pub fn unavailable(detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::Unavailable, detail).with_header(header::RETRY_AFTER, HeaderValue::from_static("1"))
    }

    /// Creates a 500. The cause is logged and not sent to the client.
    pub fn internal(error: impl fmt::Display) -> Self {
        tracing::error!(%error, "request failed");
        Self::new(ProblemKind::Internal, "internal error; the cause is in the service's log")
    }

    /// Creates a 503 for a transient database error and a 500 for any other. The cause is logged and not sent to the
    /// client.
    pub fn database(error: impl fmt::Display, transient: bool) -> Self {
        if !transient {
            return Self::internal(error);
        }
        tracing::warn!(%error, "request failed");
        Self::unavailable("the database is temporarily unavailable")
    }

    /// Adds a header to the response.
    pub fn with_header(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.header = Some(Box::new((name, value)));
        self
    }

    /// Returns the kind of problem.
    pub fn kind(&self) -> ProblemKind {
        self.kind
    }

    /// Returns the response body.
    pub fn problem(&self) -> Problem {
        let (status, kind, title) = self.kind.definition();
        Problem {
            kind: kind.to_owned(),
            title: title.to_owned(),
            status,
            detail: self.detail.clone(),
            errors: self.errors.clone(),
            lacking: self.shortages.clone(),
        }
    }
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.definition().2, self.detail)
    }
}

impl std::error::Error for ApiError {}

impl ResponseError for ApiError {
    fn status_code(&self) -> StatusCode {
        self.kind.status()
    }

    fn error_response(&self) -> HttpResponse {
        let mut response = HttpResponse::build(self.status_code());
        if let Some(header) = &self.header {
            response.insert_header((header.0.clone(), header.1.clone()));
        }
        let body = serde_json::to_vec(&self.problem()).expect("problem details serialize to JSON");
        response.content_type(MEDIA_TYPE).body(body)
    }
}

/// Describes the problems that every endpoint can return.
#[derive(Debug, IntoResponses)]
pub enum CommonProblems {
    /// Invalid request; see `errors`
    #[response(status = 400, content_type = "application/problem+json")]
    Invalid(Problem),
    /// Internal error
    #[response(status = 500, content_type = "application/problem+json")]
    Internal(Problem),
}

/// Describes the problems that every endpoint with a [JSON body](crate::body::Json) can return.
#[derive(Debug, IntoResponses)]
pub enum BodyProblems {
    /// The body exceeds 1 MiB
    #[response(status = 413, content_type = "application/problem+json")]
    TooLarge(Problem),
    /// The body is not JSON
    #[response(status = 415, content_type = "application/problem+json")]
    UnsupportedMediaType(Problem),
}
