//! What the host's stack sends to pods (egress of causeway_host): to local ones through their
//! veth, where `lxc_out` applies their policy, to those of other nodes through the overlay.

use crate::{
    asked_address, ct, deliver, encap, encryption,
    endpoint::Row,
    envoy_config,
    event::{self, TraceContext},
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    hook::{hook, pass},
    host_firewall, host_services, ipcache, metrics, nat,
    packet::{Packet, RST, UDP},
    parse::Parse,
    proxy,
    rewrite::Rewrite,
    skb::{ACT_OK, Skb},
    source_port,
    subprogram::subprogram,
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{CtScope, Direction, FORWARDED, SourceFile, TracePoint, forwards, reserved};

const FILE: SourceFile = SourceFile::FromHost;

hook!(from_host, Egress, Direction::EGRESS, pass);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let packet = F::parse(skb, ATTACHED)?;
    if F::on_link(&packet.daddr()) {
        return Ok(ACT_OK);
    }
    if host_services::is_alias::<F>(packet.daddr()) {
        return host_services::reply(skb, packet);
    }
    asked_address::restore(skb, packet)?;
    envoy_config::leave(skb, packet)?;
    host_firewall::egress(skb, packet)?;
    let source = identity::<F>(skb, packet);
    trace.src_identity = source;
    event::entered(skb, trace, TracePoint::FROM_HOST);
    if let Some(endpoint) = Row::of_address::<F>(packet.daddr()) {
        let id = endpoint.id();
        trace.dst_identity = endpoint.identity();
        let ifindex = deliver::address_to(skb, packet, endpoint, id)?;
        // `lxc_out` needs the proxy's mark, and finds the same identity by the address.
        if !proxy::is_sender(skb) {
            skb.mark_identity(source);
        }
        // SAFETY: plain numbers. Not `redirect_peer`: that is for ingress hooks, and `lxc_out` must see it.
        return Ok(unsafe { bpf_redirect(ifindex, 0) } as i32);
    }
    let entry = ipcache::resolve::<F>(&packet.daddr());
    trace.dst_identity = entry.identity;
    if encap::node_of(&entry) == 0 {
        // If it passed, it would come back here until its TTL reaches 0.
        return Err(fault!(UNKNOWN_L3_TARGET));
    }
    if !nat::translate(skb, packet, CtScope::OUT)?
        && subprogram!(needs_router4, needs_router6, needs_router(skb, packet)) != 0
    {
        packet.target.saddr = F::router();
        nat::begin_from_node(skb, packet)?;
        nat::apply(skb, packet)?;
    }
    metrics::count(FORWARDED, Direction::EGRESS, packet.len);
    encryption::note_way(trace, entry.tunnel, entry.identity);
    event::handed_on(skb, trace, TracePoint::TO_OVERLAY, true);
    encap::send(skb, entry.tunnel, source)
}

/// Whether a flow needs a port of the router's address: it has that source, or one whose replies might not pass this node's stack,
/// which has translated it.
#[inline(always)]
fn needs_router<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if nat::is_balanced_here(packet) || host_services::is_translated(skb, packet) {
        return true;
    }
    if F::equal(packet.saddr(), F::router()) {
        // The node's own flows compete with translated ones for the same ports. An open connection cannot change its port.
        let may_move = packet.proto == UDP || packet.is_syn();
        // The stack resets a reply whose translation is about to be copied. No translation begins then, so that reset is dropped.
        let is_early_reset = packet.tcp_flags & RST != 0 && ct::awaits_copy(packet);
        return (may_move || is_early_reset) && packet.has_ports() && u16::from_be(packet.sport) >= source_port::LOWEST;
    }
    if skb.ingress_ifindex() == 0 {
        // kube-proxy has turned a cluster IP into a pod. Our nodes answer through the tunnel anyway, but Cilium's do not. Of
        // other protocols than TCP, a first packet cannot be told from a reply.
        return packet.is_syn() && !proxy::is_sender(skb) && !is_as_sent(skb, packet);
    }
    // With the traffic policy Local, kube-proxy gives pods any backend and does not masquerade them.
    packet.has_ports()
        // A reset gets no reply. Before Linux 5.14, those of `to_proxy` arrive here without the proxy's mark.
        && packet.tcp_flags & RST == 0
        && !proxy::is_sender(skb)
        && !forwards(ipcache::resolve::<F>(&packet.saddr()).identity)
        && !ct::is_reply_of_pod(packet)
}

/// Whether the packet still goes where its socket sent it. Its source is then the one that the process has chosen.
#[inline(always)]
fn is_as_sent<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    skb.peer_of_socket(F::V6).is_some_and(|peer| F::equal(F::narrow(peer), packet.daddr()))
}

/// Who sent a packet that comes from the stack: the mark if a program set it, else the source address.
#[inline(always)]
pub fn identity<F: FamilyMaps>(skb: Skb, packet: &Packet<F>) -> u32 {
    if let Some(identity) = skb.marked_identity() {
        return identity;
    }
    if host_services::is_translated(skb, packet) {
        return reserved::HOST;
    }
    // Only the host itself can send from an address that is never routed.
    let identity =
        if F::unbound(&packet.saddr()) { reserved::HOST } else { ipcache::resolve::<F>(&packet.saddr()).identity };
    // A forwarded packet has the host's address if kube-proxy masqueraded it, or if somebody forged it. It is not the host's.
    if identity == reserved::HOST && skb.ingress_ifindex() != 0 { F::world() } else { identity }
}
