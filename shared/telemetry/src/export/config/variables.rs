//! OpenTelemetry's environment variables for exporters.

use std::{cell::RefCell, collections::BTreeSet, str::FromStr, time::Duration};

use http::{HeaderMap, HeaderName, HeaderValue, Uri};

use super::{Destination, Protocol, TlsConfig};
use crate::export::Signal;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// Replaces a timeout of 0, which means no limit.
pub(super) const NO_TIMEOUT: Duration = Duration::from_secs(365 * 86_400);
const GRPC_PORT: u16 = 4317;
const EXPECTED_URL: &str = "expected a URL such as http://127.0.0.1:4317";

/// An error for an environment variable with an invalid value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid {variable} {value:?}: {reason}")]
pub struct InvalidVariable {
    pub(super) variable: String,
    pub(super) reason: String,
    pub(super) value: String,
}

/// A function that reads an environment variable. OpenTelemetry treats empty variables as unset.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// An environment variable that is set.
pub(super) struct Variable {
    pub(super) name: String,
    pub(super) value: String,
    /// Whether the variable is specific to one signal.
    is_specific: bool,
}

impl Variable {
    pub(super) fn invalid(self, reason: impl Into<String>) -> InvalidVariable {
        InvalidVariable { variable: self.name, reason: reason.into(), value: self.value }
    }
}

/// The environment variables of one signal.
#[derive(Clone, Copy)]
pub(super) struct SignalVariables<'a> {
    pub(super) signal: Signal,
    pub(super) environment: Environment<'a>,
    /// Messages about ignored values.
    pub(super) warnings: &'a RefCell<BTreeSet<String>>,
}

impl SignalVariables<'_> {
    pub(super) fn get(&self, name: &str) -> Option<Variable> {
        (self.environment)(name).map(|value| Variable { name: name.to_owned(), value, is_specific: true })
    }

    /// Returns the signal's own variable, else the common one.
    pub(super) fn signal_or_common(&self, suffix: &str) -> Option<Variable> {
        let specific = format!("OTEL_EXPORTER_OTLP_{}_{suffix}", self.signal.env_name());
        let common = || {
            self.get(&format!("OTEL_EXPORTER_OTLP_{suffix}"))
                .map(|variable| Variable { is_specific: false, ..variable })
        };
        self.get(&specific).or_else(common)
    }

    /// Parses a value in lower case. An invalid one is ignored with a warning, as the specification requires.
    pub(super) fn parse<T>(
        &self,
        variable: Option<Variable>,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> Option<T> {
        let variable = variable?;
        let value = parse(&variable.value.trim().to_ascii_lowercase());
        if value.is_none() {
            self.warnings.borrow_mut().insert(format!("ignoring {}", variable.invalid(format!("expected {expected}"))));
        }
        value
    }

    pub(super) fn choice<T: Copy>(&self, variable: Option<Variable>, choices: &[(&str, T)]) -> Option<T> {
        let names: Vec<_> = choices.iter().map(|(name, _)| *name).collect();
        self.parse(variable, &names.join(" or "), |text| {
            choices.iter().find(|(name, _)| *name == text).map(|(_, value)| *value)
        })
    }

    pub(super) fn number(&self, name: &str) -> Option<u64> {
        self.parse(self.get(name), "a non-negative integer", |text| text.parse().ok())
    }

    pub(super) fn milliseconds(&self, name: &str) -> Option<Duration> {
        self.number(name).map(Duration::from_millis)
    }

    pub(super) fn timeout(&self, name: &str) -> Option<Duration> {
        self.milliseconds(name).map(|timeout| if timeout.is_zero() { NO_TIMEOUT } else { timeout })
    }

    /// Returns whether the signal is exported, or `None` if that depends on an endpoint.
    fn is_enabled(&self) -> Option<bool> {
        if self.choice(self.get("OTEL_SDK_DISABLED"), &[("true", true), ("false", false)]) == Some(true) {
            return Some(false);
        }
        let list = self.get(&format!("OTEL_{}_EXPORTER", self.signal.env_name()))?;
        let mut choices = vec![("otlp", true), ("none", false)];
        choices.extend((self.signal == Signal::Metrics).then_some(("prometheus", false)));
        let exporters =
            list.value.split(',').map(|value| Variable { name: list.name.clone(), value: value.to_owned(), ..list });
        exporters.filter_map(|exporter| self.choice(Some(exporter), &choices)).max()
    }

    /// Returns the destination of the signal, or `None` if it is not exported.
    pub(super) fn destination(&self) -> Result<Option<Destination>, InvalidVariable> {
        let enabled = self.is_enabled();
        if enabled == Some(false) {
            return Ok(None);
        }
        let protocol = self.protocol();
        let Some((endpoint, variable)) = self.endpoint(protocol, enabled == Some(true))? else { return Ok(None) };
        let secure = endpoint.scheme_str() == Some("https");
        let timeout = self.signal_or_common("TIMEOUT").and_then(|variable| self.timeout(&variable.name));
        Ok(Some(Destination {
            signal: self.signal,
            endpoint,
            protocol,
            headers: self.headers()?,
            timeout: timeout.unwrap_or(DEFAULT_TIMEOUT),
            gzip: self
                .choice(self.signal_or_common("COMPRESSION"), &[("gzip", true), ("none", false)])
                .unwrap_or(false),
            tls: secure.then(|| TlsConfig::from_env(self, variable)).transpose()?,
        }))
    }

    /// Returns the configured protocol. The default is HTTP, except for an endpoint with gRPC's port.
    fn protocol(&self) -> Protocol {
        let choices = [("grpc", Protocol::Grpc), ("http/protobuf", Protocol::Http)];
        self.choice(self.signal_or_common("PROTOCOL"), &choices).unwrap_or_else(|| {
            let port = self.signal_or_common("ENDPOINT").and_then(|url| Uri::from_str(&url.value).ok()?.port_u16());
            if port == Some(GRPC_PORT) { Protocol::Grpc } else { Protocol::Http }
        })
    }

    /// Returns the endpoint and its variable. For HTTP, the signal's path is appended to the common endpoint, but not
    /// to an endpoint of one signal. If no endpoint is set but one is `expected`, it is OTLP's default port on
    /// localhost.
    fn endpoint(&self, protocol: Protocol, expected: bool) -> Result<Option<(Uri, Variable)>, InvalidVariable> {
        let default = || {
            let port = if protocol == Protocol::Grpc { GRPC_PORT } else { 4318 };
            let name = "OTEL_EXPORTER_OTLP_ENDPOINT".to_owned();
            expected.then(|| Variable { name, value: format!("http://localhost:{port}"), is_specific: false })
        };
        let Some(variable) = self.signal_or_common("ENDPOINT").or_else(default) else { return Ok(None) };
        let url = if protocol == Protocol::Http && !variable.is_specific {
            format!("{}{}", variable.value.trim_end_matches('/'), self.signal.path())
        } else {
            variable.value.clone()
        };
        let Ok(uri) = Uri::from_str(&url) else { return Err(variable.invalid(EXPECTED_URL)) };
        match uri.scheme_str() {
            Some("http" | "https") if uri.authority().is_some() => Ok(Some((uri, variable))),
            _ => Err(variable.invalid(EXPECTED_URL)),
        }
    }

    /// Parses `name=value` pairs that are separated by commas. Values are percent-encoded.
    fn headers(&self) -> Result<HeaderMap, InvalidVariable> {
        let Some(variable) = self.signal_or_common("HEADERS") else { return Ok(HeaderMap::new()) };
        let pairs = variable.value.split(',').map(str::trim).filter(|pair| !pair.is_empty());
        let headers: Option<HeaderMap> = pairs
            .map(|pair| {
                let (name, value) = pair.split_once('=')?;
                let name = HeaderName::from_str(name.trim()).ok()?;
                Some((name, HeaderValue::from_bytes(&percent_decode(value.trim())?).ok()?))
            })
            .collect();
        // The value may be a secret, so the error does not show it.
        let redacted = Variable { value: "…".to_owned(), ..variable };
        headers.ok_or_else(|| redacted.invalid("expected name=value,name=value"))
    }
}

pub(super) fn percent_decode(text: &str) -> Option<Vec<u8>> {
    let mut rest = text.as_bytes();
    let mut octets = Vec::with_capacity(rest.len());
    while let [first, after @ ..] = rest {
        rest = after;
        if *first != b'%' {
            octets.push(*first);
            continue;
        }
        let (digits, after) = rest.split_at_checked(2)?;
        octets.push(u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?);
        rest = after;
    }
    Some(octets)
}
