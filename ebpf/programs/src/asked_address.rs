//! Gives the answers of the node's UDP servers the address that a pod of another node has asked.
//!
//! A server that is bound to no address answers from the source of its route, which for the tunnel is the router's address. A
//! client with a connected socket does not take that.

use crate::{
    clock, encryption,
    family_maps::FamilyMaps,
    fault::Fault,
    globals::CT_ANY,
    ipcache, nat,
    packet::{Packet, UDP},
    rewrite::Rewrite,
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::bindings::BPF_ANY;
use ebpf_abi::CtScope;

/// Whether a device other than the tunnel needs this. Routes into WireGuard have the router's address on a node without one of IPv6.
#[inline(always)]
pub fn is_needed_at<F: FamilyMaps>(skb: Skb) -> bool {
    F::V6 && encryption::is_routed_at_wireguard(skb)
}

/// For a packet from another node, which may be for an address of this one.
#[inline(always)]
pub fn note<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) {
    if packet.proto == UDP {
        let _ = subprogram!(note_asked4, note_asked6, store(skb, packet));
    }
}

/// For a packet that the node's stack sends to a pod.
#[inline(always)]
pub fn restore<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    let is_answer = packet.proto == UDP && subprogram!(find_asked4, find_asked6, find(skb, packet)) != 0;
    if is_answer { nat::apply(skb, packet) } else { Ok(()) }
}

/// The entry has no opposite, because the requests stay as they are.
#[inline(always)]
fn store<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    packet.begin_rewrite();
    packet.key = packet.flow.reversed(CtScope::ASKED);
    packet.nat.to = packet.key;
    packet.key.saddr = F::router();
    // A node port may have led it on to a pod.
    if !ipcache::is_of_host::<F>(&packet.daddr()) || F::equal(packet.daddr(), F::router()) {
        if F::nat().get(&packet.key).is_some() {
            F::nat().remove(&packet.key);
        }
        return false;
    }
    // A global function must use its context, or the compiler does not pass it.
    let lifetime = clock::now() + skb.forget(CT_ANY.load());
    if let Some(entry) = F::nat().get(&packet.key).filter(|entry| F::equal(entry.to.saddr, packet.daddr())) {
        entry.lifetime = lifetime;
        return true;
    }
    (packet.nat.lifetime, packet.nat.backend_id, packet.nat.flags) = (lifetime, 0, 0);
    (packet.nat.reply, packet.nat.pad) = (1, 0);
    F::nat().insert(&packet.key, &packet.nat, BPF_ANY)
}

#[inline(always)]
fn find<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if skb.ingress_ifindex() != 0 || !F::equal(packet.saddr(), F::router()) {
        return false;
    }
    packet.begin_rewrite();
    packet.key = packet.flow;
    packet.key.scope = CtScope::ASKED;
    let now = clock::now();
    let Some(entry) = F::nat().get(&packet.key).filter(|entry| entry.lifetime > now) else { return false };
    entry.lifetime = now + CT_ANY.load();
    packet.target.saddr = entry.to.saddr;
    true
}
