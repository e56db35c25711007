//! What leaves through one of the node's own devices: replies of services get the frontend's address, and flows whose
//! replies would not find their way back get the device's.

use crate::{
    clock, ct,
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    hook::{hook, next},
    ipcache,
    maps::{NO_MASQUERADE, UPLINKS},
    nat,
    packet::Packet,
    parse::{self, Parse},
    ranges,
    rewrite::Rewrite,
    skb::{ACT_NEXT, Skb},
    source_port,
};
use ebpf_abi::{CtScope, Direction, SourceFile, is_world};

const FILE: SourceFile = SourceFile::NetdevOut;

hook!(netdev_out, Egress, Direction::EGRESS, next);

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.dst_identity = F::world();
    if nat::translate(skb, packet, CtScope::OUT)? {
        return Ok(ACT_NEXT);
    }
    // SAFETY: the row is replaced, not rewritten, and lives until the program ends.
    let Some(uplink) = (unsafe { UPLINKS.get(skb.ifindex()) }) else { return Ok(ACT_NEXT) };
    let needs_entry = if F::equal(packet.saddr(), F::of_uplink(uplink)) {
        // The host's own flows compete for the same ports.
        packet.is_echo_request() || (packet.has_ports() && u16::from_be(packet.sport) >= source_port::LOWEST)
    } else {
        nat::is_balanced_here(packet) || is_masqueraded(packet, trace)
    };
    if needs_entry {
        if F::is_none(&F::of_uplink(uplink)) {
            return Err(fault!(NAT_NO_MAPPING));
        }
        nat::begin_from(skb, packet, F::of_uplink(uplink))?;
    }
    Ok(ACT_NEXT)
}

/// Whether a pod of this node opened the flow, to an address that no meshed cluster has and that is not exempt.
#[inline(never)]
fn is_masqueraded<F: Parse>(packet: &mut Packet<F>, trace: &mut TraceContext) -> bool {
    // SAFETY: as above.
    let Some(pod) = (unsafe { F::endpoints().get(packet.saddr()) }).filter(|_| F::masquerades()) else { return false };
    (trace.src_identity, trace.endpoint) = (pod.identity, pod.id);
    packet.key = packet.flow.reversed(CtScope::IN);
    let is_reply = F::ct().get_ptr_mut(&packet.key).is_some_and(|entry| ct::live(entry, clock::now()));
    !is_reply
        && is_world(ipcache::resolve::<F>(&packet.daddr()).identity)
        && !ranges::contain::<F>(&NO_MASQUERADE, 0, packet.daddr())
}
