//! Configuration that services share.

use std::{fmt::Display, net::SocketAddr, ops::RangeInclusive, str::FromStr, time::Duration};

use coordination::{Cluster, Config, ConfigError, Name};

use crate::{
    coordination_client,
    env::{EnvReader, Secret},
};

/// Configuration that all services share.
#[derive(Debug, Clone)]
pub struct CommonConfig {
    /// HTTP server.
    pub http: HttpConfig,
    /// Value of `service.instance.id`.
    pub instance: String,
    /// Kafka bootstrap servers.
    pub kafka_bootstrap: String,
    /// Prefix of all topic and consumer group names.
    pub topic_prefix: String,
    /// Coordinators; `None` if the service runs without them.
    pub coordination: Option<CoordinationConfig>,
}

impl CommonConfig {
    /// Reads the configuration. By default the server listens on 127.0.0.1 and this port.
    pub fn read(env: &mut EnvReader, service: &str, port: u16) -> Option<Self> {
        let listen = env.optional(
            "PLUMBLINE_LISTEN",
            SocketAddr::from(([127, 0, 0, 1], port)),
            "HTTP listen address; port 0 selects a free port",
        );
        let workers = env.in_range("PLUMBLINE_HTTP_WORKERS", 2, (1, 64), "number of HTTP worker threads");
        let drain =
            env.in_range("PLUMBLINE_DRAIN_SECONDS", 10, (0, 300), "time limit for in-flight requests at shutdown");
        let operator_token =
            env.secret("PLUMBLINE_OPERATOR_TOKEN", "bearer token for operator requests, such as stock adjustments");
        let instance = env.optional(
            "PLUMBLINE_INSTANCE",
            default_instance(service),
            "instance name, for telemetry and service discovery",
        );
        let kafka_bootstrap = env.optional(
            "PLUMBLINE_KAFKA_BOOTSTRAP",
            "127.0.0.1:19092".to_owned(),
            "Kafka bootstrap servers, host:port, comma-separated",
        );
        let topic_prefix =
            env.optional("PLUMBLINE_TOPIC_PREFIX", String::new(), "prefix of all topic and consumer group names");
        let coordination = CoordinationConfig::read(env, &instance);
        let allowed_origins = read_origins(env);
        let http = HttpConfig { listen, allowed_origins, workers, drain: Duration::from_secs(drain), operator_token };
        Some(Self { http, instance, kafka_bootstrap, topic_prefix, coordination })
    }
}

fn read_origins(env: &mut EnvReader) -> Vec<String> {
    let name = "PLUMBLINE_ALLOWED_ORIGINS";
    let list =
        env.optional(name, String::new(), "origins whose pages may call the service (CORS), comma-separated, or *");
    let origins = list.split(',').map(|origin| origin.trim().trim_end_matches('/').to_ascii_lowercase());
    let origins: Vec<_> = origins.filter(|origin| !origin.is_empty()).collect();
    if !origins
        .iter()
        .all(|origin| origin == "*" || origin.split_once("://").is_some_and(|(_, host)| !host.contains(['/', '*'])))
    {
        env.error(format!("{name}={list}: expected origins such as http://localhost:3000, or *"));
    }
    origins
}

/// Includes the hostname, because processes in different containers can have the same id.
fn default_instance(service: &str) -> String {
    let process = std::process::id();
    coordination_client::hostname()
        .map_or_else(|_| format!("{service}-{process}"), |host| format!("{service}-{host}-{process}"))
}

/// Configuration of the HTTP server.
#[derive(Debug, Clone)]
pub struct HttpConfig {
    /// Listen address; port 0 selects a free port.
    pub listen: SocketAddr,
    /// Number of worker threads.
    pub workers: usize,
    /// Time limit for in-flight requests at shutdown.
    pub drain: Duration,
    /// Bearer token for operator requests, such as stock adjustments.
    pub operator_token: Option<Secret>,
    /// Origins whose pages may call the service (CORS); `*` allows all.
    pub allowed_origins: Vec<String>,
}

/// Coordinators, and how this instance registers with them.
#[derive(Debug, Clone)]
pub struct CoordinationConfig {
    /// The coordinators.
    pub cluster: Cluster,
    /// Name of the instance, unique within its service.
    pub instance: Name,
    /// Advertised address, `host:port`; defaults to the listen address.
    pub advertise: Option<String>,
}

impl CoordinationConfig {
    /// Reads the configuration. Returns `None` if no coordinators are configured or a value is invalid.
    fn read(env: &mut EnvReader, instance: &str) -> Option<Self> {
        let coordinators: String = env.optional(
            "PLUMBLINE_COORDINATORS",
            String::new(),
            "coordinators, http://host:port, comma-separated; if empty, the service runs without service discovery, \
             live settings and elections",
        );
        let prefix = env.optional(
            "PLUMBLINE_COORDINATION_PREFIX",
            "plumbline".to_owned(),
            "key prefix at the coordinators; installations with different prefixes are isolated",
        );
        let advertise: String = env.optional(
            "PLUMBLINE_ADVERTISE",
            String::new(),
            "advertised address, host:port; defaults to the listen address, with the hostname if it listens on all \
             interfaces",
        );
        if !(advertise.is_empty() || is_address(&advertise)) {
            env.error(format!("PLUMBLINE_ADVERTISE={advertise}: must be host:port"));
        }
        if coordinators.is_empty() {
            return None;
        }
        let config = Config::new(coordinators.split(',').map(str::trim), prefix);
        let cluster = Cluster::new(config).map_err(|error| {
            let variable = match error {
                ConfigError::Prefix(_) => "PLUMBLINE_COORDINATION_PREFIX",
                ConfigError::NoEndpoint | ConfigError::Endpoint(_) => "PLUMBLINE_COORDINATORS",
            };
            env.error(format!("{variable}: {error}"));
        });
        let instance = instance.parse().map_err(|error| env.error(format!("PLUMBLINE_INSTANCE: {error}")));
        Some(Self {
            cluster: cluster.ok()?,
            instance: instance.ok()?,
            advertise: Some(advertise).filter(|a| !a.is_empty()),
        })
    }
}

fn is_address(text: &str) -> bool {
    let parts = text.rsplit_once(':');
    parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0))
}

/// The primary database and its replica. `D` is the type of their URLs.
#[derive(Debug, Clone)]
pub struct DatabaseConfig<D> {
    /// Primary database.
    pub primary: D,
    /// Read replica.
    pub replica: Option<D>,
}

impl<D: FromStr<Err: Display>> DatabaseConfig<D> {
    /// Reads both URLs. Returns `None` if the primary's is missing or invalid.
    pub fn read(env: &mut EnvReader) -> Option<Self> {
        let url = "PLUMBLINE_DATABASE_URL";
        let primary = env.required_secret(url, "postgres://user:password@host:port/database");
        let primary = primary.and_then(|text| parse_url(env, url, &text));
        let url = "PLUMBLINE_DATABASE_REPLICA_URL";
        let help = "read replica; if not set, the primary serves all reads";
        let replica = env.secret(url, help).and_then(|text| parse_url(env, url, &text));
        Some(Self { primary: primary?, replica })
    }
}

/// Parses a URL; errors do not contain it, because it holds a password.
fn parse_url<D: FromStr<Err: Display>>(env: &mut EnvReader, name: &str, url: &Secret) -> Option<D> {
    let expected = "expected postgres://user:password@host:port/database";
    url.expose().parse().map_err(|error| env.error(format!("{name}: {error}; {expected}"))).ok()
}

/// Configuration of the cache. `P` is the type of its policy.
#[derive(Debug, Clone)]
pub struct CacheConfig<P> {
    /// Memcached servers, `host:port`. If empty, the cache is disabled.
    pub servers: Vec<String>,
    /// How writes update the cache.
    pub policy: P,
    /// Maximum age of data from the cache or replica for reads without a stricter consistency level.
    pub ttl: Duration,
}

impl<P: FromStr<Err: Display> + Display + Default> CacheConfig<P> {
    /// Reads the configuration.
    pub fn read(env: &mut EnvReader, ttl: Duration, range: &RangeInclusive<Duration>) -> Self {
        let servers: String = env.optional(
            "PLUMBLINE_MEMCACHED",
            String::new(),
            "memcached servers, host:port, comma-separated, the same for all services; if empty, the cache is disabled",
        );
        let policy = env.optional(
            "PLUMBLINE_CACHE_POLICY",
            P::default(),
            "cache policy: off, aside or write-through; the same for all services",
        );
        let ttl = env.millis(
            "PLUMBLINE_CACHE_TTL_MILLIS",
            ttl,
            range,
            "maximum age of data from the cache or replica for reads without a stricter consistency level",
        );
        let servers = servers.split(',').map(str::trim).filter(|server| !server.is_empty()).map(str::to_owned);
        Self { servers: servers.collect(), policy, ttl }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    fn reader(pairs: &[(&str, &str)]) -> EnvReader {
        let pairs: HashMap<_, _> =
            pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        EnvReader::from_map(pairs)
    }

    #[test]
    fn coordinators_are_optional() {
        let mut env = reader(&[("PLUMBLINE_COORDINATORS", "")]);
        assert!(CommonConfig::read(&mut env, "order", 8081).unwrap().coordination.is_none());
    }

    #[test]
    fn coordinator_errors_are_reported_with_all_others() {
        let mut env = reader(&[
            ("PLUMBLINE_COORDINATORS", "http://a:1, b:2"),
            ("PLUMBLINE_ADVERTISE", "here"),
            ("PLUMBLINE_INSTANCE", "order#1"),
            ("PLUMBLINE_HTTP_WORKERS", "0"),
        ]);
        let config = CommonConfig::read(&mut env, "order", 8081);
        let errors = env.finish(config).unwrap_err().0;
        let variables: Vec<_> = errors.iter().map(|error| error.split([':', '=']).next().unwrap()).collect();
        let expected =
            ["HTTP_WORKERS", "ADVERTISE", "COORDINATORS", "INSTANCE"].map(|name| format!("PLUMBLINE_{name}"));
        assert_eq!(variables, expected, "{errors:?}");
        let mut env = reader(&[("PLUMBLINE_COORDINATORS", "http://a:1"), ("PLUMBLINE_COORDINATION_PREFIX", "a/")]);
        let config = CommonConfig::read(&mut env, "order", 8081);
        assert!(env.finish(config).unwrap_err().0[0].starts_with("PLUMBLINE_COORDINATION_PREFIX: "));
    }
}
