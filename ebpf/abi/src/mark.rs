//! The packet mark, which carries the identity through the host's network stack.

use crate::is_local;

/// Cilium's layout: `identity[15:0] << 16 | magic << 8 | identity[23:16]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark(pub u32);

impl Mark {
    const MAGIC_MASK: u32 = 0x0f00;
    const IDENTITY: u32 = 0x0f00;

    /// Of the DNS proxy's sockets, and of those with which Envoy passes on what a pod sends: Cilium's "from the egress proxy".
    pub const PROXY: Self = Self(0x0b00);
    /// Of the sockets with which the listeners of CiliumEnvoyConfigs reach backends. Their source's policy is yet to be applied.
    pub const UPSTREAM: Self = Self(1 << 16 | Self::PROXY.0);
    /// The same for a listener that a rule names. Its connections are given to no such listener again.
    pub const UPSTREAM_OF_RULE: Self = Self(2 << 16 | Self::PROXY.0);
    /// Of the sockets with which Envoy passes on what it has admitted to a pod: Cilium's "from the ingress proxy".
    pub const ADMITTED: Self = Self(0x0a00);
    /// Of the packets that WireGuard sends to its peers.
    pub const ENCRYPTED: Self = Self(0x0e00);
    /// Of packets from pod to pod that IPsec must leave alone, because they get a frontend's address on their way out.
    pub const PAST_IPSEC: Self = Self::ENCRYPTED;
    /// Of packets that WireGuard or IPsec has decrypted.
    pub const DECRYPTED: Self = Self(0x0d00);
    /// Netfilter tracks no packet with this value under [`Self::UNTRACKED_MASK`].
    pub const UNTRACKED: Self = Self::ADMITTED;
    pub const UNTRACKED_MASK: u32 = Self::MAGIC_MASK;
    /// The bits that the marks of all listeners have in common, under [`Self::LISTENER_MASK`].
    pub const LISTENER: Self = Self(0x0a01);
    pub const LISTENER_MASK: u32 = 0x0eff;

    /// Of a listener of Envoy and its connections. The answers of one for ingress are tracked, because kube-proxy may have
    /// translated the connection.
    #[inline(always)]
    #[must_use]
    pub const fn listener(is_egress: bool, port: u16) -> Self {
        Self((port as u32) << 16 | Self::LISTENER.0 | if is_egress { 0 } else { 0x0100 })
    }

    /// Of the ESP packets of the node with this number. Each node has keys of its own, but all use the same SPI.
    #[inline(always)]
    #[must_use]
    pub const fn of_ipsec_peer(number: u16) -> Self {
        Self((number as u32) << 16 | Self::DECRYPTED.0)
    }

    #[inline(always)]
    #[must_use]
    pub const fn is_decrypted(self) -> bool {
        self.0 & Self::MAGIC_MASK == Self::DECRYPTED.0
    }

    #[inline(always)]
    #[must_use]
    pub const fn is_encrypted(self) -> bool {
        self.0 & Self::MAGIC_MASK == Self::ENCRYPTED.0
    }

    /// The port of its listener; below any such port for the other sockets of the proxies.
    #[inline(always)]
    #[must_use]
    pub const fn port(self) -> u16 {
        (self.0 >> 16) as u16
    }

    /// Whether both are of the same kind of socket.
    #[inline(always)]
    #[must_use]
    pub const fn is(self, other: Self) -> bool {
        (self.0 ^ other.0) & 0x0fff == 0
    }

    /// Whether it is [`Self::UPSTREAM`] or [`Self::UPSTREAM_OF_RULE`].
    #[inline(always)]
    #[must_use]
    pub const fn is_upstream(self) -> bool {
        self.is(Self::PROXY) && self.port() != 0
    }

    /// Whether it is of any socket of the DNS proxy or of Envoy.
    #[inline(always)]
    #[must_use]
    pub const fn is_of_proxy(self) -> bool {
        self.0 & 0x0e00 == Self::ADMITTED.0
    }

    /// A mark with an identity. There is none for an identity that is local to this node, because 24 bits cannot hold it:
    /// programs then look up the source address again, with the same result.
    #[inline(always)]
    #[must_use]
    pub const fn identity(identity: u32) -> Self {
        if is_local(identity) {
            return Self(0);
        }
        Self((identity << 16) | Self::IDENTITY | ((identity >> 16) & 0xff))
    }

    /// The identity it carries, if it does.
    #[inline(always)]
    #[must_use]
    pub const fn to_identity(self) -> Option<u32> {
        if self.0 & Self::MAGIC_MASK == Self::IDENTITY { Some((self.0 >> 16) | ((self.0 & 0xff) << 16)) } else { None }
    }
}

#[cfg(test)]
mod tests {
    use super::Mark;

    #[test]
    fn mark_carries_all_24_bits() {
        for identity in [0, 1, 2, 255, 65_535, 131_071, 0x00ff_ffff] {
            assert_eq!(Mark::identity(identity).to_identity(), Some(identity));
        }
        assert_eq!(Mark(0).to_identity(), None);
        assert_eq!(Mark::identity(1 << 24 | 1).to_identity(), None, "not the host's");
        assert_eq!(Mark::PROXY.to_identity(), None);
        assert_eq!(Mark(0x0c00).to_identity(), None);
    }

    #[test]
    fn the_sockets_of_the_proxies_are_told_apart() {
        let all = [Mark::PROXY, Mark::ADMITTED, Mark::listener(true, 10_001), Mark::listener(false, 10_000)];
        for one in all {
            assert!(one.is_of_proxy() && all.iter().filter(|other| one.is(**other)).count() == 1, "{one:x?}");
        }
        assert!(Mark::UPSTREAM.is_upstream() && Mark::UPSTREAM_OF_RULE.is_upstream());
        assert!(!all.into_iter().any(Mark::is_upstream));
        assert_eq!(all.map(Mark::port), [0, 0, 10_001, 10_000]);
        assert!(!Mark::identity(0x00ff_ffff).is_of_proxy() && !Mark(0x4000).is_of_proxy());
    }
}
