//! The policy of one local identity: the rules that select it, and what they allow and deny.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;

use model::{
    Action, Authentication, Direction, Entity, Labels, NamePattern, NamedPort, NumericIdentity, Peer, PortPrefix,
    PortRule, ProxyRules, Requests, Rule, RuleEntry,
};
use tables::PolicyVerdict;

use crate::grants::{Grant, Pool, Shared};
use crate::{EnablePolicy, HttpRules, Options, PeerKey};

/// The endpoints that share a set of rows.
pub(crate) struct Subject<'a> {
    pub(crate) identity: NumericIdentity,
    pub(crate) labels: &'a Labels,
    pub(crate) named_ports: &'a [NamedPort],
}

/// What the rules for one local identity say. Selectors are not yet expanded to identities.
#[derive(Debug, Default)]
pub(crate) struct ResolvedRules {
    /// For any peer (identity 0), and for aggregates.
    pub(crate) fixed: BTreeMap<NumericIdentity, Vec<Shared<Grant>>>,
    pub(crate) peers: BTreeMap<PeerKey, Vec<Shared<Grant>>>,
    /// Whether any term needs Envoy.
    pub(crate) has_http: bool,
}

/// The verdict of one rule on some ports.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Term {
    pub(crate) direction: Direction,
    pub(crate) ports: TermPorts,
    pub(crate) verdict: PolicyVerdict,
    /// The names that DNS rules allow.
    pub(crate) names: Arc<[NamePattern]>,
    /// With the verdict `Http`, what may be sent.
    pub(crate) proxy: Option<Arc<ProxyRules>>,
    pub(crate) authentication: Option<Authentication>,
    /// The policy object; empty if there is none.
    pub(crate) origin: Arc<str>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum TermPorts {
    Known(Arc<[PortPrefix]>),
    /// A name, whose number depends on the peer.
    OfPeer(Arc<PortRule>, Action),
}

/// Finds the rules that select a subject, and combines them.
pub(crate) fn resolve_rules<'a>(
    subject: &Subject<'_>,
    rules: impl Iterator<Item = &'a Arc<Rule>>,
    options: &Options,
    pool: &mut Pool,
) -> ResolvedRules {
    let is_enforced = options.enable != EnablePolicy::Never;
    let rules: Vec<_> = rules.filter(|rule| is_enforced && rule.subject.matches(subject.labels)).collect();
    let is_always_closed =
        is_enforced && (options.enforces_always(subject.identity) || subject.identity == NumericIdentity::INIT);
    let mut resolved = ResolvedRules::default();
    for direction in Direction::BOTH {
        let is_closed = is_always_closed || rules.iter().any(|rule| rule.denies_by_default(direction));
        if !is_closed {
            resolved.add(None, vec![Term::everything(direction, Action::Allow, "".into())], pool);
        } else if direction == Direction::Ingress
            && (options.allow_localhost || subject.identity == NumericIdentity::HOST)
        {
            // This also keeps the node's set from being empty. It would be deleted, and a node without one is open.
            let host = [Peer::Entity(Entity::Host)];
            resolved.add(Some(&host), vec![Term::everything(direction, Action::Allow, "reserved:host".into())], pool);
        }
        for rule in rules.iter().filter(|rule| !rule.entries(direction).is_empty()) {
            let origin: Arc<str> = rule.resource.to_string().into();
            for entry in rule.entries(direction) {
                let whole = Term {
                    authentication: entry.authentication,
                    ..Term::everything(direction, entry.action, Arc::clone(&origin))
                };
                let terms = entry.ports.iter().filter_map(|port| whole.on(port, entry, subject, is_closed, options));
                let terms = terms.chain(entry.ports.is_empty().then(|| whole.clone()));
                let (known, named) = terms.partition(|term| matches!(term.ports, TermPorts::Known(_)));
                resolved.add(entry.peers.as_deref(), known, pool);
                resolved.add(entry.peers.as_deref(), named, pool);
            }
        }
    }
    resolved
}

// === impl ResolvedRules ===

impl ResolvedRules {
    /// The ports of the terms are all known, or all of the peer.
    fn add(&mut self, peers: Option<&[Peer]>, terms: Vec<Term>, pool: &mut Pool) {
        let Some(ports) = terms.first().map(|term| term.ports.clone()) else { return };
        self.has_http |= terms.iter().any(|term| term.verdict == PolicyVerdict::Http);
        let grant = pool.grant(terms);
        for peer in peers.unwrap_or(&[Peer::Entity(Entity::All)]) {
            let key = match (peer, &ports) {
                (Peer::Reference(_), _) => continue,
                (Peer::Entity(Entity::All), TermPorts::Known(_)) => {
                    self.fixed.entry(NumericIdentity::UNKNOWN).or_default().push(grant.clone());
                    continue;
                }
                (Peer::Entity(entity), TermPorts::Known(_)) => PeerKey::Rest(*entity),
                _ => PeerKey::Each(peer.clone()),
            };
            for aggregate in key.aggregates() {
                self.fixed.entry(*aggregate).or_default().push(grant.clone());
            }
            self.peers.entry(key).or_default().push(grant.clone());
        }
    }
}

// === impl Term ===

impl Hash for Term {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.direction, self.verdict.precedence(), &self.names, &self.proxy, &self.origin).hash(state);
        match &self.ports {
            TermPorts::Known(ports) => ports.hash(state),
            TermPorts::OfPeer(port, _) => port.to_string().hash(state),
        }
    }
}

impl Term {
    /// The work of making rows of it. Every row has its own list of names.
    pub(crate) fn steps(&self) -> usize {
        let blocks = match &self.ports {
            TermPorts::Known(ports) => ports.len().max(1),
            TermPorts::OfPeer(..) => 1,
        };
        blocks * (1 + self.names.len() + self.proxy.as_ref().map_or(0, |rules| rules.http.len()))
    }

    fn everything(direction: Direction, action: Action, origin: Arc<str>) -> Self {
        let verdict = if action == Action::Deny { PolicyVerdict::Deny } else { PolicyVerdict::Allow };
        let ports = TermPorts::Known([PortPrefix::ALL].into());
        Self { direction, ports, verdict, names: Arc::default(), proxy: None, authentication: None, origin }
    }

    /// This term for one port of its entry; `None` if the port needs a proxy that is not there.
    fn on(
        &self,
        port: &PortRule,
        entry: &RuleEntry,
        subject: &Subject<'_>,
        is_closed: bool,
        options: &Options,
    ) -> Option<Self> {
        let (verdict, names) = match &port.requests {
            Some(Requests::Http(_)) if options.http == HttpRules::Closed => return None,
            Some(Requests::Http(_)) => (PolicyVerdict::Http, Arc::default()),
            None => (self.verdict, Arc::default()),
            Some(Requests::Dns(names)) if is_closed => (PolicyVerdict::Dns, Arc::clone(names)),
            // Without default deny the proxy only learns addresses.
            Some(Requests::Dns(_)) => (PolicyVerdict::Dns, [NamePattern::any()].into()),
        };
        let ports = match self.direction {
            Direction::Egress if port.is_named() => TermPorts::OfPeer(Arc::new(port.clone()), entry.action),
            _ => TermPorts::Known(port.prefixes(subject.named_ports, entry.action).into()),
        };
        let proxy = if let Some(Requests::Http(rules)) = &port.requests { Some(Arc::clone(rules)) } else { None };
        Some(Self { ports, verdict, names, proxy, ..self.clone() })
    }
}
