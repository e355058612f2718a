//! Request and response bodies of the inventory service.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::{Money, OrderId, Sku, StockLine, Timestamp, order::RequestedLine};

/// The maximum length of a product name.
pub const MAX_NAME_LENGTH: usize = 200;

/// A product.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Product {
    /// SKU of the product.
    pub sku: Sku,
    /// Name.
    pub name: String,
    /// Unit price.
    pub unit_price: Money,
    /// Version; increases with every change.
    pub version: i64,
}

/// Request body of `PUT /products/{sku}`, before validation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PutProduct {
    /// Name, 1 to 200 characters.
    #[schema(example = "WHITE HANGING HEART T-LIGHT HOLDER", min_length = 1, max_length = 200)]
    pub name: String,
    /// Unit price, at least one minor unit.
    pub unit_price: RequestedPrice,
}

/// A price in a request, before validation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = PutPrice)]
pub struct RequestedPrice {
    /// Amount in minor units, an integer from 1 to 1,000,000,000,000.
    #[schema(value_type = i64, minimum = 1, example = 255)]
    pub minor: serde_json::Number,
    /// ISO 4217 code; must be GBP.
    #[schema(example = "GBP")]
    pub currency: String,
}

/// The stock level of a product.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Stock {
    /// SKU of the product.
    pub sku: Sku,
    /// Available quantity.
    pub available: i64,
    /// Reserved quantity.
    pub reserved: i64,
    /// Version; increases with every change.
    pub version: i64,
}

/// Request body of `POST /stock/{sku}/adjustments`, before validation.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Adjust)]
pub struct AdjustStock {
    /// Change of the available quantity, an integer from -1,000,000,000 to 1,000,000,000, except 0.
    #[schema(value_type = i64, example = 7)]
    pub delta: serde_json::Number,
    /// Reason, 1 to 64 characters.
    #[schema(example = "count", min_length = 1, max_length = 64)]
    pub reason: String,
}

/// A stock adjustment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Adjustment {
    /// SKU of the product.
    pub sku: Sku,
    /// Change of the available quantity.
    pub delta: i64,
    /// Reason.
    pub reason: String,
    /// Stock level after the adjustment.
    pub stock: Stock,
    /// Time of the adjustment.
    pub adjusted_at: Timestamp,
}

/// Request body of `POST /reservations`, before validation.
///
/// Fields are validated later, so that all errors are reported at once, each with its JSON pointer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Reserve)]
pub struct ReserveStock {
    /// Reservation id, a version 7 UUID that makes retries idempotent. Generated if omitted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<OrderId>)]
    pub order_id: Option<String>,
    /// Lines to reserve. Quantities of the same SKU are added up.
    #[schema(min_items = 1, max_items = 1_000)]
    pub lines: Vec<RequestedLine>,
}

/// The status of a reservation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum ReservationStatus {
    /// Reserved, not confirmed yet; can expire.
    Held,
    /// Reserved and confirmed; does not expire.
    Confirmed,
    /// Nothing was reserved, for insufficient stock.
    Rejected,
    /// Released.
    Released,
}

/// A reservation of stock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Reservation {
    /// Order id.
    pub order_id: OrderId,
    /// Reservation status.
    pub status: ReservationStatus,
    /// Reserved, released or requested lines.
    pub lines: Vec<StockLine>,
    /// Time of the decision.
    pub decided_at: Timestamp,
    /// Time of the release, or null.
    pub released_at: Option<Timestamp>,
}

/// Request body of `POST /recounts`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RecountStock {
    /// The products to recount. Unknown ones are ignored.
    #[schema(min_items = 1, max_items = 1_000)]
    pub skus: Vec<Sku>,
}

/// A stock level that a recount has corrected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StockCorrection {
    /// The corrected stock level.
    pub stock: Stock,
    /// Units that were reserved beyond the stock. An adjustment with the reason `oversold` has added them.
    pub oversold: i64,
}
