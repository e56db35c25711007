//! Sends what selected pods send to the outside through a gateway node.
//!
//! A TCP connection would be reset if its source changed. So one that began without a gateway never gets one, and one that began
//! with a gateway keeps it when the policy goes. If the policy names another gateway, the connection follows: the first may be dead.

use crate::{
    clock, encap,
    endpoint::Row,
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::EGRESS_GATEWAY,
    maps::{EGRESS, GATEWAY_FLOWS},
    packet::{Packet, TCP},
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::{bindings::BPF_ANY, helpers::generated::bpf_map_lookup_elem};
use core::ptr::from_ref;
use ebpf_abi::{CtFlags, CtScope, EgressEntry, EgressKey, LpmKey, SourceFile, is_world};

const FILE: SourceFile = SourceFile::Egress;

/// For a packet that a pod sends to the identity `destination`. Returns whether it now has the tunnel key of a gateway.
#[inline(always)]
pub fn divert<F: Family>(skb: Skb, packet: &mut Packet<F>, source: u32, destination: u32) -> Result<bool, Fault> {
    if EGRESS_GATEWAY.load() == 0 || !is_world(destination) {
        return Ok(false);
    }
    match way(skb, packet) {
        EgressEntry::VIA if subprogram!(to_gateway4, to_gateway6, to_gateway(skb, packet, source)) != 0 => Ok(true),
        EgressEntry::VIA | EgressEntry::DROP => Err(fault!(NO_EGRESS_GATEWAY)),
        _ => Ok(false),
    }
}

#[inline(always)]
fn to_gateway<F: Family>(skb: Skb, packet: &mut Packet<F>, identity: u32) -> bool {
    encap::set_node(skb, &packet.gateway.addr, identity)
}

/// Whether the packet's gateway is this node. Its address and device are then in [`Packet::gateway`].
#[inline(always)]
pub fn leaves_here<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    EGRESS_GATEWAY.load() != 0 && way(skb, packet) == EgressEntry::HERE
}

/// Returns the action for a packet, and leaves its entry in [`Packet::gateway`].
#[inline(always)]
fn way<F: Family>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    subprogram!(gateway_way4, gateway_way6, decide(skb, packet))
}

#[inline(always)]
fn decide<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    read_policy(packet);
    // A global function must use its context, or the compiler does not pass it.
    let action = skb.forget(packet.gateway.action);
    if packet.proto != TCP {
        return action;
    }
    packet.gateway_flow.ends = packet.egress.addr;
    (packet.gateway_flow.sport, packet.gateway_flow.dport) = (packet.sport, packet.dport);
    if packet.is_syn() {
        remember(packet, action);
        return action;
    }
    // SAFETY: see `maps`.
    let Some(kept) = GATEWAY_FLOWS.get_ptr_mut(&packet.gateway_flow).map(|kept| unsafe { &mut *kept }) else {
        let is_spared = action != EgressEntry::EXCLUDED && began_without_gateway(packet);
        return if is_spared { EgressEntry::EXCLUDED } else { action };
    };
    if action == EgressEntry::EXCLUDED || (action == EgressEntry::HERE && kept.action == EgressEntry::HERE) {
        packet.gateway = *kept;
    } else if action != EgressEntry::DROP {
        *kept = packet.gateway;
    }
    packet.gateway.action
}

#[inline(always)]
fn read_policy<F: Family>(packet: &mut Packet<F>) {
    let addr = EgressKey { pod: F::widen(packet.saddr()), destination: F::widen(packet.daddr()) };
    packet.egress = LpmKey { prefix_len: EgressKey::BITS, addr };
    let (map, key) = (from_ref(&EGRESS).cast_mut().cast(), from_ref(&packet.egress).cast());
    // SAFETY: the key has the map's key size; the value is copied at once.
    match unsafe { bpf_map_lookup_elem(map, key).cast::<EgressEntry>().as_ref() } {
        Some(entry) => packet.gateway = *entry,
        None => packet.gateway.action = EgressEntry::EXCLUDED,
    }
}

/// Notes the way of a new connection. Those without a gateway are too many for the map, so their own entries say it.
#[inline(always)]
fn remember<F: FamilyMaps>(packet: &mut Packet<F>, action: u32) {
    if action == EgressEntry::VIA || action == EgressEntry::HERE {
        let _ = GATEWAY_FLOWS.insert(&packet.gateway_flow, &packet.gateway, BPF_ANY.into());
    } else {
        let _ = GATEWAY_FLOWS.remove(&packet.gateway_flow);
    }
    if let Some(entry) = F::ct().get(packet.key(CtScope::OUT)) {
        let mark = if action == EgressEntry::EXCLUDED { CtFlags::NO_GATEWAY } else { 0 };
        entry.flags = entry.flags & !CtFlags::NO_GATEWAY | mark;
    }
}

/// Connections of a proxy have no mark, nor those from before the gateways were turned on. It shows if they are masqueraded.
#[inline(always)]
fn began_without_gateway<F: FamilyMaps>(packet: &mut Packet<F>) -> bool {
    if Row::of_address::<F>(packet.saddr()).is_none() {
        return false;
    }
    if F::ct().get(packet.key(CtScope::OUT)).is_some_and(|entry| entry.flags & CtFlags::NO_GATEWAY != 0) {
        return true;
    }
    F::nat().get(&packet.key).is_some_and(|entry| {
        let has_gateways_source =
            packet.gateway.action == EgressEntry::HERE && F::equal(entry.to.saddr, F::narrow(packet.gateway.addr));
        entry.lifetime > clock::now() && !has_gateways_source
    })
}
