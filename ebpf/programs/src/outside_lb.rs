//! Chooses backends for clients that are not on this node: hosts outside, other nodes, and their pods.

use crate::{
    dsr,
    fault::{Fault, fault},
    globals::{REJECT, TUNNEL_PORT},
    host_services, ipcache, lb,
    maps::SOURCE_RANGES,
    nat,
    packet::{Packet, TCP, UDP},
    parse::Parse,
    ranges,
    rewrite::Rewrite,
    select,
    skb::Skb,
    source_port,
};
use ebpf_abi::{ServiceEntry, ServiceFlags, SourceFile, is_world};

const FILE: SourceFile = SourceFile::OutsideLb;

/// How the client's packets reach this node.
#[derive(Clone, Copy, PartialEq)]
pub enum Arrival {
    Uplink,
    /// Replies must go back through this node.
    Tunnel,
}

/// Gives a new flow a backend, if it is for the frontend [`Packet::service`]. Returns whether the client is this node.
#[inline(always)]
pub fn begin<F: Parse + Rewrite>(skb: Skb, packet: &mut Packet<F>, arrival: Arrival) -> Result<bool, Fault> {
    let Some(service) = lb::frontend(packet) else { return Ok(false) };
    if !admits(packet, &service) {
        return Err(fault!(SOURCE_RANGE));
    }
    if service.count == 0 {
        // As with kube-proxy: the client's next try may reach a node that has a backend.
        let has_some_elsewhere = service.flags & ServiceFlags::BACKENDS_ELSEWHERE != 0;
        if arrival == Arrival::Tunnel && !has_some_elsewhere && REJECT.load() != 0 {
            // An answer of ours would need a tunnel key. The stack refuses it as at any closed port.
            return Ok(false);
        }
        return Err(if has_some_elsewhere { fault!(NO_BACKEND) } else { fault!(NO_BACKEND).refused(&REJECT) });
    }
    let id = choose(packet, &service)?;
    let is_own = arrival == Arrival::Uplink && host_services::has_come_back(packet, &service);
    if arrival == Arrival::Uplink && service.flags & ServiceFlags::DIRECT_RETURN != 0 {
        packet.nat_flags = dsr::flags_for(packet);
    }
    if !is_own {
        keep_apart(packet);
    }
    nat::begin(skb, packet, id)?;
    nat::apply(skb, packet).map(|()| is_own)
}

#[inline(always)]
pub fn admits<F: Parse>(packet: &Packet<F>, service: &ServiceEntry) -> bool {
    service.flags & ServiceFlags::SOURCE_RANGES == 0
        || ranges::contain::<F>(&SOURCE_RANGES, service.rev_nat, packet.saddr())
}

/// Leaves a backend in [`Packet::target`], and returns its id.
#[inline(always)]
pub fn choose<F: Parse>(packet: &mut Packet<F>, service: &ServiceEntry) -> Result<u32, Fault> {
    let draw = match service.flags & ServiceFlags::MAGLEV {
        0 => select::random(),
        _ => select::hash::<F>(&packet.flow, service.affinity_secs().is_none()),
    };
    let id = select::backend::<F>(&mut packet.service, service, &packet.flow.saddr, draw);
    lb::to_backend(packet, id).ok_or(fault!(NO_BACKEND))?;
    // A pod could send there through another node, with any identity.
    if packet.proto == UDP && packet.target.dport == TUNNEL_PORT.load().to_be() {
        return Err(fault!(ENCAP_PROHIBITED));
    }
    Ok(id)
}

/// A client in the mesh also reaches the backend directly or through its cluster IP, and may use the same port for that. The
/// replies to both flows would look alike, so this one gets a port that the client's kernel does not choose.
#[inline(never)]
fn keep_apart<F: Parse>(packet: &mut Packet<F>) {
    if (packet.proto == TCP || packet.proto == UDP) && !is_world(ipcache::resolve::<F>(&packet.flow.saddr).identity) {
        packet.target.sport = source_port::above_ephemeral();
    }
}
