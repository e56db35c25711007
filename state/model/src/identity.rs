//! The number of an identity, which represents a set of labels in policy maps and in the VNI of packets.

use std::{fmt, num::ParseIntError, str::FromStr};

/// `scope (8 bits) | cluster id (8 or 9 bits) | local id`. Below 256 in global scope: reserved.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct NumericIdentity(u32);

/// Where an identity is valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IdentityScope {
    /// In the whole mesh, like the reserved identities. Only this scope is stored in etcd.
    Global,
    /// On this node: identities of CIDRs and of DNS names.
    Cidr,
    /// On this node: identities of remote nodes.
    RemoteNode,
    /// Not used by any known version.
    Unknown(u8),
}

// === impl NumericIdentity ===

impl NumericIdentity {
    pub const UNKNOWN: Self = Self(0);
    pub const HOST: Self = Self(1);
    pub const WORLD: Self = Self(2);
    pub const UNMANAGED: Self = Self(3);
    pub const HEALTH: Self = Self(4);
    pub const INIT: Self = Self(5);
    pub const REMOTE_NODE: Self = Self(6);
    pub const KUBE_APISERVER: Self = Self(7);
    pub const INGRESS: Self = Self(8);
    pub const WORLD_IPV4: Self = Self(9);
    pub const WORLD_IPV6: Self = Self(10);
    /// In policy maps: every pod of this cluster.
    pub const AGGREGATE_CLUSTER: Self = Self(11);
    /// Every pod of other clusters.
    pub const AGGREGATE_MESH: Self = Self(12);
    /// Every identity of a CIDR or of DNS names.
    pub const AGGREGATE_WORLD: Self = Self(13);
    /// Every identity of nodes with labels.
    pub const AGGREGATE_REMOTE_NODE: Self = Self(14);

    /// The first number for fixed identities, which users assign.
    pub const MIN_USER_RESERVED: u32 = 128;

    /// The first number that can be allocated outside a mesh.
    pub const MIN_ALLOCATED: u32 = 256;

    pub const fn new(number: u32) -> Self {
        Self(number)
    }

    /// The identity with this number in a scope.
    pub fn local(scope: IdentityScope, number: u32) -> Self {
        let scope = match scope {
            IdentityScope::Global => 0,
            IdentityScope::Cidr => 1,
            IdentityScope::RemoteNode => 2,
            IdentityScope::Unknown(other) => u32::from(other),
        };
        Self(scope << 24 | number)
    }

    pub const fn get(self) -> u32 {
        self.0
    }

    pub fn scope(self) -> IdentityScope {
        match self.0 >> 24 {
            0 => IdentityScope::Global,
            1 => IdentityScope::Cidr,
            2 => IdentityScope::RemoteNode,
            // The shift leaves 8 bits.
            other => IdentityScope::Unknown(other as u8),
        }
    }

    /// Whether it is below 256. These numbers mean the same in all clusters; they include fixed identities.
    pub fn is_reserved(self) -> bool {
        self.0 < Self::MIN_ALLOCATED
    }

    /// Whether a cluster has allocated it for pods.
    pub fn is_allocated(self) -> bool {
        !self.is_reserved() && self.scope() == IdentityScope::Global
    }

    /// Whether it stands for other identities in policy maps. No packet and no selector has such a number.
    pub fn is_aggregate(self) -> bool {
        (Self::AGGREGATE_CLUSTER..=Self::AGGREGATE_REMOTE_NODE).contains(&self)
    }

    /// Whether it is in the range of fixed identities, 128 to 255.
    pub fn is_user_reserved(self) -> bool {
        self.is_reserved() && self.0 >= Self::MIN_USER_RESERVED
    }
}

impl fmt::Display for NumericIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl fmt::Debug for NumericIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Accepts only digits. `+5` is not a valid key.
impl FromStr for NumericIdentity {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        let digits = if text.starts_with('+') { "+" } else { text };
        digits.parse().map(Self)
    }
}

impl From<NumericIdentity> for u32 {
    fn from(identity: NumericIdentity) -> u32 {
        identity.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scopes_and_reserved_numbers() {
        assert_eq!(NumericIdentity::new(131072).scope(), IdentityScope::Global);
        assert_eq!(NumericIdentity::new(0x0100_0001).scope(), IdentityScope::Cidr);
        assert_eq!(NumericIdentity::new(0x0200_0001).scope(), IdentityScope::RemoteNode);
        assert_eq!(NumericIdentity::new(0xff00_0001).scope(), IdentityScope::Unknown(255));
        assert!(NumericIdentity::new(255).is_reserved());
        assert!(!NumericIdentity::new(256).is_reserved());
        assert!("+5".parse::<NumericIdentity>().is_err());
        assert_eq!("131072".parse(), Ok(NumericIdentity::new(131072)));
    }
}
