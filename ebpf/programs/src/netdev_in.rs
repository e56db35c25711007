//! What arrives at one of the node's own devices: packets to services, and replies to flows whose source was translated.
//! Everything else is the host's business.

use crate::{
    drop_packet::drop_packet,
    dsr,
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    globals::{HOST_FIREWALL, NATIVE_ROUTING, TUNNEL_PORT},
    hook::hook,
    host_firewall,
    maps::SOURCE_RANGES,
    nat,
    packet::{Packet, UDP},
    parse::{self, Parse},
    ranges,
    rewrite::Rewrite,
    select,
    skb::{ACT_NEXT, Skb},
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{CtFlags, CtScope, Direction, ServiceFlags, ServiceScope, SourceFile};

const FILE: SourceFile = SourceFile::NetdevIn;

hook!(netdev_in, Ingress, Direction::INGRESS, other, answer by bpf_redirect);

/// The stack removes any number of priority tags, and would find a packet behind them that the firewall has not seen.
#[inline(always)]
fn other(skb: Skb, ethertype: u16) -> i32 {
    if HOST_FIREWALL.load() != 0 && matches!(ethertype, 0x8100 | 0x88a8) && !skb.is_of_vlan() {
        return drop_packet(skb, &TraceContext::new(Direction::INGRESS, false), fault!(UNSUPPORTED_L2));
    }
    ACT_NEXT
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.src_identity = F::world();
    if nat::applies(packet) {
        if NATIVE_ROUTING.load() != 0 {
            dsr::accept(skb, packet);
        }
        packet.set_service(ServiceScope::OUTSIDE);
        if !nat::translate(skb, packet, CtScope::IN)? {
            balance(skb, packet)?;
        }
        dsr::name_frontend(skb, packet)?;
    }
    host_firewall::ingress(skb, packet, host_firewall::BY_ADDRESS)?;
    Ok(ACT_NEXT)
}

/// Gives a new flow a backend, if it is for a service.
#[inline(always)]
fn balance<F: Parse + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    // SAFETY: rows are replaced, not rewritten, and live until the program ends.
    let Some(service) = (unsafe { F::services().get(&packet.service) }) else { return Ok(()) };
    if service.flags & ServiceFlags::SOURCE_RANGES != 0
        && !ranges::contain::<F>(&SOURCE_RANGES, service.rev_nat, packet.saddr())
    {
        return Err(fault!(SOURCE_RANGE));
    }
    if service.count == 0 {
        // As with kube-proxy: the client's next try may reach a node that has a backend.
        let has_some_elsewhere = service.flags & ServiceFlags::BACKENDS_ELSEWHERE != 0;
        return Err(if has_some_elsewhere { fault!(NO_BACKEND) } else { fault!(NO_BACKEND).refused() });
    }
    let draw = match service.flags & ServiceFlags::MAGLEV {
        0 => select::random(),
        _ => select::hash::<F>(&packet.flow, service.affinity_secs().is_none()),
    };
    let id = select::backend::<F>(&mut packet.service, service, &packet.flow.saddr, draw);
    // SAFETY: as above.
    let Some(backend) = (unsafe { F::backends().get(id) }) else { return Err(fault!(NO_BACKEND)) };
    // A pod could send there through another node, with any identity.
    if packet.proto == UDP && backend.port == TUNNEL_PORT.load().to_be() {
        return Err(fault!(ENCAP_PROHIBITED));
    }
    (packet.target.daddr, packet.target.dport) = (backend.addr, backend.port);
    if service.flags & ServiceFlags::DIRECT_RETURN != 0 && dsr::is_possible(packet) {
        packet.nat_flags = CtFlags::DIRECT_RETURN;
    }
    nat::begin(skb, packet, id)
}
