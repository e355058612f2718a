//! The trace store of a shop.

use std::{
    collections::BTreeMap,
    fs, io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use crate::{
    data_folder::DataFolder,
    install::{self, JAEGER_VERSION, JaegerError, JaegerProgram},
    ports::{PortInUse, ReservedPort},
    process::ProcessSpec,
    servers::Ports,
    shop::{Observer, PartAction, PartEvent},
};

/// The program of the built-in store.
const PROGRAM: &str = "plumbline-traces";
const VARIABLE_PREFIX: &str = "PLUMBLINE_TRACES_";
/// The name in commands and messages.
pub(crate) const NAME: &str = "traces";
/// Port of the API and the web UI: Jaeger's default.
const QUERY_PORT: u16 = 16686;
/// Port for spans over gRPC: the default of OTLP.
const GRPC_PORT: u16 = 4317;
/// Port for spans over HTTP: the default of OTLP.
const HTTP_PORT: u16 = 4318;
/// Path at which the built-in store answers 200 if it accepts spans.
const READINESS_PATH: &str = "/readyz";
/// On two cores with empty caches: the build takes five minutes of CPU time.
const BUILDING: &str = "with Go; takes 3 minutes or more, only once";

/// Jaeger's configuration. Addresses are set by environment variables.
const JAEGER_CONFIG: &str = include_str!("../../jaeger/config.yaml");
/// Memory limit of Go's runtime. Slightly lower than the limit at which the configuration rejects spans.
const JAEGER_MEMORY_LIMIT: &str = "600MiB";
/// Answers 200 when the API is available. Jaeger accepts spans some milliseconds later, which is before the services
/// start.
const JAEGER_READINESS_PATH: &str = "/api/services";

/// The web UI of the built-in store. It uses only Jaeger's API.
const PAGE: &str = include_str!("../../traces/src/page/index.html");
const PAGE_FILES: [(&str, &str); 5] = [
    ("main.js", include_str!("../../traces/src/page/main.js")),
    ("search.js", include_str!("../../traces/src/page/search.js")),
    ("shared.js", include_str!("../../traces/src/page/shared.js")),
    ("trace.js", include_str!("../../traces/src/page/trace.js")),
    ("style.css", include_str!("../../traces/src/page/style.css")),
];
/// Replaced by a note about Jaeger. The built-in store shows its memory use here.
const STATE_ELEMENT: &str = r#"<p id="state" aria-live="polite"></p>"#;

/// The program that stores traces.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TraceStoreKind {
    /// The built-in trace store.
    #[default]
    Embedded,
    /// Jaeger 2, which is built with Go if it is not installed.
    Jaeger,
}

/// The trace store could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A port is in use.
    #[error(
        "{NAME} can't start: {0}. Use --port-offset N to shift all ports, or --traces environment to start without a trace \
         store"
    )]
    Port(#[source] PortInUse),
    /// Jaeger was not found and could not be built.
    #[error(transparent)]
    Jaeger(#[from] JaegerError),
    /// The files of the web UI can't be written.
    #[error("{NAME}: can't write the web UI to {}: {source}", .folder.display())]
    Page {
        /// The folder.
        folder: PathBuf,
        /// The reason.
        source: io::Error,
    },
    /// A port would be higher than 65535.
    #[error("{NAME}: port offset {0} is too large")]
    Offset(u16),
    /// No port is free.
    #[error("{NAME}: no free port: {0}")]
    NoPort(#[source] io::Error),
}

/// The program to start as trace store.
#[derive(Debug)]
pub(crate) enum TraceStoreProgram {
    Embedded,
    Jaeger(JaegerProgram),
}

impl TraceStoreProgram {
    /// Finds or builds the program, and reports that to the observer.
    pub(crate) async fn find(kind: TraceStoreKind, observer: &Observer) -> Result<Self, StartError> {
        match kind {
            TraceStoreKind::Embedded => Ok(Self::Embedded),
            TraceStoreKind::Jaeger => {
                let report = |action, took, detail| {
                    observer(PartEvent { part: "jaeger".to_owned(), action, took, detail });
                };
                let started_at = Instant::now();
                let building =
                    || report(PartAction::Building, Duration::ZERO, format!("version {JAEGER_VERSION} {BUILDING}"));
                let jaeger = install::find_or_build_jaeger(building).await?;
                report(PartAction::Installed, started_at.elapsed(), describe_jaeger(&jaeger));
                Ok(Self::Jaeger(jaeger))
            }
        }
    }
}

/// Starts the trace store, always with the same ports.
#[derive(Debug)]
pub(crate) struct TraceStoreLauncher {
    program: TraceStoreProgram,
    program_file: PathBuf,
    log: PathBuf,
    journal: PathBuf,
    /// The folder of the web UI for a Jaeger that has none.
    page: Option<PathBuf>,
    query: ReservedPort,
    grpc: ReservedPort,
    http: ReservedPort,
}

impl TraceStoreLauncher {
    /// Reserves the ports and writes the web UI if it is needed.
    pub(crate) fn new(
        program: TraceStoreProgram,
        ports: Ports,
        programs: &Path,
        data_folder: &DataFolder,
    ) -> Result<Self, StartError> {
        let reserve = |port: u16| match ports {
            Ports::Free => ReservedPort::reserve_any().map_err(StartError::NoPort),
            Ports::Fixed { offset } => {
                let port = port.checked_add(offset).ok_or(StartError::Offset(offset))?;
                ReservedPort::reserve(port).map_err(StartError::Port)
            }
        };
        let log = data_folder.log_file(NAME);
        let page =
            matches!(&program, TraceStoreProgram::Jaeger(jaeger) if jaeger.built).then(|| data_folder.traces_page());
        if let Some(folder) = &page {
            write_page(folder).map_err(|source| StartError::Page { folder: folder.clone(), source })?;
        }
        let program_file = match &program {
            TraceStoreProgram::Embedded => programs.join(PROGRAM),
            TraceStoreProgram::Jaeger(jaeger) => jaeger.program.clone(),
        };
        Ok(Self {
            program,
            program_file,
            log,
            journal: data_folder.traces().join("journal"),
            page,
            query: reserve(QUERY_PORT)?,
            grpc: reserve(GRPC_PORT)?,
            http: reserve(HTTP_PORT)?,
        })
    }

    /// Returns the address of the API and the web UI.
    pub(crate) fn address(&self) -> SocketAddr {
        self.query.address()
    }

    /// Returns the path that answers 200 if the store is ready.
    pub(crate) fn readiness_path(&self) -> &'static str {
        match self.program {
            TraceStoreProgram::Embedded => READINESS_PATH,
            TraceStoreProgram::Jaeger(_) => JAEGER_READINESS_PATH,
        }
    }

    /// Returns the value for `OTEL_EXPORTER_OTLP_TRACES_ENDPOINT`.
    pub(crate) fn endpoint(&self) -> String {
        format!("http://{}", self.grpc.address())
    }

    /// Returns the reserved ports. Keep them as long as the store may be restarted.
    pub(crate) fn into_ports(self) -> Vec<ReservedPort> {
        vec![self.query, self.grpc, self.http]
    }

    /// `variables` are those of the services. The built-in store gets its own, and the allowed origins.
    pub(crate) fn spec(&self, variables: &BTreeMap<String, String>) -> ProcessSpec {
        match &self.program {
            TraceStoreProgram::Embedded => {
                let flags = [("--query", &self.query), ("--otlp-grpc", &self.grpc), ("--otlp-http", &self.http)];
                let flags = flags.map(|(flag, port)| [flag.to_owned(), port.address().to_string()]);
                let origins = variables.get("PLUMBLINE_ALLOWED_ORIGINS").cloned().unwrap_or_default();
                let defaults = [("FILE", self.journal.display().to_string()), ("ALLOWED_ORIGINS", origins)];
                let mut env = BTreeMap::from(defaults.map(|(name, value)| (format!("{VARIABLE_PREFIX}{name}"), value)));
                env.extend(variables.clone().into_iter().filter(|(name, _)| name.starts_with(VARIABLE_PREFIX)));
                ProcessSpec {
                    args: flags.into_iter().flatten().collect(),
                    env: env.into_iter().collect(),
                    ..ProcessSpec::new(NAME, &self.program_file, &self.log)
                }
            }
            TraceStoreProgram::Jaeger(_) => {
                let ports = [("JAEGER_QUERY", &self.query), ("JAEGER_GRPC", &self.grpc), ("JAEGER_HTTP", &self.http)];
                let ports = ports.map(|(name, port)| (name.to_owned(), port.address().to_string()));
                let env = jaeger_variables(self.page.as_ref()).into_iter().chain(ports).collect();
                let args = vec!["--config=env:JAEGER_CONFIG".to_owned()];
                ProcessSpec { args, env, ..ProcessSpec::new(NAME, &self.program_file, &self.log) }
            }
        }
    }
}

/// Writes the web UI in Jaeger's layout: an `index.html`, which is returned for every path, and `static/`.
fn write_page(folder: &Path) -> io::Result<()> {
    fs::create_dir_all(folder.join("static"))?;
    let note = format!("<p>stored in Jaeger {JAEGER_VERSION}</p>");
    fs::write(folder.join("index.html"), PAGE.replace(STATE_ELEMENT, &note))?;
    PAGE_FILES.into_iter().try_for_each(|(name, text)| fs::write(folder.join("static").join(name), text))
}

/// Returns the environment variables apart from the addresses: the configuration, and the folder of the web UI if it is
/// needed.
fn jaeger_variables(page: Option<&PathBuf>) -> Vec<(String, String)> {
    let page = page.map(|folder| folder.display().to_string()).unwrap_or_default();
    let variables = [
        ("JAEGER_CONFIG", JAEGER_CONFIG.to_owned()),
        ("JAEGER_PAGE", page),
        ("GOMEMLIMIT", JAEGER_MEMORY_LIMIT.to_owned()),
    ];
    variables.map(|(name, value)| (name.to_owned(), value)).into()
}

/// Returns a description of the program for the user.
fn describe_jaeger(jaeger: &JaegerProgram) -> String {
    let page = if jaeger.built { ", with Plumbline's trace UI" } else { "" };
    format!("{}{page}", jaeger.program.display())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn web_ui_is_complete_and_mentions_jaeger() {
        let folder = tempfile::tempdir().unwrap();
        write_page(folder.path()).unwrap();
        let page = fs::read_to_string(folder.path().join("index.html")).unwrap();
        assert!(page.contains("stored in Jaeger") && !page.contains("id=\"state\""));
        let files: Vec<_> = page.split('"').filter_map(|part| part.strip_prefix("/static/")).collect();
        assert!(files.len() >= 2);
        for file in files {
            assert!(folder.path().join("static").join(file).is_file(), "{file}");
        }
    }
}
