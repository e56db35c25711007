//! The limits of a pod's bandwidth.
#![expect(unsafe_code, reason = "Plain is an unsafe trait")]

use crate::layout;

/// One direction of a pod.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Limit {
    /// 0 for no limit.
    pub bytes_per_second: u64,
    /// When the packets so far will have passed, in nanoseconds of the monotonic clock. The programs write it.
    pub busy_until: u64,
}

/// By the ID of an endpoint.
#[repr(C)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Bandwidth {
    pub egress: Limit,
    pub ingress: Limit,
}
layout!(Bandwidth, 32, 8);
