//! Request and response bodies of the order service.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{
    CustomerId, InvalidQuantity, Money, OrderId, OrderLine, Quantity, Shortage, Timestamp, rest::parse_integer,
};

/// The maximum number of lines in an order.
pub const MAX_LINES: usize = 1_000;

/// Request body of `POST /orders`, before validation.
///
/// Fields are validated later, so that all errors are reported at once, each with its JSON pointer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PlaceOrder {
    /// Customer id; optional.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(example = "17850", min_length = 1, max_length = 64)]
    pub customer_id: Option<String>,
    /// Order lines. Quantities of the same SKU are added up.
    #[schema(min_items = 1, max_items = 1_000)]
    pub lines: Vec<RequestedOrderLine>,
}

/// A line of an order request, before validation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PlaceLine)]
pub struct RequestedOrderLine {
    /// SKU of the product.
    #[schema(example = "85123A", min_length = 1, max_length = 32)]
    pub sku: String,
    /// Quantity, an integer from 1 to 1,000,000.
    #[schema(value_type = u32, minimum = 1, maximum = 1_000_000, example = 6)]
    pub quantity: serde_json::Number,
    /// The price that the customer was shown; optional. The order is refused if it would be charged another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expected_unit_price: Option<Money>,
}

impl RequestedOrderLine {
    /// Creates a line that accepts any price.
    pub fn new(sku: impl ToString, quantity: impl Into<serde_json::Number>) -> Self {
        Self { sku: sku.to_string(), quantity: quantity.into(), expected_unit_price: None }
    }

    /// Parses the quantity.
    ///
    /// # Errors
    /// Returns an error if it is not an integer from 1 to [`Quantity::MAX`].
    pub fn parse_quantity(&self) -> Result<Quantity, InvalidQuantity> {
        parse_integer(&self.quantity).ok_or(InvalidQuantity).and_then(Quantity::try_from)
    }
}

/// A SKU and a quantity in a reservation request, before validation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PlaceLine)]
pub struct RequestedLine {
    /// SKU of the product.
    #[schema(example = "85123A", min_length = 1, max_length = 32)]
    pub sku: String,
    /// Quantity, an integer from 1 to 1,000,000.
    #[schema(value_type = u32, minimum = 1, maximum = 1_000_000, example = 6)]
    pub quantity: serde_json::Number,
}

impl RequestedLine {
    /// Parses the quantity.
    ///
    /// # Errors
    /// Returns an error if it is not an integer from 1 to [`Quantity::MAX`].
    pub fn parse_quantity(&self) -> Result<Quantity, InvalidQuantity> {
        parse_integer(&self.quantity).ok_or(InvalidQuantity).and_then(Quantity::try_from)
    }
}

/// The status of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum OrderStatus {
    /// Accepted, not decided yet.
    Pending,
    /// Its stock is reserved.
    Confirmed,
    /// Insufficient stock, or the reservation expired.
    Rejected,
    /// Cancelled by the customer, or because its reservation expired after the confirmation.
    Cancelled,
}

impl OrderStatus {
    /// All statuses.
    pub const ALL: [Self; 4] = [Self::Pending, Self::Confirmed, Self::Rejected, Self::Cancelled];

    /// Returns whether the order is decided or cancelled.
    pub fn is_final(self) -> bool {
        !matches!(self, Self::Pending)
    }

    /// Returns the name used in JSON and query parameters.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Confirmed => "CONFIRMED",
            Self::Rejected => "REJECTED",
            Self::Cancelled => "CANCELLED",
        }
    }
}

impl fmt::Display for OrderStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Text that is not an order status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("must be one of PENDING, CONFIRMED, REJECTED, CANCELLED")]
pub struct InvalidStatus;

impl FromStr for OrderStatus {
    type Err = InvalidStatus;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::ALL.into_iter().find(|status| status.as_str() == text).ok_or(InvalidStatus)
    }
}

/// Reason the shop rejected or cancelled an order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "reason", rename_all = "snake_case")]
#[schema(as = Rejection)]
pub enum RejectionReason {
    /// Some lines exceeded the available stock.
    InsufficientStock {
        /// Each such line and the available quantity.
        lines: Vec<Shortage>,
    },
    /// The reservation expired before the order was confirmed.
    ReservationExpired,
}

/// An order.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Order {
    /// Order id.
    pub id: OrderId,
    /// Order status.
    pub status: OrderStatus,
    /// Customer id, or null.
    pub customer_id: Option<CustomerId>,
    /// Order lines, each SKU once, in the order of the request.
    pub lines: Vec<OrderLine>,
    /// Total price.
    pub total: Money,
    /// Time the order was accepted.
    pub placed_at: Timestamp,
    /// Time of the final status, or null while pending.
    pub decided_at: Option<Timestamp>,
    /// Reason the shop rejected or cancelled the order, or null.
    pub rejection: Option<RejectionReason>,
}

/// A step in the processing of an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = Step)]
pub enum TimelineStep {
    /// The order was accepted and stored.
    Placed,
    /// The event was published to Kafka.
    Published,
    /// Inventory received the event.
    Received,
    /// Inventory reserved every line.
    Reserved,
    /// Inventory rejected the order for insufficient stock.
    Lacked,
    /// The order was confirmed.
    Confirmed,
    /// The order was rejected.
    Rejected,
    /// The order was cancelled.
    Cancelled,
    /// Inventory released the reservation.
    Released,
}

/// An entry in an order's timeline.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Hop)]
pub struct TimelineEntry {
    /// The step.
    pub step: TimelineStep,
    /// Service that made the step.
    #[schema(example = "inventory")]
    pub service: String,
    /// Time, by that service's clock.
    pub at: Timestamp,
}
