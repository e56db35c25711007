//! Services for processes of the node that the programs at the cgroup do not see.
//!
//! ```text
//!   node → frontend ──netdev_out──> alias → backend ──> host stack, which routes it like a packet from outside
//!   backend → alias ──from_host───> frontend → node ──> host stack, which delivers it
//! ```
//! The alias is an address with a route to `causeway_host`. It makes every reply pass a program, wherever the backend is.

use crate::{
    clock, envoy_config,
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{HOST_IFINDEX, HOST_MAC, REJECT, REPLACES_KUBE_PROXY},
    ipcache, lb, nat,
    packet::Packet,
    rewrite::Rewrite,
    select,
    skb::{ACT_SHOT, Skb},
};
use aya_ebpf::{bindings::BPF_F_INGRESS, helpers::generated::bpf_redirect};
use ebpf_abi::{CtKey, CtScope, ServiceEntry, ServiceFlags, ServiceScope, SourceFile};

const FILE: SourceFile = SourceFile::HostServices;

/// The frontend to which the node itself sends a packet.
#[inline(always)]
pub fn find<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> Option<ServiceEntry> {
    if REPLACES_KUBE_PROXY.load() == 0 || skb.ingress_ifindex() != 0 || !packet.has_ports() {
        return None;
    }
    packet.set_service(ServiceScope::CLUSTER);
    // External IPs are left alone for the same reason as in `sockets`. Guests on a macvlan pass this hook like the node itself.
    lb::frontend(packet)
        .filter(|service| service.flags & ServiceFlags::EXTERNAL_IP == 0 && ipcache::is_of_host::<F>(&packet.saddr()))
}

/// Whether the node has sent this packet to an external IP, and the network has routed it back. [`Packet::flow`] then has the
/// scope of the node's own flows.
#[inline(always)]
pub fn has_come_back<F: FamilyMaps>(packet: &mut Packet<F>, service: &ServiceEntry) -> bool {
    if REPLACES_KUBE_PROXY.load() == 0 || service.flags & ServiceFlags::EXTERNAL_IP == 0 {
        return false;
    }
    packet.key = CtKey { scope: CtScope::OUT, ..packet.flow };
    let is_own = F::nat().get(&packet.key).is_some_and(|sent| {
        sent.reply == 0 && sent.lifetime > clock::now() && nat::is_same::<F>(&sent.to, &packet.flow)
    });
    if is_own {
        (packet.flow.scope, packet.target.saddr) = (CtScope::OUT, F::host_alias());
    }
    is_own
}

/// Gives a new flow a backend.
#[inline(always)]
pub fn begin<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>, service: &ServiceEntry) -> Result<i32, Fault> {
    if service.flags & ServiceFlags::EXCLUDES_NODE != 0 {
        return Err(fault!(SOURCE_RANGE));
    }
    let id = select::backend::<F>(&mut packet.service, service, &packet.flow.saddr, select::random());
    lb::to_backend(packet, id).ok_or(fault!(NO_BACKEND).refused(&REJECT))?;
    packet.target.dport = envoy_config::port_for_node::<F>(&packet.target.daddr, packet.target.dport);
    packet.target.saddr = F::host_alias();
    nat::begin(skb, packet, id)?;
    nat::apply(skb, packet)?;
    back_to_stack(skb)
}

/// Handles a packet to the alias.
#[inline(always)]
pub fn reply<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<i32, Fault> {
    // The stack sends these because a packet to a pod leaves through the device by which it came. Nothing is lost with them.
    if packet.proto == F::ICMP && packet.icmp_type == F::REDIRECT {
        return Ok(ACT_SHOT);
    }
    if nat::translate(skb, packet, CtScope::IN)? { back_to_stack(skb) } else { Err(fault!(NAT_NO_MAPPING)) }
}

#[inline(always)]
pub fn is_alias<F: Family>(addr: F::Addr) -> bool {
    REPLACES_KUBE_PROXY.load() != 0 && F::equal(addr, F::host_alias())
}

/// Whether a packet is the node's own, on its way to a backend. Anybody could forge the address alone.
#[inline(always)]
pub fn is_translated<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    is_alias::<F>(packet.saddr()) && skb.ingress_ifindex() == HOST_IFINDEX.load()
}

#[inline(always)]
pub fn back_to_stack(skb: Skb) -> Result<i32, Fault> {
    if !skb.frame() || !skb.store_near(0, &HOST_MAC.load()) {
        return Err(fault!(WRITE_ERROR));
    }
    // SAFETY: plain numbers.
    Ok(unsafe { bpf_redirect(HOST_IFINDEX.load(), BPF_F_INGRESS.into()) } as i32)
}
