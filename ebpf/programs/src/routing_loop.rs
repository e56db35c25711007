//! Keeps packets to a load balancer's address from going back to the router, which would send them here again.
//!
//! These are the packets that are for none of its ports. They are stopped when they leave, because only the stack knows
//! whether the node has the address itself.

use crate::{
    family::Family,
    family_maps::FamilyMaps,
    globals::SERVES_OUTSIDE,
    ipcache, lb,
    maps::UPLINKS,
    packet::{Icmp, Packet},
    skb::Skb,
    subprogram::subprogram,
};
use ebpf_abi::{ServiceKey, ServiceScope, is_world};

/// For a packet that leaves without a translation.
#[inline(always)]
pub fn begins<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    SERVES_OUTSIDE.load() != 0
        && skb.ingress_ifindex() != 0
        && F::in_pod_cidr(&packet.saddr()) != Some(true)
        && subprogram!(loops4, loops6, goes_back(skb, packet)) != 0
}

#[inline(always)]
fn goes_back<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    // An external IP may be a real host's, and the node may be the router of that host, or of containers that want to reach it.
    let (came_by, leaves_by) = (skb.ingress_ifindex(), skb.ifindex());
    let is_between_routers = came_by == leaves_by || (has_router(came_by) && has_router(leaves_by));
    packet.service =
        ServiceKey { addr: packet.daddr(), port: 0, slot: 0, proto: 0, scope: ServiceScope::CLUSTER, pad: 0 };
    is_between_routers
        && packet.icmp != Icmp::Neighbour
        && lb::frontend(packet).is_some()
        && is_world(ipcache::resolve::<F>(&packet.daddr()).identity)
}

#[inline(always)]
fn has_router(device: u32) -> bool {
    // SAFETY: the value is read at once.
    unsafe { UPLINKS.get(device) }.is_some_and(|it| it.has_router != 0)
}
