//! etcd's v3 API, release 3.6, on top of the [`Engine`].
//!
//! Each service validates its requests, calls the engine, and completes the response header. Status codes, error texts
//! and the order of the checks are etcd's, since clients depend on them.

mod auth;
mod cluster;
mod context;
mod election;
mod filter;
mod health;
mod kv;
mod lease;
mod lock;
mod maintenance;
pub(crate) mod methods;
mod recipes;
mod snapshot;
mod status;
mod validation;
mod watch;
mod watch_response;

use std::{
    convert::Infallible,
    future::ready,
    task::{Context as TaskContext, Poll},
    time::Duration,
};

use futures::future::{BoxFuture, FutureExt as _, TryFutureExt as _};
use http_body_util::BodyExt as _;
use tonic::{
    Status,
    body::Body,
    codegen::{
        Body as HttpBody, Service, StdError,
        http::{Request, Response},
    },
};

use self::{
    auth::AuthService, cluster::ClusterService, context::Context, election::ElectionService, filter::RequestFilter,
    health::HealthService, kv::KvService, lease::LeaseService, lock::LockService, maintenance::MaintenanceService,
    methods::MeasuredCall, recipes::Recipes, watch::WatchServer,
};
use crate::{
    engine::Engine,
    proto::{
        etcdserverpb::{
            auth_server::AuthServer, cluster_server::ClusterServer, kv_server::KvServer, lease_server::LeaseServer,
            maintenance_server::MaintenanceServer,
        },
        health::health_server::HealthServer,
        v3electionpb::election_server::ElectionServer,
        v3lockpb::lock_server::LockServer,
    },
};

/// Allowance for the transport's message size above the largest request, as in etcd.
const OVERHEAD_BYTES: usize = 512 << 10;

/// Options of the API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Interval of progress notifications for idle watchers that request them. Up to a tenth longer in practice.
    pub watch_progress_interval: Duration,
    /// Minimum ttl of a lease in seconds, used for shorter requests too. A lease must outlive an election.
    pub min_lease_ttl: i64,
}

impl Default for Options {
    fn default() -> Self {
        Self { watch_progress_interval: Duration::from_secs(600), min_lease_ttl: 2 }
    }
}

/// Returns the services of the API. Must be called within a Tokio runtime, as it starts a task for the watches.
#[must_use]
pub fn routes(engine: Engine, options: Options) -> Routes {
    let max_bytes = engine.limits().max_request_bytes + OVERHEAD_BYTES;
    Routes::new(Context::new(engine, options), max_bytes)
}

type ResponseFuture = BoxFuture<'static, Result<Response<Body>, Infallible>>;

/// The whole API as one HTTP/2 service. Clones share their state. Each connection needs its own clone.
#[derive(Clone, Debug)]
pub struct Routes {
    services: RequestFilter<Services>,
    engine: Engine,
}

#[derive(Clone, Debug)]
struct Services {
    kv: KvServer<KvService>,
    watch: WatchServer,
    lease: LeaseServer<LeaseService>,
    cluster: ClusterServer<ClusterService>,
    maintenance: MaintenanceServer<MaintenanceService>,
    auth: AuthServer<AuthService>,
    lock: LockServer<LockService>,
    election: ElectionServer<ElectionService>,
    health: HealthServer<HealthService>,
}

impl Routes {
    fn new(context: Context, max_bytes: usize) -> Self {
        let kv = KvService(context.clone());
        let lease = LeaseService(context.clone());
        let recipes = Recipes { context: context.clone(), kv: kv.clone(), lease: lease.clone() };
        let services = Services {
            kv: KvServer::new(kv).max_decoding_message_size(max_bytes),
            watch: WatchServer::new(context.clone(), max_bytes),
            lease: LeaseServer::new(lease).max_decoding_message_size(max_bytes),
            cluster: ClusterServer::new(ClusterService(context.clone())).max_decoding_message_size(max_bytes),
            maintenance: MaintenanceServer::new(MaintenanceService(context.clone()))
                .max_decoding_message_size(max_bytes),
            auth: AuthServer::new(AuthService(context.clone())).max_decoding_message_size(max_bytes),
            health: HealthServer::new(HealthService(context.clone())).max_decoding_message_size(max_bytes),
            lock: LockServer::new(LockService(recipes.clone())).max_decoding_message_size(max_bytes),
            election: ElectionServer::new(ElectionService(recipes)).max_decoding_message_size(max_bytes),
        };
        Self { engine: context.engine().clone(), services: RequestFilter::new(services, context) }
    }
}

impl<B> Service<Request<B>> for Routes
where
    B: HttpBody<Data = bytes::Bytes> + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, context: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        Service::<Request<B>>::poll_ready(&mut self.services, context)
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let (call, engine) = (MeasuredCall::start(&self.engine, request.uri().path()), self.engine.clone());
        let request = request.map(|body| {
            body.map_frame(move |frame| {
                engine.metrics().client_received.add(frame.data_ref().map_or(0, |data| data.len()));
                frame
            })
        });
        let response = self.services.call(request.map(Body::new));
        match call {
            Some(call) => response.map_ok(|response| call.attach(response)).boxed(),
            None => response.boxed(),
        }
    }
}

impl<B> Service<Request<B>> for Services
where
    B: HttpBody + Send + 'static,
    B::Error: Into<StdError> + Send + 'static,
{
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _: &mut TaskContext<'_>) -> Poll<Result<(), Infallible>> {
        // All services are always ready.
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let path = request.uri().path();
        match path.strip_prefix('/').and_then(|path| path.split_once('/')).map(|(service, _)| service) {
            Some("etcdserverpb.KV") => self.kv.call(request),
            Some("etcdserverpb.Watch") => self.watch.call(request),
            Some("etcdserverpb.Lease") => self.lease.call(request),
            Some("etcdserverpb.Cluster") => self.cluster.call(request),
            Some("etcdserverpb.Maintenance") => self.maintenance.call(request),
            Some("etcdserverpb.Auth") => self.auth.call(request),
            Some("v3lockpb.Lock") => self.lock.call(request),
            Some("v3electionpb.Election") => self.election.call(request),
            Some("grpc.health.v1.Health") => self.health.call(request),
            _ => ready(Ok(unknown(path).into_http())).boxed(),
        }
    }
}

fn unknown(path: &str) -> Status {
    Status::unimplemented(format!("unknown service or method {path}"))
}

/// Returns the error for a result that does not match the request.
fn unexpected_outcome() -> Status {
    Status::internal("unexpected result from the state machine")
}
