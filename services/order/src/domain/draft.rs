//! Validates and prices order requests.

use std::collections::HashMap;

use contracts::{
    Currency, CustomerId, InvalidQuantity, Money, OrderLine, Quantity, Sku,
    order::{MAX_LINES, PlaceOrder, RequestedOrderLine},
    rest::ValidationError,
};
use service::idempotency::{FingerprintHasher, RequestFingerprint};

/// Up to this number of lines, a linear search is faster than hashing.
const LINEAR_SEARCH_MAX: usize = 16;

/// A validated and priced order without an id. Each SKU occurs once, in the order of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OrderDraft {
    /// Customer id, if known.
    pub customer_id: Option<CustomerId>,
    /// Order lines, at least one.
    pub lines: Vec<OrderLine>,
    /// Total price.
    pub total: Money,
}

impl OrderDraft {
    /// The error for a valid SKU that is not sold.
    pub const UNKNOWN_SKU: &str = "is not in the catalogue";

    /// Validates a request. `product` looks up a SKU and its price, and returns `None` for a SKU that is not sold.
    ///
    /// # Errors
    /// Returns every error in the request with its JSON pointer, in the order of the request.
    pub fn validate(
        body: &PlaceOrder,
        product: impl Fn(&str) -> Option<(Sku, Money)>,
    ) -> Result<Self, Vec<ValidationError>> {
        let PlaceOrder { customer_id, lines } = body;
        let mut validator = Validator::default();
        let customer_id = validator.customer(customer_id.as_deref());
        match lines.len() {
            0 => validator.errors.push(ValidationError::at_pointer("/lines", "must contain at least one line")),
            count if count > MAX_LINES => {
                validator.errors.push(ValidationError::at_pointer(
                    "/lines",
                    format!("must contain at most {MAX_LINES} lines, has {count}"),
                ));
            }
            _ => {
                validator.lines.reserve_exact(lines.len());
                validator.use_index = lines.len() > LINEAR_SEARCH_MAX;
                lines.iter().enumerate().for_each(|(index, line)| validator.line(index, line, &product));
            }
        }
        let total = validator.total();
        match total {
            Some(total) if validator.errors.is_empty() => Ok(Self { customer_id, lines: validator.lines, total }),
            _ => Err(validator.errors),
        }
    }

    /// Returns an error for each line of the request that expects another price than it would be charged.
    pub fn unexpected_prices(&self, body: &PlaceOrder) -> Vec<ValidationError> {
        let check = |(index, line): (usize, &RequestedOrderLine)| {
            let expected = line.expected_unit_price?;
            let price = self.lines.iter().find(|priced| priced.sku.as_str() == line.sku)?.unit_price;
            (price != expected).then(|| {
                ValidationError::at_pointer(
                    format!("/lines/{index}/expected_unit_price"),
                    format!("is {expected}, but the order would be charged {price}"),
                )
            })
        };
        body.lines.iter().enumerate().filter_map(check).collect()
    }

    /// Returns the fingerprint of the request. One line or two for the same SKU make no difference. Prices are not part
    /// of it, because the shop sets them.
    pub fn fingerprint(&self) -> RequestFingerprint {
        let Self { customer_id, lines, total: _ } = self;
        let mut hasher = FingerprintHasher::default();
        // An empty text means that there is no customer id, because a customer id is never empty.
        hasher.add_text(customer_id.as_ref().map_or("", |id| id.as_str()));
        let lines = || lines.iter().map(|OrderLine { sku, quantity, unit_price: _ }| (sku, quantity));
        lines().for_each(|(sku, _)| hasher.add_text(sku.as_str()));
        lines().for_each(|(_, quantity)| hasher.add_bytes(quantity.get().to_be_bytes()));
        hasher.finish()
    }
}

#[derive(Default)]
struct Validator {
    errors: Vec<ValidationError>,
    lines: Vec<OrderLine>,
    use_index: bool,
    /// Index of each SKU in `lines`, if there are many lines.
    index_by_sku: HashMap<Sku, usize>,
    currency: Option<Currency>,
}

impl Validator {
    fn customer(&mut self, text: Option<&str>) -> Option<CustomerId> {
        match CustomerId::try_from(text?) {
            Ok(id) => Some(id),
            Err(error) => {
                self.errors.push(ValidationError::at_pointer("/customer_id", error));
                None
            }
        }
    }

    fn line(&mut self, index: usize, line: &RequestedOrderLine, product: impl Fn(&str) -> Option<(Sku, Money)>) {
        let sold = product(&line.sku);
        if sold.is_none() {
            let error = match Sku::try_from(line.sku.as_str()) {
                Ok(_) => OrderDraft::UNKNOWN_SKU.to_owned(),
                Err(error) => error.to_string(),
            };
            self.errors.push(ValidationError::at_pointer(format!("/lines/{index}/sku"), error));
        }
        let quantity = line.parse_quantity();
        if let Err(error) = quantity {
            self.errors.push(ValidationError::at_pointer(format!("/lines/{index}/quantity"), error));
        }
        if let (Some((sku, unit_price)), Ok(quantity)) = (sold, quantity) {
            self.add(index, OrderLine { sku, quantity, unit_price });
        }
    }

    /// Adds a line, or its quantity to an earlier line with the same SKU.
    fn add(&mut self, index: usize, line: OrderLine) {
        let currency = *self.currency.get_or_insert(line.unit_price.currency);
        if line.unit_price.currency != currency {
            let detail = format!(
                "is priced in {}, but earlier lines are in {currency}; an order has one currency",
                line.unit_price.currency
            );
            self.errors.push(ValidationError::at_pointer(format!("/lines/{index}/sku"), detail));
            return;
        }
        let index_of_sku = if self.use_index {
            self.index_by_sku.get(&line.sku).copied()
        } else {
            self.lines.iter().position(|earlier| earlier.sku == line.sku)
        };
        match index_of_sku {
            Some(index_of_sku) => match self.lines[index_of_sku].quantity.try_add(line.quantity) {
                Ok(sum) => self.lines[index_of_sku].quantity = sum,
                Err(InvalidQuantity) => {
                    let detail = format!("the total quantity of this SKU exceeds {}", Quantity::MAX);
                    self.errors.push(ValidationError::at_pointer(format!("/lines/{index}/quantity"), detail));
                }
            },
            None => {
                if self.use_index {
                    self.index_by_sku.insert(line.sku.clone(), self.lines.len());
                }
                self.lines.push(line);
            }
        }
    }

    /// Returns the sum of the lines. Returns `None` if there are no lines or the sum overflows; an overflow is reported
    /// as an error.
    fn total(&mut self) -> Option<Money> {
        let mut amounts = self.lines.iter().map(|line| line.unit_price.checked_mul(line.quantity));
        let first = amounts.next()?;
        let total = amounts.fold(first, |sum, amount| sum?.checked_add(amount?));
        if total.is_none() {
            self.errors.push(ValidationError::at_pointer("/lines", "the total exceeds the largest supported amount"));
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn money(minor: i64, currency: &str) -> Money {
        Money { minor, currency: currency.parse().unwrap() }
    }

    /// A catalogue with A at 2.55, B at 1.00 and DEAR at the highest price in pounds, and E in euros.
    fn product(sku: &str) -> Option<(Sku, Money)> {
        let price = match sku {
            "A" => money(255, "GBP"),
            "B" => money(100, "GBP"),
            "DEAR" => money(i64::MAX, "GBP"),
            "E" => money(1, "EUR"),
            _ => return None,
        };
        Some((sku.parse().unwrap(), price))
    }

    fn validate(body: serde_json::Value) -> Result<OrderDraft, Vec<String>> {
        let body: PlaceOrder = serde_json::from_value(body).unwrap();
        OrderDraft::validate(&body, product).map_err(|errors| errors.into_iter().map(|f| f.pointer.unwrap()).collect())
    }

    #[test]
    fn lines_with_the_same_sku_are_merged_into_the_first() {
        let draft = validate(json!({"customer_id": "17850", "lines": [
            {"sku": "B", "quantity": 2}, {"sku": "A", "quantity": 1}, {"sku": "B", "quantity": 3},
        ]}))
        .unwrap();
        let lines: Vec<_> = draft.lines.iter().map(|line| (line.sku.as_str(), line.quantity.get())).collect();
        assert_eq!(lines, [("B", 5), ("A", 1)]);
        assert_eq!(draft.total, money(755, "GBP"));
        assert_eq!(draft.customer_id.unwrap().as_str(), "17850");
    }

    #[test]
    fn every_error_is_reported_with_its_pointer() {
        let errors = validate(json!({"customer_id": "", "lines": [
            {"sku": "NOPE", "quantity": 0},
            {"sku": "A", "quantity": 1.5},
            {"sku": "", "quantity": -1},
            {"sku": "A", "quantity": 1_000_001},
            {"sku": "A", "quantity": 1},
            {"sku": "E", "quantity": 1},
        ]}));
        let expected = [
            "/customer_id",
            "/lines/0/sku",
            "/lines/0/quantity",
            "/lines/1/quantity",
            "/lines/2/sku",
            "/lines/2/quantity",
            "/lines/3/quantity",
            "/lines/5/sku",
        ];
        assert_eq!(errors.unwrap_err(), expected);
    }

    #[test]
    fn a_total_quantity_above_the_maximum_is_an_error_of_the_later_line() {
        let errors = validate(json!({"lines": [{"sku": "A", "quantity": 1_000_000}, {"sku": "A", "quantity": 1}]}));
        assert_eq!(errors.unwrap_err(), ["/lines/1/quantity"]);
    }

    #[test]
    fn a_total_that_overflows_is_an_error_of_the_lines() {
        for lines in [
            json!([{"sku": "DEAR", "quantity": 2}]),
            json!([{"sku": "DEAR", "quantity": 1}, {"sku": "A", "quantity": 1}]),
        ] {
            assert_eq!(validate(json!({ "lines": lines })).unwrap_err(), ["/lines"]);
        }
    }

    #[test]
    fn no_lines_and_too_many_lines_are_errors() {
        assert_eq!(validate(json!({"lines": []})).unwrap_err(), ["/lines"]);
        let line = json!({"sku": "A", "quantity": 1});
        assert!(validate(json!({"lines": vec![line.clone(); MAX_LINES]})).is_ok());
        assert_eq!(validate(json!({"lines": vec![line; MAX_LINES + 1]})).unwrap_err(), ["/lines"]);
    }

    proptest! {
        #[test]
        fn a_draft_keeps_quantities_and_prices(
            requested in prop::collection::vec((prop::sample::select(vec!["A", "B"]), 1u32..1_000), 1..50),
        ) {
            let line = |(sku, quantity): &(&str, u32)| json!({"sku": sku, "quantity": quantity});
            let lines: Vec<_> = requested.iter().map(line).collect();
            let draft = validate(json!({ "lines": lines })).unwrap();
            let quantity_of = |sku: &str| -> u32 { requested.iter().filter(|(s, _)| *s == sku).map(|(_, n)| n).sum() };
            for line in &draft.lines {
                prop_assert_eq!(line.quantity.get(), quantity_of(line.sku.as_str()));
            }
            let total = i64::from(quantity_of("A")) * 255 + i64::from(quantity_of("B")) * 100;
            prop_assert_eq!(draft.total, money(total, "GBP"));
            let mut skus: Vec<_> = draft.lines.iter().map(|line| &line.sku).collect();
            skus.sort();
            skus.dedup();
            prop_assert_eq!(skus.len(), draft.lines.len());
        }

        #[test]
        fn validation_never_panics(
            lines in prop::collection::vec((".{0,40}", any::<f64>()), 0..20),
            customer in prop::option::of(".{0,80}"),
        ) {
            let lines = lines
                .into_iter()
                .filter_map(|(sku, n)| Some(RequestedOrderLine::new(sku, serde_json::Number::from_f64(n)?)))
                .collect();
            let _ = OrderDraft::validate(&PlaceOrder { customer_id: customer, lines }, product);
        }
    }

    fn draft(customer: Option<&str>, lines: &[(&str, u32)], price: i64) -> OrderDraft {
        let unit_price = Money { minor: price, currency: Currency::GBP };
        let line = |&(sku, quantity): &(&str, u32)| OrderLine {
            sku: sku.parse().unwrap(),
            quantity: Quantity::try_from(i64::from(quantity)).unwrap(),
            unit_price,
        };
        OrderDraft {
            customer_id: customer.map(|id| id.parse().unwrap()),
            lines: lines.iter().map(line).collect(),
            total: unit_price,
        }
    }

    /// Fingerprints are stored: with another one, a retry of an earlier request would be rejected.
    #[test]
    fn the_fingerprint_of_a_request_never_changes() {
        let hex = |order: OrderDraft| -> String {
            order.fingerprint().as_bytes().iter().map(|byte| format!("{byte:02x}")).collect()
        };
        let with_customer = "493d829937f621fa0a2665ae6ba2b5918c1fca635dea6205457619677271a25d";
        assert_eq!(hex(draft(Some("17850"), &[("A", 1), ("85123A", 6)], 255)), with_customer);
        let without_customer = "10032f48c475f4ff8fa89ff76061e1dabc2c750e649494d755e5df68317b3bdb";
        assert_eq!(hex(draft(None, &[("A", 1)], 255)), without_customer);
    }

    #[test]
    fn prices_do_not_change_the_fingerprint() {
        let lines = [("A", 1)];
        assert_eq!(draft(None, &lines, 1).fingerprint(), draft(None, &lines, 2).fingerprint());
    }

    proptest! {
        #[test]
        fn only_equal_requests_have_equal_fingerprints(
            one in prop::collection::vec(("[AB]{1,3}", 1u32..4), 1..4),
            other in prop::collection::vec(("[AB]{1,3}", 1u32..4), 1..4),
            customers in (prop::option::of("[AB]{1,3}"), prop::option::of("[AB]{1,3}")),
        ) {
            let fingerprint = |customer: &Option<String>, lines: &[(String, u32)]| {
                let lines: Vec<_> = lines.iter().map(|(sku, n)| (sku.as_str(), *n)).collect();
                draft(customer.as_deref(), &lines, 1).fingerprint()
            };
            let equal = customers.0 == customers.1 && one == other;
            prop_assert_eq!(fingerprint(&customers.0, &one) == fingerprint(&customers.1, &other), equal);
        }
    }
}
