//! A collector that receives spans for a test.

use std::{io, net::SocketAddr, time::Duration};

use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest, common::v1::any_value::Value, trace::v1::Span,
};
use prost::Message;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::JoinHandle,
    time::timeout,
};

/// Timeout for the next span.
const SPAN_TIMEOUT: Duration = Duration::from_secs(60);

/// Receives spans over OTLP/HTTP until dropped.
#[derive(Debug)]
pub struct SpanCollector {
    address: SocketAddr,
    spans: mpsc::UnboundedReceiver<Span>,
    accept_task: JoinHandle<()>,
}

impl SpanCollector {
    /// Starts a collector on a free port.
    ///
    /// # Panics
    /// Panics if no port can be opened.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        let listener = listener.unwrap_or_else(|error| panic!("span collector failed to start: {error}"));
        let address = listener.local_addr().unwrap_or_else(|error| panic!("span collector failed to start: {error}"));
        let (send, spans) = mpsc::unbounded_channel();
        Self { address, spans, accept_task: tokio::spawn(accept(listener, send)) }
    }

    /// Returns the environment variables that make a process send its spans to this collector.
    pub fn variables(&self) -> [(&'static str, String); 2] {
        [
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", format!("http://{}/v1/traces", self.address)),
            ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/protobuf".to_owned()),
        ]
    }

    /// Waits for the given number of spans.
    ///
    /// # Panics
    /// Panics if no span arrives for a minute.
    pub async fn next(&mut self, count: usize) -> Vec<Span> {
        let mut spans = Vec::new();
        while spans.len() < count {
            let next = timeout(SPAN_TIMEOUT, self.spans.recv()).await.ok().flatten();
            let next = next.unwrap_or_else(|| panic!("expected {count} spans, received: {spans:#?}"));
            spans.push(next);
        }
        spans
    }
}

impl Drop for SpanCollector {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

/// Returns the value of an attribute as text.
pub fn attribute(span: &Span, name: &str) -> String {
    let found = span.attributes.iter().find(|attribute| attribute.key == name);
    match found.and_then(|attribute| attribute.value.clone()?.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        Some(Value::DoubleValue(number)) => number.to_string(),
        other => format!("{other:?}"),
    }
}

async fn accept(listener: TcpListener, received: mpsc::UnboundedSender<Span>) {
    while let Ok((stream, _)) = listener.accept().await {
        let received = received.clone();
        // Errors are ignored: the test fails because of the missing spans.
        tokio::spawn(async move { receive_requests(stream, &received).await });
    }
}

async fn receive_requests(stream: TcpStream, received: &mpsc::UnboundedSender<Span>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let (mut line, mut length) = (String::new(), 0);
        while stream.read_line(&mut line).await? > 0 && line != "\r\n" {
            if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
                length = value.trim().parse().map_err(io::Error::other)?;
            }
            line.clear();
        }
        if length == 0 {
            return Ok(());
        }
        let mut body = vec![0; length];
        stream.read_exact(&mut body).await?;
        let response = "HTTP/1.1 200 OK\r\ncontent-type: application/x-protobuf\r\ncontent-length: 0\r\n\r\n";
        stream.write_all(response.as_bytes()).await?;
        let request = ExportTraceServiceRequest::decode(body.as_slice()).map_err(io::Error::other)?;
        let scopes = request.resource_spans.into_iter().flat_map(|resource| resource.scope_spans);
        // Sending fails if the test has already ended.
        scopes.flat_map(|scope| scope.spans).for_each(|span| drop(received.send(span)));
    }
}
