//! Answers in the name of a service: refuses a connection when there is no backend, and replies to a ping.
//!
//! The packet itself becomes the answer. So there is at most one answer to each packet, and it is hardly longer.

use crate::{
    checksum,
    family::Family,
    family_maps::FamilyMaps,
    globals::REJECT_DENIED,
    lb,
    packet::{ACK, Packet, RST, SCTP, TCP, UDP},
    rewrite::Rewrite,
    skb::{Skb, l3},
};
use aya_ebpf::bindings::BPF_F_PSEUDO_HDR;
use core::mem::offset_of;

/// The place of the checksum in a UDP header.
const UDP_CHECK: usize = 6;

#[repr(C)]
struct Reset {
    sport: u16,
    dport: u16,
    sequence: u32,
    acknowledged: u32,
    offset: u8,
    flags: u8,
    window: u16,
    check: u16,
    urgent: u16,
}

#[repr(C)]
struct Unreachable<F: Family> {
    kind: [u8; 2],
    check: u16,
    unused: u32,
    header: F::Header,
    udp: [u32; 2],
}

/// Turns the packet that was parsed last into its answer; false if it gets none.
#[inline(never)]
pub fn write<F: FamilyMaps + Rewrite>(skb: Skb) -> bool {
    let Some(packet) = F::packet() else { return false };
    // SAFETY: this CPU's scratch space.
    let packet = unsafe { &mut *packet };
    if !packet.has_l4()
        || F::on_link(&packet.saddr())
        || F::on_link(&packet.daddr())
        || (REJECT_DENIED.load() != 0 && !lb::undo(skb, packet))
    {
        return false;
    }
    let written = match packet.proto {
        TCP => reset(skb, packet),
        UDP | SCTP => port_unreachable(skb, packet),
        _ => echo_reply(skb, packet),
    };
    written && (l3() == 0 || skb.load_far::<[[u16; 3]; 2]>(0).is_some_and(|[to, from]| skb.store(0, &[from, to])))
}

/// Only a SYN is reset. An open connection may go on when its backend is back.
#[inline(always)]
fn reset<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    let Some(sequence) = skb.load_far::<u32>(packet.l4 + 4).filter(|_| packet.is_syn()) else { return false };
    let mut reset = Reset {
        sport: packet.dport,
        dport: packet.sport,
        sequence: 0,
        acknowledged: u32::from_be(sequence).wrapping_add(1).to_be(),
        offset: (size_of::<Reset>() as u8 / 4) << 4,
        flags: RST | ACK,
        window: 0,
        check: 0,
        urgent: 0,
    };
    let pseudo = pseudo_sum::<F, Reset>(packet, TCP);
    reset.check = checksum::fold(checksum::add(pseudo, &reset));
    replace_with(skb, packet, TCP, &reset)
        && add_if_offloaded::<F>(skb, offset_of!(Reset, check), pseudo + u32::from(!reset.check))
}

#[inline(always)]
fn port_unreachable<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    let Some(udp) = skb.load_far::<[u32; 2]>(packet.l4) else { return false };
    // A new header, because options and extension headers are not quoted.
    let header = F::header(packet.saddr(), packet.daddr(), packet.proto, (packet.len - packet.l4) as u16);
    let mut error = Unreachable::<F> { kind: if F::V6 { [1, 4] } else { [3, 3] }, check: 0, unused: 0, header, udp };
    let pseudo = if F::V6 { pseudo_sum::<F, Unreachable<F>>(packet, F::ICMP) } else { 0 };
    error.check = checksum::fold(checksum::add(pseudo, &error));
    replace_with(skb, packet, F::ICMP, &error) && (!F::V6 || add_if_offloaded::<F>(skb, UDP_CHECK, pseudo))
}

#[inline(always)]
fn echo_reply<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    let [request, reply] = [F::ECHO_REQUEST, F::ECHO_REPLY].map(|kind| u32::from(u16::from_ne_bytes([kind, 0])));
    // Swapping the addresses changes no checksum.
    skb.replace_checksum(packet.l4 + 2, request, reply, 2)
        && skb.store(packet.l4, &F::ECHO_REPLY)
        && skb.store(l3() + F::SADDR, &[packet.daddr(), packet.saddr()])
}

/// The sum of the pseudo header before a `T`, in 16 bits.
#[inline(always)]
fn pseudo_sum<F: Family, T>(packet: &Packet<F>, proto: u8) -> u32 {
    let sum = checksum::add((u32::from(proto) + size_of::<T>() as u32).to_be(), &[packet.saddr(), packet.daddr()]);
    u32::from(!checksum::fold(sum))
}

/// A sender behind a virtual link may have left its checksum to a device, which then finishes the answer's. It expects the sum of
/// the pseudo header where the sender's checksum was. The kernel skips the second step for such a packet; for others both cancel out.
#[inline(always)]
fn add_if_offloaded<F: Family>(skb: Skb, offset: usize, sum: u32) -> bool {
    let at = l3() + (size_of::<F::Header>() + offset) as u32;
    // The first step also takes it from the sum that a card has supplied.
    skb.add_to_sum(sum);
    skb.replace_checksum(at, 0, sum, BPF_F_PSEUDO_HDR) && skb.replace_checksum(at, 0, !sum, 0)
}

#[inline(always)]
fn replace_with<F: Family, T>(skb: Skb, packet: &Packet<F>, proto: u8, l4: &T) -> bool {
    let header = F::header(packet.daddr(), packet.saddr(), proto, size_of::<T>() as u16);
    let l4_at = l3() + size_of::<F::Header>() as u32;
    // A packet keeps its length if an older kernel has left the tunnel's offload flags on it. The rest is then padding, which the
    // stack removes. If it is too short, the stores fail.
    skb.resize(l4_at + size_of::<T>() as u32);
    skb.store_summed(l3(), &header) && skb.store_summed(l4_at, l4)
}
