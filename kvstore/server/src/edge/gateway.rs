//! etcd's JSON gateway. The URL path selects a gRPC method, the JSON body becomes its message, and the call is made as
//! over gRPC, with the same limits, tokens and metrics. The response is converted to JSON.
//!
//! Clients authenticate only by a token in the `Authorization` header, never by a certificate or by the listener: a
//! browser would present those for any web page.
//!
//! Source: etcd server/embed/serve.go of 3.6, grpc-gateway runtime/{handler,errors}.go of 2.29.

mod http_access;
mod json_lines;
mod read;
mod routes;
mod schema;
mod write;

use std::fmt::Display;

use bytes::Bytes;
use http::{
    HeaderName, HeaderValue, Method, Request, Response, StatusCode,
    header::{AUTHORIZATION, CONTENT_TYPE, WWW_AUTHENTICATE},
};
use http_body_util::Full;
use tonic::{Code, Status, body::Body};

use super::{
    ClientContext, Peer, full_body, grpc,
    grpc_encoding::{framed, status, too_long},
    http_response::{JSON, TEXT, page},
    unary,
};
use crate::core::{Caller, Failure, Request as Ask, auth::Privilege};
pub(super) use http_access::is_host_allowed;
use json_lines::JsonLines;
use schema::SCHEMA;

/// JSON is longer than protobuf: base64 adds a third, and clients may add white space.
const JSON_FACTOR: usize = 2;

const IGNORED: &str =
    "CommonName of client sending a request against gateway will be ignored and not used as expected\n";

pub(super) fn is_gateway_path(path: &str) -> bool {
    path.starts_with("/v3/") || path.starts_with("/v3beta/")
}

pub(super) async fn answer<B>(client: &ClientContext, request: Request<B>) -> Response<Body>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    let origin = match http_access::origin(&client.shared.clients.cors, &request) {
        Ok(origin) => origin,
        Err(status) => return error(&status),
    };
    let mut response = if *request.method() == Method::OPTIONS {
        Response::new(Body::empty())
    } else if client.peer.is_revoked() {
        error(&status(Failure::PermissionDenied))
    } else if has_certificate_user(client).await {
        page(StatusCode::BAD_REQUEST, TEXT, IGNORED.to_owned())
    } else {
        call(client, request).await.unwrap_or_else(|status| error(&status))
    };
    if let Some(origin) = origin {
        http_access::allow(response.headers_mut(), origin);
    }
    response
}

/// Whether the client has a certificate that would identify it over gRPC. etcd refuses such requests, too.
async fn has_certificate_user(client: &ClientContext) -> bool {
    let has_users = || client.handle.ask(Caller::Anonymous, Ask::Header(Privilege::User));
    client.peer.secure && client.peer.common_name.is_some() && has_users().await.is_err()
}

async fn call<B>(client: &ClientContext, request: Request<B>) -> Result<Response<Body>, Status>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    let known = routes::find(request.uri().path()).and_then(|path| Some((path, SCHEMA.call(path)?)));
    let (path, (call, input, output)) = known.ok_or_else(|| Status::not_found("Not Found"))?;
    if *request.method() != Method::POST {
        return Err(Status::unimplemented("Method Not Allowed"));
    }
    let client = &ClientContext { peer: Peer { common_name: None, ..client.peer.clone() }, ..client.clone() };
    let (head, body) = request.into_parts();
    let token = head.headers.get(AUTHORIZATION);
    let limit = client.shared.max_request_bytes + grpc::OVERHEAD_BYTES;
    let text = full_body::read(client, token, body, limit * JSON_FACTOR).await?;
    let messages = read::messages(input, &text, call.takes_many);
    let messages = messages.map_err(|error| Status::invalid_argument(error.to_string()))?;
    drop(text);
    if let Some(long) = messages.iter().map(Vec::len).find(|length| *length > limit) {
        return Err(too_long(long, limit));
    }
    let needs_leader = head.headers.get("grpc-metadata-hasleader");
    if needs_leader.is_some() && !client.shared.has_leader() {
        return Err(status(Failure::NoLeader));
    }
    let mut counted_call = client.shared.metrics.calls.begin(path);
    if let Some(method) = unary::Method::find(path) {
        let message = messages.into_iter().next().unwrap_or_default();
        let answer = unary::ask(client, client.caller(token), method, message.into()).await;
        if let Some(call_metrics) = &mut counted_call {
            call_metrics.answered(answer.as_ref().map_or_else(Status::code, |_| Code::Ok));
        }
        let mut text = String::new();
        write::write(output, &answer?, &mut text).ok_or_else(|| Status::internal("an answer is no message"))?;
        return Ok(page(StatusCode::OK, JSON, text));
    }
    let framed: Vec<u8> = messages.iter().flat_map(|message| framed([message, &[]])).collect();
    let mut request = Request::new(Full::new(Bytes::from(framed)));
    *request.uri_mut() = http::Uri::from_static(path);
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    request.headers_mut().extend(token.map(|token| (AUTHORIZATION, token.clone())));
    request
        .headers_mut()
        .extend(needs_leader.map(|value| (HeaderName::from_static(grpc::NEEDS_LEADER), value.clone())));
    let answers = grpc::answer_by_tonic(client, request).await;
    if let Some(status) = Status::from_header_map(answers.headers()).filter(|status| status.code() != Code::Ok) {
        return Ok(page(http_code(status.code()), JSON, json_lines::error(&status)));
    }
    let mut response = Response::new(Body::new(JsonLines::new(answers.into_body(), output, counted_call)));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(JSON));
    Ok(response)
}

/// An error response, as `google.rpc.Status`.
fn error(status: &Status) -> Response<Body> {
    let mut response = page(http_code(status.code()), JSON, json_lines::status(status));
    if status.code() == Code::Unauthenticated
        && let Ok(text) = HeaderValue::from_str(status.message())
    {
        response.headers_mut().insert(WWW_AUTHENTICATE, text);
    }
    response
}

fn http_code(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // nginx's code for a client that disconnected.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
