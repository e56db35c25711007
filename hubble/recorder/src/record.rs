//! An event with the names that were true when it happened, and the flow that it becomes for a reader.

mod dns;
mod http;
mod packet;
mod texts;

use std::net::IpAddr;
use std::sync::Arc;

use hubble_flows::pb::{self, Flow, LostEventSource, TrafficDirection};
use hubble_flows::{Endpoint, kind, time};
use model::{
    DatapathEvent, Direction, DnsEvent, DnsStep, EventKind, EventTuple, HttpEvent, HttpVerdict, ServiceName, Verdict,
};

pub(crate) use self::texts::{icmp_name, rcode_name};

pub(crate) struct Record {
    pub(crate) node: Arc<ObservingNode>,
    /// Counts this agent's records, from 0.
    pub(crate) number: u64,
    /// Nanoseconds since 1970.
    pub(crate) time: i64,
    pub(crate) event: Event,
    pub(crate) source: End,
    pub(crate) destination: End,
    pub(crate) interface: Option<Arc<pb::NetworkInterface>>,
    pub(crate) decision: Option<Arc<Decision>>,
}

pub(crate) struct ObservingNode {
    /// `CLUSTER/NODE`.
    pub(crate) name: String,
    pub(crate) labels: Vec<String>,
    /// A random number for this run of the agent. With a record's number it makes the flow's UUID.
    pub(crate) run: u64,
}

pub(crate) enum Event {
    Packet(DatapathEvent),
    /// A new connection names a Service.
    BeforeBalancing(EventTuple),
    /// It goes to this backend instead, and perhaps with another source address.
    AfterBalancing(EventTuple, Option<IpAddr>),
    /// A new connection leaves with this source address.
    Masqueraded(EventTuple, IpAddr),
    Dns(Arc<DnsEvent>),
    Request(Arc<HttpEvent>),
    Response(Arc<HttpEvent>),
}

#[derive(Clone)]
pub(crate) struct End {
    pub(crate) endpoint: Endpoint,
    pub(crate) service: Option<ServiceName>,
    /// The names under which the other end has resolved this one.
    pub(crate) names: Option<Arc<[String]>>,
}

/// The policies behind a verdict.
pub(crate) struct Decision {
    pub(crate) policies: Vec<pb::Policy>,
    /// Whether they send the packet to a proxy.
    pub(crate) redirects: bool,
}

/// Events that went missing.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Loss {
    pub(crate) source: LostEventSource,
    pub(crate) count: u64,
    /// When the first and the last of them were missed.
    pub(crate) times: (i64, i64),
}

// === impl Event ===

impl Event {
    pub(crate) fn kind(&self) -> i32 {
        match self {
            Self::Packet(DatapathEvent { kind: EventKind::Drop { .. }, .. }) => kind::DROP,
            Self::Packet(DatapathEvent { kind: EventKind::PolicyVerdict { .. }, .. }) => kind::POLICY_VERDICT,
            Self::Packet(_) | Self::Masqueraded(..) => kind::TRACE,
            Self::BeforeBalancing(_) | Self::AfterBalancing(..) => kind::TRACE_SOCK,
            Self::Dns(_) | Self::Request(_) | Self::Response(_) => kind::L7,
        }
    }

    /// Whether something was dropped, or would have been without audit mode.
    pub(crate) fn is_denial(&self) -> bool {
        match self {
            Self::Packet(packet) => {
                matches!(
                    packet.kind,
                    EventKind::Drop { .. } | EventKind::PolicyVerdict { verdict: Verdict::Deny(_), .. }
                )
            }
            Self::Dns(dns) => matches!(dns.step, DnsStep::Denied | DnsStep::Audited),
            Self::Request(request) => matches!(request.verdict, HttpVerdict::Denied | HttpVerdict::Audited),
            _ => false,
        }
    }

    pub(crate) fn sender(&self) -> Option<IpAddr> {
        match self {
            Self::Packet(packet) => packet.tuple.map(|tuple| tuple.src),
            Self::BeforeBalancing(tuple) | Self::AfterBalancing(tuple, _) | Self::Masqueraded(tuple, _) => {
                Some(tuple.src)
            }
            Self::Dns(dns) => Some(dns.client.ip()),
            Self::Request(request) | Self::Response(request) => Some(request.client.ip()),
        }
    }
}

// === impl Record ===

impl Record {
    pub(crate) fn flow(&self) -> Flow {
        let service = |end: &End| {
            end.service
                .as_ref()
                .map(|it| pb::Service { name: it.name().to_owned(), namespace: it.namespace().to_owned() })
        };
        let names = |end: &End| end.names.as_deref().unwrap_or_default().to_vec();
        let mut flow = Flow {
            time: Some(time::stamp(self.time)),
            uuid: texts::uuid(self.node.run, self.number),
            emitter: Some(pb::Emitter { name: "Causeway".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() }),
            source: Some(self.source.endpoint.clone()),
            destination: Some(self.destination.endpoint.clone()),
            node_name: self.node.name.clone(),
            node_labels: self.node.labels.clone(),
            source_names: names(&self.source),
            destination_names: names(&self.destination),
            source_service: service(&self.source),
            destination_service: service(&self.destination),
            interface: self.interface.as_deref().cloned(),
            ..Flow::default()
        };
        let sub_type = match &self.event {
            Event::Packet(event) => {
                packet::fill(&mut flow, event, self.decision.as_ref().is_some_and(|it| it.redirects))
            }
            Event::BeforeBalancing(tuple) => packet::fill_balancing(&mut flow, tuple, false, None),
            Event::AfterBalancing(tuple, source) => packet::fill_balancing(&mut flow, tuple, true, *source),
            Event::Masqueraded(tuple, source) => packet::fill_masquerading(&mut flow, tuple, *source),
            Event::Dns(event) => dns::fill(&mut flow, event),
            Event::Request(event) => http::fill(&mut flow, event, false),
            Event::Response(event) => http::fill(&mut flow, event, true),
        };
        flow.event_type = Some(pb::CiliumEventType { r#type: self.event.kind(), sub_type });
        flow.reply = flow.is_reply == Some(true);
        if let Some(decision) = &self.decision {
            let policies = match (flow.traffic_direction() == TrafficDirection::Egress, flow.is_denied()) {
                (true, false) => &mut flow.egress_allowed_by,
                (true, true) => &mut flow.egress_denied_by,
                (false, false) => &mut flow.ingress_allowed_by,
                (false, true) => &mut flow.ingress_denied_by,
            };
            policies.clone_from(&decision.policies);
        }
        flow
    }
}

fn traffic_direction(direction: Direction) -> TrafficDirection {
    if direction == Direction::Egress { TrafficDirection::Egress } else { TrafficDirection::Ingress }
}

// === impl Loss ===

impl Loss {
    /// `None` if nothing was lost.
    pub(crate) fn now(source: LostEventSource, count: u64) -> Option<Self> {
        (count > 0).then(time::now).map(|now| Self { source, count, times: (now, now) })
    }

    /// Adds it to a list that has one entry for each source.
    pub(crate) fn add_to(self, losses: &mut Vec<Self>) {
        match losses.iter_mut().find(|earlier| earlier.source == self.source) {
            Some(earlier) => (earlier.count, earlier.times.1) = (earlier.count + self.count, self.times.1),
            None => losses.push(self),
        }
    }

    pub(crate) fn message(self) -> pb::LostEvent {
        let [first, last] = [self.times.0, self.times.1].map(|at| Some(time::stamp(at)));
        pb::LostEvent { source: self.source.into(), num_events_lost: self.count, cpu: None, first, last }
    }
}
