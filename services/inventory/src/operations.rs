//! Operations that change products, stock and reservations. They do not depend on HTTP.

use contracts::{
    OrderId, Shortage, Sku,
    consistency::Committed,
    inventory::{Adjustment, Reservation, ReservationStatus, ReserveStock},
    rest::ValidationError,
};
use locks::LockError;
use messaging::relay;
use service::idempotency::IdempotencyClaim;
use telemetry::context::{PropagatedContext, TraceContext};

use crate::{
    domain::{AdjustError, ExistingReservation, NewAdjustment, NewProduct, ReservationOutcome, ReservationRequest},
    locking::StockLocks,
    metric_definitions::METRICS,
    reserver::{self, Reserver},
    store::{self, AdjustOutcome, PutOutcome, StockUpdateError, Store},
};

/// Creates or changes a product and publishes the change. An unchanged product is neither written nor published.
///
/// # Errors
/// Returns an error if the database fails.
pub async fn put_product(
    store: &Store,
    relay: &relay::Waker,
    product: NewProduct,
    context: PropagatedContext,
) -> Result<Committed<PutOutcome>, store::Error> {
    let outcome = store.put_product(&product, context).await?;
    relay.wake();
    Ok(outcome)
}

/// Adjusts the stock of a product.
///
/// A retry with the same idempotency key returns the original adjustment. A rejected adjustment is not stored, so the
/// same request may succeed later.
///
/// # Errors
/// See [`AdjustStockError`].
pub async fn adjust_stock(
    (store, locks): (&Store, &StockLocks),
    request: NewAdjustment,
    key: Option<String>,
    trace: Option<TraceContext>,
) -> Result<Committed<Adjustment>, AdjustStockError> {
    let claim = key.map(|key| IdempotencyClaim { key, fingerprint: request.fingerprint() });
    let guard = locks.lock([request.sku.as_str()], trace).await?;
    let outcome = store.adjust(&request, claim.as_ref(), &guard, trace).await;
    guard.release().await;
    match locks.record_conflict(outcome)? {
        AdjustOutcome::Stored(adjustment) => {
            METRICS.adjustments.add(1, &[]);
            Ok(adjustment)
        }
        AdjustOutcome::Duplicate(adjustment) => Ok(adjustment),
        AdjustOutcome::KeyReused => Err(AdjustStockError::KeyTaken),
        AdjustOutcome::UnknownProduct => Err(AdjustStockError::Unknown(request.sku)),
        AdjustOutcome::Refused(reason) => {
            Err(AdjustStockError::Refused { sku: request.sku, delta: request.delta, reason })
        }
    }
}

/// Recomputes the stock levels of products and returns those that were wrong.
///
/// # Errors
/// Returns an error if the lock or the database is unavailable.
pub async fn recount_stock(
    store: &Store,
    locks: &StockLocks,
    skus: &[Sku],
) -> Result<Vec<contracts::inventory::StockCorrection>, AdjustStockError> {
    let skus: std::collections::BTreeSet<_> = skus.iter().map(Sku::as_str).collect();
    let guard = locks.lock(skus.iter().copied(), None).await?;
    let corrections = store.recount(&skus, &guard).await;
    guard.release().await;
    Ok(locks.record_conflict(corrections)?)
}

/// Reason a stock adjustment failed.
#[derive(Debug, thiserror::Error)]
pub enum AdjustStockError {
    /// The product does not exist.
    #[error("product {0} not found; create it first")]
    Unknown(Sku),
    /// The resulting stock would be negative or above the limit.
    #[error("cannot adjust {sku} by {delta}: {reason}")]
    Refused {
        /// SKU of the product.
        sku: Sku,
        /// Requested change.
        delta: i64,
        /// The violated limit.
        reason: AdjustError,
    },
    /// The idempotency key was used for a different adjustment.
    #[error("the idempotency key belongs to another adjustment")]
    KeyTaken,
    /// The stock could not be locked.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The transaction was rolled back.
    #[error(transparent)]
    Update(#[from] StockUpdateError),
}

/// Reserves all lines or none. A retry with the same id is not decided again: it returns the existing reservation, or
/// the original rejection.
///
/// # Errors
/// See [`ReserveError`].
pub async fn reserve(
    reserver: &Reserver,
    body: &ReserveStock,
    trace: Option<TraceContext>,
) -> Result<Committed<ReserveOutcome>, ReserveError> {
    let request = ReservationRequest::validate(body).map_err(ReserveError::Invalid)?;
    let id = request.order_id();
    let Committed { value: outcome, position } = reserver.reserve(request, trace).await?;
    match outcome {
        ReservationOutcome::Decided(ExistingReservation { shortages, .. })
        | ReservationOutcome::Duplicate(ExistingReservation { shortages, .. })
            if !shortages.is_empty() =>
        {
            Err(ReserveError::Lacking(shortages))
        }
        ReservationOutcome::Decided(existing) => {
            Ok(Committed::new(ReserveOutcome::Created(existing.reservation), position))
        }
        ReservationOutcome::Duplicate(existing) => {
            Ok(Committed::new(ReserveOutcome::Existing(existing.reservation), position))
        }
        ReservationOutcome::IdReused => Err(ReserveError::KeyTaken(id)),
        ReservationOutcome::OwnedByOrder => Err(ReserveError::OwnedByOrder(id)),
    }
}

/// A reservation, and whether this request created it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReserveOutcome {
    /// Created by this request.
    Created(Reservation),
    /// Created by an earlier request with the same id; in its current status.
    Existing(Reservation),
}

/// Reason nothing was reserved.
#[derive(Debug, thiserror::Error)]
pub enum ReserveError {
    /// The request is invalid; contains all errors.
    #[error("the request has {} errors", .0.len())]
    Invalid(Vec<ValidationError>),
    /// These lines exceeded the available stock, in this request or in the original one.
    #[error("{} lines exceed the available stock", .0.len())]
    Lacking(Vec<Shortage>),
    /// The id was used with different lines.
    #[error("reservation {0} exists with different lines")]
    KeyTaken(OrderId),
    /// The id belongs to an order.
    #[error("{0} belongs to an order")]
    OwnedByOrder(OrderId),
    /// The request was not decided.
    #[error(transparent)]
    Reserve(#[from] reserver::Error),
}

/// Confirms a reservation without an order, so that it does not expire. Confirming again has no effect.
///
/// # Errors
/// See [`ConfirmReservationError`].
pub async fn confirm_reservation(
    store: &Store,
    id: OrderId,
    trace: Option<TraceContext>,
) -> Result<Committed<Reservation>, ConfirmReservationError> {
    let Committed { value: existing, position } =
        store.confirm_direct(id, trace).await?.ok_or(ConfirmReservationError::Unknown(id))?;
    match existing.reservation.status {
        _ if !existing.direct => Err(ConfirmReservationError::OwnedByOrder(id)),
        ReservationStatus::Rejected => Err(ConfirmReservationError::HoldsNothing("it was rejected")),
        ReservationStatus::Released => Err(ConfirmReservationError::HoldsNothing("it was released or has expired")),
        ReservationStatus::Held | ReservationStatus::Confirmed => Ok(Committed::new(existing.reservation, position)),
    }
}

/// Reason a reservation was not confirmed.
#[derive(Debug, thiserror::Error)]
pub enum ConfirmReservationError {
    /// The reservation does not exist.
    #[error("reservation {0} not found")]
    Unknown(OrderId),
    /// The reservation belongs to an order, and the order service confirms it.
    #[error("reservation {0} belongs to an order and is confirmed by the order service")]
    OwnedByOrder(OrderId),
    /// The reservation holds no stock.
    #[error("the reservation cannot be confirmed: {0}")]
    HoldsNothing(&'static str),
    /// The database failed.
    #[error(transparent)]
    Store(#[from] store::Error),
}

/// Releases a reservation without an order. Releasing again has no effect.
///
/// # Errors
/// See [`ReleaseReservationError`].
pub async fn release_reservation(
    (store, locks): (&Store, &StockLocks),
    id: OrderId,
    trace: Option<TraceContext>,
) -> Result<Committed<Reservation>, ReleaseReservationError> {
    let Committed { value: existing, position } =
        store.existing_reservation(id).await?.ok_or(ReleaseReservationError::Unknown(id))?;
    if !existing.direct {
        return Err(ReleaseReservationError::OwnedByOrder(id));
    }
    if matches!(existing.reservation.status, ReservationStatus::Released | ReservationStatus::Rejected) {
        return Ok(Committed::new(existing.reservation, position));
    }
    let skus = existing.reservation.lines.iter().map(|line| line.sku.as_str());
    let guard = locks.lock(skus, trace).await?;
    let outcome = store.release_direct(existing.reservation, &guard, trace).await;
    guard.release().await;
    let outcome = locks.record_conflict(outcome)?;
    METRICS.record_violations(outcome.violations);
    METRICS.record_released("returned", u64::from(outcome.released));
    outcome.reservation.ok_or(ReleaseReservationError::Unknown(id))
}

/// Reason a reservation was not released.
#[derive(Debug, thiserror::Error)]
pub enum ReleaseReservationError {
    /// The reservation does not exist.
    #[error("reservation {0} not found")]
    Unknown(OrderId),
    /// The reservation belongs to an order, and is released when the order is cancelled.
    #[error("reservation {0} belongs to an order; cancel the order instead")]
    OwnedByOrder(OrderId),
    /// The database failed.
    #[error(transparent)]
    Store(#[from] store::Error),
    /// The stock could not be locked.
    #[error(transparent)]
    Lock(#[from] LockError),
    /// The transaction was rolled back.
    #[error(transparent)]
    Update(#[from] StockUpdateError),
}
