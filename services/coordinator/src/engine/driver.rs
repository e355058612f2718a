//! The task that owns the node. In a loop, it collects inputs, runs one step of the node, and executes the outputs.

use std::{
    sync::{Arc, atomic::Ordering},
    task::Poll,
    time::{Duration, Instant},
};

use consensus::raft_messages::{Message, MessageType};
use consensus::{
    api::logpb::Command,
    node::{CallId, ConfirmedRead, Node, Output, ProposalResult},
    store::CommandResult,
};
use tokio::sync::{mpsc, watch};

use super::{
    EngineError, Input, Leadership, Shared,
    clock::TickClock,
    log_writer::{LogJob, LogWriter},
    pending_calls::{CallError, PendingCalls, ResponseSender},
    snapshots::SnapshotTransfers,
};
use crate::peers::PeerSenders;

/// Maximum number of inputs per step.
const MAX_INPUTS_PER_STEP: usize = 4_096;
/// With more pending calls than this, the driver yields to other tasks first, to batch more inputs into one step.
const BATCHING_THRESHOLD: usize = 16;
/// Number of records checked per step while compacted history is removed.
const PURGE_BATCH_SIZE: usize = 256;
/// Delay between these steps, since watchers and readers need the store too.
const PURGE_INTERVAL: Duration = Duration::from_millis(1);

/// The node and the components it controls.
pub(super) struct Driver {
    pub(super) node: Node,
    pub(super) shared: Arc<Shared>,
    pub(super) inputs: mpsc::UnboundedReceiver<Input>,
    pub(super) peer_senders: PeerSenders,
    pub(super) log_writer: LogWriter,
    pub(super) snapshots: SnapshotTransfers,
    pub(super) applied: watch::Sender<u64>,
    pub(super) leadership: watch::Sender<Leadership>,
    pub(super) clock: TickClock,
    pub(super) calls: PendingCalls,
    pub(super) proposals: Vec<(CallId, Command)>,
}

/// Yields until all tasks that are ready on this thread have run.
async fn yield_to_ready_tasks() {
    let mut waited = false;
    std::future::poll_fn(|task| {
        if std::mem::replace(&mut waited, true) {
            return Poll::Ready(());
        }
        // A task that wakes itself goes to the end of the run queue.
        task.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}

enum Next {
    Continue,
    Stop,
}

impl Driver {
    /// Runs until the engine is stopped or the disk fails.
    pub(super) async fn run(mut self) -> Result<(), EngineError> {
        let outcome = self.drive().await;
        self.shared.stopping.cancel();
        self.calls.drain().for_each(|caller| caller.fail(CallError::Stopped));
        self.inputs.close();
        while let Ok(input) = self.inputs.try_recv() {
            self.reject(input);
        }
        let log_writer = self.log_writer;
        if tokio::task::spawn_blocking(move || log_writer.close()).await.is_err() {
            tracing::warn!("failed to stop the log writer thread");
        }
        outcome
    }

    async fn drive(&mut self) -> Result<(), EngineError> {
        let mut ticks = self.clock.ticks();
        let mut batch = Vec::with_capacity(MAX_INPUTS_PER_STEP.min(256));
        self.update_members();
        self.elect_if_only_voter();
        self.step();
        let mut purge = tokio::time::Instant::now();
        loop {
            let may_purge = self.shared.may_purge();
            tokio::select! {
                biased;
                _ = ticks.tick() => self.tick(),
                () = tokio::time::sleep_until(purge), if may_purge => {
                    self.shared.store_mut().purge(PURGE_BATCH_SIZE);
                    purge = tokio::time::Instant::now() + PURGE_INTERVAL;
                }
                count = self.inputs.recv_many(&mut batch, MAX_INPUTS_PER_STEP) => {
                    if count == 0 {
                        return Ok(());
                    }
                }
            }
            if self.calls.len() > BATCHING_THRESHOLD {
                yield_to_ready_tasks().await;
                while batch.len() < MAX_INPUTS_PER_STEP
                    && let Ok(input) = self.inputs.try_recv()
                {
                    batch.push(input);
                }
            }
            self.node.set_time(self.clock.now());
            for input in batch.drain(..) {
                if let Next::Stop = self.process(input)? {
                    return Ok(());
                }
            }
            self.step();
        }
    }

    /// Passes an input to the node. It takes effect with the next step.
    fn process(&mut self, input: Input) -> Result<Next, EngineError> {
        match input {
            Input::Propose(command, started_at, caller) => {
                let call = self.calls.insert(ResponseSender::Propose(caller), started_at);
                self.proposals.push((call, command));
            }
            Input::Read(started_at, caller) => {
                let call = self.calls.insert(ResponseSender::Read(caller), started_at);
                self.node.read(call);
            }
            Input::KeepAlive(lease, started_at, caller) => {
                let call = self.calls.insert(ResponseSender::KeepAlive(caller), started_at);
                self.node.keep_alive(call, lease);
            }
            Input::LeaseRemaining(lease, caller) => drop(caller.send(self.node.lease_remaining(lease))),
            Input::Change(change, started_at, caller) => {
                let call = self.calls.insert(ResponseSender::Change(caller), started_at);
                self.node.change_members(call, change);
            }
            Input::Progress(caller) => drop(caller.send(self.node.progress())),
            Input::Transfer(to) => self.node.transfer_leadership(to),
            Input::Messages(messages) => {
                for message in messages {
                    if self.can_accept(&message) {
                        self.node.receive(message);
                    }
                }
            }
            Input::Snapshot(message, store) => {
                self.snapshots.record_received();
                self.node.receive_snapshot(message, *store);
            }
            Input::Connected(id) => {
                tracing::debug!(peer = %format_args!("{id:x}"), "peer connected");
                self.shorten_election_timeout();
            }
            Input::Unreachable(id) => self.node.unreachable(id),
            Input::SnapshotSent(id, delivered) => self.node.snapshot_sent(id, delivered),
            Input::Persisted(number) => self.node.persisted(number),
            Input::SnapshotWritten(metadata) => self.log_writer.submit(LogJob::RecordSnapshot(metadata)),
            Input::SnapshotSaved(metadata) => {
                self.log_writer.submit(LogJob::Release(metadata.index));
                self.node.snapshot_saved(metadata);
            }
            Input::SnapshotFailed => self.node.snapshot_failed(),
            Input::Removed => self.shared.removed.cancel(),
            Input::DiskFull(is_full) => self.disk_full(is_full),
            Input::DiskFailed(error) => return Err(EngineError::Disk(error)),
            Input::Stop => return Ok(Next::Stop),
        }
        Ok(Next::Continue)
    }

    fn tick(&mut self) {
        for _ in 0..self.clock.due_ticks() {
            self.node.tick(self.clock.now());
        }
        if self.clock.is_heartbeat_due() {
            self.fail_overdue_calls();
        }
    }

    fn fail_overdue_calls(&mut self) {
        let oldest = Instant::now().checked_sub(self.shared.limits.request_timeout);
        for (call, started_at) in self.calls.overdue(oldest) {
            self.node.cancel(call);
            self.proposals.retain(|(pending, _)| *pending != call);
            let error = self.timeout_error(started_at);
            if let Some(caller) = self.calls.take(call) {
                match caller {
                    ResponseSender::Propose(_) | ResponseSender::Change(_) => self.shared.metrics.failed.count(),
                    ResponseSender::Read(_) | ResponseSender::KeepAlive(_) => self.shared.metrics.slow_reads.count(),
                }
                caller.fail(error);
            }
        }
    }

    /// Returns the reason for a timed-out proposal, as etcd reports it.
    fn timeout_error(&self, started_at: Instant) -> CallError {
        let leadership = *self.leadership.borrow();
        let lost = leadership.leader_since.and_then(|elected| elected.checked_sub(self.clock.two_election_timeouts()));
        if let (Some(lost), Some(elected)) = (lost, leadership.leader_since)
            && started_at > lost
            && started_at < elected
        {
            return CallError::LeaderLost;
        }
        match leadership.status.leader {
            0 => CallError::Timeout,
            leader if leader == self.shared.identity.member_id => {
                if self.shared.connected_quorum(started_at) {
                    CallError::Timeout
                } else {
                    CallError::ConnectionLost
                }
            }
            leader if self.shared.is_connected(leader, started_at) => CallError::Timeout,
            _ => CallError::ConnectionLost,
        }
    }

    fn step(&mut self) {
        if !self.proposals.is_empty() {
            self.node.propose(self.proposals.drain(..));
        }
        let started_at = Instant::now();
        let output = self.node.advance();
        if output.applied {
            self.shared.metrics.apply.observe(started_at.elapsed());
        }
        self.execute(output);
    }

    fn execute(&mut self, output: Output) {
        let installed = output.write.as_ref().is_some_and(|write| write.snapshot.is_some());
        if let Some(write) = output.write {
            self.log_writer.submit(LogJob::Write(write));
        }
        for message in output.messages {
            self.send(message);
        }
        output.answers.into_iter().for_each(|result| self.respond(result));
        output.confirmed.into_iter().for_each(|confirmed| self.confirm(confirmed));
        if let Some((metadata, snapshot)) = output.save_snapshot {
            self.snapshots.save(metadata, snapshot);
        }
        self.publish(output.applied, output.role);
        if output.role || installed {
            self.update_members();
        }
    }

    fn send(&mut self, message: Message) {
        if message.get_msg_type() == MessageType::MsgSnapshot {
            self.snapshots.send(message);
        } else if let Err(unreachable) = self.peer_senders.send(message) {
            self.node.unreachable(unreachable);
        }
    }

    fn respond(&mut self, result: ProposalResult) {
        match result {
            ProposalResult::Applied(call, outcome) => {
                let started_at = self.calls.started_at(call);
                if let Some(ResponseSender::Propose(caller)) = self.calls.take(call) {
                    if let Some(started_at) = started_at {
                        self.shared.metrics.commit.observe(started_at.elapsed());
                    }
                    let outcome: Result<CommandResult, _> = outcome.map_err(Into::into);
                    // The caller may be gone.
                    caller.send(outcome).ok();
                }
            }
            ProposalResult::Changed(call, outcome) => {
                if let Some(ResponseSender::Change(caller)) = self.calls.take(call) {
                    caller.send(outcome.map_err(Into::into)).ok();
                }
            }
            ProposalResult::Lost(call) => {
                if let Some(caller) = self.calls.take(call) {
                    caller.fail(CallError::Timeout);
                }
            }
        }
    }

    fn confirm(&mut self, confirmed: ConfirmedRead) {
        match self.calls.take(confirmed.call) {
            Some(ResponseSender::Read(caller)) => drop(caller.send(Ok(()))),
            Some(ResponseSender::KeepAlive(caller)) => drop(caller.send(Ok(confirmed))),
            _ => {}
        }
    }

    /// Publishes the node's status to the rest of the member.
    fn publish(&mut self, applied: bool, role: bool) {
        let status = self.node.status();
        let before = self.leadership.borrow().status.leader;
        self.leadership.send_if_modified(|leadership| leadership.update(status) || role);
        let (leader, term) = (format_args!("{:x}", status.leader), status.term);
        match (before, status.leader) {
            (before, after) if before == after => {}
            (_, 0) => tracing::info!(leader = %format_args!("{before:x}"), term, "raft.node: lost leader"),
            _ => tracing::info!(%leader, term, "raft.node: elected leader"),
        }
        self.shared.metrics.pending.set(self.calls.len() as u64);
        if applied {
            self.applied.send_replace(status.applied);
        }
        if status.removed {
            self.shared.removed.cancel();
        }
    }

    /// Connects to the current members and disconnects from all others.
    fn update_members(&mut self) {
        let members: Vec<_> = self.shared.store().members().iter().cloned().collect();
        self.peer_senders.update_members(&self.shared.peers, members);
    }

    /// Returns false for entries that arrive while the disk is full. They would fill the memory, and Raft sends them
    /// again.
    fn can_accept(&self, message: &Message) -> bool {
        let has_entries = message.get_msg_type() == MessageType::MsgAppend && !message.entries.is_empty();
        !(has_entries && self.shared.disk_full.load(Ordering::Relaxed))
    }

    /// Records whether the disk is full. A leader with a full disk hands over to another member if possible.
    fn disk_full(&mut self, is_full: bool) {
        self.shared.disk_full.store(is_full, Ordering::Relaxed);
        if is_full && let Some(successor) = self.shared.successor(&self.node.progress()) {
            self.node.transfer_leadership(successor);
        }
    }

    /// Starts an election immediately if this member is the only voter.
    fn elect_if_only_voter(&mut self) {
        if self.shared.store().members().iter().filter(|member| !member.is_learner).count() == 1 {
            for _ in 0..self.clock.max_election_ticks() {
                if self.node.status().is_voter && !self.node.status().is_leader {
                    self.node.tick(self.clock.now());
                }
            }
        }
    }

    /// Skips most of the first election timeout once a peer is connected, since a starting member may have no leader to
    /// wait for. An existing leader's heartbeat arrives within the remaining time.
    fn shorten_election_timeout(&mut self) {
        let skipped = self.clock.skip_ticks();
        if self.node.status().leader == 0 {
            for _ in 0..skipped {
                self.node.tick(self.clock.now());
            }
        }
    }

    fn reject(&self, input: Input) {
        match input {
            Input::Propose(_, _, caller) => ResponseSender::Propose(caller).fail(CallError::Stopped),
            Input::Read(_, caller) => ResponseSender::Read(caller).fail(CallError::Stopped),
            Input::KeepAlive(_, _, caller) => ResponseSender::KeepAlive(caller).fail(CallError::Stopped),
            Input::Change(_, _, caller) => ResponseSender::Change(caller).fail(CallError::Stopped),
            // No other input has a waiting caller.
            _ => {}
        }
    }
}
