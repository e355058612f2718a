//! The servers of a shop, and its databases.

use std::{net::SocketAddr, path::PathBuf, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    config::Config,
    error::StartError,
    instance::Instance,
    launcher::{ServiceEnvironment, ServiceSecrets},
    part::{Observer, PartAction, PartEvent},
};
use crate::servers::{self, Ports, Prerequisites, Replica, Server, Servers, StartupPhase};

/// The order service's database and its owner.
const ORDER: &str = "plumbline_order";
/// The inventory service's database and its owner.
const INVENTORY: &str = "plumbline_inventory";

/// Read-only database URLs and Kafka address for the audit.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct AuditSource {
    /// URL of the order database, with the password.
    pub order_database: String,
    /// URL of the inventory database, with the password.
    pub inventory_database: String,
    /// Address of Kafka.
    pub kafka: SocketAddr,
}

/// The servers, restarted when they exit unexpectedly.
#[derive(Debug)]
pub(super) struct ShopServers {
    pub(super) instances: Vec<Arc<Instance>>,
    servers: Arc<Servers>,
}

impl ShopServers {
    /// Finds all programs and opens the data folder.
    pub(super) fn prerequisites(config: &Config) -> Result<Prerequisites, servers::StartError> {
        Prerequisites::acquire(&server_config(config))
    }

    /// Starts all servers. Reports each of them to the observer when it is ready.
    pub(super) async fn start(
        prerequisites: Prerequisites,
        config: &Config,
        observer: &Observer,
    ) -> Result<Self, StartError> {
        let report = |event: servers::StartupEvent| {
            if let StartupPhase::Ready { took } = event.progress {
                let (part, detail) = (event.server.name().to_owned(), fixed_address(config.ports, event.server));
                observer(PartEvent { part, action: PartAction::Ready, took, detail });
            }
        };
        let servers = Arc::new(Servers::start_with(prerequisites, server_config(config), report).await?);
        let instances = servers.servers().map(|server| Instance::of_server(&servers, server).map(Arc::new));
        let instances = instances.collect::<Result<_, _>>().map_err(servers::StartError::from)?;
        Ok(Self { instances, servers })
    }

    /// Returns the addresses and secrets for the services. Creates missing databases.
    pub(super) async fn service_environment(
        &self,
        coordinators: Vec<String>,
        spans: Option<String>,
        secrets: ServiceSecrets,
    ) -> Result<ServiceEnvironment, StartError> {
        let postgres = self.servers.postgres();
        let replica = |database| self.replica().map(|replica| replica.url(database, database));
        Ok(ServiceEnvironment {
            order_database: postgres.create_database(ORDER, ORDER).await?,
            order_replica: replica(ORDER),
            inventory_database: postgres.create_database(INVENTORY, INVENTORY).await?,
            inventory_replica: replica(INVENTORY),
            kafka: self.servers.kafka().address(),
            memcached: self.servers.memcached().address(),
            redis: self.servers.redis().url(),
            redlock: Vec::new(),
            coordinators,
            spans,
            secrets,
            logs: self.logs(),
        })
    }

    pub(super) fn audit_source(&self) -> AuditSource {
        let postgres = self.servers.postgres();
        AuditSource {
            order_database: postgres.read_only_url(ORDER),
            inventory_database: postgres.read_only_url(INVENTORY),
            kafka: self.servers.kafka().address(),
        }
    }

    /// Returns PostgreSQL's replica, if there is one.
    pub(super) fn replica(&self) -> Option<&Replica> {
        self.servers.state(Server::Replica).map(|_| self.servers.replica())
    }

    pub(super) fn redis_url(&self) -> String {
        self.servers.redis().url()
    }

    /// Returns the folder of all logs.
    fn logs(&self) -> PathBuf {
        let log = self.servers.log(Server::Postgres);
        log.parent().expect("a log file has a parent folder").to_owned()
    }

    /// Returns the data folder.
    pub(super) fn folder(&self) -> PathBuf {
        self.logs().parent().expect("the folder of logs is in the data folder").to_owned()
    }

    /// Stops the servers one after the other, from Kafka to PostgreSQL.
    pub(super) async fn stop(self) {
        for instance in self.instances.iter().rev() {
            instance.stop().await;
        }
    }
}

fn server_config(config: &Config) -> servers::Config {
    let (data, ports, durable) = (config.data.clone(), config.ports, config.durable);
    let replica = config.replica.then_some(Server::Replica);
    servers::Config { servers: Server::DEFAULT.into_iter().chain(replica).collect(), data, ports, durable }
}

fn fixed_address(ports: Ports, server: Server) -> String {
    match ports {
        Ports::Fixed { offset } => format!("127.0.0.1:{}", server.port().saturating_add(offset)),
        Ports::Free => String::new(),
    }
}
