//! The policy of one local identity: the rules that select it, and what they allow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::{Direction, Labels, NumericIdentity, PortProto, Protocol, Rule};

use crate::{EnablePolicy, Options, PeerKey};

/// Precedence of an allow rule without tiers: priority 0 in the high bytes, and verdict 1 in the low byte.
pub(crate) const ALLOW: u32 = 1;

/// The traffic that the rules for one local identity allow. Selectors are not yet expanded to identities.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct ResolvedRules {
    /// Traffic that is allowed for any peer.
    pub(crate) any: Vec<Allow>,
    /// Traffic that is allowed for each peer selector.
    pub(crate) peers: BTreeMap<PeerKey, Vec<Allow>>,
}

/// Allowed traffic: the direction, the ports (empty for all) and the policy object that allows it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Allow {
    pub(crate) direction: Direction,
    pub(crate) ports: Vec<PortProto>,
    pub(crate) origin: Arc<str>,
}

/// Finds the rules that select a subject, and combines them.
pub(crate) fn resolve_rules<'a>(
    subject: NumericIdentity,
    labels: &Labels,
    rules: impl Iterator<Item = &'a Arc<Rule>>,
    options: &Options,
) -> ResolvedRules {
    let rules: Vec<_> = rules.filter(|rule| rule.subject.matches(labels)).collect();
    let mut resolved = ResolvedRules::default();
    for direction in Direction::BOTH {
        if !enforced(subject, direction, &rules, options) {
            resolved.any.push(allow(direction, &[], ""));
            continue;
        }
        if !options.enforces_always(subject)
            && subject != NumericIdentity::INIT
            && !rules.iter().any(|rule| rule.denies_by_default(direction))
        {
            // There are rules, but none enables default deny. So nothing is denied.
            resolved.any.push(allow(direction, &[], ""));
        }
        // This also keeps the node's set from being empty. It would be deleted, and a node without one is open.
        if direction == Direction::Ingress && (options.allow_localhost || subject == NumericIdentity::HOST) {
            let host = PeerKey::Entity(model::Entity::Host);
            resolved.peers.entry(host).or_default().push(allow(direction, &[], "reserved:host"));
        }
        for rule in &rules {
            let origin = rule.resource.to_string();
            for entry in rule.entries(direction) {
                let allow = allow(direction, &entry.ports, &origin);
                let Some(peers) = &entry.peers else {
                    resolved.any.push(allow);
                    continue;
                };
                for peer in peers {
                    match PeerKey::of(peer) {
                        Some(key) => resolved.peers.entry(key).or_default().push(allow.clone()),
                        None => resolved.any.push(allow.clone()),
                    }
                }
            }
        }
    }
    resolved
}

/// Whether policy is enforced for the subject in this direction.
fn enforced(subject: NumericIdentity, direction: Direction, rules: &[&Arc<Rule>], options: &Options) -> bool {
    match options.enable {
        EnablePolicy::Never => false,
        _ if options.enforces_always(subject) => true,
        EnablePolicy::Always | EnablePolicy::Default => {
            let speaks = |rule: &&Arc<Rule>| rule.denies_by_default(direction) || !rule.entries(direction).is_empty();
            subject == NumericIdentity::INIT || rules.iter().any(speaks)
        }
    }
}

fn allow(direction: Direction, ports: &[PortProto], origin: &str) -> Allow {
    Allow { direction, ports: ports.to_vec(), origin: origin.into() }
}

/// The map keys for a list of ports. A port with any protocol becomes one key per protocol that has ports. The
/// datapath's longest-prefix match cannot ignore the protocol while matching the port.
pub(crate) fn port_keys(ports: &[PortProto]) -> BTreeSet<PortProto> {
    if ports.is_empty() {
        return BTreeSet::from([PortProto::new(0, Protocol::Any)]);
    }
    let expand = |port: &PortProto| match (port.port, port.proto) {
        (1.., Protocol::Any) => {
            [Protocol::Tcp, Protocol::Udp, Protocol::Sctp].map(|proto| PortProto::new(port.port, proto)).into()
        }
        // For ICMP, the port number is the ICMP type.
        _ => vec![*port],
    };
    ports.iter().flat_map(expand).collect()
}
