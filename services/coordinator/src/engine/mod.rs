//! Runs a [`consensus::node::Node`] with a clock, a disk and peers, and provides a handle to it.
//!
//! One task owns the node. It collects all inputs that have arrived, runs one step of the node, and executes the step's
//! outputs: writes go to the log writer thread, messages to the peers' tasks, and responses to the callers. Entries and
//! reads that arrive while the disk or a quorum is busy therefore share the next write and the next round.

mod clock;
mod compaction;
mod driver;
mod error;
mod leadership;
mod log_writer;
mod membership;
mod pending_calls;
mod snapshots;

use std::{
    path::PathBuf,
    sync::{
        Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard,
        atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use consensus::{
    api::logpb::Command,
    disk::OsDisk,
    log::Log,
    node::{Config, Node, RecoveredState, Status},
    store::{CommandResult, Store},
};
use prost::Message as _;
use tokio::{
    sync::{mpsc, oneshot, watch},
    task::JoinHandle,
};
use tokio_util::sync::CancellationToken;

pub(crate) use self::pending_calls::{Input, InputSender};
use self::{
    clock::TickClock, driver::Driver, log_writer::LogWriter, pending_calls::PendingCalls, snapshots::SnapshotTransfers,
};
pub use self::{
    compaction::{Retention, compact_automatically},
    error::{EngineError, MembershipError, MoveLeaderError, ProposeError, ReadError},
    leadership::Leadership,
    membership::{publish, publish_peer_urls},
};
use crate::{
    metrics::Metrics,
    peers::{PeerSenders, PeerTls, Peers},
};

/// Maximum number of committed entries waiting to be applied before requests are rejected, as in etcd.
const MAX_LAG: u64 = 5_000;
/// Maximum number of pending calls. Without a leader, they wait for the whole request timeout.
const MAX_PENDING: u64 = 100_000;

/// A handle to the running cluster member. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Engine {
    shared: Arc<Shared>,
}

struct Shared {
    inputs: InputSender,
    store: Arc<RwLock<Store>>,
    peers: Arc<Peers>,
    identity: Identity,
    limits: Limits,
    metrics: Arc<Metrics>,
    applied: watch::Receiver<u64>,
    leadership: watch::Receiver<Leadership>,
    stopping: CancellationToken,
    removed: CancellationToken,
    /// Whether the log is waiting for disk space.
    disk_full: AtomicBool,
    /// The revision up to which watchers have been notified.
    watched_revision: AtomicI64,
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared").field("identity", &self.identity).finish_non_exhaustive()
    }
}

/// Configuration and recovered state for an engine.
pub struct EngineConfig {
    /// The member's identity.
    pub identity: Identity,
    /// Limits for requests.
    pub limits: Limits,
    /// Configuration of the Raft node.
    pub config: Config,
    /// Interval of ticks.
    pub tick: Duration,
    /// The recovered state.
    pub recovered: RecoveredState,
    /// The log.
    pub log: Log<OsDisk>,
    /// The data directory.
    pub data: PathBuf,
    /// TLS settings for peers, if enabled.
    pub tls: Option<PeerTls>,
    /// Peer URLs that replace the stored ones, by member name.
    pub pinned_peers: std::collections::HashMap<String, Vec<String>>,
}

/// Cluster ID, member ID and name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID.
    pub cluster_id: u64,
    /// The member ID.
    pub member_id: u64,
    /// The human-readable name.
    pub name: String,
}

/// Limits for requests.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of a command in bytes.
    pub max_request_bytes: usize,
    /// Maximum number of operations in a transaction.
    pub max_txn_ops: usize,
    /// Maximum number of learners.
    pub max_learners: u64,
    /// Size of the store in bytes at which writes are rejected.
    pub quota_bytes: u64,
    /// Time limit for a call.
    pub request_timeout: Duration,
    /// How long a follower waits for its leader before it starts an election.
    pub election_timeout: Duration,
    /// Whether membership changes that endanger the quorum are rejected.
    pub strict_reconfiguration: bool,
}

impl Engine {
    /// Starts the engine in the current Tokio runtime.
    ///
    /// # Errors
    /// Returns an error if Raft rejects the recovered state or the log writer thread can't be created.
    pub fn start(config: EngineConfig) -> Result<RunningEngine, EngineError> {
        let EngineConfig { identity, limits, config, tick, recovered, log, data, tls, pinned_peers } = config;
        let (inputs, received) = mpsc::unbounded_channel();
        let clock = TickClock::new(tick, config.heartbeat_ticks, config.election_ticks);
        let node = Node::start(config, recovered, 0)?;
        let store: Arc<RwLock<_>> = Arc::clone(node.store());
        let metrics = Arc::new(Metrics::default());
        let peers = Arc::new(Peers::new(&identity, inputs.clone(), tls, Arc::clone(&metrics)));
        let (applied, applied_receiver) = watch::channel(node.status().applied);
        let (leadership, leadership_receiver) = watch::channel(Leadership::new(node.status()));
        let snapshots = SnapshotTransfers {
            data,
            cluster_id: identity.cluster_id,
            store: Arc::clone(&store),
            inputs: inputs.clone(),
            peers: Arc::clone(&peers),
            received: Arc::new(AtomicU64::new(0)),
            metrics: Arc::clone(&metrics),
        };
        let log_writer = LogWriter::start(log, inputs.clone(), Arc::clone(&metrics)).map_err(EngineError::Thread)?;
        let shared = Arc::new(Shared {
            inputs,
            store,
            peers,
            identity,
            limits,
            metrics,
            applied: applied_receiver,
            leadership: leadership_receiver,
            stopping: CancellationToken::new(),
            removed: CancellationToken::new(),
            disk_full: AtomicBool::new(false),
            // Without watchers, compacted history can be removed immediately.
            watched_revision: AtomicI64::new(i64::MAX),
        });
        let driver = Driver {
            node,
            shared: Arc::clone(&shared),
            inputs: received,
            peer_senders: PeerSenders::new(pinned_peers),
            log_writer,
            snapshots,
            applied,
            leadership,
            clock,
            calls: PendingCalls::default(),
            proposals: Vec::new(),
        };
        Ok(RunningEngine { engine: Engine { shared }, driver: tokio::spawn(driver.run()) })
    }

    /// Replicates a command and waits until the store has applied or rejected it.
    ///
    /// # Errors
    /// Returns an error if the command is rejected or times out. After a timeout it may still be applied. See
    /// [`ProposeError`].
    pub async fn propose(&self, command: Command) -> Result<CommandResult, ProposeError> {
        self.shared.check_backlog().map_err(|()| ProposeError::TooManyRequests)?;
        if command.encoded_len() > self.shared.limits.max_request_bytes {
            return Err(ProposeError::TooLarge);
        }
        if self.disk_is_full() {
            return Err(ProposeError::NoSpace);
        }
        self.check_quota(&command).await?;
        self.replicate(command).await
    }

    /// Like [`propose`](Self::propose), without checking size, quota and disk space.
    async fn replicate(&self, command: Command) -> Result<CommandResult, ProposeError> {
        let result = self.request(|caller| Input::Propose(command, Instant::now(), caller));
        result.await.unwrap_or(Err(ProposeError::Stopped))
    }

    /// Waits until the local store reflects every write acknowledged before the call.
    ///
    /// # Errors
    /// Returns an error if no quorum confirms the read within the request timeout.
    pub async fn read_index(&self) -> Result<(), ReadError> {
        self.shared.check_backlog().map_err(|()| ReadError::TooManyRequests)?;
        self.request(|caller| Input::Read(Instant::now(), caller)).await.unwrap_or(Err(ReadError::Stopped))
    }

    /// Locks the local store for reading. Must not be held across an await, as it blocks the application of log
    /// entries.
    pub fn store(&self) -> RwLockReadGuard<'_, Store> {
        self.shared.store()
    }

    /// Returns the applied index, which changes after every batch of applied entries.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.shared.applied.clone()
    }

    /// Records that watchers have been notified of everything up to `revision`. Compacted history is only removed from
    /// memory afterwards, so that a compaction can't overtake a watcher.
    pub fn set_watched_revision(&self, revision: i64) {
        self.shared.watched_revision.store(revision, Ordering::Release);
    }

    /// Returns the member's status.
    #[must_use]
    pub fn status(&self) -> Status {
        self.shared.leadership.borrow().status
    }

    /// Returns the leadership, which changes with the leader, the term or this member's role.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.clone()
    }

    /// Returns the member's identity.
    #[must_use]
    pub fn identity(&self) -> &Identity {
        &self.shared.identity
    }

    /// Returns whether this member is waiting for disk space. It applies no entries meanwhile.
    #[must_use]
    pub fn disk_is_full(&self) -> bool {
        self.shared.disk_full.load(Ordering::Relaxed)
    }

    /// Returns the limits for requests.
    #[must_use]
    pub fn limits(&self) -> &Limits {
        &self.shared.limits
    }

    /// Returns the member's metrics.
    #[must_use]
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Waits until this member starts to stop. Streams end then.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + 'static {
        self.shared.stopping.clone().cancelled_owned()
    }

    /// Waits until this member learns that it was removed from the cluster.
    pub fn removed(&self) -> impl Future<Output = ()> + Send + 'static {
        self.shared.removed.clone().cancelled_owned()
    }

    /// Ends all streams. Other requests are still answered until [`RunningEngine::stop`].
    pub fn begin_stop(&self) {
        self.shared.stopping.cancel();
    }

    /// Sends a request to the driver. Returns `None` if the driver has ended.
    async fn request<T>(&self, input: impl FnOnce(oneshot::Sender<T>) -> Input) -> Option<T> {
        let (caller, response) = oneshot::channel();
        self.shared.inputs.send(input(caller)).ok()?;
        response.await.ok()
    }

    pub(crate) fn inputs(&self) -> &InputSender {
        &self.shared.inputs
    }
}

/// A running engine.
#[derive(Debug)]
pub struct RunningEngine {
    engine: Engine,
    driver: JoinHandle<Result<(), EngineError>>,
}

impl RunningEngine {
    /// Returns a handle to the engine.
    #[must_use]
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Waits until the engine ends.
    ///
    /// # Errors
    /// Returns an error if the engine failed.
    pub async fn ended(&mut self) -> Result<(), EngineError> {
        (&mut self.driver).await.unwrap_or_else(|panic| std::panic::resume_unwind(panic.into_panic()))
    }

    /// Stops the engine after everything submitted to the log has been written.
    ///
    /// # Errors
    /// Returns an error if the engine failed.
    pub async fn stop(mut self) -> Result<(), EngineError> {
        // If the engine has already ended, `ended` returns its result.
        self.engine.shared.inputs.send(Input::Stop).ok();
        self.ended().await
    }
}

impl Shared {
    fn store(&self) -> RwLockReadGuard<'_, Store> {
        // A panicked reader can't have changed the store.
        self.store.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn may_purge(&self) -> bool {
        let store = self.store();
        store.needs_purge() && store.compact_revision() <= self.watched_revision.load(Ordering::Acquire)
    }

    fn store_mut(&self) -> RwLockWriteGuard<'_, Store> {
        self.store.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn check_backlog(&self) -> Result<(), ()> {
        let status = self.leadership.borrow().status;
        let lags = status.committed > status.applied + MAX_LAG;
        if lags || self.metrics.pending.get() >= MAX_PENDING { Err(()) } else { Ok(()) }
    }

    /// Returns how many voters, including this member, have been connected since before `since`, and the number of
    /// voters.
    fn connected_voters(&self, since: Instant) -> (usize, usize) {
        let store = self.store();
        let voters = store.members().iter().filter(|member| !member.is_learner);
        let connected = voters.clone().filter(|member| self.is_connected(member.id, since)).count();
        (connected, voters.count())
    }

    fn is_connected(&self, member: u64, since: Instant) -> bool {
        member == self.identity.member_id || self.peers.connected_since(member).is_some_and(|from| from < since)
    }

    fn connected_quorum(&self, since: Instant) -> bool {
        let (connected, voters) = self.connected_voters(since);
        connected > voters / 2
    }
}
