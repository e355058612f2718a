//! The port for clients: gRPC, its JSON gateway, health checks and metrics.

mod gateway;
mod server;

use bytes::Bytes;
use consensus::api::etcdserverpb::{AlarmType, RangeRequest};
use http_body_util::Full;
use hyper::{Method, Response, StatusCode, header, http::request::Parts};
use tonic::body::Body;

pub use self::server::{ClientListener, PROTOCOLS, bind};
use crate::{
    engine::{Engine, ReadError},
    metrics, version,
};

/// Serves `/health`, `/livez`, `/readyz`, `/version` and `/metrics`.
#[derive(Debug)]
pub struct Endpoints {
    engine: Engine,
    gateway: bool,
}

impl Endpoints {
    /// Creates the endpoints of an engine, with or without the JSON gateway.
    #[must_use]
    pub fn new(engine: Engine, gateway: bool) -> Self {
        Self { engine, gateway }
    }

    async fn respond(&self, request: &Parts) -> Response<Body> {
        let query = QueryString(request.uri.query().unwrap_or_default());
        let path = request.uri.path();
        let known = matches!(path, "/health" | "/version" | "/metrics") || is_check(path);
        if known && request.method != Method::GET && request.method != Method::HEAD {
            let mut response = text(StatusCode::METHOD_NOT_ALLOWED, "Method Not Allowed\n");
            response.headers_mut().insert(header::ALLOW, header::HeaderValue::from_static("GET"));
            return response;
        }
        match path {
            "/health" => self.health(&query).await,
            "/version" => response(StatusCode::OK, "application/json", version::json()),
            "/metrics" => {
                response(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", metrics::text(&self.engine))
            }
            path if is_check(path) => self.check(path, &query).await,
            _ => text(StatusCode::NOT_FOUND, "404 page not found\n"),
        }
    }

    async fn health(&self, query: &QueryString<'_>) -> Response<Body> {
        match check_health(&self.engine, query).await {
            Ok(()) => response(StatusCode::OK, "text/plain; charset=utf-8", r#"{"health":"true","reason":""}"#),
            Err(reason) => {
                tracing::warn!(%reason, "/health error");
                let body = serde_json::json!({ "health": "false", "reason": reason.to_string() });
                text(StatusCode::SERVICE_UNAVAILABLE, format!("{body}\n"))
            }
        }
    }

    async fn check(&self, path: &str, query: &QueryString<'_>) -> Response<Body> {
        let (root, single) = path[1..].split_once('/').map_or((&path[1..], None), |(root, name)| (root, Some(name)));
        let checks = check_names(root);
        let is_selected = |name: &str| single.is_none_or(|single| single == name) && !query.has("exclude", name);
        if single.is_some_and(|single| !checks.contains(&single)) {
            return text(StatusCode::NOT_FOUND, "404 page not found\n");
        }
        let mut report = String::new();
        let mut failed = false;
        for name in checks.iter().filter(|name| is_selected(name)) {
            match run_check(&self.engine, name).await {
                Ok(()) => report.push_str(&format!("[+]{name} ok\n")),
                Err(reason) => {
                    failed = true;
                    report.push_str(&format!("[-]{name} failed: {reason}\n"));
                }
            }
        }
        match failed {
            true => text(StatusCode::SERVICE_UNAVAILABLE, report),
            false if query.has_key("verbose") => text(StatusCode::OK, format!("{report}ok\n")),
            false => text(StatusCode::OK, "ok\n"),
        }
    }
}

fn is_check(path: &str) -> bool {
    ["/livez", "/readyz"]
        .iter()
        .any(|root| path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')))
}

fn text(status: StatusCode, body: impl Into<Bytes>) -> Response<Body> {
    response(status, "text/plain; charset=utf-8", body)
}

fn response(status: StatusCode, kind: &'static str, body: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(body.into())));
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    response
}

/// The query string of a URL.
struct QueryString<'a>(&'a str);

impl QueryString<'_> {
    /// Returns whether `key` has this value. Keys can occur several times.
    fn has(&self, key: &str, value: &str) -> bool {
        self.pairs().any(|pair| pair == (key, value))
    }

    fn has_key(&self, key: &str) -> bool {
        self.pairs().any(|(name, _)| name == key)
    }

    fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.split('&').map(|pair| pair.split_once('=').unwrap_or((pair, "")))
    }
}

/// The reason why a check fails, with etcd's text.
#[derive(Debug, thiserror::Error)]
enum HealthError {
    #[error("ALARM {0}")]
    Alarm(&'static str),
    #[error("DISK FULL")]
    DiskFull,
    #[error("RAFT NO LEADER")]
    NoLeader,
    #[error("RANGE ERROR:{0}")]
    Range(ReadError),
    #[error("alarm activated: {0}")]
    Activated(&'static str),
    #[error("range error: {0}")]
    Read(ReadError),
    #[error("local member is a learner")]
    Learner,
}

/// Returns the names of the checks of `/livez` or `/readyz`, as in etcd.
fn check_names(root: &str) -> &'static [&'static str] {
    match root {
        "livez" => &["serializable_read"],
        _ => &["data_corruption", "linearizable_read", "non_learner", "serializable_read"],
    }
}

/// Runs a check by name.
async fn run_check(engine: &Engine, name: &str) -> Result<(), HealthError> {
    match name {
        "data_corruption" => match alarm(engine, |alarm| alarm == AlarmType::Corrupt) {
            Some(alarm) => Err(HealthError::Activated(alarm)),
            None => Ok(()),
        },
        "linearizable_read" => engine.read_index().await.map_err(HealthError::Read),
        "non_learner" => {
            let own = engine.identity().member_id;
            match engine.store().members().get(own).is_some_and(|member| member.is_learner) {
                true => Err(HealthError::Learner),
                false => Ok(()),
            }
        }
        _ => {
            read_store(engine);
            Ok(())
        }
    }
}

/// Runs the check of `/health`.
async fn check_health(engine: &Engine, query: &QueryString<'_>) -> Result<(), HealthError> {
    if let Some(alarm) = alarm(engine, |alarm| !query.has("exclude", alarm.as_str_name())) {
        return Err(HealthError::Alarm(alarm));
    }
    if engine.disk_is_full() {
        return Err(HealthError::DiskFull);
    }
    if !query.has("serializable", "true") {
        if engine.status().leader == 0 {
            return Err(HealthError::NoLeader);
        }
        engine.read_index().await.map_err(HealthError::Range)?;
    }
    read_store(engine);
    Ok(())
}

fn alarm(engine: &Engine, is_relevant: impl Fn(AlarmType) -> bool) -> Option<&'static str> {
    let alarms = engine.store().alarms();
    alarms.iter().map(|member| member.alarm()).find(|alarm| is_relevant(*alarm)).map(|alarm| alarm.as_str_name())
}

/// Reads from the store, which blocks if the store's lock is never released.
fn read_store(engine: &Engine) {
    let request = RangeRequest { key: vec![0].into(), limit: 1, keys_only: true, ..RangeRequest::default() };
    // The current revision can always be read, so the result doesn't matter.
    engine.store().range(&request).ok();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_query_strings() {
        let query = QueryString("serializable=true&exclude=NOSPACE&exclude=CORRUPT&verbose");
        assert!(query.has("serializable", "true") && query.has("exclude", "CORRUPT") && query.has_key("verbose"));
        assert!(!query.has("exclude", "true") && !query.has_key("reason"));
    }

    #[test]
    fn recognizes_paths_of_checks() {
        assert!(is_check("/livez") && is_check("/readyz/serializable_read"));
        assert!(!is_check("/livezz") && !is_check("/health"));
    }
}
