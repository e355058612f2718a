//! Cached products and stock levels, and their invalidation.

use cache::{CacheClient, Change, Key, Kind, ReadThroughCache};
use contracts::{
    Sku,
    consistency::{ReadConsistency, ReadValue},
    inventory::{Product, Stock},
};
use messaging::database::router::{SnapshotResult, WritePosition};
use sqlx::{FromRow, PgPool, postgres::PgRow};
use telemetry::context::TraceContext;

use super::{Error, Store};
use crate::domain::StockLevel;

/// Cache entries for stock levels, by SKU.
#[derive(Debug)]
pub(super) struct CachedStock;

/// Cache entries for products, by SKU.
#[derive(Debug)]
pub(super) struct CachedProduct;

impl Kind for CachedStock {
    const NAME: &'static str = "stock";
    const SCHEMA: u16 = 1;
    type Value = Stock;

    fn version(stock: &Stock) -> u64 {
        stock.version.cast_unsigned()
    }
}

impl Kind for CachedProduct {
    const NAME: &'static str = "product";
    const SCHEMA: u16 = 1;
    type Value = Product;

    fn version(product: &Product) -> u64 {
        product.version.cast_unsigned()
    }
}

/// The caches of this service.
#[derive(Debug, Clone)]
pub(super) struct Caches {
    pub(super) stock: ReadThroughCache<CachedStock>,
    pub(super) products: ReadThroughCache<CachedProduct>,
}

impl Caches {
    pub(super) fn disabled() -> Self {
        Self { stock: ReadThroughCache::disabled(), products: ReadThroughCache::disabled() }
    }

    pub(super) fn new(cache: &CacheClient) -> Self {
        Self { stock: cache.read_through(), products: cache.read_through() }
    }

    pub(super) async fn flush(&self) {
        self.stock.flush().await;
        self.products.flush().await;
    }
}

impl Store {
    /// Returns the value with this SKU from the cache, or reads it with `statement`. Cache spans are children of
    /// `trace`.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub(super) async fn read_through<K, R>(
        &self,
        cache: &ReadThroughCache<K>,
        statement: &'static str,
        sku: &Sku,
        consistency: &ReadConsistency,
        trace: Option<TraceContext>,
    ) -> Result<ReadValue<Option<K::Value>>, Error>
    where
        K: Kind<Value: Clone>,
        R: for<'r> FromRow<'r, PgRow> + Into<K::Value>,
    {
        let (replicas, owned_sku) = (self.replicas.clone(), sku.clone());
        let load = move |consistency: ReadConsistency| {
            let (replicas, sku) = (replicas.clone(), owned_sku.clone());
            async move {
                let sku = &sku;
                let query = |pool: PgPool| async move {
                    let row = sqlx::query(statement).bind(sku.as_str()).fetch_one(&pool).await?;
                    Ok(SnapshotResult::from_row(&row)?.map(|row: Option<R>| row.map(Into::into)))
                };
                replicas.read(&consistency, query).await
            }
        };
        cache.read(&key(sku), *consistency, trace, load).await
    }
}

fn key<K: Kind>(sku: &Sku) -> Key<K> {
    Key::new(sku.as_str())
}

/// Returns the cache update for a stock level that replaced the version `before`. Invalidates the entry if that version
/// is not known, because other writers may have changed the row meanwhile.
pub(super) fn stock_level_written(
    sku: &Sku,
    level: StockLevel,
    before: Option<i64>,
    write: WritePosition,
) -> Change<CachedStock> {
    let StockLevel { available, reserved } = level;
    match before {
        Some(before) => stock_written(Stock { sku: sku.clone(), available, reserved, version: before + 1 }, write),
        None => Change::unknown(key(sku)),
    }
}

pub(super) fn stock_written(
    stock: Stock,
    WritePosition { position, snapshot_position }: WritePosition,
) -> Change<CachedStock> {
    Change::written(key(&stock.sku), stock, position, snapshot_position)
}

pub(super) fn product_written(
    product: Product,
    WritePosition { position, snapshot_position }: WritePosition,
) -> Change<CachedProduct> {
    Change::written(key(&product.sku), product, position, snapshot_position)
}

#[cfg(test)]
mod tests {
    use contracts::{Currency, Money};

    use super::*;

    /// Checks that the last of the encoded forms, which are listed by schema version, is that of the value.
    ///
    /// If a test fails, append the new form and raise [`Kind::SCHEMA`]. Don't change a form that was released: caches
    /// still contain values in it.
    fn assert_last_form<K: Kind>(value: &K::Value, forms: &[&str]) {
        assert_eq!(serde_json::to_string(value).unwrap(), forms[forms.len() - 1]);
        assert_eq!(usize::from(K::SCHEMA), forms.len());
    }

    #[test]
    fn the_encoded_form_of_a_cached_stock_level_has_the_current_version() {
        let stock = Stock { sku: "85123A".parse().unwrap(), available: 7, reserved: 2, version: 9 };
        assert_last_form::<CachedStock>(&stock, &[r#"{"sku":"85123A","available":7,"reserved":2,"version":9}"#]);
    }

    #[test]
    fn the_encoded_form_of_a_cached_product_has_the_current_version() {
        let unit_price = Money { minor: 255, currency: Currency::GBP };
        let product = Product { sku: "85123A".parse().unwrap(), name: "MUG".to_owned(), unit_price, version: 3 };
        let first = r#"{"sku":"85123A","name":"MUG","unit_price":{"minor":255,"currency":"GBP"},"version":3}"#;
        assert_last_form::<CachedProduct>(&product, &[first]);
    }
}
