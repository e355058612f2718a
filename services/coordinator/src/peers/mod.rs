//! Connections to the other members, for Raft messages, requests and snapshots.
//!
//! Each member sends its messages over a connection it has opened itself, so both sides can reconnect independently.
//! Messages to unreachable members are discarded, and Raft recovers from the loss.

mod connection;
mod link;
mod protocol;
mod server;
mod snapshot;

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Instant,
};

use consensus::api::etcdserverpb::Member;
use consensus::raft_messages::Message;
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};

pub(crate) use self::protocol::{PeerRefusal, PeerRequest, PeerResponse};
pub use self::{
    connection::PeerTls,
    server::{PeerServerConfig, serve},
};
use self::{
    connection::{Connection, PeerError},
    protocol::{ConnectionPurpose, FrameKind, Handshake, MembersResponse, Request, Response},
};
use crate::{
    engine::{Identity, InputSender},
    metrics::Metrics,
    urls::Url,
};

/// Maximum number of requests waiting for one member.
const MAX_PENDING_REQUESTS: usize = 1_024;
/// Maximum number of messages waiting for one member. Further messages are dropped, and Raft recovers from the loss.
const MAX_QUEUED_MESSAGES: usize = 4_096;

/// A request and the channel for its response.
type PendingRequest = (PeerRequest, oneshot::Sender<PeerResponse>);

/// Connections to the other members.
pub struct Peers {
    cluster_id: u64,
    member_id: u64,
    inputs: InputSender,
    metrics: Arc<Metrics>,
    tls: Option<PeerTls>,
    peers: Mutex<HashMap<u64, PeerState>>,
}

struct PeerState {
    urls: Vec<String>,
    requests: mpsc::Sender<PendingRequest>,
    connected: Option<Instant>,
}

impl std::fmt::Debug for Peers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Peers").field("member_id", &self.member_id).finish_non_exhaustive()
    }
}

impl Peers {
    pub(crate) fn new(identity: &Identity, inputs: InputSender, tls: Option<PeerTls>, metrics: Arc<Metrics>) -> Self {
        let Identity { cluster_id, member_id, .. } = *identity;
        Self { cluster_id, member_id, inputs, metrics, tls, peers: Mutex::default() }
    }

    /// Returns since when a member has been connected without interruption.
    pub(crate) fn connected_since(&self, id: u64) -> Option<Instant> {
        self.peers().get(&id).and_then(|peer| peer.connected)
    }

    /// Sends a request to another member. Returns `None` if it is unreachable or the connection fails.
    pub(crate) async fn request(&self, id: u64, request: PeerRequest) -> Option<PeerResponse> {
        let requests = self.peers().get(&id)?.requests.clone();
        let (caller, response) = oneshot::channel();
        requests.try_send((request, caller)).ok()?;
        response.await.ok()
    }

    fn urls_of(&self, id: u64) -> Vec<String> {
        self.peers().get(&id).map(|peer| peer.urls.clone()).unwrap_or_default()
    }

    fn add(&self, member: &Member, requests: mpsc::Sender<PendingRequest>) {
        let peer = PeerState { urls: member.peer_ur_ls.clone(), requests, connected: None };
        self.peers().insert(member.id, peer);
    }

    fn remove(&self, id: u64) {
        self.peers().remove(&id);
    }

    fn set_connected(&self, id: u64, connected: bool) {
        if let Some(peer) = self.peers().get_mut(&id) {
            peer.connected = connected.then(Instant::now);
        }
    }

    fn peers(&self) -> MutexGuard<'_, HashMap<u64, PeerState>> {
        // Changes are single insertions or removals, so a panic can't leave an inconsistent state.
        self.peers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The queues to all other members.
#[derive(Debug)]
pub(crate) struct PeerSenders {
    /// Peer URLs that replace the stored ones, by member name.
    pinned: HashMap<String, Vec<String>>,
    senders: HashMap<u64, PeerSender>,
}

#[derive(Debug)]
struct PeerSender {
    urls: Vec<String>,
    messages: mpsc::Sender<Message>,
}

impl PeerSenders {
    pub(crate) fn new(pinned: HashMap<String, Vec<String>>) -> Self {
        Self { pinned, senders: HashMap::new() }
    }

    /// Queues a message without waiting.
    ///
    /// # Errors
    /// Returns the member's ID if its queue is full.
    pub(crate) fn send(&self, message: Message) -> Result<(), u64> {
        let to = message.to;
        // The member may have been removed.
        let Some(sender) = self.senders.get(&to) else { return Ok(()) };
        sender.messages.try_send(message).map_err(|_| to)
    }

    /// Connects to new members and disconnects from removed ones.
    pub(crate) fn update_members(&mut self, peers: &Arc<Peers>, mut members: Vec<Member>) {
        for member in &mut members {
            if let Some(urls) = self.pinned.get(&member.name) {
                member.peer_ur_ls.clone_from(urls);
            }
        }
        let is_current = |id: u64, sender: &PeerSender| {
            members.iter().any(|member| member.id == id && member.peer_ur_ls == sender.urls)
        };
        self.senders.retain(|id, sender| {
            let stays = is_current(*id, sender);
            if !stays {
                peers.remove(*id);
            }
            stays
        });
        for member in members.iter().filter(|member| member.id != peers.member_id) {
            self.senders.entry(member.id).or_insert_with(|| start_link(peers, member));
        }
    }
}

fn start_link(peers: &Arc<Peers>, member: &Member) -> PeerSender {
    let (messages, queued_messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
    let (requests, queued_requests) = mpsc::channel(MAX_PENDING_REQUESTS);
    peers.add(member, requests);
    tracing::info!(
        peer = %format_args!("{:x}", member.id),
        urls = member.peer_ur_ls.join(","),
        "started remote peer"
    );
    tokio::spawn(link::run(Arc::clone(peers), member.id, member.peer_ur_ls.clone(), queued_messages, queued_requests));
    PeerSender { urls: member.peer_ur_ls.clone(), messages }
}

/// No member returned the member list.
#[derive(Debug, thiserror::Error)]
#[error("could not retrieve cluster information from the given URLs ({})", .errors.join("; "))]
pub struct JoinError {
    /// The errors by URL.
    errors: Vec<String>,
}

/// Queries the URLs in order and returns the cluster ID and the members.
///
/// # Errors
/// Returns an error if no URL answers.
pub async fn members_of(urls: &[Url], tls: Option<&PeerTls>) -> Result<(u64, Vec<Member>), JoinError> {
    let mut errors = Vec::new();
    for url in urls {
        match request_members(url, tls).await {
            Ok(MembersResponse { cluster_id, members }) => return Ok((cluster_id, members)),
            Err(error) => errors.push(format!("{url}: {error}")),
        }
    }
    Err(JoinError { errors })
}

async fn request_members(url: &Url, tls: Option<&PeerTls>) -> Result<MembersResponse, PeerError> {
    let stream = connection::connect(url.as_str(), tls).await?;
    let handshake = Handshake { purpose: ConnectionPurpose::Members, cluster_id: 0, from: 0, to: 0 };
    let mut connection = Connection::open(stream, &handshake).await?;
    let request = Request { number: 1, request: Some(PeerRequest::Members(true)) };
    connection.put(FrameKind::Request, |buffer| request.encode_raw(buffer));
    connection.flush().await?;
    let (FrameKind::Response, body) = connection.next_with_timeout().await? else {
        return Err(PeerError::UnexpectedFrame);
    };
    let response = Response::decode(body).map_err(|_| PeerError::Undecodable("a response"))?;
    match response.response {
        Some(PeerResponse::Members(members)) => Ok(members),
        _ => Err(PeerError::UnexpectedFrame),
    }
}
