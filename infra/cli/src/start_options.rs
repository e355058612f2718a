//! Options for starting a shop.

use std::{collections::BTreeMap, path::Path, str::FromStr};

use clap::builder::{PossibleValuesParser, TypedValueParser};
use local::{
    shop::{Config, MAX_INSTANCES, Service},
    trace_store::TraceStoreKind,
};

/// Environment variables of the command itself, which services must not inherit.
const COMMAND_VARIABLES: [&str; 8] = [
    "PLUMBLINE_HOME",
    "PLUMBLINE_DATA_DIR",
    local::coordinators::VARIABLE,
    local::test_run::SERVERS_VARIABLE,
    local::test_run::COORDINATORS_VARIABLE,
    local::test_run::TRACES_VARIABLE,
    local::install::JAEGER_VARIABLE,
    local::install::NO_INSTALL_VARIABLE,
];

/// Options of a shop to start.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct StartOptions {
    /// Number of instances of a service; repeatable [default: 1 each]
    #[arg(long, value_name = "SERVICE=N", value_delimiter = ',')]
    instances: Vec<InstanceCount>,

    /// Number of coordinators. 3 tolerate the loss of one, 5 of two; without any, live settings keep their defaults
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = coordinators())]
    coordinators: u16,

    /// Start three independent Redis servers for the `redlock` strategy
    #[arg(long)]
    redlock: bool,

    /// Start a PostgreSQL replica for reads that allow it
    #[arg(long)]
    replica: bool,

    /// Trace destination: the built-in store, Jaeger, or OTEL_EXPORTER_OTLP_ENDPOINT
    #[arg(long, value_name = "WHERE", value_enum, default_value_t = TraceDestination::default_from_environment())]
    traces: TraceDestination,

    /// Same as --traces=jaeger. Uses `jaeger` 2.x from the PATH, otherwise builds it with Go (takes minutes, once)
    #[arg(long, conflicts_with = "traces")]
    jaeger: bool,

    /// Add this number to every port, to run several shops
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u16).range(..=40_000))]
    port_offset: u16,
}

impl StartOptions {
    /// Returns the configuration of the shop. Services inherit `PLUMBLINE_*` and `OTEL_*` variables of this process.
    pub(crate) fn config(&self, data_dir: &Path) -> Config {
        Config {
            coordinators: self.coordinators,
            redlock: self.redlock,
            replica: self.replica,
            traces: self.traces() != TraceDestination::Environment,
            trace_store: if self.traces() == TraceDestination::Jaeger {
                TraceStoreKind::Jaeger
            } else {
                TraceStoreKind::Embedded
            },
            instances: self.instances.iter().map(|&InstanceCount(service, count)| (service, count)).collect(),
            env: inherited(std::env::vars()),
            ..Config::installation(data_dir, self.port_offset)
        }
    }

    fn traces(&self) -> TraceDestination {
        if self.jaeger { TraceDestination::Jaeger } else { self.traces }
    }

    /// Returns the options as arguments for another process of this program.
    pub(crate) fn to_arguments(&self) -> Vec<String> {
        let instances =
            self.instances.iter().map(|InstanceCount(service, count)| format!("--instances={service}={count}"));
        let numbers = [("coordinators", self.coordinators), ("port-offset", self.port_offset)];
        let traces = std::iter::once(format!("--traces={}", self.traces().name()));
        let flags = [("--redlock", self.redlock), ("--replica", self.replica)];
        let flags = flags.into_iter().filter(|(_, given)| *given).map(|(flag, _)| flag.to_owned());
        instances.chain(traces).chain(flags).chain(numbers.map(|(name, number)| format!("--{name}={number}"))).collect()
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum TraceDestination {
    /// Built-in trace store
    Embedded,
    /// Jaeger on the same ports
    Jaeger,
    /// Endpoint from the OTEL_* variables, or none
    Environment,
}

impl TraceDestination {
    fn default_from_environment() -> Self {
        let variables = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];
        let is_set = variables.into_iter().any(|name| std::env::var_os(name).is_some_and(|value| !value.is_empty()));
        if is_set { Self::Environment } else { Self::Embedded }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Embedded => "embedded",
            Self::Jaeger => "jaeger",
            Self::Environment => "environment",
        }
    }
}

impl std::fmt::Display for TraceDestination {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

/// Even numbers are excluded, because they tolerate no more failures than the next lower odd number.
fn coordinators() -> impl TypedValueParser<Value = u16> {
    PossibleValuesParser::new(["0", "1", "3", "5"]).try_map(|number| number.parse::<u16>())
}

fn inherited(variables: impl Iterator<Item = (String, String)>) -> BTreeMap<String, String> {
    let service = |name: &str| {
        let settings = name.starts_with("PLUMBLINE_") && !COMMAND_VARIABLES.contains(&name);
        settings || name.starts_with("OTEL_") || name == "RUST_BACKTRACE"
    };
    variables.filter(|(name, _)| service(name)).collect()
}

/// A service and its number of instances.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct InstanceCount(pub(crate) Service, pub(crate) u16);

#[derive(Debug, thiserror::Error)]
pub(crate) enum InvalidInstanceCount {
    #[error("expected SERVICE=N, e.g. inventory=2")]
    Form,
    #[error("unknown service {0:?}; expected order, inventory or recommendation")]
    Service(String),
    #[error("invalid instance count {0:?}; expected 1 to {MAX_INSTANCES}")]
    Count(String),
}

impl FromStr for InstanceCount {
    type Err = InvalidInstanceCount;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (name, count) = text.split_once('=').ok_or(InvalidInstanceCount::Form)?;
        let service = Service::ALL.into_iter().find(|service| service.name() == name);
        let service = service.ok_or_else(|| InvalidInstanceCount::Service(name.to_owned()))?;
        let valid = count.parse().ok().filter(|count| (1..=MAX_INSTANCES).contains(count));
        Ok(Self(service, valid.ok_or_else(|| InvalidInstanceCount::Count(count.to_owned()))?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_are_parsed_or_rejected_with_a_reason() {
        assert_eq!("inventory=2".parse::<InstanceCount>().unwrap(), InstanceCount(Service::Inventory, 2));
        let invalid = ["inventory", "kafka=2", "order=0", "order=21", "order=many"];
        let reasons = invalid.map(|text| text.parse::<InstanceCount>().unwrap_err().to_string());
        assert_eq!(reasons[0], "expected SERVICE=N, e.g. inventory=2");
        assert!(reasons[1].contains("unknown service"), "{}", reasons[1]);
        assert!(reasons[2..].iter().all(|reason| reason.contains("1 to 20")), "{reasons:?}");
    }

    #[test]
    fn jaeger_can_be_selected_in_two_ways_and_is_passed_on() {
        use clap::Parser;
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            shop: StartOptions,
        }
        let read =
            |arguments: &[&str]| Line::try_parse_from(std::iter::once(&"up").chain(arguments)).map(|line| line.shop);
        for arguments in [&["--jaeger"][..], &["--traces", "jaeger"]] {
            let options = read(arguments).unwrap();
            let config = options.config(Path::new("/data"));
            assert!(config.traces && config.trace_store == TraceStoreKind::Jaeger);
            assert!(options.to_arguments().contains(&"--traces=jaeger".to_owned()));
        }
        assert!(!read(&["--traces=environment"]).unwrap().config(Path::new("/data")).traces);
        assert!(read(&["--jaeger", "--traces=embedded"]).is_err());
    }

    #[test]
    fn only_service_variables_are_inherited() {
        let all = ["PLUMBLINE_LOG", "PLUMBLINE_HOME", "OTEL_EXPORTER_OTLP_ENDPOINT", "AWS_SECRET_ACCESS_KEY", "PATH"];
        let kept = inherited(all.into_iter().map(|name| (name.to_owned(), String::new())));
        assert_eq!(kept.into_keys().collect::<Vec<_>>(), ["OTEL_EXPORTER_OTLP_ENDPOINT", "PLUMBLINE_LOG"]);
    }
}
