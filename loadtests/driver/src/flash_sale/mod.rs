//! Flash sale: more buyers than units of one product, in a short time.

mod background;
mod report;

use bytes::Bytes;
use contracts::{
    Sku,
    order::{PlaceOrder, RequestedOrderLine},
};

use crate::{
    Rate, RunConfig, RunError, RunLimit,
    engine::{self, RequestKind, Schedule, ScheduledRequest},
    http::{ApiRequest, json, path},
    seed::SeedProduct,
    summary::RunProgress,
};
pub use background::BackgroundLoad;
pub use report::{BackgroundReport, FlashSaleReport, LatencyRatio};

/// Maximum number of buyers.
pub const MAX_BUYERS: u64 = 1_000_000;
/// Maximum number of units on sale.
pub const MAX_UNITS: u64 = 1_000_000_000;

/// Price of the product in pence, if it does not exist yet.
const PRICE_PENCE: i64 = 999;

/// An invalid configuration value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum InvalidFlashSale {
    /// There are no units, or too many.
    #[error("the number of units on sale must be between 1 and {MAX_UNITS}")]
    Units,
    /// There are no buyers, or too many.
    #[error("the number of buyers must be between 1 and {MAX_BUYERS}")]
    Buyers,
    /// The background load orders the same product.
    #[error("this product is also used by the background orders; choose a SKU other than SYN-00001 and up")]
    OthersToo,
}

/// A flash sale of one product.
#[derive(Debug, Clone, PartialEq)]
pub struct FlashSale {
    /// The product.
    pub sku: Sku,
    /// Number of units on sale.
    pub units: u64,
    /// Number of buyers. Each is a customer of its own and orders one unit.
    pub buyers: u64,
    /// Buyers per second.
    pub rate: Rate,
    /// Background load of orders for other products.
    pub others: Option<BackgroundLoad>,
}

/// An error from a flash sale.
#[derive(Debug, thiserror::Error)]
pub enum FlashSaleError {
    /// See [`InvalidFlashSale`].
    #[error(transparent)]
    Sale(#[from] InvalidFlashSale),
    /// See [`RunError`].
    #[error(transparent)]
    Run(#[from] RunError),
}

impl FlashSale {
    /// Returns the product with the stock that the sale needs, see
    /// [`Seeder::set_exact_stock`](crate::seed::Seeder::set_exact_stock).
    ///
    /// # Errors
    /// Returns an error if the configuration is invalid.
    pub fn seed_product(&self) -> Result<SeedProduct, InvalidFlashSale> {
        self.validate()?;
        let (sku, name) = (self.sku.clone(), format!("Flash sale of {}", self.sku));
        Ok(SeedProduct { sku, name, price_pence: PRICE_PENCE, stock: self.units })
    }

    fn validate(&self) -> Result<(), InvalidFlashSale> {
        match self {
            Self { units, .. } if !(1..=MAX_UNITS).contains(units) => Err(InvalidFlashSale::Units),
            Self { buyers, .. } if !(1..=MAX_BUYERS).contains(buyers) => Err(InvalidFlashSale::Buyers),
            Self { sku, others: Some(_), .. }
                if BackgroundLoad::seed_products().iter().any(|product| product.sku == *sku) =>
            {
                Err(InvalidFlashSale::OthersToo)
            }
            _ => Ok(()),
        }
    }

    fn schedule(&self, config: &RunConfig) -> Schedule {
        let (sku, rate, config) = (self.sku.clone(), self.rate, config.clone());
        let scheduled_request = move |n: u64| ScheduledRequest {
            at: rate.due(n),
            request: RequestKind::Order(buyer_order(&config, &sku, n + 1)),
        };
        Schedule::OpenLoop {
            orders: self.buyers,
            inventory: None,
            requests: Box::new((0..self.buyers).map(scheduled_request)),
        }
    }
}

/// Runs a flash sale. Its product and those of the background load must exist with their stock. The configuration of
/// the run applies except for its limit, which follows from the sale. The background load has runs and acknowledgement
/// logs of its own.
///
/// # Errors
/// Returns an error if the configuration is invalid or an acknowledgement log can't be written.
pub async fn run(
    config: RunConfig,
    sale: &FlashSale,
    progress: impl FnMut(&RunProgress) + Send + 'static,
) -> Result<FlashSaleReport, FlashSaleError> {
    sale.validate()?;
    let config = RunConfig { limit: RunLimit { orders: sale.buyers, sending: sale.rate.due(sale.buyers) }, ..config };
    let schedule = sale.schedule(&config);
    let Some(others) = sale.others else {
        let run = engine::run(config, schedule, progress).await?;
        return Ok(FlashSaleReport::new(sale, run, None));
    };
    let before = others.before(&config).await?;
    let crowded = others.with_spread_load(&config, sale.rate).await?;
    let (run, during) = others.during_sale(config, schedule, progress).await?;
    Ok(FlashSaleReport::new(sale, run, Some(BackgroundReport::new(&before, &crowded, &during))))
}

/// Returns the order of the `n`th buyer.
fn buyer_order(config: &RunConfig, sku: &Sku, n: u64) -> ApiRequest {
    let line = RequestedOrderLine::new(sku, 1);
    let body: Bytes = json(&PlaceOrder { customer_id: Some(format!("buyer-{n}")), lines: vec![line] });
    ApiRequest::post(path("/orders".to_owned()), body).with_key(config.key(n))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Targets;

    fn sale() -> FlashSale {
        let rate = Rate::new(1_000.0).unwrap();
        FlashSale { sku: Sku::try_from("FLASH").unwrap(), units: 5, buyers: 20, rate, others: None }
    }

    #[test]
    fn every_buyer_is_a_customer_of_its_own_and_orders_one_unit() {
        let config = RunConfig::new(Targets::parse(["http://127.0.0.1:1"]).unwrap());
        let Schedule::OpenLoop { orders, requests, .. } = sale().schedule(&config) else {
            panic!("a sale is open loop")
        };
        let (mut customers, mut keys) = (Vec::new(), Vec::new());
        for scheduled in requests {
            let RequestKind::Order(request) = scheduled.request else { panic!("buyers place orders") };
            let body: PlaceOrder = serde_json::from_slice(request.body()).unwrap();
            assert_eq!((body.lines.len(), body.lines[0].sku.as_str()), (1, "FLASH"));
            assert_eq!(body.lines[0].quantity.as_i64(), Some(1));
            customers.push(body.customer_id.unwrap());
            keys.push(request.key().to_owned());
        }
        for different in [&mut customers, &mut keys] {
            different.sort();
            different.dedup();
            assert_eq!(different.len() as u64, orders);
        }
    }

    #[test]
    fn a_sale_needs_units_buyers_and_a_product_of_its_own() {
        assert_eq!(FlashSale { units: 0, ..sale() }.seed_product(), Err(InvalidFlashSale::Units));
        assert_eq!(FlashSale { buyers: 0, ..sale() }.seed_product(), Err(InvalidFlashSale::Buyers));
        let others = Some(BackgroundLoad { rate: sale().rate, before: std::time::Duration::ZERO });
        let sku = Sku::try_from("SYN-00001").unwrap();
        assert_eq!(FlashSale { sku, others, ..sale() }.seed_product(), Err(InvalidFlashSale::OthersToo));
        assert_eq!(FlashSale { others, ..sale() }.seed_product().map(|product| product.stock), Ok(5));
    }
}
