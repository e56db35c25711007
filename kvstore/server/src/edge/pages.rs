//! Plain HTTP pages on the client port: health, version and metrics.

use std::fmt::Display;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use tonic::body::Body;

use super::{
    ClientContext, gateway,
    http_response::{JSON, TEXT, page},
    probes,
};
use crate::version;

/// Answers every request that is not gRPC.
pub(super) async fn answer<B>(client: &ClientContext, request: Request<B>) -> Response<Body>
where
    B: http_body::Body<Data = Bytes> + Unpin,
    B::Error: Display,
{
    let clients = &client.shared.clients;
    if !client.peer.only_pages {
        if !client.peer.secure
            && let Err(host) = gateway::is_host_allowed(&clients.host_whitelist, &request)
        {
            tracing::warn!(host, "a request is refused: its host is not in --host-whitelist");
            return page(StatusCode::MISDIRECTED_REQUEST, TEXT, not_welcome(host));
        }
        if clients.gateway && gateway::is_gateway_path(request.uri().path()) {
            return gateway::answer(client, request).await;
        }
    }
    let (path, query) = (request.uri().path(), request.uri().query().unwrap_or_default());
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let is_probe = path.starts_with("/livez") || path.starts_with("/readyz");
    match path {
        _ if is_probe && is_read => match probes::answer(client, path, query).await {
            Some((code, text)) => page(code, TEXT, text),
            None => unknown(),
        },
        "/health" | "/version" | "/metrics" if !is_read => {
            page(StatusCode::METHOD_NOT_ALLOWED, TEXT, "this page is only for GET\n".to_owned())
        }
        "/health" => health(client, query).await,
        "/version" => page(StatusCode::OK, JSON, version::version_json()),
        "/metrics" => page(StatusCode::OK, "text/plain; version=0.0.4; charset=utf-8", client.shared.metrics.text()),
        _ => unknown(),
    }
}

fn unknown() -> Response<Body> {
    page(StatusCode::NOT_FOUND, TEXT, "404 page not found\n".to_owned())
}

fn not_welcome(host: &str) -> String {
    format!(
        "this store does not answer to the host {host:?}: use TLS, or start it with --host-whitelist={host}. Otherwise a web \
         page whose name points here could ask it from a browser.\n"
    )
}

/// etcd's `/health`: healthy if there is a leader, no alarm except the excluded ones, and a linearizable read succeeds.
async fn health(client: &ClientContext, query: &str) -> Response<Body> {
    let excluded = |alarm: &str| query.split('&').any(|part| part == format!("exclude={alarm}"));
    let serializable = query.split('&').any(|part| part == "serializable=true");
    let unhealthy = |reason: &str| {
        page(StatusCode::SERVICE_UNAVAILABLE, JSON, format!(r#"{{"health":"false","reason":"{reason}"}}"#))
    };
    if client.shared.is_full() && !excluded("NOSPACE") {
        return unhealthy("ALARM NOSPACE");
    }
    if client.shared.is_corrupt() && !excluded("CORRUPT") {
        return unhealthy("ALARM CORRUPT");
    }
    if !client.shared.has_leader() {
        return unhealthy("RAFT NO LEADER");
    }
    if !serializable && let Err(reason) = probes::serves(client).await {
        return unhealthy(&format!("RANGE ERROR:{reason}"));
    }
    page(StatusCode::OK, JSON, r#"{"health":"true","reason":""}"#.to_owned())
}
