//! etcd's JSON gateway: the gRPC API as `POST /v3/…`, with the JSON mapping of Protocol Buffers.

use std::{convert::Infallible, sync::LazyLock};

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body_util::{BodyExt as _, Limited, StreamBody};
use hyper::{
    Request, Response, StatusCode,
    body::{Frame, Incoming},
    header,
    http::uri::PathAndQuery,
};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DeserializeOptions, DynamicMessage, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use serde_json::{Value, json};
use tonic::{
    Code, Status,
    body::Body,
    client::Grpc,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use super::response;
use crate::{
    grpc::{
        Routes,
        methods::{METHODS, Method},
    },
    proto,
};

const JSON: &str = "application/json";

static API: LazyLock<DescriptorPool> =
    LazyLock::new(|| DescriptorPool::decode(proto::DESCRIPTORS).expect("protoc has written the descriptors"));

/// Returns the method at a path. `/v3beta` and `/v3/kv/lease` are older paths that etcd still serves.
pub(super) fn find(path: &str) -> Option<&'static Method> {
    let path = path.strip_prefix("/v3/").or_else(|| path.strip_prefix("/v3beta/"))?;
    let path = path.strip_prefix("kv/").filter(|path| path.starts_with("lease/")).unwrap_or(path);
    METHODS.iter().find(|method| method.gateway_path == path)
}

pub(super) async fn respond(
    routes: Routes,
    method: &Method,
    request: Request<Incoming>,
    max_request_bytes: usize,
) -> Response<Body> {
    call(routes, method, request, max_request_bytes)
        .await
        .unwrap_or_else(|status| response(http_status(status.code()), JSON, error_json(&status).to_string()))
}

async fn call(
    routes: Routes,
    method: &Method,
    request: Request<Incoming>,
    max_request_bytes: usize,
) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let descriptor = describe(method)
        .filter(|_| head.method == hyper::Method::POST)
        .ok_or_else(|| Status::unimplemented("Method Not Allowed"))?;
    // Otherwise any web page could write to a cluster on its visitor's machine.
    if head.headers.contains_key(header::ORIGIN) {
        return Err(Status::permission_denied("requests from web pages are not allowed"));
    }
    // Base64 and field names make JSON larger than the message.
    let body = Limited::new(body, 2 * max_request_bytes + 4_096).collect().await;
    let body = body.map_err(|error| Status::resource_exhausted(format!("failed to read the request: {error}")))?;
    let messages =
        parse(&body.to_bytes(), &descriptor.input()).map_err(|error| Status::invalid_argument(error.to_string()))?;

    let mut request = tonic::Request::new(stream::iter(messages));
    if let Some(value) = head.headers.get("grpc-metadata-hasleader").and_then(|value| value.as_bytes().try_into().ok())
    {
        request.metadata_mut().insert("hasleader", value);
    }
    let mut client = Grpc::new(routes).max_decoding_message_size(usize::MAX);
    let (path, codec) = (PathAndQuery::from_static(method.path), JsonCodec(descriptor.output()));
    if !descriptor.is_server_streaming() {
        let message = client.client_streaming(request, path, codec).await?.into_inner();
        return Ok(response(StatusCode::OK, JSON, message));
    }
    let lines = client.streaming(request, path, codec).await?.into_inner().map(|message| {
        let line = match message {
            Ok(message) => [b"{\"result\":", &message[..], b"}\n"].concat(),
            Err(status) => format!("{}\n", json!({ "error": error_json(&status) })).into_bytes(),
        };
        Ok::<_, Infallible>(Frame::data(Bytes::from(line)))
    });
    Ok(response(StatusCode::OK, JSON, "").map(|_| Body::new(StreamBody::new(lines))))
}

fn describe(method: &Method) -> Option<MethodDescriptor> {
    let (service, name) = method.names();
    API.get_service_by_name(service)?.methods().find(|method| method.name() == name)
}

/// Parses a sequence of JSON objects. An empty body is one empty message.
fn parse(body: &[u8], descriptor: &MessageDescriptor) -> Result<Vec<DynamicMessage>, serde_json::Error> {
    let body = if body.trim_ascii().is_empty() { b"{}" } else { body };
    let options = DeserializeOptions::new().deny_unknown_fields(false);
    let values = serde_json::Deserializer::from_slice(body).into_iter::<Value>();
    values.map(|value| DynamicMessage::deserialize_with_options(descriptor.clone(), value?, &options)).collect()
}

/// Clients for etcd before 3.6 read the field `error`.
fn error_json(status: &Status) -> Value {
    json!({ "code": status.code() as i32, "message": status.message(), "error": status.message() })
}

/// The mapping of `google.rpc.Code`.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Encodes requests of any type, and decodes responses of this type to JSON.
#[derive(Clone)]
struct JsonCodec(MessageDescriptor);

impl Codec for JsonCodec {
    type Encode = DynamicMessage;
    type Decode = Vec<u8>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        self.clone()
    }

    fn decoder(&mut self) -> Self {
        self.clone()
    }
}

impl Encoder for JsonCodec {
    type Item = DynamicMessage;
    type Error = Status;

    fn encode(&mut self, message: DynamicMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(buffer).map_err(internal)
    }
}

impl Decoder for JsonCodec {
    type Item = Vec<u8>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Vec<u8>>, Status> {
        let message = DynamicMessage::decode(self.0.clone(), buffer).map_err(internal)?;
        let mut json = serde_json::Serializer::new(Vec::new());
        message
            .serialize_with_options(&mut json, &SerializeOptions::new().use_proto_field_name(true))
            .map_err(internal)?;
        Ok(Some(json.into_inner()))
    }
}

fn internal(error: impl ToString) -> Status {
    Status::internal(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_methods_matches_the_services() {
        for method in METHODS {
            assert_eq!(describe(method).unwrap().is_server_streaming(), method.kind != "unary", "{method:?}");
        }
        let services = API.services().filter(|service| service.name() != "Health");
        assert_eq!(services.map(|service| service.methods().len()).sum::<usize>(), METHODS.len());
    }
}
