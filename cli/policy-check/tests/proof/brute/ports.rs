//! Whether an element names the protocol and port of a packet.

use serde_json::Value;

use super::{Element, Question, name};
use crate::case::{Flow, ICMP, ICMPV6, SCTP, TCP, UDP, Verdict, list, text};
use crate::differences::Difference;

/// Whether an element restricts ports or ICMP types.
pub(super) fn are_named(element: &Value) -> bool {
    !list(&element["toPorts"]).is_empty() || !list(&element["icmps"]).is_empty()
}

/// What the element does with the packet if it allows, and if the peer is right.
pub(super) fn verdict(q: &Question<'_>, element: &Element<'_>) -> Option<Verdict> {
    if element.policy["kind"] == "NetworkPolicy" {
        let ports = list(&element.value["ports"]);
        return (ports.is_empty() || ports.iter().any(|port| is_port(q, port, "TCP"))).then_some(Verdict::Allowed);
    }
    let mut types = list(&element.value["icmps"]).iter().flat_map(|rule| list(&rule["fields"]));
    if !are_named(element.value) || types.any(|field| is_type(q, field)) {
        return Some(Verdict::Allowed);
    }
    let rules = list(&element.value["toPorts"]).iter();
    let verdicts = rules.filter(|rule| list(&rule["ports"]).iter().any(|port| is_port(q, port, "ANY"))).map(|rule| {
        if rule["rules"].get("dns").is_some() {
            q.may_use_names().then_some(Verdict::Dns)
        } else {
            (rule["rules"].get("http").is_none() || q.dialect.has(Difference::HttpIsProxied))
                .then_some(Verdict::Allowed)
        }
    });
    verdicts.max().flatten()
}

/// Whether the element names just this port, with no rules for it or with a DNS rule for this name.
pub(super) fn allow_name(q: &Question<'_>, element: &Element<'_>, name: &str) -> bool {
    let has_port = |rule: &Value, default_protocol| {
        list(&rule["ports"]).iter().any(|port| {
            let neighbours =
                [q.flow.port - 1, q.flow.port + 1].map(|port| Question { flow: Flow { port, ..q.flow }, ..*q });
            is_port(q, port, default_protocol) && !neighbours.iter().any(|other| is_port(other, port, default_protocol))
        })
    };
    let has_name = |rule: &Value| {
        rule.get("rules").is_none_or(|rules| list(&rules["dns"]).iter().any(|dns| name::matches(dns, name)))
    };
    has_port(element.value, "TCP")
        || list(&element.value["toPorts"]).iter().any(|rule| has_port(rule, "ANY") && has_name(rule))
}

fn is_type(q: &Question<'_>, field: &Value) -> bool {
    let protocol = if field["family"] == "IPv6" { ICMPV6 } else { ICMP };
    let number = match (text(&field["type"]), protocol) {
        ("EchoRequest", ICMP) => 8,
        ("EchoRequest", _) => 128,
        ("TimeExceeded", ICMP) => 11,
        ("TimeExceeded", _) => 3,
        _ => field["type"].as_u64().unwrap(),
    };
    let is_every_type = number == 0 && q.dialect.has(Difference::IcmpTypeZero);
    q.flow.protocol == protocol && (is_every_type || number == u64::from(q.flow.port))
}

fn is_port(q: &Question<'_>, port: &Value, default_protocol: &str) -> bool {
    let protocol = port["protocol"].as_str().unwrap_or(default_protocol);
    let number = match &port["port"] {
        Value::String(written) => written.parse().ok(),
        other => Some(other.as_u64().unwrap_or(0)),
    };
    let (asked, last) = (u64::from(q.flow.port), port["endPort"].as_u64());
    let reaches = |first: u64, last: Option<u64>| asked == first || (first..=last.unwrap_or(0)).contains(&asked);
    name_of(q.flow.protocol).is_some_and(|name| protocol == "ANY" || protocol == name)
        && match number {
            Some(0) if last.is_none() || q.dialect.has(Difference::PortZeroHasNoEnd) => true,
            Some(first) => reaches(first, last),
            None => {
                let last = last.filter(|_| !q.egress && q.dialect.has(Difference::NameBeginsARange));
                named(q, text(&port["port"])).is_some_and(|first| reaches(first, last))
            }
        }
}

fn name_of(protocol: u8) -> Option<&'static str> {
    [(TCP, "TCP"), (UDP, "UDP"), (SCTP, "SCTP")]
        .into_iter()
        .find(|(number, _)| *number == protocol)
        .map(|(_, name)| name)
}

/// The number that a name stands for in the pod that receives the packet.
fn named(q: &Question<'_>, name: &str) -> Option<u64> {
    let pod = if q.egress { q.peer.pod().filter(|_| !q.peer_is_blank) } else { q.subject.pod() }?;
    let mut ports = list(&pod["spec"]["containers"]).iter().flat_map(|container| list(&container["ports"]));
    let has_protocol = |port: &Value| port["protocol"].as_str().or(Some("TCP")) == name_of(q.flow.protocol);
    ports.find(|port| port["name"] == name && has_protocol(port))?["containerPort"].as_u64()
}
