//! What leaves through one of the node's own devices: replies of services get the frontend's address, and flows whose
//! replies would not find their way back get the device's.

use crate::{
    ct, egress, encap,
    endpoint::Row,
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    globals::{EGRESS_GATEWAY, NATIVE_ROUTING},
    hook::{hook, next},
    host_firewall, host_services, ipcache,
    maps::{NO_MASQUERADE, UPLINKS},
    nat,
    packet::Packet,
    parse::{self, Parse},
    proxy, ranges,
    rewrite::Rewrite,
    skb::{ACT_NEXT, Skb},
    source_port,
};
use aya_ebpf::helpers::generated::{bpf_redirect, bpf_redirect_neigh};
use ebpf_abi::{CtScope, Direction, EgressEntry, SourceFile, is_remote_node, is_world};

const FILE: SourceFile = SourceFile::NetdevOut;

hook!(netdev_out, Egress, Direction::EGRESS, next, answer by bpf_redirect);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.dst_identity = F::world();
    host_firewall::egress(skb, packet)?;
    if !nat::applies(packet) {
        return Ok(ACT_NEXT);
    }
    if let Some(gateway) = egress::leaves_here(packet)
        && opens_to_world(packet)
    {
        return as_gateway(skb, packet, &gateway);
    }
    if EGRESS_GATEWAY.load() != 0 && proxy::is_sender(skb) && is_diverted(skb, packet)? {
        return Ok(encap::redirect());
    }
    if nat::translate(skb, packet, CtScope::OUT)? {
        return if host_services::is_alias::<F>(packet.saddr()) {
            host_services::back_to_stack(skb)
        } else {
            Ok(ACT_NEXT)
        };
    }
    if let Some(service) = host_services::find(skb, packet) {
        return host_services::begin(skb, packet, &service);
    }
    // SAFETY: the value is read at once.
    let Some(uplink) = (unsafe { UPLINKS.get(skb.ifindex()) }) else { return Ok(ACT_NEXT) };
    let needs_entry = if F::equal(packet.saddr(), F::of_uplink(uplink)) {
        // The host's own flows compete for the same ports.
        packet.is_echo_request() || (packet.has_ports() && u16::from_be(packet.sport) >= source_port::LOWEST)
    } else {
        nat::is_balanced_here(packet) || host_services::is_translated(skb, packet) || is_masqueraded(packet, trace)
    };
    if needs_entry {
        if F::is_none(&F::of_uplink(uplink)) {
            return Err(fault!(NAT_NO_MAPPING));
        }
        nat::begin_from(skb, packet, F::of_uplink(uplink))?;
    }
    Ok(ACT_NEXT)
}

#[inline(always)]
fn as_gateway<F: Parse + Rewrite>(skb: Skb, packet: &mut Packet<F>, gateway: &EgressEntry) -> Result<i32, Fault> {
    if gateway.ifindex != 0 && gateway.ifindex != skb.ifindex() {
        // SAFETY: without a next hop the helper looks for one. This program runs again at that device.
        return Ok(unsafe { bpf_redirect_neigh(gateway.ifindex, core::ptr::null_mut(), 0, 0) } as i32);
    }
    if !nat::translate(skb, packet, CtScope::OUT)? {
        nat::begin_from(skb, packet, F::narrow(gateway.addr))?;
    }
    Ok(ACT_NEXT)
}

/// A query that the DNS proxy forwards takes the pod's egress gateway, as the pod's own packets do in `lxc_in`.
#[inline(always)]
fn is_diverted<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> Result<bool, Fault> {
    let Some(identity) = Row::of_address::<F>(packet.saddr()).map(Row::identity) else { return Ok(false) };
    if opens_to_world(packet) { egress::divert(skb, packet, identity, F::world()) } else { Ok(false) }
}

/// Whether a pod of this node opened the flow: to an address outside that is not exempt, or beside the tunnel to another node.
#[inline(never)]
fn is_masqueraded<F: Parse>(packet: &mut Packet<F>, trace: &mut TraceContext) -> bool {
    let Some(pod) = Row::of_address::<F>(packet.saddr()).filter(|_| F::masquerades()) else { return false };
    (trace.src_identity, trace.endpoint) = (pod.identity(), pod.id());
    if ct::is_reply_of_pod(packet) {
        return false;
    }
    let destination = ipcache::resolve::<F>(&packet.daddr());
    let is_node = NATIVE_ROUTING.load() == 0 && is_remote_node(destination.identity);
    // `to_node` has sent exempt flows through the tunnel. Those of the DNS proxy would have no way back.
    if destination.tunnel != 0 {
        return is_node;
    }
    (is_node || is_world(destination.identity)) && !ranges::contain::<F>(&NO_MASQUERADE, 0, packet.daddr())
}

/// Whether a pod's packet is no reply, and goes to an address that no meshed cluster has.
#[inline(never)]
fn opens_to_world<F: Parse>(packet: &mut Packet<F>) -> bool {
    let is_reply = ct::is_reply_of_pod(packet);
    let destination = ipcache::resolve::<F>(&packet.daddr());
    !is_reply && is_world(destination.identity) && destination.tunnel == 0
}
