//! Flows between the parties of a case, to the ports that its rules name and to their neighbours.

use std::net::IpAddr;

use serde_json::Value;

use super::Dice;
use super::element::PORTS;
use super::world::OUTSIDE;
use crate::case::{self, CLUSTER, Case, Flow, ICMP, ICMPV6, RESERVED, SCTP, TCP, UDP, ip, text};

pub(super) fn flows(dice: &mut Dice, case: &Case, count: usize) -> Vec<Flow> {
    let all = |kind| case.of_kind(kind).flat_map(case::addresses).collect::<Vec<IpAddr>>();
    let (pods, nodes) = (all("Pod"), all("Node"));
    let ours = case.of_kind("Pod").filter(|pod| case::cluster_of(pod) == CLUSTER);
    let local: Vec<IpAddr> = ours.flat_map(case::addresses).chain(nodes[..2].iter().copied()).collect();
    let (outside, reserved) = (OUTSIDE.map(ip), RESERVED.map(|(address, ..)| ip(address)));
    let mut aims = Vec::new();
    let valid = case.objects.iter().enumerate().filter(|(position, _)| !case.invalid.contains(position));
    let policies = valid.map(|(_, object)| object).filter(|object| text(&object["kind"]).ends_with("Policy"));
    policies.for_each(|object| collect_aims(object, false, &mut aims));
    let mut flows = Vec::new();
    while flows.len() < count {
        let peers = dice.weighted(&[(8, &pods[..]), (4, &nodes), (8, &outside), (2, &reserved)]);
        let (own, peer) = (dice.pick(&local), dice.pick(peers));
        if own == peer || own.is_ipv4() != peer.is_ipv4() {
            continue;
        }
        let mut egress = dice.one_in(2);
        let (protocol, port) = match dice.weighted(&[(9, TCP), (5, UDP), (3, SCTP), (3, ICMP)]) {
            ICMP if own.is_ipv4() => (ICMP, dice.pick(&[0, 3, 8, 8, 11, 13])),
            ICMP => (ICMPV6, dice.pick(&[1, 3, 128, 128, 129])),
            protocol if aims.is_empty() || dice.one_in(4) => (protocol, dice.pick(&PORTS)),
            protocol => {
                let aim = dice.pick(&aims);
                egress = aim.egress;
                (aim.protocol.unwrap_or(protocol), dice.pick(&aim.ports))
            }
        };
        let (from, to) = if egress { (own, peer) } else { (peer, own) };
        flows.push(Flow { from, to, protocol, port });
    }
    flows
}

/// A port of some rule.
#[derive(Clone)]
struct Aim {
    egress: bool,
    protocol: Option<u8>,
    /// Of a range the first and the last port, and those next to them; of a name what it may stand for.
    ports: Vec<u16>,
}

fn collect_aims(value: &Value, egress: bool, aims: &mut Vec<Aim>) {
    if let Some(port) = value.get("port") {
        let protocols = [("TCP", TCP), ("UDP", UDP), ("SCTP", SCTP)];
        let protocol = protocols.into_iter().find(|(name, _)| value["protocol"] == *name).map(|(_, number)| number);
        let ports = match (port.as_u64().or(text(port).parse().ok()), value["endPort"].as_u64(), text(port)) {
            (Some(0), ..) => vec![1, 443, 444, 65535],
            (Some(first), Some(last), _) => vec![first - 1, first, last.midpoint(first), last, last + 1],
            (Some(only), None, _) => vec![only],
            (None, _, "http") => vec![80, 8080, 8081],
            (None, _, "dns") => vec![53, 5353],
            (None, ..) => vec![443, 8000],
        };
        aims.push(Aim { egress, protocol, ports: ports.into_iter().map(|port| port.clamp(1, 65535) as u16).collect() });
    }
    for (name, inner) in value.as_object().into_iter().flatten() {
        collect_aims(inner, egress || name.starts_with("egress"), aims);
    }
    case::list(value).iter().for_each(|inner| collect_aims(inner, egress, aims));
}
