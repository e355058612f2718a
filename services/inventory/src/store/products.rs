//! Stores products. The primary key serves every statement.

use std::time::Instant;

use contracts::{
    Sku,
    consistency::{Committed, ReadConsistency, ReadValue},
    event::ProductUpserted,
    inventory::{Product, Stock},
    rest::Page,
};
use messaging::{
    database::router::{SnapshotResult, WritePosition},
    outbox,
};
use sqlx::{Connection as _, FromRow as _, PgPool};
use telemetry::{
    context::{PropagatedContext, TraceContext},
    names::{plumbline, wait},
    spans::{self, Span, trace_statement},
};

use super::{
    Error, Store,
    cached::{product_written, stock_written},
    rows::ProductRow,
};
use crate::{SOURCE, domain::NewProduct};

/// All products share one outbox bucket, so that their versions are published in order.
const BUCKET: u16 = 0;

const GET: &str = "
    SELECT sku, name, price_minor, currency, version, products.xmin AS row_xmin, pg_current_snapshot()::text AS snapshot
      FROM (SELECT) AS one_row LEFT JOIN products ON sku = $1";

/// Sorted again, because the join does not guarantee an order.
const PAGE: &str = "
    SELECT page.*, (SELECT pg_current_snapshot()::text) AS snapshot
      FROM (SELECT) AS one_row LEFT JOIN (
               SELECT sku, name, price_minor, currency, version, xmin AS row_xmin
                 FROM products WHERE sku > $1 ORDER BY sku LIMIT $2
           ) AS page ON true
     ORDER BY page.sku";

/// Returns a row only if the product is new or changed.
const PUT: &str = "
    INSERT INTO products AS stored (sku, name, price_minor, currency, version) VALUES ($1, $2, $3, $4, 1)
        ON CONFLICT (sku) DO UPDATE SET name = $2, price_minor = $3, currency = $4, version = stored.version + 1
     WHERE (stored.name, stored.price_minor, stored.currency) IS DISTINCT FROM ($2, $3, $4)
    RETURNING sku, name, price_minor, currency, version,
              pg_current_xact_id()::text::bigint AS xid, pg_current_snapshot()::text AS snapshot";

const COUNT_PUBLISHED: &str = "
    SELECT (SELECT count(*) FROM products) - (SELECT coalesce(sum(message_count), 0) FROM outbox WHERE bucket = $1)";

/// Locks the rows, so that no newer version is published before them. Compaction keeps the last message of a key.
const LOCK_PAGE: &str = "
    SELECT sku, name, price_minor, currency, version FROM products WHERE sku > $1 ORDER BY sku LIMIT 1000 FOR SHARE";

const INSERT_STOCK: &str = "INSERT INTO stock (sku) VALUES ($1) ON CONFLICT (sku) DO NOTHING";

/// Outcome of storing a product.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PutOutcome {
    /// The product is new and has no stock.
    Created(Product),
    /// The product was changed.
    Changed(Product),
    /// The product was identical.
    Unchanged(Product),
}

impl PutOutcome {
    /// Returns the outcome's name in spans.
    fn name(&self) -> &'static str {
        match self {
            Self::Created(_) => "created",
            Self::Changed(_) => "changed",
            Self::Unchanged(_) => "unchanged",
        }
    }
}

impl Store {
    /// Returns a product, or `None` if it does not exist. Cache spans are children of `trace`.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn product(
        &self,
        sku: &Sku,
        consistency: &ReadConsistency,
        trace: Option<TraceContext>,
    ) -> Result<ReadValue<Option<Product>>, Error> {
        self.read_through::<_, ProductRow>(&self.caches.products, GET, sku, consistency, trace).await
    }

    /// Returns a page of up to `limit` products after `cursor`, ordered by SKU.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn list_products(
        &self,
        cursor: Option<&Sku>,
        limit: u16,
        consistency: &ReadConsistency,
    ) -> Result<ReadValue<Page<Product>>, Error> {
        // The empty string sorts before every SKU.
        let after = cursor.map_or("", Sku::as_str);
        // The extra row shows whether there is a next page.
        let max = i64::from(limit) + 1;
        let query = |pool: PgPool| async move {
            SnapshotResult::from_rows(&sqlx::query(PAGE).bind(after).bind(max).fetch_all(&pool).await?)
        };
        let rows = self.replicas.read(consistency, query).await?;
        Ok(rows.map(|rows: Vec<ProductRow>| {
            let products: Vec<Product> = rows.into_iter().map(Into::into).collect();
            Page::from_rows(products, limit, |product| product.sku.to_string())
        }))
    }

    /// Returns a lower bound of the number of products that Kafka has acknowledged.
    pub(crate) async fn count_published_products(&self) -> Result<i64, Error> {
        Ok(sqlx::query_scalar(COUNT_PUBLISHED).bind(BUCKET as i16).fetch_one(&self.pool).await?)
    }

    /// Writes the event of every product to the outbox, in one transaction.
    pub(crate) async fn publish_all_products(&self) -> Result<(), Error> {
        let (mut transaction, mut after) = (self.pool.begin().await?, String::new());
        loop {
            let page: Vec<ProductRow> = sqlx::query_as(LOCK_PAGE).bind(&after).fetch_all(&mut *transaction).await?;
            let Some(ProductRow(last)) = page.last() else { return Ok(transaction.commit().await?) };
            after = last.sku.to_string();
            let mut events = outbox::OutboxBatch::new(SOURCE);
            page.iter().for_each(|ProductRow(product)| events.push(BUCKET, &upserted(product), None));
            events.write(&mut transaction).await?;
        }
    }

    /// Stores a product and its event in one transaction. An unchanged product is published again with the same
    /// version, which repairs a topic that has lost it.
    ///
    /// # Errors
    /// Returns an error if the database fails.
    pub async fn put_product(
        &self,
        product: &NewProduct,
        context: PropagatedContext,
    ) -> Result<Committed<PutOutcome>, Error> {
        let mut span = spans::transaction("put product", context.trace);
        let result = self.put_product_in_transaction(&mut span, product, context).await;
        match &result {
            Ok(committed) => span.set(plumbline::OUTCOME, committed.value.name()),
            Err(error) => span.fail("database", error),
        }
        let committed = result?;
        self.replicas.record_write(committed.position);
        Ok(committed)
    }

    /// Updates the cache for a written product, and for its stock row if the product is new.
    fn update_product_cache(&self, stored: &Product, created: bool, write: WritePosition) {
        self.caches.products.queue_changes([product_written(stored.clone(), write)]);
        if created {
            let empty = Stock { sku: stored.sku.clone(), available: 0, reserved: 0, version: 0 };
            self.caches.stock.queue_changes([stock_written(empty, write)]);
        }
    }

    async fn put_product_in_transaction(
        &self,
        span: &mut Span,
        product: &NewProduct,
        context: PropagatedContext,
    ) -> Result<Committed<PutOutcome>, sqlx::Error> {
        let (trace, started_at) = (span.context(), Instant::now());
        let mut connection = self.pool.acquire().await?;
        span.set(wait::POOL, started_at.elapsed());
        let mut transaction = connection.begin().await?;
        let upserting = sqlx::query(PUT)
            .bind(product.sku.as_str())
            .bind(&product.name)
            .bind(product.unit_price.minor)
            .bind(product.unit_price.currency.as_str())
            .fetch_optional(&mut *transaction);
        let Some(row) = trace_statement("INSERT products", trace, upserting).await? else {
            let query = sqlx::query(GET).bind(product.sku.as_str()).fetch_one(&mut *transaction);
            let SnapshotResult { value, snapshot } =
                SnapshotResult::from_row(&trace_statement("SELECT products", trace, query).await?)?;
            let ProductRow(unchanged) = value.ok_or(sqlx::Error::RowNotFound)?;
            publish_and_commit(transaction, &unchanged, context, trace).await?;
            return Ok(Committed::new(PutOutcome::Unchanged(unchanged), snapshot.write_position));
        };
        let (ProductRow(stored), write) = (ProductRow::from_row(&row)?, WritePosition::from_row(&row)?);
        let created = stored.version == 1;
        if created {
            let inserting = sqlx::query(INSERT_STOCK).bind(stored.sku.as_str()).execute(&mut *transaction);
            trace_statement("INSERT stock", trace, inserting).await?;
        }
        publish_and_commit(transaction, &stored, context, trace).await?;
        self.update_product_cache(&stored, created, write);
        Ok(Committed::new(
            if created { PutOutcome::Created(stored) } else { PutOutcome::Changed(stored) },
            write.position,
        ))
    }
}

async fn publish_and_commit(
    mut transaction: sqlx::PgTransaction<'_>,
    product: &Product,
    context: PropagatedContext,
    trace: Option<TraceContext>,
) -> Result<(), sqlx::Error> {
    let mut events = outbox::OutboxBatch::new(SOURCE);
    events.push(BUCKET, &upserted(product), context);
    trace_statement("INSERT outbox", trace, events.write(&mut transaction)).await?;
    trace_statement("COMMIT", trace, transaction.commit()).await
}

fn upserted(product: &Product) -> ProductUpserted {
    let Product { sku, name, unit_price, version } = product.clone();
    ProductUpserted { sku, name, unit_price, version }
}
