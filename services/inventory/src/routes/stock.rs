//! `/stock`.

use actix_web::{
    HttpResponse,
    web::{Data, Path},
};
use contracts::{
    Sku,
    consistency::Level,
    inventory::{AdjustStock, Adjustment, RecountStock, Stock, StockCorrection},
    rest::{DEFAULT_LIMIT, MAX_LIMIT, Page, Problem, ValidationError},
};
use service::{
    body::Json,
    consistency::{ClientSession, ReadHeaders, RequestedConsistency, WriteHeaders},
    idempotency::IdempotencyKey,
    middleware::RequestContext,
    parameters::{self, Operator},
    problem::{ApiError, BodyProblems, CommonProblems},
};

use super::{Unavailable, errors::store_error, products::product_not_found};
use crate::{domain::NewAdjustment, locking::StockLocks, operations, store::Store};

/// List stock
///
/// Stock levels of all products, ordered by SKU.
#[utoipa::path(
    get,
    path = "/stock",
    operation_id = "listStock",
    tag = "stock",
    params(
        ReadHeaders,
        ("limit" = Option<u16>, Query, minimum = 1, maximum = 1000, description = "Page size; default 50"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses(
        (status = 200, description = "A page of stock levels", body = Page<Stock>),
        CommonProblems,
        Unavailable,
    )
)]
pub(super) async fn list(
    store: Data<Store>,
    requested: RequestedConsistency,
    mut query: parameters::QueryParameters,
) -> Result<HttpResponse, ApiError> {
    let (cursor, limit) = (query.optional::<Sku>("cursor"), query.limit(DEFAULT_LIMIT, MAX_LIMIT));
    query.finish()?;
    let consistency = requested.resolve(Level::Eventual);
    let levels = store.list_stock(cursor.as_ref(), limit, &consistency).await.map_err(store_error)?;
    Ok(requested.respond_list(&consistency, levels))
}

/// Read the stock of a product
#[utoipa::path(
    get,
    path = "/stock/{sku}",
    operation_id = "readStock",
    tag = "stock",
    params(ReadHeaders, ("sku" = Sku, Path, description = "SKU of the product")),
    responses(
        (status = 200, description = "Stock level of the product", body = Stock),
        (status = 404, description = "Product not found", body = Problem, content_type = "application/problem+json"),
        CommonProblems,
        Unavailable,
    )
)]
pub(super) async fn read(
    store: Data<Store>,
    RequestContext(context): RequestContext,
    requested: RequestedConsistency,
    sku: Path<String>,
) -> Result<HttpResponse, ApiError> {
    let (sku, consistency) = (parameters::parse_path("sku", &sku)?, requested.resolve(Level::Strong));
    let stock = store.stock(&sku, &consistency, context.trace).await.map_err(store_error)?;
    Ok(requested.respond_one(&consistency, stock, |stock| stock.version.cast_unsigned(), || product_not_found(&sku)))
}

/// Adjust the stock of a product
///
/// For counted, delivered, returned or lost stock. With an `Idempotency-Key`, a retry returns the original adjustment
/// instead of making another.
#[utoipa::path(
    post,
    path = "/stock/{sku}/adjustments",
    operation_id = "adjustStock",
    tag = "stock",
    security(("operator" = [])),
    params(
        WriteHeaders,
        ("sku" = Sku, Path, description = "SKU of the product"),
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 255 printable ASCII characters"),
    ),
    request_body = AdjustStock,
    responses(
        (status = 200, description = "Adjusted by this request, or by an earlier one with the same key", body = Adjustment),
        (status = 401, description = "Missing or invalid operator token", body = Problem, content_type = "application/problem+json",
            headers(("WWW-Authenticate" = String))),
        (status = 404, description = "Product not found", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "Insufficient stock, or above the limit", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The key was used for a different request", body = Problem, content_type = "application/problem+json"),
        BodyProblems,
        CommonProblems,
        Unavailable,
    )
)]
pub(super) async fn adjust(
    _: Operator,
    (store, locks): (Data<Store>, Data<StockLocks>),
    IdempotencyKey(key): IdempotencyKey,
    RequestContext(context): RequestContext,
    session: ClientSession,
    sku: Path<String>,
    Json(body): Json<AdjustStock>,
) -> Result<HttpResponse, ApiError> {
    let request = NewAdjustment::validate(&sku, body).map_err(ApiError::invalid)?;
    let adjustment = operations::adjust_stock((&store, &locks), request, key, context.trace).await?;
    let mut response = HttpResponse::Ok();
    session.record_write(&mut response, adjustment.position);
    Ok(response.json(adjustment.value))
}

/// Recount stock
///
/// Recomputes stock levels from adjustments and reservations, to repair them after sales without locks. Oversold units
/// are added by an adjustment, so no order is cancelled. Reads all reservations while the products are locked.
#[utoipa::path(
    post,
    path = "/recounts",
    operation_id = "recountStock",
    tag = "stock",
    security(("operator" = [])),
    request_body = RecountStock,
    responses(
        (status = 200, description = "The stock levels that were wrong, on one page", body = Page<StockCorrection>),
        (status = 401, description = "Missing or invalid operator token", body = Problem,
            content_type = "application/problem+json", headers(("WWW-Authenticate" = String))),
        BodyProblems,
        CommonProblems,
        Unavailable,
    )
)]
pub(super) async fn recount(
    _: Operator,
    store: Data<Store>,
    locks: Data<StockLocks>,
    Json(body): Json<RecountStock>,
) -> Result<HttpResponse, ApiError> {
    if !(1..=usize::from(MAX_LIMIT)).contains(&body.skus.len()) {
        return Err(ApiError::invalid(vec![ValidationError::at_pointer(
            "/skus",
            format!("must contain 1 to {MAX_LIMIT} SKUs"),
        )]));
    }
    let items = operations::recount_stock(&store, &locks, &body.skus).await?;
    Ok(HttpResponse::Ok().json(Page { items, next_cursor: None }))
}
