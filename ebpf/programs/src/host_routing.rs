//! Leads packets between pods and the node's devices without the host's stack.
//!
//! It is for flows that pods open to the outside, and with native routing for those between pods. All packets of such a flow skip
//! the stack, in both directions: netfilter would find a part of them invalid. Masquerading stays at the device.

use crate::{
    clock,
    endpoint::Row,
    family::{ETH, Family},
    family_maps::FamilyMaps,
    globals::{HOST_ROUTING, NATIVE_ROUTING},
    ipcache,
    maps::UPLINKS,
    next_hop::{Found, NextHop},
    packet::Packet,
    rewrite::Rewrite,
    segment::{self, Headers},
    skb::{ACT_NEXT, ACT_OK, ACT_REDIRECT, ACT_SHOT, Skb, l3},
    subprogram::{global, subprogram},
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{CtFlags, CtScope, is_remote_node, is_world};

/// In place of an action: the parsed packet is for a pod, and its decision has the sender's identity.
pub const THEN_DELIVER: i32 = 105;

#[inline(always)]
pub fn is_on() -> bool {
    HOST_ROUTING.load() != 0
}

/// Whether a flow with a peer of this identity, behind this node, skips the stack.
#[inline(always)]
pub fn applies(identity: u32, node: u32, is_opened_by_pod: bool) -> bool {
    is_on()
        && match node {
            0 => is_opened_by_pod && is_world(identity),
            _ => NATIVE_ROUTING.load() != 0 && !is_remote_node(identity),
        }
}

/// Sends a pod's packet. The stack gets what needs an ICMP error, and what leaves through a device without our programs.
#[inline(always)]
pub fn send<F: Family>(skb: Skb) -> i32 {
    if is_on() { global!(route_out4, route_out6, route(skb)) } else { ACT_OK }
}

#[inline(always)]
fn route<F: Rewrite>(skb: Skb) -> i32 {
    let len = skb.forget(segment::wire_len::<F>(skb));
    let Some(header) = skb.at::<F::Header>(ETH).filter(|_| is_on() && len != 0) else { return ACT_OK };
    let mut hop = NextHop::between::<F>(&F::saddr(header), &F::daddr(header), skb.ifindex());
    (hop.proto, hop.len) = (F::next(header).0, len.min(u16::MAX.into()) as u16);
    if let Some((plain, _)) = Headers::<F>::at(skb, ETH) {
        hop.ports = plain.ports;
    }
    if hop.look_up(skb.0.cast()) == Found::Nothing
        || UPLINKS.get_ptr(hop.ifindex).is_none()
        || !F::decrement(skb, header)
    {
        return ACT_OK;
    }
    if hop.redirect(skb) { ACT_REDIRECT } else { ACT_SHOT }
}

/// For a packet at a device, after its translation. `None` leaves it to the stack.
#[inline(always)]
pub fn receive<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Option<i32> {
    if !is_on() {
        return None;
    }
    Some(subprogram!(route_in4, route_in6, choose_way(skb, packet)) as i32).filter(|action| *action > ACT_OK)
}

#[inline(always)]
fn choose_way<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> i32 {
    if !is_on() || !skb.is_for_device() || F::hops(&packet.header) <= 1 {
        return ACT_NEXT;
    }
    let Some(pod) = Row::of_address::<F>(packet.daddr()) else { return ACT_NEXT };
    packet.begin_rewrite();
    packet.key = packet.flow.reversed(CtScope::OUT);
    let flags =
        |packet: &Packet<F>| F::ct().get(&packet.key).filter(|it| it.lifetime > clock::now()).map(|it| it.flags);
    let is_reply = skb.forget(flags(packet).is_some_and(|flags| flags & CtFlags::PROXY == 0).into()) != 0;
    let peer = ipcache::resolve::<F>(&packet.flow.saddr);
    if !applies(peer.identity, peer.tunnel, is_reply) {
        return ACT_NEXT;
    }
    // SAFETY: the value is read at once.
    let is_card = l3() == ETH && unsafe { UPLINKS.get(skb.ifindex()) }.is_some_and(|uplink| uplink.is_bridge == 0);
    if is_card && F::equal(packet.flow.saddr, packet.saddr()) {
        packet.key = packet.flow;
        packet.key.scope = CtScope::IN;
        if !is_reply && (packet.dirty || flags(packet).is_some_and(|flags| flags & CtFlags::FROM_STACK != 0)) {
            return ACT_NEXT;
        }
        packet.decision.src_identity = peer.identity;
        return THEN_DELIVER;
    }
    if !is_reply {
        return ACT_NEXT;
    }
    // The pod's veth clears what a bridge has noted in the packet, and `lxc_out` finds the identity of a router that reports an error.
    // SAFETY: plain numbers.
    if skb.frame() && pod.write_macs(skb) { unsafe { bpf_redirect(pod.ifindex(), 0) as i32 } } else { ACT_SHOT }
}
