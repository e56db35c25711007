//! Peer selectors of rules. Rules with equal selectors share one key.

use std::fmt;

use model::{Aggregates, Entity, Labels, NumericIdentity, Peer};

/// A peer selector.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum PeerKey {
    /// Every identity that the peer selects.
    Each(Peer),
    /// The identities of an entity that its aggregates leave out.
    Rest(Entity),
}

impl PeerKey {
    /// Whether it selects an identity.
    pub fn selects(&self, identity: NumericIdentity, labels: &Labels, aggregates: Aggregates) -> bool {
        match self {
            Self::Each(peer) => peer.selects(identity, labels, aggregates),
            Self::Rest(entity) => {
                aggregates.of(identity).is_none_or(|aggregate| !entity.aggregates().contains(&aggregate))
                    && entity.selects(identity, labels, aggregates)
            }
        }
    }

    /// The aggregates that have rows in place of further identities.
    pub fn aggregates(&self) -> &'static [NumericIdentity] {
        match self {
            Self::Each(_) => &[],
            Self::Rest(entity) => entity.aggregates(),
        }
    }
}

impl fmt::Display for PeerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Rest(entity) => write!(f, "entity:{entity}"),
            Self::Each(peer) => peer.fmt(f),
        }
    }
}
