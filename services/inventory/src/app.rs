//! Starts and stops the inventory service.

use std::{error::Error as StdError, io, net::SocketAddr, sync::LazyLock};

use cache::CacheClient;
use contracts::event::Topic;
use coordination::settings::{DefineError, Definitions};
use locks::ConfigError;
use messaging::{TopicNames, consumer, relay, topics};
use service::{
    CoordinationClient, consistency::SessionCodec, env::EnvReader, health::Health, http, retry_until_available,
};
use utoipa::OpenApi as _;

use crate::{
    SERVICE, catalogue,
    config::{Config, Settings},
    locking::StockLocks,
    metric_definitions::METRICS,
    order_events::OrderEventHandler,
    reserver,
    routes::{ApiDoc, Endpoints},
    store::{self, MigrationError, Store},
    sweep,
};

/// The consumer group that processes order events.
const GROUP: &str = "inventory";

/// Reason the service did not start.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The database is unavailable, or a migration failed.
    #[error("PLUMBLINE_DATABASE_URL: {0}")]
    Database(#[from] MigrationError),
    /// Kafka is unavailable, or the topics could not be created.
    #[error(transparent)]
    Topics(#[from] topics::CreateTopicsError),
    /// The Kafka client rejected its configuration.
    #[error("Kafka client: {0}")]
    Client(#[source] Box<dyn StdError + Send + Sync>),
    /// A live setting could not be defined: a bug in the service.
    #[error(transparent)]
    Settings(#[from] DefineError),
    /// The lock configuration is invalid.
    #[error("PLUMBLINE_REDIS_URL, PLUMBLINE_REDLOCK_URLS or PLUMBLINE_LOCK_TTL_MILLIS: {0}")]
    Locks(#[from] ConfigError),
    /// The cache configuration is invalid.
    #[error("PLUMBLINE_MEMCACHED: {0}")]
    Caching(#[from] cache::ConfigError),
    /// The service cannot listen on its address.
    #[error(transparent)]
    Listen(#[from] io::Error),
}

/// The running inventory service.
#[derive(Debug)]
pub struct App {
    health: Health,
    coordination: CoordinationClient,
    http: http::Server,
    reserver: reserver::Handle,
    order_consumer: consumer::Handle,
    sweep: sweep::Handle,
    catalogue: tokio::task::JoinHandle<()>,
    relay: relay::Handle,
    store: Store,
}

impl App {
    /// Starts the service and returns when it serves requests and processes order events.
    ///
    /// # Errors
    /// See [`Error`]. Waits up to 30 s for each database or broker that is unavailable.
    pub async fn build(config: Config) -> Result<Self, Error> {
        // Created first, so that counters that must stay 0 are exported from the start.
        LazyLock::force(&METRICS);
        let health = Health::default();
        let serving = health.part("serving");
        let topics = TopicNames::with_prefix(config.common.topic_prefix.clone());
        let bootstrap = &config.common.kafka_bootstrap;
        let mut definitions = Definitions::new();
        let settings = Settings::define(&mut definitions, &config)?;
        let mut coordination = CoordinationClient::start(&config.common, SERVICE, definitions, &health)?;
        let cluster = coordination.candidate().map(|candidate| candidate.cluster.clone());
        let locks = StockLocks::new(&config.locking, settings.locking, cluster.clone(), &config.common.instance)?;
        let store = Store::new(&config.databases, config.database_pool, &settings.caching.ttl);
        retry_until_available("the database", || store.migrate(), MigrationError::is_transient).await?;
        let identity = retry_until_available("the database", || store.identity(), store::Error::is_transient).await;
        let identity = identity.map_err(MigrationError::from)?;
        let sessions = SessionCodec::new(config.session_key, identity.cluster);
        retry_until_available("Kafka", || topics::create_topics(bootstrap, &topics), |_| true).await?;
        coordination.wait_for_settings().await;
        let cache = CacheClient::new(&config.caching.servers, identity, &settings.caching, cluster.as_ref())?;
        let store = store.with_cache(&cache).with_single_statement(settings.single_statement);

        let relay = relay::start(relay::Config {
            pacing: settings.relay,
            ..relay::Config::new(bootstrap, topics.clone(), store.options().clone())
        });
        let order_consumer =
            start_order_consumer(bootstrap, topics.clone(), settings.consumer, (&store, &locks), &relay)?;
        let sweep = sweep::start(
            settings.sweep,
            coordination.campaign(&sweep::DUTY),
            store.clone(),
            locks.clone(),
            relay.waker(),
        );
        let (reserver, reserver_workers) = reserver::start(&config.reserver, &settings.reserver, &store, &locks);
        let endpoints = Endpoints { store: store.clone(), locks, reserver, relay: relay.waker(), sessions };
        let http = http::serve(&config.common.http, &health, ApiDoc::openapi(), move |http| {
            endpoints.register(http);
        })?;
        let catalogue = tokio::spawn(catalogue::keep_published(store.clone(), bootstrap.clone(), topics));
        serving.ready();
        coordination.register(http.address());
        tracing::info!(address = %http.address(), instance = config.common.instance, "inventory service started");
        Ok(Self {
            health,
            coordination,
            http,
            reserver: reserver_workers,
            order_consumer,
            sweep,
            catalogue,
            relay,
            store,
        })
    }

    /// Returns the address on which it listens.
    pub fn address(&self) -> SocketAddr {
        self.http.address()
    }

    /// Shuts down gracefully: removes the registration, finishes in-flight requests and the current batch, waits for
    /// delivery acknowledgements, and closes all connections.
    pub async fn stop(mut self) {
        self.health.part("serving").not_ready("stopping");
        self.coordination.deregister().await;
        self.http.stop().await;
        self.reserver.stop().await;
        self.order_consumer.shutdown().await;
        self.sweep.stop().await;
        self.catalogue.abort();
        self.relay.shutdown().await;
        self.store.close().await;
    }
}

impl service::Application for App {
    const NAME: &'static str = "inventory";
    const DESCRIPTION: &'static str = "manages products, stock and reservations";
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

fn start_order_consumer(
    bootstrap: &str,
    topics: TopicNames,
    batching: consumer::BatchSettings,
    (store, locks): (&Store, &StockLocks),
    relay: &relay::Handle,
) -> Result<consumer::Handle, Error> {
    let settings =
        consumer::Config { batching, ..consumer::Config::new(bootstrap, topics, GROUP, vec![Topic::Orders]) };
    let handler = OrderEventHandler { store: store.clone(), locks: locks.clone(), relay: relay.waker() };
    consumer::start(settings, store.pool().clone(), handler).map_err(|error| Error::Client(Box::new(error)))
}
