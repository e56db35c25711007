//! Events of the DNS proxy about queries and answers.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, SystemTime};

use crate::{EndpointId, Protocol};

/// A query of a pod, or the answer to one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DnsEvent {
    pub time: SystemTime,
    pub endpoint: EndpointId,
    pub client: SocketAddr,
    pub server: SocketAddr,
    pub protocol: Protocol,
    /// With the final dot; empty if the question cannot be read.
    pub name: String,
    /// The type that is asked for, such as `AAAA`.
    pub record_type: String,
    pub step: DnsStep,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DnsStep {
    Forwarded,
    /// No DNS rule allows the name.
    Denied,
    /// Denied, but forwarded because of audit mode.
    Audited,
    Answered(DnsAnswer),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DnsAnswer {
    /// The time since the query.
    pub latency: Duration,
    pub code: u8,
    pub addresses: Vec<IpAddr>,
    /// The shortest time to live of its records.
    pub ttl_secs: u32,
    pub aliases: Vec<String>,
    /// The types of its records, each once.
    pub record_types: Vec<String>,
}
