//! Membership changes. They are checked when they are applied, against the state that all members have then.

use prost::Message as _;
use raft::{
    StateRole,
    eraftpb::{ConfChangeSingle, ConfChangeType, ConfChangeV2},
};

use super::{Node, ProposalResult, read, write};
use crate::{
    api::{
        etcdserverpb::Member,
        logpb::{MemberChange, member_change::Kind},
    },
    store::Store,
};

/// Reason why a membership change was rejected. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// There is a member with this ID.
    #[error("member ID already exist")]
    IdExists,
    /// Another member has one of these peer URLs.
    #[error("Peer URLs already exists")]
    PeerUrlExists,
    /// There is no member with this ID.
    #[error("member not found")]
    NotFound,
    /// The member was removed. Its ID can't be used again.
    #[error("the member has been permanently removed from the cluster")]
    Removed,
    /// Only a learner can be promoted.
    #[error("can only promote a learner member")]
    NotLearner,
    /// The cluster has the maximum number of learners.
    #[error("too many learner members in cluster")]
    TooManyLearners,
    /// Another membership change is in progress. Try again when it has been applied.
    #[error("another membership change is in progress")]
    InProgress,
}

impl Node {
    pub(super) fn submit_changes(&mut self) {
        while self.raw.raft.leader_id != 0 {
            let Some(change) = self.changes.pop_front() else { return };
            let context = change.encode_to_vec();
            if let Err(error) = self.raw.propose_conf_change(context, to_raft(&change)) {
                tracing::debug!(%error, "raft rejected a membership change");
                self.report_change(change.number, Err(MembershipError::InProgress));
            }
        }
    }

    pub(super) fn apply_change(&mut self, change: ConfChangeV2) {
        let member_change =
            MemberChange::decode(change.context.as_slice()).ok().filter(|change| change.member.is_some());
        let Some(member_change) = member_change else {
            // raft itself proposes to leave a joint configuration.
            self.apply_conf_change(&change);
            return;
        };
        let error = check_change(&member_change, &read(&self.store));
        let outcome = match error {
            Some(error) => Err(error),
            None => {
                write(&self.store).change_members(&member_change);
                self.apply_conf_change(&change);
                Ok(self.members())
            }
        };
        if member_change.origin == self.config.id && member_change.boot == self.config.boot {
            self.report_change(member_change.number, outcome);
        }
    }

    fn apply_conf_change(&mut self, change: &ConfChangeV2) {
        match self.raw.apply_conf_change(change) {
            Ok(conf_state) => self.conf_state = conf_state,
            Err(error) => tracing::error!(%error, "raft rejected a committed membership change"),
        }
        let own = self.config.id;
        self.removed = read(&self.store).members().is_removed(own);
        self.output.role = true;
        self.step_down_unless_voter();
        self.replace_removed_leader();
    }

    /// Steps down if this member is no longer a voter. raft doesn't track the progress of such a leader, and panics
    /// when its next write is persisted. One of the others takes over; see [`Node::replace_removed_leader`].
    fn step_down_unless_voter(&mut self) {
        let raft = &mut self.raw.raft;
        if raft.state == StateRole::Leader && !raft.prs().conf().voters().contains(self.config.id) {
            let term = raft.term;
            raft.become_follower(term, raft::INVALID_ID);
        }
    }

    fn report_change(&mut self, number: u64, outcome: Result<Vec<Member>, MembershipError>) {
        if let Some(call) = self.batches.changed(number) {
            self.output.answers.push(ProposalResult::Changed(call, outcome));
        }
    }

    fn members(&self) -> Vec<Member> {
        read(&self.store).members().iter().cloned().collect()
    }
}

fn to_raft(change: &MemberChange) -> ConfChangeV2 {
    let id = change.member.as_ref().map_or(0, |member| member.id);
    let kind = match (change.kind(), change.member.as_ref().is_some_and(|member| member.is_learner)) {
        (Kind::AddLearner, _) | (Kind::Update, true) => ConfChangeType::AddLearnerNode,
        // An update repeats what raft knows, since a change without any step would end a joint configuration.
        (Kind::Add | Kind::Promote | Kind::Update, _) => ConfChangeType::AddNode,
        (Kind::Remove, _) => ConfChangeType::RemoveNode,
    };
    let step = ConfChangeSingle { change_type: kind.into(), node_id: id };
    ConfChangeV2 { changes: vec![step], context: change.encode_to_vec(), ..ConfChangeV2::default() }
}

fn check_change(change: &MemberChange, store: &Store) -> Option<MembershipError> {
    let members = store.members();
    let changed = change.member.as_ref()?;
    if members.is_removed(changed.id) {
        return Some(MembershipError::Removed);
    }
    let known = members.get(changed.id);
    let has_same_url = |other: &Member| other.peer_ur_ls.iter().any(|url| changed.peer_ur_ls.contains(url));
    let url_exists = || members.iter().any(|member| member.id != changed.id && has_same_url(member));
    let is_full = || members.iter().filter(|member| member.is_learner).count() as u64 >= change.max_learners.max(1);
    match (change.kind(), known) {
        (Kind::Add | Kind::AddLearner, Some(_)) => Some(MembershipError::IdExists),
        (Kind::Add | Kind::AddLearner, None) if url_exists() => Some(MembershipError::PeerUrlExists),
        (Kind::AddLearner, None) if is_full() => Some(MembershipError::TooManyLearners),
        (Kind::Add | Kind::AddLearner, None) => None,
        (_, None) => Some(MembershipError::NotFound),
        (Kind::Promote, Some(member)) if !member.is_learner => Some(MembershipError::NotLearner),
        (Kind::Update, Some(_)) if url_exists() => Some(MembershipError::PeerUrlExists),
        (Kind::Promote | Kind::Update | Kind::Remove, Some(_)) => None,
    }
}
