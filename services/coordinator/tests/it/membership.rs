//! Membership changes.

use std::time::{Duration, Instant};

use consensus::api::etcdserverpb::{
    Member as ListedMember, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
};

use tonic::Status;

use crate::member::{Member, Node, READY, TIMEOUT};

const IN_SYNC: &str = "etcdserver: can only promote a learner member which is in sync with leader";
const NON_STRICT: &[&str] = &["--strict-reconfig-check=false"];

async fn add(by: &Node, new: &Node, learner: bool) -> u64 {
    let request = MemberAddRequest { peer_ur_ls: vec![new.peer_url()], is_learner: learner };
    by.members().await.member_add(request).await.unwrap().into_inner().member.unwrap().id
}

fn join(new: &Node, cluster: &[&Node]) -> Member {
    let mut member = new.start(cluster, &["--initial-cluster-state=existing", NON_STRICT[0]]);
    member.wait_for(READY);
    member
}

/// Promotes a learner, with retries until it has caught up.
async fn promote(by: &Node, id: u64) -> Result<Vec<ListedMember>, Status> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        match by.members().await.member_promote(MemberPromoteRequest { id }).await {
            Ok(promoted) => return Ok(promoted.into_inner().members),
            Err(error) if error.message() == IN_SYNC && Instant::now() < deadline => {}
            Err(error) => return Err(error),
        }
    }
}

#[tokio::test]
async fn members_join_and_removed_members_stop() {
    let folder = tempfile::tempdir().unwrap();
    let (one, two) = (Node::new(&folder, "one"), Node::new(&folder, "two"));
    let mut first = one.start(&[&one], NON_STRICT);
    first.wait_for(READY);
    one.put("key", "value").await;
    let id = add(&one, &two, false).await;
    let mut second = join(&two, &[&one, &two]);
    assert_eq!(two.get("key").await.unwrap(), "value");

    let request = MemberRemoveRequest { id };
    one.members().await.member_remove(request).await.unwrap();
    second.wait_for("permanently removed from the cluster");
    assert_eq!(second.wait().code(), Some(0));
    one.put("key", "after").await;
    // It can't rejoin with its old data.
    let mut restarted = two.start(&[&one, &two], &[]);
    restarted.wait_for("permanently removed from the cluster");
    assert_eq!(restarted.wait().code(), Some(0));
}

#[tokio::test]
async fn learners_are_promoted_when_caught_up() {
    let folder = tempfile::tempdir().unwrap();
    let (one, two) = (Node::new(&folder, "one"), Node::new(&folder, "two"));
    let mut first = one.start(&[&one], NON_STRICT);
    first.wait_for(READY);
    let id = add(&one, &two, true).await;
    let unknown = MemberPromoteRequest { id: 7 };
    let error = one.members().await.member_promote(unknown).await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: member not found");
    let early = one.members().await.member_promote(MemberPromoteRequest { id }).await.unwrap_err();
    assert_eq!(early.message(), IN_SYNC);
    let _second = join(&two, &[&one, &two]);
    let members = promote(&one, id).await.unwrap();
    assert!(members.iter().all(|member| !member.is_learner));
    let error = promote(&one, id).await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: can only promote a learner member");
}

#[tokio::test]
async fn changes_that_endanger_the_quorum_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|name| Node::new(&folder, name));
    let cluster: Vec<&Node> = nodes.iter().collect();
    let mut members: Vec<_> = nodes.iter().map(|node| node.start(&cluster, &[])).collect();
    members.iter_mut().for_each(|member| drop(member.wait_for(READY)));
    let new = Node::new(&folder, "d");
    let request = MemberAddRequest { peer_ur_ls: vec![new.peer_url()], is_learner: false };
    let error = nodes[0].members().await.member_add(request).await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: unhealthy cluster", "connected for less than 5 s");
    let listed = nodes[0].members().await.member_list(MemberListRequest { linearizable: true }).await.unwrap();
    assert_eq!(listed.into_inner().members.len(), 3);
}

#[tokio::test]
async fn a_removed_leader_transfers_the_leadership() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|name| Node::new(&folder, name));
    let cluster: Vec<&Node> = nodes.iter().collect();
    // A long election timeout shows whether the cluster had to wait for one.
    let flags = [NON_STRICT[0], "--election-timeout=10000"];
    let mut members: Vec<_> = nodes.iter().map(|node| node.start(&cluster, &flags)).collect();
    members.iter_mut().for_each(|member| drop(member.wait_for(READY)));
    let status = nodes[0].status().await;
    let mut ids = Vec::new();
    for node in &nodes {
        ids.push(node.status().await.header.unwrap().member_id);
    }
    let leader = ids.iter().position(|id| *id == status.leader).unwrap();
    let (one, other) = (&nodes[(leader + 1) % 3], &nodes[(leader + 2) % 3]);
    one.put("key", "before").await;
    let started_at = Instant::now();
    let request = MemberRemoveRequest { id: status.leader };
    one.members().await.member_remove(request).await.unwrap();
    other.put("key", "after").await;
    assert!(started_at.elapsed() < Duration::from_secs(5), "{:?}", started_at.elapsed());
    assert_eq!(one.get("key").await.unwrap(), "after");
    assert_eq!(one.status().await.raft_term, status.raft_term + 1, "a single election");
    assert_eq!(members[leader].wait().code(), Some(0));
}

#[tokio::test]
async fn unlisted_members_can_not_join() {
    let folder = tempfile::tempdir().unwrap();
    let (one, two) = (Node::new(&folder, "one"), Node::new(&folder, "two"));
    let mut first = one.start(&[&one], &[]);
    first.wait_for(READY);
    let mut second = two.start(&[&one, &two], &["--initial-cluster-state=existing"]);
    assert_eq!(second.wait().code(), Some(1));
    let event = second.wait_for("member failed");
    assert!(event["error"].as_str().unwrap().contains("etcdctl member add"), "{event}");
}

#[tokio::test]
async fn a_member_that_lost_its_data_can_not_start_as_new() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|name| Node::new(&folder, name));
    let cluster: Vec<&Node> = nodes.iter().collect();
    let mut members: Vec<_> = nodes.iter().map(|node| node.start(&cluster, &[])).collect();
    members.iter_mut().for_each(|member| drop(member.wait_for(READY)));
    members.remove(2).kill();
    std::fs::remove_dir_all(&nodes[2].data).unwrap();
    let mut restarted = nodes[2].start(&cluster, &[]);
    assert_eq!(restarted.wait().code(), Some(1));
    let event = restarted.wait_for("member failed");
    assert!(event["error"].as_str().unwrap().contains("has already been bootstrapped"), "{event}");
}

#[tokio::test]
async fn the_number_of_learners_is_limited_by_the_flag() {
    let folder = tempfile::tempdir().unwrap();
    let [one, first, second, third] = ["a", "b", "c", "d"].map(|name| Node::new(&folder, name));
    let mut member = one.start(&[&one], &["--max-learners=2"]);
    member.wait_for(READY);
    add(&one, &first, true).await;
    add(&one, &second, true).await;
    let request = MemberAddRequest { peer_ur_ls: vec![third.peer_url()], is_learner: true };
    let error = one.members().await.member_add(request).await.unwrap_err();
    assert_eq!(error.message(), "etcdserver: too many learner members in cluster");
}
