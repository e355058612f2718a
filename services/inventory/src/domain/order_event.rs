//! Order events that affect stock.

use std::collections::HashMap;

use contracts::{
    InvalidQuantity, OrderId, OrderLine, Quantity, Sku, StockLine,
    event::{OrderCancelled, OrderConfirmed, OrderPlaced},
};

/// An order event that affects stock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OrderEvent {
    /// The order was placed. It has at least one line, and each SKU once.
    Placed {
        /// Id of the order.
        order_id: OrderId,
        /// Lines to reserve.
        lines: Vec<StockLine>,
    },
    /// The order was confirmed.
    Confirmed(OrderId),
    /// The order was cancelled.
    Cancelled(OrderId),
}

impl OrderEvent {
    /// Returns the id of the order.
    pub fn order_id(&self) -> OrderId {
        match self {
            Self::Placed { order_id, .. } | Self::Confirmed(order_id) | Self::Cancelled(order_id) => *order_id,
        }
    }

    /// Returns the outcome for spans if the decision has none for this event.
    pub fn default_outcome(&self) -> &'static str {
        match self {
            Self::Confirmed(_) => "confirmed",
            Self::Placed { .. } | Self::Cancelled(_) => "unchanged",
        }
    }

    /// Returns the lines to reserve; empty unless the order was placed.
    pub fn lines(&self) -> &[StockLine] {
        match self {
            Self::Placed { lines, .. } => lines,
            Self::Confirmed(_) | Self::Cancelled(_) => &[],
        }
    }
}

impl TryFrom<OrderPlaced> for OrderEvent {
    type Error = InvalidLines;

    fn try_from(placed: OrderPlaced) -> Result<Self, Self::Error> {
        Ok(Self::Placed { order_id: placed.order_id, lines: each_sku_once(placed.lines)? })
    }
}

impl From<OrderConfirmed> for OrderEvent {
    fn from(confirmed: OrderConfirmed) -> Self {
        Self::Confirmed(confirmed.order_id)
    }
}

impl From<OrderCancelled> for OrderEvent {
    fn from(cancelled: OrderCancelled) -> Self {
        Self::Cancelled(cancelled.order_id)
    }
}

/// Reason the lines of an order cannot be reserved.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidLines {
    /// The order has no lines.
    #[error("the order has no lines")]
    Empty,
    /// The total quantity of a SKU exceeds [`Quantity::MAX`].
    #[error("the total quantity of {sku} exceeds {max}", max = Quantity::MAX)]
    TooMany {
        /// The SKU.
        sku: Sku,
    },
}

// The order service merges lines already, but other producers may not. Two lines checked one by one against the same
// stock could reserve a unit twice.
fn each_sku_once(lines: Vec<OrderLine>) -> Result<Vec<StockLine>, InvalidLines> {
    if lines.is_empty() {
        return Err(InvalidLines::Empty);
    }
    let mut merged = MergedLines::default();
    for OrderLine { sku, quantity, .. } in lines {
        merged.add(sku.clone(), quantity).map_err(|InvalidQuantity| InvalidLines::TooMany { sku })?;
    }
    Ok(merged.into_lines())
}

/// Lines with the quantities of equal SKUs added up, in the order of their first occurrence.
#[derive(Debug, Default)]
pub(super) struct MergedLines {
    lines: Vec<StockLine>,
    index_by_sku: HashMap<Sku, usize>,
}

impl MergedLines {
    /// Adds a line, or its quantity to an earlier line with the same SKU.
    ///
    /// # Errors
    /// Returns an error if the sum exceeds [`Quantity::MAX`].
    pub(super) fn add(&mut self, sku: Sku, quantity: Quantity) -> Result<(), InvalidQuantity> {
        if let Some(&index) = self.index_by_sku.get(&sku) {
            let line = &mut self.lines[index];
            line.quantity = line.quantity.try_add(quantity)?;
        } else {
            self.index_by_sku.insert(sku.clone(), self.lines.len());
            self.lines.push(StockLine { sku, quantity });
        }
        Ok(())
    }

    pub(super) fn into_lines(self) -> Vec<StockLine> {
        self.lines
    }
}

#[cfg(test)]
mod tests {
    use contracts::{Currency, Money};

    use super::*;

    fn lines(requested: &[(&str, i64)]) -> Vec<OrderLine> {
        let line = |&(sku, quantity): &(&str, i64)| OrderLine {
            sku: sku.parse().unwrap(),
            quantity: Quantity::try_from(quantity).unwrap(),
            unit_price: Money { minor: 1, currency: Currency::GBP },
        };
        requested.iter().map(line).collect()
    }

    #[test]
    fn lines_of_one_sku_are_added_up() {
        let merged = each_sku_once(lines(&[("B", 2), ("A", 1), ("B", 3)])).unwrap();
        let merged: Vec<_> = merged.iter().map(|line| (line.sku.as_str(), line.quantity.get())).collect();
        assert_eq!(merged, [("B", 5), ("A", 1)]);
    }

    #[test]
    fn empty_orders_and_excessive_quantities_are_rejected() {
        assert_eq!(each_sku_once(Vec::new()), Err(InvalidLines::Empty));
        let sku = "A".parse().unwrap();
        assert_eq!(each_sku_once(lines(&[("A", 1_000_000), ("A", 1)])), Err(InvalidLines::TooMany { sku }));
    }
}
