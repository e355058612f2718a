//! Extractors for path, query and header parameters.

use std::{fmt::Display, str::FromStr, time::Duration};

use actix_web::{
    FromRequest, HttpRequest,
    dev::Payload,
    http::header::{AUTHORIZATION, HeaderValue, WWW_AUTHENTICATE},
    web::{Data, Query as UrlEncoded},
};
use contracts::rest::ValidationError;
use futures::future::{Ready, ready};

use crate::{
    env::Secret,
    problem::{ApiError, ProblemKind},
};

/// The maximum of [`PreferWait`], in seconds.
pub const MAX_WAIT_SECONDS: u64 = 30;

/// Extractor for query parameters that collects all errors. [`QueryParameters::finish`] returns them, including one for
/// every unknown parameter.
#[derive(Debug, Clone)]
pub struct QueryParameters {
    pairs: Vec<(String, String)>,
    known: Vec<&'static str>,
    errors: Vec<ValidationError>,
}

impl FromRequest for QueryParameters {
    type Error = ApiError;
    type Future = Ready<Result<Self, ApiError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(Self::parse(request.query_string()))
    }
}

impl QueryParameters {
    fn parse(query: &str) -> Result<Self, ApiError> {
        let pairs = UrlEncoded::<Vec<(String, String)>>::from_query(query)
            .map_err(|error| ApiError::invalid(vec![ValidationError::in_parameter("query", error)]))?
            .into_inner();
        Ok(Self { pairs, known: Vec::new(), errors: Vec::new() })
    }

    /// Returns an optional parameter that may occur at most once.
    pub fn optional<T: FromStr<Err: Display>>(&mut self, name: &'static str) -> Option<T> {
        let mut values = self.repeated(name);
        if values.len() > 1 {
            self.errors.push(ValidationError::in_parameter(name, "must occur only once"));
        }
        values.pop()
    }

    /// Returns all values of a parameter that may occur several times.
    pub fn repeated<T: FromStr<Err: Display>>(&mut self, name: &'static str) -> Vec<T> {
        self.known.push(name);
        let mut values = Vec::new();
        for (_, text) in self.pairs.iter().filter(|(given, _)| given == name) {
            match text.parse() {
                Ok(value) => values.push(value),
                Err(error) => self.errors.push(ValidationError::in_parameter(name, format!("{text:?}: {error}"))),
            }
        }
        values
    }

    /// Returns the page size: the parameter `limit`, from 1 to `max`, or the default.
    pub fn limit(&mut self, default: u16, max: u16) -> u16 {
        match self.optional::<u16>("limit") {
            None => default,
            Some(limit) if (1..=max).contains(&limit) => limit,
            Some(limit) => {
                self.error("limit", format!("must be from 1 to {max}, not {limit}"));
                default
            }
        }
    }

    /// Adds an error found by the caller.
    pub fn error(&mut self, name: &'static str, detail: impl ToString) {
        self.errors.push(ValidationError::in_parameter(name, detail));
    }

    /// Checks that there were no errors.
    ///
    /// # Errors
    /// Returns a 400 with all errors.
    pub fn finish(mut self) -> Result<(), ApiError> {
        for (name, _) in &self.pairs {
            if !self.known.contains(&name.as_str()) {
                let known = self.known.join(", ");
                self.errors
                    .push(ValidationError::in_parameter(name, format!("unknown parameter; expected one of: {known}")));
            }
        }
        if self.errors.is_empty() { Ok(()) } else { Err(ApiError::invalid(self.errors)) }
    }
}

/// Parses a path parameter.
///
/// # Errors
/// Returns a 400 that names the parameter.
pub fn parse_path<T: FromStr<Err: Display>>(name: &'static str, text: &str) -> Result<T, ApiError> {
    text.parse().map_err(|error: T::Err| {
        ApiError::invalid(vec![ValidationError::in_parameter(name, format!("{text:?}: {error}"))])
    })
}

/// Extractor for `Prefer: wait=N`: how long the client waits for the final status. A longer wait than the maximum
/// is shortened. Other and malformed preferences are ignored, as RFC 7240 requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PreferWait(pub Option<Duration>);

impl FromRequest for PreferWait {
    type Error = ApiError;
    type Future = Ready<Result<Self, ApiError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        let values = request.headers().get_all("Prefer").filter_map(|value| value.to_str().ok());
        ready(Ok(Self(parse_wait(values))))
    }
}

fn parse_wait<'a>(values: impl Iterator<Item = &'a str>) -> Option<Duration> {
    for preference in values.flat_map(|value| value.split(',')) {
        let preference = preference.split(';').next().unwrap_or_default();
        let (name, value) = preference.split_once('=').unwrap_or((preference, ""));
        if name.trim().eq_ignore_ascii_case("wait") {
            let value = value.trim().trim_matches('"');
            let is_number = !value.is_empty() && value.bytes().all(|byte| byte.is_ascii_digit());
            return is_number.then(|| Duration::from_secs(value.parse().unwrap_or(u64::MAX).min(MAX_WAIT_SECONDS)));
        }
    }
    None
}

/// Extractor that requires the operator token (`Authorization: Bearer`, RFC 6750). Must be an endpoint's first
/// argument, so that nothing else of an unauthorized request is parsed.
#[derive(Debug, Clone, Copy)]
pub struct Operator;

impl FromRequest for Operator {
    type Error = ApiError;
    type Future = Ready<Result<Self, ApiError>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(authorize(request))
    }
}

/// The configured operator token; `None` rejects all requests.
#[derive(Debug, Clone)]
pub(crate) struct OperatorToken(pub(crate) Option<Secret>);

fn authorize(request: &HttpRequest) -> Result<Operator, ApiError> {
    let Some(token) = request.app_data::<Data<OperatorToken>>().and_then(|data| data.0.as_ref()) else {
        return Err(unauthorized("operator requests are disabled: PLUMBLINE_OPERATOR_TOKEN is not set"));
    };
    let given = request.headers().get(AUTHORIZATION).map(HeaderValue::as_bytes);
    match given.and_then(|value| value.strip_prefix(b"Bearer ").or_else(|| value.strip_prefix(b"bearer "))) {
        None => Err(unauthorized("the operator token is required, as Authorization: Bearer")),
        Some(given) if constant_time_eq(given, token.expose().as_bytes()) => Ok(Operator),
        Some(_) => Err(unauthorized("invalid operator token")),
    }
}

fn unauthorized(detail: &str) -> ApiError {
    ApiError::new(ProblemKind::Unauthorized, detail)
        .with_header(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"plumbline\""))
}

/// Compares in constant time for inputs of equal length.
fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |difference, (a, b)| difference | (a ^ b)) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_errors_are_reported() {
        let mut query = QueryParameters::parse("limit=0&n=x&n=2&extra=1&one=1&one=2").unwrap();
        assert_eq!(query.limit(50, 100), 50);
        assert_eq!(query.repeated::<u8>("n"), [2]);
        assert_eq!(query.optional::<u8>("one"), Some(2));
        let problem = query.finish().unwrap_err().problem();
        let names: Vec<_> = problem.errors.iter().filter_map(|error| error.parameter.as_deref()).collect();
        assert_eq!(names, ["limit", "n", "one", "extra"]);
    }

    #[test]
    fn wait_is_found_among_other_preferences() {
        let seconds = |values: &[&str]| parse_wait(values.iter().copied()).map(|wait| wait.as_secs());
        assert_eq!(seconds(&["respond-async, wait=10"]), Some(10));
        assert_eq!(seconds(&["return=minimal", "Wait = \"3\""]), Some(3));
        assert_eq!(seconds(&["wait=60"]), Some(30));
        assert_eq!(seconds(&["wait=99999999999999999999999"]), Some(30));
        for ignored in ["return=minimal", "wait", "wait=-1", "wait=soon"] {
            assert_eq!(seconds(&[ignored]), None, "{ignored}");
        }
    }
}
