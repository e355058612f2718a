//! Checks of the stock of each SKU.

use std::collections::{BTreeMap, HashMap};

use contracts::{OrderId, Timestamp};

use super::{Check, OrderRecord, Reservation};
use crate::{Subject, report::Findings};

/// Maximum number of reservations named per SKU.
pub(crate) const MAX_NAMED: usize = 5;

/// The stock level of a SKU, if it has a row, and the sum of its adjustments.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StockRow {
    pub(crate) sku: String,
    pub(crate) level: Option<StockLevel>,
    /// Sum of all adjustments, including seeded stock.
    pub(crate) adjusted: i128,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct StockLevel {
    pub(crate) available: i64,
    pub(crate) reserved: i64,
}

/// Units held by live reservations, by SKU.
#[derive(Debug, Default)]
pub(crate) struct ReservedStock(HashMap<String, i128>);

impl ReservedStock {
    pub(crate) fn add(&mut self, record: &OrderRecord) {
        let live = record.reservation.iter().filter(|reservation| reservation.is_live());
        for line in live.flat_map(|Reservation { lines, .. }| lines) {
            let units = i128::from(line.quantity);
            // Nearly always the SKU is in the map already, so this avoids copying it.
            match self.0.get_mut(&line.sku) {
                Some(sum) => *sum += units,
                None => drop(self.0.insert(line.sku.clone(), units)),
            }
        }
    }

    /// Checks the stock of one SKU. Returns a value if it is oversold; the caller looks up the reservations for the
    /// message.
    pub(crate) fn check(&mut self, row: &StockRow, findings: &mut Findings) -> Option<Oversold> {
        let held = self.0.remove(&row.sku).unwrap_or_default();
        let subject = || Subject::Sku(row.sku.clone());
        findings.add_checked(Check::StockAddsUp, 1);
        if let Some(what) = sum_error(row, held) {
            findings.add_violation(Check::StockAddsUp, subject(), what);
        }
        if let Some(level) = row.level {
            findings.add_checked(Check::StockNotNegative, 1);
            if let Some(what) = negative_stock(level) {
                findings.add_violation(Check::StockNotNegative, subject(), what);
            }
        }
        findings.add_checked(Check::StockNotOversold, 1);
        Oversold::of(&row.sku, held, row.adjusted)
    }

    /// Reports reservations for SKUs without a stock row. Must be called after all stock rows were checked.
    pub(crate) fn finish(self, findings: &mut Findings) -> Vec<Oversold> {
        let without_row = BTreeMap::from_iter(self.0).into_iter();
        let oversold = without_row.filter_map(|(sku, held)| {
            findings.add_checked(Check::StockAddsUp, 1);
            findings.add_checked(Check::StockNotOversold, 1);
            let what = format!("expected a row of stock, found none, though live reservations hold {held}");
            let oversold = Oversold::of(&sku, held, 0);
            findings.add_violation(Check::StockAddsUp, Subject::Sku(sku), what);
            oversold
        });
        oversold.collect()
    }
}

fn sum_error(row: &StockRow, held: i128) -> Option<String> {
    let adjusted = row.adjusted;
    let Some(StockLevel { available, reserved }) = row.level else {
        return Some(format!("expected a row of stock, found none, though adjustments add up to {adjusted}"));
    };
    let (available, reserved) = (i128::from(available), i128::from(reserved));
    let expected = (adjusted - held, held);
    (expected != (available, reserved)).then(|| {
        let lost = if available + reserved == adjusted { lost_update_hint(held - reserved) } else { String::new() };
        format!(
            "expected {} available and {held} reserved (adjustments add up to {adjusted}, live reservations to \
             {held}), found {available} and {reserved}{lost}",
            expected.0
        )
    })
}

/// Describes a stock row that adds up but disagrees with the reservations: a concurrent update was overwritten.
fn lost_update_hint(more: i128) -> String {
    let (actual, counted) = if more > 0 { ("reserved", "available") } else { ("released", "reserved") };
    let units = if more.abs() == 1 { "unit is" } else { "units are" };
    format!("; lost update: {} {actual} {units} still counted as {counted}", more.abs())
}

fn negative_stock(StockLevel { available, reserved }: StockLevel) -> Option<String> {
    (available < 0 || reserved < 0)
        .then(|| format!("expected neither below 0, found {available} available and {reserved} reserved"))
}

/// A SKU whose live reservations hold more units than its adjustments add up to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Oversold {
    pub(crate) sku: String,
    held: i128,
    adjusted: i128,
}

/// An order or direct reservation that holds an oversold SKU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ReservationOwner {
    /// The order's ID, or the ID of a direct reservation.
    pub(crate) order: OrderId,
    pub(crate) units: i64,
    /// When the stock was reserved.
    pub(crate) decided_at: Timestamp,
    /// Whether it is a direct reservation, without an order.
    pub(crate) direct: bool,
}

impl Oversold {
    /// Returns `None` if the SKU is not oversold.
    fn of(sku: &str, held: i128, adjusted: i128) -> Option<Self> {
        (held > adjusted).then(|| Self { sku: sku.to_owned(), held, adjusted })
    }

    /// Returns the number of oversold units.
    pub(crate) fn units(&self) -> i128 {
        self.held.saturating_sub(self.adjusted)
    }

    /// Describes the violation. `last` holds the latest reservations, at most [`MAX_NAMED`], newest first; only those
    /// that exceed the stock are named.
    pub(crate) fn description(&self, last: &[ReservationOwner]) -> String {
        let Self { held, adjusted, .. } = self;
        let mut left = self.units();
        let mut named_owners = Vec::new();
        for ReservationOwner { order, units, decided_at, direct } in last {
            if left <= 0 {
                break;
            }
            left -= i128::from(*units);
            let what = if *direct { "direct reservation" } else { "order" };
            named_owners.push(format!("{what} {order} with {units} at {decided_at}"));
        }
        let more = if left > 0 && last.len() == MAX_NAMED { " and others before" } else { "" };
        format!(
            "expected live reservations to hold at most {adjusted}, which adjustments add up to, found {held}: oversold \
             by {}; last came {}{more}",
            self.units(),
            named_owners.join(", "),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(available: i64, reserved: i64, adjusted: i128) -> StockRow {
        StockRow { sku: "A".into(), level: Some(StockLevel { available, reserved }), adjusted }
    }

    #[test]
    fn stock_is_available_or_reserved() {
        assert_eq!(sum_error(&row(7, 3, 10), 3), None);
        let found = "expected 7 available and 3 reserved (adjustments add up to 10, live reservations to 3), \
            found 8 and 3";
        assert_eq!(sum_error(&row(8, 3, 10), 3).unwrap(), found);
        // The sum is right, but one reserved unit counts as available.
        assert!(sum_error(&row(8, 2, 10), 3).is_some());
        assert!(sum_error(&StockRow { level: None, ..row(0, 0, 1) }, 0).is_some());
    }

    #[test]
    fn negative_stock_is_reported() {
        assert_eq!(negative_stock(StockLevel { available: 0, reserved: 0 }), None);
        for (available, reserved) in [(-1, 0), (0, -1)] {
            assert!(negative_stock(StockLevel { available, reserved }).is_some());
        }
    }

    fn owners<const N: usize>(units: [i64; N]) -> [ReservationOwner; N] {
        units.map(|units| ReservationOwner {
            order: OrderId::generate(),
            units,
            decided_at: Timestamp::now(),
            direct: false,
        })
    }

    #[test]
    fn reservations_may_hold_all_units_in_stock() {
        assert_eq!(Oversold::of("A", 8, 8), None);
        assert_eq!(Oversold::of("A", 9, 8).unwrap().units(), 1);
        assert_eq!(Oversold::of("A", 1, -1).unwrap().units(), 2);
    }

    #[test]
    fn reservations_that_exceed_the_stock_are_named() {
        let oversold = Oversold::of("A", 11, 8).unwrap();
        let last @ [first, second, ..] = owners([2, 2, 1, 1, 1]);
        let found = "expected live reservations to hold at most 8, which adjustments add up to, found 11: oversold by 3; \
            last came ";
        let name =
            |owner: ReservationOwner| format!("order {} with {} at {}", owner.order, owner.units, owner.decided_at);
        assert_eq!(oversold.description(&last), format!("{found}{}, {}", name(first), name(second)));
        assert_eq!(oversold.description(&last[..1]), format!("{found}{}", name(first)), "one reservation");
        let many = owners([1; MAX_NAMED]);
        let named = many.map(name).join(", ");
        let oversold = Oversold { held: 20, ..oversold };
        assert!(oversold.description(&many).ends_with(&format!("oversold by 12; last came {named} and others before")));
    }
}
