//! Handles packets from other nodes (ingress of causeway_vxlan). The VNI is the sender's identity.

use crate::{
    clock, deliver,
    drop_packet::drop_packet,
    encap,
    event::{self, TraceContext},
    family::Family,
    fault::{Fault, fault},
    globals::SERVES_OUTSIDE,
    hook::hook,
    ipcache, metrics, nat,
    parse::Parse,
    rewrite::Rewrite,
    skb::{ACT_OK, Skb},
};
use ebpf_abi::{CtFlags, CtScope, Direction, FORWARDED, Mark, SourceFile, TracePoint, reserved};

const FILE: SourceFile = SourceFile::OverlayIn;

hook!(overlay_in, Ingress, Direction::INGRESS, other);

#[inline(always)]
fn other(skb: Skb, _ethertype: u16) -> i32 {
    drop_packet(skb, &TraceContext::new(Direction::INGRESS, false), fault!(UNSUPPORTED_L3))
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let packet = F::parse(skb, ATTACHED)?;
    let identity = encap::received(skb, packet)?;
    trace.src_identity = identity;
    event::entered(skb, trace, TracePoint::FROM_OVERLAY);
    // SAFETY: the row is replaced, not rewritten, and lives until the program ends.
    if let Some(endpoint) = unsafe { F::endpoints().get(packet.daddr()) } {
        // The frame has a MAC address of the sender's node, and with Linux 5.10 the pod would drop it.
        skb.set_to_host();
        return deliver::local(skb, trace, packet, endpoint, identity, CtFlags::FROM_TUNNEL, clock::now());
    }
    // Not a pod: the address belongs to the node, or to nobody.
    trace.dst_identity = ipcache::resolve::<F>(&packet.daddr()).identity;
    if trace.dst_identity != reserved::HOST && !F::equal(packet.daddr(), F::router()) {
        return Err(fault!(NO_LOCAL_CONTAINER));
    }
    if SERVES_OUTSIDE.load() != 0 {
        // A backend's reply to a client outside.
        nat::translate(skb, packet, CtScope::IN)?;
    }
    metrics::count(FORWARDED, Direction::INGRESS, packet.len);
    event::handed_on(skb, trace, TracePoint::TO_HOST, true);
    skb.set_to_host();
    skb.set_mark(Mark::identity(identity).0);
    Ok(ACT_OK)
}
