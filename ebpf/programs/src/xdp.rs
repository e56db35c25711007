//! Forwards flows between clients outside and backends on other nodes in the device's driver.
//!
//! It makes and uses the same NAT entries as `netdev_in` and the hook behind the stack. So any packet can take that way instead, and
//! all do that are not plain, or that need an answer or a device without XDP.

mod frame;
mod translation;

use self::frame::{Frame, xdp_subprogram};
use crate::{
    checksum, dsr, encap,
    family::{ETH, Family, V4, V6},
    family_maps::FamilyMaps,
    ipcache, metrics,
    packet::{Fragment, Icmp, Packet, TCP, UDP},
    parse::Parse,
    segment::Tcp,
    select,
    skb::Buffer,
    source_address,
    tunnel::TUNNEL_HEADERS,
};
use aya_ebpf::{
    bindings::xdp_action::{XDP_DROP, XDP_PASS, XDP_TX},
    helpers::generated::bpf_redirect,
    macros::xdp,
    programs::XdpContext,
};
use ebpf_abi::{CtFlags, Direction, FORWARDED, is_numbered_tunnel, is_world, reserved};

#[xdp]
pub fn xdp_in(context: XdpContext) -> u32 {
    accept(Frame(context.ctx))
}

/// The same for drivers that deliver large frames in pieces, which Linux can do since 5.18. The first piece has all headers.
#[xdp(frags)]
pub fn xdp_in_pieces(context: XdpContext) -> u32 {
    accept(Frame(context.ctx))
}

#[inline(always)]
fn accept(frame: Frame) -> u32 {
    let start = if frame.is_tunnel() { TUNNEL_HEADERS } else { 0 };
    match frame.ethertype(start) {
        Some(V4::ETHERTYPE) => run::<V4>(frame, start),
        Some(V6::ETHERTYPE) => run::<V6>(frame, start),
        _ => XDP_PASS,
    }
}

/// `start` is the offset of the innermost Ethernet header.
#[inline(never)]
fn run<F: Parse>(frame: Frame, start: u32) -> u32 {
    // SAFETY: this CPU's, and programs of one CPU do not interrupt each other.
    let Some(packet) = F::packet().map(|packet| unsafe { &mut *packet }) else { return XDP_PASS };
    if parse(frame, start, packet).is_none() || !translation::find(frame, packet, start == 0) {
        return XDP_PASS;
    }
    xdp_subprogram!(xdp_send4, xdp_send6, send_or_pass(frame, packet, start))
}

#[inline(always)]
fn parse<F: Family>(frame: Frame, start: u32, packet: &mut Packet<F>) -> Option<()> {
    packet.header = *frame.at(start + ETH)?;
    let l4 = start + ETH + size_of::<F::Header>() as u32;
    (packet.proto, packet.l4) = (F::plain_protocol(&packet.header)?, l4);
    let check;
    match packet.proto {
        TCP => {
            let tcp = frame.at::<Tcp>(l4)?;
            (packet.sport, packet.dport, packet.sequence, packet.acknowledged) = (tcp[0], tcp[1], tcp[2], tcp[4]);
            (packet.tcp_flags, check) = (tcp[6].to_ne_bytes()[1], tcp[8]);
        }
        UDP => {
            [packet.sport, packet.dport, _, check] = *frame.at::<[u16; 4]>(l4)?;
            (packet.tcp_flags, packet.acknowledged) = (0, 0);
        }
        _ => return None,
    }
    (packet.icmp, packet.fragment, packet.len) = (Icmp::Tracked, Fragment::Whole, ETH + F::total_len(&packet.header));
    // A virtual device may pass on a checksum that has only the pseudo header. The stack can finish it, a driver cannot.
    let rest = (u32::from(packet.proto) + F::total_len(&packet.header) - size_of::<F::Header>() as u32).to_be();
    (check != !checksum::fold(checksum::add(rest, &[packet.saddr(), packet.daddr()]))).then_some(())
}

#[inline(always)]
fn send_or_pass<F: FamilyMaps>(frame: Frame, packet: &mut Packet<F>, start: u32) -> u32 {
    send(frame, packet, start).unwrap_or(XDP_PASS)
}

/// Sends the packet as [`Packet::target`]. Nothing is changed unless the result is `Some`.
#[inline(always)]
fn send<F: FamilyMaps>(frame: Frame, packet: &mut Packet<F>, start: u32) -> Option<u32> {
    let has_option =
        packet.nat_flags & CtFlags::DIRECT_RETURN != 0 && dsr::needs_option(packet) && dsr::option::fits(packet);
    let option = frame.forget(if has_option { dsr::option::len::<F>() } else { 0 });
    let (mut macs, len) = ([0; 6], packet.len - ETH + option);
    let mut nodes = [0, encap::node_of(&ipcache::resolve::<F>(&packet.target.daddr))];
    let device = match nodes[1] {
        // Such a flow takes the tunnel to another node's firewall.
        0 if F::equal(packet.target.saddr, F::router()) => 0,
        0 => frame.route::<F>(&packet.target.saddr, &packet.target.daddr, len, &mut macs),
        node if start != 0
            || is_numbered_tunnel(node)
            || !is_world(ipcache::resolve::<F>(&packet.saddr()).identity) =>
        {
            0
        }
        node => frame.route::<V4>(&0, &node, len + TUNNEL_HEADERS, &mut macs),
    };
    if device == 0 || (nodes[1] != 0 && !source_address::find::<V4>(device, nodes[1], &mut nodes[0])) {
        return None;
    }
    metrics::count(FORWARDED, Direction::SERVICE, packet.len);
    let hash = select::hash::<F>(&packet.target, true) as u16;
    let is_written = frame.cut(start as i32)
        && rewrite(frame, packet).is_some()
        && (option == 0 || dsr::option::add(frame, packet))
        && (nodes[1] == 0 || frame.add_tunnel(&nodes, len + ETH, hash, reserved::WORLD))
        && frame.write(0, &macs);
    Some(match device {
        _ if !is_written => XDP_DROP,
        same if same == frame.ifindex() => XDP_TX,
        // SAFETY: plain numbers.
        other => unsafe { bpf_redirect(other, 0) as u32 },
    })
}

#[inline(always)]
fn rewrite<F: Family>(frame: Frame, packet: &mut Packet<F>) -> Option<()> {
    let (l4, to) = (ETH + size_of::<F::Header>() as u32, &packet.target);
    let difference = checksum::difference(&[packet.saddr(), packet.daddr()], &[to.saddr, to.daddr]);
    let check = frame.at::<u16>(l4 + if packet.proto == TCP { 16 } else { 6 })?;
    if packet.proto == TCP || *check != 0 {
        let word = |sport: u16, dport: u16| u32::from(sport) << 16 | u32::from(dport);
        let moved = checksum::replace(*check, 0, difference);
        let new = checksum::replace(moved, word(packet.sport, packet.dport), word(to.sport, to.dport));
        *check = if new == 0 && packet.proto == UDP { 0xffff } else { new };
    }
    F::forward(&mut packet.header, to.saddr, to.daddr);
    (frame.write(l4, &[to.sport, to.dport]) && frame.write(ETH, &packet.header)).then_some(())
}
