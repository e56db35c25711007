//! Datagrams that travel in fragments. Only the first fragment has the ports that policy and services need.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr6, layout};

/// A datagram at one hook. The hook is part of the key, so that no pod can name the ports of another one's datagram.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FragmentKey {
    /// IPv4 addresses are mapped into IPv6.
    pub saddr: Addr6,
    pub daddr: Addr6,
    /// The identification in the IP header, in host order.
    pub id: u32,
    pub ifindex: u32,
    pub proto: u8,
    /// 1 at the interface's ingress, 0 at its egress.
    pub ingress: u8,
    /// 0 for the datagram. Fragments that wait for the first one are numbered from 1.
    pub number: u16,
}
layout!(FragmentKey, 44, 4);

impl FragmentKey {
    /// The number of the entry which says that fragments wait. The first fragment's entry is never replaced by it.
    pub const WAITING: u16 = u16::MAX;
}

/// What the first fragment said, or how many fragments wait for it.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FragmentEntry {
    /// Conntrack tick at which the entry expires.
    pub lifetime: u32,
    /// The tunnel's VNI, if the first fragment came through it.
    pub vni: u32,
    pub sport: u16,
    pub dport: u16,
    /// Fragments that wait. If it is not 0, the first one has not come, and the other fields mean nothing.
    pub waiting: u16,
    pub icmp_type: u8,
    pub pad: u8,
}
layout!(FragmentEntry, 16, 4);

/// A fragment that came before the first one, from its IP header on.
#[repr(C)]
pub struct EarlyFragment {
    pub len: u32,
    /// Conntrack tick at which it stops waiting.
    pub lifetime: u32,
    /// As long as a jumbo frame.
    pub bytes: [u8; 9216],
}
