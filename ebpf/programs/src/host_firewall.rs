//! Policy for the node itself. It has conntrack entries like a pod, and the policy set of the identity `host`.

use crate::{
    clock,
    ct::{self, Hop, Seed, Verdict},
    drop_packet::drop_packet,
    encryption,
    event::TraceContext,
    family::Family,
    fault::Fault,
    globals::{HOST_FIREWALL, HOST_IFINDEX},
    host_services, ipcache,
    packet::{Icmp, Packet},
    parse::Parse,
    policy, proxy,
    skb::Skb,
    subprogram::subprogram,
};
use ebpf_abi::{CtScope, Direction, is_remote_node, reserved};

/// In place of the peer's identity: the ipcache knows it.
pub const BY_ADDRESS: u32 = reserved::UNKNOWN;

/// Checks a packet that enters the host's stack. What the node only forwards passes.
#[inline(always)]
pub fn ingress<F: Family>(skb: Skb, packet: &mut Packet<F>, source: u32) -> Result<(), Fault> {
    let passes = HOST_FIREWALL.load() == 0 || subprogram!(to_host4, to_host6, to_host(skb, packet, source)) != 0;
    if passes { Ok(()) } else { Err(Fault::REPORTED) }
}

/// Likewise a packet that leaves the stack.
#[inline(always)]
pub fn egress<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    let passes = HOST_FIREWALL.load() == 0 || subprogram!(of_host4, of_host6, of_host(skb, packet)) != 0;
    if passes { Ok(()) } else { Err(Fault::REPORTED) }
}

#[inline(always)]
fn to_host<F: Parse>(skb: Skb, packet: &mut Packet<F>, source: u32) -> bool {
    // Linux before 6.8 verifies a function even if nothing calls it.
    if HOST_FIREWALL.load() == 0 || !is_host::<F>(&packet.daddr()) {
        return true;
    }
    packet.decision.is_steady = false;
    let source = if source == BY_ADDRESS { identity::<F>(&packet.saddr()) } else { source };
    // The host's own packets do not arrive at a device.
    let source = if source == reserved::HOST { F::world() } else { source };
    check(skb, packet, CtScope::IN, source, true)
}

#[inline(always)]
fn of_host<F: Parse>(skb: Skb, packet: &mut Packet<F>) -> bool {
    // The proxy speaks for pods, whose policies apply. A server on the node answers it without a conntrack entry.
    if HOST_FIREWALL.load() == 0
        || proxy::is_sender(skb)
        || (skb.ifindex() == HOST_IFINDEX.load() && proxy::may_await(packet) && proxy::awaits(skb, packet))
    {
        return true;
    }
    // Guests on a macvlan send with other sources.
    let has_own_source = is_host::<F>(&packet.saddr()) || F::is_none(&packet.saddr());
    let is_own = (skb.ingress_ifindex() == 0 && has_own_source) || host_services::is_translated(skb, packet);
    // The stack also reports errors of flows that it forwards. A flow to a service is checked once it has its backend.
    if packet.icmp == Icmp::Error || host_services::find(skb, packet).is_some() {
        return true;
    }
    // What netfilter has masqueraded is only tracked, so that its replies pass.
    !(is_own || has_own_source) || check(skb, packet, CtScope::OUT, identity::<F>(&packet.daddr()), is_own)
}

#[inline(always)]
fn is_host<F: Parse>(addr: &F::Addr) -> bool {
    F::on_link(addr) || identity::<F>(addr) == reserved::HOST
}

#[inline(never)]
fn identity<F: Parse>(addr: &F::Addr) -> u32 {
    ipcache::resolve::<F>(addr).identity
}

/// Without neighbour and multicast listener discovery a node has no IPv6, and without the tunnel or WireGuard its pods are cut off.
#[inline(always)]
fn is_essential<F: Family>(packet: &Packet<F>, peer: u32) -> bool {
    (F::V6 && packet.proto == F::ICMP && matches!(packet.icmp_type, 130..=137 | 143))
        || (packet.is_tunnel() && is_remote_node(peer))
        || encryption::is_of_wireguard(packet)
}

#[inline(always)]
fn check<F: Parse>(skb: Skb, packet: &mut Packet<F>, scope: u8, peer: u32, is_policed: bool) -> bool {
    let (ingress, peer) = (scope == CtScope::IN, skb.forget(peer));
    if is_essential(packet, peer) {
        return true;
    }
    let (verdict, now) = (Verdict::new(reserved::HOST, peer), clock::now());
    let flow = ct::lookup(skb, packet, if ingress { Hop::Ingress } else { Hop::Egress }, &verdict, now);
    let mut trace = TraceContext::new(if ingress { Direction::INGRESS } else { Direction::EGRESS }, F::V6);
    (trace.src_identity, trace.dst_identity) = if ingress { (peer, reserved::HOST) } else { (reserved::HOST, peer) };
    // A node has no set before its first agent has read the policies, for which that needs the network.
    if flow.is_forward()
        && is_policed
        && policy::has_set(reserved::HOST)
        && let Err(fault) = policy::enforce(skb, &trace, packet, &flow, scope, &verdict)
    {
        drop_packet(skb, &trace, fault);
        return false;
    }
    if flow.is_new() {
        // Without the entry, policy decides on the replies too.
        let _ = ct::create(skb, packet, now, Seed { src_identity: trace.src_identity, ..Seed::new(scope) });
    }
    true
}
