//! The methods of etcd's API, and the metrics of their calls.

use std::time::Instant;

use http_body_util::BodyExt as _;
use hyper::{HeaderMap, Response};
use tonic::{Code, Status, body::Body};

use crate::engine::Engine;

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Method {
    pub(crate) path: &'static str,
    /// The path in the JSON gateway, after `/v3/`.
    pub(crate) gateway_path: &'static str,
    /// The label `grpc_type`.
    pub(crate) kind: &'static str,
}

impl Method {
    /// Returns the names of the service and the method.
    pub(crate) fn names(&self) -> (&'static str, &'static str) {
        self.path[1..].split_once('/').unwrap_or_default()
    }
}

const fn unary(path: &'static str, gateway_path: &'static str) -> Method {
    Method { path, gateway_path, kind: "unary" }
}

pub(crate) const METHODS: &[Method] = &[
    unary("/etcdserverpb.KV/Range", "kv/range"),
    unary("/etcdserverpb.KV/Put", "kv/put"),
    unary("/etcdserverpb.KV/DeleteRange", "kv/deleterange"),
    unary("/etcdserverpb.KV/Txn", "kv/txn"),
    unary("/etcdserverpb.KV/Compact", "kv/compaction"),
    Method { kind: "bidi_stream", ..unary("/etcdserverpb.Watch/Watch", "watch") },
    unary("/etcdserverpb.Lease/LeaseGrant", "lease/grant"),
    unary("/etcdserverpb.Lease/LeaseRevoke", "lease/revoke"),
    Method { kind: "bidi_stream", ..unary("/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive") },
    unary("/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive"),
    unary("/etcdserverpb.Lease/LeaseLeases", "lease/leases"),
    unary("/etcdserverpb.Cluster/MemberAdd", "cluster/member/add"),
    unary("/etcdserverpb.Cluster/MemberRemove", "cluster/member/remove"),
    unary("/etcdserverpb.Cluster/MemberUpdate", "cluster/member/update"),
    unary("/etcdserverpb.Cluster/MemberList", "cluster/member/list"),
    unary("/etcdserverpb.Cluster/MemberPromote", "cluster/member/promote"),
    unary("/etcdserverpb.Maintenance/Alarm", "maintenance/alarm"),
    unary("/etcdserverpb.Maintenance/Status", "maintenance/status"),
    unary("/etcdserverpb.Maintenance/Defragment", "maintenance/defragment"),
    unary("/etcdserverpb.Maintenance/Hash", "maintenance/hash"),
    unary("/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv"),
    unary("/etcdserverpb.Maintenance/Downgrade", "maintenance/downgrade"),
    Method { kind: "server_stream", ..unary("/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot") },
    unary("/etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership"),
    unary("/etcdserverpb.Auth/AuthEnable", "auth/enable"),
    unary("/etcdserverpb.Auth/AuthDisable", "auth/disable"),
    unary("/etcdserverpb.Auth/AuthStatus", "auth/status"),
    unary("/etcdserverpb.Auth/Authenticate", "auth/authenticate"),
    unary("/etcdserverpb.Auth/UserAdd", "auth/user/add"),
    unary("/etcdserverpb.Auth/UserGet", "auth/user/get"),
    unary("/etcdserverpb.Auth/UserList", "auth/user/list"),
    unary("/etcdserverpb.Auth/UserDelete", "auth/user/delete"),
    unary("/etcdserverpb.Auth/RoleAdd", "auth/role/add"),
    unary("/etcdserverpb.Auth/RoleGet", "auth/role/get"),
    unary("/etcdserverpb.Auth/RoleList", "auth/role/list"),
    unary("/etcdserverpb.Auth/RoleDelete", "auth/role/delete"),
    unary("/etcdserverpb.Auth/UserChangePassword", "auth/user/changepw"),
    unary("/etcdserverpb.Auth/UserGrantRole", "auth/user/grant"),
    unary("/etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke"),
    unary("/etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant"),
    unary("/etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke"),
    unary("/v3lockpb.Lock/Lock", "lock/lock"),
    unary("/v3lockpb.Lock/Unlock", "lock/unlock"),
    unary("/v3electionpb.Election/Campaign", "election/campaign"),
    unary("/v3electionpb.Election/Proclaim", "election/proclaim"),
    unary("/v3electionpb.Election/Leader", "election/leader"),
    Method { kind: "server_stream", ..unary("/v3electionpb.Election/Observe", "election/observe") },
    unary("/v3electionpb.Election/Resign", "election/resign"),
];

/// A call in progress. It is counted as handled when dropped, and as cancelled if it has no status by then.
pub(super) struct MeasuredCall {
    engine: Engine,
    method: &'static Method,
    started_at: Instant,
    code: Code,
}

impl MeasuredCall {
    /// Returns `None` for other paths than those of [`METHODS`], so that clients can't create series.
    pub(super) fn start(engine: &Engine, path: &str) -> Option<Self> {
        let method = METHODS.iter().find(|method| method.path == path)?;
        engine.metrics().calls.with(method, |calls| calls.started += 1);
        Some(Self { engine: engine.clone(), method, started_at: Instant::now(), code: Code::Cancelled })
    }

    /// Makes the call last until the end of its response.
    pub(super) fn attach(mut self, response: Response<Body>) -> Response<Body> {
        self.read_status(response.headers());
        response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                self.engine.metrics().client_sent.add(frame.data_ref().map_or(0, |data| data.len()));
                if let Some(trailers) = frame.trailers_ref() {
                    self.read_status(trailers);
                }
                frame
            }))
        })
    }

    fn read_status(&mut self, headers: &HeaderMap) {
        if let Some(code) = headers.get(Status::GRPC_STATUS) {
            self.code = Code::from_bytes(code.as_bytes());
        }
    }
}

impl Drop for MeasuredCall {
    fn drop(&mut self) {
        self.engine.metrics().calls.with(self.method, |calls| {
            calls.handled[self.code as usize] += 1;
            calls.duration.observe(self.started_at.elapsed());
        });
    }
}
