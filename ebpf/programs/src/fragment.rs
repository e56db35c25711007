//! Gives every fragment of a datagram the ports of the first, so that all of them get the same verdict and translation.
//!
//! A fragment that overtakes the first cannot be judged. It is copied into a map. When the first one comes, all are sent
//! through the same hook again.

use crate::{
    clock, encap,
    family::{ETH, Family},
    fault::{Fault, fault},
    globals::VXLAN_IFINDEX,
    maps::{EARLY_FRAGMENTS, EarlyFragment, FRAGMENT_SCRATCH, FRAGMENTS},
    packet::Packet,
    skb::{ACT_STOLEN, Attached, Skb, opaque},
    subprogram::subprogram,
};
use aya_ebpf::{
    bindings::BPF_F_RECOMPUTE_CSUM,
    helpers::generated::{bpf_clone_redirect, bpf_skb_load_bytes, bpf_skb_store_bytes},
};
use ebpf_abi::{FragmentEntry, FragmentKey, SourceFile};

const FILE: SourceFile = SourceFile::Fragment;

/// How many ticks the fragments of a datagram may be apart. Few, because senders soon use an identification again.
const LIFE: u32 = 3;
/// The largest datagram has 54 fragments at the smallest MTU of IPv6.
const MAX_WAITING: u16 = 64;

/// What is to be done with a fragment.
#[derive(Clone, Copy)]
#[repr(u32)]
enum Next {
    /// There is no room for it.
    Drop,
    /// The packet has its ports.
    Continue,
    /// It was copied, and waits for the first fragment.
    Wait,
    /// It is the first, and others wait: call [`release`].
    Release,
}

/// Records the ports of a first fragment, or gives them to a later one.
#[inline(always)]
pub fn track<F: Family>(skb: Skb, packet: &mut Packet<F>, attached: Attached) -> Result<(), Fault> {
    match subprogram!(track_fragment4, track_fragment6, decide(skb, packet, attached)) {
        next if next == Next::Continue as u32 => Ok(()),
        next if next == Next::Wait as u32 => Err(Fault::WAIT),
        next if next == Next::Release as u32 => Err(Fault::RELEASE),
        _ => Err(fault!(NO_FIRST_FRAGMENT)),
    }
}

#[inline(always)]
fn decide<F: Family>(skb: Skb, packet: &mut Packet<F>, ingress: u8) -> Next {
    let Some(scratch) = FRAGMENT_SCRATCH.get_ptr_mut(0) else { return Next::Drop };
    // SAFETY: this CPU's scratch space.
    let scratch = unsafe { &mut *scratch };
    scratch.key = FragmentKey {
        saddr: F::widen(packet.saddr()),
        daddr: F::widen(packet.daddr()),
        id: packet.fragment_id,
        ifindex: skb.ifindex(),
        proto: packet.proto,
        ingress,
        number: 0,
    };
    let now = clock::now();
    // SAFETY: the value is read before the map is changed.
    let known = unsafe { FRAGMENTS.get(&scratch.key) }.filter(|entry| entry.lifetime > now);
    scratch.waiting = known.map_or(0, |entry| entry.waiting);
    scratch.entry = FragmentEntry { lifetime: now + LIFE, ..FragmentEntry::default() };
    if packet.has_l4() {
        (scratch.entry.sport, scratch.entry.dport) = (packet.sport, packet.dport);
        scratch.entry.icmp_type = packet.icmp_type;
        scratch.entry.vni = if skb.ifindex() == VXLAN_IFINDEX.load() { encap::vni(skb) } else { encap::NO_VNI };
        if scratch.entry.vni == encap::NO_VNI {
            // It may be the copy that `release` sent, which has lost its tunnel key.
            scratch.entry.vni = known.map_or(encap::NO_VNI, |entry| entry.vni);
        }
        packet.fragment_vni = scratch.entry.vni;
        if FRAGMENTS.insert(&scratch.key, &scratch.entry, 0).is_err() {
            return Next::Drop;
        }
        return if scratch.waiting == 0 { Next::Continue } else { Next::Release };
    }
    if let Some(entry) = known.filter(|entry| entry.waiting == 0) {
        (packet.sport, packet.dport, packet.icmp_type) = (entry.sport, entry.dport, entry.icmp_type);
        packet.fragment_vni = entry.vni;
        return Next::Continue;
    }
    scratch.early.len = packet.len - ETH;
    let Some(len) = checked_len(&scratch.early) else { return Next::Drop };
    scratch.entry.waiting = scratch.waiting + 1;
    // SAFETY: the buffer holds `len` bytes.
    let copied = unsafe { bpf_skb_load_bytes(skb.0.cast(), ETH, scratch.early.bytes.as_mut_ptr().cast(), len) } == 0;
    if !copied || scratch.entry.waiting > MAX_WAITING || FRAGMENTS.insert(&scratch.key, &scratch.entry, 0).is_err() {
        return Next::Drop;
    }
    scratch.key.number = scratch.entry.waiting;
    if EARLY_FRAGMENTS.insert(&scratch.key, &scratch.early, 0).is_ok() { Next::Wait } else { Next::Drop }
}

/// Sends copies of the first fragment and of those that waited for it through this hook again.
#[inline(never)]
pub fn release(skb: Skb) -> i32 {
    let Some(scratch) = FRAGMENT_SCRATCH.get(0) else { return ACT_STOLEN };
    // Copied, because at an egress hook the copies run this program before the helper returns.
    let (mut key, waiting) = (scratch.key, scratch.waiting);
    resend(skb, &key);
    for number in 1..MAX_WAITING + 1 {
        if number > waiting {
            break;
        }
        key.number = number;
        // SAFETY: the value is read before the map is changed.
        if unsafe { EARLY_FRAGMENTS.get(&key) }.is_some_and(|early| overwrite(skb, early)) {
            let _ = EARLY_FRAGMENTS.remove(&key);
            resend(skb, &key);
        }
    }
    ACT_STOLEN
}

#[inline(always)]
fn resend(skb: Skb, key: &FragmentKey) {
    // SAFETY: plain numbers; BPF_F_INGRESS is 1.
    unsafe { bpf_clone_redirect(skb.0, key.ifindex, u64::from(key.ingress)) };
}

/// Replaces everything after the Ethernet header.
#[inline(always)]
fn overwrite(skb: Skb, early: &EarlyFragment) -> bool {
    if !skb.resize(ETH + early.len) {
        return false;
    }
    let Some(len) = checked_len(early) else { return false };
    // SAFETY: the buffer holds `len` bytes.
    unsafe { bpf_skb_store_bytes(skb.0, ETH, early.bytes.as_ptr().cast(), len, BPF_F_RECOMPUTE_CSUM.into()) == 0 }
}

/// The length, in a form from which every verifier learns that it is not 0 and fits.
#[inline(always)]
fn checked_len(early: &EarlyFragment) -> Option<u32> {
    let last = opaque(u64::from(early.len).wrapping_sub(1));
    if last < early.bytes.len() as u64 { Some(opaque(last + 1) as u32) } else { None }
}
