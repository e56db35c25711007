//! Peer selectors of rules. Rules with equal selectors share one key.

use std::fmt;

use model::{CidrPeer, Entity, Labels, NumericIdentity, Peer, Selector};

/// A peer selector. Rules for any peer have no key, because they become rows for identity 0.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerKey {
    /// Selects identities by labels.
    Endpoints(Selector),
    /// A predefined group, such as `world`.
    Entity(Entity),
    /// Selects a CIDR, with exceptions.
    Cidr(CidrPeer),
}

impl PeerKey {
    /// Returns the key for a rule's peer; `None` for entity `all`, which includes unknown identities.
    pub fn of(peer: &Peer) -> Option<Self> {
        match peer {
            Peer::Endpoints(selector) => Some(Self::Endpoints(selector.clone())),
            Peer::Entity(Entity::All) => None,
            Peer::Entity(entity) => Some(Self::Entity(*entity)),
            Peer::Cidr(cidr) => Some(Self::Cidr(cidr.clone())),
        }
    }

    /// Whether it selects an identity. `own` is the name of our cluster.
    pub fn selects(&self, identity: NumericIdentity, labels: &Labels, own: &str) -> bool {
        match self {
            Self::Endpoints(selector) => selector.matches(labels),
            Self::Entity(entity) => entity.selects(identity, labels, own),
            Self::Cidr(cidr) => cidr.selects(labels),
        }
    }
}

impl fmt::Display for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Endpoints(selector) => selector.fmt(f),
            Self::Entity(entity) => write!(f, "entity:{entity}"),
            Self::Cidr(cidr) => cidr.fmt(f),
        }
    }
}
