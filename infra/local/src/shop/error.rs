//! Errors from starting a shop or controlling its parts.

use std::{io, path::PathBuf, time::Duration};

use super::part::Part;
use crate::{
    coordinators,
    ports::PortInUse,
    process::{ReaperError, SpawnError},
    programs::ProgramsError,
    secrets::SecretFileError,
    servers::{self, DatabaseError, ServerError},
    trace_store,
};

/// An instance of a service, or a coordinator, did not become ready.
#[derive(Debug, thiserror::Error)]
pub enum NotReady {
    /// The process could not be started.
    #[error(transparent)]
    Spawn(#[from] SpawnError),
    /// The process exited.
    #[error("{part} exited before it was ready ({exit}). Last lines of {}:\n{last}", .log.display())]
    Ended {
        /// The instance.
        part: Part,
        /// The exit status.
        exit: String,
        /// The log file.
        log: PathBuf,
        /// The last lines of the log.
        last: String,
    },
    /// The instance was not ready in time.
    #[error("{part} not ready after {timeout:?}: {reason}. See {}", .log.display())]
    TooLate {
        /// The instance.
        part: Part,
        /// The timeout.
        timeout: Duration,
        /// The last reason reported by the instance.
        reason: String,
        /// The log file.
        log: PathBuf,
    },
}

/// The shop could not be started. No part of it is left running.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A server did not start.
    #[error(transparent)]
    Servers(#[from] servers::StartError),
    /// A coordinator's program, folder or port can't be used.
    #[error(transparent)]
    Coordinators(Box<coordinators::StartError>),
    /// The trace store's program or port can't be used.
    #[error(transparent)]
    Traces(#[from] trace_store::StartError),
    /// A service's database could not be created.
    #[error(transparent)]
    Database(#[from] DatabaseError),
    /// A service's port is in use.
    #[error("{part} can't start: {port_in_use}. Use --port-offset N to shift all ports")]
    Port {
        /// The instance.
        part: Part,
        /// The port and its owner.
        port_in_use: PortInUse,
    },
    /// No port is free.
    #[error("no port is free: {0}")]
    NoPort(#[source] io::Error),
    /// A service's port would be higher than 65535.
    #[error("port offset {offset} is too large for {part}")]
    Offset {
        /// The instance.
        part: Part,
        /// The offset.
        offset: u16,
    },
    /// The reaper could not be started.
    #[error(transparent)]
    Reaper(#[from] ReaperError),
    /// The services, the coordinator or the trace store can't be started.
    #[error(transparent)]
    Programs(#[from] ProgramsError),
    /// The operator token or the session key can't be read or created.
    #[error(transparent)]
    SecretFile(#[from] SecretFileError),
    /// An instance did not become ready.
    #[error(transparent)]
    NotReady(#[from] NotReady),
}

impl From<coordinators::StartError> for StartError {
    /// Boxed, because it is much larger than the other errors.
    fn from(error: coordinators::StartError) -> Self {
        Self::Coordinators(Box::new(error))
    }
}

/// A part can't be killed, restarted, paused or resumed.
#[derive(Debug, thiserror::Error)]
pub enum PartError {
    /// There is no such instance.
    #[error("no instance {part}; {count} {} running", if *.count == 1 { "is" } else { "are" })]
    NoInstance {
        /// The requested part.
        part: Part,
        /// Number of instances.
        count: usize,
    },
    /// A coordinator was started, but there is no majority.
    #[error(
        "{part} started, but there is no majority: {running} of {count} coordinators are running. Start all with \
         `./plumbline restart coordinator`."
    )]
    NoMajority {
        /// The coordinator.
        part: Part,
        /// Number of coordinators with a process.
        running: usize,
        /// Number of all coordinators.
        count: usize,
    },
    /// A server can't be controlled.
    #[error(transparent)]
    Server(#[from] ServerError),
    /// An instance was started, but did not become ready.
    #[error(transparent)]
    NotReady(#[from] NotReady),
}
