//! OTLP over HTTP with protobuf bodies, on one kept-alive connection.

use std::{collections::VecDeque, convert::Infallible, io::Write as _, sync::Arc, time::Duration};

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use http::{HeaderMap, HeaderValue, Request, Response, StatusCode, Uri, header};
use http_body_util::{BodyExt as _, Limited, StreamBody, combinators::BoxBody};
use hyper::{
    body::{Frame, Incoming},
    client::conn::http1::{self, SendRequest},
};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};
use tokio_rustls::{
    TlsConnector,
    rustls::{ClientConfig, pki_types::ServerName},
};

use super::{ExportError, ExportResponse};
use crate::export::{Signal, config::Destination};

type Body = BoxBody<Bytes, Infallible>;

const USER_AGENT: &str = concat!("plumbline-otlp-exporter/", env!("CARGO_PKG_VERSION"));

/// Maximum size of a response body.
const MAX_RESPONSE_SIZE: usize = 64 * 1024;

pub(super) struct HttpClient {
    signal: Signal,
    endpoint: Uri,
    headers: HeaderMap,
    gzip: bool,
    tls: Option<Arc<ClientConfig>>,
    connection: Option<SendRequest<Body>>,
}

impl HttpClient {
    pub(super) fn new(destination: &Destination) -> Self {
        let mut headers = destination.headers.clone();
        let host = destination.endpoint.authority().and_then(|authority| authority.as_str().parse().ok());
        headers.insert(header::HOST, host.unwrap_or(HeaderValue::from_static("localhost")));
        headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("application/x-protobuf"));
        headers.entry(header::USER_AGENT).or_insert(HeaderValue::from_static(USER_AGENT));
        if destination.gzip {
            headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
        }
        let tls = destination.tls.as_ref().map(|tls| Arc::clone(&tls.config));
        let (signal, endpoint, gzip) = (destination.signal, destination.endpoint.clone(), destination.gzip);
        Self { signal, endpoint, headers, gzip, tls, connection: None }
    }

    /// Closes the connection, because a late response could arrive on it.
    pub(super) fn disconnect(&mut self) {
        self.connection = None;
    }

    /// Sends a request and returns the number of rejected items.
    pub(super) async fn send(&mut self, body: [Bytes; 2]) -> Result<u64, ExportError> {
        let request = self.request(body).map_err(|e| connection_error(&e))?;
        let response = self.ready_connection().await?.send_request(request).await.map_err(|e| connection_error(&e))?;
        let (status, retry_after) = (response.status(), retry_after(&response));
        let body = Limited::new(response.into_body(), MAX_RESPONSE_SIZE).collect().await;
        if status.is_success() {
            return Ok(body.map_or(0, |body| ExportResponse::rejected(body.to_bytes(), self.signal)));
        }
        let retryable = matches!(
            status,
            StatusCode::TOO_MANY_REQUESTS
                | StatusCode::BAD_GATEWAY
                | StatusCode::SERVICE_UNAVAILABLE
                | StatusCode::GATEWAY_TIMEOUT
        );
        Err(ExportError { message: format!("collector {} returned {status}", self.endpoint), retryable, retry_after })
    }

    async fn ready_connection(&mut self) -> Result<&mut SendRequest<Body>, ExportError> {
        let mut open = self.connection.take().filter(|connection| !connection.is_closed());
        if open.is_none() {
            open = Some(self.connect().await?);
        }
        let connection = self.connection.insert(open.expect("opened above if there was none"));
        connection.ready().await.map_err(|e| connection_error(&e))?;
        Ok(connection)
    }

    async fn connect(&self) -> Result<SendRequest<Body>, ExportError> {
        let host = self.endpoint.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = self.endpoint.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await.map_err(|e| connection_error(&e))?;
        let Some(config) = &self.tls else { return handshake(stream).await };
        let name = ServerName::try_from(host.to_owned()).map_err(|e| connection_error(&e))?;
        handshake(TlsConnector::from(Arc::clone(config)).connect(name, stream).await.map_err(|e| connection_error(&e))?)
            .await
    }

    fn request(&self, body: [Bytes; 2]) -> Result<Request<Body>, std::io::Error> {
        let parts = if self.gzip { VecDeque::from([compress(&body)?]) } else { VecDeque::from(body) };
        let length = parts.iter().map(Bytes::len).sum::<usize>();
        let parts: VecDeque<_> = parts.into_iter().map(|part| Ok(Frame::data(part))).collect();
        let mut request = Request::new(StreamBody::new(futures::stream::iter(parts)).boxed());
        *request.method_mut() = http::Method::POST;
        let path = self.endpoint.path_and_query().map_or("/", |path| path.as_str());
        *request.uri_mut() = path.parse().unwrap_or_default();
        *request.headers_mut() = self.headers.clone();
        request.headers_mut().insert(header::CONTENT_LENGTH, length.into());
        Ok(request)
    }
}

async fn handshake(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<Body>, ExportError> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|e| connection_error(&e))?;
    // The next request notices when the connection is closed.
    tokio::spawn(connection);
    Ok(sender)
}

fn compress(parts: &[Bytes]) -> Result<Bytes, std::io::Error> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    parts.iter().try_for_each(|part| encoder.write_all(part))?;
    encoder.finish().map(Bytes::from)
}

fn retry_after(response: &Response<Incoming>) -> Option<Duration> {
    let seconds = response.headers().get(header::RETRY_AFTER)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_secs(seconds))
}

fn connection_error(error: &dyn std::fmt::Display) -> ExportError {
    ExportError { message: error.to_string(), retryable: true, retry_after: None }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_have_a_user_agent_that_can_be_replaced() {
        let mut destination =
            Destination::new(Signal::Traces, Uri::from_static("http://a:1"), crate::export::Protocol::Http);
        let agent = |to: &Destination| {
            HttpClient::new(to).request(Default::default()).unwrap().headers()[header::USER_AGENT].clone()
        };
        assert_eq!(agent(&destination), USER_AGENT);
        destination.headers.insert(header::USER_AGENT, HeaderValue::from_static("mine"));
        assert_eq!(agent(&destination), "mine");
    }
}
