//! Why another cluster may not have what it claims.

use std::fmt;
use std::net::IpAddr;

use model::{ClusterName, NodeName, NumericIdentity, Prefix};

/// A claim that is refused as a whole, or, for [`LeftOut`](Self::LeftOut), in part.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ClaimError {
    /// A node's pod range.
    #[error("AllocCIDR {cidr}: {why}")]
    PodCidr {
        /// The range.
        cidr: Prefix,
        /// The rule.
        why: AddressError,
    },
    /// An address of a node.
    #[error("IPAddresses {ip}: {why}")]
    NodeAddress {
        /// The address.
        ip: IpAddr,
        /// The rule.
        why: AddressError,
    },
    /// The address of an endpoint.
    #[error("IP: {0}")]
    Address(AddressError),
    /// The key stands for the local host, or has no address.
    #[error("ID: {0} is reserved; another cluster may use remote-node (6), health (4) and ingress (8)")]
    ReservedIdentity(NumericIdentity),
    /// The identity of a node, on an address that is not a node's.
    #[error("ID: {id} is reserved, and {prefix} is outside the CIDRs of {cluster}'s nodes")]
    ReservedIdentityOutside {
        /// The identity.
        id: NumericIdentity,
        /// The address that has it.
        prefix: Prefix,
        /// The cluster that claims it.
        cluster: ClusterName,
    },
    /// The address is said to be behind a node that the cluster does not have.
    #[error("HostIP: {host} is no node of {cluster}")]
    UnknownHost {
        /// The node's address.
        host: IpAddr,
        /// The cluster that claims it.
        cluster: ClusterName,
    },
    /// One service or slice has too many backends.
    #[error("backends: {count} are more than {limit} for one {what}")]
    TooManyBackends {
        /// How many it has.
        count: usize,
        /// How many it may have.
        limit: usize,
        /// `service` or `slice`.
        what: &'static str,
    },
    /// The services of the cluster have too many backends in sum.
    #[error("backends: {count} and the {others} of other services of {cluster} are more than {limit}")]
    TooManyBackendsInSum {
        /// How many this one has.
        count: usize,
        /// How many the others have.
        others: usize,
        /// The cluster.
        cluster: ClusterName,
        /// How many it may have.
        limit: usize,
    },
    /// Some backends cannot be the cluster's; the others are used.
    #[error(transparent)]
    LeftOut(LeftOut),
}

/// Why an address or a range cannot be a cluster's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// The range is larger than any cluster's.
    #[error("{prefix} is wider than /{widest}: no cluster's addresses")]
    TooWide {
        /// The range.
        prefix: Prefix,
        /// The widest length that is accepted.
        widest: u8,
    },
    /// Loopback, multicast and the like.
    #[error("{prefix} is {kind}: no cluster's address")]
    Special {
        /// The address or range.
        prefix: Prefix,
        /// What it is.
        kind: &'static str,
    },
    /// Somebody else has it, or a part of it.
    #[error("{prefix} {} {owner}", match (.prefix.is_host(), .owned.is_host()) {
        (true, true) => "is".to_owned(),
        (true, false) => format!("belongs to {} of", .owned),
        (false, true) => format!("holds {}, which is", .owned),
        (false, false) => format!("overlaps {} of", .owned),
    })]
    Owned {
        /// What is claimed.
        prefix: Prefix,
        /// What the owner has.
        owned: Prefix,
        /// The owner.
        owner: AddressOwner,
    },
    /// A service of ours has an address in it.
    #[error("{prefix} holds {vip}, the address of a service of ours")]
    OurService {
        /// What is claimed.
        prefix: Prefix,
        /// The address of the service.
        vip: IpAddr,
    },
    /// Only pinned ranges are accepted, and the cluster has none.
    #[error("{prefix}: no ranges are pinned to {cluster}: write them to {cluster}.cidrs beside its client file")]
    NothingPinned {
        /// What is claimed.
        prefix: Prefix,
        /// The cluster that claims it.
        cluster: ClusterName,
    },
    /// The cluster has pinned ranges, and this is in none of them.
    #[error("{prefix} is outside the ranges that are pinned to {cluster} in its file")]
    OutsidePinned {
        /// What is claimed.
        prefix: Prefix,
        /// The cluster that claims it.
        cluster: ClusterName,
    },
    /// A floating address that may as well be of a host beside us.
    #[error(
        "{prefix} floats outside its node's network, so it is reached in the clear, or with --encrypt-node not at all: if it is meant for other clusters, pin it to {cluster}, or make it the node's --ipv6-node"
    )]
    FloatsElsewhere {
        /// What is claimed.
        prefix: Prefix,
        /// The cluster that claims it.
        cluster: ClusterName,
    },
    /// The cluster's nodes declare pod ranges, and this is in none of them.
    #[error("{prefix} is outside the CIDRs of {cluster}'s nodes")]
    OutsideNodes {
        /// What is claimed.
        prefix: Prefix,
        /// The cluster that claims it.
        cluster: ClusterName,
    },
}

/// Who has an address: a node, or, without one, the file of a cluster with the ranges that are pinned to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AddressOwner {
    /// The cluster.
    pub cluster: ClusterName,
    /// The node.
    pub node: Option<NodeName>,
}

/// Backends that are not used, and why.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LeftOut {
    total: usize,
    first: Vec<AddressError>,
}

/// How many left out backends an error names.
const MAX_NAMED: usize = 3;

// === impl ClaimError ===

impl ClaimError {
    /// Whether an ordinary cluster causes this by a further address on a node's card, and takes nothing from anybody.
    pub(crate) fn is_harmless(&self) -> bool {
        matches!(self, Self::NodeAddress { why: AddressError::FloatsElsewhere { .. }, .. })
    }
}

// === impl AddressOwner ===

impl fmt::Display for AddressOwner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.node {
            Some(node) => write!(f, "{}/{node}", self.cluster),
            None => write!(f, "{}'s file", self.cluster),
        }
    }
}

// === impl LeftOut ===

impl LeftOut {
    /// Counts a backend.
    pub fn add(&mut self, why: AddressError) {
        self.total += 1;
        if self.first.len() < MAX_NAMED {
            self.first.push(why);
        }
    }

    /// `None` when every backend is used.
    pub fn into_error(self) -> Option<ClaimError> {
        (self.total > 0).then_some(ClaimError::LeftOut(self))
    }
}

impl std::error::Error for LeftOut {}

impl fmt::Display for LeftOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "backends: {} left out: ", self.total)?;
        for (index, why) in self.first.iter().enumerate() {
            write!(f, "{}{why}", if index > 0 { "; " } else { "" })?;
        }
        match self.total - self.first.len() {
            0 => Ok(()),
            more => write!(f, "; and {more} more"),
        }
    }
}
