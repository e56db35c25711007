//! Finds the entries of a rule that allow a packet, and the one whose row the kernel uses.

use model::{Entity, Peer, PortProto, Protocol, Rule, RuleEntry, RuleResource};

use super::question::{Party, Question};

/// An entry that allows the packet.
pub(super) struct Match {
    /// Its rule.
    pub(super) rule: RuleResource,
    /// Number of bits of protocol and port that the entry specifies.
    l4_bits: u8,
    /// Whether the entry specifies the peer, instead of allowing any.
    specific: bool,
}

// === impl Match ===

impl Match {
    /// The kernel prefers the longer match of protocol and port, and then a row for the specific peer.
    pub(super) fn rank(&self) -> (u8, bool) {
        (self.l4_bits, self.specific)
    }
}

/// Returns the entry whose row the kernel uses.
pub(super) fn best(found: &[Match]) -> Option<&Match> {
    found.iter().max_by_key(|found| found.rank())
}

/// Returns the entries of a rule that allow the packet.
pub(super) fn matches(question: &Question, rule: &Rule, own: &str) -> Vec<Match> {
    let entries = rule.entries(question.direction).iter();
    entries.filter_map(|entry| matched(question, rule, entry, own)).collect()
}

fn matched(question: &Question, rule: &Rule, entry: &RuleEntry, own: &str) -> Option<Match> {
    let specific = names_peer(entry, &question.remote, own)?;
    let l4_bits = port_bits(&entry.ports, question.port)?;
    Some(Match { rule: rule.resource.clone(), l4_bits, specific })
}

/// Whether an entry matches a peer: `None` if not, `Some(true)` if it names the peer, `Some(false)` if it matches any
/// peer.
pub(super) fn names_peer(entry: &RuleEntry, remote: &Party, own: &str) -> Option<bool> {
    let Some(peers) = &entry.peers else { return Some(false) };
    let meant = peers.iter().filter(|peer| selects(peer, remote, own));
    let by_name = meant.map(|peer| !matches!(peer, Peer::Entity(Entity::All)));
    by_name.max()
}

/// Whether a peer in a rule matches this party.
pub(super) fn selects(peer: &Peer, remote: &Party, own: &str) -> bool {
    match peer {
        Peer::Endpoints(selector) => selector.matches(&remote.labels),
        Peer::Entity(entity) => entity.selects(remote.identity, &remote.labels, own),
        Peer::Cidr(cidr) => cidr.selects(&remote.labels),
    }
}

/// The number of protocol and port bits that the most specific matching port specifies; `None` if no port matches.
pub(super) fn port_bits(ports: &[PortProto], packet: PortProto) -> Option<u8> {
    if ports.is_empty() {
        return Some(0);
    }
    let bits = |port: &PortProto| match (port.port, port.proto) {
        (0, Protocol::Any) => Some(0),
        (0, proto) => (proto == packet.proto).then_some(8),
        // A port number with any protocol applies to all protocols that have ports.
        (number, Protocol::Any) => (number == packet.port && has_ports(packet.proto)).then_some(24),
        (number, proto) => (number == packet.port && proto == packet.proto).then_some(24),
    };
    ports.iter().filter_map(bits).max()
}

fn has_ports(proto: Protocol) -> bool {
    matches!(proto, Protocol::Tcp | Protocol::Udp | Protocol::Sctp)
}
