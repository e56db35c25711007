//! Parses headers into a `Packet`.

use crate::{
    family::{DESTINATION_OPTIONS, Family, Header4, Header6, V4, V6},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    fragment,
    globals::HOST_FIREWALL,
    nat,
    packet::{Fragment, ICMP_HEADER, Icmp, Packet, SCTP, TCP, UDP, UNKNOWN},
    skb::{Attached, Skb, l3},
    subprogram::subprogram,
};
use ebpf_abi::{CtKey, SourceFile};

const FILE: SourceFile = SourceFile::Parse;

/// Maximum number of IPv6 extension headers, the same as in Cilium.
const EXTENSIONS: usize = 4;
const HOP_BY_HOP: u8 = 0;
const ROUTING: u8 = 43;
const FRAGMENT: u8 = 44;
const AUTH: u8 = 51;
const NO_NEXT: u8 = 59;

/// Bits of the fields that place a fragment in its datagram.
const OFFSET4: u16 = 0x1fff;
const MORE4: u16 = 0x2000;
const OFFSET6: u16 = 0xfff8;

pub trait Parse: FamilyMaps {
    fn parse(skb: Skb, attached: Attached) -> Result<&'static mut Packet<Self>, Fault>;
    /// Protocol and L4 offset of the packet whose `header` an ICMP error quotes at `offset`.
    fn quoted(skb: Skb, header: &Self::Header, offset: u32) -> Option<(u8, u32)>;
}

impl Parse for V4 {
    #[inline(always)]
    fn parse(skb: Skb, attached: Attached) -> Result<&'static mut Packet<V4>, Fault> {
        let packet = begin::<V4>(skb)?;
        let header = &packet.header;
        let ihl = u32::from(header.version_ihl & 0xf) * 4;
        if header.version_ihl >> 4 != 4 || ihl < 20 {
            return Err(fault!(INVALID_PACKET));
        }
        if header.fragment & (OFFSET4 | MORE4).to_be() != 0 {
            packet.fragment = if header.fragment & OFFSET4.to_be() == 0 { Fragment::First } else { Fragment::Later };
            packet.fragment_id = u16::from_be(header.id).into();
        }
        finish(skb, packet, header.proto, l3() + ihl, attached)?;
        Ok(packet)
    }

    #[inline(always)]
    fn quoted(_skb: Skb, header: &Header4, offset: u32) -> Option<(u8, u32)> {
        let ihl = u32::from(header.version_ihl & 0xf) * 4;
        (ihl >= 20 && header.fragment & OFFSET4.to_be() == 0).then_some((header.proto, offset + ihl))
    }
}

impl Parse for V6 {
    #[inline(always)]
    fn parse(skb: Skb, attached: Attached) -> Result<&'static mut Packet<V6>, Fault> {
        let packet = begin::<V6>(skb)?;
        let header = &packet.header;
        if u32::from_be(header.flow) >> 28 != 6 {
            return Err(fault!(INVALID_PACKET));
        }
        let mut next = header.next;
        let mut offset = l3() + 40;
        for _ in 0..EXTENSIONS {
            let unit = match next {
                HOP_BY_HOP | ROUTING | DESTINATION_OPTIONS => 3,
                AUTH => 2,
                FRAGMENT => {
                    let Some(fragment) = skb.load::<FragmentHeader>(offset) else {
                        return Err(fault!(INVALID_IPV6_EXTENSION));
                    };
                    packet.fragment = if fragment.is_first() { Fragment::First } else { Fragment::Later };
                    packet.fragment_id = u32::from_be(fragment.id);
                    next = fragment.next;
                    offset += 8;
                    // Later fragments would not know the protocol behind further headers.
                    break;
                }
                _ => break,
            };
            let Some(extension) = skb.load::<[u8; 2]>(offset) else { return Err(fault!(INVALID_IPV6_EXTENSION)) };
            let units = u32::from(extension[1]) + if unit == 2 { 2 } else { 1 };
            next = extension[0];
            offset += units << unit;
        }
        if next == NO_NEXT {
            return Err(fault!(INVALID_IPV6_EXTENSION));
        }
        // Four headers are shorter than the mask.
        finish(skb, packet, skb.forget(next.into()) as u8, skb.forget(offset) & 0x3fff, attached)?;
        Ok(packet)
    }

    #[inline(always)]
    fn quoted(skb: Skb, header: &Header6, offset: u32) -> Option<(u8, u32)> {
        if header.next != FRAGMENT {
            return Some((header.next, offset + 40));
        }
        let fragment = skb.load_far::<FragmentHeader>(offset + 40)?;
        fragment.is_first().then_some((fragment.next, offset + 48))
    }
}

#[repr(C)]
#[derive(Clone, Copy)]
struct FragmentHeader {
    next: u8,
    reserved: u8,
    offset: u16,
    id: u32,
}

impl FragmentHeader {
    #[inline(always)]
    fn is_first(self) -> bool {
        self.offset & OFFSET6.to_be() == 0
    }
}

/// Parses a packet at a device of the node. What we do not understand is the host's business, and gets the protocol
/// [`UNKNOWN`]. `None` for frames of a VLAN, which has a device of its own, and for a family in which there is nothing to do.
#[inline(always)]
pub fn at_uplink<F: Parse>(skb: Skb, attached: Attached) -> Result<Option<&'static mut Packet<F>>, Fault> {
    if skb.is_of_vlan() || (!nat::is_on::<F>() && HOST_FIREWALL.load() == 0) {
        return Ok(None);
    }
    match F::parse(skb, attached) {
        Ok(packet) => Ok(Some(packet)),
        Err(fault @ (Fault::WAIT | Fault::RELEASE)) => Err(fault),
        Err(_) => {
            let Some(packet) = place::<F>() else { return Ok(None) };
            clear_l4(skb, packet, UNKNOWN, 0);
            Ok(Some(packet))
        }
    }
}

/// This CPU's scratch space for a packet. The stack is too small for it, and the verifier does not track values
/// in a map, so that it does not check the rest of the program once for every protocol.
#[inline(always)]
fn place<F: FamilyMaps>() -> Option<&'static mut Packet<F>> {
    let packet = F::packet()?;
    // SAFETY: this CPU's, and programs of one CPU do not interrupt each other.
    Some(unsafe { &mut *packet })
}

/// Copies the packet's IP header into the scratch space. Fields are read from there, because the compiler copies a header
/// in variables byte by byte.
#[inline(always)]
fn begin<F: FamilyMaps>(skb: Skb) -> Result<&'static mut Packet<F>, Fault> {
    let Some(packet) = place::<F>() else { return Err(fault!(INVALID_PACKET)) };
    if !skb.load_words(l3(), &mut packet.header) {
        return Err(fault!(INVALID_PACKET));
    }
    (packet.dirty, packet.fragment) = (false, Fragment::Whole);
    (packet.reply_flags, packet.rev_nat, packet.client_port, packet.redirect) = (0, 0, 0, 0);
    Ok(packet)
}

/// Finds the ports: in the L4 header at `offset`, or in the datagram's first fragment.
#[inline(always)]
fn finish<F: Parse>(skb: Skb, packet: &mut Packet<F>, proto: u8, offset: u32, attached: Attached) -> Result<(), Fault> {
    clear_l4(skb, packet, proto, offset);
    if packet.has_l4() {
        parse_l4(skb, packet, proto, offset)?;
    } else if !packet.has_ports() && proto != F::ICMP {
        return Err(fault!(CT_UNKNOWN_PROTOCOL));
    }
    if packet.fragment == Fragment::Whole {
        return Ok(());
    }
    // These messages may pass without policy, and no host sends them in fragments (RFC 6980).
    if packet.icmp != Icmp::Tracked {
        return Err(fault!(FRAGMENT));
    }
    fragment::track(skb, packet, attached)
}

#[inline(always)]
fn clear_l4<F: Family>(skb: Skb, packet: &mut Packet<F>, proto: u8, offset: u32) {
    (packet.proto, packet.l4, packet.len) = (proto, offset, skb.len());
    (packet.sport, packet.dport, packet.tcp_flags, packet.acknowledged) = (0, 0, 0, 0);
    (packet.icmp, packet.icmp_type) = (Icmp::Tracked, 0);
}

#[inline(always)]
fn parse_l4<F: Parse>(skb: Skb, packet: &mut Packet<F>, proto: u8, offset: u32) -> Result<(), Fault> {
    match proto {
        TCP => {
            let Some(words) = skb.load::<[u16; 8]>(offset) else { return Err(fault!(CT_TRUNCATED)) };
            packet.sport = words[0];
            packet.dport = words[1];
            (packet.sequence, packet.acknowledged) = (words[2], words[4]);
            packet.tcp_flags = words[6].to_ne_bytes()[1];
        }
        UDP | SCTP => {
            let Some(words) = skb.load::<[u16; 4]>(offset) else { return Err(fault!(CT_TRUNCATED)) };
            packet.sport = words[0];
            packet.dport = words[1];
        }
        icmp if icmp == F::ICMP => {
            let Some(words) = skb.load::<[u16; 4]>(offset) else { return Err(fault!(CT_TRUNCATED)) };
            packet.icmp_type = words[0].to_ne_bytes()[0];
            match icmp_role::<F>(packet.icmp_type) {
                IcmpRole::Request => packet.dport = words[2],
                IcmpRole::Reply => packet.sport = words[2],
                IcmpRole::Error if subprogram!(parse_quote4, parse_quote6, parse_quote(skb, packet)) != 0 => {
                    packet.icmp = Icmp::Error
                }
                IcmpRole::Neighbour => packet.icmp = Icmp::Neighbour,
                IcmpRole::Router => packet.icmp = Icmp::Router,
                IcmpRole::Error | IcmpRole::Other => {}
            }
        }
        _ => return Err(fault!(CT_UNKNOWN_PROTOCOL)),
    }
    Ok(())
}

enum IcmpRole {
    Request,
    Reply,
    Error,
    Neighbour,
    Router,
    Other,
}

#[inline(always)]
fn icmp_role<F: Family>(kind: u8) -> IcmpRole {
    if F::V6 {
        match kind {
            128 => IcmpRole::Request,
            129 => IcmpRole::Reply,
            1..=4 => IcmpRole::Error,
            133 | 135 | 136 => IcmpRole::Neighbour,
            134 | 137 => IcmpRole::Router,
            _ => IcmpRole::Other,
        }
    } else {
        match kind {
            8 => IcmpRole::Request,
            0 => IcmpRole::Reply,
            3 | 11 | 12 => IcmpRole::Error,
            _ => IcmpRole::Other,
        }
    }
}

/// Sets the flow of an ICMP error; false if it names none.
#[inline(always)]
fn parse_quote<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    let offset = packet.l4 + ICMP_HEADER;
    let Some(header) = skb.load_far::<F::Header>(offset) else { return false };
    let Some((proto, l4)) = F::quoted(skb, &header, offset) else { return false };
    (packet.flow.saddr, packet.flow.daddr, packet.quoted_l4) = (F::daddr(&header), F::saddr(&header), l4);
    let Some((dport, sport)) = quoted_ports::<F>(skb, proto, l4) else { return false };
    packet.flow = CtKey { sport, dport, proto, scope: 0, rev_nat: 0, ..packet.flow };
    // An error goes to the sender of the packet. With other flows it could bypass policy.
    F::equal(packet.flow.daddr, packet.daddr())
}

#[inline(always)]
fn quoted_ports<F: Family>(skb: Skb, proto: u8, offset: u32) -> Option<(u16, u16)> {
    let words = skb.load_far::<[u16; 4]>(offset)?;
    if proto == TCP || proto == UDP || proto == SCTP {
        return Some((words[0], words[1]));
    }
    if proto == F::ICMP {
        return match icmp_role::<F>(words[0].to_ne_bytes()[0]) {
            IcmpRole::Request => Some((0, words[2])),
            IcmpRole::Reply => Some((words[2], 0)),
            _ => None,
        };
    }
    None
}
