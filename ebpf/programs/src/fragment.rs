//! Gives every fragment of a datagram the ports of the first, so that all of them get the same verdict and translation.
//!
//! A fragment that overtakes the first cannot be judged. It is copied into a map. When the first one comes, all are sent
//! through the same hook again.
//!
//! Two CPUs may handle fragments of one datagram at once. So the first fragment writes its ports and then looks for the note
//! that others wait, and an early one writes that note and then looks for the ports again: one of them sees the other. A copy
//! is sent by whoever succeeds in removing it.

use crate::{
    clock, encap,
    family::Family,
    fault::{Fault, fault},
    globals::VXLAN_IFINDEX,
    maps::{EARLY_FRAGMENTS, FRAGMENT_SCRATCH, FRAGMENTS, FragmentScratch},
    packet::Packet,
    skb::{ACT_SHOT, Attached, Skb, l3, opaque},
    subprogram::subprogram,
};
use aya_ebpf::{
    bindings::{__sk_buff, BPF_F_RECOMPUTE_CSUM, BPF_NOEXIST},
    helpers::generated::{bpf_clone_redirect, bpf_skb_load_bytes, bpf_skb_store_bytes},
};
use ebpf_abi::{EarlyFragment, FragmentEntry, FragmentKey, SourceFile};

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
    if packet.has_l4() {
        return record(skb, packet, scratch, now);
    }
    if recall(packet, &scratch.key, now) {
        return Next::Continue;
    }
    scratch.early.len = packet.len - l3();
    scratch.early.lifetime = now + LIFE;
    let Some(len) = checked_len(&scratch.early) else { return Next::Drop };
    // SAFETY: the buffer holds `len` bytes.
    if unsafe { bpf_skb_load_bytes(skb.0.cast(), l3(), scratch.early.bytes.as_mut_ptr().cast(), len) } != 0 {
        return Next::Drop;
    }
    let number = skb.forget(keep(scratch, now).into()) as u16;
    scratch.entry = FragmentEntry { lifetime: now + LIFE, waiting: number, ..FragmentEntry::default() };
    scratch.key.number = FragmentKey::WAITING;
    if number == 0 || FRAGMENTS.insert(&scratch.key, &scratch.entry, 0).is_err() {
        return Next::Drop;
    }
    scratch.key.number = 0;
    let has_ports = recall(packet, &scratch.key, now);
    scratch.key.number = number;
    if has_ports && EARLY_FRAGMENTS.remove(&scratch.key).is_ok() { Next::Continue } else { Next::Wait }
}

/// Records the ports of a first fragment.
#[inline(always)]
fn record<F: Family>(skb: Skb, packet: &mut Packet<F>, scratch: &mut FragmentScratch, now: u32) -> Next {
    let (sport, dport, icmp_type) = (packet.sport, packet.dport, packet.icmp_type);
    let mut vni = if skb.ifindex() == VXLAN_IFINDEX.load() { encap::vni(skb) } else { encap::NO_VNI };
    if vni == encap::NO_VNI {
        // It may be the copy that `release` sent, which has lost its tunnel key.
        vni = first(&scratch.key, now).map_or(encap::NO_VNI, |entry| entry.vni);
    }
    packet.fragment_vni = vni;
    scratch.entry = FragmentEntry { lifetime: now + LIFE, vni, sport, dport, waiting: 0, icmp_type, pad: 0 };
    if FRAGMENTS.insert(&scratch.key, &scratch.entry, 0).is_err() {
        return Next::Drop;
    }
    scratch.key.number = FragmentKey::WAITING;
    if FRAGMENTS.remove(&scratch.key).is_ok() { Next::Release } else { Next::Continue }
}

/// Gives a later fragment the ports of the first, if that has come.
#[inline(always)]
fn recall<F: Family>(packet: &mut Packet<F>, key: &FragmentKey, now: u32) -> bool {
    let Some(entry) = first(key, now) else { return false };
    (packet.sport, packet.dport, packet.icmp_type) = (entry.sport, entry.dport, entry.icmp_type);
    packet.fragment_vni = entry.vni;
    true
}

#[inline(always)]
fn first(key: &FragmentKey, now: u32) -> Option<&'static FragmentEntry> {
    // SAFETY: callers read the value before they change the map.
    unsafe { FRAGMENTS.get(key) }.filter(|entry| entry.lifetime > now && entry.waiting == 0)
}

/// Stores the copy of an early fragment under the first free number, and returns that; 0 if there is none.
#[inline(always)]
fn keep(scratch: &mut FragmentScratch, now: u32) -> u16 {
    for number in 1..MAX_WAITING + 1 {
        scratch.key.number = number;
        // SAFETY: the value is read at once.
        match unsafe { EARLY_FRAGMENTS.get(&scratch.key) } {
            Some(other) if other.lifetime > now => continue,
            Some(_) => drop(EARLY_FRAGMENTS.remove(&scratch.key)),
            None => {}
        }
        if EARLY_FRAGMENTS.insert(&scratch.key, &scratch.early, BPF_NOEXIST.into()).is_ok() {
            return number;
        }
    }
    0
}

/// Sends copies of the first fragment and of those that waited for it through this hook again.
#[inline(never)]
pub fn release(skb: Skb) -> i32 {
    let Some(scratch) = FRAGMENT_SCRATCH.get(0) else { return ACT_SHOT };
    // Copied, because at an egress hook the copies run this program before the helper returns.
    let (mut key, now) = (scratch.key, clock::now());
    resend(skb, &key);
    for number in 1..MAX_WAITING + 1 {
        key.number = number;
        // SAFETY: if another CPU removes the value while it is read, it is not sent.
        if unsafe { EARLY_FRAGMENTS.get(&key) }.is_some_and(|early| early.lifetime > now && overwrite(skb, early))
            && EARLY_FRAGMENTS.remove(&key).is_ok()
        {
            resend(skb, &key);
        }
    }
    ACT_SHOT
}

#[inline(always)]
fn resend(skb: Skb, key: &FragmentKey) {
    // SAFETY: plain numbers; BPF_F_INGRESS is 1.
    unsafe { bpf_clone_redirect(skb.0, key.ifindex, u64::from(key.ingress)) };
}

/// Replaces everything from the IP header on.
#[inline(always)]
fn overwrite(skb: Skb, early: &EarlyFragment) -> bool {
    if resize_for_fragment(skb.0, l3() + early.len) == 0 {
        return false;
    }
    let Some(len) = checked_len(early) else { return false };
    // SAFETY: the buffer holds `len` bytes.
    unsafe { bpf_skb_store_bytes(skb.0, l3(), early.bytes.as_ptr().cast(), len, BPF_F_RECOMPUTE_CSUM.into()) == 0 }
}

/// Gives the frame a length, and keeps only its link header. Global, so that it is verified once.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn resize_for_fragment(skb: *mut __sk_buff, len: u32) -> u32 {
    /// The helper's limit. Three such steps make a jumbo frame.
    const STEP: i32 = 0xfff;
    let skb = Skb(skb);
    // A fragment of IPv4 leaves the tunnel's device with a stale offset of its transport header. Kernels from before 2025
    // then refuse to move its end.
    let step = || skb.adjust_before_ip_header((len.wrapping_sub(skb.len()) as i32).clamp(-STEP, STEP), 0);
    (skb.resize(len) || (step() && step() && step() && skb.len() == len)).into()
}

/// The length, in a form from which every verifier learns that it is not 0 and fits.
#[inline(always)]
fn checked_len(early: &EarlyFragment) -> Option<u32> {
    let last = opaque(u64::from(early.len).wrapping_sub(1));
    if last < early.bytes.len() as u64 { Some(opaque(last + 1) as u32) } else { None }
}
