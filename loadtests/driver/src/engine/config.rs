//! Configuration of a load run.

use std::{fmt, path::PathBuf, time::Duration};

use contracts::OrderId;
use hyper::header::HeaderValue;
use tokio_util::sync::CancellationToken;

use super::StartGate;
use crate::http::{RetryPolicy, Targets};

/// Maximum number of connections.
const MAX_CONNECTIONS: usize = 4_096;
/// Maximum number of orders. They are all held in memory.
const MAX_ORDERS: u64 = 50_000_000;
/// Maximum time during which a run sends requests.
const MAX_SENDING: Duration = Duration::from_secs(24 * 60 * 60);

/// An operator token that an `Authorization` header can't carry.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the operator token must be visible ASCII")]
pub struct InvalidToken;

/// The operator token, required to change products and stock. `Debug` does not print it.
#[derive(Clone)]
pub struct OperatorToken(HeaderValue);

impl OperatorToken {
    /// Creates a token from its text.
    ///
    /// # Errors
    /// Returns an error if a header can't carry the text.
    pub fn new(token: &str) -> Result<Self, InvalidToken> {
        let mut bearer = HeaderValue::try_from(format!("Bearer {token}")).map_err(|_| InvalidToken)?;
        bearer.set_sensitive(true);
        Ok(Self(bearer))
    }

    pub(crate) fn bearer(&self) -> &HeaderValue {
        &self.0
    }
}

impl fmt::Debug for OperatorToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OperatorToken")
    }
}

/// Upper limits of a run, whatever its schedule says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RunLimit {
    /// Maximum number of orders.
    pub orders: u64,
    /// Maximum time during which requests are sent.
    pub sending: Duration,
}

impl Default for RunLimit {
    /// Returns a limit of one million orders and ten minutes.
    fn default() -> Self {
        Self { orders: 1_000_000, sending: Duration::from_secs(600) }
    }
}

/// Configuration of a load run.
#[derive(Debug, Clone)]
pub struct RunConfig {
    /// Name of the run. All its idempotency keys begin with it, so a run repeated under the same name creates no order
    /// twice.
    pub run: String,
    /// Instances of the order service.
    pub orders: Targets,
    /// Number of connections to them. Each carries one request at a time, so this also limits the concurrent requests.
    pub connections: usize,
    /// Maximum number of scheduled orders without a response, including those that wait for a connection. Orders above
    /// this limit are dropped and counted.
    pub in_flight: usize,
    /// Upper limits of the run.
    pub limit: RunLimit,
    /// Retry policy.
    pub retry: RetryPolicy,
    /// How long to wait after the last acknowledgement until every acknowledged order is final.
    pub settle_within: Duration,
    /// Path of the acknowledgement log, see [`crate::acknowledgement_log`].
    pub ledger: Option<PathBuf>,
    /// Gate to wait for before the first order, so that several drivers start at the same time.
    pub gate: Option<StartGate>,
    /// Ends the run early, with a summary of the orders so far.
    pub interrupt: CancellationToken,
}

/// An invalid configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRunConfig {
    /// There are no connections, or too many.
    #[error("the number of connections must be between 1 and {MAX_CONNECTIONS}")]
    Connections,
    /// The in-flight limit is below the number of connections or too high.
    #[error("the in-flight limit must be between the number of connections and 1,000,000")]
    InFlight,
    /// The order limit is zero or too high.
    #[error("the order limit must be between 1 and {MAX_ORDERS}")]
    Orders,
    /// The duration is zero or too long.
    #[error("the duration must be greater than 0 and at most 24 hours")]
    Sending,
    /// The name can't be part of an idempotency key.
    #[error("the run's name must be 1 to 128 visible ASCII characters")]
    Run,
}

impl RunConfig {
    /// Creates a configuration with a random name and default settings: 256 connections, 10,000 orders in flight, at
    /// most a million orders in ten minutes, up to a minute for decisions, no acknowledgement log and no start gate.
    pub fn new(orders: Targets) -> Self {
        Self {
            run: OrderId::generate().as_uuid().simple().to_string(),
            orders,
            connections: 256,
            in_flight: 10_000,
            limit: RunLimit::default(),
            retry: RetryPolicy::default(),
            settle_within: Duration::from_secs(60),
            ledger: None,
            gate: None,
            interrupt: CancellationToken::new(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRunConfig> {
        let name = 1..=128;
        match self {
            Self { connections: 0, .. } => Err(InvalidRunConfig::Connections),
            Self { connections, .. } if *connections > MAX_CONNECTIONS => Err(InvalidRunConfig::Connections),
            Self { in_flight, connections, .. } if !(*connections..=1_000_000).contains(in_flight) => {
                Err(InvalidRunConfig::InFlight)
            }
            Self { limit, .. } if !(1..=MAX_ORDERS).contains(&limit.orders) => Err(InvalidRunConfig::Orders),
            Self { limit, .. } if limit.sending.is_zero() || limit.sending > MAX_SENDING => {
                Err(InvalidRunConfig::Sending)
            }
            Self { run, .. } if !name.contains(&run.len()) || !run.bytes().all(|b| b.is_ascii_graphic()) => {
                Err(InvalidRunConfig::Run)
            }
            _ => Ok(()),
        }
    }

    /// Returns the idempotency key of one of the run's requests.
    pub(crate) fn key(&self, suffix: impl fmt::Display) -> HeaderValue {
        idempotency_key(format!("{}-{suffix}", self.run))
    }
}

/// Creates an idempotency key. Replaces characters that a header value can't contain by `_`.
pub(crate) fn idempotency_key(text: String) -> HeaderValue {
    let visible: String = text.chars().map(|c| if (' '..='~').contains(&c) { c } else { '_' }).collect();
    HeaderValue::try_from(visible).expect("visible ASCII is a legal header value")
}
