//! Reserved identities that the programs treat specially.

/// Cilium's reserved numbers.
pub mod reserved {
    pub const UNKNOWN: u32 = 0;
    pub const HOST: u32 = 1;
    pub const WORLD: u32 = 2;
    pub const REMOTE_NODE: u32 = 6;
    pub const KUBE_APISERVER: u32 = 7;
    pub const INGRESS: u32 = 8;
    pub const WORLD_IPV4: u32 = 9;
    pub const WORLD_IPV6: u32 = 10;
    pub const AGGREGATE_CLUSTER: u32 = 11;
    pub const AGGREGATE_MESH: u32 = 12;
    pub const AGGREGATE_WORLD: u32 = 13;
    pub const AGGREGATE_REMOTE_NODE: u32 = 14;
}

/// The upper byte of the identities of CIDRs and DNS names, and of nodes with labels.
const SCOPE_CIDR: u32 = 1;
const SCOPE_NODE: u32 = 2;

/// The number that stands for all identities of this one's kind in a policy map; 0 for a reserved identity. `first` and
/// `last` are the identities of our own cluster.
#[inline(always)]
#[must_use]
pub const fn aggregate(identity: u32, first: u32, last: u32) -> u32 {
    match identity >> 24 {
        0 if identity < 256 => reserved::UNKNOWN,
        0 if identity.wrapping_sub(first) <= last.wrapping_sub(first) => reserved::AGGREGATE_CLUSTER,
        0 => reserved::AGGREGATE_MESH,
        SCOPE_NODE => reserved::AGGREGATE_REMOTE_NODE,
        _ => reserved::AGGREGATE_WORLD,
    }
}

/// Whether an identity is that of another node.
#[inline(always)]
#[must_use]
pub const fn is_remote_node(identity: u32) -> bool {
    identity >> 24 == SCOPE_NODE || matches!(identity, reserved::REMOTE_NODE | reserved::KUBE_APISERVER)
}

/// Whether an identity is local to this node, like those of CIDRs. Such an identity is never sent to other nodes.
#[inline(always)]
#[must_use]
pub const fn is_local(identity: u32) -> bool {
    identity >> 24 != 0
}

/// Whether an identity is that of addresses outside of every cluster.
#[inline(always)]
#[must_use]
pub const fn is_world(identity: u32) -> bool {
    identity >> 24 == SCOPE_CIDR || matches!(identity, reserved::WORLD | reserved::WORLD_IPV4 | reserved::WORLD_IPV6)
}

/// Whether a sender with this identity may forward packets of others, and so may send ICMP errors about their flows:
/// hosts and the world, but not pods.
#[inline(always)]
#[must_use]
pub const fn forwards(identity: u32) -> bool {
    use reserved::{HOST, KUBE_APISERVER, REMOTE_NODE, WORLD, WORLD_IPV4, WORLD_IPV6};
    const WHO: u32 =
        1 << HOST | 1 << WORLD | 1 << REMOTE_NODE | 1 << KUBE_APISERVER | 1 << WORLD_IPV4 | 1 << WORLD_IPV6;
    is_local(identity) || (identity < 32 && WHO >> identity & 1 != 0)
}
