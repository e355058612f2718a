//! Replays the orders and returns of a retail file.

use std::time::Duration;

use contracts::{
    StockLine,
    order::{PlaceOrder, RequestedOrderLine},
};

use crate::{
    OperatorToken, Rate, RunConfig, RunError, Targets,
    engine::{self, RequestKind, Schedule, ScheduledRequest},
    http::{ApiRequest, json, path},
    retail::{HistoricalOrder, RetailDataset, RetailEvent, Return},
    stock_client,
    summary::{RunProgress, Summary},
};

/// Reason given for the stock adjustments of returns.
const REASON: &str = "return";

/// Pace of a replay.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Pace {
    /// Orders per second, in their original sequence. A return is sent together with the next order.
    PerSecond(Rate),
    /// The original times, accelerated by a factor: at 3,600 an hour takes a second.
    Speedup(Rate),
}

impl Pace {
    /// Returns the time from the first to the last request of a replay.
    pub fn duration(self, retail: &RetailDataset) -> Duration {
        match (self, &retail.events[..]) {
            (Self::PerSecond(rate), _) => rate.due(retail.reading.orders),
            (Self::Speedup(factor), [first, .., last]) => (last.at() - first.at()).unsigned_abs().div_f64(factor.get()),
            (Self::Speedup(_), _) => Duration::ZERO,
        }
    }
}

/// Configuration of the returns of a replay.
#[derive(Debug, Clone)]
pub struct ReturnsConfig {
    /// Instances of the inventory service.
    pub inventory: Targets,
    /// Operator token, required for stock adjustments.
    pub token: OperatorToken,
}

/// An error from a replay.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    /// The replay would exceed the time limit of the run.
    #[error("the replay would take {takes:.0?}, more than the limit of {limit:?}; use a higher rate or speed")]
    TooLong {
        /// Duration of the replay.
        takes: Duration,
        /// Time limit of the run.
        limit: Duration,
    },
    /// See [`RunError`].
    #[error(transparent)]
    Run(#[from] RunError),
}

/// Replays the orders of a retail file in an open loop, and its returns if `returns` is given.
///
/// # Errors
/// Returns an error if the replay exceeds the time limit, the configuration is invalid, or the acknowledgement log
/// can't be written.
pub async fn run(
    config: RunConfig,
    retail: &RetailDataset,
    pace: Pace,
    returns: Option<ReturnsConfig>,
    progress: impl FnMut(&RunProgress) + Send + 'static,
) -> Result<Summary, ReplayError> {
    let requests = schedule_requests(&config, &retail.events, pace, returns.as_ref());
    let takes = requests.last().map_or(Duration::ZERO, |scheduled| scheduled.at);
    if takes > config.limit.sending {
        return Err(ReplayError::TooLong { takes, limit: config.limit.sending });
    }
    let schedule = Schedule::OpenLoop {
        orders: requests.iter().filter(|scheduled| matches!(scheduled.request, RequestKind::Order(_))).count() as u64,
        inventory: returns.map(|returns| returns.inventory),
        requests: Box::new(requests.into_iter()),
    };
    Ok(engine::run(config, schedule, progress).await?)
}

/// Returns all requests with their scheduled send times and complete bodies.
fn schedule_requests(
    config: &RunConfig,
    events: &[RetailEvent],
    pace: Pace,
    returns: Option<&ReturnsConfig>,
) -> Vec<ScheduledRequest> {
    let mut requests = Vec::new();
    let mut orders = 0;
    let first = events.first().map(RetailEvent::at);
    for event in events {
        let at = match pace {
            Pace::PerSecond(rate) => rate.due(orders),
            Pace::Speedup(factor) => {
                let elapsed = event.at() - first.expect("the list is not empty");
                elapsed.unsigned_abs().div_f64(factor.get())
            }
        };
        match (event, returns) {
            (RetailEvent::Sale(order), _) => {
                orders += 1;
                requests.push(ScheduledRequest { at, request: RequestKind::Order(order_request(config, order)) });
            }
            (RetailEvent::Return(returned), Some(returns)) => {
                let adjustments = adjustment_requests(config, returned, &returns.token);
                requests.extend(
                    adjustments.map(|request| ScheduledRequest { at, request: RequestKind::Adjustment(request) }),
                );
            }
            (RetailEvent::Return(_), None) => {}
        }
    }
    requests
}

fn order_request(config: &RunConfig, order: &HistoricalOrder) -> ApiRequest {
    let line = |line: &StockLine| RequestedOrderLine::new(&line.sku, u32::from(line.quantity));
    let body = PlaceOrder {
        customer_id: order.customer.as_ref().map(ToString::to_string),
        lines: order.lines.iter().map(line).collect(),
    };
    ApiRequest::post(path("/orders".to_owned()), json(&body)).with_key(config.key(&order.invoice))
}

fn adjustment_requests(
    config: &RunConfig,
    returned: &Return,
    token: &OperatorToken,
) -> impl Iterator<Item = ApiRequest> {
    returned.lines.iter().enumerate().map(|(n, StockLine { sku, quantity })| {
        let key = config.key(format_args!("{}-{n}", returned.invoice));
        stock_client::adjust_stock(sku, u32::from(*quantity), REASON, key, token)
    })
}
