//! Handles packets from other nodes (ingress of the tunnel's device). The VNI is the sender's identity.

use crate::{
    asked_address, clock, deliver,
    drop_packet::drop_packet,
    dsr, egress, encap, encryption,
    endpoint::Row,
    envoy_config,
    event::{self, TraceContext},
    exit,
    family::{ETH, Family},
    fault::{Fault, fault},
    flow_cache::{self, FROM_TUNNEL, MISS},
    globals::{DIRECT_RETURN, SERVES_OUTSIDE, USES_TUNNEL},
    hook::hook,
    host_firewall, host_services, ipcache, metrics, nat,
    outside_lb::{self, Arrival},
    packet::UDP,
    parse::Parse,
    rewrite::Rewrite,
    skb::{ACT_OK, Skb},
    subprogram::global,
};
use ebpf_abi::{CtFlags, CtScope, Direction, FORWARDED, ServiceScope, SourceFile, TracePoint, is_world, reserved};

const FILE: SourceFile = SourceFile::OverlayIn;

hook!(overlay_in, Ingress, Direction::INGRESS, other; first cached);

#[inline(always)]
fn cached<F: Parse + Rewrite>(skb: Skb) -> i32 {
    match global!(cached_of_node4, cached_of_node6, repeat(skb)) {
        MISS => exit::after_walk::<F>(skb, run::<F>(skb)),
        action => action,
    }
}

#[inline(always)]
fn repeat<F: Parse + Rewrite>(skb: Skb) -> i32 {
    let vni = if flow_cache::is_on() && !encryption::may_refuse(skb) { encap::vni(skb) } else { encap::NO_VNI };
    let entry = match vni == encap::NO_VNI || (DIRECT_RETURN.load() != 0 && is_world(vni)) {
        true => flow_cache::skip::<F>(),
        false => flow_cache::find::<F>(skb, ETH, FROM_TUNNEL | vni),
    };
    entry.map_or(MISS, |entry| {
        skb.set_to_host();
        flow_cache::forward::<F>(skb, entry, false)
    })
}

/// Inlined, its locals would count against the stack of the deepest walk, which has none to spare on Linux 5.10.
#[inline(never)]
fn other(skb: Skb, _ethertype: u16) -> i32 {
    drop_packet(skb, &TraceContext::new(Direction::INGRESS, false), fault!(UNSUPPORTED_L3))
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    if USES_TUNNEL.load() == 0 {
        return Err(fault!(ENCAP_PROHIBITED));
    }
    encryption::check_tunnel::<F>(skb)?;
    let packet = F::parse(skb, ATTACHED)?;
    let identity = encap::received(skb, packet)?;
    trace.src_identity = identity;
    event::entered(skb, trace, TracePoint::FROM_OVERLAY);
    if let Some(endpoint) = Row::of_address::<F>(packet.daddr()) {
        // The frame has a MAC address of the sender's node, and with Linux 5.10 the pod would drop it.
        skb.set_to_host();
        if is_world(identity) && dsr::arrive(skb, packet)? {
            // Replies leave through the stack, whose firewall must see both directions. The address tells the identity there.
            return Ok(ACT_OK);
        }
        return deliver::local(skb, trace, packet, endpoint, identity, CtFlags::FROM_TUNNEL, clock::now());
    }
    // Not a pod: the address belongs to the node, lies behind it as an egress gateway, or is nobody's.
    let entry = ipcache::resolve::<F>(&packet.daddr());
    trace.dst_identity = entry.identity;
    let is_own =
        entry.identity == reserved::HOST || envoy_config::is_own(&entry) || F::equal(packet.daddr(), F::router());
    if !is_own && !(is_world(trace.dst_identity) && egress::leaves_here(skb, packet)) {
        return Err(fault!(NO_LOCAL_CONTAINER));
    }
    // A backend's reply to a client that has the router's address, or a pod's packet to a node port.
    packet.set_service(ServiceScope::OUTSIDE);
    if !nat::translate(skb, packet, CtScope::IN)? && SERVES_OUTSIDE.load() != 0 && is_own {
        outside_lb::begin(skb, packet, Arrival::Tunnel)?;
    }
    envoy_config::enter(skb, packet, identity, true)?;
    host_firewall::ingress(skb, packet, identity)?;
    if is_own {
        asked_address::note(skb, packet);
    }
    metrics::count(FORWARDED, Direction::INGRESS, packet.len);
    event::handed_on(skb, trace, TracePoint::TO_HOST, true);
    skb.set_to_host();
    skb.mark_identity(identity);
    // A server may answer through the device at which it was asked, as those of QUIC do. No route leads back through this one.
    if !F::V6 && packet.proto == UDP && encryption::is_on() && ipcache::is_of_host::<F>(&packet.daddr()) {
        return host_services::back_to_stack(skb);
    }
    Ok(ACT_OK)
}
