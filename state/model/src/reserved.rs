//! Reserved identities, whose numbers are the same in all clusters and which are never stored in etcd.

use std::fmt;

use crate::{Label, Labels, NumericIdentity};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ReservedIdentity {
    Unknown,
    Host,
    World,
    Unmanaged,
    Health,
    Init,
    RemoteNode,
    KubeApiserver,
    Ingress,
    WorldIpv4,
    WorldIpv6,
    AggregateCluster,
    AggregateMesh,
    AggregateWorld,
    AggregateRemoteNode,
}

// === impl ReservedIdentity ===

impl ReservedIdentity {
    /// In the order of their numbers, which start at 0.
    pub const ALL: [Self; 15] = [
        Self::Unknown,
        Self::Host,
        Self::World,
        Self::Unmanaged,
        Self::Health,
        Self::Init,
        Self::RemoteNode,
        Self::KubeApiserver,
        Self::Ingress,
        Self::WorldIpv4,
        Self::WorldIpv6,
        Self::AggregateCluster,
        Self::AggregateMesh,
        Self::AggregateWorld,
        Self::AggregateRemoteNode,
    ];

    pub fn number(self) -> NumericIdentity {
        NumericIdentity::new(self as u32)
    }

    pub fn from_number(number: NumericIdentity) -> Option<Self> {
        Self::ALL.get(usize::try_from(number.get()).ok()?).copied()
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Unknown => "unknown",
            Self::Host => "host",
            Self::World => "world",
            Self::Unmanaged => "unmanaged",
            Self::Health => "health",
            Self::Init => "init",
            Self::RemoteNode => "remote-node",
            Self::KubeApiserver => "kube-apiserver",
            Self::Ingress => "ingress",
            Self::WorldIpv4 => "world-ipv4",
            Self::WorldIpv6 => "world-ipv6",
            Self::AggregateCluster => "aggregate-cluster",
            Self::AggregateMesh => "aggregate-cluster-mesh",
            Self::AggregateWorld => "aggregate-world",
            Self::AggregateRemoteNode => "aggregate-remote-node",
        }
    }

    /// `reserved:<name>`.
    pub fn label(self) -> Label {
        Label::reserved(self.name())
    }

    /// The labels of the identity. The API server also has the label of a remote node, because it runs on one.
    pub fn labels(self) -> Labels {
        let also = (self == Self::KubeApiserver).then(|| Self::RemoteNode.label());
        also.into_iter().chain([self.label()]).collect()
    }
}

impl fmt::Display for ReservedIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

// === impl NumericIdentity ===

impl NumericIdentity {
    /// The reserved identity of this number, if it has one.
    pub fn reserved(self) -> Option<ReservedIdentity> {
        ReservedIdentity::from_number(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_labels_are_ciliums() {
        for identity in ReservedIdentity::ALL {
            assert_eq!(ReservedIdentity::from_number(identity.number()), Some(identity));
        }
        assert_eq!(ReservedIdentity::WorldIpv6.number(), NumericIdentity::WORLD_IPV6);
        assert_eq!(ReservedIdentity::RemoteNode.number(), NumericIdentity::REMOTE_NODE);
        assert_eq!(ReservedIdentity::Host.labels().to_string(), "reserved:host");
        assert_eq!(
            ReservedIdentity::KubeApiserver.labels().to_string(),
            "reserved:kube-apiserver,reserved:remote-node"
        );
        assert_eq!(NumericIdentity::new(15).reserved(), None);
        assert_eq!(NumericIdentity::new(u32::MAX).reserved(), None);
    }
}
