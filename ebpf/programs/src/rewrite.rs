//! Rewrites addresses and ports. The L4 checksum is updated at once, while the IP header is only
//! changed in `Packet` and written once, when the packet is forwarded.

use crate::{
    checksum, encryption,
    family::{Family, Header4, Header6, V4, V6},
    fault::{Fault, fault},
    packet::{Fragment, ICMP_HEADER, Icmp, Packet, SCTP, UDP},
    sctp::sctp_change_ports,
    skb::{Skb, l3},
    subprogram::subprogram,
};
use aya_ebpf::bindings::{BPF_F_MARK_MANGLED_0, BPF_F_PSEUDO_HDR};
use core::mem::{offset_of, replace};
use ebpf_abi::{CtScope, SourceFile};

const FILE: SourceFile = SourceFile::Rewrite;

/// Offsets below this are written in place; a power of two, so that a mask bounds them.
const NEAR: u32 = 256;
/// In place of a checksum's offset: the packet has none that covers the addresses.
const NO_CHECKSUM: u32 = 0;

#[derive(Clone, Copy, PartialEq)]
pub enum Side {
    Source,
    Destination,
}

pub trait Rewrite: Family {
    /// Replaces an address in the header (checksum included) and corrects the L4 checksum at `check`.
    fn set_addr(skb: Skb, header: &mut Self::Header, side: Side, new: &Self::Addr, check: u32, flags: u32) -> bool;
    /// Decrements the hop limit; false if it reaches 0.
    fn decrement(skb: Skb, header: &mut Self::Header) -> bool;
}

/// Replaces address and port of one side of a packet with ports.
#[inline(always)]
pub fn side<F: Rewrite>(skb: Skb, packet: &mut Packet<F>, side: Side, addr: &F::Addr, port: u16) -> Result<(), Fault> {
    let (check, zero_means_none) =
        if packet.proto == UDP { (packet.l4 + 6, BPF_F_MARK_MANGLED_0) } else { (packet.l4 + 16, 0) };
    let check = if packet.has_l4() && packet.proto != SCTP { check } else { NO_CHECKSUM };
    if !F::set_addr(skb, &mut packet.header, side, addr, check, zero_means_none) {
        return Err(fault!(CSUM_L4));
    }
    packet.dirty = true;
    let (old, offset) = match side {
        Side::Source => (replace(&mut packet.sport, port), packet.l4),
        Side::Destination => (replace(&mut packet.dport, port), packet.l4 + 2),
    };
    if old != port && check != NO_CHECKSUM {
        if !skb.replace_checksum(check, old.into(), port.into(), zero_means_none | 2) {
            return Err(fault!(CSUM_L4));
        }
        // Extension headers rarely reach further.
        let offset = skb.forget(offset);
        let written = if offset < NEAR { skb.store_near(offset & (NEAR - 1), &port) } else { skb.store(offset, &port) };
        if !written {
            return Err(fault!(WRITE_ERROR));
        }
    } else if old != port && packet.proto == SCTP {
        let change = u32::from(old ^ port) << if side == Side::Source { 0 } else { 16 };
        let len = F::total_len(&packet.header) + l3() - packet.l4;
        // A fragment does not tell the length of its datagram.
        if packet.fragment != Fragment::Whole || sctp_change_ports(skb.0, packet.l4, len, change) == 0 {
            return Err(fault!(CSUM_L4));
        }
    }
    Ok(())
}

/// Makes a packet of [`Packet::flow`] one of [`Packet::target`]: one with ports, an ICMP echo, or an ICMP error about one of them.
#[inline(always)]
pub fn to_target<F: Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    subprogram!(to_target4, to_target6, both_sides(skb, packet)) != 0
}

#[inline(always)]
fn both_sides<F: Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    let done = side_to_target(skb, packet, Side::Source) && side_to_target(skb, packet, Side::Destination);
    packet.flow = packet.target;
    done
}

#[inline(always)]
fn side_to_target<F: Rewrite>(skb: Skb, packet: &mut Packet<F>, which: Side) -> bool {
    let (flow, target) = (&packet.flow, &packet.target);
    let (old, old_port, new, port) = match which {
        Side::Source => (&flow.saddr, flow.sport, &target.saddr, target.sport),
        Side::Destination => (&flow.daddr, flow.dport, &target.daddr, target.dport),
    };
    if old_port == port && F::equal(*old, *new) {
        return true;
    }
    if packet.proto != F::ICMP {
        let new = *new;
        return side(skb, packet, which, &new, port).is_ok();
    }
    let check = packet.l4 + 2;
    // The identifier of an echo is its port.
    let mut port_at = packet.l4 + 4;
    if packet.icmp == Icmp::Error {
        // The quoted packet travelled the other way. Its own L4 checksum stays, because receivers ignore it (RFC 5508).
        let quoted = packet.l4 + ICMP_HEADER;
        let (addr_at, offset) =
            if which == Side::Source { (F::SADDR + size_of::<F::Addr>() as u32, 2) } else { (F::SADDR, 0) };
        port_at = packet.quoted_l4 + if flow.proto == F::ICMP { 4 } else { offset };
        // The checksum of a quoted IPv4 header makes up for the change, so that of ICMP stays right.
        let sum_at = if F::V6 { check } else { quoted + offset_of!(Header4, check) as u32 };
        if !skb.replace_checksum(sum_at, 0, checksum::difference(old, new), 0) || !skb.store(quoted + addr_at, new) {
            return false;
        }
    }
    let has_l4 = packet.has_l4();
    if has_l4
        && old_port != port
        && !(skb.replace_checksum(check, old_port.into(), port.into(), 2) && skb.store(port_at, &port))
    {
        return false;
    }
    // A router that reports an error keeps its own address, unless WireGuard's peer would refuse that.
    let enters_wireguard = flow.scope == CtScope::OUT && encryption::is_routed_at_wireguard(skb);
    if which == Side::Source && !F::equal(packet.saddr(), *old) && !enters_wireguard {
        return true;
    }
    packet.dirty = true;
    F::set_addr(skb, &mut packet.header, which, new, if F::V6 && has_l4 { check } else { NO_CHECKSUM }, 0)
}

/// Writes a changed header back. For packets that keep their L2 header.
#[inline(always)]
pub fn flush<F: Family>(skb: Skb, packet: &Packet<F>) -> Result<(), Fault> {
    if packet.dirty && !skb.store_near(l3(), &packet.header) {
        return Err(fault!(WRITE_ERROR));
    }
    Ok(())
}

impl Rewrite for V4 {
    #[inline(always)]
    fn set_addr(skb: Skb, header: &mut Header4, side: Side, new: &u32, check: u32, flags: u32) -> bool {
        let slot = match side {
            Side::Source => &mut header.saddr,
            Side::Destination => &mut header.daddr,
        };
        let old = replace(slot, *new);
        header.check = checksum::replace(header.check, old, *new);
        check == NO_CHECKSUM || skb.replace_checksum(check, old, *new, BPF_F_PSEUDO_HDR | flags | 4)
    }

    #[inline(always)]
    fn decrement(_skb: Skb, header: &mut Header4) -> bool {
        if header.ttl <= 1 {
            return false;
        }
        let old = u16::from_ne_bytes([header.ttl, header.proto]);
        header.ttl -= 1;
        let new = u16::from_ne_bytes([header.ttl, header.proto]);
        header.check = checksum::replace(header.check, u32::from(old), u32::from(new));
        true
    }
}

/// An IPv6 header has no checksum that would make up for a change, so each change is added to the sum that a network card
/// may have supplied. That works on every kernel, unlike the flag `BPF_F_IPV6`.
impl Rewrite for V6 {
    #[inline(always)]
    fn set_addr(skb: Skb, header: &mut Header6, side: Side, new: &[u32; 4], check: u32, flags: u32) -> bool {
        let slot = match side {
            Side::Source => &mut header.saddr,
            Side::Destination => &mut header.daddr,
        };
        let difference = checksum::difference(slot, new);
        *slot = *new;
        skb.add_to_sum(difference);
        check == NO_CHECKSUM || skb.replace_checksum(check, 0, difference, BPF_F_PSEUDO_HDR | flags)
    }

    #[inline(always)]
    fn decrement(skb: Skb, header: &mut Header6) -> bool {
        if header.hops <= 1 {
            return false;
        }
        header.hops -= 1;
        skb.add_to_sum(!u32::from(1u16.to_be()));
        true
    }
}
