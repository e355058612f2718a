//! Injects faults during a consistency check.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    time::Duration,
};

use local::{
    servers::Server,
    shop::{Part, Service},
};
use rand::{SeedableRng, rngs::StdRng, seq::SliceRandom};
use tokio::sync::watch;

use crate::{
    CommandError,
    commands::status,
    control::{self, ControlRequest, ReplicaAction},
    undo::Undo,
};

/// Pause between two faults.
const PAUSE: Duration = Duration::from_millis(1_500);
/// Time until a part has recovered on a busy machine.
const RECOVERY_TIME: Duration = Duration::from_millis(2_500);

/// A fault injected into a part of the shop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum InjectedFault {
    /// SIGKILL, repaired by a restart.
    Kill(Part),
    /// SIGSTOP, repaired by SIGCONT.
    Pause(Part),
    /// Paused replay on the replica, repaired by resuming it.
    PauseReplication,
}

/// Number of injected faults by description.
pub(super) type FaultCounts = BTreeMap<String, u64>;

/// Injects and repairs faults one after the other.
pub(super) struct FaultInjector {
    data_dir: PathBuf,
    faults: Vec<InjectedFault>,
    random: StdRng,
}

impl FaultInjector {
    /// Creates an injector for the parts of the shop in this data folder.
    pub(super) async fn of(data_dir: &Path, seed: u64) -> Result<Self, CommandError> {
        let shop_status = status::shop_status(data_dir).await?;
        let faults = shop_status.parts.iter().flat_map(|status| InjectedFault::of(status.part)).collect();
        Ok(Self { data_dir: data_dir.to_owned(), faults, random: StdRng::seed_from_u64(seed) })
    }

    /// Creates an injector that does nothing.
    pub(super) fn none(data_dir: &Path) -> Self {
        Self { data_dir: data_dir.to_owned(), faults: Vec::new(), random: StdRng::seed_from_u64(0) }
    }

    /// Returns the time it takes to inject every fault once.
    pub(super) fn round_duration(&self) -> Duration {
        self.faults.iter().map(|fault| PAUSE + fault.duration() + RECOVERY_TIME).sum()
    }

    /// Injects and repairs faults in random order until stopped, and returns their counts.
    pub(super) async fn run(mut self, mut stopped: watch::Receiver<bool>) -> Result<FaultCounts, CommandError> {
        let mut counts = FaultCounts::new();
        while !self.faults.is_empty() {
            self.faults.shuffle(&mut self.random);
            for fault in &self.faults {
                if stopped_within(&mut stopped, PAUSE).await {
                    return Ok(counts);
                }
                let (inject, repair) = fault.requests();
                let record = Undo::Fault { description: fault.to_string(), repair }.record(&self.data_dir)?;
                control::send_request(&self.data_dir, &inject, drop).await?;
                *counts.entry(fault.to_string()).or_default() += 1;
                stopped_within(&mut stopped, fault.duration()).await;
                record.undo(&self.data_dir).await?;
            }
        }
        Ok(counts)
    }
}

/// Waits for this time or until stopped. Returns whether it was stopped.
async fn stopped_within(stopped: &mut watch::Receiver<bool>, time: Duration) -> bool {
    // A closed channel also means stopped.
    tokio::time::timeout(time, stopped.wait_for(|stopped| *stopped)).await.is_ok()
}

impl InjectedFault {
    fn of(part: Part) -> Vec<Self> {
        match part {
            Part::Server(Server::Memcached) => vec![Self::Kill(part), Self::Pause(part)],
            Part::Server(Server::Replica) => vec![Self::PauseReplication],
            Part::Service(Service::Inventory, Some(_)) => vec![Self::Kill(part)],
            _ => Vec::new(),
        }
    }

    /// Returns how long the fault lasts: until it is detected and cached data become too old.
    fn duration(self) -> Duration {
        match self {
            Self::Kill(_) => Duration::from_millis(1_000),
            Self::Pause(_) => Duration::from_millis(1_500),
            Self::PauseReplication => Duration::from_millis(3_000),
        }
    }

    fn requests(self) -> (ControlRequest, ControlRequest) {
        match self {
            Self::Kill(part) => (ControlRequest::Kill { part }, ControlRequest::Restart { part }),
            Self::Pause(part) => (ControlRequest::Pause { part }, ControlRequest::Resume { part }),
            Self::PauseReplication => (
                ControlRequest::Replica { action: ReplicaAction::Pause },
                ControlRequest::Replica { action: ReplicaAction::Resume },
            ),
        }
    }
}

impl fmt::Display for InjectedFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Kill(part) => write!(f, "{part} killed"),
            Self::Pause(part) => write!(f, "{part} stopped"),
            Self::PauseReplication => f.write_str("replica held back"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_supported_parts_have_faults() {
        let faults_of = |part: &str| {
            let faults = InjectedFault::of(part.parse().unwrap());
            faults.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        assert_eq!(faults_of("memcached"), "memcached killed, memcached stopped");
        assert_eq!(faults_of("inventory#2"), "inventory#2 killed");
        assert_eq!(faults_of("replica"), "replica held back");
        for part in ["postgres", "kafka", "redis", "order#1", "coordinator#1", "traces"] {
            assert_eq!(faults_of(part), "", "{part}");
        }
    }
}
