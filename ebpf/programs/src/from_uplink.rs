//! From one of the node's devices straight into a pod: out of the `tunnel`, or by `host_routing`.

use crate::{
    clock, deliver,
    drop_packet::drop_packet,
    encap,
    endpoint::Row,
    event::{self, TraceContext},
    exit,
    family::{ETH, Family, V4, V6},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    flow_cache::{self, FROM_TUNNEL, MISS},
    globals::{DIRECT_RETURN, ENCAPSULATES},
    host_routing::{self, THEN_DELIVER},
    parse::Parse,
    rewrite::Rewrite,
    segment::{Headers, Tcp},
    skb::{Attached, Skb, l3},
    subprogram::global,
    tunnel::{self, TUNNEL_HEADERS},
};
use ebpf_abi::{CtFlags, Direction, SourceFile, TracePoint, is_world};

const FILE: SourceFile = SourceFile::FromUplink;

/// For a packet of the tunnel. [`MISS`] leaves it unchanged.
#[inline(always)]
pub fn out_of_tunnel(skb: Skb) -> i32 {
    if ENCAPSULATES.load() == 0 || l3() != ETH || !skb.is_for_device() {
        return MISS;
    }
    pull_headers::<V4>(skb, TUNNEL_HEADERS);
    match skb.at(TUNNEL_HEADERS + ETH - 2).map(|ethertype| u16::from_be(*ethertype)) {
        Some(V4::ETHERTYPE) => carrying::<V4>(skb),
        Some(V6::ETHERTYPE) => carrying::<V6>(skb),
        _ => MISS,
    }
}

/// Those of the frame at `start`, up to the options of TCP. One byte of payload would cost a copy of them all.
#[inline(always)]
pub fn pull_headers<F: Family>(skb: Skb, start: u32) {
    skb.pull(start + l3() + (size_of::<F::Header>() + size_of::<Tcp>()) as u32);
}

#[inline(always)]
fn carrying<F: Parse + Rewrite>(skb: Skb) -> i32 {
    if F::V6 {
        pull_headers::<F>(skb, TUNNEL_HEADERS);
    }
    match global!(decapsulate4, decapsulate6, open(skb)) {
        THEN_DELIVER => to_pod::<F>(skb, CtFlags::FROM_TUNNEL),
        action => action,
    }
}

#[inline(always)]
fn open<F: FamilyMaps + Rewrite>(skb: Skb) -> i32 {
    // Linux before 6.8 verifies a function even if nothing calls it.
    let Some(vni) = (ENCAPSULATES.load() != 0).then(|| tunnel::accept::<F>(skb)).flatten() else { return MISS };
    if DIRECT_RETURN.load() != 0 && is_world(vni) {
        return MISS;
    }
    if let Some(entry) = flow_cache::find::<F>(skb, TUNNEL_HEADERS + ETH, FROM_TUNNEL | vni) {
        return if tunnel::decapsulate::<F>(skb) { flow_cache::forward::<F>(skb, entry, false) } else { MISS };
    }
    let (Some(inner), Some(packet)) = (skb.at::<Headers<F>>(TUNNEL_HEADERS + ETH), F::packet()) else { return MISS };
    // SAFETY: this CPU's scratch space, which no walk uses yet.
    unsafe { (*packet).decision.src_identity = vni };
    if Row::of_address::<F>(F::daddr(&inner.ip)).is_some() && tunnel::decapsulate::<F>(skb) {
        THEN_DELIVER
    } else {
        MISS
    }
}

/// For any other packet, before the hook's walk.
#[inline(always)]
pub fn cached<F: Family>(skb: Skb) -> i32 {
    if host_routing::is_on() && l3() == ETH { global!(cached_routed4, cached_routed6, repeat(skb)) } else { MISS }
}

#[inline(always)]
fn repeat<F: FamilyMaps + Rewrite>(skb: Skb) -> i32 {
    if !host_routing::is_on() || !skb.is_for_device() {
        return MISS;
    }
    flow_cache::find::<F>(skb, ETH, skb.ifindex()).map_or(MISS, |entry| flow_cache::forward::<F>(skb, entry, false))
}

/// Follows [`THEN_DELIVER`]. `origin` is as for [`deliver::admit`].
#[inline(always)]
pub fn to_pod<F: Parse + Rewrite>(skb: Skb, origin: u16) -> i32 {
    exit::after_walk::<F>(skb, run::<F>(skb, origin))
}

#[inline(never)]
fn run<F: Parse + Rewrite>(skb: Skb, origin: u16) -> i32 {
    let mut trace = TraceContext::new(Direction::INGRESS, F::V6);
    walk::<F>(skb, &mut trace, origin).unwrap_or_else(|fault| drop_packet(skb, &trace, fault))
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext, origin: u16) -> Result<i32, Fault> {
    let is_from_tunnel = origin == CtFlags::FROM_TUNNEL;
    let packet = match is_from_tunnel {
        true => F::parse(skb, Attached::Ingress)?,
        // SAFETY: this CPU's scratch space, with which the hook's walk is done.
        false => unsafe { &mut *F::packet().ok_or(fault!(INVALID_PACKET))? },
    };
    trace.src_identity = packet.decision.src_identity;
    if is_from_tunnel {
        trace.src_identity = encap::identity(trace.src_identity, packet)?;
        event::entered(skb, trace, TracePoint::FROM_OVERLAY);
    }
    let Some(pod) = Row::of_address::<F>(packet.daddr()) else { return Err(fault!(NO_LOCAL_CONTAINER)) };
    deliver::local(skb, trace, packet, pod, trace.src_identity, origin & CtFlags::FROM_TUNNEL, clock::now())
}
