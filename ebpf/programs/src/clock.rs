//! The clock of every map whose entries expire: ticks of about a second.

use crate::globals::{CT_TICK_SHIFT, HZ};
use aya_ebpf::helpers::generated::bpf_jiffies64;

/// Made of jiffies, because the kernel inlines this helper.
#[inline(always)]
pub fn now() -> u32 {
    // SAFETY: no arguments.
    (unsafe { bpf_jiffies64() } >> CT_TICK_SHIFT.load()) as u32
}

/// Ticks that are at least as long as `secs`.
#[inline(always)]
pub fn ticks(secs: u32) -> u32 {
    ((u64::from(secs) * u64::from(HZ.load())) >> CT_TICK_SHIFT.load()) as u32 + 1
}
