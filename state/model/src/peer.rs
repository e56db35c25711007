//! The peers that a rule names.

use std::{fmt, sync::Arc};

use crate::{
    Aggregates, CidrPeer, Entity, IdentityScope, Label, Labels, NamePattern, NumericIdentity, Prefix, Selector,
};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Peer {
    Endpoints(Selector),
    Entity(Entity),
    /// Never a pod or a node.
    Cidr(CidrPeer),
    /// Other nodes, by their labels.
    Nodes(Selector),
    /// The addresses that DNS answers gave for matching names. Never a pod or a node.
    Name(NamePattern),
    /// Selects nothing itself. `k8s` puts the peers that it stands for beside it.
    Reference(Reference),
}

/// Peers that other objects define.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reference {
    /// The backends of Services, in one namespace or in all.
    Services { namespace: Option<Arc<str>>, which: Which },
    /// The ranges of CiliumCIDRGroups.
    CidrGroups { which: Which, except: Vec<Prefix> },
}

/// Which objects a reference means.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Which {
    Named(Arc<str>),
    Labelled(Selector),
}

// === impl Peer ===

impl Peer {
    /// Whether it selects an identity.
    pub fn selects(&self, identity: NumericIdentity, labels: &Labels, aggregates: Aggregates) -> bool {
        let is_node = identity.scope() == IdentityScope::RemoteNode;
        match self {
            // A node has its labels only while some rule asks for them, which must not change what other rules select.
            Self::Endpoints(selector) if is_node => {
                selector.matches(&labels.iter().filter(|label| label.source() == Label::RESERVED).cloned().collect())
            }
            Self::Endpoints(selector) => selector.matches(labels),
            Self::Entity(entity) => entity.selects(identity, labels, aggregates),
            Self::Cidr(cidr) => !identity.is_allocated() && cidr.selects(labels),
            Self::Nodes(selector) => is_node && selector.matches(labels),
            Self::Name(pattern) => {
                !identity.is_allocated() && labels.get(Some(Label::FQDN), &Label::fqdn_key(pattern)).is_some()
            }
            Self::Reference(_) => false,
        }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Endpoints(selector) => selector.fmt(f),
            Self::Entity(entity) => write!(f, "entity {entity}"),
            Self::Cidr(cidr) => cidr.fmt(f),
            Self::Nodes(selector) => write!(f, "nodes {selector}"),
            Self::Name(pattern) => write!(f, "fqdn:{pattern}"),
            Self::Reference(Reference::CidrGroups { which, .. }) => write!(f, "CIDR group {which}"),
            Self::Reference(Reference::Services { namespace: None, which }) => write!(f, "Service {which}"),
            Self::Reference(Reference::Services { namespace: Some(namespace), which }) => {
                write!(f, "Service {which} in {namespace}")
            }
        }
    }
}

// === impl Which ===

impl fmt::Display for Which {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Named(name) => name.fmt(f),
            Self::Labelled(selector) => write!(f, "with {selector}"),
        }
    }
}
