//! Client for the APIs that seeding uses.

use std::{collections::HashMap, time::Duration};

use contracts::{
    Currency, OrderId, Sku, Timestamp,
    inventory::{Adjustment, Product, PutProduct, RecountStock, RequestedPrice, Stock, StockCorrection},
    order::{PlaceOrder, RequestedOrderLine},
    rest::{MAX_LIMIT, Page, Problem},
};
use tokio::time::Instant;

use super::{SeedError, SeedProduct, Seeder};
use crate::{
    Targets,
    engine::idempotency_key,
    http::{ApiRequest, ApiResponse, Connection, RequestOutcome, json, path, percent_encode, send_with_retries},
    stock_client,
};

/// Reason given for the adjustments that add a product's initial stock.
const REASON: &str = "seed";
/// Reason given for the adjustments that set an exact stock.
const EXACT_STOCK_REASON: &str = "flash-sale";

/// Outcome of seeding a product's stock.
pub(super) enum StockSeedResult {
    /// The stock was added.
    Added,
    /// An earlier seeding had added the same stock.
    AlreadyAdded,
    /// An earlier seeding had added a different quantity.
    DifferentQuantity,
    /// The product has no initial stock.
    NoStock,
}

/// Sends requests to the services with the configuration of a [`Seeder`].
pub(super) struct SeedClient<'a> {
    pub(super) seeder: &'a Seeder,
}

impl SeedClient<'_> {
    /// Returns the products that are missing or have another name or price. Missing products come last.
    pub(super) async fn missing<'w>(&self, products: &'w [SeedProduct]) -> Result<Vec<&'w SeedProduct>, SeedError> {
        let existing_products = self.products().await?;
        let (mut missing, other): (Vec<&SeedProduct>, Vec<&SeedProduct>) = products
            .iter()
            .filter(|product| existing_products.get(&product.sku).is_none_or(|existing| !is_same(existing, product)))
            .partition(|product| existing_products.contains_key(&product.sku));
        missing.extend(other);
        Ok(missing)
    }

    async fn products(&self) -> Result<HashMap<Sku, Product>, SeedError> {
        let what = "listing the products";
        let mut connection = Connection::new(self.seeder.inventory.clone(), 0);
        let mut products = HashMap::new();
        let mut cursor: Option<String> = None;
        loop {
            let mut query = format!("/products?limit={MAX_LIMIT}");
            if let Some(cursor) = cursor {
                query.push_str(&format!("&cursor={}", percent_encode(&cursor)));
            }
            let response = self.send(&mut connection, &ApiRequest::get(path(query)), what).await?;
            let page: Page<Product> = decode(&response, what)?;
            products.extend(page.items.into_iter().map(|product| (product.sku.clone(), product)));
            cursor = page.next_cursor;
            if cursor.is_none() {
                return Ok(products);
            }
        }
    }

    pub(super) async fn put(&self, connection: &mut Connection, product: &SeedProduct) -> Result<(), SeedError> {
        let what = format!("creating product {}", product.sku);
        let body = PutProduct {
            name: product.name.clone(),
            unit_price: RequestedPrice { minor: product.price_pence.into(), currency: Currency::GBP.to_string() },
        };
        let request = ApiRequest::put(path(format!("/products/{}", percent_encode(product.sku.as_str()))), json(&body));
        let response = self.send(connection, &request.authorized(self.seeder.token.bearer()), &what).await?;
        if response.status.is_success() { Ok(()) } else { Err(rejected(&response, &what)) }
    }

    /// Adds a product's initial stock, unless an earlier seeding has done so. An adjustment older than `started_at` is
    /// one of an earlier seeding.
    pub(super) async fn stock(
        &self,
        connection: &mut Connection,
        product: &SeedProduct,
        started_at: Timestamp,
    ) -> Result<StockSeedResult, SeedError> {
        if product.stock == 0 {
            return Ok(StockSeedResult::NoStock);
        }
        let what = format!("seeding the stock of {}", product.sku);
        let key = idempotency_key(format!("{REASON}-{}", product.sku));
        let request = stock_client::adjust_stock(&product.sku, product.stock, REASON, key, &self.seeder.token);
        let response = self.send(connection, &request, &what).await?;
        if response.status.as_u16() == 422 {
            return Ok(StockSeedResult::DifferentQuantity);
        }
        let adjustment: Adjustment = decode(&response, &what)?;
        Ok(if adjustment.adjusted_at >= started_at { StockSeedResult::Added } else { StockSeedResult::AlreadyAdded })
    }

    /// Waits until a product can be ordered from every instance of the order service.
    ///
    /// Sends an order with a quantity of 0, which is always rejected. If the errors include one for the SKU, the
    /// instance does not have the product yet.
    pub(super) async fn wait_until_orderable(&self, sku: &Sku) -> Result<(), SeedError> {
        let line = RequestedOrderLine::new(sku, 0);
        let request =
            ApiRequest::post(path("/orders".to_owned()), json(&PlaceOrder { customer_id: None, lines: vec![line] }));
        for n in 0..self.seeder.orders.count() {
            self.wait_for_instance(self.seeder.orders.single(n), &request, sku).await?;
        }
        Ok(())
    }

    async fn wait_for_instance(&self, instance: Targets, request: &ApiRequest, sku: &Sku) -> Result<(), SeedError> {
        let what = format!("checking whether {sku} can be ordered");
        let within = self.seeder.learnt_within;
        let deadline = Instant::now() + within;
        let mut connection = Connection::new(instance.clone(), 0);
        let mut pause = Duration::from_millis(10);
        loop {
            let response = self.send(&mut connection, request, &what).await?;
            let problem: Problem = response.json().map_err(|source| SeedError::Body { what: what.clone(), source })?;
            if !problem.errors.iter().any(|error| error.pointer.as_deref() == Some("/lines/0/sku")) {
                return Ok(());
            }
            if Instant::now() + pause >= deadline {
                return Err(SeedError::NotLearnt { service: instance.nth(0).address(), sku: sku.clone(), within });
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(Duration::from_millis(250));
        }
    }

    pub(super) async fn send(
        &self,
        connection: &mut Connection,
        request: &ApiRequest,
        what: &str,
    ) -> Result<ApiResponse, SeedError> {
        match send_with_retries(connection, request, &self.seeder.retry, Instant::now(), |_| {}).await {
            RequestOutcome::Answered(response) => Ok(response),
            RequestOutcome::GaveUp { last, .. } => Err(SeedError::Unanswered { what: what.to_owned(), last }),
        }
    }

    pub(super) async fn recount(&self, skus: Vec<Sku>) -> Result<Vec<StockCorrection>, SeedError> {
        let what = "recounting stock";
        let request = ApiRequest::post(path("/recounts".to_owned()), json(&RecountStock { skus }))
            .authorized(self.seeder.token.bearer());
        let response = self.send(&mut Connection::new(self.seeder.inventory.clone(), 0), &request, what).await?;
        decode::<Page<_>>(&response, what).map(|page| page.items)
    }

    /// Returns the available stock, or `None` if the product does not exist.
    pub(super) async fn available(
        &self,
        connection: &mut Connection,
        product: &SeedProduct,
    ) -> Result<Option<i64>, SeedError> {
        let what = format!("reading the stock of {}", product.sku);
        let response = self.send(connection, &stock_client::get_stock(&product.sku), &what).await?;
        if response.status.as_u16() == 404 {
            return Ok(None);
        }
        decode::<Stock>(&response, &what).map(|stock| Some(stock.available))
    }

    /// Adjusts the stock from `found` to the required number, and returns the new stock.
    pub(super) async fn adjust_to(
        &self,
        connection: &mut Connection,
        product: &SeedProduct,
        found: i64,
    ) -> Result<i64, SeedError> {
        let what = format!("adjusting the stock of {}", product.sku);
        let wanted = i64::try_from(product.stock).unwrap_or(i64::MAX);
        let delta = wanted.saturating_sub(found);
        let key = idempotency_key(format!("{EXACT_STOCK_REASON}-{}", OrderId::generate()));
        let request = stock_client::adjust_stock(&product.sku, delta, EXACT_STOCK_REASON, key, &self.seeder.token);
        let response = self.send(connection, &request, &what).await?;
        if response.status.as_u16() == 409 {
            // Some of the units to remove have been sold since.
            return Ok(self.available(connection, product).await?.unwrap_or(0));
        }
        decode::<Adjustment>(&response, &what).map(|made| made.stock.available)
    }
}

fn is_same(existing: &Product, product: &SeedProduct) -> bool {
    let price = existing.unit_price;
    existing.name == product.name && price.minor == product.price_pence && price.currency == Currency::GBP
}

/// Decodes the body of a successful response.
fn decode<T: serde::de::DeserializeOwned>(response: &ApiResponse, what: &str) -> Result<T, SeedError> {
    if !response.status.is_success() {
        return Err(rejected(response, what));
    }
    response.json().map_err(|source| SeedError::Body { what: what.to_owned(), source })
}

fn rejected(response: &ApiResponse, what: &str) -> SeedError {
    SeedError::Refused { what: what.to_owned(), status: response.status.as_u16(), detail: response.error_summary() }
}
