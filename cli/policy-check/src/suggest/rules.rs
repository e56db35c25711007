//! The rules of one direction of a suggested policy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::{PortProto, Protocol};
use serde_json::{Value, json};

use super::Selector;

/// A port with more clients outside than this is taken to be public.
const MAX_CLIENTS: usize = 8;
/// The API server takes no more in one list of ports or of ICMP types.
const MAX_PORTS: usize = 40;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Peer {
    Pods(Selector),
    Entity(String),
    Name(String),
    Address(IpAddr),
}

/// Each port with the DNS names that were asked for there.
type Ports = BTreeMap<PortProto, BTreeSet<String>>;

#[derive(Default)]
pub(super) struct Rules(BTreeMap<Peer, Ports>);

impl Rules {
    pub(super) fn allow(&mut self, peer: Peer, port: PortProto, query: Option<String>) {
        self.0.entry(peer).or_default().entry(port).or_default().extend(query);
    }

    /// Peers of one kind with the same ports share a rule. `prefix` is `to` or `from`.
    pub(super) fn list(mut self, prefix: &str) -> Vec<Value> {
        if prefix == "from" {
            self.open_public_ports();
        }
        let mut groups = BTreeMap::<_, Vec<Value>>::new();
        for (peer, ports) in self.0.into_iter().filter(|(_, ports)| !ports.is_empty()) {
            let (field, value) = match peer {
                Peer::Pods(selector) => ("Endpoints", json!({"matchLabels": selector})),
                Peer::Entity(name) => ("Entities", name.into()),
                Peer::Name(name) => ("FQDNs", json!({"matchName": name})),
                Peer::Address(address) => {
                    ("CIDR", format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 }).into())
                }
            };
            groups.entry((format!("{prefix}{field}"), ports)).or_default().push(value);
        }
        let mut rules = Vec::new();
        for ((field, ports), peers) in groups {
            let lists = [("toPorts", to_ports(&ports)), ("icmps", icmps(&ports))].into_iter();
            rules.extend(
                lists.filter(|(_, list)| !list.is_empty()).map(|(name, list)| json!({&field: peers, name: list})),
            );
        }
        // An empty rule allows nothing, and closes the direction.
        if rules.is_empty() { vec![json!({})] } else { rules }
    }

    fn open_public_ports(&mut self) {
        let is_outside = |peer: &Peer| matches!(peer, Peer::Address(_));
        let mut clients = BTreeMap::<PortProto, usize>::new();
        for port in self.0.iter().filter(|(peer, _)| is_outside(peer)).flat_map(|(_, ports)| ports.keys()) {
            *clients.entry(*port).or_default() += 1;
        }
        clients.retain(|_, count| *count > MAX_CLIENTS);
        for (_, ports) in self.0.iter_mut().filter(|(peer, _)| is_outside(peer)) {
            ports.retain(|port, _| !clients.contains_key(port));
        }
        clients.into_keys().for_each(|port| self.allow(Peer::Entity("world".to_owned()), port, None));
    }
}

fn to_ports(ports: &Ports) -> Vec<Value> {
    let mut by_names = BTreeMap::<_, Vec<Value>>::new();
    for (port, names) in ports.iter().filter(|(port, _)| family(**port).is_none()) {
        by_names
            .entry(names)
            .or_default()
            .push(json!({"port": port.port.to_string(), "protocol": port.proto.to_string()}));
    }
    let item = |names: &BTreeSet<String>, ports: &[Value]| match names.is_empty() {
        true => json!({"ports": ports}),
        false => {
            json!({"ports": ports, "rules": {"dns": Vec::from_iter(names.iter().map(|name| json!({"matchName": name})))}})
        }
    };
    by_names.iter().flat_map(|(names, ports)| ports.chunks(MAX_PORTS).map(|ports| item(names, ports))).collect()
}

fn icmps(ports: &Ports) -> Vec<Value> {
    let fields = ports.keys().filter_map(|port| Some(json!({"family": family(*port)?, "type": port.port})));
    fields.collect::<Vec<_>>().chunks(MAX_PORTS).map(|fields| json!({"fields": fields})).collect()
}

/// `None` unless it is a type of ICMP.
fn family(port: PortProto) -> Option<&'static str> {
    match port.proto {
        Protocol::Icmp => Some("IPv4"),
        Protocol::Icmpv6 => Some("IPv6"),
        _ => None,
    }
}
