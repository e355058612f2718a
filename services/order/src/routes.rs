//! HTTP endpoints. Each decodes a request, calls one operation or the store, and encodes the result.

use actix_web::{
    HttpResponse,
    http::{
        StatusCode,
        header::{HeaderValue, LOCATION, RETRY_AFTER},
    },
    web::{Data, Path, ServiceConfig},
};
use contracts::{
    OrderId,
    consistency::Level,
    order::{Order, PlaceOrder, TimelineEntry},
    rest::{DEFAULT_LIMIT, MAX_LIMIT, Page, Problem},
};
use service::{
    Resource,
    body::Json,
    consistency::{
        ClientSession, DescribeConsistencyHeaders, ReadHeaders, RequestedConsistency, SessionCodec, WriteHeaders,
    },
    idempotency::IdempotencyKey,
    middleware::{DecisionWait, RequestContext},
    parameters::{self, PreferWait},
    problem::{ApiError, BodyProblems, CommonProblems, ProblemKind},
};
use utoipa::{IntoResponses, OpenApi};

use crate::{
    committer,
    domain::{OrderDraft, StoredOrder},
    operations::{CancelError, OrderCanceller, OrderPlacer, PlaceError, PlacedOrder, RequestOptions},
    store::{self, OrderFilter, Store},
};

/// Dependencies of the endpoints.
#[derive(Debug, Clone)]
pub struct Endpoints {
    /// Places orders.
    pub placer: OrderPlacer,
    /// Cancels orders.
    pub canceller: OrderCanceller,
    /// Serves the reads.
    pub store: Store,
    /// Encodes and decodes session tokens.
    pub session_codec: SessionCodec,
}

impl Endpoints {
    /// Registers the endpoints.
    pub fn register(&self, config: &mut ServiceConfig) {
        config
            .app_data(Data::new(self.placer.clone()))
            .app_data(Data::new(self.canceller.clone()))
            .app_data(Data::new(self.store.clone()))
            .app_data(Data::new(self.session_codec.clone()))
            .service(Resource::at("/orders").get(list).post(place))
            .service(Resource::at("/orders/{id}").get(read))
            .service(Resource::at("/orders/{id}/cancel").post(cancel))
            .service(Resource::at("/orders/{id}/timeline").get(timeline));
    }
}

/// OpenAPI description of the order service.
#[derive(Debug, OpenApi)]
#[openapi(
    info(title = "Plumbline: orders", description = "Accepts orders and tracks them to their final status."),
    paths(place, list, read, cancel, timeline),
    components(schemas(Problem)),
    modifiers(&DescribeConsistencyHeaders)
)]
pub struct ApiDoc;

/// Place an order
///
/// Validates the order against the catalogue and stores it as PENDING; inventory decides shortly after. With
/// `Prefer: wait` the response waits for the decision. With an `Idempotency-Key`, a retry returns the original order
/// instead of creating another.
#[utoipa::path(
    post,
    path = "/orders",
    operation_id = "placeOrder",
    tag = "orders",
    params(
        WriteHeaders,
        ("Idempotency-Key" = Option<String>, Header, description = "1 to 255 printable ASCII characters"),
        ("Prefer" = Option<String>, Header, description = "`wait=N`: wait up to N seconds, at most 30 (RFC 7240)"),
    ),
    request_body = PlaceOrder,
    responses(
        (status = 202, description = "Accepted", body = Order,
            headers(("Location" = String, description = "The order's URL"))),
        (status = 200, description = "Accepted, and decided within the preferred wait", body = Order,
            headers(("Location" = String), ("Preference-Applied" = String, description = "`wait`"))),
        (status = 409, description = "A price differs from its `expected_unit_price`", body = Problem,
            content_type = "application/problem+json"),
        (status = 422, description = "The `Idempotency-Key` was used for a different request", body = Problem,
            content_type = "application/problem+json"),
        BodyProblems,
        CommonProblems,
        Unavailable,
    )
)]
async fn place(
    placer: Data<OrderPlacer>,
    IdempotencyKey(key): IdempotencyKey,
    PreferWait(wait): PreferWait,
    RequestContext(context): RequestContext,
    session: ClientSession,
    Json(body): Json<PlaceOrder>,
) -> Result<HttpResponse, ApiError> {
    let PlacedOrder { order, waited, token } = placer.place(&body, RequestOptions { key, wait, context }).await?;
    let mut response = HttpResponse::Accepted();
    if order.status.is_final() {
        response.status(StatusCode::OK).insert_header(("Preference-Applied", "wait"));
    }
    session.record(&mut response, token);
    let mut response = response.insert_header((LOCATION, format!("/orders/{}", order.id))).json(order);
    if let Some(waited) = waited {
        response.extensions_mut().insert(DecisionWait(waited));
    }
    Ok(response)
}

/// List orders
///
/// A page may contain fewer than `limit` orders, or none, and still have a `next_cursor`; only a null
/// `next_cursor` ends the list.
#[utoipa::path(
    get,
    path = "/orders",
    operation_id = "listOrders",
    tag = "orders",
    params(
        ReadHeaders,
        ("customer_id" = Option<contracts::CustomerId>, Query, description = "Filter by customer"),
        ("status" = Option<contracts::order::OrderStatus>, Query, description = "Filter by status"),
        ("placed_after" = Option<contracts::Timestamp>, Query, description = "Placed after this time (RFC 3339)"),
        ("sort" = Option<String>, Query, description = "`oldest` first (default) or `newest` first"),
        ("limit" = Option<u16>, Query, minimum = 1, maximum = 1000, description = "Page size; default 50"),
        ("cursor" = Option<String>, Query, description = "`next_cursor` of the previous page"),
    ),
    responses(
        (status = 200, description = "A page of orders", body = Page<Order>),
        CommonProblems,
        Unavailable,
    )
)]
async fn list(
    store: Data<Store>,
    requested: RequestedConsistency,
    mut query: parameters::QueryParameters,
) -> Result<HttpResponse, ApiError> {
    let filter = OrderFilter {
        customer_id: query.optional("customer_id"),
        status: query.optional("status"),
        placed_after: query.optional("placed_after"),
        cursor: query.optional("cursor"),
        sort: query.optional("sort").unwrap_or_default(),
        limit: query.limit(DEFAULT_LIMIT, MAX_LIMIT),
    };
    query.finish()?;
    let consistency = requested.resolve(Level::Strong);
    let orders = store.list(&filter, &consistency).await.map_err(store_error)?;
    let page = orders.map(|page| Page {
        items: page.orders.into_iter().map(StoredOrder::into_order).collect(),
        next_cursor: page.next.map(|id| id.to_string()),
    });
    Ok(requested.respond_list(&consistency, page))
}

/// Read an order
#[utoipa::path(
    get,
    path = "/orders/{id}",
    operation_id = "readOrder",
    tag = "orders",
    params(ReadHeaders, ("id" = OrderId, Path, description = "The order's id")),
    responses(
        (status = 200, description = "The order", body = Order),
        (status = 404, description = "Order not found", body = Problem, content_type = "application/problem+json"),
        CommonProblems,
        Unavailable,
    )
)]
async fn read(
    store: Data<Store>,
    RequestContext(context): RequestContext,
    requested: RequestedConsistency,
    id: Path<String>,
) -> Result<HttpResponse, ApiError> {
    let (id, consistency) = (parse_order_id(&id)?, requested.resolve(Level::Strong));
    let order = store.cached_order(id, &consistency, context.trace).await.map_err(store_error)?;
    let version = order.freshness.write_position;
    Ok(requested.respond_one(&consistency, order, |_| version, || order_not_found(id)))
}

/// Cancel an order
///
/// Its reservation is released shortly after. Cancelling again has no effect and returns the same order.
#[utoipa::path(
    post,
    path = "/orders/{id}/cancel",
    operation_id = "cancelOrder",
    tag = "orders",
    params(WriteHeaders, ("id" = OrderId, Path, description = "The order's id")),
    responses(
        (status = 200, description = "The order, CANCELLED", body = Order),
        (status = 404, description = "Order not found", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The order was rejected", body = Problem,
            content_type = "application/problem+json"),
        CommonProblems,
        Unavailable,
    )
)]
async fn cancel(
    canceller: Data<OrderCanceller>,
    RequestContext(context): RequestContext,
    session: ClientSession,
    id: Path<String>,
) -> Result<HttpResponse, ApiError> {
    let order = canceller.cancel(parse_order_id(&id)?, context).await?;
    let mut response = HttpResponse::Ok();
    session.record_write(&mut response, order.position);
    Ok(response.json(order.value))
}

/// Read an order's timeline
///
/// All steps so far in chronological order, each with its service and the time by that service's clock.
#[utoipa::path(
    get,
    path = "/orders/{id}/timeline",
    operation_id = "readTimeline",
    tag = "orders",
    params(ReadHeaders, ("id" = OrderId, Path, description = "The order's id")),
    responses(
        (status = 200, description = "All entries, on one page", body = Page<TimelineEntry>),
        (status = 404, description = "Order not found", body = Problem, content_type = "application/problem+json"),
        CommonProblems,
        Unavailable,
    )
)]
async fn timeline(
    store: Data<Store>,
    requested: RequestedConsistency,
    id: Path<String>,
) -> Result<HttpResponse, ApiError> {
    let (id, consistency) = (parse_order_id(&id)?, requested.resolve(Level::Strong));
    let order = store.order(id, &consistency).await.map_err(store_error)?;
    let version = order.freshness.write_position;
    let page = order.map(|order| order.map(|order| Page { items: order.timeline(), next_cursor: None }));
    Ok(requested.respond_one(&consistency, page, |_| version, || order_not_found(id)))
}

/// Temporarily unavailable; retry after `Retry-After`
#[derive(Debug, IntoResponses)]
#[response(
    status = 503,
    content_type = "application/problem+json",
    headers(("Retry-After" = u64, description = "Seconds"))
)]
pub struct Unavailable(pub Problem);

fn order_not_found(id: OrderId) -> ApiError {
    ApiError::not_found(format!("order {id} not found"))
}

fn parse_order_id(text: &str) -> Result<OrderId, ApiError> {
    parameters::parse_path("id", text)
}

impl From<PlaceError> for ApiError {
    fn from(error: PlaceError) -> Self {
        match error {
            PlaceError::Invalid(errors) if errors.iter().all(|error| error.detail == OrderDraft::UNKNOWN_SKU) => {
                let detail = "unknown products, see errors; if they were just created, retry in a second";
                Self::new(ProblemKind::InvalidRequest, detail)
                    .with_errors(errors)
                    .with_header(RETRY_AFTER, HeaderValue::from_static("1"))
            }
            PlaceError::PriceChanged(ref errors) => {
                Self::new(ProblemKind::PriceChanged, error.to_string()).with_errors(errors.clone())
            }
            PlaceError::Store(error) => store_error(error),
            PlaceError::Invalid(errors) => Self::invalid(errors),
            PlaceError::CatalogueNotRead => Self::unavailable(error.to_string()),
            PlaceError::Commit(error) => error.into(),
        }
    }
}

impl From<committer::Error> for ApiError {
    fn from(error: committer::Error) -> Self {
        use committer::Error as E;
        match error {
            E::Full => Self::unavailable("too many orders are queued; this order was not stored"),
            E::Unavailable => Self::unavailable(
                "storing the order timed out and it may or may not be stored; retry with the same Idempotency-Key",
            ),
            E::KeyReused => Self::new(
                ProblemKind::KeyReused,
                "this Idempotency-Key was used for a different request; use a new key for a new order",
            ),
            E::Database => Self::internal(error),
        }
    }
}

impl From<CancelError> for ApiError {
    fn from(error: CancelError) -> Self {
        match error {
            CancelError::Unknown(_) => Self::not_found(error.to_string()),
            CancelError::Rejected(_) => Self::conflict(error.to_string()),
            CancelError::Store(error) => store_error(error),
        }
    }
}

fn store_error(error: store::Error) -> ApiError {
    ApiError::database(&error, error.is_transient())
}
