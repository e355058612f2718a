//! A private set of servers: PostgreSQL, Redis, memcached and Kafka.

mod config;
mod endpoints;
mod error;
pub(crate) mod kafka;
mod launcher;
mod postgres;
mod private_redis;
mod redis;
mod replication;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    process::ExitStatus,
    sync::{Arc, Mutex},
    time::{Duration, Instant},
};

use futures::future;
use tokio::sync::watch;

use self::launcher::{LaunchContext, READY_TIMEOUT, ServerLauncher};
pub use self::{
    config::{Config, DataLocation, Ports, Server, StartupEvent, StartupPhase},
    endpoints::{DatabaseError, Kafka, Memcached, Postgres, Redis, ServerEndpoints},
    error::{NotReady, ServerError, StartError},
    private_redis::PrivateRedis,
    replication::{Replica, ReplicationStatus},
};
use crate::{
    account::{self, Account},
    data_folder::DataFolder,
    install::{InstallError, ServerPrograms},
    process::Process,
    secrets::PasswordKey,
};

/// After this time a server is killed. PostgreSQL and Kafka write their data to disk first.
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Running servers. Their processes end with it.
///
/// The processes are also killed, and a temporary folder is removed, when this process ends in any way.
#[derive(Debug)]
pub struct Servers {
    // In this order: the processes must end before the data folder is dropped, which waits for them.
    members: BTreeMap<Server, ServerProcess>,
    addresses: ServerEndpoints,
    data_folder: Arc<DataFolder>,
}

/// Whether a server's process runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProcessState {
    /// Running or paused.
    Running {
        /// The process ID.
        pid: u32,
        /// Time since the start of the process.
        age: Duration,
    },
    /// Exited.
    Ended(ExitStatus),
}

impl Servers {
    /// Starts all servers at once and returns when each of them responds. Reports progress to `observer`.
    ///
    /// The first start on a machine also installs Kafka (see [`install::install_kafka`](crate::install::install_kafka))
    /// and creates a template of PostgreSQL's data directory.
    ///
    /// # Errors
    /// Returns an error if a program is missing, a port or folder can't be used, there is not enough space, or a server
    /// fails. No server is left running then.
    pub async fn start(config: Config, observer: impl Fn(StartupEvent)) -> Result<Self, StartError> {
        Self::start_with(Prerequisites::acquire(&config)?, config, observer).await
    }

    /// Starts servers with prerequisites that were acquired before.
    pub(crate) async fn start_with(
        prerequisites: Prerequisites,
        config: Config,
        observer: impl Fn(StartupEvent),
    ) -> Result<Self, StartError> {
        let started_at = Instant::now();
        let Prerequisites { programs, account, data_folder } = prerequisites;
        let key = data_folder.key_file();
        let secrets = PasswordKey::load_or_generate(&key).map_err(|source| StartError::folder(&key, source))?;
        let context =
            LaunchContext { config: &config, programs: &programs, account: account.as_ref(), secrets: &secrets };

        if config.servers.contains(&Server::Replica) && !config.servers.contains(&Server::Postgres) {
            return Err(StartError::NoPrimary);
        }
        // The primary's address is known before it runs, so the replica can be prepared and wait for it.
        let (primary_sender, primary) = watch::channel(None);

        let start = async |server: Server| {
            let report = |progress| observer(StartupEvent { server, at: started_at.elapsed(), progress });
            report(StartupPhase::Preparing);
            let primary = match server {
                Server::Replica => {
                    primary.clone().wait_for(Option::is_some).await.ok().and_then(|endpoint| endpoint.clone())
                }
                _ => None,
            };
            let launcher = Arc::new(ServerLauncher::new(server, &context, primary).await?);
            if let ServerLauncher::Postgres(postgres) = &*launcher {
                primary_sender.send_if_modified(|endpoint| {
                    server == Server::Postgres && endpoint.replace(postgres.handle(&data_folder)).is_none()
                });
            }
            report(StartupPhase::Starting);
            let (process, took) = launcher.start(&data_folder, READY_TIMEOUT).await.map_err(StartError::from)?;
            report(StartupPhase::Ready { took });
            let process = Mutex::new(Arc::new(process));
            Ok::<_, StartError>((
                server,
                ServerProcess { launcher, process, restarting: tokio::sync::Mutex::default() },
            ))
        };
        let members = future::try_join_all(config.servers.iter().map(|server| start(*server))).await?;
        let mut endpoints = ServerEndpoints::default();
        members.iter().for_each(|(_, member)| member.launcher.add_endpoint(&data_folder, &mut endpoints));
        drop_slot_of_removed_replica(&config, &endpoints).await;
        Ok(Self { members: members.into_iter().collect(), addresses: endpoints, data_folder })
    }

    /// Kills a server and all its processes (SIGKILL), and returns when they are gone.
    ///
    /// # Errors
    /// Returns an error if the server was not started.
    pub async fn kill(&self, server: Server) -> Result<(), ServerError> {
        let process = self.process(server)?;
        process.kill();
        process.wait_exit().await;
        Ok(())
    }

    /// Restarts a server with the same data and port, and returns when it responds. Stops it first if it is running.
    ///
    /// # Errors
    /// Returns an error if the server is not part of this set or fails to start.
    pub async fn restart(&self, server: Server) -> Result<(), ServerError> {
        let member = self.member(server)?;
        let _one = member.restarting.lock().await;
        member.process().stop(STOP_TIMEOUT).await;
        let (process, took) = member.launcher.start(&self.data_folder, Duration::ZERO).await?;
        tracing::info!(%server, ?took, "server restarted");
        *member.process.lock().expect("nothing panics while it holds the lock") = Arc::new(process);
        Ok(())
    }

    /// Suspends all processes of a server (SIGSTOP). Connections stay open, but it doesn't respond.
    ///
    /// # Errors
    /// Returns an error if the server was not started.
    pub fn pause(&self, server: Server) -> Result<(), ServerError> {
        self.process(server).map(|process| process.pause())
    }

    /// Resumes a paused server.
    ///
    /// # Errors
    /// Returns an error if the server was not started.
    pub fn resume(&self, server: Server) -> Result<(), ServerError> {
        self.process(server).map(|process| process.resume())
    }

    /// Returns the servers of this set, in the order of [`Server::ALL`].
    pub fn servers(&self) -> impl Iterator<Item = Server> {
        self.members.keys().copied()
    }

    /// Returns the state of a server, or `None` if it is not part of this set.
    pub fn state(&self, server: Server) -> Option<ProcessState> {
        let process = self.process(server).ok()?;
        let running = ProcessState::Running { pid: process.pid(), age: process.age() };
        Some(process.exit().map_or(running, ProcessState::Ended))
    }

    /// Returns the log file of a server.
    pub fn log(&self, server: Server) -> PathBuf {
        self.data_folder.log(server)
    }

    /// Returns PostgreSQL.
    ///
    /// # Panics
    /// Panics if the server was not started. The same applies to the other servers.
    pub fn postgres(&self) -> &Postgres {
        self.addresses.postgres()
    }

    /// Returns PostgreSQL's replica.
    pub fn replica(&self) -> &Replica {
        self.addresses.replica()
    }

    /// Returns Redis.
    pub fn redis(&self) -> &Redis {
        self.addresses.redis()
    }

    /// Returns memcached.
    pub fn memcached(&self) -> &Memcached {
        self.addresses.memcached()
    }

    /// Returns Kafka.
    pub fn kafka(&self) -> &Kafka {
        self.addresses.kafka()
    }

    /// Returns the addresses and credentials of all servers.
    pub fn addresses(&self) -> &ServerEndpoints {
        &self.addresses
    }

    /// Stops the servers one after the other, from Kafka to PostgreSQL, and removes a temporary folder.
    pub async fn stop(self) {
        for (server, member) in self.members.iter().rev() {
            let exit = member.process().stop(STOP_TIMEOUT).await;
            tracing::debug!(%server, %exit, "server stopped");
        }
    }

    pub(crate) fn address(&self, server: Server) -> SocketAddr {
        match server {
            Server::Postgres => self.postgres().address(),
            Server::Replica => self.replica().address(),
            Server::Redis => self.redis().address(),
            Server::Memcached => self.memcached().address(),
            Server::Kafka => self.kafka().address(),
        }
    }

    fn member(&self, server: Server) -> Result<&ServerProcess, ServerError> {
        self.members.get(&server).ok_or(ServerError::NotStarted(server))
    }

    pub(crate) fn process(&self, server: Server) -> Result<Arc<Process>, ServerError> {
        self.member(server).map(ServerProcess::process)
    }
}

#[derive(Debug)]
struct ServerProcess {
    launcher: Arc<ServerLauncher>,
    process: Mutex<Arc<Process>>,
    /// Held during a restart.
    restarting: tokio::sync::Mutex<()>,
}

impl ServerProcess {
    fn process(&self) -> Arc<Process> {
        Arc::clone(&self.process.lock().expect("nothing panics while it holds the lock"))
    }
}

/// Drops the replication slot if the installation had a replica before and is now started without one.
async fn drop_slot_of_removed_replica(config: &Config, endpoints: &ServerEndpoints) {
    let has_only_primary = config.servers.contains(&Server::Postgres) && !config.servers.contains(&Server::Replica);
    if has_only_primary
        && matches!(config.data, DataLocation::Persistent(_))
        && let Err(error) = endpoints.postgres().drop_slot().await
    {
        tracing::warn!(%error, "could not drop the replication slot of a removed replica");
    }
}

/// Programs, account and locked data folder, acquired before servers start. Other processes can then start in the same
/// folder at the same time.
#[derive(Debug)]
pub(crate) struct Prerequisites {
    programs: ServerPrograms,
    account: Option<Account>,
    pub(crate) data_folder: Arc<DataFolder>,
}

impl Prerequisites {
    /// Finds the programs and opens the data folder.
    pub(crate) fn acquire(config: &Config) -> Result<Self, StartError> {
        let programs = ServerPrograms::find(&config.servers).map_err(InstallError::Missing)?;
        let account = account::server_account().map_err(InstallError::from)?;
        let data_folder = Arc::new(DataFolder::open(&config.data, account.as_ref())?);
        Ok(Self { programs, account, data_folder })
    }
}

/// Independent Redis servers for Redlock. Each has its own folder and process. Their data is not kept.
#[derive(Debug)]
pub struct RedlockServers(Vec<Servers>);

impl RedlockServers {
    /// Starts the given number of servers on free ports.
    ///
    /// # Errors
    /// Returns an error if a server doesn't start. None is left running then.
    pub async fn start(count: usize) -> Result<Self, StartError> {
        let start = |_| Servers::start(Config::test([Server::Redis]), |_| {});
        Ok(Self(future::try_join_all((0..count).map(start)).await?))
    }

    /// Returns the URLs with their passwords.
    pub fn urls(&self) -> Vec<String> {
        self.0.iter().map(|server| server.addresses().redis().url()).collect()
    }

    /// Stops the servers and removes their data.
    pub async fn stop(self) {
        future::join_all(self.0.into_iter().map(Servers::stop)).await;
    }
}
