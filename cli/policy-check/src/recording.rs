//! The connections in some recorded flows. Pods with the same labels count as one, because policy cannot tell them apart.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use hubble_flows::pb::{self, DropReason, TraceReason, TrafficDirection, Verdict};
use hubble_flows::{EndpointFields, kind, time};
use model::{ClusterName, Label, Labels, PortProto, Protocol, ReservedIdentity};
use policy::explain::Request;

use crate::{End, Flow};

const MAX_CONNECTIONS: usize = 200_000;

#[derive(Default)]
pub struct Recording {
    pub(crate) connections: BTreeMap<Key, Seen>,
    /// By the labels of their identity.
    pub(crate) pods: BTreeMap<Labels, End>,
    pod_names: BTreeSet<End>,
    /// The clusters of the nodes that saw the flows.
    observers: BTreeSet<String>,
    /// The times of the first and the last flow that each node saw pass.
    spans: BTreeMap<String, RangeInclusive<i64>>,
    requests: u64,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Key {
    pub(crate) from: End,
    pub(crate) to: End,
    pub(crate) port: PortProto,
    pub(crate) query: Option<String>,
}

#[derive(Default)]
pub(crate) struct Seen {
    pub(crate) flows: u64,
    /// The time of the latest flow at egress and at ingress, and whether it was denied.
    latest: [(i64, bool); 2],
}

// === impl Recording ===

impl Recording {
    /// Notes a flow. Replies, translations, and drops that policy has not caused say nothing about policy, and are left out.
    ///
    /// # Errors
    /// If there are too many different connections.
    pub fn add(&mut self, flow: &pb::Flow) -> Result<(), String> {
        let Some(is_denied) = is_denied(flow) else { return Ok(()) };
        self.requests += u64::from(flow.http().is_some());
        if let Some(at) = flow.time.filter(|_| !is_denied && self.spans.len() < MAX_CONNECTIONS).map(time::nanos) {
            let span = self.spans.entry(flow.node_name.clone()).or_insert(at..=at);
            *span = at.min(*span.start())..=at.max(*span.end());
        }
        let Some(key) = self.key(flow) else { return Ok(()) };
        self.observers.extend(flow.node_name.split_once('/').map(|(cluster, _)| cluster.to_owned()));
        let seen = self.connections.entry(key).or_default();
        let side = &mut seen.latest[usize::from(flow.traffic_direction() != TrafficDirection::Egress)];
        *side = (flow.time.map_or(0, time::nanos), is_denied).max(*side);
        seen.flows += 1;
        if self.connections.len() > MAX_CONNECTIONS {
            return Err(format!(
                "there are more than {MAX_CONNECTIONS} different connections: record one namespace at a time"
            ));
        }
        Ok(())
    }

    /// What a judgement by these flows may get wrong.
    pub fn limits(&self) -> Vec<String> {
        let mut limits = Vec::new();
        if let Some((node, span)) = self.spans.iter().max_by_key(|(_, span)| *span.start()) {
            let last = self.spans.values().map(|span| *span.end()).max().unwrap_or(*span.end());
            let seconds = last.saturating_sub(*span.start()) / 1_000_000_000;
            limits.push(format!(
                "the flows that passed node {node} cover only the last {seconds} s, whatever --since has asked for: rarer \
                 connections are missing"
            ));
        }
        if self.requests > 0 {
            limits.push(format!(
                "{} HTTP requests are NOT judged, only their connections: rules for HTTP are neither suggested nor simulated",
                self.requests
            ));
        }
        if self.connections.keys().any(|key| matches!(key.from, End::Address(_))) {
            limits.push(
                "clients outside are judged by the address that each node saw. For one that came through a node port of another \
                 node that is WRONG: policy sees only the entity world there, and a denied client can seem allowed"
                    .to_owned(),
            );
        }
        limits
    }

    /// The cluster that is meant: the given one, or the only one.
    ///
    /// # Errors
    /// If there is no connection, or the choice is not clear.
    pub fn cluster(&self, given: Option<ClusterName>) -> Result<ClusterName, String> {
        let names = Vec::from_iter(self.observers.iter().map(String::as_str));
        let has_pod = |cluster: &ClusterName| self.pods.keys().any(|labels| labels.cluster() == Some(cluster.as_str()));
        match (given, &names[..]) {
            _ if self.connections.is_empty() => {
                Err("no flow shows a connection of a pod: record them with `causeway hubble observe -o json`"
                    .to_owned())
            }
            (Some(given), _) if has_pod(&given) => Ok(given),
            (Some(given), _) => {
                Err(format!("no flow is of a pod of cluster {given}; nodes of {} saw them", names.join(", ")))
            }
            (None, [] | [_]) => {
                names.first().unwrap_or(&ClusterName::DEFAULT).parse().map_err(|error| format!("{error}"))
            }
            (None, _) => {
                Err(format!("the flows are of the clusters {}: choose one with --cluster-name", names.join(", ")))
            }
        }
    }

    fn key(&mut self, flow: &pb::Flow) -> Option<Key> {
        // A flow has too few headers to be judged again. Its connection has a flow of its own.
        let (protocol, port) = flow.policy_port().filter(|_| flow.http().is_none())?;
        let port = PortProto::new(port, Protocol::from_number(protocol)?);
        match port.proto {
            Protocol::Tcp | Protocol::Udp | Protocol::Sctp if port.port > 0 => {}
            Protocol::Icmp | Protocol::Icmpv6 if port.port < 256 => {}
            _ => return None,
        }
        let from = self.end(flow.sender(), flow.source_ip(), &[])?;
        let to = self.end(flow.receiver(), flow.destination_ip(), &flow.destination_names)?;
        // Policy sees the backend of a Service, never its address.
        let is_untranslated = flow.destination_service.is_some() && !matches!(to, End::Pod { .. });
        let has_pod = [&from, &to].iter().any(|end| matches!(end, End::Pod { .. }));
        let query = flow.dns().map(|dns| dns.query.trim_end_matches('.').to_lowercase());
        (has_pod && !is_untranslated).then_some(Key { from, to, port, query })
    }

    fn end(&mut self, end: &EndpointFields, address: &str, names: &[String]) -> Option<End> {
        let labels: Labels = end.labels.iter().filter_map(|label| label.parse::<Label>().ok()).collect();
        if let Some(known) = self.pods.get(&labels) {
            return Some(known.clone());
        }
        if let Some((cluster, namespace)) = labels.cluster().zip(labels.namespace()) {
            let name =
                if end.pod_name.is_empty() { format!("identity-{}", end.identity) } else { end.pod_name.clone() };
            // A pod keeps its name when its labels change.
            let named = |name| End::Pod { cluster: Some(cluster.to_owned()), namespace: namespace.to_owned(), name };
            let pod = Some(named(name.clone())).filter(|pod| !self.pod_names.contains(pod));
            let pod = pod.unwrap_or_else(|| named(format!("{name}-{}", self.pods.len())));
            self.pod_names.insert(pod.clone());
            return Some(self.pods.entry(labels).or_insert(pod).clone());
        }
        let reserved = end.reserved_label().and_then(|label| label.strip_prefix("reserved:")?.parse().ok());
        match (reserved, names) {
            (Some(End::Reserved(reserved)), _) if reserved != ReservedIdentity::World => Some(End::Reserved(reserved)),
            // A pod whose labels its observer did not know.
            _ if !end.namespace.is_empty() || model::NumericIdentity::new(end.identity).is_allocated() => None,
            (_, []) => address.parse().ok().map(End::Address),
            (_, names) => Some(End::Resolved(names.to_vec(), address.parse().ok()?)),
        }
    }
}

/// `None` if the flow does not tell. What audit mode let through has passed.
fn is_denied(flow: &pb::Flow) -> Option<bool> {
    let is_of_policy = matches!(flow.drop_reason_desc(), DropReason::PolicyDenied | DropReason::PolicyDeny);
    let opens = flow.is_reply == Some(false) && flow.trace_reason() != TraceReason::Related;
    match flow.verdict() {
        Verdict::Dropped => (is_of_policy || (flow.kind() == kind::L7 && opens)).then_some(true),
        Verdict::Forwarded | Verdict::Redirected => opens.then_some(false),
        Verdict::Audit => Some(false),
        _ => None,
    }
}

// === impl Key ===

impl Key {
    pub(crate) fn flow(&self) -> Flow {
        Flow {
            from: self.from.clone(),
            to: self.to.clone(),
            port: self.port,
            request: self.query.clone().map(Request::Dns),
        }
    }
}

// === impl Seen ===

impl Seen {
    /// Whether it passed at egress, and at ingress. A side that nobody saw counts as passed.
    pub(crate) fn sides(&self) -> [bool; 2] {
        self.latest.map(|(_, is_denied)| !is_denied)
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.sides() == [true; 2]
    }
}
