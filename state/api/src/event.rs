//! An event of `monitor.sock`. Each line is a JSON object.

use serde::{Deserialize, Serialize};

/// An event of the datapath.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// Unix time in milliseconds.
    #[serde(default)]
    pub time: u64,
    /// `drop`, `trace`, `policy-verdict` or `agent`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The drop reason, trace point or verdict.
    pub summary: String,
    /// The number of the drop reason, or 0.
    #[serde(default)]
    pub reason: u8,
    /// `ingress` or `egress`, if known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub direction: Option<String>,
    /// The local endpoint whose eBPF program sent the event.
    pub endpoint: u16,
    /// The local endpoint that sent the packet, or 0.
    #[serde(default)]
    pub source_endpoint: u16,
    /// The local endpoint that receives the packet, or 0.
    #[serde(default)]
    pub destination_endpoint: u16,
    /// The identity of the source.
    pub source: LabelledIdentity,
    /// The identity of the destination.
    pub destination: LabelledIdentity,
    /// The headers of the packet, if it could be parsed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tuple: Option<EventTuple>,
    /// The packet's length.
    pub bytes: u32,
    /// Other details, such as the position in the program, or the matching part of a rule.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub detail: Vec<String>,
}

/// An identity with its current labels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LabelledIdentity {
    /// The number of the identity.
    pub identity: u32,
    /// The labels as `source:key=value`; empty if the identity is unknown.
    pub labels: Vec<String>,
}

/// Addresses and ports of a packet.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventTuple {
    /// Source address.
    pub source: String,
    /// Source port.
    pub source_port: u16,
    /// Destination address.
    pub destination: String,
    /// Destination port.
    pub destination_port: u16,
    /// Protocol name or number.
    pub protocol: String,
}
