//! A normalised rule of a network policy, without the defaults and shortcuts of Kubernetes.

use std::{fmt, sync::Arc};

use crate::{Label, NamePattern, Peer, PortRule, Requirement, Selector, SelectorKey};

/// The traffic that is allowed and denied from and to the endpoints that `subject` selects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Rule {
    pub resource: RuleResource,
    pub subject: Selector,
    /// Empty: the rule says nothing about this direction.
    pub ingress: Vec<RuleEntry>,
    pub egress: Vec<RuleEntry>,
    pub default_deny: DefaultDeny,
    /// The parts that cannot be enforced. They allow nothing.
    pub missing: Vec<Missing>,
}

/// The origin of the rule, for messages.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RuleResource {
    pub namespace: Arc<str>,
    pub name: Arc<str>,
    pub kind: PolicyKind,
    pub file: Option<Arc<str>>,
    pub line: Option<u32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PolicyKind {
    Cilium,
    Clusterwide,
    Kubernetes,
}

/// Peer and port must both match. An empty element `{}` of a policy allows nothing: its entry has `Some(empty)` as
/// peers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RuleEntry {
    pub action: Action,
    /// `None`: any peer. `Some(empty)`: no peer at all.
    pub peers: Option<Vec<Peer>>,
    /// Empty: every packet.
    pub ports: Vec<PortRule>,
    /// `None`: as a less specific entry says, if one matches the same packet.
    pub authentication: Option<Authentication>,
}

/// Whether the peer's node must have proved that it hosts the peer's identity. The strictest is last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Authentication {
    Disabled,
    Required,
    /// For tests: no proof is good enough.
    AlwaysFails,
}

/// What an entry does with the packets that it matches. Deny wins, whichever policy allows them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Action {
    #[default]
    Allow,
    Deny,
}

/// A part of a policy that Cilium enforces and we cannot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Missing {
    pub direction: Direction,
    /// The path of the field: `spec.ingress[0].toPorts[0].rules.http`.
    pub path: String,
    pub what: &'static str,
    /// What happens instead.
    pub instead: &'static str,
}

/// Whether this rule causes traffic of the selected endpoints to be dropped if no rule allows it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DefaultDeny {
    pub ingress: bool,
    pub egress: bool,
}

/// The direction of traffic, from the endpoint's point of view.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Direction {
    Ingress,
    Egress,
}

// === impl Rule ===

impl Rule {
    /// Whether it has a `nodeSelector`.
    pub fn is_for_nodes(&self) -> bool {
        let is_node = Requirement::exists(SelectorKey::new(Label::RESERVED, "host"));
        self.resource.namespace.is_empty() && self.subject.requirements().contains(&is_node)
    }

    pub fn entries(&self, direction: Direction) -> &[RuleEntry] {
        match direction {
            Direction::Ingress => &self.ingress,
            Direction::Egress => &self.egress,
        }
    }

    pub fn denies_by_default(&self, direction: Direction) -> bool {
        match direction {
            Direction::Ingress => self.default_deny.ingress,
            Direction::Egress => self.default_deny.egress,
        }
    }

    /// The peers of all its entries.
    pub fn peers(&self) -> impl Iterator<Item = &Peer> {
        self.ingress.iter().chain(&self.egress).flat_map(|entry| entry.peers.iter().flatten())
    }

    /// The patterns of its `toFQDNs`.
    pub fn name_patterns(&self) -> impl Iterator<Item = &NamePattern> {
        self.peers().filter_map(|peer| if let Peer::Name(pattern) = peer { Some(pattern) } else { None })
    }
}

// === impl RuleResource ===

impl RuleResource {
    /// A CiliumNetworkPolicy that is in no file.
    pub fn new(namespace: &str, name: &str) -> Self {
        Self { namespace: namespace.into(), name: name.into(), kind: PolicyKind::Cilium, file: None, line: None }
    }
}

/// A NetworkPolicy is shown with its kind, because a CiliumNetworkPolicy may have the same name.
impl fmt::Display for RuleResource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == PolicyKind::Kubernetes {
            write!(f, "{} ", self.kind.name())?;
        }
        let slash = if self.namespace.is_empty() { "" } else { "/" };
        write!(f, "{}{slash}{}", self.namespace, self.name)?;
        match (&self.file, self.line) {
            (Some(file), Some(line)) => write!(f, " ({file}:{line})"),
            (Some(file), None) => write!(f, " ({file})"),
            (None, _) => Ok(()),
        }
    }
}

// === impl PolicyKind ===

impl PolicyKind {
    pub const ALL: [Self; 3] = [Self::Cilium, Self::Clusterwide, Self::Kubernetes];

    /// The `kind` of its objects.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Cilium => "CiliumNetworkPolicy",
            Self::Clusterwide => "CiliumClusterwideNetworkPolicy",
            Self::Kubernetes => "NetworkPolicy",
        }
    }

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

// === impl Missing ===

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}, so {}", self.path, self.what, self.instead)
    }
}

// === impl Direction ===

impl Direction {
    pub const BOTH: [Self; 2] = [Self::Ingress, Self::Egress];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ingress => "ingress",
            Self::Egress => "egress",
        }
    }
}

impl fmt::Display for Direction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_names_its_place() {
        let mut resource = RuleResource::new("shop", "cart");
        assert_eq!(resource.to_string(), "shop/cart");
        resource.file = Some("p.yaml".into());
        resource.line = Some(7);
        assert_eq!(resource.to_string(), "shop/cart (p.yaml:7)");
        resource.kind = PolicyKind::Kubernetes;
        assert_eq!(resource.to_string(), "NetworkPolicy shop/cart (p.yaml:7)");
    }
}
