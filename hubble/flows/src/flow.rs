//! Reads the nested fields of a flow. A part that is missing reads as empty.

use std::sync::LazyLock;

use crate::EndpointFields;
use crate::pb::layer4::Protocol;
use crate::pb::layer7::Record;
use crate::pb::{Dns, Flow, Http, Policy, TcpFlags, TrafficDirection, Verdict};

static NOBODY: LazyLock<EndpointFields> = LazyLock::new(EndpointFields::default);

impl Flow {
    pub fn sender(&self) -> &EndpointFields {
        self.source.as_deref().unwrap_or(&NOBODY)
    }

    pub fn receiver(&self) -> &EndpointFields {
        self.destination.as_deref().unwrap_or(&NOBODY)
    }

    pub fn source_ip(&self) -> &str {
        self.ip.as_ref().map_or("", |ip| &ip.source)
    }

    pub fn destination_ip(&self) -> &str {
        self.ip.as_ref().map_or("", |ip| &ip.destination)
    }

    pub fn transport(&self) -> Option<&Protocol> {
        self.l4.as_ref()?.protocol.as_ref()
    }

    /// The name of the protocol at layer 4.
    pub fn transport_name(&self) -> Option<&'static str> {
        Some(match self.transport()? {
            Protocol::Tcp(_) => "TCP",
            Protocol::Udp(_) => "UDP",
            Protocol::IcmPv4(_) => "ICMPv4",
            Protocol::IcmPv6(_) => "ICMPv6",
            Protocol::Sctp(_) => "SCTP",
            Protocol::Vrrp(_) => "VRRP",
            Protocol::Igmp(_) => "IGMP",
        })
    }

    /// Source and destination port, if the protocol has ports.
    pub fn ports(&self) -> Option<(u32, u32)> {
        match self.transport()? {
            Protocol::Tcp(tcp) => Some((tcp.source_port, tcp.destination_port)),
            Protocol::Udp(udp) => Some((udp.source_port, udp.destination_port)),
            Protocol::Sctp(sctp) => Some((sctp.source_port, sctp.destination_port)),
            _ => None,
        }
    }

    /// What policy looks at: the number of the protocol, and the destination port or the ICMP type.
    pub fn policy_port(&self) -> Option<(u8, u16)> {
        let (protocol, port) = match self.transport()? {
            Protocol::Tcp(tcp) => (6, tcp.destination_port),
            Protocol::Udp(udp) => (17, udp.destination_port),
            Protocol::Sctp(sctp) => (132, sctp.destination_port),
            Protocol::IcmPv4(icmp) => (1, icmp.r#type),
            Protocol::IcmPv6(icmp) => (58, icmp.r#type),
            Protocol::Vrrp(_) => (112, 0),
            Protocol::Igmp(_) => (2, 0),
        };
        Some((protocol, port.try_into().ok()?))
    }

    pub fn tcp_flags(&self) -> Option<TcpFlags> {
        if let Protocol::Tcp(tcp) = self.transport()? { tcp.flags } else { None }
    }

    pub fn dns(&self) -> Option<&Dns> {
        if let Record::Dns(dns) = self.l7.as_ref()?.record.as_ref()? { Some(dns) } else { None }
    }

    pub fn http(&self) -> Option<&Http> {
        if let Record::Http(http) = self.l7.as_ref()?.record.as_ref()? { Some(http) } else { None }
    }

    /// One of [`crate::kind`].
    pub fn kind(&self) -> i32 {
        self.event_type.map_or(0, |event| event.r#type)
    }

    /// The drop reason, trace point or translation point.
    pub fn sub_kind(&self) -> i32 {
        self.event_type.map_or(0, |event| event.sub_type)
    }

    /// Whether the packet was dropped, or would have been without audit mode.
    pub fn is_denied(&self) -> bool {
        matches!(self.verdict(), Verdict::Dropped | Verdict::Error | Verdict::Audit)
    }

    /// The policies behind its verdict.
    pub fn policies(&self) -> &[Policy] {
        match (self.traffic_direction(), self.is_denied()) {
            (TrafficDirection::Egress, false) => &self.egress_allowed_by,
            (TrafficDirection::Egress, true) => &self.egress_denied_by,
            (TrafficDirection::Ingress, false) => &self.ingress_allowed_by,
            (TrafficDirection::Ingress, true) => &self.ingress_denied_by,
            (TrafficDirection::Unknown, _) => &[],
        }
    }
}

impl TcpFlags {
    /// The names of the flags, in the order of a summary.
    pub const NAMES: [&str; 9] = ["SYN", "ACK", "RST", "FIN", "PSH", "URG", "ECE", "CWR", "NS"];

    /// The flags in the order of [`Self::NAMES`].
    pub fn each(&mut self) -> [&mut bool; 9] {
        let Self { syn, ack, rst, fin, psh, urg, ece, cwr, ns } = self;
        [syn, ack, rst, fin, psh, urg, ece, cwr, ns]
    }

    /// The names of the flags that are set.
    pub fn names(mut self) -> impl Iterator<Item = &'static str> {
        Self::NAMES.into_iter().zip(self.each().map(|flag| *flag)).filter_map(|(name, is_set)| is_set.then_some(name))
    }
}
