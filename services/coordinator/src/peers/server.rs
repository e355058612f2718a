//! The server for other members.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use consensus::raft_messages::Codec as _;
use consensus::raft_messages::{Message, MessageType};
use prost::Message as _;
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, mpsc},
};

use super::{
    connection::{self, Connection, PeerError, PeerTls, RESPONSE_TIMEOUT},
    protocol::{
        ConnectionPurpose, FrameKind, HANDSHAKE_BYTES, Handshake, HandshakeError, HandshakeResponse, LeaseResponse,
        MembersResponse, PeerRefusal, PeerRequest, PeerResponse, Request, Response,
    },
    snapshot,
};
use crate::engine::{Engine, Input, ReadError};

/// Time without data after which a connection is closed. Peers send a ping every second.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failed accept, usually caused by a lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// Configuration of the server for peers.
#[derive(Clone, Debug)]
pub struct PeerServerConfig {
    /// The engine that receives messages and requests.
    pub engine: Engine,
    /// The data directory, for received snapshots.
    pub data: std::path::PathBuf,
    /// TLS settings, if enabled.
    pub tls: Option<PeerTls>,
    /// The response to `GET /version` over plain HTTP.
    pub version: Arc<str>,
}

struct Shared {
    config: PeerServerConfig,
    /// Allows one incoming snapshot at a time.
    snapshot: Semaphore,
}

/// Serves other members until the engine stops.
pub async fn serve(listener: TcpListener, config: PeerServerConfig) {
    let stopping = config.engine.stopping();
    let shared = Arc::new(Shared { config, snapshot: Semaphore::new(1) });
    let accepting = async {
        loop {
            match listener.accept().await {
                Ok((stream, address)) => {
                    let shared = Arc::clone(&shared);
                    tokio::spawn(async move {
                        if let Err(reason) = shared.handle(stream).await {
                            tracing::warn!(from = %address, %reason, "closed peer connection");
                        }
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a peer connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
    };
    tokio::select! {
        () = accepting => {}
        () = stopping => {}
    }
}

impl Shared {
    async fn handle(&self, stream: TcpStream) -> Result<(), PeerError> {
        let acceptor = self.config.tls.as_ref().and_then(PeerTls::acceptor);
        let accepted = tokio::time::timeout(RESPONSE_TIMEOUT, connection::accept(stream, acceptor)).await;
        let mut connection = Connection::new(accepted.map_err(|_| PeerError::Timeout)??);
        let mut first = [0; HANDSHAKE_BYTES];
        connection.read_exact(&mut first[..4]).await?;
        if matches!(&first[..4], b"GET " | b"HEAD" | b"POST" | b"PUT ") {
            return self.serve_http(&mut connection).await;
        }
        connection.read_exact(&mut first[4..]).await?;
        let handshake = match Handshake::decode(&first) {
            Ok(handshake) => handshake,
            Err(error @ HandshakeError::Version(_)) => {
                connection.send_response(HandshakeResponse::OtherVersion).await?;
                return Err(error.into());
            }
            Err(error) => return Err(error.into()),
        };
        let response = self.check_handshake(&handshake);
        connection.send_response(response).await?;
        if response != HandshakeResponse::Accepted {
            return Err(PeerError::Refuses(response));
        }
        let ended = match handshake.purpose {
            ConnectionPurpose::Messages => self.serve_requests(connection, handshake.from).await,
            ConnectionPurpose::Snapshot => self.receive_snapshot(connection, handshake.from).await,
            ConnectionPurpose::Members => self.serve_joining_member(connection).await,
        };
        match ended {
            // Members that stop or reconnect are not worth a warning.
            Err(PeerError::Closed) => Ok(()),
            Err(PeerError::Io(error)) if is_disconnect(&error) => Ok(()),
            ended => ended,
        }
    }

    fn check_handshake(&self, handshake: &Handshake) -> HandshakeResponse {
        let identity = self.config.engine.identity();
        if handshake.purpose == ConnectionPurpose::Members {
            HandshakeResponse::Accepted
        } else if handshake.cluster_id != identity.cluster_id {
            HandshakeResponse::OtherCluster
        } else if handshake.to != identity.member_id {
            HandshakeResponse::OtherMember
        } else if self.is_removed(handshake.from) {
            HandshakeResponse::Removed
        } else {
            HandshakeResponse::Accepted
        }
    }

    fn is_removed(&self, id: u64) -> bool {
        self.config.engine.store().members().is_removed(id)
    }

    async fn serve_requests(&self, mut connection: Connection, from: u64) -> Result<(), PeerError> {
        let engine = &self.config.engine;
        let mut leadership = engine.leadership();
        let (responses, mut pending_responses) = mpsc::channel::<Response>(64);
        let stopping = engine.stopping();
        tokio::pin!(stopping);
        loop {
            tokio::select! {
                received = tokio::time::timeout(IDLE_TIMEOUT, connection.receive()) => {
                    received.map_err(|_| PeerError::Timeout)??;
                    self.receive_frames(&mut connection, from, &responses).await?;
                }
                Some(response) = pending_responses.recv() => {
                    connection.put(FrameKind::Response, |buffer| response.encode_raw(buffer));
                    connection.flush().await?;
                }
                // Also notified of membership changes.
                Ok(()) = leadership.changed() => {
                    if self.is_removed(from) {
                        return Err(PeerError::Refuses(HandshakeResponse::Removed));
                    }
                }
                () = &mut stopping => return Ok(()),
            }
        }
    }

    async fn receive_frames(
        &self,
        connection: &mut Connection,
        from: u64,
        responses: &mpsc::Sender<Response>,
    ) -> Result<(), PeerError> {
        let mut messages = Vec::new();
        let mut pinged = false;
        while let Some((kind, body)) = connection.take_frame()? {
            match kind {
                FrameKind::Raft => messages.push(self.message(body, from)?),
                FrameKind::Ping => pinged = true,
                FrameKind::Request => {
                    let request = Request::decode(body).map_err(|_| PeerError::Undecodable("a request"))?;
                    let (engine, responses) = (self.config.engine.clone(), responses.clone());
                    tokio::spawn(async move {
                        let response = Some(handle_request(&engine, request.request).await);
                        // The connection may be closed.
                        responses.send(Response { number: request.number, response }).await.ok();
                    });
                }
                _ => return Err(PeerError::UnexpectedFrame),
            }
        }
        if !messages.is_empty() {
            self.config.engine.inputs().send(Input::Messages(messages)).ok();
        }
        if pinged {
            connection.put(FrameKind::Ping, |_| {});
            connection.flush().await?;
        }
        Ok(())
    }

    fn message(&self, body: Bytes, from: u64) -> Result<Message, PeerError> {
        self.config.engine.metrics().peers.with(from, |peer| peer.received_bytes += body.len());
        let message = Message::decode(body).map_err(|_| PeerError::Undecodable("a Raft message"))?;
        // Former leaders forward proposals and reads to the new leader with the original sender.
        let is_forwarded = matches!(message.get_msg_type(), MessageType::MsgPropose | MessageType::MsgReadIndex);
        if message.from != from && !is_forwarded {
            return Err(PeerError::Forged(message.from));
        }
        // Snapshots use a separate connection.
        if message.to != self.config.engine.identity().member_id || message.get_msg_type() == MessageType::MsgSnapshot {
            return Err(PeerError::UnexpectedFrame);
        }
        Ok(message)
    }

    async fn receive_snapshot(&self, mut connection: Connection, from: u64) -> Result<(), PeerError> {
        let Ok(_permit) = self.snapshot.try_acquire() else { return Err(PeerError::SnapshotInProgress) };
        let PeerServerConfig { engine, data, .. } = &self.config;
        let (message, store) = snapshot::receive(&mut connection, engine, data).await?;
        if message.from != from {
            return Err(PeerError::Forged(message.from));
        }
        engine.inputs().send(Input::Snapshot(message, Box::new(store))).ok();
        connection.put(FrameKind::End, |_| {});
        connection.flush().await
    }

    async fn serve_joining_member(&self, mut connection: Connection) -> Result<(), PeerError> {
        let (FrameKind::Request, body) = connection.next_with_timeout().await? else {
            return Err(PeerError::UnexpectedFrame);
        };
        let request = Request::decode(body).map_err(|_| PeerError::Undecodable("a request"))?;
        let response = match request.request {
            Some(request @ PeerRequest::Members(_)) => handle_request(&self.config.engine, Some(request)).await,
            _ => PeerResponse::Refused(PeerRefusal::NotNow.into()),
        };
        let response = Response { number: request.number, response: Some(response) };
        connection.put(FrameKind::Response, |buffer| response.encode_raw(buffer));
        connection.flush().await
    }

    /// Answers plain HTTP requests from people and probes: only `/version`, as in etcd.
    async fn serve_http(&self, connection: &mut Connection) -> Result<(), PeerError> {
        let mut next = [0; 8];
        connection.read_exact(&mut next).await?;
        let (status, body) = match &next {
            b"/version" => ("200 OK", &*self.config.version),
            _ => ("404 Not Found", "404 page not found\n"),
        };
        let length = body.len();
        let response = format!(
            "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{body}"
        );
        connection.send_and_close(response.as_bytes()).await
    }
}

async fn handle_request(engine: &Engine, request: Option<PeerRequest>) -> PeerResponse {
    let lease = |result: Result<Option<i64>, ReadError>| match result {
        Ok(seconds) => {
            PeerResponse::Lease(LeaseResponse { found: seconds.is_some(), seconds: seconds.unwrap_or_default() })
        }
        Err(error) => PeerResponse::Refused(PeerRefusal::from(error).into()),
    };
    match request {
        Some(PeerRequest::KeepAlive(id)) => lease(engine.keep_alive_local(id).await),
        Some(PeerRequest::TimeToLive(id)) => lease(engine.time_to_live_local(id).await),
        Some(PeerRequest::Promote(id)) => match engine.promote_local(id).await {
            Ok(Some(members)) => {
                PeerResponse::Members(MembersResponse { cluster_id: engine.identity().cluster_id, members })
            }
            Ok(None) => PeerResponse::Refused(PeerRefusal::NotNow.into()),
            Err(error) => PeerResponse::Refused(PeerRefusal::from(error).into()),
        },
        Some(PeerRequest::Members(_)) => {
            let members = engine.store().members().iter().cloned().collect();
            PeerResponse::Members(MembersResponse { cluster_id: engine.identity().cluster_id, members })
        }
        None => PeerResponse::Refused(PeerRefusal::NotNow.into()),
    }
}

fn is_disconnect(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), BrokenPipe | ConnectionAborted | ConnectionReset | UnexpectedEof)
}
