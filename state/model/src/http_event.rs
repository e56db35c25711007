//! Events of Envoy about requests.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use crate::Direction;

/// A request that has ended, with its answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpEvent {
    /// When the request began.
    pub time: SystemTime,
    /// Until the end of the answer.
    pub latency: Duration,
    /// Whose policy has judged it: the client's for egress, the server's for ingress.
    pub direction: Direction,
    pub client: SocketAddr,
    pub server: SocketAddr,
    /// Such as `HTTP/1.1`.
    pub protocol: &'static str,
    pub method: String,
    pub url: String,
    /// Some headers of the request, in lower case.
    pub headers: Vec<(String, String)>,
    /// `None` if the client has left before the answer.
    pub status: Option<u16>,
    pub verdict: HttpVerdict,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpVerdict {
    /// With the names of the headers that differ from what the rule asks for, which are logged or changed.
    Forwarded(Vec<String>),
    Denied,
    /// Denied, but forwarded because of audit mode.
    Audited,
}
