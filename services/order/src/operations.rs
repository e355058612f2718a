//! Placing and cancelling orders, independent of HTTP.

use std::time::Duration;

use contracts::{
    OrderId, Timestamp,
    consistency::{Committed, SessionToken},
    order::{Order, OrderStatus, PlaceOrder},
    rest::ValidationError,
};
use messaging::relay;
use service::idempotency::IdempotencyClaim;
use telemetry::context::PropagatedContext;
use tokio::{sync::watch, time::Instant};

use crate::{
    catalogue::Catalogue,
    committer::{self, CommitOutcome, Committer},
    decision_waiters::DecisionWaiters,
    domain::{CancelOutcome, Decision, NewOrder, OrderDraft, StoredOrder},
    metric_definitions::METRICS,
    store::{self, Store},
};

/// Validates, prices and commits orders. Cheap to clone.
#[derive(Debug, Clone)]
pub struct OrderPlacer {
    /// The current prices.
    pub catalogue: Catalogue,
    /// Whether the catalogue is loaded.
    pub catalogue_read: watch::Receiver<bool>,
    /// Commits the orders.
    pub committer: Committer,
    /// The database of the orders.
    pub store: Store,
    /// Requests that wait for a decision.
    pub decision_waiters: DecisionWaiters,
}

impl OrderPlacer {
    /// Places an order, or returns the one placed earlier with the same idempotency key: as it was when it was placed,
    /// or in its current status if the request prefers to wait.
    ///
    /// # Errors
    /// See [`PlaceError`].
    pub async fn place(&self, body: &PlaceOrder, options: RequestOptions) -> Result<PlacedOrder, PlaceError> {
        let RequestOptions { key, wait, context } = options;
        let deadline = wait.map(|wait| Instant::now() + wait);
        let order = self.validate(body, key, context).await?;
        // Subscribe before the order is stored, so that no decision is missed.
        let waiter = deadline.map(|_| self.decision_waiters.subscribe(order.id));
        let (order, waiter) = match self.committer.commit(order).await? {
            CommitOutcome::Stored(order) => (order.map(NewOrder::into_order), waiter),
            CommitOutcome::Duplicate(stored) => match (deadline, stored.value.status.is_final()) {
                (None, _) => return Ok(PlacedOrder::without_wait(stored.map(StoredOrder::into_pending))),
                (Some(_), true) => return Ok(PlacedOrder::without_wait(stored.map(StoredOrder::into_order))),
                (Some(_), false) => {
                    let waiter = self.decision_waiters.subscribe(stored.value.id);
                    (stored.map(StoredOrder::into_order), Some(waiter))
                }
            },
        };
        let (Some(waiter), Some(deadline)) = (waiter, deadline) else {
            return Ok(PlacedOrder::without_wait(order));
        };
        let started_at = Instant::now();
        let Committed { value: order, position } = order;
        let (order, last_read) = match waiter.decision(deadline).await {
            Some(decision) => (decision.value.apply(order), decision.position),
            None => (order, 0),
        };
        Ok(PlacedOrder {
            order,
            waited: Some(started_at.elapsed()),
            token: SessionToken { last_written: position, last_read },
        })
    }

    async fn validate(
        &self,
        body: &PlaceOrder,
        key: Option<String>,
        context: PropagatedContext,
    ) -> Result<NewOrder, PlaceError> {
        if !*self.catalogue_read.borrow() {
            return Err(PlaceError::CatalogueNotRead);
        }
        let draft =
            self.catalogue.with_prices(|product| OrderDraft::validate(body, product)).map_err(PlaceError::Invalid)?;
        let unexpected = draft.unexpected_prices(body);
        if !unexpected.is_empty() {
            // A retry gets its original order, although the price has changed since.
            let is_retry = match &key {
                Some(key) => self.store.is_key_used(key).await?,
                None => false,
            };
            if !is_retry {
                return Err(PlaceError::PriceChanged(unexpected));
            }
        }
        let claim = key.map(|key| IdempotencyClaim { key, fingerprint: draft.fingerprint() });
        Ok(NewOrder::new(draft, claim, context))
    }
}

/// Idempotency key, wait preference and trace context of a request.
#[derive(Debug, Clone, Default)]
pub struct RequestOptions {
    /// The `Idempotency-Key`.
    pub key: Option<String>,
    /// How long to wait for the decision (`Prefer: wait`).
    pub wait: Option<Duration>,
    /// Trace context and baggage.
    pub context: PropagatedContext,
}

/// An order that was placed by this request, or by an earlier one with the same idempotency key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedOrder {
    /// The order. It is PENDING unless the request preferred to wait and the decision arrived in time.
    pub order: Order,
    /// Time spent waiting for the decision, if the request preferred to wait.
    pub waited: Option<Duration>,
    /// Positions of the session's write and read.
    pub token: SessionToken,
}

impl PlacedOrder {
    /// Returns an order whose decision was not awaited.
    fn without_wait(Committed { value, position }: Committed<Order>) -> Self {
        Self { order: value, waited: None, token: SessionToken { last_written: position, last_read: 0 } }
    }
}

/// Reason an order was not placed.
#[derive(Debug, thiserror::Error)]
pub enum PlaceError {
    /// The request is invalid. Contains every error.
    #[error("the order has {} errors", .0.len())]
    Invalid(Vec<ValidationError>),
    /// Lines expect other prices than the catalogue has.
    #[error("prices differ from the expected ones, nothing was ordered; see errors")]
    PriceChanged(Vec<ValidationError>),
    /// The database failed before the order was stored.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The catalogue is not loaded yet, so the order can't be validated.
    #[error("the catalogue is still loading")]
    CatalogueNotRead,
    /// The order could not be stored.
    #[error(transparent)]
    Commit(#[from] committer::Error),
}

/// Cancels orders. Cheap to clone.
#[derive(Debug, Clone)]
pub struct OrderCanceller {
    /// The database of the orders.
    pub store: Store,
    /// Wakes the relay after a commit.
    pub relay: relay::Waker,
    /// Requests to notify of the cancellation.
    pub decision_waiters: DecisionWaiters,
}

impl OrderCanceller {
    /// Cancels an order and publishes the event that makes inventory release its reservation. Has no effect on an order
    /// that is already cancelled, and returns it.
    ///
    /// # Errors
    /// See [`CancelError`].
    pub async fn cancel(&self, id: OrderId, context: PropagatedContext) -> Result<Committed<Order>, CancelError> {
        let now = Timestamp::now();
        let (outcome, order) = self.store.cancel(id, now, context).await?.ok_or(CancelError::Unknown(id))?;
        match outcome {
            CancelOutcome::Refused => return Err(CancelError::Rejected(id)),
            CancelOutcome::AlreadyCancelled => {}
            CancelOutcome::Cancelled => {
                self.relay.wake();
                METRICS.decided(OrderStatus::Cancelled, 1);
                let decision = Decision { status: OrderStatus::Cancelled, decided_at: now, rejection: None };
                self.decision_waiters.notify(id, || Committed::new(decision, order.position));
            }
        }
        Ok(order.map(StoredOrder::into_order))
    }
}

/// Reason an order was not cancelled.
#[derive(Debug, thiserror::Error)]
pub enum CancelError {
    /// There is no order with this id.
    #[error("order {0} not found")]
    Unknown(OrderId),
    /// The order was rejected.
    #[error("order {0} was rejected and cannot be cancelled")]
    Rejected(OrderId),
    /// The database failed.
    #[error(transparent)]
    Store(#[from] store::Error),
}
