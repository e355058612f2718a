//! HTTP endpoints. An endpoint decodes the request, calls an operation or the store, and encodes the response.

mod errors;
mod products;
mod reservations;
mod stock;

use actix_web::web::{Data, ServiceConfig};
use contracts::rest::Problem;
use messaging::relay;
use service::{
    Resource,
    consistency::{DescribeConsistencyHeaders, SessionCodec},
};
use utoipa::{
    IntoResponses, Modify, OpenApi,
    openapi::{
        self,
        security::{HttpAuthScheme, HttpBuilder, SecurityScheme},
    },
};

use crate::{locking::StockLocks, reserver::Reserver, store::Store};

/// Dependencies of the endpoints.
#[derive(Debug, Clone)]
pub struct Endpoints {
    /// The database.
    pub store: Store,
    /// Locks of stock.
    pub locks: StockLocks,
    /// Group commit of reservation requests.
    pub reserver: Reserver,
    /// Wakes the relay after a product was changed.
    pub relay: relay::Waker,
    /// Encodes and decodes session tokens.
    pub sessions: SessionCodec,
}

impl Endpoints {
    /// Registers the endpoints.
    pub fn register(&self, config: &mut ServiceConfig) {
        config
            .app_data(Data::new(self.store.clone()))
            .app_data(Data::new(self.locks.clone()))
            .app_data(Data::new(self.reserver.clone()))
            .app_data(Data::new(self.relay.clone()))
            .app_data(Data::new(self.sessions.clone()))
            .service(Resource::at("/products").get(products::list))
            .service(Resource::at("/products/{sku}").get(products::read).put(products::put))
            .service(Resource::at("/stock").get(stock::list))
            .service(Resource::at("/stock/{sku}").get(stock::read))
            .service(Resource::at("/stock/{sku}/adjustments").post(stock::adjust))
            .service(Resource::at("/recounts").post(stock::recount))
            .service(Resource::at("/reservations").post(reservations::reserve))
            .service(Resource::at("/reservations/{order_id}").get(reservations::read).delete(reservations::release))
            .service(Resource::at("/reservations/{order_id}/confirm").post(reservations::confirm));
    }
}

/// OpenAPI description of the inventory service.
#[derive(Debug, OpenApi)]
#[openapi(
    info(
        title = "Plumbline: inventory",
        description = "Manages products, stock and reservations."
    ),
    paths(
        products::list,
        products::read,
        products::put,
        stock::list,
        stock::read,
        stock::adjust, stock::recount,
        reservations::reserve,
        reservations::read,
        reservations::confirm,
        reservations::release
    ),
    components(schemas(Problem)),
    modifiers(&DescribeOperatorToken, &DescribeConsistencyHeaders)
)]
pub struct ApiDoc;

/// Temporarily unavailable; retry after `Retry-After`
#[derive(Debug, IntoResponses)]
#[response(status = 503, content_type = "application/problem+json")]
pub struct Unavailable(pub Problem);

/// Adds the operator token to the OpenAPI description.
struct DescribeOperatorToken;

impl Modify for DescribeOperatorToken {
    fn modify(&self, openapi: &mut openapi::OpenApi) {
        let bearer = HttpBuilder::new()
            .scheme(HttpAuthScheme::Bearer)
            .description(Some("Operator token of the installation, `PLUMBLINE_OPERATOR_TOKEN`"))
            .build();
        let components = openapi.components.get_or_insert_default();
        components.add_security_scheme("operator", SecurityScheme::Http(bearer));
    }
}
