//! The JSON gateway, compared with etcd's.

use std::process::{Command, Stdio};

use reqwest::{Client, RequestBuilder};
use serde_json::{Value, json};

use crate::member::{Member, Node, READY, TIMEOUT};

fn post(node: &Node, path: &str, body: impl ToString) -> RequestBuilder {
    let client = Client::builder().no_proxy().timeout(TIMEOUT).build().unwrap();
    client.post(format!("{}/v3/{path}", node.client_url())).body(body.to_string())
}

/// Returns the status and the first messages of a response, without the values that identify a cluster.
async fn read(request: RequestBuilder, count: usize) -> (u16, Vec<Value>) {
    let (mut response, mut body) = (request.send().await.unwrap(), Vec::new());
    loop {
        body.extend(response.chunk().await.unwrap().expect("more messages"));
        let mut messages: Vec<Value> =
            serde_json::Deserializer::from_slice(&body).into_iter().map_while(Result::ok).collect();
        if messages.len() >= count {
            messages.iter_mut().for_each(anonymize);
            return (response.status().as_u16(), messages);
        }
    }
}

fn anonymize(value: &mut Value) {
    for (name, value) in value.as_object_mut().into_iter().flatten() {
        if ["cluster_id", "member_id", "raft_term"].contains(&name.as_str()) {
            *value = value.is_string().into();
        }
        anonymize(value);
    }
}

#[tokio::test]
async fn responses_are_those_of_etcd() {
    let folder = tempfile::tempdir().unwrap();
    let [ours, theirs] = ["ours", "theirs"].map(|name| Node::new(&folder, name));
    let mut etcd = Command::new("etcd");
    etcd.args(theirs.command(&[&theirs], &["--logger=zap"]).get_args()).stdout(Stdio::null());
    let mut members = [ours.start(&[&ours], &[]), Member::spawn(etcd)];
    members.iter_mut().for_each(|member| drop(member.wait_for("serving client traffic insecurely")));
    let compare = json!({"key": "Zm9v", "target": "VERSION", "result": "GREATER", "version": "0"});
    for (path, body, count) in [
        ("lease/grant", json!({"TTL": 600, "ID": "7"}), 1),
        ("kv/put", json!({"key": "Zm9v", "value": "YmFy", "lease": 7, "unknown": 1}), 1),
        ("kv/range", json!({"key": "AA==", "range_end": "AA=="}), 1),
        ("kv/txn", json!({"compare": [compare], "success": [{"requestPut": {"key": "YQ==", "value": "Yg=="}}]}), 1),
        ("lease/keepalive", json!({"ID": 7}), 1),
        ("kv/deleterange", json!({"key": "Zm9v", "prev_kv": true}), 1),
        ("watch", json!({"create_request": {"key": "Zm9v", "start_revision": 1}}), 2),
        ("kv/lease/revoke", json!({"ID": 8}), 1),
        ("kv/put", json!({}), 1),
    ] {
        let [mut found, mut expected] =
            [read(post(&ours, path, &body), count).await, read(post(&theirs, path, &body), count).await];
        // Only some versions of etcd repeat the message in this field.
        for (_, messages) in [&mut found, &mut expected] {
            messages[0].as_object_mut().unwrap().remove("error");
        }
        assert_eq!(found, expected, "{path} {body}");
    }
    let metrics = ours.http("/metrics").1;
    for code in ["OK", "InvalidArgument"] {
        let line =
            format!(r#"grpc_code="{code}",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"}} 1"#);
        assert!(metrics.contains(&line), "{line} in {metrics}");
    }
}

#[tokio::test]
async fn malformed_and_oversized_requests_and_web_pages_are_refused() {
    let folder = tempfile::tempdir().unwrap();
    let node = Node::new(&folder, "one");
    let mut member = node.start(&[&node], &["--max-request-bytes=1000"]);
    member.wait_for(READY);
    for (body, status) in [("{", 400), (r#"{"key": "not base64!"}"#, 400), (&" ".repeat(7_000), 429)] {
        assert_eq!(read(post(&node, "kv/put", body), 1).await.0, status);
    }
    assert_eq!(read(post(&node, "maintenance/status", ""), 1).await.0, 200);
    assert_eq!(read(post(&node, "maintenance/status", "").header("Origin", "http://localhost:3000"), 1).await.0, 403);
}
