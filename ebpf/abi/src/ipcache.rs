//! Address to identity and tunnel endpoint.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, layout};

/// Bits of a row.
pub struct IpcacheFlags;

impl IpcacheFlags {
    /// The address belongs to another cluster.
    pub const REMOTE_CLUSTER: u8 = 1 << 3;
    /// The address is one of another node. The underlay leads to it, and the tunnel too if the row has one.
    pub const ON_UNDERLAY: u8 = 1 << 7;
}

/// The identity of an address, and the node that hosts it.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IpcacheEntry {
    pub identity: u32,
    /// The node that hosts it: its IPv4 address, or [a number](is_numbered_tunnel). 0: local, or outside of the mesh.
    pub tunnel: Addr4,
    /// Encryption key index.
    pub key: u8,
    /// [`IpcacheFlags`].
    pub flags: u8,
    pub pad: u16,
}
layout!(IpcacheEntry, 12, 4);

impl IpcacheEntry {
    /// The tunnel endpoint of an address in another node's pod ranges; 0 for all others.
    #[inline(always)]
    #[must_use]
    pub const fn behind(&self) -> Addr4 {
        if self.flags & IpcacheFlags::ON_UNDERLAY == 0 { self.tunnel } else { 0 }
    }
}

/// Key of `ipcache_lpm*`. The kernel requires that the prefix length comes first.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct LpmKey<A> {
    pub prefix_len: u32,
    pub addr: A,
}
layout!(LpmKey<Addr4>, 8, 4);
layout!(LpmKey<Addr6>, 20, 4);

/// Whether a tunnel endpoint is a key of the map `tunnels`, which has IPv6 addresses. These keys lie in 0.0.0.0/8.
#[inline(always)]
#[must_use]
pub const fn is_numbered_tunnel(tunnel: Addr4) -> bool {
    u32::from_be(tunnel) >> 24 == 0
}
