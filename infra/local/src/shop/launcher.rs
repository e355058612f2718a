//! Starts service instances, also while the shop is running.

use std::{
    cmp::Ordering,
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::Arc,
};

use futures::future;

use super::{
    NotReady, Part, Shop, StartError,
    config::Config,
    instance::{Instance, InstanceConfig},
    part::Service,
};
use crate::{
    ports::ReservedPort,
    process::{ProcessSpec, Reaper},
    servers::Ports,
};

/// Answers 200 if the service is ready.
const READINESS_PATH: &str = "/readyz";

/// A service and the number of an instance, from 1.
type InstanceId = (Service, u16);

/// Starts service instances.
#[derive(Debug)]
pub(super) struct InstanceLauncher {
    pub(super) config: Config,
    pub(super) programs: PathBuf,
    pub(super) environment: ServiceEnvironment,
    pub(super) reaper: Arc<Reaper>,
}

impl InstanceLauncher {
    /// Starts an instance without waiting until it is ready.
    pub(super) fn start(&self, (service, number): InstanceId, port: ReservedPort) -> Result<Arc<Instance>, NotReady> {
        let address = port.address();
        let specs = process_specs(&self.config, &self.programs, &self.environment, (service, number), address);
        let config = InstanceConfig {
            part: Part::Service(service, Some(number)),
            address,
            readiness_path: READINESS_PATH,
            ports: vec![port],
        };
        Ok(Arc::new(Instance::start(config, specs, &self.reaper)?))
    }
}

/// Reserves the port of an instance.
pub(super) fn reserve_port(ports: Ports, (service, number): InstanceId) -> Result<ReservedPort, StartError> {
    let part = Part::Service(service, Some(number));
    match ports {
        Ports::Free => ReservedPort::reserve_any().map_err(StartError::NoPort),
        Ports::Fixed { offset } => {
            let port = service.port(number).checked_add(offset).ok_or(StartError::Offset { part, offset })?;
            ReservedPort::reserve(port).map_err(|port_in_use| StartError::Port { part, port_in_use })
        }
    }
}

impl Shop {
    /// Changes the number of instances of a service.
    ///
    /// Starts missing instances and returns when they are ready, or gracefully stops those with the highest numbers.
    /// Killed instances count, and stay down.
    ///
    /// # Errors
    /// Returns an error if a port is in use, or if a new instance doesn't become ready. The new instance keeps running
    /// then.
    pub async fn scale(&self, service: Service, count: u16) -> Result<(), StartError> {
        let launcher = self.launcher.lock().await;
        let current = u16::try_from(self.instances_of(service).len()).unwrap_or(u16::MAX);
        match current.cmp(&count) {
            Ordering::Less => {
                let all = (current + 1..=count).map(|number| (service, number));
                let ports = all.clone().map(|id| reserve_port(launcher.config.ports, id));
                let ports = ports.collect::<Result<Vec<_>, _>>()?;
                let started = all.zip(ports).map(|(id, port)| launcher.start(id, port));
                let started = started.collect::<Result<Vec<_>, _>>()?;
                self.change(|services| services.extend(started.iter().cloned()));
                future::try_join_all(started.iter().map(|instance| instance.ready())).await?;
            }
            Ordering::Greater => {
                let is_excess =
                    |part| matches!(part, Part::Service(of, Some(number)) if of == service && number > count);
                let removed =
                    self.change(|services| services.extract_if(.., |one| is_excess(one.part)).collect::<Vec<_>>());
                future::join_all(removed.iter().map(|instance| instance.stop())).await;
            }
            Ordering::Equal => {}
        }
        Ok(())
    }

    /// Changes the list of instances and restores its order.
    fn change<T>(&self, change: impl FnOnce(&mut Vec<Arc<Instance>>) -> T) -> T {
        let mut services = self.services.write().expect("nothing panics while it holds the lock");
        let changed = change(&mut services);
        services.sort_by_key(|instance| instance.part);
        changed
    }
}

/// Addresses and secrets passed to services as environment variables.
#[derive(Debug, Clone)]
pub(super) struct ServiceEnvironment {
    pub(super) order_database: String,
    /// The same database on PostgreSQL's replica, if there is one.
    pub(super) order_replica: Option<String>,
    pub(super) inventory_database: String,
    pub(super) inventory_replica: Option<String>,
    pub(super) kafka: SocketAddr,
    pub(super) memcached: SocketAddr,
    /// URL with the password.
    pub(super) redis: String,
    /// URLs of the independent Redis servers, with their passwords.
    pub(super) redlock: Vec<String>,
    /// URLs of the coordinators.
    pub(super) coordinators: Vec<String>,
    /// Endpoint for spans, if the shop has a trace store.
    pub(super) spans: Option<String>,
    pub(super) secrets: ServiceSecrets,
    /// The folder of all logs.
    pub(super) logs: PathBuf,
}

/// The operator token and the session key.
#[derive(Debug, Clone)]
pub(super) struct ServiceSecrets {
    /// Authorizes stock adjustments and changes of products.
    pub(super) operator_token: String,
    /// Signs session tokens.
    pub(super) session_key: String,
}

impl ServiceEnvironment {
    /// Returns the variables that an instance needs, and no secrets of other services.
    fn variables(&self, service: Service, number: u16, address: SocketAddr) -> Vec<(&'static str, String)> {
        let mut variables = vec![
            ("PLUMBLINE_LISTEN", address.to_string()),
            ("PLUMBLINE_INSTANCE", format!("{service}-{number}")),
            ("PLUMBLINE_KAFKA_BOOTSTRAP", self.kafka.to_string()),
        ];
        if !self.coordinators.is_empty() {
            variables.push(("PLUMBLINE_COORDINATORS", self.coordinators.join(",")));
        }
        if let Some(endpoint) = &self.spans {
            // The trace store accepts only spans, no metrics or logs.
            variables.push(("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", endpoint.clone()));
            variables.push(("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc".to_owned()));
        }
        match service {
            Service::Order => variables.extend(self.databases(&self.order_database, self.order_replica.as_ref())),
            Service::Inventory => {
                variables.extend(self.databases(&self.inventory_database, self.inventory_replica.as_ref()));
                variables.push(("PLUMBLINE_REDIS_URL", self.redis.clone()));
                if !self.redlock.is_empty() {
                    variables.push(("PLUMBLINE_REDLOCK_URLS", self.redlock.join(",")));
                }
                variables.push(("PLUMBLINE_OPERATOR_TOKEN", self.secrets.operator_token.clone()));
            }
            Service::Recommendation => {}
        }
        variables
    }

    /// Returns the variables of services with a database.
    fn databases(&self, primary: &str, replica: Option<&String>) -> impl Iterator<Item = (&'static str, String)> {
        let of_all = [
            ("PLUMBLINE_DATABASE_URL", primary.to_owned()),
            ("PLUMBLINE_SESSION_KEY", self.secrets.session_key.clone()),
            ("PLUMBLINE_MEMCACHED", self.memcached.to_string()),
        ];
        of_all.into_iter().chain(replica.map(|url| ("PLUMBLINE_DATABASE_REPLICA_URL", url.clone())))
    }
}

/// Returns the process specifications of an instance: for its first start, and for restarts.
fn process_specs(
    config: &Config,
    programs: &Path,
    environment: &ServiceEnvironment,
    (service, number): (Service, u16),
    address: SocketAddr,
) -> (ProcessSpec, ProcessSpec) {
    let name = format!("{service}#{number}");
    let log = environment.logs.join(format!("{name}.log"));
    let spec = |first| {
        let mut variables = config.env.clone();
        // One name for all services would merge them in traces.
        if let Some(name) = variables.get_mut("OTEL_SERVICE_NAME").filter(|name| !name.is_empty()) {
            *name = format!("{name}-{service}");
        }
        let set = environment.variables(service, number, address);
        variables.extend(set.into_iter().map(|(name, value)| (name.to_owned(), value)));
        variables.extend(overrides(config, service, number, first));
        let mut spec = ProcessSpec::new(&name, programs.join(service.program()), &log);
        spec.env = variables.into_iter().collect();
        spec
    };
    (spec(true), spec(false))
}

fn overrides(config: &Config, service: Service, number: u16, first: bool) -> BTreeMap<String, String> {
    let matching = config.instance_env.iter().filter(|env| {
        let applies = first || !env.first_start_only;
        env.service == service && env.instance == number && applies
    });
    matching.map(|env| (env.name.clone(), env.value.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shop::InstanceEnv;

    fn variable(spec: &ProcessSpec, name: &str) -> Option<String> {
        spec.env.iter().find(|(known, _)| known == name).map(|(_, value)| value.clone())
    }

    fn environment() -> ServiceEnvironment {
        ServiceEnvironment {
            order_database: "postgres://order".to_owned(),
            order_replica: None,
            inventory_database: "postgres://inventory".to_owned(),
            inventory_replica: Some("postgres://replica/inventory".to_owned()),
            kafka: "127.0.0.1:19092".parse().unwrap(),
            memcached: "127.0.0.1:21211".parse().unwrap(),
            redis: "redis://127.0.0.1:16379/0".to_owned(),
            redlock: Vec::new(),
            coordinators: vec!["http://127.0.0.1:8091".to_owned(), "http://127.0.0.1:8092".to_owned()],
            spans: None,
            secrets: ServiceSecrets { operator_token: "secret".to_owned(), session_key: "session key".to_owned() },
            logs: PathBuf::from("/data/logs"),
        }
    }

    fn address() -> SocketAddr {
        "127.0.0.1:9181".parse().unwrap()
    }

    #[test]
    fn instances_get_only_the_variables_they_need() {
        let mut config = Config::test();
        config.env.insert("PLUMBLINE_LISTEN".to_owned(), "0.0.0.0:80".to_owned());
        config.env.insert("PLUMBLINE_LOG".to_owned(), "debug".to_owned());
        config.env.insert("OTEL_SERVICE_NAME".to_owned(), "staging".to_owned());
        let (order, _) = process_specs(&config, Path::new("/bin"), &environment(), (Service::Order, 2), address());
        assert_eq!(variable(&order, "PLUMBLINE_LISTEN").as_deref(), Some("127.0.0.1:9181"));
        assert_eq!(variable(&order, "PLUMBLINE_DATABASE_URL").as_deref(), Some("postgres://order"));
        assert_eq!(variable(&order, "PLUMBLINE_LOG").as_deref(), Some("debug"));
        assert_eq!(variable(&order, "OTEL_SERVICE_NAME").as_deref(), Some("staging-order"));
        assert_eq!(variable(&order, "PLUMBLINE_OPERATOR_TOKEN"), None);
        assert_eq!(variable(&order, "PLUMBLINE_REDIS_URL"), None);
        assert_eq!(variable(&order, "PLUMBLINE_DATABASE_REPLICA_URL"), None);
        assert_eq!(variable(&order, "PLUMBLINE_SESSION_KEY").as_deref(), Some("session key"));
        assert_eq!(variable(&order, "PLUMBLINE_MEMCACHED").as_deref(), Some("127.0.0.1:21211"));
        let coordinators = variable(&order, "PLUMBLINE_COORDINATORS");
        assert_eq!(coordinators.as_deref(), Some("http://127.0.0.1:8091,http://127.0.0.1:8092"));
        assert_eq!(order.log, Path::new("/data/logs/order#2.log"));

        let (inventory, _) =
            process_specs(&config, Path::new("/bin"), &environment(), (Service::Inventory, 1), address());
        let replica = variable(&inventory, "PLUMBLINE_DATABASE_REPLICA_URL");
        assert_eq!(replica.as_deref(), Some("postgres://replica/inventory"));
        let (recommendation, _) =
            process_specs(&config, Path::new("/bin"), &environment(), (Service::Recommendation, 1), address());
        assert_eq!(variable(&recommendation, "PLUMBLINE_SESSION_KEY"), None);
        assert_eq!(variable(&recommendation, "PLUMBLINE_MEMCACHED"), None);
    }

    #[test]
    fn shop_without_coordinators_uses_configured_ones() {
        let mut config = Config::test();
        config.env.insert("PLUMBLINE_COORDINATORS".to_owned(), "http://elsewhere:2379".to_owned());
        let none = ServiceEnvironment { coordinators: Vec::new(), ..environment() };
        let (order, _) = process_specs(&config, Path::new("/bin"), &none, (Service::Order, 1), address());
        assert_eq!(variable(&order, "PLUMBLINE_COORDINATORS").as_deref(), Some("http://elsewhere:2379"));
    }

    #[test]
    fn spans_are_sent_to_the_trace_store_if_there_is_one() {
        let mut config = Config::test();
        config.env.insert("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT".to_owned(), "http://elsewhere:4317".to_owned());
        let endpoint = |spans: Option<String>| {
            let environment = ServiceEnvironment { spans, ..environment() };
            let (order, _) = process_specs(&config, Path::new("/bin"), &environment, (Service::Order, 1), address());
            variable(&order, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT").unwrap()
        };
        assert_eq!(endpoint(None), "http://elsewhere:4317");
        assert_eq!(endpoint(Some("http://127.0.0.1:4317".to_owned())), "http://127.0.0.1:4317");
    }

    #[test]
    fn variable_can_apply_to_the_first_start_only() {
        let mut config = Config::test();
        config.instance_env.push(InstanceEnv {
            service: Service::Inventory,
            instance: 1,
            name: "PLUMBLINE_CRASH_AT".to_owned(),
            value: "consumer.handled:3".to_owned(),
            first_start_only: true,
        });
        let (first, restarted) =
            process_specs(&config, Path::new("/bin"), &environment(), (Service::Inventory, 1), address());
        assert_eq!(variable(&first, "PLUMBLINE_CRASH_AT").as_deref(), Some("consumer.handled:3"));
        assert_eq!(variable(&restarted, "PLUMBLINE_CRASH_AT"), None);
        let (other, _) = process_specs(&config, Path::new("/bin"), &environment(), (Service::Inventory, 2), address());
        assert_eq!(variable(&other, "PLUMBLINE_CRASH_AT"), None);
    }
}
