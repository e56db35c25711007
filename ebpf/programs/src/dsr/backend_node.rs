//! The backend's node. It stores the frontend's address for the replies.
//!
//! A client may use one port for two frontends, and both flows may get the same backend from different nodes. The second one
//! then gets another source port, which an entry with scope PORT remembers. Segments without the option are told apart by
//! their sequence numbers.

use super::{geneve_option, option};
use crate::{
    clock, ct,
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{CT_TCP, DIRECT_RETURN, GENEVE_OPTION},
    ipcache, nat,
    packet::{Icmp, Packet, TCP},
    rewrite::Rewrite,
    skb::Skb,
    source_port,
    subprogram::subprogram,
};
use aya_ebpf::bindings::BPF_ANY;
use ebpf_abi::{CtFlags, CtScope, NatEntry, SourceFile, is_world};

const FILE: SourceFile = SourceFile::Dsr;

/// The packet's flow has no direct return.
const OTHER: u32 = 0;
const FIRST: u32 = 1;
/// Its port is in [`Packet::target`].
const SECOND: u32 = 2;
/// The packet names its frontend, which is in [`Packet::service`].
const NAMED: u32 = 3;
/// There is no room for the flow.
const REFUSED: u32 = 4;

/// What matters of an entry for replies. It is one number, because the verifier refuses an `Option` that has no value.
#[derive(Clone, Copy)]
struct Replies(u32);

impl Replies {
    const NONE: Self = Self(0);
    const EXISTS: u32 = 1 << 16;
    /// They get the source [`Packet::service`].
    const OF_FRONTEND: u32 = 1 << 17;
    const CLOSING: u32 = 1 << 18;
    /// They go to the source port of [`Packet::flow`].
    const TO_CLIENT: u32 = 1 << 19;
    /// In place of [`Self::EXISTS`]: the client has reached this node itself, so its packets have another tuple.
    const BALANCED_HERE: u32 = 1 << 20;

    #[inline(always)]
    fn is(self, flag: u32) -> bool {
        self.0 & flag != 0
    }

    /// How far a segment is from what the backend has acknowledged.
    #[inline(always)]
    fn distance<F: Family>(self, packet: &Packet<F>) -> u16 {
        let ahead = u16::from_be(packet.sequence).wrapping_sub(u16::from_be(self.0 as u16));
        ahead.min(ahead.wrapping_neg())
    }
}

/// Prepares the translation of replies, if a packet names its frontend. Returns whether its flow has direct return.
#[inline(always)]
pub fn arrive<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<bool, Fault> {
    if DIRECT_RETURN.load() == 0 {
        return Ok(false);
    }
    let mut flow = subprogram!(arrive_directly4, arrive_directly6, recognise(skb, packet));
    if flow == NAMED {
        flow = subprogram!(store_frontend4, store_frontend6, store(skb, packet));
    }
    match flow {
        REFUSED => Err(fault!(NAT_NO_MAPPING)),
        SECOND => nat::apply(skb, packet).map(|()| true),
        flow => Ok(flow == FIRST),
    }
}

#[inline(always)]
fn recognise<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    if !(packet.has_ports() || packet.icmp == Icmp::Error) || F::endpoints().get_ptr(packet.daddr()).is_none() {
        return OTHER;
    }
    packet.begin_rewrite();
    if packet.has_ports()
        && let Some(frontend) =
            if GENEVE_OPTION.load() == 0 { option::read(skb, packet) } else { geneve_option::read::<F>(skb) }
    {
        (packet.service.addr, packet.service.port) = frontend;
        // A pod must not choose the address with which another one answers.
        if is_of_world(packet) {
            return NAMED;
        }
    }
    let first = replies(packet);
    let second = if packet.icmp == Icmp::Error { Replies::NONE } else { second(packet) };
    match (first.is(Replies::EXISTS), second.is(Replies::EXISTS)) {
        (false, false) => OTHER,
        (false, true) => SECOND,
        (true, true) if packet.proto == TCP && second.distance(packet) < first.distance(packet) => SECOND,
        (true, _) => FIRST,
    }
}

#[inline(never)]
fn is_of_world<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    is_world(ipcache::resolve::<F>(&packet.flow.saddr).identity)
}

/// Creates the entry that gives replies the source [`Packet::service`].
#[inline(always)]
fn store<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    let flow = choose_port(packet);
    if flow == REFUSED {
        return REFUSED;
    }
    (packet.flow.daddr, packet.flow.dport, packet.flow.scope) = (packet.service.addr, packet.service.port, CtScope::IN);
    let mut flags = CtFlags::ONE_WAY;
    let lifetime = clock::now() + ct::advance(skb, &mut flags, packet, false, false);
    packet.nat = NatEntry { to: packet.flow.reversed(0), lifetime, backend_id: 0, flags, reply: 1, pad: 0 };
    let is_stored = nat::set_reply(packet);
    (packet.flow.daddr, packet.flow.dport) = (packet.target.daddr, packet.target.dport);
    if is_stored { skb.forget(flow) } else { REFUSED }
}

/// Leaves the flow's source port in [`Packet::target`].
#[inline(always)]
fn choose_port<F: FamilyMaps>(packet: &mut Packet<F>) -> u32 {
    let is_taken = |by: Replies| {
        by.is(Replies::EXISTS | Replies::BALANCED_HERE) && !by.is(Replies::OF_FRONTEND | Replies::CLOSING)
    };
    let (first, second) = (replies(packet), second(packet));
    if second.is(Replies::OF_FRONTEND) {
        return SECOND;
    }
    if !is_taken(first) {
        packet.target.sport = packet.sport;
        return FIRST;
    }
    packet.target.sport = source_port::random();
    // If that port is taken too, the client's next try draws another.
    if (packet.proto == TCP && is_taken(second)) || replies(packet).is(Replies::EXISTS | Replies::BALANCED_HERE) {
        return REFUSED;
    }
    (packet.nat.to, packet.nat.lifetime) = (packet.target, clock::now() + CT_TCP.load());
    (packet.nat.backend_id, packet.nat.flags, packet.nat.reply, packet.nat.pad) = (0, 0, 0, 0);
    packet.key = packet.flow;
    packet.key.scope = CtScope::PORT;
    if F::nat().insert(&packet.key, &packet.nat, BPF_ANY) { SECOND } else { REFUSED }
}

/// The entry for replies to [`Packet::target`].
#[inline(never)]
fn replies<F: FamilyMaps>(packet: &mut Packet<F>) -> Replies {
    packet.key = packet.target.reversed(CtScope::OUT);
    let Some(entry) = F::nat().get(&packet.key) else { return Replies::NONE };
    if entry.reply == 0 || entry.lifetime <= clock::now() {
        return Replies::NONE;
    }
    let flag = |holds: bool, flag: u32| if holds { flag } else { 0 };
    let is_of_frontend = entry.to.sport == packet.service.port && F::equal(entry.to.saddr, packet.service.addr);
    Replies(
        if entry.backend_id == 0 { Replies::EXISTS } else { Replies::BALANCED_HERE }
            | flag(is_of_frontend, Replies::OF_FRONTEND)
            | flag(entry.flags & CtFlags::CLOSED != 0, Replies::CLOSING)
            | flag(entry.to.dport == packet.flow.sport, Replies::TO_CLIENT)
            | u32::from(entry.acknowledged()),
    )
}

/// Likewise that of a second flow with the packet's tuple. Its port is left in [`Packet::target`].
#[inline(always)]
fn second<F: FamilyMaps>(packet: &mut Packet<F>) -> Replies {
    packet.key = packet.flow;
    packet.key.scope = CtScope::PORT;
    let Some(assigned) = F::nat().get(&packet.key) else { return Replies::NONE };
    (packet.target.sport, assigned.lifetime) = (assigned.to.sport, clock::now() + CT_TCP.load());
    let replies = replies(packet);
    if replies.is(Replies::TO_CLIENT) { replies } else { Replies::NONE }
}
