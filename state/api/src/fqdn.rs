//! `/fqdn/cache`: the names that pods have resolved through the DNS proxy.

use serde::{Deserialize, Serialize};

/// One answer to one endpoint.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct DnsLookup {
    /// The endpoint that asked.
    pub endpoint_id: u16,
    /// `lookup`, or `connection` if the answer has expired and a connection keeps its addresses.
    pub source: String,
    /// The name that was asked for, with its final dot.
    pub fqdn: String,
    /// Its addresses.
    pub ips: Vec<String>,
    /// The time to live in seconds, at least the agent's minimum.
    pub ttl: u32,
    /// When the answer came, as in RFC 3339.
    pub lookup_time: String,
    /// When its time to live ends.
    pub expiration_time: String,
}
