//! Routes gRPC requests to their methods.

use bytes::Bytes;
use http::{HeaderMap, Request, Response, header::CONTENT_TYPE};
use tonic::{Code, Status, Streaming, body::Body, server::Grpc};

use super::{
    ClientContext,
    codec::Raw,
    concurrency, fast_path,
    grpc_encoding::{status, too_long},
    health, lease, maintenance, peer, range_stream, reflection,
    request_body::RequestBody,
    unary, watch,
};
use crate::core::Failure;

/// Allowance for gRPC's overhead per request, as in etcd.
pub(super) const OVERHEAD_BYTES: usize = 512 << 10;

/// The header of a client that would rather try another member than wait for this one to find a leader.
pub(super) const NEEDS_LEADER: &str = "hasleader";

const WATCH: &str = "/etcdserverpb.Watch/Watch";

/// Whether the content type is gRPC's. `application/grpc-web` is another protocol.
pub(super) fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(CONTENT_TYPE).and_then(|kind| kind.as_bytes().strip_prefix(b"application/grpc"));
    kind.is_some_and(|rest| matches!(rest.first(), None | Some(b'+' | b';')))
}

/// A request, classified by how it is handled.
pub(super) enum Call {
    /// A unary call. Only its body is kept: waiting requests are moved several times, and the head is most of their
    /// size.
    Unary(unary::Method, RequestBody),
    Other(Box<Request<RequestBody>>),
}

fn refusal(client: &ClientContext, request: &Request<RequestBody>) -> Option<Failure> {
    if client.peer.is_revoked() {
        return Some(Failure::PermissionDenied);
    }
    (request.headers().contains_key(NEEDS_LEADER) && !client.shared.has_leader()).then_some(Failure::NoLeader)
}

pub(super) fn classify(client: &ClientContext, mut request: Request<RequestBody>) -> Call {
    match unary::Method::find(request.uri().path()) {
        Some(method) if fast_path::is_plain(&request) && refusal(client, &request).is_none() => {
            Call::Unary(method, request.into_body())
        }
        Some(_) => Call::Other(Box::new(request)),
        None => {
            request.body_mut().set_stream();
            Call::Other(Box::new(request))
        }
    }
}

/// Handles streams, and requests that are refused at once.
pub(super) async fn answer(client: &ClientContext, request: Request<RequestBody>) -> Response<fast_path::Body> {
    if let Some(failure) = refusal(client, &request) {
        return status(failure).into_http().map(fast_path::Body::Other);
    }
    match unary::Method::find(request.uri().path()) {
        None if request.uri().path() == WATCH && fast_path::is_plain(&request) => {
            let limit = Some(client.shared.max_request_bytes + OVERHEAD_BYTES);
            let token = peer::token(request.headers()).cloned();
            let needs_leader = request.headers().contains_key(NEEDS_LEADER);
            let requests = Streaming::new_request(Raw, request.into_body(), None, limit);
            fast_path::watch(watch::begin(client, token, needs_leader, requests))
        }
        _ => Box::pin(answer_by_tonic(client, request)).await.map(fast_path::Body::Other),
    }
}

/// Handles any call through tonic's general codec.
pub(super) async fn answer_by_tonic<B>(client: &ClientContext, request: Request<B>) -> Response<Body>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send,
{
    let path = request.uri().path().to_owned();
    let token = peer::token(request.headers()).cloned();
    let limit = client.shared.max_request_bytes + OVERHEAD_BYTES;
    let mut grpc = Grpc::new(Raw)
        .max_decoding_message_size(limit)
        .accept_compressed(tonic::codec::CompressionEncoding::Gzip)
        .send_compressed(tonic::codec::CompressionEncoding::Gzip);
    let response = match path.as_str() {
        WATCH => grpc.streaming(watch::WatchService(client.clone(), token), request).await,
        "/etcdserverpb.Lease/LeaseKeepAlive" => {
            grpc.streaming(lease::KeepAliveService(client.clone(), token), request).await
        }
        "/etcdserverpb.KV/RangeStream" => {
            grpc.server_streaming(
                range_stream::RangeStreamService(client.clone(), client.caller(token.as_ref())),
                request,
            )
            .await
        }
        "/etcdserverpb.Maintenance/Snapshot" => {
            grpc.server_streaming(maintenance::SnapshotService(client.clone(), client.caller(token.as_ref())), request)
                .await
        }
        "/grpc.health.v1.Health/Watch" => {
            grpc.server_streaming(health::HealthWatchService(client.clone()), request).await
        }
        _ if reflection::METHODS.contains(&path.as_str()) => {
            grpc.streaming(reflection::ReflectionService, request).await
        }
        concurrency::OBSERVE => {
            grpc.server_streaming(concurrency::ObserveService(client.clone(), client.caller(token.as_ref())), request)
                .await
        }
        _ => match unary::Method::find(&path) {
            Some(method) => {
                let caller = client.caller(token.as_ref());
                grpc.unary(unary::UnaryService { client: client.clone(), caller, method }, request).await
            }
            None => unknown(&path).into_http(),
        },
    };
    too_large(response)
}

fn unknown(path: &str) -> Status {
    let mut parts = path.trim_start_matches('/').splitn(2, '/');
    let (service, method) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    if reflection::SERVICES.contains(&service) {
        Status::unimplemented(format!("unknown method {method} for service {service}"))
    } else {
        Status::unimplemented(format!("unknown service {service}"))
    }
}

/// Replaces tonic's error for a message that is too large by the code and text of Go's gRPC.
fn too_large(mut response: Response<Body>) -> Response<Body> {
    let Some(status) = Status::from_header_map(response.headers()) else { return response };
    let numbers: Vec<&str> = status.message().split(|c: char| !c.is_ascii_digit()).filter(|n| !n.is_empty()).collect();
    if status.code() == Code::OutOfRange && status.message().contains("message length too large") && numbers.len() == 2
    {
        response = too_long(numbers[0], numbers[1]).into_http();
    }
    response
}
