//! Egress gateways: the node and the address with which a pod reaches a range outside.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr6, layout};

/// IPv4 addresses are mapped into IPv6. The prefix always covers the whole of `pod`.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EgressKey {
    pub pod: Addr6,
    pub destination: Addr6,
}
layout!(crate::LpmKey<EgressKey>, 36, 4);

impl EgressKey {
    /// The prefix length of a single destination.
    pub const BITS: u32 = size_of::<Self>() as u32 * 8;
}

/// A TCP connection that has begun through a gateway.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GatewayFlow {
    pub ends: EgressKey,
    pub sport: u16,
    pub dport: u16,
}
layout!(GatewayFlow, 36, 4);

#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EgressEntry {
    /// One of the constants below.
    pub action: u32,
    /// With [`Self::HERE`]: the device to leave through; 0 leaves that to the routes.
    pub ifindex: u32,
    pub addr: Addr6,
}
layout!(EgressEntry, 24, 4);

impl EgressEntry {
    /// There is no gateway, or it lacks its address.
    pub const DROP: u32 = 0;
    /// The packet leaves as if there were no policy.
    pub const EXCLUDED: u32 = 1;
    /// It is tunnelled to the node at `addr`.
    pub const VIA: u32 = 2;
    /// It leaves this node, with `addr` as its source.
    pub const HERE: u32 = 3;
}
