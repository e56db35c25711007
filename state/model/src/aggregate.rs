//! Aggregates: numbers that stand for all identities of one kind in a policy map, so that a whole cluster takes one row.

use crate::{ClusterId, ClusterIdLayout, IdentityScope, NumericIdentity};

/// Tells the aggregate of an identity from its number. The eBPF programs do the same in `ebpf_abi::aggregate`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Aggregates {
    /// The first identity of our own cluster.
    pub first: u32,
    /// The last one.
    pub last: u32,
}

// === impl Aggregates ===

impl Aggregates {
    pub fn new(layout: ClusterIdLayout, own: ClusterId) -> Self {
        let (first, last) = layout.allocation_range(own).into_inner();
        Self { first, last }
    }

    /// The aggregate of an identity. Reserved identities have none.
    pub fn of(self, identity: NumericIdentity) -> Option<NumericIdentity> {
        match identity.scope() {
            _ if identity.is_reserved() => None,
            IdentityScope::Global if (self.first..=self.last).contains(&identity.get()) => {
                Some(NumericIdentity::AGGREGATE_CLUSTER)
            }
            IdentityScope::Global => Some(NumericIdentity::AGGREGATE_MESH),
            IdentityScope::RemoteNode => Some(NumericIdentity::AGGREGATE_REMOTE_NODE),
            IdentityScope::Cidr | IdentityScope::Unknown(_) => Some(NumericIdentity::AGGREGATE_WORLD),
        }
    }

    /// The numbers under which a policy map has rows for this peer, the most specific one first. 0 is any peer.
    pub fn lookups(self, identity: NumericIdentity) -> impl Iterator<Item = NumericIdentity> {
        [Some(identity), self.of(identity), Some(NumericIdentity::UNKNOWN)].into_iter().flatten()
    }
}

/// Those of a cluster without a mesh.
impl Default for Aggregates {
    fn default() -> Self {
        Self::new(ClusterIdLayout::Max255, ClusterId::NONE)
    }
}
