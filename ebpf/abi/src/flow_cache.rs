//! The cached decision on one direction of a flow. Each CPU has a cache of its own, so no entry is ever half written.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, CtKey, CtScope, Generation, layout};

/// Entries in a set.
pub const CACHE_WAYS: usize = 4;

/// Addresses and ports, each with the source first.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tuple<A> {
    pub addrs: [A; 2],
    pub ports: [u16; 2],
}

/// Where a packet goes.
pub struct Exit;

impl Exit {
    /// Somewhere that the cache does not know.
    pub const OTHER: u8 = 0;
    pub const POD: u8 = 1;
    pub const TUNNEL: u8 = 2;
    pub const STACK: u8 = 3;
    /// To the device that the host's routes name, without the stack.
    pub const UPLINK: u8 = 4;
}

/// Bits for the conntrack entries that a packet is counted in.
pub struct Tracked;

impl Tracked {
    pub const OUT: u8 = 1;
    pub const IN: u8 = 1 << 1;
    pub const REPLY_OF_OUT: u8 = 1 << 2;
    pub const REPLY_OF_IN: u8 = 1 << 3;
    pub const SERVICE: u8 = 1 << 4;
    pub const BITS: u8 = 5;
}

#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CachedFlow<A> {
    /// What conntrack has not counted yet.
    pub bytes: u64,
    pub packets: u32,
    /// The key: the packet's device or VNI, its tuple as it arrives, and its protocol.
    pub origin: u32,
    pub from: Tuple<A>,
    pub proto: u8,
    /// A segment with further flags, or with another [`crate::CtEntry::acknowledged`], is news to conntrack.
    pub tcp_flags: u8,
    pub acknowledged: u16,
    /// [`Generation::CHANGES`] when `sum` was last compared.
    pub changes: u32,
    /// The counters of its conntrack and NAT entries, and their sum.
    pub flows: [Generation; 2],
    pub flows_sum: u32,
    /// An [`Exit`].
    pub exit: u8,
    /// [`Tracked`].
    pub tracked: u8,
    /// 1 if `to` differs from `from`.
    pub is_translated: u16,
    /// The pod's interface, or the tunnel endpoint.
    pub next_hop: u32,
    pub src_identity: u32,
    pub macs: [u32; 3],
    /// The tuple after all translations, and what its addresses add to a checksum.
    pub to: Tuple<A>,
    pub difference: u32,
    /// The counters of all else that it was derived from, and their sum.
    pub sources: [Generation; 8],
    pub sum: u32,
}
layout!(CachedFlow<Addr4>, 104, 8);
layout!(CachedFlow<Addr6>, 152, 8);

impl<A: Copy> CachedFlow<A> {
    /// The key for one bit of [`Tracked`]. Conntrack sees a packet between the translations of its destination and its source.
    #[inline(always)]
    #[must_use]
    pub fn conntrack_key(&self, bit: u8) -> CtKey<A> {
        let to = if bit == Tracked::SERVICE { &self.from } else { &self.to };
        let (saddr, sport, daddr, dport) = (self.from.addrs[0], self.from.ports[0], to.addrs[1], to.ports[1]);
        let key = |scope| CtKey { daddr, saddr, dport, sport, proto: self.proto, scope, rev_nat: 0 };
        match bit {
            Tracked::OUT => key(CtScope::OUT),
            Tracked::IN => key(CtScope::IN),
            Tracked::REPLY_OF_OUT => key(0).reversed(CtScope::OUT),
            Tracked::REPLY_OF_IN => key(0).reversed(CtScope::IN),
            _ => key(CtScope::SERVICE),
        }
    }
}

/// The flows whose hashes lead to the same place.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheSet<A> {
    pub hashes: [u32; CACHE_WAYS],
    /// An entry is valid only in this tick, so that conntrack sees a packet of the flow in each. 0 for an unused one.
    pub ticks: [u32; CACHE_WAYS],
    pub flows: [CachedFlow<A>; CACHE_WAYS],
}
layout!(CacheSet<Addr4>, 448, 8);
layout!(CacheSet<Addr6>, 640, 8);

/// The lookups of one CPU.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheCounts {
    pub hits: u64,
    pub misses: u64,
}
layout!(CacheCounts, 16, 8);
