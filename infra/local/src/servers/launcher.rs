//! Starts the servers of a set.

use std::{
    io,
    sync::Arc,
    time::{Duration, Instant},
};

use super::{
    config::{CONTROLLER_PORT_DISTANCE, Config, Ports, Server},
    endpoints::{self, ServerEndpoints},
    error::{NotReady, ServerError, StartError},
    kafka::{ClassData, KafkaLauncher},
    postgres::{InitialData, PostgresLauncher},
    redis::{MemcachedLauncher, RedisLauncher},
    replication::Replica,
};
use crate::{
    account::Account,
    data_folder::DataFolder,
    install::{self, InstallError, PostgresTemplate, ServerPrograms},
    ports::ReservedPort,
    process::{Process, ProcessSpec},
    readiness,
    secrets::PasswordKey,
};

/// Long enough for a loaded machine, and for crash recovery.
pub(super) const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Starts one server, always with the same data and port.
#[derive(Debug)]
pub(super) enum ServerLauncher {
    Postgres(PostgresLauncher),
    Redis(RedisLauncher),
    Memcached(MemcachedLauncher),
    Kafka(Box<KafkaLauncher>),
}

impl ServerLauncher {
    /// Reserves the ports and installs missing programs. A replica replicates from `primary`.
    pub(super) async fn new(
        server: Server,
        context: &LaunchContext<'_>,
        primary: Option<endpoints::Postgres>,
    ) -> Result<Self, StartError> {
        let LaunchContext { config, programs, account, secrets } = context;
        let port = context.reserve_port(server, 0)?;
        let durable = config.durable;
        Ok(match server {
            Server::Postgres => {
                let (bin, account) = (programs.postgres.clone(), account.cloned());
                let prepare = move || PostgresTemplate::prepare(&bin, account.as_ref());
                let template = tokio::task::spawn_blocking(prepare).await.map_err(|_| InstallError::Interrupted)??;
                let (programs, secrets) = (programs.postgres.clone(), (*secrets).clone());
                Self::Postgres(PostgresLauncher {
                    programs,
                    initial_data: InitialData::Template(template),
                    port,
                    secrets,
                    durable,
                })
            }
            Server::Replica => {
                let (programs, secrets) = (programs.postgres.clone(), (*secrets).clone());
                let initial_data = InitialData::Primary(primary.ok_or(StartError::NoPrimary)?);
                Self::Postgres(PostgresLauncher { programs, initial_data, port, secrets, durable })
            }
            Server::Redis => {
                let (program, secrets) = (programs.redis.clone(), (*secrets).clone());
                Self::Redis(RedisLauncher { program, port, secrets, durable })
            }
            Server::Memcached => Self::Memcached(MemcachedLauncher { program: programs.memcached.clone(), port }),
            Server::Kafka => {
                let kafka = install::install_kafka_with(programs, *account).await?;
                let (java, controller_port) =
                    (programs.java.program.clone(), context.reserve_port(server, CONTROLLER_PORT_DISTANCE)?);
                let class_data = ClassData::Use;
                Self::Kafka(Box::new(KafkaLauncher { java, kafka, port, controller_port, class_data, durable }))
            }
        })
    }

    pub(super) fn server(&self) -> Server {
        match self {
            Self::Postgres(postgres) => postgres.server(),
            Self::Redis(_) => Server::Redis,
            Self::Memcached(_) => Server::Memcached,
            Self::Kafka(_) => Server::Kafka,
        }
    }

    /// Starts the server and returns its process, and the time until it responded. A replica waits up to
    /// `primary_timeout` for its primary.
    pub(super) async fn start(
        self: &Arc<Self>,
        data_folder: &Arc<DataFolder>,
        primary_timeout: Duration,
    ) -> Result<(Process, Duration), ServerError> {
        let started_at = Instant::now();
        let replication = self.prepare_replication(data_folder, primary_timeout).await;
        replication.map_err(|source| ServerError::Prepare { server: self.server(), source })?;
        let prepared = {
            let (launcher, data_folder) = (Arc::clone(self), Arc::clone(data_folder));
            tokio::task::spawn_blocking(move || launcher.prepare(&data_folder)).await
        };
        let failed = |source| ServerError::Prepare { server: self.server(), source };
        prepared.map_err(|error| failed(io::Error::other(error)))?.map_err(failed)?;
        let process = Process::spawn(self.spec(data_folder), &data_folder.reaper)?;
        self.wait_until_ready(&process, data_folder).await?;
        Ok((process, started_at.elapsed()))
    }

    /// Ensures that the primary retains WAL for a replica.
    async fn prepare_replication(&self, data_folder: &DataFolder, primary_timeout: Duration) -> io::Result<()> {
        if let Self::Postgres(postgres) = self {
            postgres.prepare_replication(data_folder, primary_timeout).await
        } else {
            Ok(())
        }
    }

    fn prepare(&self, data_folder: &DataFolder) -> io::Result<()> {
        match self {
            Self::Postgres(postgres) => postgres.prepare(data_folder),
            Self::Redis(redis) => redis.prepare(data_folder),
            Self::Memcached(_) => Ok(()),
            Self::Kafka(broker) => broker.prepare(data_folder),
        }
    }

    fn spec(&self, data_folder: &DataFolder) -> ProcessSpec {
        match self {
            Self::Postgres(postgres) => postgres.spec(data_folder),
            Self::Redis(redis) => redis.spec(data_folder),
            Self::Memcached(memcached) => memcached.spec(data_folder),
            Self::Kafka(broker) => broker.spec(data_folder),
        }
    }

    async fn wait_until_ready(&self, process: &Process, data_folder: &DataFolder) -> Result<(), NotReady> {
        match self {
            Self::Postgres(postgres) => {
                readiness::wait_until_ready(process, READY_TIMEOUT, || postgres.check_ready(data_folder)).await
            }
            Self::Redis(redis) => readiness::wait_until_ready(process, READY_TIMEOUT, || redis.check_ready()).await,
            Self::Memcached(memcached) => {
                readiness::wait_until_ready(process, READY_TIMEOUT, || memcached.check_ready()).await
            }
            Self::Kafka(broker) => readiness::wait_until_ready(process, READY_TIMEOUT, || broker.check_ready()).await,
        }
    }

    /// Adds the server's address and credentials.
    pub(super) fn add_endpoint(&self, data_folder: &DataFolder, endpoints: &mut ServerEndpoints) {
        match self {
            Self::Postgres(postgres) => match &postgres.initial_data {
                InitialData::Template(_) => endpoints.postgres = Some(postgres.handle(data_folder)),
                InitialData::Primary(primary) => {
                    endpoints.replica = Some(Replica::new(primary.clone(), postgres.handle(data_folder)));
                }
            },
            Self::Redis(redis) => endpoints.redis = Some(redis.handle()),
            Self::Memcached(memcached) => endpoints.memcached = Some(memcached.handle()),
            Self::Kafka(broker) => endpoints.kafka = Some(endpoints::Kafka::new(broker.port.address())),
        }
    }
}

/// Configuration and paths shared by all servers of an installation.
#[derive(Debug)]
pub(super) struct LaunchContext<'a> {
    pub(super) config: &'a Config,
    pub(super) programs: &'a ServerPrograms,
    pub(super) account: Option<&'a Account>,
    pub(super) secrets: &'a PasswordKey,
}

impl LaunchContext<'_> {
    fn reserve_port(&self, server: Server, distance: u16) -> Result<ReservedPort, StartError> {
        match self.config.ports {
            Ports::Free => ReservedPort::reserve_any().map_err(StartError::NoPort),
            Ports::Fixed { offset } => {
                let port =
                    (server.port() + distance).checked_add(offset).ok_or(StartError::Offset { server, offset })?;
                ReservedPort::reserve(port).map_err(|port_in_use| StartError::Port { server, port_in_use })
            }
        }
    }
}
