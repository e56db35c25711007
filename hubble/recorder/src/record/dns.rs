//! Fills a flow from an event of the DNS proxy.

use hubble_flows::pb::{self, Flow, FlowType, L7FlowType, TrafficDirection, Verdict};
use model::{DnsAnswer, DnsEvent, DnsStep, EventTuple};

use super::{Event, packet, texts};

/// Returns the flow's subtype, of which DNS has none.
pub(super) fn fill(flow: &mut Flow, event: &DnsEvent) -> i32 {
    packet::fill_translated(flow, &Event::tuple_of(event), None);
    flow.set_type(FlowType::L7);
    flow.set_traffic_direction(TrafficDirection::Egress);
    flow.set_verdict(match event.step {
        DnsStep::Denied => Verdict::Dropped,
        DnsStep::Audited => Verdict::Audit,
        DnsStep::Forwarded | DnsStep::Answered(_) => Verdict::Forwarded,
    });
    let DnsEvent { name, record_type, .. } = event;
    let (query, qtypes, observation_source) = (name.clone(), vec![record_type.clone()], "proxy".to_owned());
    let mut dns = pb::Dns { query, qtypes, observation_source, ..pb::Dns::default() };
    let (kind, latency_ns) = if let DnsStep::Answered(answer) = &event.step {
        dns.ips = answer.addresses.iter().map(ToString::to_string).collect();
        (dns.ttl, dns.rcode) = (answer.ttl_secs, answer.code.into());
        (dns.cnames, dns.rrtypes) = (answer.aliases.clone(), answer.record_types.clone());
        flow.summary =
            format!("DNS Answer {} TTL: {} (Proxy {name} {record_type})", content(answer, &dns.ips), dns.ttl);
        (L7FlowType::Response, answer.latency.as_nanos() as u64)
    } else {
        flow.summary = format!("DNS Query {name} {record_type}");
        (L7FlowType::Request, 0)
    };
    flow.is_reply = Some(kind == L7FlowType::Response);
    flow.l7 = Some(pb::Layer7 { r#type: kind.into(), latency_ns, record: Some(pb::layer7::Record::Dns(dns)) });
    0
}

fn content(answer: &DnsAnswer, addresses: &[String]) -> String {
    if answer.code != 0 {
        return format!("RCode: {}", texts::rcode_name(answer.code.into()));
    }
    let parts = [("", addresses), ("CNAMEs: ", &answer.aliases[..])].into_iter().filter(|(_, items)| !items.is_empty());
    parts.map(|(title, items)| format!("{title}{:?}", items.join(","))).collect::<Vec<_>>().join(" ")
}

impl Event {
    /// The addresses of a query or an answer, as in its packet.
    pub(crate) fn tuple_of(event: &DnsEvent) -> EventTuple {
        let is_answer = matches!(event.step, DnsStep::Answered(_));
        let (from, to) = if is_answer { (event.server, event.client) } else { (event.client, event.server) };
        let (proto, src_port, dst_port) = (event.protocol.number(), from.port(), to.port());
        EventTuple { src: from.ip(), dst: to.ip(), proto, src_port, dst_port, tcp_flags: 0 }
    }
}
