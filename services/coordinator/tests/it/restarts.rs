//! Members that start, stop and move.

use std::os::unix::net::UnixDatagram;

use consensus::api::etcdserverpb::{MemberListRequest, RangeRequest};
use testkit::wait_until;

use crate::member::{Member, Node, READY, TIMEOUT};

fn start_all(nodes: &[Node; 3], flags: &[&str]) -> [Member; 3] {
    let mut members = nodes.each_ref().map(|node| node.start(&nodes.each_ref(), flags));
    members.iter_mut().for_each(|member| drop(member.wait_for(READY)));
    members
}

#[tokio::test]
async fn a_restarted_member_serves_only_after_it_has_caught_up() {
    let folder = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|name| Node::new(&folder, name));
    let [a, b, c] = start_all(&nodes, &[]);
    nodes[0].put("key", "old").await;
    a.kill();
    nodes[1].put("key", "new").await;
    drop((b, c));

    let mut a = nodes[0].start(&nodes.each_ref(), &[]);
    a.wait_for("peer disconnected");
    let _b = nodes[1].start(&nodes.each_ref(), &[]);
    let request = RangeRequest { key: "key".into(), serializable: true, ..RangeRequest::default() };
    assert_eq!(nodes[0].kv().await.range(request).await.unwrap().into_inner().kvs[0].value, "new");
}

#[tokio::test]
async fn a_leader_hands_over_to_a_connected_member() {
    for distance in [1, 2] {
        let folder = tempfile::tempdir().unwrap();
        let nodes = ["a", "b", "c"].map(|name| Node::new(&folder, name));
        let mut members = start_all(&nodes, &["--election-timeout=3000"]);
        let statuses = futures::future::join_all(nodes.iter().map(Node::status)).await;
        let ids: Vec<_> = statuses.iter().map(|status| status.header.unwrap().member_id).collect();
        let leader = ids.iter().position(|id| *id == statuses[0].leader).unwrap();
        let (gone, staying) = ((leader + distance) % 3, (leader + 3 - distance) % 3);
        let series = format!("etcd_network_peer_sent_failures_total{{To=\"{:x}\"}}", ids[gone]);
        let failures =
            || nodes[leader].http("/metrics").1.lines().find(|line| line.starts_with(&series)).unwrap().to_owned();
        let before = failures();
        members[gone].terminate();
        wait_until("the leader to lose the connection", async || failures() != before).await;

        members[leader].terminate();
        assert_eq!(members[leader].wait_for("leadership transfer starting")["to"], format!("{:x}", ids[staying]));
    }
}

#[tokio::test]
async fn a_pinned_cluster_moves_to_other_ports() {
    let folder = tempfile::tempdir().unwrap();
    let [before, after] = [(); 2].map(|()| ["a", "b", "c"].map(|name| Node::new(&folder, name)));
    let members = start_all(&before, &[]);
    before[0].put("key", "value").await;
    drop(members);

    let _members = start_all(&after, &["--pin-initial-cluster"]);
    assert_eq!(after[1].get("key").await.unwrap(), "value");
    let mut client = after[0].members().await;
    wait_until("the member list to have the new URLs", async || {
        let listed = client.member_list(MemberListRequest::default()).await.unwrap().into_inner().members;
        after.iter().all(|node| listed.iter().any(|member| member.peer_ur_ls == [node.peer_url()]))
    })
    .await;
    let metrics = after[0].http("/metrics").1;
    for name in ["round_trip_time_seconds_count{To", "sent_bytes_total{To", "received_bytes_total{From"] {
        assert!(metrics.lines().any(|line| line.contains(name) && !line.ends_with(" 0")), "{name} in {metrics}");
    }
}

#[test]
fn systemd_is_notified() {
    let folder = tempfile::tempdir().unwrap();
    let (node, path) = (Node::new(&folder, "one"), folder.path().join("notify"));
    let socket = UnixDatagram::bind(&path).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut command = node.command(&[&node], &[]);
    command.env("NOTIFY_SOCKET", path);
    let _member = Member::spawn(command);
    let mut message = [0; 7];
    socket.recv(&mut message).unwrap();
    assert_eq!(&message, b"READY=1");
}
