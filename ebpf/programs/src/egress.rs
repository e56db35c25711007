//! Sends what selected pods send to the outside through a gateway node.

use crate::{
    encap,
    family::Family,
    fault::{Fault, fault},
    globals::EGRESS_GATEWAY,
    maps::EGRESS,
    packet::Packet,
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::helpers::generated::bpf_map_lookup_elem;
use core::ptr::from_ref;
use ebpf_abi::{EgressEntry, EgressKey, LpmKey, SourceFile, is_world};

const FILE: SourceFile = SourceFile::Egress;

/// For a packet that a pod sends to the identity `destination`. Returns whether it now has the tunnel key of a gateway.
#[inline(always)]
pub fn divert<F: Family>(skb: Skb, packet: &mut Packet<F>, source: u32, destination: u32) -> Result<bool, Fault> {
    if EGRESS_GATEWAY.load() == 0 || !is_world(destination) {
        return Ok(false);
    }
    match subprogram!(to_gateway4, to_gateway6, to_gateway(skb, packet, source)) {
        EgressEntry::DROP => Err(fault!(NO_EGRESS_GATEWAY)),
        action => Ok(action == EgressEntry::VIA),
    }
}

#[inline(always)]
fn to_gateway<F: Family>(skb: Skb, packet: &mut Packet<F>, identity: u32) -> u32 {
    let Some(entry) = find(packet) else { return EgressEntry::EXCLUDED };
    if entry.action == EgressEntry::VIA && !encap::set_node(skb, &entry.addr, identity) {
        return EgressEntry::DROP;
    }
    entry.action
}

/// The entry of a packet whose gateway is this node.
#[inline(always)]
pub fn leaves_here<F: Family>(packet: &mut Packet<F>) -> Option<EgressEntry> {
    if EGRESS_GATEWAY.load() == 0 { None } else { find(packet).filter(|entry| entry.action == EgressEntry::HERE) }
}

#[inline(always)]
fn find<F: Family>(packet: &mut Packet<F>) -> Option<EgressEntry> {
    let addr = EgressKey { pod: F::widen(packet.saddr()), destination: F::widen(packet.daddr()) };
    packet.egress = LpmKey { prefix_len: EgressKey::BITS, addr };
    let (map, key) = (from_ref(&EGRESS).cast_mut().cast(), from_ref(&packet.egress).cast());
    // SAFETY: the key has the map's key size; the value is copied at once.
    unsafe { bpf_map_lookup_elem(map, key).cast::<EgressEntry>().as_ref() }.copied()
}
