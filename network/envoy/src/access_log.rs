//! Turns entries of Envoy's access log into events.

use std::net::SocketAddr;

use model::{Direction, HttpEvent, HttpVerdict};
use serde_json::{Value, json};

use crate::bootstrap::AGENT;
use crate::pb::log::{Address, Entry};
use crate::resource::typed;

/// The names of routes, which are all that the log says about the verdict. That of an allowed request goes on with the names of
/// the headers that differ, each after a blank.
pub(crate) const ALLOWED: &str = "allowed";
pub(crate) const DENIED: &str = "denied";
pub(crate) const AUDITED: &str = "audited";

/// Envoy's own field knows only nine methods.
const METHOD: &str = ":method";
/// None of them is a credential.
const HEADERS: [&str; 5] = ["content-type", "traceparent", "user-agent", "x-forwarded-for", "x-request-id"];
/// Hubble keeps thousands of events, and a client chooses how long its texts are.
const MAX_TEXT: usize = 1024;

/// The name of the log of a CiliumEnvoyConfig begins with it. Each ends with a direction.
const OF_CONFIG: &str = "config-";

/// What makes a listener for policy send its log.
pub(crate) fn config(direction: Direction) -> Value {
    named(direction.as_str())
}

/// The same for that of a CiliumEnvoyConfig.
pub(crate) fn of_config(direction: Direction) -> Value {
    named(&format!("{OF_CONFIG}{}", direction.as_str()))
}

fn named(log: &str) -> Value {
    let service = json!({"envoy_grpc": {"cluster_name": AGENT}});
    let common = json!({"log_name": log, "grpc_service": service, "buffer_flush_interval": "0.1s"});
    let config =
        json!({"common_config": common, "additional_request_headers_to_log": ([&[METHOD][..], &HEADERS].concat())});
    json!({"name": "hubble", "typed_config": typed("extensions.access_loggers.grpc.v3.HttpGrpcAccessLogConfig", config)})
}

/// `None` for what was no request.
pub(crate) fn event(log: &str, entry: Entry) -> Option<HttpEvent> {
    let direction = if log.ends_with(Direction::Egress.as_str()) { Direction::Egress } else { Direction::Ingress };
    let is_of_config = log.starts_with(OF_CONFIG);
    let (common, mut request) = (entry.common?, entry.request?);
    let mut route = common.route.split(' ');
    let verdict = match route.next() {
        _ if is_of_config => HttpVerdict::Forwarded(Vec::new()),
        Some(ALLOWED) => HttpVerdict::Forwarded(route.map(str::to_owned).collect()),
        Some(AUDITED) => HttpVerdict::Audited,
        // Without a route, Envoy has answered itself.
        _ => HttpVerdict::Denied,
    };
    let method = text(&request.headers.remove(METHOD)?);
    let header = |name: &&str| Some(((*name).to_owned(), text(request.headers.get(*name)?)));
    Some(HttpEvent {
        time: common.start?.try_into().ok()?,
        latency: common.duration.and_then(|duration| duration.try_into().ok()).unwrap_or_default(),
        direction,
        client: address(common.direct_remote?)?,
        server: address(common.upstream.filter(|_| is_of_config).or(common.local)?)?,
        protocol: ["", "HTTP/1.0", "HTTP/1.1", "HTTP/2"].get(entry.version as usize).copied().unwrap_or_default(),
        method,
        url: text(&[&request.scheme[..], b"://", &request.authority, &request.path].concat()),
        headers: HEADERS.iter().filter_map(header).collect(),
        status: entry.response.and_then(|response| u16::try_from(response.code?.value).ok()).filter(|code| *code != 0),
        verdict,
    })
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MAX_TEXT)]).into_owned()
}

fn address(address: Address) -> Option<SocketAddr> {
    let socket = address.socket?;
    Some(SocketAddr::new(socket.address.parse().ok()?, socket.port.try_into().ok()?))
}
