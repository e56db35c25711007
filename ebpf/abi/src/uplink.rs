//! The node's own network devices, and ranges of addresses outside of the cluster.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, layout};

/// A device with our programs.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uplink {
    /// The source of translated packets to destinations that the map `sources` does not have; zero for none.
    pub addr4: Addr4,
    pub addr6: Addr6,
    /// 1 if a route leads to a router there.
    pub has_router: u16,
    /// 1 for a bridge.
    pub is_bridge: u16,
}
layout!(Uplink, 24, 4);

/// An address as it is seen through a device: the key of the maps `sources` and `announced`.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AtDevice {
    pub ifindex: u32,
    /// As in [`Listed`].
    pub v6: u32,
    pub addr: Addr6,
}
layout!(AtDevice, 24, 4);
layout!(crate::LpmKey<AtDevice>, 28, 4);

impl AtDevice {
    /// The prefix length of a single address.
    pub const BITS: u32 = size_of::<Self>() as u32 * 8;
}

/// The MAC address that the node names for an announced address.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Announced {
    pub mac: [u16; 3],
    pub pad: u16,
}
layout!(Announced, 8, 2);

/// An address in one of several lists of ranges.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The frontend whose source ranges they are; 0 in the other maps.
    pub rev_nat: u16,
    /// 1 for IPv6, so that `::/0` does not cover IPv4.
    pub v6: u16,
    /// IPv4 addresses are mapped into IPv6.
    pub addr: Addr6,
}
layout!(crate::LpmKey<Listed>, 24, 4);

impl Listed {
    /// The prefix length of a single address.
    pub const BITS: u32 = size_of::<Self>() as u32 * 8;
}
