//! Connection tracking: finds the flow of an endpoint that a packet belongs to.
//!
//! An entry belongs to one end of a flow: scope OUT where the local end opened it, IN where it
//! answered. Either key may be looked up first: at one end only one of the two can exist, because
//! an entry is made only when both lookups missed.

use crate::{
    clock,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    generations,
    globals::{CT_ANY, CT_CLOSE, CT_REPORT, CT_SERVICE_ANY, CT_SERVICE_TCP, CT_SYN, CT_TCP},
    ipcache,
    maps::{CONFIG, CT_SCRATCH},
    packet::{FIN, Icmp, Packet, RST, SYN, TCP, UDP},
    proxy,
    skb::{Buffer, Skb},
    subprogram::{expose, subprogram},
};
use aya_ebpf::bindings::BPF_ANY;
use ebpf_abi::{ConfigCell, CtEntry, CtFlags, CtScope, FlowState, SourceFile, Tracked};

const FILE: SourceFile = SourceFile::Ct;
/// Lower identities are reserved.
const FIRST_OF_PODS: u32 = 256;

/// What the verdict on an allowed packet depends on.
#[derive(Clone, Copy)]
pub struct Verdict {
    pub revision: u32,
    pub set: u32,
    pub remote: u32,
}

impl Verdict {
    /// The revision is read before any entry, so that a change during the lookup makes the cached verdict stale.
    #[inline(always)]
    pub fn new(set: u32, remote: u32) -> Self {
        let revision = CONFIG.get(ConfigCell::PolicyRevision as u32).map_or(0, |cell| *cell as u32);
        Self { revision, set, remote }
    }
}

/// What the lookup found.
pub struct Flow {
    /// A [`FlowState`].
    pub state: u8,
    /// This packet is reported to monitors at medium aggregation.
    pub report: bool,
    /// The cached verdict on an earlier packet of the opening side is still valid. Always false for a reply that leaves a pod.
    pub decided: bool,
}

impl Flow {
    #[inline(always)]
    pub fn is_new(&self) -> bool {
        self.state == FlowState::NEW
    }

    /// Policy applies to every packet of the opening side, and to nothing else.
    #[inline(always)]
    pub fn is_forward(&self) -> bool {
        self.state == FlowState::NEW || self.state == FlowState::ESTABLISHED
    }
}

/// Where a packet is at an endpoint.
#[derive(Clone, Copy, PartialEq)]
pub enum Hop {
    Ingress,
    Egress,
    /// It leaves a pod, and [`Packet::rev_nat`] says whether it was sent to a service.
    EgressAfterServices,
}

/// Looks the packet up at the endpoint it reaches or leaves. A reply gets the translation of its flow, in
/// [`Packet::rev_nat`] and [`Packet::client_port`].
#[inline(always)]
pub fn lookup<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, hop: Hop, verdict: &Verdict, now: u32) -> Flow {
    expose(packet);
    let flow = find(skb, packet, hop, verdict, now);
    expose(packet);
    Flow {
        state: skb.forget(u32::from(flow.state)) as u8,
        report: skb.forget(u32::from(flow.report)) & 1 != 0,
        decided: skb.forget(u32::from(flow.decided)) & 1 != 0,
    }
}

#[inline(always)]
fn find<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, hop: Hop, verdict: &Verdict, now: u32) -> Flow {
    let ingress = hop == Hop::Ingress;
    let is_request = |packet: &Packet<F>| hop == Hop::EgressAfterServices && is_datagram_to_service(packet);
    let (forward, reverse) = if ingress { (CtScope::IN, CtScope::OUT) } else { (CtScope::OUT, CtScope::IN) };
    if packet.icmp == Icmp::Error {
        let relation = related(packet, ingress, !ingress || !ebpf_abi::forwards(verdict.remote), verdict, now);
        if relation != Relation::None {
            return Flow { state: FlowState::RELATED, report: true, decided: ingress && relation == Relation::Decided };
        }
    }
    // Servers usually have the lower port. The right guess saves a reply one lookup.
    let mut replied = None;
    if u16::from_be(packet.sport) < u16::from_be(packet.dport) && !packet.is_syn() && !is_request(packet) {
        replied = F::ct().get_ptr_mut(packet.reverse_key(reverse)).filter(|entry| live(*entry, now));
    }
    expose(packet);
    if replied.is_none()
        && let Some(entry) = F::ct().get_ptr_mut(packet.key(forward))
    {
        if live(entry, now) && !reopens(entry, packet) && (ingress || belongs_to(entry, packet.rev_nat, 0)) {
            packet.decision.tracked |= if ingress { Tracked::IN } else { Tracked::OUT };
            let report = touch(skb, entry, packet, false, false, now);
            // The ICMP type is not part of the tuple, but policy compares it: every such packet needs its own verdict.
            let decided = packet.proto != F::ICMP && has_verdict(entry, verdict);
            return Flow { state: FlowState::ESTABLISHED, report, decided };
        }
    }
    if !is_request(packet)
        && let Some(entry) = replied.or_else(|| F::ct().get_ptr_mut(packet.reverse_key(reverse)))
    {
        if live(entry, now) {
            if reopens(entry, packet) || (ingress && has_lost_its_peer(skb, entry, packet, verdict)) {
                // Otherwise, replies of the new flow would match the entry of the old one.
                F::ct().remove(packet.reverse_key(reverse));
            } else {
                packet.decision.tracked |= if ingress { Tracked::REPLY_OF_OUT } else { Tracked::REPLY_OF_IN };
                note_reply(packet, entry);
                packet.decision.is_steady &= packet.reply_flags & CtFlags::PROXY == 0;
                // Envoy's own connection may have the same tuple, and its end is not that of the pod's.
                let is_other =
                    packet.proto == TCP && packet.reply_flags & CtFlags::PROXY != 0 && !proxy::is_sender(skb);
                let report = !is_other && touch(skb, entry, packet, true, false, now);
                return Flow { state: FlowState::REPLY, report, decided: ingress && has_verdict(entry, verdict) };
            }
        }
    }
    Flow { state: FlowState::NEW, report: true, decided: false }
}

/// Whether the pod that a flow was opened to has gone, so that its address may have another owner. TCP is left to its sequence
/// numbers, and so survives a change of the pod's labels.
#[inline(always)]
fn has_lost_its_peer<F: FamilyMaps>(skb: Skb, entry: *mut CtEntry, packet: &mut Packet<F>, verdict: &Verdict) -> bool {
    // SAFETY: as in `live`.
    let (peer, flags) = unsafe { ((*entry).verdict_remote, (*entry).flags) };
    if peer == verdict.remote || packet.proto == TCP || flags & CtFlags::LOOPBACK != 0 {
        return false;
    }
    subprogram!(has_other_owner4, has_other_owner6, has_other_owner(skb, packet, peer)) != 0
}

/// The identity in a tunnel's header is not enough: a node that has lost its store must keep its flows.
#[inline(always)]
fn has_other_owner<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, peer: u32) -> bool {
    // The compiler would not pass a context that is not used, and the verifier demands it.
    let peer = skb.forget(peer);
    let is_of_pod = peer >= FIRST_OF_PODS && !ebpf_abi::is_local(peer);
    is_of_pod && ipcache::resolve::<F>(&packet.saddr()).identity != peer
}

#[inline(always)]
fn has_verdict(entry: *mut CtEntry, verdict: &Verdict) -> bool {
    // SAFETY: as in `live`.
    let entry = unsafe { &*entry };
    entry.verdict_revision == verdict.revision
        && entry.verdict_set == verdict.set
        && entry.verdict_remote == verdict.remote
}

/// Such a packet is no reply, even if its backend has opened a flow with the same tuple: by an answer that came too late, for
/// example. As a reply it would keep that flow alive, and no answer would get the service's address.
#[inline(always)]
pub fn is_datagram_to_service<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    packet.rev_nat != 0 && packet.proto == UDP
}

/// What an endpoint has of the flow that an ICMP error is about.
#[derive(Clone, Copy, PartialEq)]
#[repr(u32)]
enum Relation {
    None,
    Known,
    /// The flow is its own, and no proxy has taken the tuple since.
    Decided,
}

/// `by_pod`: no router reports it. The remote identity of `verdict` is the reporter's, and not that of the flow's other end.
#[inline(never)]
fn related<F: FamilyMaps>(
    packet: &mut Packet<F>,
    ingress: bool,
    by_pod: bool,
    verdict: &Verdict,
    now: u32,
) -> Relation {
    // A pod may report only on packets sent to it. With other flows it could bypass policy.
    if by_pod && !F::equal(packet.flow.saddr, packet.saddr()) {
        return Relation::None;
    }
    let (forward, reverse) = if ingress { (CtScope::IN, CtScope::OUT) } else { (CtScope::OUT, CtScope::IN) };
    let verdict = Verdict { remote: ipcache::resolve::<F>(&packet.flow.saddr).identity, ..*verdict };
    packet.key = packet.flow.reversed(reverse);
    if let Some(entry) = F::ct().get_ptr_mut(&packet.key).filter(|entry| live(*entry, now)) {
        note_reply(packet, entry);
        return if has_verdict(entry, &verdict) { Relation::Decided } else { Relation::Known };
    }
    (packet.flow.scope, packet.rev_nat, packet.client_port) = (forward, 0, 0);
    // An accepted flow loses its entry when a proxy takes the tuple.
    let is_accepted = F::ct().get_ptr_mut(&packet.flow).is_some_and(|entry| live(entry, now));
    if is_accepted { Relation::Decided } else { Relation::None }
}

/// Whether a packet that has come through the host's stack is a local pod's answer to a flow that it has accepted.
#[inline(always)]
pub fn is_reply_of_pod<F: FamilyMaps>(packet: &mut Packet<F>) -> bool {
    packet.begin_rewrite();
    packet.key = packet.flow.reversed(CtScope::IN);
    F::ct().get_ptr_mut(&packet.key).is_some_and(|entry| live(entry, clock::now()))
}

/// Copies what a reply needs of its flow's entry.
#[inline(always)]
pub fn note_reply<F: FamilyMaps>(packet: &mut Packet<F>, entry: *mut CtEntry) {
    // SAFETY: as in `live`.
    let entry = unsafe { &*entry };
    (packet.reply_flags, packet.rev_nat, packet.client_port) = (entry.flags, entry.rev_nat, entry.other_port);
}

/// Whether an entry is that of a flow with this translation. Different flows can have the same tuple after theirs.
#[inline(always)]
pub fn belongs_to(entry: *mut CtEntry, rev_nat: u16, client_port: u16) -> bool {
    // SAFETY: as in `live`.
    unsafe { (*entry).rev_nat == rev_nat && (*entry).other_port == client_port }
}

/// The values of a new entry.
#[derive(Clone, Copy)]
pub struct Seed {
    pub scope: u8,
    pub flags: u16,
    pub rev_nat: u16,
    pub other_port: u16,
    pub backend_id: u32,
    pub src_identity: u32,
    /// The verdict to cache.
    pub verdict: Verdict,
}

impl Seed {
    /// An entry without translation and verdict.
    #[inline(always)]
    pub const fn new(scope: u8) -> Self {
        let verdict = Verdict { revision: 0, set: 0, remote: 0 };
        Self { scope, flags: 0, rev_nat: 0, other_port: 0, backend_id: 0, src_identity: 0, verdict }
    }
}

/// Whether a packet must wait because its connection's entry may be about to be copied. Without that entry it would go
/// to another backend or arrive with another address, and cause a reset. A dropped segment is sent again.
#[inline(always)]
pub fn awaits_copy<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    packet.proto == TCP && !packet.is_syn() && CONFIG.get(ConfigCell::CopyingFlows as u32) == Some(&1)
}

/// Creates the entry of a new flow.
#[inline(always)]
pub fn create<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, now: u32, seed: Seed) -> Result<(), Fault> {
    insert(skb, packet, now, seed, BPF_ANY)
}

/// As [`create`], with the flags of the map's update.
#[inline(always)]
pub fn insert<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, now: u32, seed: Seed, mode: u32) -> Result<(), Fault> {
    if awaits_copy(packet) {
        return Err(fault!(CT_INSERTION_FAILED));
    }
    let Some(scratch) = CT_SCRATCH.get_ptr_mut(0) else { return Err(fault!(CT_INSERTION_FAILED)) };
    let mut flags = seed.flags;
    let life = skb.forget(advance(skb, &mut flags, packet, false, seed.scope == CtScope::SERVICE));
    // SAFETY: this CPU's scratch; no other program runs on it before the insertion copied it.
    let entry = unsafe { &mut *scratch };
    entry.packets = 1;
    entry.bytes = u64::from(packet.len);
    entry.lifetime = now + life;
    entry.flags = flags;
    entry.rev_nat = seed.rev_nat;
    entry.other_port = seed.other_port;
    entry.backend_id = seed.backend_id;
    entry.src_identity = seed.src_identity;
    entry.reported_forward = now;
    entry.reported_reply = 0;
    #[cfg(feature = "next-layout")]
    {
        entry.created = now;
    }
    entry.tcp_forward = packet.tcp_flags;
    entry.tcp_reply = 0;
    entry.verdict_revision = seed.verdict.revision;
    entry.verdict_set = seed.verdict.set;
    entry.verdict_remote = seed.verdict.remote;
    packet.key(seed.scope);
    if seed.scope == CtScope::PORT {
        packet.key.rev_nat = seed.rev_nat;
    }
    let is_inserted = F::ct().insert(&packet.key, entry, mode);
    generations::note_changed(packet);
    if is_inserted { Ok(()) } else { Err(fault!(CT_INSERTION_FAILED)) }
}

/// Remembers that this packet of an established flow was allowed. Policy changed, or a relabelled
/// endpoint: rare enough for a lookup of its own.
#[inline(always)]
pub fn remember<F: FamilyMaps>(packet: &mut Packet<F>, scope: u8, verdict: &Verdict) {
    if let Some(entry) = F::ct().get(packet.key(scope)) {
        (entry.verdict_revision, entry.verdict_set, entry.verdict_remote) =
            (verdict.revision, verdict.set, verdict.remote);
    }
}

/// Whether an entry has not expired. The map may evict expired entries much later.
#[inline(always)]
pub fn live(entry: *mut CtEntry, now: u32) -> bool {
    // SAFETY: a map value, see `maps`.
    unsafe { (*entry).lifetime > now }
}

/// A SYN on a closing connection is a new connection.
#[inline(always)]
pub fn reopens<F: FamilyMaps>(entry: *mut CtEntry, packet: &Packet<F>) -> bool {
    // SAFETY: as in `live`.
    packet.is_syn() && unsafe { (*entry).flags } & CtFlags::CLOSED != 0
}

/// Counts a packet of the flow with [`Packet::key`]. Returns whether to report it to monitors. The entry of a service sees the
/// opening side only.
#[inline(always)]
pub fn touch<F: FamilyMaps>(
    skb: Skb,
    entry: *mut CtEntry,
    packet: &mut Packet<F>,
    reply: bool,
    of_service: bool,
    now: u32,
) -> bool {
    expose(packet);
    // SAFETY: as in `live`. Races with another CPU lose a count or a tick, nothing else.
    let entry = unsafe { &mut *entry };
    entry.packets += 1;
    entry.bytes += u64::from(packet.len);
    if !of_service {
        if packet.tcp_flags & RST == 0 {
            entry.set_acknowledged(reply, packet.acknowledged);
        } else if !packet.is_in_window(entry.acknowledged(!reply)) {
            // The receiver will ignore it, and the connection goes on.
            return true;
        }
    }
    let was_closed = entry.flags & CtFlags::CLOSED == CtFlags::CLOSED;
    let mut flags = entry.flags;
    let life = skb.forget(now + advance(skb, &mut flags, packet, reply, of_service));
    // Equal values are not written again, because CPUs can share a cache line only while it is clean.
    if flags != entry.flags {
        entry.flags = flags;
    }
    if !was_closed && life != entry.lifetime {
        entry.lifetime = life;
    }
    if flags & CtFlags::CLOSED != 0 {
        // Other CPUs and the other direction may have cached the flow.
        generations::note_changed(packet);
    }
    expose(packet);
    let (seen, reported) =
        if reply { (entry.tcp_reply, entry.reported_reply) } else { (entry.tcp_forward, entry.reported_forward) };
    let fresh = packet.tcp_flags & !seen != 0;
    if fresh || now >= reported + CT_REPORT.load() {
        // Short connections have hardly any other packets, and so never pay for an entry in the cache.
        packet.decision.is_steady = false;
        if reply {
            entry.tcp_reply = seen | packet.tcp_flags;
            entry.reported_reply = now;
        } else {
            entry.tcp_forward = seen | packet.tcp_flags;
            entry.reported_forward = now;
        }
        return true;
    }
    false
}

/// Updates the TCP state and returns the new timeout of the flow.
#[inline(always)]
pub fn advance<F: FamilyMaps>(
    skb: impl Buffer,
    flags: &mut u16,
    packet: &Packet<F>,
    reply: bool,
    of_service: bool,
) -> u32 {
    if packet.proto != TCP {
        return if of_service { CT_SERVICE_ANY.load() } else { CT_ANY.load() };
    }
    if packet.tcp_flags & SYN == 0 {
        *flags |= CtFlags::SEEN_NON_SYN;
    }
    if packet.tcp_flags & RST != 0 {
        *flags |= CtFlags::CLOSED;
    } else if packet.tcp_flags & FIN != 0 {
        *flags |= if reply { CtFlags::REPLY_CLOSING } else { CtFlags::FORWARD_CLOSING };
    }
    *flags = skb.forget(u32::from(*flags)) as u16;
    if *flags & CtFlags::CLOSED == CtFlags::CLOSED {
        CT_CLOSE.load()
    } else if *flags & CtFlags::SEEN_NON_SYN != 0 {
        if of_service { CT_SERVICE_TCP.load() } else { CT_TCP.load() }
    } else {
        CT_SYN.load()
    }
}
