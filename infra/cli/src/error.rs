//! Errors of all commands.

use std::{io, path::PathBuf};

use crate::{
    commands::order::HttpError,
    control::ControlError,
    detached::DetachError,
    shop_options::{CoordinatorsError, ShopOptionsError},
    supervisor::SupervisorError,
};

/// An error that ends a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CommandError {
    #[error(transparent)]
    Control(#[from] ControlError),
    #[error(transparent)]
    Supervisor(#[from] SupervisorError),
    #[error(transparent)]
    Detach(#[from] DetachError),
    #[error(transparent)]
    Servers(#[from] local::servers::StartError),
    #[error(transparent)]
    Coordinators(#[from] local::coordinators::StartError),
    #[error(transparent)]
    Traces(#[from] local::trace_store::StartError),
    #[error(transparent)]
    Http(#[from] HttpError),
    #[error(transparent)]
    ShopOptions(#[from] ShopOptionsError),
    #[error(transparent)]
    NoCoordinators(#[from] CoordinatorsError),
    #[error(transparent)]
    Coordination(#[from] coordination::CallError),
    #[error(transparent)]
    Setting(#[from] coordination::settings::SetError),
    #[error(transparent)]
    Import(#[from] driver::retail::ImportError),
    #[error(transparent)]
    Seed(#[from] driver::seed::SeedError),
    #[error(transparent)]
    Replay(#[from] driver::replay::ReplayError),
    #[error(transparent)]
    StartGate(#[from] driver::StartGateError),
    #[error(transparent)]
    Load(#[from] driver::synthetic::LoadError),
    #[error(transparent)]
    FlashSale(#[from] driver::flash_sale::FlashSaleError),
    #[error(transparent)]
    FlashSaleOptions(#[from] crate::commands::load::flash_sale::FlashSaleOptionsError),
    #[error(transparent)]
    Consistency(#[from] crate::commands::consistency::ConsistencyError),
    #[error(transparent)]
    Browse(#[from] driver::browse::BrowseError),
    #[error(transparent)]
    Stampede(#[from] driver::stampede::StampedeError),
    #[error(transparent)]
    CacheSettingMissing(#[from] crate::temporary_settings::CacheSettingMissing),
    #[error(
        "no quorum: {up} of {count} coordinators up. Settings can't be read or changed, and services keep their \
         current ones. `./plumbline cluster` shows the coordinators"
    )]
    NoQuorum { up: usize, count: usize },
    #[error("another experiment is changing the {0}; wait until it has finished")]
    OtherExperiment(String),
    #[error("can't change {}: {source}", .path.display())]
    File { path: PathBuf, source: io::Error },
    #[error("nothing was removed; pass --yes to remove all data without being asked")]
    ResetNotConfirmed,
    #[error(
        "this load needs {needed} open files, but only {limit} are allowed; raise `ulimit -n` or use fewer connections"
    )]
    OpenFiles { needed: u64, limit: u64 },
    #[error("interrupted before there were results")]
    Interrupted,
    #[error(transparent)]
    Locks(#[from] crate::commands::locks::LocksError),
    #[error(transparent)]
    Audit(#[from] audit::AuditError),
    #[error(transparent)]
    AcknowledgementLog(#[from] driver::acknowledgement_log::AcknowledgementLogError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Json(#[from] serde_json::Error),
    /// The response belongs to another request.
    #[error("unexpected response from another version of plumbline: {0}")]
    Unexpected(String),
    /// The supervisor has stopped all parts, but is still running.
    #[error("the supervisor (PID {pid}) did not exit; see {}", .log.display())]
    StillRunning { pid: u32, log: PathBuf },
    /// The shop has never been started.
    #[error("no logs found in {}. Start a shop with `./plumbline up`", .0.display())]
    NoLogs(PathBuf),
    #[error("no log for {requested}; available: {names}")]
    NoSuchLog { requested: String, names: String },
    /// `test` was called on this program instead of the script.
    #[error("run tests with ./plumbline test from the repository root")]
    TestsNeedTheScript,
}

impl CommandError {
    /// Returns whether the reader of the output has closed the pipe.
    pub(crate) fn is_broken_pipe(&self) -> bool {
        matches!(self, Self::Io(error) if error.kind() == io::ErrorKind::BrokenPipe)
    }
}
