//! The connection to another member, with reconnects.

use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::Bytes;
use consensus::raft_messages::Codec as _;
use consensus::raft_messages::Message;
use prost::Message as _;
use rand::Rng as _;
use tokio::{
    sync::{mpsc, oneshot},
    time::{Instant, MissedTickBehavior},
};

use super::{
    Peers, PendingRequest,
    connection::{self, Connection, PeerError, RESPONSE_TIMEOUT},
    protocol::{ConnectionPurpose, FrameKind, Handshake, HandshakeResponse, PeerResponse, Request, Response},
};
use crate::engine::Input;

/// First and maximum delay between connection attempts.
const RECONNECT_DELAYS: (Duration, Duration) = (Duration::from_millis(10), Duration::from_millis(500));
/// Interval of pings.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of messages per batch, and buffered bytes that trigger an earlier write.
const BATCH_LIMITS: (usize, usize) = (256, 1 << 20);

/// Runs until the member is removed or its URLs change.
pub(super) async fn run(
    peers: Arc<Peers>,
    id: u64,
    urls: Vec<String>,
    messages: mpsc::Receiver<Message>,
    requests: mpsc::Receiver<PendingRequest>,
) {
    let mut link = PeerLink { peers, id, messages, requests, callers: HashMap::new(), last_number: 0, pinged_at: None };
    let (mut delay, mut attempts, mut was_reported) = (RECONNECT_DELAYS.0, 0, false);
    loop {
        let url = urls.get(attempts % urls.len().max(1)).map_or("", String::as_str);
        attempts += 1;
        let reason = match link.open(url).await {
            Ok(connection) => {
                (delay, was_reported) = (RECONNECT_DELAYS.0, false);
                match link.run_connection(connection).await {
                    Ok(()) => return,
                    Err(reason) => reason,
                }
            }
            Err(reason) => reason,
        };
        link.report(url, &reason, &mut was_reported);
        let jitter = rand::rng().random_range(0.5..1.0);
        if link.wait_before_reconnect(delay.mul_f64(jitter)).await.is_none() {
            return;
        }
        delay = (delay * 2).min(RECONNECT_DELAYS.1);
    }
}

struct PeerLink {
    peers: Arc<Peers>,
    id: u64,
    messages: mpsc::Receiver<Message>,
    requests: mpsc::Receiver<PendingRequest>,
    /// Callers waiting for a response, by request number.
    callers: HashMap<u64, oneshot::Sender<PeerResponse>>,
    last_number: u64,
    /// The time of the oldest unanswered ping.
    pinged_at: Option<Instant>,
}

impl PeerLink {
    async fn open(&self, url: &str) -> Result<Connection, PeerError> {
        let stream = connection::connect(url, self.peers.tls.as_ref()).await?;
        let Peers { cluster_id, member_id, .. } = *self.peers;
        let handshake = Handshake { purpose: ConnectionPurpose::Messages, cluster_id, from: member_id, to: self.id };
        Connection::open(stream, &handshake).await
    }

    /// Uses a connection until it fails. Returns `Ok` when the link is no longer needed.
    async fn run_connection(&mut self, mut connection: Connection) -> Result<(), PeerError> {
        tracing::info!(peer = %format_args!("{:x}", self.id), "peer became active");
        self.peers.set_connected(self.id, true);
        self.peers.inputs.send(Input::Connected(self.id)).ok();
        let ended = self.transfer(&mut connection).await;
        self.peers.set_connected(self.id, false);
        // Dropping the channels notifies the callers.
        self.callers.clear();
        self.pinged_at = None;
        ended
    }

    async fn transfer(&mut self, connection: &mut Connection) -> Result<(), PeerError> {
        let mut pings = tokio::time::interval(PING_INTERVAL);
        pings.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut last_received = Instant::now();
        let mut batch = Vec::new();
        loop {
            tokio::select! {
                count = self.messages.recv_many(&mut batch, BATCH_LIMITS.0) => {
                    if count == 0 {
                        return Ok(());
                    }
                    let bytes = send(connection, &mut batch).await?;
                    self.peers.metrics.peers.with(self.id, |peer| peer.sent_bytes += bytes);
                }
                request = self.requests.recv() => {
                    let Some(request) = request else { return Ok(()) };
                    self.send_request(connection, request);
                    connection.flush().await?;
                }
                received = connection.receive() => {
                    received?;
                    last_received = Instant::now();
                    while let Some((kind, body)) = connection.take_frame()? {
                        self.handle_frame(kind, body)?;
                    }
                }
                _ = pings.tick() => {
                    if last_received.elapsed() > RESPONSE_TIMEOUT {
                        return Err(PeerError::Timeout);
                    }
                    self.callers.retain(|_, caller| !caller.is_closed());
                    self.pinged_at.get_or_insert_with(Instant::now);
                    connection.put(FrameKind::Ping, |_| {});
                    connection.flush().await?;
                }
            }
        }
    }

    fn send_request(&mut self, connection: &mut Connection, (request, caller): PendingRequest) {
        self.last_number += 1;
        self.callers.insert(self.last_number, caller);
        let request = Request { number: self.last_number, request: Some(request) };
        connection.put(FrameKind::Request, |buffer| request.encode_raw(buffer));
    }

    fn handle_frame(&mut self, kind: FrameKind, body: Bytes) -> Result<(), PeerError> {
        match kind {
            FrameKind::Ping => {
                if let Some(at) = self.pinged_at.take() {
                    self.peers.metrics.peers.with(self.id, |peer| peer.round_trip.observe(at.elapsed()));
                }
                Ok(())
            }
            FrameKind::Response => {
                let response = Response::decode(body).map_err(|_| PeerError::Undecodable("a response"))?;
                if let (Some(caller), Some(response)) = (self.callers.remove(&response.number), response.response) {
                    // The caller may be gone.
                    caller.send(response).ok();
                }
                Ok(())
            }
            _ => Err(PeerError::UnexpectedFrame),
        }
    }

    /// Reports why there is no connection. Repeated failures are only logged at debug level.
    fn report(&self, url: &str, reason: &PeerError, was_reported: &mut bool) {
        self.peers.metrics.peers.with(self.id, |peer| peer.failures += 1);
        let peer = format_args!("{:x}", self.id);
        if std::mem::replace(was_reported, true) {
            tracing::debug!(%peer, url, %reason, "peer still unreachable");
        } else {
            tracing::warn!(%peer, url, %reason, "peer disconnected");
        }
        if let PeerError::Refused(HandshakeResponse::Removed) = reason {
            self.peers.inputs.send(Input::Removed).ok();
        }
        self.peers.inputs.send(Input::Unreachable(self.id)).ok();
    }

    /// Waits before the next attempt and discards messages meanwhile. Returns `None` when the link is no longer needed.
    async fn wait_before_reconnect(&mut self, delay: Duration) -> Option<()> {
        let deadline = Instant::now() + delay;
        loop {
            tokio::select! {
                () = tokio::time::sleep_until(deadline) => break,
                message = self.messages.recv() => drop(message?),
                request = self.requests.recv() => drop(request?),
            }
        }
        // A new connection must not start with old messages.
        while self.messages.try_recv().is_ok() {}
        Some(())
    }
}

/// Sends the messages and returns their size.
async fn send(connection: &mut Connection, batch: &mut Vec<Message>) -> Result<usize, PeerError> {
    let bytes = batch.iter().map(|message| message.encoded_len()).sum();
    for message in batch.drain(..) {
        connection.put(FrameKind::Raft, |buffer| message.encode_raw(buffer));
        if connection.unsent() >= BATCH_LIMITS.1 {
            connection.flush().await?;
        }
    }
    connection.flush().await.map(|()| bytes)
}
