//! Membership changes, and publication of this member's name and client URLs. Changes that endanger the quorum are
//! rejected by the strict rules of etcd 3.6.16.

use std::time::{Duration, Instant};

use consensus::{
    api::{
        etcdserverpb::Member,
        logpb::{Command, MemberAttributes, MemberChange, command::Operation, member_change::Kind},
    },
    node::{self, PeerProgress},
};

use super::{Engine, Identity, Input, MembershipError, leadership::LEADER_RETRY_DELAY};
use crate::peers::{PeerRefusal, PeerRequest, PeerResponse};

/// How long members must have been connected to count as healthy.
const MIN_HEALTHY_DURATION: Duration = Duration::from_secs(5);
/// Percentage of the leader's log that a learner must have before it can be promoted.
const MIN_CAUGHT_UP_PERCENT: u64 = 90;
/// Delay after a failed attempt to publish this member.
const PUBLISH_RETRY_DELAY: Duration = Duration::from_millis(100);

impl Engine {
    /// Adds, promotes, updates or removes a member, and returns all members.
    ///
    /// # Errors
    /// Returns an error if the change is invalid or endangers the quorum. See [`MembershipError`].
    pub async fn change_members(&self, change: MemberChange) -> Result<Vec<Member>, MembershipError> {
        self.shared.check_backlog().map_err(|()| MembershipError::TooManyRequests)?;
        let id = change.member.as_ref().map_or(0, |member| member.id);
        let max_learners = self.limits().max_learners;
        match change.kind() {
            Kind::Promote => return self.promote(id).await,
            Kind::Add => self.check_add(true)?,
            Kind::AddLearner if max_learners == 0 => return Err(node::MembershipError::TooManyLearners.into()),
            Kind::AddLearner => self.check_add(false)?,
            Kind::Remove => self.check_remove(id)?,
            Kind::Update => {}
        }
        self.replicate_change(MemberChange { max_learners, ..change }).await
    }

    async fn replicate_change(&self, change: MemberChange) -> Result<Vec<Member>, MembershipError> {
        let members = self.request(|caller| Input::Change(change, Instant::now(), caller)).await;
        members.unwrap_or(Err(MembershipError::Stopped))
    }

    /// Promotes a learner through the leader, which alone knows the learner's progress.
    async fn promote(&self, id: u64) -> Result<Vec<Member>, MembershipError> {
        let deadline = Instant::now() + self.limits().request_timeout;
        loop {
            let leader = self.wait_for_leader(deadline).await.map_err(|_| MembershipError::Timeout)?;
            if leader == self.identity().member_id {
                if let Some(members) = self.promote_local(id).await? {
                    return Ok(members);
                }
            } else if let Some(members) = self.promote_remote(leader, id, deadline).await? {
                return Ok(members);
            }
            tokio::time::sleep(LEADER_RETRY_DELAY).await;
        }
    }

    /// Promotes a learner if this member is the leader. Returns `None` if it is not.
    pub(crate) async fn promote_local(&self, id: u64) -> Result<Option<Vec<Member>>, MembershipError> {
        let progress = self.request(Input::Progress).await.ok_or(MembershipError::Stopped)?;
        if progress.is_empty() {
            return Ok(None);
        }
        self.check_caught_up(&progress, id)?;
        if self.limits().strict_reconfiguration && !self.keeps_started_quorum(|_| true, 1) {
            return Err(MembershipError::NotEnoughStarted);
        }
        let member = Some(Member { id, ..Member::default() });
        let change = MemberChange { kind: Kind::Promote.into(), member, ..MemberChange::default() };
        self.replicate_change(change).await.map(Some)
    }

    async fn promote_remote(
        &self,
        leader: u64,
        id: u64,
        deadline: Instant,
    ) -> Result<Option<Vec<Member>>, MembershipError> {
        let response = self.shared.peers.request(leader, PeerRequest::Promote(id));
        let response =
            tokio::time::timeout_at(deadline.into(), response).await.map_err(|_| MembershipError::Timeout)?;
        match response {
            Some(PeerResponse::Members(list)) => Ok(Some(list.members)),
            Some(PeerResponse::Refused(refusal)) => {
                let refusal = PeerRefusal::try_from(refusal).unwrap_or(PeerRefusal::NotNow);
                refusal.to_membership().map_or(Ok(None), Err)
            }
            _ => Ok(None),
        }
    }

    fn check_caught_up(&self, progress: &[PeerProgress], id: u64) -> Result<(), MembershipError> {
        let matched = |id| progress.iter().find(|progress| progress.id == id).map(|progress| progress.matched);
        let learner = matched(id).ok_or(node::MembershipError::NotFound)?;
        let leader = matched(self.identity().member_id).unwrap_or_default();
        // Percentages, in a type that can't overflow.
        if u128::from(learner) * 100 < u128::from(leader) * u128::from(MIN_CAUGHT_UP_PERCENT) {
            tracing::warn!(learner, leader, "rejecting promote learner: learner is not ready");
            return Err(MembershipError::LearnerNotReady);
        }
        Ok(())
    }

    fn check_add(&self, voter: bool) -> Result<(), MembershipError> {
        if !self.limits().strict_reconfiguration {
            return Ok(());
        }
        if voter && !self.can_add_voter() {
            tracing::warn!("rejecting member add request; not enough healthy members");
            return Err(MembershipError::NotEnoughStarted);
        }
        let Some(since) = Instant::now().checked_sub(MIN_HEALTHY_DURATION) else { return Ok(()) };
        let (connected, voters) = self.shared.connected_voters(since);
        // The new member counts as not connected.
        if voters != 1 && connected < voters.div_ceil(2) + 1 {
            tracing::warn!(connected, voters, "rejecting member add request; too few members have been connected");
            return Err(MembershipError::Unhealthy);
        }
        Ok(())
    }

    /// Returns whether the started voters are still a quorum with one more voter that has not started.
    fn can_add_voter(&self) -> bool {
        let (started, voters) = self.started_voters(|_| true);
        started == 1 && voters == 1 || started > voters.div_ceil(2)
    }

    fn check_remove(&self, id: u64) -> Result<(), MembershipError> {
        if !self.limits().strict_reconfiguration
            || self.store().members().get(id).is_some_and(|member| member.is_learner)
        {
            return Ok(());
        }
        if !self.keeps_started_quorum(|member| member.id != id, 0) {
            tracing::warn!("rejecting member remove request; not enough healthy members");
            return Err(MembershipError::NotEnoughStarted);
        }
        // Removing a member that is already down does not reduce the healthy members.
        if id != self.identity().member_id && self.shared.peers.connected_since(id).is_none() {
            return Ok(());
        }
        let Some(since) = Instant::now().checked_sub(MIN_HEALTHY_DURATION) else { return Ok(()) };
        let (connected, voters) = self.shared.connected_voters(since);
        if connected.saturating_sub(1) < 1 + voters.saturating_sub(1) / 2 {
            tracing::warn!(connected, voters, "rejecting member remove request; too few members have been connected");
            return Err(MembershipError::Unhealthy);
        }
        Ok(())
    }

    /// Returns whether the started voters are a quorum of the voters for which `count` is true, with `more` additional
    /// started voters.
    fn keeps_started_quorum(&self, count: impl Fn(&Member) -> bool, more: usize) -> bool {
        let (started, voters) = self.started_voters(count);
        started + more > (voters + more) / 2
    }

    /// Returns the number of started voters and of all voters. Started members have published their name.
    fn started_voters(&self, count: impl Fn(&Member) -> bool) -> (usize, usize) {
        let store = self.store();
        let voters = store.members().iter().filter(|member| !member.is_learner && count(member));
        (voters.clone().filter(|member| !member.name.is_empty()).count(), voters.count())
    }
}

/// Makes the member list show these peer URLs for this member, with retries until it does or the member stops.
pub async fn publish_peer_urls(engine: Engine, urls: Vec<String>) {
    let update = async {
        loop {
            if engine.read_index().await.is_ok() {
                let own = engine.store().members().get(engine.identity().member_id).cloned();
                let Some(own) = own.filter(|own| own.peer_ur_ls != urls) else { return };
                let member = Some(Member { peer_ur_ls: urls.clone(), ..own });
                let change = MemberChange { kind: Kind::Update.into(), member, ..MemberChange::default() };
                let Err(error) = engine.change_members(change).await else { return };
                tracing::debug!(%error, "failed to update the peer URLs, retrying");
            }
            tokio::time::sleep(engine.limits().election_timeout).await;
        }
    };
    engine.shared.stopping.run_until_cancelled(update).await;
}

/// Publishes the name and client URLs through the log, with retries. Returns false if the member stops before that
/// succeeds.
pub async fn publish(engine: &Engine, client_urls: Vec<String>) -> bool {
    let Identity { member_id, cluster_id, name } = engine.identity().clone();
    let attributes = MemberAttributes { id: member_id, name, client_urls };
    loop {
        let command = Command { operation: Some(Operation::MemberAttributes(attributes.clone())) };
        // The attributes may also come from this member's own log, so only a leader can confirm that the store is
        // current.
        let confirmed = async {
            engine.wait_until_applied(&attributes).await;
            engine.read_index().await
        };
        let published = tokio::select! {
            published = engine.replicate(command) => published.map(drop),
            Ok(()) = confirmed => Ok(()),
            () = engine.stopping() => return false,
        };
        match published {
            Ok(()) => {
                tracing::info!(
                    "local-member-id" = %format_args!("{member_id:x}"),
                    "cluster-id" = %format_args!("{cluster_id:x}"),
                    "published local member to cluster through raft"
                );
                return true;
            }
            Err(error) => {
                tracing::warn!(%error, "failed to publish local member to cluster through raft");
                tokio::time::sleep(PUBLISH_RETRY_DELAY).await;
            }
        }
    }
}

impl Engine {
    /// Waits until the store changes to these attributes. A joining member may receive its own publication with the
    /// first snapshot, without a response to its proposal. Attributes that were in the store from the start are from an
    /// earlier run and don't count.
    async fn wait_until_applied(&self, attributes: &MemberAttributes) {
        let is_applied = || {
            let store = self.store();
            let member = store.members().get(attributes.id);
            member.is_some_and(|member| member.name == attributes.name && member.client_ur_ls == attributes.client_urls)
        };
        let mut applied = self.applied();
        if !is_applied() {
            while applied.changed().await.is_ok() {
                if is_applied() {
                    return;
                }
            }
        }
        std::future::pending().await
    }
}
