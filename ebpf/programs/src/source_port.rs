//! Gives a pod's flow another source port if its tuple is taken.
//!
//! A kernel may use one source port for two services, or for a service and its backend. After translation both flows would
//! have the same tuple. The second one gets another port, which an entry with scope PORT remembers.

use crate::{
    clock,
    ct::{self, Seed},
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    packet::{Packet, TCP},
    rewrite::{self, Rewrite},
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::helpers::generated::bpf_get_prandom_u32;
use ebpf_abi::{CtKey, CtScope, FlowState, SourceFile};

const FILE: SourceFile = SourceFile::SourcePort;

/// Translated ports are from here on, above the usual range of node ports.
pub const LOWEST: u16 = 0x8000;
const TRIES: u32 = 8;

#[derive(Clone, Copy, PartialEq)]
#[repr(u32)]
enum Outcome {
    /// No port is free.
    Failed,
    /// The flow needs an entry under the tuple that the packet has now.
    New,
    /// The flow has its entry under another port, which the packet has now.
    Established,
}

/// A port for a translation, in network order.
#[inline(always)]
pub fn random() -> u16 {
    // SAFETY: no arguments.
    (unsafe { bpf_get_prandom_u32() } as u16 | LOWEST).to_be()
}

/// Likewise one of the last 4,096. Linux gives sockets ports up to 60999.
#[inline(always)]
pub fn above_ephemeral() -> u16 {
    random() | 0xf000u16.to_be()
}

/// For a packet whose tuple has no entry of its own flow in `scope`. Returns the [`FlowState`] under its final port.
#[inline(always)]
pub fn assign<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, scope: u8) -> Result<u8, Fault> {
    match subprogram!(assign_port4, assign_port6, decide(skb, packet, scope)) {
        outcome if outcome == Outcome::New as u32 => Ok(FlowState::NEW),
        outcome if outcome == Outcome::Established as u32 => Ok(FlowState::ESTABLISHED),
        _ => Err(fault!(NAT_NO_MAPPING)),
    }
}

#[inline(always)]
fn decide<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>, scope: u8) -> Outcome {
    if !packet.has_ports() {
        return Outcome::New;
    }
    packet.begin_rewrite();
    let mut outcome = Outcome::New;
    if let Some(established) = resume(skb, packet, scope) {
        outcome = established;
    } else if (packet.proto == TCP && !packet.is_syn())
        || !(is_taken(packet, scope) || is_taken_by_backend(packet, scope))
    {
        // An open connection cannot change its port. It takes over the entry, as when its service was created anew.
        return Outcome::New;
    } else if !allocate(skb, packet, scope) {
        return Outcome::Failed;
    }
    packet.client_port = packet.sport;
    if rewrite::to_target(skb, packet) { outcome } else { Outcome::Failed }
}

/// Gives [`Packet::target`] the port that its flow was assigned, if any.
#[inline(always)]
pub fn recall<F: FamilyMaps>(packet: &mut Packet<F>) -> Option<*mut ebpf_abi::CtEntry> {
    packet.key = CtKey { scope: CtScope::PORT, rev_nat: packet.rev_nat, ..packet.target };
    let entry = F::ct().get_ptr_mut(&packet.key).filter(|entry| ct::live(*entry, clock::now()))?;
    // SAFETY: a map value, see `maps`.
    packet.target.sport = unsafe { (*entry).other_port };
    Some(entry)
}

#[inline(always)]
fn resume<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, scope: u8) -> Option<Outcome> {
    let assigned = recall(packet)?;
    packet.target.scope = scope;
    let now = clock::now();
    let is_own = |entry: &_| ct::live(*entry, now) && ct::belongs_to(*entry, packet.rev_nat, packet.sport);
    let Some(entry) = F::ct().get_ptr_mut(&packet.target).filter(is_own).filter(|entry| !ct::reopens(*entry, packet))
    else {
        F::ct().remove(&packet.key);
        packet.target.sport = packet.sport;
        return None;
    };
    ct::touch(skb, entry, packet, false, false, now);
    // SAFETY: map values, see `maps`.
    unsafe { (*assigned).lifetime = (*entry).lifetime };
    Some(Outcome::Established)
}

/// Whether another flow has the tuple of [`Packet::target`]. A closed one counts, because its server may be in TIME_WAIT.
#[inline(always)]
fn is_taken<F: FamilyMaps>(packet: &mut Packet<F>, scope: u8) -> bool {
    packet.target.scope = scope;
    let Some(entry) = F::ct().get_ptr_mut(&packet.target) else { return false };
    ct::live(entry, clock::now()) && !(packet.target.sport == packet.sport && ct::belongs_to(entry, packet.rev_nat, 0))
}

/// Whether the backend has opened a flow with the tuple of [`Packet::target`].
#[inline(always)]
fn is_taken_by_backend<F: FamilyMaps>(packet: &mut Packet<F>, scope: u8) -> bool {
    if scope != CtScope::OUT || !ct::is_datagram_to_service(packet) {
        return false;
    }
    packet.key = packet.target.reversed(CtScope::IN);
    F::ct().get_ptr_mut(&packet.key).is_some_and(|entry| ct::live(entry, clock::now()))
}

#[inline(always)]
fn allocate<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, scope: u8) -> bool {
    let found = (0..TRIES).any(|_| {
        packet.target.sport = random();
        // The flow's own port is taken too, if only by its backend.
        packet.target.sport != packet.sport && !is_taken(packet, scope)
    });
    let seed = Seed { other_port: packet.target.sport, rev_nat: packet.rev_nat, ..Seed::new(CtScope::PORT) };
    found && ct::create(skb, packet, clock::now(), seed).is_ok()
}
