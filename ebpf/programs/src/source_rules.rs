//! Applies the host's routing rules to the source that a packet is about to get.
//!
//! The stack has routed the packet with its pod's address. A rule such as `from ADDRESS lookup TABLE` would have led it to
//! another router.

use crate::{
    family::Family,
    maps::{CONFIG, SOURCE_RULES},
    next_hop::{Found, LOOPBACK_DEVICE, NextHop},
    packet::Packet,
    ranges,
    skb::{Skb, l3},
    subprogram::subprogram,
};
use ebpf_abi::ConfigCell;

/// No rule decides.
pub const NONE: u32 = 0;
/// The packet leaves through this device.
pub const HERE: u32 = 1;
/// It is redirected without its translation, which it gets at the next device.
pub const REDIRECTED: u32 = 2;

/// For a packet on its way to [`Packet::target`]. Unless `device` is 0, only a rule that leads there counts.
#[inline(always)]
pub fn apply<F: Family>(skb: Skb, packet: &mut Packet<F>, device: u32) -> u32 {
    if CONFIG.get(ConfigCell::HasSourceRules as u32) != Some(&1) {
        return NONE;
    }
    subprogram!(by_source4, by_source6, route(skb, packet, device))
}

#[inline(always)]
fn route<F: Family>(skb: Skb, packet: &mut Packet<F>, device: u32) -> u32 {
    if F::equal(packet.target.saddr, packet.flow.saddr) || !ranges::contain::<F>(&SOURCE_RULES, 0, packet.target.saddr)
    {
        return NONE;
    }
    let mut hop = NextHop::between::<F>(&packet.target.saddr, &packet.target.daddr, LOOPBACK_DEVICE);
    // Without a length, newer kernels find nothing for a packet that is too large. It must not take another way for that.
    hop.len = 1;
    let found = hop.look_up(skb.0.cast());
    if found == Found::Nothing || (device != 0 && device != hop.ifindex) {
        return NONE;
    }
    if hop.ifindex == skb.ifindex() && (l3() == 0 || (found == Found::Neighbour && skb.store(0, &hop.destination_mac)))
    {
        return HERE;
    }
    if hop.redirect(skb) { REDIRECTED } else { NONE }
}
