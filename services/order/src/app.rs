//! Starts and stops the order service.

use std::{error::Error as StdError, io, net::SocketAddr};

use cache::CacheClient;
use contracts::event::Topic;
use coordination::settings::{DefineError, Definitions};
use messaging::{KafkaError, TopicNames, consumer, relay, topics};
use service::{
    CoordinationClient,
    consistency::SessionCodec,
    env::EnvReader,
    health::{Component, Health},
    http, retry_until_available,
};
use tokio::task::JoinHandle;
use utoipa::OpenApi as _;

use crate::{
    SERVICE,
    catalogue::{Catalogue, CatalogueConsumer},
    committer,
    config::{Config, Settings},
    decision_waiters::DecisionWaiters,
    operations::{OrderCanceller, OrderPlacer},
    routes::{ApiDoc, Endpoints},
    stock_events::StockEventHandler,
    store::{self, MigrationError, Store},
};

/// An error that prevented the service from starting.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The database is unavailable or could not be migrated.
    #[error("PLUMBLINE_DATABASE_URL: {0}")]
    Database(#[from] MigrationError),
    /// Kafka is unavailable or refused to create the topics.
    #[error(transparent)]
    Topics(#[from] topics::CreateTopicsError),
    /// The Kafka client rejected its configuration.
    #[error("Kafka client: {0}")]
    Client(#[from] KafkaError),
    /// A live setting could not be defined. This is a bug.
    #[error(transparent)]
    Settings(#[from] DefineError),
    /// The cache configuration is invalid.
    #[error("PLUMBLINE_MEMCACHED: {0}")]
    Caching(#[from] cache::ConfigError),
    /// The listen address could not be bound.
    #[error(transparent)]
    Listen(#[from] io::Error),
}

/// The running order service.
#[derive(Debug)]
pub struct App {
    health: Health,
    coordination: CoordinationClient,
    http: http::Server,
    committer: committer::Handle,
    stock_consumer: consumer::Handle,
    catalogue_consumer: CatalogueConsumer,
    relay: relay::Handle,
    decision_waiters: DecisionWaiters,
    tasks: Vec<JoinHandle<()>>,
    store: Store,
}

impl App {
    /// Starts the service and returns when it serves requests. Orders are accepted once the catalogue is loaded, which
    /// `/readyz` reports.
    ///
    /// # Errors
    /// See [`Error`]. Waits up to 30 s for each database or broker that is unavailable.
    pub async fn build(config: Config) -> Result<Self, Error> {
        let health = Health::default();
        let (catalogue_component, serving_component) = (health.part("catalogue"), health.part("serving"));
        let topics = TopicNames::with_prefix(config.common.topic_prefix.clone());
        let bootstrap = &config.common.kafka_bootstrap;
        let mut definitions = Definitions::new();
        let settings = Settings::define(&mut definitions, &config)?;
        let mut coordination = CoordinationClient::start(&config.common, SERVICE, definitions, &health)?;
        let store = Store::new(&config.databases, config.database_pool, &settings.caching.ttl);
        retry_until_available("the database", || store.migrate(), MigrationError::is_transient).await?;
        let identity = retry_until_available("the database", || store.identity(), store::Error::is_transient).await;
        let identity = identity.map_err(MigrationError::from)?;
        let session_codec = SessionCodec::new(config.session_key, identity.cluster);
        retry_until_available("Kafka", || topics::create_topics(bootstrap, &topics), |_| true).await?;
        coordination.wait_for_settings().await;
        let cluster = coordination.candidate().map(|candidate| &candidate.cluster);
        let cache_client = CacheClient::new(&config.caching.servers, identity, &settings.caching, cluster)?;
        let store = store.with_cache(&cache_client).with_single_statement(settings.single_statement);

        let relay = relay::start(relay::Config {
            pacing: settings.relay,
            ..relay::Config::new(bootstrap, topics.clone(), store.options().clone())
        });
        let decision_waiters = DecisionWaiters::default();
        let (committer, committer_handle) = committer::start(&config.commit, &settings.commit, &store, &relay.waker());
        let catalogue = Catalogue::default();
        let catalogue_consumer =
            CatalogueConsumer::start(bootstrap, &topics, catalogue.clone(), store.clone(), relay.waker())?;
        let stock_consumer =
            start_stock_consumer(bootstrap, topics, settings.consumer, &store, &relay, &decision_waiters)?;
        let placer = OrderPlacer {
            catalogue,
            catalogue_read: catalogue_consumer.caught_up(),
            committer,
            store: store.clone(),
            decision_waiters: decision_waiters.clone(),
        };
        let canceller =
            OrderCanceller { store: store.clone(), relay: relay.waker(), decision_waiters: decision_waiters.clone() };
        let endpoints = Endpoints { placer, canceller, store: store.clone(), session_codec };
        let http = http::serve(&config.common.http, &health, ApiDoc::openapi(), move |http| {
            endpoints.register(http);
        })?;
        serving_component.ready();
        coordination.register(http.address());
        let readiness = tokio::spawn(report_catalogue_readiness(catalogue_component, catalogue_consumer.caught_up()));
        tracing::info!(address = %http.address(), instance = config.common.instance, "order service started");
        let tasks = vec![readiness, decision_waiters.spawn_poller(store.clone())];
        Ok(Self {
            health,
            coordination,
            http,
            committer: committer_handle,
            stock_consumer,
            catalogue_consumer,
            relay,
            decision_waiters,
            tasks,
            store,
        })
    }

    /// Returns the address the service listens on.
    pub fn address(&self) -> SocketAddr {
        self.http.address()
    }

    /// Shuts the service down: removes its registration, answers requests that wait for a decision with the current
    /// status, finishes requests in flight and queued orders, stops consuming, sends pending events, and closes all
    /// connections.
    pub async fn stop(mut self) {
        self.health.part("serving").not_ready("stopping");
        self.coordination.deregister().await;
        self.decision_waiters.close();
        self.http.stop().await;
        self.committer.stop().await;
        self.stock_consumer.shutdown().await;
        self.catalogue_consumer.stop().await;
        self.relay.shutdown().await;
        self.tasks.iter().for_each(JoinHandle::abort);
        self.store.close().await;
    }
}

fn start_stock_consumer(
    bootstrap: &str,
    topics: TopicNames,
    batching: consumer::BatchSettings,
    store: &Store,
    relay: &relay::Handle,
    decision_waiters: &DecisionWaiters,
) -> Result<consumer::Handle, KafkaError> {
    let settings =
        consumer::Config { batching, ..consumer::Config::new(bootstrap, topics, "order", vec![Topic::Stock]) };
    let handler =
        StockEventHandler { store: store.clone(), relay: relay.waker(), decision_waiters: decision_waiters.clone() };
    consumer::start(settings, store.pool().clone(), handler)
}

async fn report_catalogue_readiness(component: Component, mut loaded: tokio::sync::watch::Receiver<bool>) {
    component.not_ready("loading the catalogue");
    if loaded.wait_for(|loaded| *loaded).await.is_ok() {
        component.ready();
    }
}

impl service::Application for App {
    const NAME: &'static str = "order";
    const DESCRIPTION: &'static str = "accepts orders and tracks them to their final status";
    type Config = Config;
    type App = Self;

    fn configure(env: &mut EnvReader) -> Option<Config> {
        Config::read(env)
    }

    fn instance_id(config: &Config) -> String {
        config.common.instance.clone()
    }

    async fn build(config: Config) -> Result<Self, Box<dyn StdError>> {
        Ok(Self::build(config).await?)
    }

    async fn stop(app: Self) {
        app.stop().await;
    }
}
