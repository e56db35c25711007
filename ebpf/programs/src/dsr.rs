//! Direct server return: the backend's node answers a client outside by itself, with the frontend's address.
//!
//! It learns that address from an IP option, which the first node adds to each SYN and to small datagrams.

use crate::{
    checksum, clock, ct,
    family::{ETH, Family},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::DIRECT_RETURN,
    ipcache, nat,
    packet::{Fragment, Packet, TCP, UDP},
    skb::Skb,
    subprogram::subprogram,
};
use ebpf_abi::{CtFlags, CtKey, CtScope, NatEntry, SourceFile, is_world};

const FILE: SourceFile = SourceFile::Dsr;
/// The longest frame that gets the option. It fits a tunnel over an MTU of 1,400, and holds the first datagram of most QUIC clients.
const MAX_LEN: u32 = 1320;

/// The option of IPv4, with Cilium's number.
#[repr(C)]
#[derive(Clone, Copy)]
struct Option4 {
    head: [u8; 2],
    port: u16,
    addr: u32,
}
const HEAD4: [u8; 2] = [0x9a, 8];

/// A destination options header of IPv6 with one option.
#[repr(C)]
#[derive(Clone, Copy)]
struct Option6 {
    next: u8,
    head: [u8; 3],
    addr: [u32; 4],
    port: u16,
    pad: u16,
}
const HEAD6: [u8; 3] = [2, 0x1b, 20];

/// Whether a new flow to [`Packet::target`] can do without this node for its replies. If not, its source is translated.
#[inline(never)]
pub fn is_possible<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    let client = ipcache::resolve::<F>(&packet.flow.saddr);
    // An open connection may come here from another node. Its backend's node knows it.
    (takes_option(packet) || (packet.proto == TCP && !packet.is_syn()))
        && is_world(client.identity)
        && client.tunnel == 0
        && ipcache::resolve::<F>(&packet.target.daddr).behind() != 0
}

/// Adds [`Packet::service`] to a translated packet, if its flow needs that.
#[inline(always)]
pub fn name_frontend<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    let is_done = packet.nat_flags & CtFlags::DIRECT_RETURN == 0
        || subprogram!(add_option4, add_option6, add_option(skb, packet)) != 0;
    if is_done { Ok(()) } else { Err(fault!(INVALID_PACKET)) }
}

/// Prepares the translation of replies, if a packet names its frontend.
#[inline(always)]
pub fn accept<F: Family>(skb: Skb, packet: &mut Packet<F>) {
    if DIRECT_RETURN.load() != 0 && packet.l4 == option_at::<F>() + option_len::<F>() {
        // If the map refuses, the client's next try does it.
        subprogram!(read_option4, read_option6, read_option(skb, packet));
    }
}

const fn option_at<F: Family>() -> u32 {
    ETH + size_of::<F::Header>() as u32
}

const fn option_len<F: Family>() -> u32 {
    (if F::V6 { size_of::<Option6>() } else { size_of::<Option4>() }) as u32
}

#[inline(always)]
fn takes_option<F: Family>(packet: &Packet<F>) -> bool {
    (packet.is_syn() || packet.proto == UDP)
        && packet.fragment == Fragment::Whole
        && packet.l4 == option_at::<F>()
        && packet.len <= MAX_LEN
}

#[inline(always)]
fn add_option<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if !takes_option(packet) {
        // An option of the client's own would be believed.
        return packet.l4 == option_at::<F>() || frontend::<F>(skb).is_none();
    }
    let (addr, port) = (F::widen(packet.service.addr), packet.service.port);
    match F::V6 {
        true => insert(skb, packet, &Option6 { next: packet.proto, head: HEAD6, addr, port, pad: 0 }),
        false => insert(skb, packet, &Option4 { head: HEAD4, port, addr: addr[3] }),
    }
}

#[inline(always)]
fn insert<F: Family, T>(skb: Skb, packet: &mut Packet<F>, option: &T) -> bool {
    F::count_option(&mut packet.header, size_of::<T>() as u16, checksum::add(0, option));
    skb.insert_after_ip_header(size_of::<T>() as u32)
        && skb.store_summed(ETH, &packet.header)
        && skb.store_summed(option_at::<F>(), option)
}

#[inline(always)]
fn frontend<F: Family>(skb: Skb) -> Option<(F::Addr, u16)> {
    if F::V6 {
        let option = skb.load_far::<Option6>(option_at::<F>())?;
        matches!(option.head, HEAD6).then_some((F::narrow(option.addr), option.port))
    } else {
        let option = skb.load_far::<Option4>(option_at::<F>())?;
        matches!(option.head, HEAD4).then_some((F::narrow([option.addr; 4]), option.port))
    }
}

#[inline(always)]
fn read_option<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    // A pod must not choose the address with which another one answers.
    if !packet.has_ports()
        || F::endpoints().get_ptr(packet.daddr()).is_none()
        || !is_world(ipcache::resolve::<F>(&packet.saddr()).identity)
    {
        return false;
    }
    packet.begin_rewrite();
    let Some((daddr, dport)) = frontend::<F>(skb) else { return false };
    packet.flow = CtKey { daddr, dport, scope: CtScope::IN, ..packet.flow };
    let mut flags = 0;
    let lifetime = clock::now() + ct::advance(skb, &mut flags, packet, false, false);
    packet.nat = NatEntry { to: packet.flow.reversed(0), lifetime, backend_id: 0, flags, reply: 1, pad: 0 };
    nat::set_reply(packet)
}
