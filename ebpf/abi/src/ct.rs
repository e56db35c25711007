//! Connection tracking entries. Their keys are the tuples of the original direction.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, layout};

/// Conntrack's clock counts ticks of `2^shift` jiffies, about a second: reading jiffies is free in a
/// program, while every other clock is a call.
///
/// The shift for a kernel that ticks `hz` times a second.
#[must_use]
pub const fn tick_shift(hz: u64) -> u32 {
    // The power of two nearest below 1.4 s.
    (hz * 14 / 10).ilog2()
}

/// Converts seconds to ticks, rounding up.
#[must_use]
pub const fn ticks(secs: u64, hz: u64) -> u32 {
    let shift = tick_shift(hz);
    ((secs * hz + (1 << shift) - 1) >> shift) as u32
}

/// The role of the local endpoint in a flow.
pub struct CtScope;

impl CtScope {
    /// The local end of the flow sent its first packet.
    pub const OUT: u8 = 0;
    /// The local end of the flow received its first packet.
    pub const IN: u8 = 1;
    /// Stores the backend that a client was given. Policy does not use it.
    pub const SERVICE: u8 = 4;
    /// Stores the source port that a flow was given because its tuple was taken.
    pub const PORT: u8 = 5;
    /// In the map of translations: stores the address of the node that a client of UDP has asked.
    pub const ASKED: u8 = 6;
}

/// State bits of an entry.
pub struct CtFlags;

impl CtFlags {
    /// The answering side sent FIN.
    pub const REPLY_CLOSING: u16 = 1;
    /// The opening side sent FIN.
    pub const FORWARD_CLOSING: u16 = 1 << 1;
    /// Both of the above: the connection is closed.
    pub const CLOSED: u16 = Self::REPLY_CLOSING | Self::FORWARD_CLOSING;
    /// A connection that no egress gateway policy selected when it began.
    pub const NO_GATEWAY: u16 = 1 << 2;
    /// A service's backend is the client itself; the client's source address was replaced by the loopback address.
    pub const LOOPBACK: u16 = 1 << 3;
    /// A TCP packet without SYN was seen: established timeouts apply.
    pub const SEEN_NON_SYN: u16 = 1 << 4;
    /// Of a NAT entry for datagrams: its source is that of an egress gateway policy.
    pub const OF_GATEWAY: u16 = 1 << 5;
    /// The first packet went to the DNS proxy, or to Envoy.
    pub const PROXY: u16 = 1 << 6;
    /// With [`Self::MASQUERADED`]: the node encrypted already, and took the destination for a host outside.
    pub const WHILE_ENCRYPTING: u16 = 1 << 7;
    /// The first packet came from the tunnel.
    pub const FROM_TUNNEL: u16 = 1 << 10;
    /// The first packet came from the host's stack, which may have translated it. Replies go back the same way.
    pub const FROM_STACK: u16 = 1 << 11;
    /// Of a NAT entry: replies go from the backend's node straight to the client.
    pub const DIRECT_RETURN: u16 = 1 << 12;
    /// A pod's flow that is masqueraded. To another node's address it does not take the tunnel.
    pub const MASQUERADED: u16 = 1 << 13;
    /// With [`Self::DIRECT_RETURN`]: the connection began through another node, so its backend's node may not know it.
    pub const MOVED: u16 = 1 << 14;
    /// Of a NAT entry that only one direction of its flow passes, so that it never sees the second FIN.
    pub const ONE_WAY: u16 = 1 << 15;
    /// Those of a flow with direct return, at the node that the client reaches.
    pub const DIRECT: u16 = Self::DIRECT_RETURN | Self::ONE_WAY;
}

/// The tuple of the original direction. For ICMP echo, the identifier is in `dport`, so that the
/// reply, which carries it in `sport`, is the reverse tuple.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CtKey<A> {
    pub daddr: A,
    pub saddr: A,
    pub dport: u16,
    pub sport: u16,
    pub proto: u8,
    /// A [`CtScope`].
    pub scope: u8,
    /// With [`CtScope::PORT`], the frontend that the flow was sent to; otherwise 0.
    pub rev_nat: u16,
}

impl<A: Copy> CtKey<A> {
    /// The tuple of the other direction.
    #[inline(always)]
    #[must_use]
    pub const fn reversed(&self, scope: u8) -> Self {
        let Self { daddr, saddr, dport, sport, proto, .. } = *self;
        Self { daddr: saddr, saddr: daddr, dport: sport, sport: dport, proto, scope, rev_nat: 0 }
    }
}

pub type Ct4Key = CtKey<Addr4>;
pub type Ct6Key = CtKey<Addr6>;
layout!(Ct4Key, 16, 4);
layout!(Ct6Key, 40, 4);

/// The state of a flow. New fields are always appended, and zero means "unknown": an upgrade copies
/// the entries of the version before, and a downgrade cuts them off. Counters are plain additions: two CPUs carrying one flow may lose a
/// count, which is cheaper than a locked bus for every packet.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CtEntry {
    pub packets: u64,
    pub bytes: u64,
    /// Tick at which the entry expires. The programs check it and ignore expired entries.
    pub lifetime: u32,
    /// [`CtFlags`].
    pub flags: u16,
    /// Which reverse translation a reply needs; 0 for none.
    pub rev_nat: u16,
    /// Only in [`CtScope::SERVICE`] entries. The others keep [`Self::acknowledged`] here.
    pub backend_id: u32,
    /// Identity of the side that opened the flow.
    pub src_identity: u32,
    /// Tick of the last report to monitors, by direction.
    pub reported_forward: u32,
    pub reported_reply: u32,
    /// The policy revision, the policy set and the remote identity with which the last packet of the
    /// opening side was allowed. The verdict is valid until one of them changes.
    pub verdict_revision: u32,
    pub verdict_set: u32,
    pub verdict_remote: u32,
    /// TCP flags reported so far, by direction.
    pub tcp_forward: u8,
    pub tcp_reply: u8,
    /// 0 unless the flow's source port is translated. With [`CtScope::PORT`] the new port, otherwise the client's own.
    pub other_port: u16,
    /// Tick of the first packet.
    #[cfg(feature = "next-layout")]
    pub created: u32,
    #[cfg(feature = "next-layout")]
    pub pad_created: u32,
}
#[cfg(not(feature = "next-layout"))]
layout!(CtEntry, 56, 8);
#[cfg(feature = "next-layout")]
layout!(CtEntry, 64, 8);

impl CtEntry {
    /// The upper half of the last TCP acknowledgement number in a direction, in network order; 0 if it is unknown.
    #[inline(always)]
    #[must_use]
    pub const fn acknowledged(&self, reply: bool) -> u16 {
        (self.backend_id >> (reply as u32 * 16)) as u16
    }

    #[inline(always)]
    pub const fn set_acknowledged(&mut self, reply: bool, upper_half: u16) {
        let change = self.acknowledged(reply) ^ upper_half;
        if change != 0 {
            self.backend_id ^= (change as u32) << (reply as u32 * 16);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{tick_shift, ticks};

    #[test]
    fn a_tick_is_about_a_second() {
        for hz in [100, 250, 300, 1000] {
            let tick = f64::from(1u32 << tick_shift(hz)) / hz as f64;
            assert!((0.6..=1.4).contains(&tick), "{hz}: {tick}");
            assert!(f64::from(ticks(60, hz)) * tick >= 60.0);
        }
    }
}
