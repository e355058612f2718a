//! Waits until all acknowledged orders are final, then reads them back.

use std::{cell::RefCell, time::Duration};

use contracts::{
    OrderId, Timestamp,
    order::OrderStatus,
    rest::{MAX_LIMIT, Page},
};
use serde::Deserialize;
use tokio::time::Instant;

use super::{GRACE, RunConfig, stats::RunStats, with_grace};
use crate::{
    http::{
        ApiRequest, AttemptError, Connection, RequestOutcome, RetryPolicy, path, percent_encode, send_with_retries,
    },
    summary::Phase,
};

/// Maximum time for reading the orders back.
const READ_TIMEOUT: Duration = Duration::from_secs(300);
/// How long the order service may be unavailable while its orders are read.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(15);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
enum ReadBackError {
    #[error("the order service did not list its orders: {0}")]
    Unanswered(AttemptError),
    #[error("the order service refused to list its orders: {0}")]
    Refused(String),
    #[error("the order service's list is not as agreed: {0}")]
    Body(#[from] serde_json::Error),
    #[error("reading the orders back took longer than {} s", READ_TIMEOUT.as_secs())]
    TooLong,
    #[error("interrupted before all orders were read back")]
    Interrupted,
}

/// An order as listed by the order service.
#[derive(Deserialize)]
struct ListedOrder {
    id: OrderId,
    status: OrderStatus,
    decided_at: Option<Timestamp>,
}

/// Waits until all acknowledged orders are final, at most for the configured time, then reads them back.
pub(super) async fn wait_for_decisions(config: &RunConfig, stats: &RefCell<RunStats>) {
    if !stats.borrow().has_awaited() {
        return;
    }
    let since = stats.borrow().started_before();
    let mut orders = Orders { connection: Connection::new(config.orders.clone(), 0), since };
    let started_at = Instant::now();
    stats.borrow_mut().set_phase(Phase::Settling);
    let result = async {
        let decided = orders.wait_until_decided(started_at + config.settle_within, stats);
        with_grace(&config.interrupt, GRACE, decided).await.transpose()?;
        stats.borrow_mut().set_settling_time(started_at.elapsed());
        stats.borrow_mut().set_phase(Phase::Reading);
        orders.read(stats).await
    };
    if let Err(error) =
        with_grace(&config.interrupt, 5 * GRACE, result).await.unwrap_or(Err(ReadBackError::Interrupted))
    {
        stats.borrow_mut().read_failed(error.to_string());
    }
}

/// Lists the orders placed since the run began.
struct Orders {
    connection: Connection,
    since: Timestamp,
}

impl Orders {
    async fn wait_until_decided(&mut self, deadline: Instant, stats: &RefCell<RunStats>) -> Result<(), ReadBackError> {
        let mut pause = Duration::from_millis(20);
        loop {
            let pending = self.page(Some(OrderStatus::Pending), None).await?;
            let is_pending = pending.items.iter().any(|order| stats.borrow().is_awaited(&order.id));
            let none = !is_pending && pending.next_cursor.is_none();
            if none || Instant::now() + pause >= deadline {
                return Ok(());
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_POLL_INTERVAL);
        }
    }

    async fn read(&mut self, stats: &RefCell<RunStats>) -> Result<(), ReadBackError> {
        let deadline = Instant::now() + READ_TIMEOUT;
        let mut cursor = None;
        loop {
            let page = self.page(None, cursor.as_deref()).await?;
            for ListedOrder { id, status, decided_at } in page.items {
                stats.borrow_mut().read_back(id, status, decided_at);
            }
            if page.next_cursor.is_none() || !stats.borrow().has_awaited() {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(ReadBackError::TooLong);
            }
            cursor = page.next_cursor;
        }
    }

    async fn page(
        &mut self,
        status: Option<OrderStatus>,
        cursor: Option<&str>,
    ) -> Result<Page<ListedOrder>, ReadBackError> {
        let mut query = format!("/orders?placed_after={}&limit={MAX_LIMIT}", percent_encode(&self.since.to_string()));
        if let Some(status) = status {
            query.push_str(&format!("&status={status}"));
        }
        if let Some(cursor) = cursor {
            query.push_str(&format!("&cursor={}", percent_encode(cursor)));
        }
        let retry = RetryPolicy { total_timeout: UNAVAILABLE_TIMEOUT, ..RetryPolicy::default() };
        match send_with_retries(&mut self.connection, &ApiRequest::get(path(query)), &retry, Instant::now(), |_| {})
            .await
        {
            RequestOutcome::Answered(response) if response.status.is_success() => Ok(response.json()?),
            RequestOutcome::Answered(response) => Err(ReadBackError::Refused(response.error_summary())),
            RequestOutcome::GaveUp { last, .. } => Err(ReadBackError::Unanswered(last)),
        }
    }
}
