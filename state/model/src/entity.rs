//! Entities: the groups of peers that policies know by name.

use std::fmt;

use crate::{Aggregates, Label, Labels, NumericIdentity, ReservedIdentity};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Entity {
    All,
    /// Addresses outside the mesh.
    World,
    WorldIpv4,
    WorldIpv6,
    Host,
    /// Every other node of the mesh.
    RemoteNode,
    /// The health endpoints of nodes.
    Health,
    /// The pods of this cluster, and everything reserved except the world.
    Cluster,
    /// The same with the pods of all clusters.
    ClusterMesh,
    /// The endpoints of the Service `default/kubernetes`.
    KubeApiserver,
    Init,
    Ingress,
    Unmanaged,
    None,
}

// === impl Entity ===

impl Entity {
    pub const ALL: [Self; 14] = [
        Self::All,
        Self::World,
        Self::WorldIpv4,
        Self::WorldIpv6,
        Self::Host,
        Self::RemoteNode,
        Self::Health,
        Self::Cluster,
        Self::ClusterMesh,
        Self::KubeApiserver,
        Self::Init,
        Self::Ingress,
        Self::Unmanaged,
        Self::None,
    ];

    /// The name that policies use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::All => "all",
            Self::World => "world",
            Self::WorldIpv4 => "world-ipv4",
            Self::WorldIpv6 => "world-ipv6",
            Self::Host => "host",
            Self::RemoteNode => "remote-node",
            Self::Health => "health",
            Self::Cluster => "cluster",
            Self::ClusterMesh => "cluster-mesh",
            Self::KubeApiserver => "kube-apiserver",
            Self::Init => "init",
            Self::Ingress => "ingress",
            Self::Unmanaged => "unmanaged",
            Self::None => "none",
        }
    }

    pub fn from_text(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|entity| entity.as_str() == text)
    }

    /// The aggregates that lie wholly within it.
    pub fn aggregates(self) -> &'static [NumericIdentity] {
        use NumericIdentity as Id;
        match self {
            Self::World => &[Id::AGGREGATE_WORLD],
            Self::RemoteNode => &[Id::AGGREGATE_REMOTE_NODE],
            Self::Cluster => &[Id::AGGREGATE_CLUSTER, Id::AGGREGATE_REMOTE_NODE],
            Self::ClusterMesh => &[Id::AGGREGATE_CLUSTER, Id::AGGREGATE_MESH, Id::AGGREGATE_REMOTE_NODE],
            _ => &[],
        }
    }

    /// Whether it includes an identity.
    pub fn selects(self, identity: NumericIdentity, labels: &Labels, aggregates: Aggregates) -> bool {
        // Another cluster may give its pods any label, so for them only the number counts.
        let has = |reserved: &ReservedIdentity| labels.get(Some(Label::RESERVED), reserved.name()).is_some();
        self == Self::All
            || aggregates.of(identity).is_some_and(|aggregate| self.aggregates().contains(&aggregate))
            || (!identity.is_allocated() && self.labels().iter().any(has))
    }

    /// The reserved labels, each of which makes an identity a member.
    fn labels(self) -> &'static [ReservedIdentity] {
        use ReservedIdentity as Is;
        match self {
            Self::All | Self::None => &[],
            Self::World => &[Is::World, Is::WorldIpv4, Is::WorldIpv6],
            Self::WorldIpv4 => &[Is::WorldIpv4],
            Self::WorldIpv6 => &[Is::WorldIpv6],
            Self::Host => &[Is::Host],
            Self::RemoteNode => &[Is::RemoteNode],
            Self::Health => &[Is::Health],
            Self::KubeApiserver => &[Is::KubeApiserver],
            Self::Init => &[Is::Init],
            Self::Ingress => &[Is::Ingress],
            Self::Unmanaged => &[Is::Unmanaged],
            Self::Cluster | Self::ClusterMesh => {
                &[Is::Host, Is::RemoteNode, Is::Health, Is::KubeApiserver, Is::Init, Is::Ingress, Is::Unmanaged]
            }
        }
    }
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entities_stand_for_identities() {
        fn check(identity: u32, labels: &str, entities: &str) {
            let labels: Labels = labels.split(',').map(|label| label.parse().unwrap()).collect();
            let east = Aggregates { first: 65_536, last: 131_071 };
            let found =
                Entity::ALL.into_iter().filter(|one| one.selects(NumericIdentity::new(identity), &labels, east));
            assert_eq!(found.map(Entity::as_str).collect::<Vec<_>>().join(" "), entities, "{identity}");
        }
        check(70_000, "k8s:app=a", "all cluster cluster-mesh");
        check(140_000, "k8s:app=a,reserved:world,reserved:host,reserved:kube-apiserver", "all cluster-mesh");
        check(1, "reserved:host", "all host cluster cluster-mesh");
        check(1, "reserved:host,reserved:kube-apiserver", "all host cluster cluster-mesh kube-apiserver");
        check(2, "reserved:world", "all world");
        check(4, "reserved:health", "all health cluster cluster-mesh");
        check(6, "reserved:remote-node", "all remote-node cluster cluster-mesh");
        check(9, "reserved:world-ipv4", "all world world-ipv4");
        check(0x100_0001, "cidr:10.0.0.0/8,reserved:world-ipv6", "all world world-ipv6");
        check(0x100_0002, "reserved:kube-apiserver,reserved:world", "all world cluster cluster-mesh kube-apiserver");
        check(0x200_0001, "node:role=edge,reserved:remote-node", "all remote-node cluster cluster-mesh");
    }
}
