//! Configuration by flags and environment variables. Flags take precedence.

use std::{collections::HashMap, fmt::Write as _, net::SocketAddr, path::PathBuf, sync::Arc, time::Duration};

use crate::protobuf::SpanLimits;

/// The command selected by the flags.
#[derive(Debug)]
pub enum Command {
    /// Run the trace store.
    Serve(Box<Config>),
    /// Print a text, such as the help, and exit.
    Print(String),
}

/// Configuration of the trace store.
#[derive(Clone, Debug)]
pub struct Config {
    /// Address for OTLP/gRPC.
    pub otlp_grpc: SocketAddr,
    /// Address for OTLP/HTTP.
    pub otlp_http: SocketAddr,
    /// Address of the query API and the web page.
    pub query: SocketAddr,
    /// Origins whose pages may use OTLP/HTTP and the query API; `*` allows all.
    pub allowed_origins: Arc<[String]>,
    /// Memory for spans in bytes.
    pub memory: usize,
    /// Journal file.
    pub file: Option<PathBuf>,
    /// Maximum size of the journal in bytes, including the rotated file.
    pub file_size: u64,
    /// Memory for requests in flight in bytes.
    pub backlog: usize,
    /// Maximum connections per port.
    pub connections: usize,
    /// Limits of one request.
    pub bounds: RequestLimits,
    /// Log filter in `EnvFilter` syntax.
    pub log: String,
}

/// Limits of one request.
#[derive(Clone, Copy, Debug)]
pub struct RequestLimits {
    /// Maximum size in bytes, as received.
    pub request: usize,
    /// Maximum size in bytes after decompression.
    pub unpacked: usize,
    /// Time to receive the request.
    pub patience: Duration,
    /// Limits of each span.
    pub limits: SpanLimits,
}

/// An error in the configuration.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The command line is invalid.
    #[error("{0}. See 'plumbline-traces --help'.")]
    Flags(#[from] FlagError),
    /// Flags have invalid values. Contains one message for each.
    #[error("{}", .0.join("\n"))]
    Faults(Vec<String>),
}

/// An error in the command line.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FlagError {
    /// An unknown flag.
    #[error("unknown flag --{0}")]
    Unknown(String),
    /// A flag without a value.
    #[error("--{0} requires a value")]
    NoValue(String),
    /// An argument that is neither a flag nor the value of one.
    #[error("unexpected argument {0:?}")]
    NotAFlag(String),
}

impl Command {
    /// Parses the command line, without the program's name, and the environment.
    ///
    /// # Errors
    /// Returns an error if the command line is invalid, or one error for all flags with invalid values.
    pub fn read(
        arguments: impl IntoIterator<Item = String>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, ConfigError> {
        match Values::read(arguments, variable)? {
            Invocation::Help => Ok(Self::Print(help())),
            Invocation::Version => Ok(Self::Print(format!("plumbline-traces {}\n", env!("CARGO_PKG_VERSION")))),
            Invocation::Serve(values) => Config::new(&values).map(|config| Self::Serve(Box::new(config))),
        }
    }
}

impl Config {
    fn new(values: &Values) -> Result<Self, ConfigError> {
        let mut errors = ValueErrors { values, messages: Vec::new() };
        let config = Self {
            otlp_grpc: errors.address("otlp-grpc", "expected an address and port such as 127.0.0.1:4317"),
            otlp_http: errors.address("otlp-http", "expected an address and port such as 127.0.0.1:4318"),
            query: errors.address("query", "expected an address and port such as 127.0.0.1:16686"),
            allowed_origins: errors.origins("allowed-origins"),
            memory: errors.bytes("memory", 1 << 20) as usize,
            file: Some(values.get("file")).filter(|path| !path.is_empty()).map(PathBuf::from),
            file_size: errors.bytes("file-size", 1 << 20),
            backlog: errors.bytes("backlog", 1 << 10) as usize,
            connections: errors.number("connections", 1),
            bounds: RequestLimits {
                request: errors.bytes("max-request", 1 << 10) as usize,
                unpacked: errors.bytes("max-unpacked", 1 << 10) as usize,
                patience: Duration::from_secs(errors.number("request-timeout", 1) as u64),
                limits: SpanLimits {
                    attributes: errors.number("max-attributes", 1),
                    depth: errors.number("max-depth", 1),
                    text: errors.bytes("max-text", 16) as usize,
                },
            },
            log: values.get("log").to_owned(),
        };
        let max_request = config.bounds.request.max(config.bounds.unpacked) as u64;
        if config.file.is_some() && config.file_size < 2 * (max_request + 8) {
            errors.add("file-size", "must fit two requests of the maximum size (--max-request, --max-unpacked)");
        }
        if config.bounds.limits.depth > 64 {
            errors.add("max-depth", "expected at most 64");
        }
        if config.log.parse::<tracing_subscriber::EnvFilter>().is_err() {
            errors.add("log", "expected off, error, warn, info, debug, or a filter such as info,traces=debug");
        }
        if errors.messages.is_empty() { Ok(config) } else { Err(ConfigError::Faults(errors.messages)) }
    }
}

/// Parses values and collects all errors.
struct ValueErrors<'v> {
    values: &'v Values,
    messages: Vec<String>,
}

impl ValueErrors<'_> {
    fn add(&mut self, flag: &'static str, reason: &str) {
        self.messages.push(format!("invalid value {:?} for --{flag}: {reason}", self.values.get(flag)));
    }

    /// After an error, returns a placeholder, because the configuration is discarded.
    fn address(&mut self, flag: &'static str, help: &str) -> SocketAddr {
        self.values.get(flag).parse().unwrap_or_else(|_| {
            self.add(flag, help);
            SocketAddr::from(([127, 0, 0, 1], 0))
        })
    }

    fn origins(&mut self, flag: &'static str) -> Arc<[String]> {
        let origins =
            self.values.get(flag).split(',').map(|origin| origin.trim().trim_end_matches('/').to_ascii_lowercase());
        let origins: Arc<[_]> = origins.filter(|origin| !origin.is_empty()).collect();
        if !origins
            .iter()
            .all(|origin| origin == "*" || origin.split_once("://").is_some_and(|(_, host)| !host.contains(['/', '*'])))
        {
            self.add(flag, "expected origins such as http://localhost:3000, or *");
        }
        origins
    }

    fn number(&mut self, flag: &'static str, min: usize) -> usize {
        match self.values.get(flag).parse() {
            Ok(number) if number >= min => number,
            _ => {
                self.add(flag, &format!("expected an integer of at least {min}"));
                min
            }
        }
    }

    fn bytes(&mut self, flag: &'static str, min: u64) -> u64 {
        match bytes(self.values.get(flag)) {
            Some(bytes) if bytes >= min => bytes,
            _ => {
                self.add(flag, &format!("expected a size such as 64MiB, at least {min} bytes"));
                min
            }
        }
    }
}

/// Parses a size: `1000`, `64KiB`, `256 MiB`, `1GiB`.
fn bytes(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let shift = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "kib" => 10,
        "mib" => 20,
        "gib" => 30,
        _ => return None,
    };
    digits.parse::<u64>().ok()?.checked_mul(1 << shift)
}

/// Values of flags and environment variables.
#[derive(Debug, Default)]
struct Values(HashMap<&'static str, String>);

/// The action requested by the command line.
#[derive(Debug)]
enum Invocation {
    Serve(Values),
    Help,
    Version,
}

impl Values {
    fn read(
        arguments: impl IntoIterator<Item = String>,
        variable: impl Fn(&str) -> Option<String>,
    ) -> Result<Invocation, FlagError> {
        // Empty variables count as unset, because Compose files set them that way.
        let from_env = |flag| variable(&variable_name(flag)).filter(|value| !value.is_empty());
        let mut values = Self(FLAGS.iter().filter_map(|flag| Some((flag.name, from_env(flag)?))).collect());
        let mut arguments = arguments.into_iter();
        while let Some(argument) = arguments.next() {
            let Some(name) = argument.strip_prefix("--") else {
                match argument.as_str() {
                    "-h" => return Ok(Invocation::Help),
                    "-V" => return Ok(Invocation::Version),
                    _ => return Err(FlagError::NotAFlag(argument)),
                }
            };
            let (name, value) =
                name.split_once('=').map_or((name, None), |(name, value)| (name, Some(value.to_owned())));
            match name {
                "help" => return Ok(Invocation::Help),
                "version" => return Ok(Invocation::Version),
                _ => {}
            }
            let flag = find_flag(name).ok_or_else(|| FlagError::Unknown(name.to_owned()))?;
            let value = value.or_else(|| arguments.next()).ok_or_else(|| FlagError::NoValue(name.to_owned()))?;
            values.0.insert(flag.name, value);
        }
        Ok(Invocation::Serve(values))
    }

    /// Returns the value of a flag, or its default.
    fn get(&self, name: &'static str) -> &str {
        let default = || find_flag(name).map_or("", |flag| flag.default);
        self.0.get(name).map_or_else(default, String::as_str)
    }
}

/// A flag. Its environment variable is `PLUMBLINE_TRACES_` and the name in upper case.
#[derive(Debug)]
struct Flag {
    name: &'static str,
    default: &'static str,
    help: &'static str,
}

const fn flag(name: &'static str, default: &'static str, help: &'static str) -> Flag {
    Flag { name, default, help }
}

/// All flags with their defaults.
const FLAGS: &[Flag] = &[
    flag("otlp-grpc", "127.0.0.1:4317", "Address for OTLP/gRPC. Port 0 selects a free port."),
    flag("otlp-http", "127.0.0.1:4318", "Address for OTLP/HTTP (/v1/traces)."),
    flag("query", "127.0.0.1:16686", "Address of the query API and the web page."),
    flag("allowed-origins", "", "Origins whose pages may send and query spans (CORS), comma-separated, or *."),
    flag("memory", "256MiB", "Memory for spans; the oldest are evicted."),
    flag("file", "", "Journal file; replayed at startup."),
    flag("file-size", "512MiB", "Maximum size of the journal, including the rotated file (.1)."),
    flag("backlog", "64MiB", "Memory for requests in flight; further requests are asked to retry."),
    flag("connections", "256", "Maximum connections per port."),
    flag("max-request", "4MiB", "Maximum request size."),
    flag("max-unpacked", "16MiB", "Maximum request size after decompression."),
    flag("request-timeout", "30", "Seconds to receive a request."),
    flag("max-attributes", "8192", "Maximum attributes, events and links per span; larger spans are rejected."),
    flag("max-depth", "16", "Maximum nesting depth of attribute values, up to 64."),
    flag("max-text", "64KiB", "Maximum length of names and attribute values."),
    flag("log", "info", "Log level (off, error, warn, info, debug) or filter."),
];

fn find_flag(name: &str) -> Option<&'static Flag> {
    FLAGS.iter().find(|flag| flag.name == name)
}

fn variable_name(flag: &Flag) -> String {
    format!("PLUMBLINE_TRACES_{}", flag.name.to_uppercase().replace('-', "_"))
}

fn help() -> String {
    let mut text = String::from(
        "Receives traces via OTLP, keeps the newest in memory and serves Jaeger's query API.\n\nUsage: plumbline-traces [--FLAG VALUE]...\n\n",
    );
    for flag in FLAGS {
        let default = if flag.default.is_empty() { "none" } else { flag.default };
        _ = writeln!(text, "  --{:<16} {} [{default}] [{}]", flag.name, flag.help, variable_name(flag));
    }
    text.push_str("  --help             Print this help.\n  --version          Print the version.\n");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(arguments: &[&str], variables: &[(&str, &str)]) -> Result<Config, ConfigError> {
        let variable =
            |name: &str| variables.iter().find(|(known, _)| *known == name).map(|(_, value)| value.to_string());
        match Command::read(arguments.iter().map(ToString::to_string), variable)? {
            Command::Serve(config) => Ok(*config),
            Command::Print(text) => panic!("{text}"),
        }
    }

    #[test]
    fn default_ports_are_those_of_otlp_and_jaeger() {
        let config = read(&[], &[]).unwrap();
        assert_eq!(config.otlp_grpc.to_string(), "127.0.0.1:4317");
        assert_eq!(config.query.to_string(), "127.0.0.1:16686");
        assert_eq!((config.memory, config.bounds.request, config.file), (256 << 20, 4 << 20, None));
    }

    #[test]
    fn flags_take_precedence_over_variables() {
        let variables = [("PLUMBLINE_TRACES_MEMORY", "8MiB"), ("PLUMBLINE_TRACES_OTLP_GRPC", "127.0.0.1:1")];
        let config = read(&["--memory=16 MiB", "--file", "spans"], &variables).unwrap();
        assert_eq!((config.memory, config.otlp_grpc.port()), (16 << 20, 1));
        assert_eq!(config.file, Some("spans".into()));
    }

    #[test]
    fn all_invalid_values_are_reported() {
        let error = read(&["--memory=much", "--query=here", "--max-depth=0", "--log=x=y=z"], &[]).unwrap_err();
        let text = error.to_string();
        assert_eq!(text.lines().count(), 4, "{text}");
        assert!(text.contains("\"much\" for --memory") && text.contains("\"here\" for --query"), "{text}");
        assert!(read(&["--file=f", "--file-size=1MiB"], &[]).is_err());
    }
}
