//! The last step for a packet that has been allowed, whether by a walk or by the flow cache.

use crate::{
    drop_packet::drop_packet,
    encap,
    event::TraceContext,
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    flow_cache, host_routing,
    packet::Packet,
    skb::{ACT_OK, ACT_SHOT, Skb},
    subprogram::global,
    tunnel,
};
use ebpf_abi::{Direction, Exit, SourceFile};

const FILE: SourceFile = SourceFile::Exit;

/// In place of an action: the packet takes the exit that was noted.
const THEN_EXIT: i32 = 103;

/// Notes the result of a walk. The exit is taken when the stack of the walk is free again.
#[inline(always)]
pub fn note<F: Family>(packet: &mut Packet<F>, trace: &TraceContext, exit: u8) -> i32 {
    let decision = &mut packet.decision;
    (decision.exit, decision.src_identity, decision.dst_identity) = (exit, trace.src_identity, trace.dst_identity);
    THEN_EXIT
}

/// Takes the action of a walk that followed a miss in the cache, and returns the final one.
#[inline(always)]
pub fn after_walk<F: FamilyMaps>(skb: Skb, action: i32) -> i32 {
    global!(after_walk4, after_walk6, finish(skb, action))
}

#[inline(always)]
fn finish<F: FamilyMaps>(skb: Skb, action: i32) -> i32 {
    // SAFETY: this CPU's scratch space, with which the walk is done.
    let Some(packet) = F::packet().map(|packet| unsafe { &mut *packet }) else { return ACT_SHOT };
    flow_cache::store(skb, packet);
    let decision = &packet.decision;
    if action == THEN_EXIT { take::<F>(skb, decision.exit, decision.next_hop, decision.src_identity) } else { action }
}

/// For a pod's packet with any exit but a pod.
#[inline(always)]
pub fn take<F: Family>(skb: Skb, exit: u8, node: u32, identity: u32) -> i32 {
    if exit == Exit::TUNNEL {
        return tunnel::send::<F>(skb, node, identity).unwrap_or_else(|| {
            encap::send(skb, node, identity).unwrap_or_else(|fault| end::<F>(skb, identity, fault))
        });
    }
    skb.mark_identity(identity);
    if exit == Exit::UPLINK { host_routing::send::<F>(skb) } else { ACT_OK }
}

/// Drops a packet that could not be changed.
#[inline(always)]
pub fn fail<F: Family>(skb: Skb, identity: u32) -> i32 {
    end::<F>(skb, identity, fault!(WRITE_ERROR))
}

#[inline(always)]
fn end<F: Family>(skb: Skb, identity: u32, fault: Fault) -> i32 {
    let fault = Fault::into_result(Err(fault));
    global!(drop_at_exit4, drop_at_exit6, report(skb, identity, fault))
}

#[inline(always)]
fn report<F: Family>(skb: Skb, identity: u32, fault: u32) -> i32 {
    let mut trace = TraceContext::new(Direction::EGRESS, F::V6);
    trace.src_identity = identity;
    Fault::from_result(fault).map_or_else(|fault| drop_packet(skb, &trace, fault), |()| ACT_SHOT)
}
