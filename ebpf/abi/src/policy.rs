//! Policy rows: LPM over protocol and port, exact in identity and direction.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr6, layout};

/// Bits of the key that are always exact: identity, direction byte.
pub const POLICY_STATIC_PREFIX: u32 = 40;
/// All bits.
pub const POLICY_FULL_PREFIX: u32 = 64;

/// The DNS proxy asks servers from this port and those above. They are outside of the range from which kernels choose
/// by default, so the proxy's flow and the pod's own do not have the same tuple in netfilter's connection tracking.
pub const PROXY_LOWEST_PORT: u16 = 61_000;

/// The ports of Envoy's listeners for policy. Those for ingress are even, those for egress odd.
pub const LISTENER_PORTS: core::ops::Range<u16> = 10_000..20_000;

/// The ports of the listeners of CiliumEnvoyConfigs, at the node's ingress address. Each has an even one and the next.
pub const CONFIG_PORTS: core::ops::Range<u16> = 20_000..30_000;

/// The properties of a packet that policy compares.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PolicyKey {
    /// The remote's identity or its aggregate; 0 stands for any.
    pub identity: u32,
    /// 1: the endpoint sends. 0: it receives.
    pub egress: u8,
    pub proto: u8,
    /// Network order; the ICMP type for ICMP.
    pub dport: u16,
}
layout!(PolicyKey, 8, 4);

/// The LPM key; `prefix_len` is 40 (any protocol), 48 (any port) or 48 plus bits of the port.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PolicyLpmKey {
    pub prefix_len: u32,
    pub key: PolicyKey,
}
layout!(PolicyLpmKey, 12, 4);

/// A verdict. The higher precedence wins, and deny has the highest precedence of its tier.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PolicyEntry {
    pub precedence: u32,
    /// The port of a listener of Envoy in network order, [`Self::DNS_PROXY`], or 0 for none.
    pub proxy_port: u16,
    /// Bit 0: deny. Bit 1: [`Self::JUDGES_EGRESS`]. Bits 3..8: length of the L4 prefix, 0..=24.
    pub flags: u8,
    /// 0 if no rule speaks of authentication. Bits 0..2: its mode. Bits 2..7: length of the L4 prefix of that rule.
    pub auth: u8,
    pub cookie: u32,
}
layout!(PolicyEntry, 12, 4);

impl PolicyEntry {
    pub const DENY: u8 = 1;
    /// The listener applies the pod's rules for HTTP or TLS, and is none that a rule names.
    pub const JUDGES_EGRESS: u8 = 2;
    pub const AUTH_DISABLED: u8 = 1;
    pub const AUTH_REQUIRED: u8 = 2;
    pub const AUTH_ALWAYS_FAILS: u8 = 3;
    /// Stands for the DNS proxy. Its real port is in the `config` map, so that no row changes when the agent restarts.
    pub const DNS_PROXY: u16 = 53u16.to_be();

    /// The flags byte.
    #[must_use]
    pub const fn flags(deny: bool, l4_prefix: u8) -> u8 {
        (deny as u8) | (l4_prefix << 3)
    }

    #[inline(always)]
    #[must_use]
    pub const fn is_deny(&self) -> bool {
        self.flags & Self::DENY != 0
    }

    /// Number of bits of protocol and port that the entry compares.
    #[inline(always)]
    #[must_use]
    pub const fn l4_prefix(&self) -> u8 {
        self.flags >> 3
    }
}

/// Key of `auth`: the node has proved that it hosts the identity. The value says until when, in seconds since 1970.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proof {
    pub node: Addr6,
    pub identity: u32,
}
layout!(Proof, 20, 4);
