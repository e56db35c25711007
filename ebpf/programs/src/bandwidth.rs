//! Limits the bandwidth of pods. What a pod sends gets a departure time, until which the queue of the node's device keeps it.

use crate::{
    endpoint::Row,
    family::{Family, V4, V6},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::BANDWIDTH,
    maps::LIMITS,
    skb::{Skb, l3},
};
use aya_ebpf::{bindings::__sk_buff, helpers::generated::bpf_ktime_get_ns};
use core::ptr::{read_volatile, write_volatile};
use ebpf_abi::{Limit, SourceFile};

const FILE: SourceFile = SourceFile::Bandwidth;

const SECOND: u64 = 1_000_000_000;
/// A packet that would wait longer is dropped, as in Cilium.
const HORIZON: u64 = 2 * SECOND;
/// How far a pod may be ahead with what it receives.
const BURST: u64 = SECOND / 2;
/// How much unused time a pod may make up for, as when it has had to wait for a CPU.
const CREDIT: u64 = SECOND / 20;

/// For a packet that leaves the node, while it has its pod's address.
#[inline(always)]
pub fn delay<F: Family>(skb: Skb) -> Result<(), Fault> {
    if BANDWIDTH.load() == 0 || set_departure(skb.0, F::V6.into()) != 0 { Ok(()) } else { Err(fault!(BANDWIDTH)) }
}

/// For a packet to a pod. The pod's own queue does the shaping; this holds if it removes that.
#[inline(always)]
pub fn admit(skb: Skb, endpoint: u16) -> Result<(), Fault> {
    if BANDWIDTH.load() == 0 || is_within_rate(skb.0, endpoint.into()) != 0 { Ok(()) } else { Err(fault!(BANDWIDTH)) }
}

#[inline(always)]
pub fn has_limits(endpoint: u16) -> bool {
    BANDWIDTH.load() != 0 && LIMITS.get_ptr(u32::from(endpoint)).is_some()
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn set_departure(skb: *mut __sk_buff, is_ipv6: u32) -> u32 {
    let sender = if is_ipv6 == 0 { sender::<V4>(Skb(skb)) } else { sender::<V6>(Skb(skb)) };
    let Some(limits) = sender.and_then(|id| LIMITS.get_ptr_mut(u32::from(id))) else { return 1 };
    // SAFETY: a value of the map, and the packet's context.
    unsafe {
        let Some(wait) = take(&raw mut (*limits).egress, Skb(skb).len(), HORIZON) else { return 0 };
        let (now, own) = (bpf_ktime_get_ns(), read_volatile(&raw const (*skb).tstamp));
        // A later time is the sender's own pacing. One far ahead is of another clock.
        if wait > 0 && !(now + wait..now + HORIZON).contains(&own) {
            write_volatile(&raw mut (*skb).tstamp, now + wait);
        }
    }
    1
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn is_within_rate(skb: *mut __sk_buff, endpoint: u32) -> u32 {
    let len = Skb(skb).len();
    // SAFETY: a value of the map.
    LIMITS
        .get_ptr_mut(endpoint)
        .is_none_or(|limits| unsafe { take(&raw mut (*limits).ingress, len, BURST) }.is_some())
        .into()
}

#[inline(always)]
fn sender<F: FamilyMaps>(skb: Skb) -> Option<u16> {
    Row::of_address::<F>(skb.load(l3() + F::SADDR)?).map(Row::id)
}

/// How long a packet must wait; `None` if that is more than `most`. Two CPUs may take the same time, which costs a little accuracy.
#[inline(always)]
unsafe fn take(limit: *mut Limit, len: u32, most: u64) -> Option<u64> {
    // SAFETY: the caller passes a value of the map.
    unsafe {
        let Limit { bytes_per_second, busy_until } = read_volatile(limit);
        let Some(duration) = (u64::from(len) * SECOND).checked_div(bytes_per_second) else { return Some(0) };
        let now = bpf_ktime_get_ns();
        let wait = busy_until.saturating_sub(now);
        (wait <= most).then(|| {
            write_volatile(&raw mut (*limit).busy_until, busy_until.max(now.saturating_sub(CREDIT)) + duration);
            wait
        })
    }
}
