//! Forwards flows between clients outside and backends on other nodes in the device's driver.
//!
//! It only repeats what `netdev_in`, the stack and the hook after it have decided for the flow's first packet. Whatever is
//! not a plain packet of such a flow, or leaves through another device, takes that way too.

mod frame;

use self::frame::{Frame, TUNNEL_HEADERS};
use crate::{
    checksum, clock, encap,
    family::{ETH, Family, V4, V6},
    family_maps::FamilyMaps,
    globals::{CT_ANY, CT_TCP, GENEVE_OPTION},
    ipcache,
    maps::UPLINKS,
    metrics, nat,
    packet::{FIN, RST, SYN, TCP, UDP},
    select,
};
use aya_ebpf::{
    bindings::xdp_action::{XDP_DROP, XDP_PASS, XDP_TX},
    macros::xdp,
    programs::XdpContext,
};
use ebpf_abi::{CtFlags, CtKey, CtScope, Direction, FORWARDED, is_numbered_tunnel, is_world, reserved};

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

#[inline(never)]
fn run<F: FamilyMaps>(frame: Frame, start: u32) -> u32 {
    forward::<F>(frame, start).unwrap_or(XDP_PASS)
}

/// `start` is the offset of the innermost Ethernet header. Nothing is changed unless the result is `Some`.
#[inline(always)]
fn forward<F: FamilyMaps>(frame: Frame, start: u32) -> Option<u32> {
    let header = frame.at::<F::Header>(start + ETH)?;
    let (proto, l4) = (F::plain_protocol(header)?, start + ETH + size_of::<F::Header>() as u32);
    let (ports, check, acknowledged) = match proto {
        TCP => match frame.at::<[u16; 9]>(l4)? {
            [.., flags, _, _] if flags.to_ne_bytes()[1] & (SYN | FIN | RST) != 0 => return None,
            [ports @ .., _, _, acknowledged, _, _, _, check] => (ports, check, *acknowledged),
        },
        UDP => frame.at::<[u16; 4]>(l4).map(|[ports @ .., _, check]| (ports, check, 0))?,
        _ => return None,
    };
    let (saddr, daddr, [sport, dport]) = (F::saddr(header), F::daddr(header), *ports);
    let mut flow = CtKey { daddr, saddr, dport, sport, proto, scope: CtScope::IN, rev_nat: 0 };
    let old_addresses = checksum::add(0, &[saddr, daddr]);
    let flags = translate::<F>(&mut flow, acknowledged);
    flow.scope = CtScope::OUT;
    let is_direct = proto == TCP && flags & u32::from(CtFlags::DIRECT_RETURN) != 0;
    if flags == 0 || !(is_direct || translate::<F>(&mut flow, acknowledged) != 0) {
        return None;
    }
    // A virtual device may pass on a checksum that has only the pseudo header. The stack can finish it, a driver cannot.
    let len = F::total_len(header);
    let rest = (u32::from(proto) + len - size_of::<F::Header>() as u32).to_be();
    if *check == !checksum::fold(checksum::add(old_addresses, &rest)) {
        return None;
    }

    let mut macs = [0; 6];
    let mut outer = [0, encap::node_of(&ipcache::resolve::<F>(&flow.daddr))];
    if outer[1] == 0 {
        (!is_direct || GENEVE_OPTION.load() == 0).then_some(())?;
        frame.route::<F>(&flow.saddr, &flow.daddr, len, &mut macs).then_some(())?;
    } else if start == 0 && !is_numbered_tunnel(outer[1]) && is_world(ipcache::resolve::<F>(&F::saddr(header)).identity)
    {
        // SAFETY: the value is read at once.
        outer[0] = unsafe { UPLINKS.get(frame.ifindex()) }?.addr4;
        frame.route::<V4>(&outer[0], &outer[1], len + TUNNEL_HEADERS, &mut macs).then_some(())?;
    } else {
        return None;
    }

    if proto == TCP || *check != 0 {
        let word = |ports: [u16; 2]| u32::from(ports[0]) << 16 | u32::from(ports[1]);
        let moved = checksum::replace(*check, old_addresses, checksum::add(0, &[flow.saddr, flow.daddr]));
        let new = checksum::replace(moved, word(*ports), word([flow.sport, flow.dport]));
        *check = if new == 0 && proto == UDP { 0xffff } else { new };
    }
    *ports = [flow.sport, flow.dport];
    F::forward(header, flow.saddr, flow.daddr);
    metrics::count(FORWARDED, Direction::SERVICE, len + ETH);
    let is_framed = match outer[1] {
        0 => frame.cut(start),
        _ => frame.add_tunnel(&outer, len + ETH, select::hash::<F>(&flow, true) as u16, reserved::WORLD),
    };
    Some(if is_framed && frame.set_macs(&macs) { XDP_TX } else { XDP_DROP })
}

/// Applies the entry of an established flow, and keeps it alive. Returns its flags with bit 16 set; 0 without one.
#[inline(never)]
fn translate<F: FamilyMaps>(flow: &mut CtKey<F::Addr>, acknowledged: u16) -> u32 {
    let (Some(entry), now) = (F::nat().get(flow), clock::now()) else { return 0 };
    let is_open = flow.proto != TCP || entry.flags & (CtFlags::SEEN_NON_SYN | CtFlags::CLOSED) == CtFlags::SEEN_NON_SYN;
    if !is_open || entry.lifetime <= now || (entry.backend_id != 0 && F::backends().get_ptr(entry.backend_id).is_none())
    {
        return 0;
    }
    let lifetime = now + if flow.proto == TCP { CT_TCP.load() } else { CT_ANY.load() };
    if entry.lifetime != lifetime {
        let Some(other) = F::nat().get(&entry.to.reversed(flow.scope ^ CtScope::IN ^ CtScope::OUT)) else { return 0 };
        if !nat::is_same::<F>(&other.to, &flow.reversed(0)) {
            return 0;
        }
        (entry.lifetime, other.lifetime) = (lifetime, lifetime);
    }
    entry.set_acknowledged(acknowledged);
    *flow = entry.target();
    1 << 16 | u32::from(entry.flags)
}
