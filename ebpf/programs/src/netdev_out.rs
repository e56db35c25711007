//! What leaves through one of the node's own devices: replies of services get the frontend's address, and flows whose
//! replies would not find their way back get the device's.

use crate::{
    asked_address, bandwidth, ct, egress, encap,
    encryption::{self, routes_into_wireguard},
    endpoint::Row,
    envoy_config,
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    from_host,
    globals::{EGRESS_GATEWAY, HOST_FIREWALL, MASQUERADES_TO_NODES, NATIVE_ROUTING},
    hook::{hook, next},
    host_firewall, host_services, ipcache,
    maps::NO_MASQUERADE,
    nat,
    packet::{Packet, TCP},
    parse::{self, Parse},
    proxy, ranges,
    rewrite::Rewrite,
    routing_loop,
    skb::{ACT_NEXT, ACT_REDIRECT, Skb, l3},
    source_address, source_port, source_rules,
    subprogram::subprogram,
    tunnel,
};
use aya_ebpf::helpers::generated::{bpf_redirect, bpf_redirect_neigh};
use ebpf_abi::{CtEntry, CtFlags, CtScope, Direction, IpcacheFlags, SourceFile, is_remote_node, is_world, reserved};

const FILE: SourceFile = SourceFile::NetdevOut;

hook!(netdev_out, Egress, Direction::EGRESS, next, answer by bpf_redirect; first unless_tunnel);

/// Only the host's firewall and encryption have anything to do with the tunnel's packets.
#[inline(always)]
fn unless_tunnel<F: Parse + Rewrite>(skb: Skb) -> i32 {
    if HOST_FIREWALL.load() == 0 && !encryption::is_on() && tunnel::is_outer::<F>(skb) {
        ACT_NEXT
    } else {
        run::<F>(skb)
    }
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    if let Some(action) = encryption::begin_leaving::<F>(skb)? {
        return Ok(action);
    }
    if encryption::is_on() && NATIVE_ROUTING.load() == 0 && takes_tunnel::<F>(skb) {
        return into_tunnel(skb);
    }
    bandwidth::delay::<F>(skb)?;
    match translate::<F>(skb, trace)? {
        ACT_NEXT => encryption::leave::<F>(skb),
        action => Ok(action),
    }
}

/// What a proxy passes on to another node's address takes the tunnel, as the pod's own packets do, and so is encrypted.
#[inline(never)]
fn takes_tunnel<F: Parse>(skb: Skb) -> bool {
    if !proxy::is_sender(skb) || proxy::answers(skb) {
        return false;
    }
    let Some([source, destination]) = skb.load::<[F::Addr; 2]>(l3() + F::SADDR) else { return false };
    let identity = match Row::of_address::<F>(source) {
        Some(pod) => pod.identity(),
        None if envoy_config::is_own_address::<F>(&source) => reserved::INGRESS,
        None => return false,
    };
    let node = ipcache::resolve::<F>(&destination);
    node.tunnel != 0 && encap::set_tunnel(skb, node.tunnel, identity)
}

#[inline(always)]
fn translate<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.dst_identity = F::world();
    if asked_address::is_needed_at::<F>(skb) {
        asked_address::restore(skb, packet)?;
    }
    envoy_config::leave(skb, packet)?;
    host_firewall::egress(skb, packet)?;
    if !nat::applies(packet) {
        return Ok(ACT_NEXT);
    }
    if returns_through_tunnel() && subprogram!(gateway_reply4, gateway_reply6, set_key_of_reply(skb, packet)) != 0 {
        return into_tunnel(skb);
    }
    if egress::leaves_here(skb, packet) && !proxy::answers(skb) && opens_to_world(packet) {
        return as_gateway(skb, packet);
    }
    if EGRESS_GATEWAY.load() != 0 && proxy::is_sender(skb) && !proxy::answers(skb) && is_diverted(skb, packet)? {
        return into_tunnel(skb);
    }
    let is_known = nat::knows(skb, packet, CtScope::OUT);
    if is_known && routes_into_wireguard() && began_too_early(skb, packet) {
        return Ok(ACT_NEXT);
    }
    if !is_known || has_lost_gateway(skb, packet) {
        if let Some(service) = host_services::find(skb, packet) {
            return host_services::begin(skb, packet, &service);
        }
        if !needs_entry(skb, packet, trace)? {
            return if routing_loop::begins(skb, packet) { Err(fault!(NO_BACKEND)) } else { Ok(ACT_NEXT) };
        }
        nat::begin_from_node(skb, packet)?;
    }
    if tunnels_to_nodes() && subprogram!(to_firewall4, to_firewall6, set_tunnel_key(skb, packet)) != 0 {
        nat::apply(skb, packet)?;
        return into_tunnel(skb);
    }
    if source_rules::apply(skb, packet, 0) == source_rules::REDIRECTED {
        return Ok(ACT_REDIRECT);
    }
    nat::apply(skb, packet)?;
    if host_services::is_alias::<F>(packet.saddr()) { host_services::back_to_stack(skb) } else { Ok(ACT_NEXT) }
}

/// Decides on a new flow, and sets the source of [`Packet::target`].
#[inline(always)]
fn needs_entry<F: Parse>(skb: Skb, packet: &mut Packet<F>, trace: &mut TraceContext) -> Result<bool, Fault> {
    if encryption::is_on() && encryption::refuses_source(skb, packet) {
        return Ok(source_address::choose(skb, packet));
    }
    if F::in_pod_cidr(&packet.saddr()) != Some(true) && ipcache::is_of_host::<F>(&packet.saddr()) {
        // The host's own flows compete for the same ports.
        return Ok(
            packet.is_echo_request() || (packet.has_ports() && u16::from_be(packet.sport) >= source_port::LOWEST)
        );
    }
    if nat::is_balanced_here(packet) {
        if tunnels_to_nodes() && !is_left_beside_tunnel(packet) && tunnel_to_node(packet) != 0 {
            packet.target.saddr = F::router();
            return Ok(true);
        }
    } else if !host_services::is_translated(skb, packet) && (proxy::answers(skb) || !is_masqueraded(packet, trace)) {
        return Ok(false);
    }
    if source_address::choose(skb, packet) { Ok(true) } else { Err(fault!(NAT_NO_MAPPING)) }
}

#[inline(always)]
fn as_gateway<F: Parse + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<i32, Fault> {
    if !nat::knows(skb, packet, CtScope::OUT) || has_other_source(skb, packet) {
        packet.target.saddr = F::narrow(packet.gateway.addr);
        packet.nat_flags = skb.forget(if packet.is_datagram() { CtFlags::OF_GATEWAY.into() } else { 0 }) as u16;
        nat::begin_from_node(skb, packet)?;
    }
    let device = packet.gateway.ifindex;
    match source_rules::apply(skb, packet, device) {
        source_rules::REDIRECTED => Ok(ACT_REDIRECT),
        source_rules::NONE if device != 0 && device != skb.ifindex() => {
            if !skb.frame() {
                return Err(fault!(WRITE_ERROR));
            }
            // SAFETY: without a next hop the helper looks for one. This program runs again at that device.
            Ok(unsafe { bpf_redirect_neigh(device, core::ptr::null_mut(), 0, 0) } as i32)
        }
        _ => nat::apply(skb, packet).map(|()| ACT_NEXT),
    }
}

/// Whether a pod's flow was masqueraded only because its node was not known. The answers would go from node to node, in the clear.
#[inline(never)]
fn began_too_early<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    encryption::is_at_wireguard(skb) && own_flow(packet).is_some_and(|flow| flow.flags & CtFlags::WHILE_ENCRYPTING != 0)
}

/// With native routing, the peer's WireGuard accepts no address from outside, so a gateway's replies would pass beside it.
#[inline(always)]
fn returns_through_tunnel() -> bool {
    EGRESS_GATEWAY.load() != 0 && routes_into_wireguard()
}

/// Returns whether the packet answers a flow of another node's pod that has left here, and has its tunnel key.
#[inline(always)]
fn set_key_of_reply<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if !encryption::is_at_wireguard(skb) {
        return false;
    }
    packet.begin_rewrite();
    packet.key = packet.flow.reversed(CtScope::OUT);
    let has_left_here = F::nat().get(&packet.key).is_some_and(|entry| entry.reply == 0 && entry.backend_id == 0);
    if !has_left_here {
        return false;
    }
    let source = ipcache::resolve::<F>(&packet.saddr());
    if !is_world(source.identity) || source.tunnel != 0 {
        return false;
    }
    let node = ipcache::resolve::<F>(&packet.daddr()).behind();
    node != 0 && encap::set_tunnel(skb, node, reserved::WORLD)
}

/// Ends the translation of datagrams that gives them another source than their gateway's. Such a flow may never end by itself.
#[inline(always)]
fn has_other_source<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    !F::equal(packet.target.saddr, F::narrow(packet.gateway.addr)) && nat::end_datagrams(skb, packet)
}

/// Likewise one with the source of a gateway that they no longer have.
#[inline(always)]
fn has_lost_gateway<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    packet.nat_flags & CtFlags::OF_GATEWAY != 0 && nat::end_datagrams(skb, packet)
}

/// Whether flows to a backend on another node's network take the tunnel. Only that is encrypted, and the node's firewall would
/// otherwise see this node in place of the client.
#[inline(always)]
fn tunnels_to_nodes() -> bool {
    (HOST_FIREWALL.load() != 0 || encryption::is_on()) && NATIVE_ROUTING.load() == 0
}

/// On a node of 0.3.0, a server of UDP that is bound to no address would answer through the tunnel from the router's address, which the
/// client does not take. So only the host firewall sends datagrams there.
#[inline(always)]
fn is_left_beside_tunnel<F: Parse>(packet: &Packet<F>) -> bool {
    HOST_FIREWALL.load() == 0 && packet.flow.proto != TCP
}

/// The tunnel endpoint of the node that has the destination; 0 for none.
#[inline(never)]
fn tunnel_to_node<F: Parse>(packet: &Packet<F>) -> u32 {
    let node = ipcache::resolve::<F>(&packet.daddr());
    // A floating address has the identity of the world.
    if is_remote_node(node.identity) || node.behind() == 0 { node.tunnel } else { 0 }
}

/// Returns whether the flow is one of those, and has the tunnel key with its client's identity.
#[inline(always)]
fn set_tunnel_key<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if !F::equal(packet.target.saddr, F::router()) || F::equal(packet.flow.saddr, F::router()) {
        return false;
    }
    let tunnel = tunnel_to_node(packet);
    tunnel != 0 && encap::set_tunnel(skb, tunnel, from_host::identity(skb, packet))
}

#[inline(always)]
fn into_tunnel(skb: Skb) -> Result<i32, Fault> {
    if skb.frame() { Ok(encap::redirect()) } else { Err(fault!(WRITE_ERROR)) }
}

/// What a proxy passes on takes the pod's egress gateway, as the pod's own packets do in `lxc_in`.
#[inline(always)]
fn is_diverted<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> Result<bool, Fault> {
    let Some(identity) = Row::of_address::<F>(packet.saddr()).map(Row::identity) else { return Ok(false) };
    if opens_to_world(packet) { egress::divert(skb, packet, identity, F::world()) } else { Ok(false) }
}

/// Whether a pod of this node or its Envoy opened the flow: to an address outside that is not exempt, or beside the tunnel to another node.
#[inline(never)]
fn is_masqueraded<F: Parse>(packet: &mut Packet<F>, trace: &mut TraceContext) -> bool {
    if !F::masquerades() {
        return false;
    }
    match Row::of_address::<F>(packet.saddr()) {
        Some(pod) => (trace.src_identity, trace.endpoint) = (pod.identity(), pod.id()),
        None if envoy_config::is_own_address::<F>(&packet.saddr()) => trace.src_identity = reserved::INGRESS,
        None => return false,
    }
    if ct::is_reply_of_pod(packet) {
        return false;
    }
    let destination = ipcache::resolve::<F>(&packet.daddr());
    let is_node =
        NATIVE_ROUTING.load() == 0 && MASQUERADES_TO_NODES.load() != 0 && is_remote_node(destination.identity);
    // `to_node` has decided for the pod's own flows. Those of a proxy would have no way back.
    if destination.tunnel != 0 {
        return is_node && own_flow(packet).is_none_or(|flow| flow.flags & CtFlags::MASQUERADED != 0);
    }
    // That node's firewall must see the pod.
    let has_firewall = HOST_FIREWALL.load() != 0 && destination.flags & IpcacheFlags::ON_UNDERLAY != 0;
    ((is_node && !has_firewall) || is_world(destination.identity))
        && !ranges::contain::<F>(&NO_MASQUERADE, 0, packet.daddr())
        && may_change_source(packet)
}

/// False for a connection whose peer has answered the pod's own address. Marks the others, whose translation may be evicted.
#[inline(always)]
fn may_change_source<F: Parse>(packet: &mut Packet<F>) -> bool {
    let Some(flow) = own_flow(packet) else { return true };
    if flow.flags & CtFlags::MASQUERADED == 0 && flow.tcp_reply != 0 && packet.continues() {
        // Earlier releases did not mark them, and the translation may be about to be copied.
        return ct::awaits_copy(packet);
    }
    flow.flags |=
        if encryption::is_on() { CtFlags::MASQUERADED | CtFlags::WHILE_ENCRYPTING } else { CtFlags::MASQUERADED };
    true
}

/// The entry of a flow that a pod has sent here itself, and not through a proxy.
#[inline(always)]
fn own_flow<F: Parse>(packet: &mut Packet<F>) -> Option<&'static mut CtEntry> {
    F::ct().get(&packet.flow).filter(|flow| flow.flags & CtFlags::PROXY == 0)
}

/// Whether a pod's packet is no reply, and goes to an address that no meshed cluster has.
#[inline(never)]
fn opens_to_world<F: Parse>(packet: &mut Packet<F>) -> bool {
    let is_reply = ct::is_reply_of_pod(packet);
    let destination = ipcache::resolve::<F>(&packet.daddr());
    !is_reply && is_world(destination.identity) && destination.tunnel == 0
}
