//! Internet checksums (RFC 1071). They are sums of 16-bit words, for which the byte order is irrelevant.

use aya_ebpf::helpers::generated::bpf_csum_diff;
use core::ptr::{from_ref, null_mut};

/// Adds a value of whole 32-bit words to `sum`.
#[inline(always)]
pub fn add<T>(sum: u32, value: &T) -> u32 {
    // SAFETY: the helper only reads, and the size is the value's.
    unsafe { bpf_csum_diff(null_mut(), 0, from_ref(value).cast_mut().cast(), size_of::<T>() as u32, sum) as u32 }
}

/// What a sum gains when `new` replaces `old`.
#[inline(always)]
pub fn difference<T>(old: &T, new: &T) -> u32 {
    let size = size_of::<T>() as u32;
    // SAFETY: as in `add`.
    unsafe { bpf_csum_diff(from_ref(old).cast_mut().cast(), size, from_ref(new).cast_mut().cast(), size, 0) as u32 }
}

/// The checksum field for a sum.
#[inline(always)]
pub fn fold(mut sum: u32) -> u16 {
    sum = (sum & 0xffff) + (sum >> 16);
    sum = (sum & 0xffff) + (sum >> 16);
    !(sum as u16)
}

/// The checksum field after `new` has replaced `old` (RFC 1624).
#[inline(always)]
pub fn replace(check: u16, old: u32, new: u32) -> u16 {
    fold(u32::from(!check) + (!old & 0xffff) + (!old >> 16) + (new & 0xffff) + (new >> 16))
}
