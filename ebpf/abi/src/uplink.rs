//! The node's own network devices, and ranges of addresses outside of the cluster.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::{Addr4, Addr6, layout};

/// The addresses that packets get when their source is translated at a device; zero for none.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uplink {
    pub addr4: Addr4,
    pub addr6: Addr6,
}
layout!(Uplink, 20, 4);

/// An address in one of several lists of ranges.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The frontend whose source ranges they are; 0 for the ranges that are not masqueraded.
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
