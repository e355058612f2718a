//! The current leader, transfers of the leadership, and lease operations. Only the leader tracks the expiry of leases,
//! so other members forward these requests to it.

use std::time::{Duration, Instant};

use consensus::node::{PeerProgress, Status};

use super::{Engine, Input, MoveLeaderError, ReadError, Shared};
use crate::peers::{PeerRefusal, PeerRequest, PeerResponse};

/// Delay before a request to the leader is retried.
pub(super) const LEADER_RETRY_DELAY: Duration = Duration::from_millis(50);
/// A second in nanoseconds.
const SECOND: u64 = 1_000_000_000;

/// Current leader, and when it changed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Leadership {
    /// The member's status.
    pub status: Status,
    /// When this member learned of the latest leader, which may have been lost since.
    pub leader_since: Option<Instant>,
    /// Since when there has been no leader. `None` while there is one.
    pub leaderless_since: Option<Instant>,
    /// Number of leaders this member has seen.
    pub changes: u64,
}

impl Leadership {
    pub(super) fn new(status: Status) -> Self {
        Self { status, leaderless_since: Some(Instant::now()), ..Self::default() }
    }

    /// Updates the status. Returns true if the leader, the term or the role changed.
    pub(super) fn update(&mut self, status: Status) -> bool {
        let role = |status: &Status| {
            let Status { term, leader, is_leader, is_voter, removed, .. } = *status;
            (term, leader, is_leader, is_voter, removed)
        };
        let before = std::mem::replace(&mut self.status, status);
        if role(&before) == role(&status) {
            return false;
        }
        if status.leader == 0 {
            self.leaderless_since = self.leaderless_since.or_else(|| Some(Instant::now()));
        } else if status.leader != before.leader {
            self.leader_since = Some(Instant::now());
            self.leaderless_since = None;
            self.changes += 1;
        }
        true
    }
}

impl Shared {
    /// Returns the most up-to-date voter that is connected now. Raft considers a member active for up to an election
    /// timeout after it has gone.
    pub(super) fn successor(&self, progress: &[PeerProgress]) -> Option<u64> {
        let is_voter = |id| self.store().members().get(id).is_some_and(|member| !member.is_learner);
        let candidates =
            progress.iter().filter(|peer| is_voter(peer.id) && self.peers.connected_since(peer.id).is_some());
        candidates.max_by_key(|peer| (peer.active, peer.matched)).map(|peer| peer.id)
    }
}

impl Engine {
    /// Waits until there is a leader and returns its ID.
    pub(super) async fn wait_for_leader(&self, deadline: Instant) -> Result<u64, ReadError> {
        let mut leadership = self.leadership();
        let elected = leadership.wait_for(|leadership| leadership.status.leader != 0);
        tokio::select! {
            elected = tokio::time::timeout_at(deadline.into(), elected) => match elected {
                Ok(Ok(leadership)) => Ok(leadership.status.leader),
                Ok(Err(_)) => Err(ReadError::Stopped),
                Err(_) => Err(ReadError::NoLeader),
            },
            () = self.stopping() => Err(ReadError::Stopped),
        }
    }

    /// Transfers the leadership to another voter and waits until it leads. Must be called on the leader.
    ///
    /// # Errors
    /// Returns an error if the transfer is invalid or times out. See [`MoveLeaderError`].
    pub async fn move_leader(&self, target: u64) -> Result<(), MoveLeaderError> {
        let own = self.identity().member_id;
        if self.status().leader != own {
            return Err(MoveLeaderError::NotLeader);
        }
        if self.store().members().get(target).is_none_or(|member| member.is_learner) {
            return Err(MoveLeaderError::BadTransferee);
        }
        self.transfer(target, self.limits().request_timeout).await
    }

    async fn transfer(&self, target: u64, transfer_timeout: Duration) -> Result<(), MoveLeaderError> {
        tracing::info!(to = %format_args!("{target:x}"), "leadership transfer starting");
        self.inputs().send(Input::Transfer(target)).map_err(|_| MoveLeaderError::Stopped)?;
        let mut leadership = self.leadership();
        let elected = leadership.wait_for(|leadership| leadership.status.leader == target);
        match tokio::time::timeout(transfer_timeout, elected).await {
            Ok(Ok(_)) => {
                tracing::info!(to = %format_args!("{target:x}"), "leadership transfer finished");
                Ok(())
            }
            Ok(Err(_)) => Err(MoveLeaderError::Stopped),
            Err(_) => Err(MoveLeaderError::Timeout),
        }
    }

    /// Transfers the leadership to the most up-to-date voter before this member stops, to avoid an election.
    ///
    /// # Errors
    /// Returns an error if the transfer takes longer than `transfer_timeout`.
    pub async fn resign(&self, transfer_timeout: Duration) -> Result<(), MoveLeaderError> {
        let progress = self.request(Input::Progress).await.ok_or(MoveLeaderError::Stopped)?;
        let Some(successor) = self.shared.successor(&progress) else {
            tracing::info!("skipped leadership transfer; no other voter is available");
            return Ok(());
        };
        self.transfer(successor, transfer_timeout).await
    }
}

impl Engine {
    /// Renews a lease through the leader. Returns its ttl in seconds, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns an error if no leader answers within the request timeout.
    pub async fn keep_alive(&self, lease: i64) -> Result<Option<i64>, ReadError> {
        self.call_leader(PeerRequest::KeepAlive(lease)).await
    }

    /// Returns the remaining ttl of a lease in whole seconds by the leader's clock, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns an error if no leader answers within the request timeout.
    pub async fn time_to_live(&self, lease: i64) -> Result<Option<i64>, ReadError> {
        self.call_leader(PeerRequest::TimeToLive(lease)).await
    }

    async fn call_leader(&self, request: PeerRequest) -> Result<Option<i64>, ReadError> {
        let deadline = Instant::now() + self.limits().request_timeout;
        loop {
            if let Some(response) = self.try_leader(&request, deadline).await? {
                return Ok(response);
            }
            tokio::time::sleep(LEADER_RETRY_DELAY).await;
        }
    }

    /// Sends a request to the leader. Returns `None` if it has to be retried.
    async fn try_leader(&self, request: &PeerRequest, deadline: Instant) -> Result<Option<Option<i64>>, ReadError> {
        let leader = self.wait_for_leader(deadline).await?;
        let result = if leader == self.identity().member_id {
            match request {
                PeerRequest::KeepAlive(lease) => self.keep_alive_local(*lease).await,
                PeerRequest::TimeToLive(lease) => self.time_to_live_local(*lease).await,
                PeerRequest::Promote(_) | PeerRequest::Members(_) => return Err(ReadError::NotLeader),
            }
        } else {
            let response = self.shared.peers.request(leader, request.clone());
            match tokio::time::timeout_at(deadline.into(), response).await {
                Err(_) => return Err(ReadError::Timeout),
                Ok(Some(PeerResponse::Lease(lease))) => Ok(lease.found.then_some(lease.seconds)),
                Ok(Some(PeerResponse::Refused(refusal))) => {
                    let refusal = PeerRefusal::try_from(refusal).unwrap_or(PeerRefusal::NotNow);
                    Err(refusal.to_read().unwrap_or(ReadError::NotLeader))
                }
                // It is no longer the leader, or unreachable.
                Ok(_) => Err(ReadError::NotLeader),
            }
        };
        match result {
            Ok(response) => Ok(Some(response)),
            Err(ReadError::NotLeader) => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Renews a lease on this member.
    ///
    /// # Errors
    /// Returns [`ReadError::NotLeader`] if this member is not the leader or lost the leadership meanwhile.
    pub(crate) async fn keep_alive_local(&self, lease: i64) -> Result<Option<i64>, ReadError> {
        let confirmed = self.request(|caller| Input::KeepAlive(lease, Instant::now(), caller)).await;
        let confirmed = confirmed.unwrap_or(Err(ReadError::Stopped))?;
        if confirmed.led { Ok(confirmed.time_to_live) } else { Err(ReadError::NotLeader) }
    }

    /// Returns the remaining ttl of a lease by this member's clock.
    ///
    /// # Errors
    /// Returns [`ReadError::NotLeader`] if this member is not the leader.
    pub(crate) async fn time_to_live_local(&self, lease: i64) -> Result<Option<i64>, ReadError> {
        // Confirms the leadership: a replaced leader would return outdated values.
        self.read_index().await?;
        let remaining = self.request(|caller| Input::LeaseRemaining(lease, caller)).await.ok_or(ReadError::Stopped)?;
        match remaining {
            Some(nanos) => Ok(Some(i64::try_from(nanos / SECOND).unwrap_or(i64::MAX))),
            None if self.status().is_leader => Ok(None),
            None => Err(ReadError::NotLeader),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_leader_changes_and_leaderless_time() {
        let mut leadership = Leadership::new(Status::default());
        assert!(leadership.leaderless_since.is_some());
        let with_leader = Status { term: 2, leader: 7, ..Status::default() };
        assert!(leadership.update(with_leader));
        assert!(leadership.leaderless_since.is_none() && leadership.leader_since.is_some());
        assert!(!leadership.update(Status { applied: 9, ..with_leader }), "only the applied index changed");
        assert!(leadership.update(Status { leader: 0, ..with_leader }));
        assert!(leadership.leaderless_since.is_some() && leadership.leader_since.is_some());
        assert!(leadership.update(with_leader));
        assert_eq!(leadership.changes, 2);
    }
}
