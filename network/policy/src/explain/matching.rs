//! Finds the entries of a rule that match a packet, and ranks them as the kernel ranks their rows.

use model::{
    Action, Authentication, Direction, Entity, NumericIdentity, Peer, PortPrefix, PortRule, ProxyRules, Requests, Rule,
    RuleEntry, RuleResource,
};

use super::question::{Party, Question, Request};
use crate::{HttpRules, Options};

/// An entry that matches the packet.
pub(super) struct Match<'a> {
    /// Its rule.
    pub(super) rule: &'a RuleResource,
    pub(super) action: Action,
    pub(super) requests: Option<&'a Requests>,
    authentication: Option<Authentication>,
    /// Number of bits of protocol and port that the entry specifies.
    l4_bits: u8,
    /// Whether the entry specifies the peer, instead of allowing any.
    specific: bool,
}

// === impl Match ===

impl Match<'_> {
    /// The kernel prefers deny, then a proxy, then the longer match of protocol and port, then a specific peer.
    pub(super) fn rank(&self) -> (Action, bool, u8, bool) {
        (self.action, self.requests.is_some(), self.l4_bits, self.specific)
    }

    /// Whether it lets a request through the proxy. A rule without layer 7 lets every HTTP request through, but every
    /// DNS query only if it is for this very port, as in Cilium.
    pub(super) fn allows(&self, request: &Request) -> bool {
        match (self.requests, request) {
            (None, Request::Http(_)) => true,
            (None, Request::Dns(_)) => self.l4_bits == PortPrefix::EXACT_LENGTH,
            (Some(Requests::Dns(names)), Request::Dns(name)) => names.iter().any(|pattern| pattern.matches(name)),
            (Some(Requests::Http(rules)), Request::Http(request)) => rules.allows(request),
            (Some(_), _) => false,
        }
    }

    /// Its rules for HTTP and TLS in words; with a request, those that allow it.
    pub(super) fn proxy_rules(&self, request: Option<&Request>) -> Vec<String> {
        let Some(Requests::Http(rules)) = self.requests else { return Vec::new() };
        let ProxyRules { http, server_names, terminating, listener, .. } = &**rules;
        let with = |http| ProxyRules {
            http,
            server_names: server_names.clone(),
            terminating: terminating.clone(),
            originating: None,
            listener: listener.clone(),
        };
        let each = http.iter().map(|rule| with(vec![rule.clone()])).chain(http.is_empty().then(|| with(Vec::new())));
        let allows =
            |one: &ProxyRules| request.is_none_or(|it| matches!(it, Request::Http(request) if one.allows(request)));
        each.filter(allows).map(|one| format!("{one}, by {}", self.rule)).collect()
    }
}

/// What the most specific of these entries says about authentication, and its rule.
pub(super) fn authentication<'a>(found: &[Match<'a>]) -> Option<(Authentication, &'a RuleResource)> {
    let said = found.iter().filter_map(|it| Some((it.l4_bits, it.specific, it.authentication?, it.rule)));
    said.max().map(|(.., mode, rule)| (mode, rule))
}

/// Whether any node can prove to host a party.
pub(super) fn can_be_proved(party: &Party, options: &Options) -> bool {
    let identity = number(party, options);
    identity == NumericIdentity::HOST || identity.is_allocated()
}

/// Returns the entries of a rule that match the packet, once for each of their ports that does.
pub(super) fn matches<'a>(question: &Question, rule: &'a Rule, options: &Options) -> Vec<Match<'a>> {
    let mut found = Vec::new();
    for entry in rule.entries(question.direction) {
        let Some(specific) = names_peer(entry, &question.remote, options) else { continue };
        let on = |requests, l4_bits| Match {
            rule: &rule.resource,
            action: entry.action,
            authentication: entry.authentication,
            requests,
            l4_bits,
            specific,
        };
        if entry.ports.is_empty() {
            found.push(on(None, 0));
        }
        let ports = entry.ports.iter().filter(|port| !is_closed(port, options));
        found.extend(
            ports.filter_map(|port| Some(on(port.requests.as_ref(), port_bits(port, entry.action, question)?))),
        );
    }
    found
}

/// Whether a port allows nothing, because it needs a proxy that is not there.
pub(super) fn is_closed(port: &PortRule, options: &Options) -> bool {
    options.http == HttpRules::Closed && matches!(port.requests, Some(Requests::Http(_)))
}

/// Whether an entry matches a peer: `None` if not, `Some(true)` if it names the peer, `Some(false)` if it matches any
/// peer.
pub(super) fn names_peer(entry: &RuleEntry, remote: &Party, options: &Options) -> Option<bool> {
    let Some(peers) = &entry.peers else { return Some(false) };
    let meant = peers.iter().filter(|peer| peer.selects(number(remote, options), &remote.labels, options.aggregates));
    meant.map(|peer| !matches!(peer, Peer::Entity(Entity::All))).max()
}

/// A party's identity. Labels of a pod that does not exist get a number of their cluster.
fn number(party: &Party, options: &Options) -> NumericIdentity {
    let own = options.aggregates;
    match party.labels.cluster().filter(|_| party.identity == NumericIdentity::UNKNOWN) {
        None => party.identity,
        Some(cluster) if *cluster == *options.cluster => NumericIdentity::new(own.first),
        Some(_) if own.first > NumericIdentity::MIN_ALLOCATED => NumericIdentity::new(own.first - 1),
        Some(_) => NumericIdentity::new(own.last + 1),
    }
}

/// The number of protocol and port bits with which a port matches the packet; `None` if it does not.
pub(super) fn port_bits(port: &PortRule, action: Action, question: &Question) -> Option<u8> {
    let receiver = if question.direction == Direction::Ingress { &question.subject } else { &question.remote };
    let prefixes = port.prefixes(&receiver.named_ports, action).into_iter();
    prefixes.filter(|prefix| prefix.covers(PortPrefix::exact(question.port))).map(PortPrefix::length).max()
}
