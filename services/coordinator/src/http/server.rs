//! Client connections: HTTP/2 for gRPC and HTTP/1.1 on the same port.

use std::{
    convert::Infallible,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll},
    time::Duration,
};

use futures::future::BoxFuture;
use hyper::{Request, Response, body::Incoming};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    server::conn::auto::Builder,
};
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};
use tokio_rustls::TlsAcceptor;
use tonic::{body::Body, codegen::Service};

use super::{Endpoints, gateway};
use crate::{grpc::Routes, urls::Url};

/// Protocols offered over TLS, in order of preference.
pub const PROTOCOLS: [&[u8]; 2] = [b"h2", b"http/1.1"];

/// Flow control windows of a stream and of a connection, in bytes.
const WINDOW_SIZES: (u32, u32) = (1 << 20, 4 << 20);
/// Idle time before a connection is pinged, and time limit for the response, as in etcd.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(2 * 3_600), Duration::from_secs(20));
/// Time limit for the TLS handshake.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay after a failed accept, usually caused by a lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// A listener for client connections.
pub struct ClientListener {
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
}

/// Listens on a URL.
///
/// # Errors
/// Returns an error if the host can't be resolved or the port is in use.
pub async fn bind(url: &Url) -> io::Result<TcpListener> {
    let host = if url.host.is_empty() { "::" } else { url.host.as_str() };
    let mut addresses: Vec<_> = tokio::net::lookup_host((host, url.port)).await?.collect();
    // `localhost` resolves to two addresses. Prefer IPv4, which clients with only one address use.
    addresses.sort_by_key(std::net::SocketAddr::is_ipv6);
    TcpListener::bind(&addresses[..]).await
}

impl std::fmt::Debug for ClientListener {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientListener").field("listener", &self.listener).field("tls", &self.tls.is_some()).finish()
    }
}

impl ClientListener {
    /// Creates a listener from a bound socket.
    #[must_use]
    pub fn new(listener: TcpListener, tls: Option<Arc<rustls::ServerConfig>>) -> Self {
        Self { listener, tls: tls.map(Into::into) }
    }

    /// Serves connections until `stopping` completes, and then until the requests in progress are finished.
    pub async fn serve(
        self,
        grpc: Option<Routes>,
        endpoints: Arc<Endpoints>,
        stopping: impl Future<Output = ()> + Clone + Send + 'static,
    ) {
        let handler = Handler { grpc, endpoints };
        let mut connections = JoinSet::new();
        let mut stop = std::pin::pin!(stopping.clone());
        loop {
            let accepted = tokio::select! {
                accepted = self.listener.accept() => accepted,
                // Remove finished connections.
                Some(_) = connections.join_next() => continue,
                () = &mut stop => break,
            };
            match accepted {
                Ok((stream, _)) => {
                    let serving = serve_connection(stream, self.tls.clone(), handler.clone(), stopping.clone());
                    connections.spawn(serving);
                }
                Err(error) => {
                    tracing::warn!(%error, "failed to accept a client connection");
                    tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                }
            }
        }
        drop(self.listener);
        while connections.join_next().await.is_some() {}
    }
}

async fn serve_connection(
    stream: TcpStream,
    tls: Option<TlsAcceptor>,
    handler: Handler,
    stopping: impl Future<Output = ()> + Send + 'static,
) {
    // Only affects latency.
    stream.set_nodelay(true).ok();
    let outcome = match tls {
        None => serve_stream(TokioIo::new(stream), handler, stopping).await,
        Some(acceptor) => match tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
            Ok(Ok(stream)) => serve_stream(TokioIo::new(stream), handler, stopping).await,
            Ok(Err(error)) => Err(error.into()),
            Err(timeout) => Err(timeout.into()),
        },
    };
    if let Err(error) = outcome {
        // Clients disconnect all the time, so this only matters for debugging.
        tracing::debug!(%error, "client connection failed");
    }
}

async fn serve_stream<I>(
    io: I,
    handler: Handler,
    stopping: impl Future<Output = ()>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>>
where
    I: hyper::rt::Read + hyper::rt::Write + Unpin + Send + 'static,
{
    let executor = StreamExecutor::default();
    let mut builder = Builder::new(executor.clone());
    builder.http1().timer(TokioTimer::new());
    builder
        .http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(u32::MAX)
        .initial_stream_window_size(WINDOW_SIZES.0)
        .initial_connection_window_size(WINDOW_SIZES.1)
        .keep_alive_interval(KEEP_ALIVE.0)
        .keep_alive_timeout(KEEP_ALIVE.1);
    let mut connection = std::pin::pin!(builder.serve_connection(io, handler));
    tokio::select! {
        ended = executor.yield_to_streams(connection.as_mut()) => return ended,
        () = stopping => connection.as_mut().graceful_shutdown(),
    }
    connection.await
}

/// Dispatches requests to gRPC or the HTTP endpoints.
#[derive(Clone)]
struct Handler {
    grpc: Option<Routes>,
    endpoints: Arc<Endpoints>,
}

type HandlerResult = Result<Response<Body>, Infallible>;

impl hyper::service::Service<Request<Incoming>> for Handler {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<'static, HandlerResult>;

    fn call(&self, request: Request<Incoming>) -> Self::Future {
        let is_grpc = |request: &Request<Incoming>| {
            let kind = request.headers().get(hyper::header::CONTENT_TYPE);
            kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
        };
        match (&self.grpc, gateway::find(request.uri().path())) {
            // The gRPC services are always ready.
            (Some(grpc), _) if is_grpc(&request) => grpc.clone().call(request),
            (Some(grpc), Some(method)) if self.endpoints.gateway => {
                let response =
                    gateway::respond(grpc.clone(), method, request, self.endpoints.engine.limits().max_request_bytes);
                Box::pin(async { Ok(response.await) })
            }
            _ => {
                let endpoints = Arc::clone(&self.endpoints);
                Box::pin(async move { Ok(endpoints.respond(&request.into_parts().0).await) })
            }
        }
    }
}

/// The open streams of a connection, each in a task. Clones share them.
///
/// The connection is polled after its streams, so that their responses share a packet. Its task sends the responses,
/// and Tokio runs a task right after the task that woke it. If many streams have a response at the same time, each
/// response would therefore be sent in a packet of its own, which costs both sides more than the response itself. A
/// connection that lets its streams run first sends their responses together.
#[derive(Clone, Debug, Default)]
struct StreamExecutor(Arc<AtomicUsize>);

struct OpenStream(Arc<AtomicUsize>);

impl Drop for OpenStream {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<F> hyper::rt::Executor<F> for StreamExecutor
where
    F: Future<Output: Send> + Send + 'static,
{
    fn execute(&self, stream: F) {
        self.0.fetch_add(1, Ordering::Relaxed);
        let open = OpenStream(Arc::clone(&self.0));
        tokio::spawn(async move {
            let _open = open;
            stream.await
        });
    }
}

impl StreamExecutor {
    /// Runs the connection, after its streams if there are several.
    fn yield_to_streams<C: Future + Unpin>(&self, connection: C) -> YieldToStreams<C> {
        YieldToStreams { connection, streams: self.clone(), has_yielded: false }
    }
}

/// See [`StreamExecutor::yield_to_streams`].
#[derive(Debug)]
struct YieldToStreams<C> {
    connection: C,
    streams: StreamExecutor,
    has_yielded: bool,
}

impl<C: Future + Unpin> Future for YieldToStreams<C> {
    type Output = C::Output;

    fn poll(mut self: Pin<&mut Self>, task: &mut Context<'_>) -> Poll<C::Output> {
        let has_yielded = std::mem::replace(&mut self.has_yielded, false);
        if !has_yielded && self.streams.0.load(Ordering::Relaxed) > 1 {
            self.has_yielded = true;
            // A task that wakes itself goes to the end of the run queue.
            task.waker().wake_by_ref();
            return Poll::Pending;
        }
        Pin::new(&mut self.connection).poll(task)
    }
}
