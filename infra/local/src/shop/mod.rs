//! The complete shop: servers, coordinators, trace store and services.
//!
//! Services are configured by environment variables. All processes end with this one, in whatever way it ends.

mod config;
mod error;
mod instance;
mod launcher;
mod part;
mod shop_servers;
mod supervisor;

use std::{
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, RwLock},
    time::Instant,
};

use futures::{TryFutureExt, future};

pub use self::{
    config::{Config, InstanceEnv},
    error::{NotReady, PartError, StartError},
    part::{MAX_INSTANCES, Observer, Part, PartAction, PartEvent, PartState, PartStatus, Service, UnknownPart},
    shop_servers::AuditSource,
};
use self::{
    instance::{Instance, InstanceConfig},
    launcher::{InstanceLauncher, ServiceEnvironment, ServiceSecrets},
    shop_servers::ShopServers,
};
pub use crate::secrets::SecretFileError;
use crate::{
    coordinators::{self, MemberLauncher},
    data_folder::DataFolder,
    process::{Cleanup, Reaper},
    secrets,
    servers::{self, RedlockServers, Replica},
    trace_store,
};

/// File name of the operator token in the data folder.
const TOKEN_FILE: &str = "operator-token";
/// File name of the session key in the data folder.
const SESSION_KEY_FILE: &str = "session-key";

/// Number of independent Redis servers for Redlock.
const REDLOCK_SERVERS: usize = 3;

/// A running shop. Dropping it kills all processes; [`Shop::stop`] stops them gracefully.
#[derive(Debug)]
pub struct Shop {
    // Dropped first, because the services use everything else.
    services: RwLock<Vec<Arc<Instance>>>,
    /// Locked while the number of instances changes.
    launcher: tokio::sync::Mutex<InstanceLauncher>,
    coordinators: Vec<Arc<Instance>>,
    /// At most one.
    traces: Vec<Arc<Instance>>,
    redlock: Option<RedlockServers>,
    servers: ShopServers,
    token_file: PathBuf,
}

impl Shop {
    /// Starts all parts and returns when they are ready. Reports progress to the observer.
    ///
    /// # Errors
    /// Returns an error with the reason and the log of the part that failed to start. No process is left running then.
    pub async fn start(config: Config, observer: Observer) -> Result<Self, StartError> {
        // Before ports are reserved and folders locked, because building Jaeger may take minutes.
        let store = find_store(&config, &observer).await?;
        // Reserves all ports before any process is started.
        let ports = config.all_instances().map(|id| launcher::reserve_port(config.ports, id));
        let ports = ports.collect::<Result<Vec<_>, _>>()?;
        let prerequisites = ShopServers::prerequisites(&config)?;
        let programs = prerequisites.data_folder.link_programs()?;
        // Before the servers, which take longer: there is a leader by the time the services start.
        let coordinators = start_coordinators(&config, &programs, &prerequisites.data_folder)?;
        let (traces, spans) = start_traces(store, &config, &programs, &prerequisites.data_folder)?;
        let endpoints = coordinators.iter().map(|coordinator| format!("http://{}", coordinator.address)).collect();
        let rest = async {
            let servers = ShopServers::start(prerequisites, &config, &observer).await?;
            let token_file = servers.folder().join(TOKEN_FILE);
            let redlock = start_redlock(&config).await?;
            let session_key = secrets::read_or_create(&servers.folder().join(SESSION_KEY_FILE))?;
            let secrets = ServiceSecrets { operator_token: secrets::read_or_create(&token_file)?, session_key };
            let environment = servers.service_environment(endpoints, spans, secrets).await?;
            let environment = ServiceEnvironment { redlock: urls(redlock.as_ref()), ..environment };
            let reaper = Arc::new(Reaper::start(Cleanup::default())?);
            let launcher = InstanceLauncher { config: config.clone(), programs, environment, reaper };
            let started = config.all_instances().zip(ports).map(|(id, port)| launcher.start(id, port));
            let services = started.collect::<Result<Vec<_>, _>>()?;
            wait_until_ready(&services, &observer).await?;
            Ok((services, launcher, redlock, servers, token_file))
        };
        let early = future::try_join(wait_until_ready(&coordinators, &observer), wait_until_ready(&traces, &observer));
        let ((services, launcher, redlock, servers, token_file), _) =
            future::try_join(rest, early.map_err(StartError::from)).await?;
        let (services, launcher) = (RwLock::new(services), tokio::sync::Mutex::new(launcher));
        Ok(Self { services, launcher, coordinators, traces, redlock, servers, token_file })
    }

    /// Returns the addresses of a service's instances, in order.
    pub fn addresses(&self, service: Service) -> Vec<SocketAddr> {
        self.instances_of(service).iter().map(|instance| instance.address).collect()
    }

    /// Returns the client addresses of the coordinators, in order.
    pub fn coordinators(&self) -> Vec<SocketAddr> {
        self.coordinators.iter().map(|coordinator| coordinator.address).collect()
    }

    /// Returns the address of the trace store's API and web UI, if there is one.
    pub fn traces(&self) -> Option<SocketAddr> {
        self.traces.first().map(|traces| traces.address)
    }

    /// Returns the file that contains the operator token.
    pub fn operator_token_file(&self) -> &Path {
        &self.token_file
    }

    /// Returns the read-only database URLs and the Kafka address for the audit.
    pub fn audit_source(&self) -> AuditSource {
        self.servers.audit_source()
    }

    /// Returns PostgreSQL's replica, if there is one.
    pub fn replica(&self) -> Option<&Replica> {
        self.servers.replica()
    }

    /// Returns the URL of Redis, with the password.
    pub fn redis_url(&self) -> String {
        self.servers.redis_url()
    }

    /// Returns the URLs of the independent Redis servers for Redlock, with their passwords. Empty if there are none.
    pub fn redlock_urls(&self) -> Vec<String> {
        urls(self.redlock.as_ref())
    }

    /// Returns the status of all parts: servers, coordinators, trace store and services.
    pub async fn status(&self) -> Vec<PartStatus> {
        let instances = self.instances();
        future::join_all(instances.iter().map(|instance| instance.status())).await
    }

    /// Kills a part and all its processes (SIGKILL). It stays down until [`Shop::restart`].
    ///
    /// # Errors
    /// Returns an error if there is no such part.
    pub async fn kill(&self, part: Part) -> Result<(), PartError> {
        future::join_all(self.matching_instances(part)?.iter().map(|instance| instance.kill())).await;
        Ok(())
    }

    /// Restarts a part and returns when it is ready.
    ///
    /// Running instances are stopped gracefully and restarted one after the other, so that a service with several
    /// instances stays available. Stopped instances are started before that, all at once.
    ///
    /// # Errors
    /// Returns an error if there is no such part, or if it doesn't become ready.
    pub async fn restart(&self, part: Part) -> Result<(), PartError> {
        let (up, down): (Vec<_>, Vec<_>) =
            self.matching_instances(part)?.into_iter().partition(|one| one.has_process());
        for instance in &down {
            instance.restart().await?;
        }
        for instance in &down {
            self.ready(instance).await?;
        }
        for instance in up {
            instance.restart().await?;
            self.ready(&instance).await?;
        }
        Ok(())
    }

    /// Suspends all processes of a part (SIGSTOP). Connections stay open, but it doesn't respond.
    ///
    /// # Errors
    /// Returns an error if there is no such part.
    pub async fn pause(&self, part: Part) -> Result<(), PartError> {
        future::join_all(self.matching_instances(part)?.iter().map(|instance| instance.pause())).await;
        Ok(())
    }

    /// Resumes a paused part.
    ///
    /// # Errors
    /// Returns an error if there is no such part.
    pub async fn resume(&self, part: Part) -> Result<(), PartError> {
        future::join_all(self.matching_instances(part)?.iter().map(|instance| instance.resume())).await;
        Ok(())
    }

    /// Returns how often a part exited unexpectedly, summed over all its instances.
    ///
    /// # Errors
    /// Returns an error if there is no such part.
    pub fn crashes(&self, part: Part) -> Result<u32, PartError> {
        Ok(self.matching_instances(part)?.iter().map(|instance| instance.crashes()).sum())
    }

    /// Stops all parts gracefully and reports each of them: first the services one after the other, then the
    /// coordinators, the trace store and the servers.
    pub async fn stop(self, observer: Observer) {
        let stop = async |instance: &Arc<Instance>| {
            let started_at = Instant::now();
            instance.stop().await;
            let (part, took) = (instance.part.to_string(), started_at.elapsed());
            observer(PartEvent { part, action: PartAction::Stopped, took, detail: String::new() });
        };
        for service in Service::ALL {
            future::join_all(self.instances_of(service).iter().map(&stop)).await;
        }
        for coordinator in &self.coordinators {
            // One after the other: a leader transfers its leadership before it exits, and would wait in vain for a
            // coordinator that exits at the same time.
            stop(coordinator).await;
        }
        for traces in &self.traces {
            stop(traces).await;
        }
        let started_at = Instant::now();
        if let Some(redlock) = self.redlock {
            redlock.stop().await;
        }
        self.servers.stop().await;
        let part = "servers".to_owned();
        observer(PartEvent { part, action: PartAction::Stopped, took: started_at.elapsed(), detail: String::new() });
    }

    /// Returns the instances of a service, in order.
    fn instances_of(&self, service: Service) -> Vec<Arc<Instance>> {
        let all = Part::Service(service, None);
        let services = self.services.read().expect("nothing panics while it holds the lock");
        services.iter().filter(|instance| all.includes(instance.part)).cloned().collect()
    }

    fn instances(&self) -> Vec<Arc<Instance>> {
        let services = self.services.read().expect("nothing panics while it holds the lock");
        self.servers.instances.iter().chain(&self.coordinators).chain(&self.traces).chain(&*services).cloned().collect()
    }

    fn matching_instances(&self, part: Part) -> Result<Vec<Arc<Instance>>, PartError> {
        let all = self.instances();
        let matching: Vec<_> = all.iter().filter(|instance| part.includes(instance.part)).cloned().collect();
        if matching.is_empty() {
            if let Part::Server(server) = part {
                return Err(servers::ServerError::NotStarted(server).into());
            }
            let count = all.iter().filter(|instance| instance.part.same_kind(part)).count();
            return Err(PartError::NoInstance { part, count });
        }
        Ok(matching)
    }

    /// Waits until an instance is ready. Fails at once if it is a coordinator without a majority.
    async fn ready(&self, instance: &Instance) -> Result<(), PartError> {
        let count = self.coordinators.len();
        let running = self.coordinators.iter().filter(|coordinator| coordinator.has_process()).count();
        if matches!(instance.part, Part::Coordinator(_)) && 2 * running <= count {
            return Err(PartError::NoMajority { part: instance.part, running, count });
        }
        instance.ready().await?;
        Ok(())
    }
}

/// Starts the independent Redis servers for Redlock, if configured.
async fn start_redlock(config: &Config) -> Result<Option<RedlockServers>, servers::StartError> {
    if config.redlock { RedlockServers::start(REDLOCK_SERVERS).await.map(Some) } else { Ok(None) }
}

fn urls(redlock: Option<&RedlockServers>) -> Vec<String> {
    redlock.map(RedlockServers::urls).unwrap_or_default()
}

async fn wait_until_ready(instances: &[Arc<Instance>], observer: &Observer) -> Result<(), NotReady> {
    let ready = instances.iter().map(async |instance| {
        let took = instance.ready().await?;
        let (part, detail) = (instance.part.to_string(), format!("http://{}", instance.address));
        observer(PartEvent { part, action: PartAction::Ready, took, detail });
        Ok(())
    });
    future::try_join_all(ready).await.map(drop)
}

/// Starts all coordinators. They end with the reaper of the data folder, because they keep their data there.
fn start_coordinators(
    config: &Config,
    programs: &Path,
    data_folder: &DataFolder,
) -> Result<Vec<Arc<Instance>>, StartError> {
    if config.coordinators == 0 {
        return Ok(Vec::new());
    }
    let program = coordinators::program(programs);
    let (members, ports, data) = (config.coordinators, config.ports, config.data.clone());
    let members =
        MemberLauncher::all(&coordinators::Config { program: None, members, ports, data }, &program, data_folder)?;
    let start = |member: MemberLauncher| {
        let (part, address, spec) = (Part::Coordinator(Some(member.number())), member.address(), member.spec());
        let instance_config =
            InstanceConfig { part, address, readiness_path: coordinators::HEALTH_PATH, ports: member.into_ports() };
        Ok(Arc::new(
            Instance::start(instance_config, (spec.clone(), spec), &data_folder.reaper).map_err(NotReady::from)?,
        ))
    };
    members.into_iter().map(start).collect()
}

/// Finds or builds the program of the trace store, if configured.
async fn find_store(
    config: &Config,
    observer: &Observer,
) -> Result<Option<trace_store::TraceStoreProgram>, trace_store::StartError> {
    if !config.traces {
        return Ok(None);
    }
    trace_store::TraceStoreProgram::find(config.trace_store, observer).await.map(Some)
}

/// Starts the trace store, if configured, and returns its endpoint for spans.
fn start_traces(
    program: Option<trace_store::TraceStoreProgram>,
    config: &Config,
    programs: &Path,
    data_folder: &DataFolder,
) -> Result<(Vec<Arc<Instance>>, Option<String>), StartError> {
    let Some(program) = program else { return Ok((Vec::new(), None)) };
    let store = trace_store::TraceStoreLauncher::new(program, config.ports, programs, data_folder)?;
    let (address, endpoint, readiness_path, spec) =
        (store.address(), store.endpoint(), store.readiness_path(), store.spec(&config.env));
    let instance_config = InstanceConfig { part: Part::Traces, address, readiness_path, ports: store.into_ports() };
    let instance =
        Instance::start(instance_config, (spec.clone(), spec), &data_folder.reaper).map_err(NotReady::from)?;
    Ok((vec![Arc::new(instance)], Some(endpoint)))
}
