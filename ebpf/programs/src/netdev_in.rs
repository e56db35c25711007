//! What arrives at one of the node's own devices: packets to services, and replies to flows whose source was translated.
//! Everything else is the host's business, and passes.

use crate::{
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    globals::TUNNEL_PORT,
    hook::{hook, next},
    maps::SOURCE_RANGES,
    nat,
    packet::UDP,
    parse::{self, Parse},
    ranges,
    rewrite::Rewrite,
    select,
    skb::{ACT_NEXT, Skb},
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{CtScope, Direction, ServiceFlags, ServiceKey, ServiceScope, SourceFile};

const FILE: SourceFile = SourceFile::NetdevIn;

hook!(netdev_in, Ingress, Direction::INGRESS, next, answer by bpf_redirect);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.src_identity = F::world();
    if nat::translate(skb, packet, CtScope::IN)? {
        return Ok(ACT_NEXT);
    }
    let (addr, port, proto) = (packet.daddr(), packet.dport, packet.proto);
    packet.service = ServiceKey { addr, port, slot: 0, proto, scope: ServiceScope::OUTSIDE, pad: 0 };
    // SAFETY: rows are replaced, not rewritten, and live until the program ends.
    let Some(service) = (unsafe { F::services().get(&packet.service) }) else { return Ok(ACT_NEXT) };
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
    let id = select::backend::<F>(&mut packet.service, service, &packet.flow.saddr, select::random());
    // SAFETY: as above.
    let Some(backend) = (unsafe { F::backends().get(id) }) else { return Err(fault!(NO_BACKEND)) };
    // A pod could send there through another node, with any identity.
    if packet.proto == UDP && backend.port == TUNNEL_PORT.load().to_be() {
        return Err(fault!(ENCAP_PROHIBITED));
    }
    (packet.target.daddr, packet.target.dport) = (backend.addr, backend.port);
    nat::begin(skb, packet, id)?;
    Ok(ACT_NEXT)
}
