//! A flow as a row of the table, with what the panel says about it.

use hubble_flows::pb::{DropReason, Flow, Policy, TrafficDirection, Verdict};
use hubble_flows::{EndpointFields, kind, time};
use serde::{Deserialize, Serialize};

use crate::name;
use crate::service::End;

/// Policies of one verdict, and labels of one end, that are shown.
const MAX_POLICIES: usize = 8;
const MAX_LABELS: usize = 32;

#[derive(Debug, Serialize)]
pub(crate) struct Row {
    flow: FlowId,
    /// Milliseconds since 1970.
    time: i64,
    from: Party,
    to: Party,
    port: String,
    verdict: Outcome,
    reason: String,
    direction: &'static str,
    policies: Vec<String>,
    event: &'static str,
    summary: String,
    reply: bool,
}

/// What is needed to ask for a flow again.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct FlowId {
    pub(crate) node: String,
    pub(crate) uuid: String,
    /// Nanoseconds since 1970, as text: JavaScript's numbers are too short for them.
    pub(crate) nanos: String,
}

/// A verdict in the words of the page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Outcome {
    Forwarded,
    Dropped,
    Audit,
    /// No verdict: the address of a Service before or after its translation.
    Traced,
}

#[derive(Debug, Serialize)]
struct Party {
    cluster: String,
    namespace: String,
    name: String,
    address: String,
    identity: u32,
    labels: Vec<String>,
}

impl Row {
    pub(crate) fn of(flow: &Flow) -> Self {
        let party = |end: End<'_>, fields: &EndpointFields, address| Party {
            cluster: name(&fields.cluster_name),
            namespace: name(&fields.namespace),
            name: if fields.pod_name.is_empty() { end.name() } else { name(&fields.pod_name) },
            address: name(address),
            identity: fields.identity,
            labels: fields.labels.iter().take(MAX_LABELS).map(|label| name(label)).collect(),
        };
        let [from, to] = End::both(flow);
        Self {
            flow: FlowId::of(flow),
            time: millis(flow),
            from: party(from, flow.sender(), flow.source_ip()),
            to: party(to, flow.receiver(), flow.destination_ip()),
            port: port(flow),
            verdict: Outcome::of(flow),
            reason: reason(flow),
            direction: direction(flow),
            policies: policies(flow),
            event: kind::NAMES.iter().find(|(_, number)| *number == flow.kind()).map_or("", |(name, _)| name),
            summary: name(&flow.summary),
            reply: flow.is_reply == Some(true),
        }
    }
}

impl FlowId {
    pub(crate) fn of(flow: &Flow) -> Self {
        Self {
            node: name(&flow.node_name),
            uuid: name(&flow.uuid),
            nanos: flow.time.map_or(0, time::nanos).to_string(),
        }
    }
}

impl Outcome {
    pub(crate) fn of(flow: &Flow) -> Self {
        match flow.verdict() {
            Verdict::Forwarded | Verdict::Redirected => Self::Forwarded,
            Verdict::Dropped | Verdict::Error => Self::Dropped,
            Verdict::Audit => Self::Audit,
            Verdict::Traced | Verdict::Translated | Verdict::Unknown => Self::Traced,
        }
    }
}

pub(crate) fn millis(flow: &Flow) -> i64 {
    flow.time.map_or(0, time::nanos) / 1_000_000
}

/// Such as `80/TCP` or `ICMPv4`.
pub(crate) fn port(flow: &Flow) -> String {
    let protocol = flow.transport_name().unwrap_or("other");
    flow.ports().map_or_else(|| protocol.to_owned(), |(_, port)| format!("{port}/{protocol}"))
}

pub(crate) fn reason(flow: &Flow) -> String {
    match DropReason::try_from(flow.drop_reason_desc) {
        Ok(DropReason::Unknown) if flow.l7.is_some() && flow.verdict() == Verdict::Dropped => {
            "no rule allows the request".to_owned()
        }
        Ok(DropReason::Unknown) => String::new(),
        Ok(DropReason::PolicyDenied) => "no rule allows it".to_owned(),
        Ok(DropReason::PolicyDeny) => "a rule denies it".to_owned(),
        Ok(reason) => reason.as_str_name().to_lowercase().replace('_', " "),
        Err(_) => format!("reason {}", flow.drop_reason_desc),
    }
}

pub(crate) fn direction(flow: &Flow) -> &'static str {
    match flow.traffic_direction() {
        TrafficDirection::Ingress => "ingress",
        TrafficDirection::Egress => "egress",
        TrafficDirection::Unknown => "",
    }
}

/// The policies behind its verdict, each as `KIND NAMESPACE/NAME`.
pub(crate) fn policies(flow: &Flow) -> Vec<String> {
    let text = |Policy { kind, namespace, name: own, .. }: &Policy| {
        name(format!("{kind} {namespace}{}{own}", if namespace.is_empty() { "" } else { "/" }).trim())
    };
    flow.policies().iter().take(MAX_POLICIES).map(text).collect()
}
