//! Translates what pods send to services, and the replies and ICMP errors of those flows.

use crate::{
    clock,
    ct::{self, Seed},
    event,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{CT_CLOSE, REJECT},
    maps::SOURCE_RANGES,
    packet::{Fragment, Icmp, Packet},
    ranges,
    rewrite::{self, Rewrite, Side},
    select,
    skb::Skb,
    source_port,
    subprogram::subprogram,
};
use aya_ebpf::bindings::{BPF_ANY, BPF_NOEXIST};
use ebpf_abi::{
    BackendState, CtEntry, CtFlags, CtScope, ServiceEntry, ServiceFlags, ServiceKey, ServiceScope, SourceFile, Tracked,
};

const FILE: SourceFile = SourceFile::Lb;

/// Replaces a frontend by a backend, and sets [`Packet::rev_nat`]. Returns whether the backend is the client itself.
#[inline(always)]
pub fn translate<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>, now: u32) -> Result<bool, Fault> {
    if packet.icmp == Icmp::Error {
        if subprogram!(translate_error4, translate_error6, translate_error(skb, packet)) == 0 {
            return Err(fault!(WRITE_ERROR));
        }
        if packet.rev_nat != 0 {
            return Ok(F::equal(packet.saddr(), F::loopback()));
        }
    }
    if !find(packet) {
        return Ok(false);
    }
    if !remembered(skb, packet, now) {
        Fault::from_result(subprogram!(choose_backend4, choose_backend6, choose_or_fail(skb, packet)))?;
    }
    let (addr, port) = (packet.target.daddr, packet.target.dport);
    rewrite::side(skb, packet, Side::Destination, &addr, port)?;
    let hairpin = F::equal(packet.daddr(), packet.saddr());
    if hairpin {
        let port = packet.sport;
        rewrite::side(skb, packet, Side::Source, &F::loopback(), port)?;
    }
    Ok(hairpin)
}

/// Whether a packet is for a frontend. That is left in [`Packet::service`] and [`Packet::rev_nat`].
#[inline(always)]
fn find<F: FamilyMaps>(packet: &mut Packet<F>) -> bool {
    if F::in_pod_cidr(&packet.daddr()) == Some(true) {
        return false;
    }
    packet.set_service(ServiceScope::CLUSTER);
    frontend(packet).map(|service| packet.rev_nat = service.rev_nat).is_some()
}

/// A copy of the row of [`Packet::service`].
#[inline(always)]
pub fn frontend<F: FamilyMaps>(packet: &Packet<F>) -> Option<ServiceEntry> {
    // SAFETY: the value is copied at once.
    unsafe { F::services().get(&packet.service) }.copied()
}

/// Makes a backend the destination of [`Packet::target`], and returns its state.
#[inline(always)]
pub fn to_backend<F: FamilyMaps>(packet: &mut Packet<F>, id: u32) -> Option<u8> {
    // SAFETY: the value is copied at once.
    let backend = unsafe { F::backends().get(id) }?;
    (packet.target.daddr, packet.target.dport) = (backend.addr, backend.port);
    Some(backend.state)
}

/// Ends a new flow to a cluster IP that no frontend has claimed, unless it is a ping.
#[inline(always)]
pub fn check_unclaimed<F: FamilyMaps>(packet: &mut Packet<F>) -> Result<(), Fault> {
    if packet.rev_nat != 0 {
        return Ok(());
    }
    packet.service =
        ServiceKey { addr: packet.daddr(), port: 0, slot: 0, proto: 0, scope: ServiceScope::CLUSTER, pad: 0 };
    match frontend(packet).filter(|address| address.flags & ServiceFlags::SHARED_ADDRESS == 0) {
        None => Ok(()),
        Some(_) if packet.is_echo_request() && packet.fragment == Fragment::Whole => Err(Fault::ANSWER),
        Some(_) => Err(fault!(NO_BACKEND)),
    }
}

/// Whether the flow has a backend that still exists and may be used. That is left in [`Packet::target`].
#[inline(always)]
fn remembered<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, now: u32) -> bool {
    let Some(entry) = F::ct().get(packet.key(CtScope::SERVICE)) else { return false };
    if !is_usable(packet, entry, now) {
        return false;
    }
    packet.decision.tracked |= Tracked::SERVICE;
    packet.decision.backend_id = entry.backend_id;
    ct::touch(skb, entry, packet, false, true, now);
    if entry.flags & CtFlags::CLOSED == CtFlags::FORWARD_CLOSING {
        subprogram!(close_service4, close_service6, close_with_flow(skb, packet));
    }
    true
}

#[inline(always)]
fn is_usable<F: FamilyMaps>(packet: &mut Packet<F>, entry: &mut CtEntry, now: u32) -> bool {
    entry.lifetime > now
        && entry.rev_nat == packet.rev_nat
        && !ct::reopens(entry, packet)
        // A backend that drains keeps its flows but gets no new ones.
        && to_backend(packet, entry.backend_id).is_some_and(|state| state == BackendState::ACTIVE || !packet.is_syn())
}

/// The client has sent its FIN, but the backend may send on. Only the flow's own entry sees when that ends.
#[inline(always)]
fn close_with_flow<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    let (now, backend) = (clock::now(), (packet.target.daddr, packet.target.dport));
    packet.begin_rewrite();
    (packet.target.daddr, packet.target.dport) = backend;
    let is_hairpin = F::equal(packet.target.daddr, packet.saddr());
    if is_hairpin {
        packet.target.saddr = F::loopback();
    }
    source_port::recall(packet);
    // A global function must use its context, or the compiler does not pass it.
    packet.target.scope = skb.forget(if is_hairpin { CtScope::IN } else { CtScope::OUT }.into()) as u8;
    let is_open = |own: &mut CtEntry| own.lifetime > now && own.flags & CtFlags::REPLY_CLOSING == 0;
    if !F::ct().get(&packet.target).is_some_and(is_open)
        && let Some(entry) = F::ct().get(packet.key(CtScope::SERVICE))
    {
        (entry.flags, entry.lifetime) = (entry.flags | CtFlags::CLOSED, now + CT_CLOSE.load());
    }
    true
}

#[inline(always)]
fn choose_or_fail<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    Fault::into_result(choose(skb, packet))
}

/// Selects a backend, leaves it in [`Packet::target`], and stores the choice.
#[inline(always)]
fn choose<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    let Some(mut service) = frontend(packet) else { return Err(fault!(NO_BACKEND)) };
    let flags = service.flags;
    let is_listed = flags & (ServiceFlags::SOURCE_RANGES | ServiceFlags::SKIPS_CLIENTS) != 0
        && ranges::contain::<F>(&SOURCE_RANGES, packet.rev_nat, packet.saddr());
    if flags & ServiceFlags::NODE_ONLY != 0 || (flags & ServiceFlags::SOURCE_RANGES != 0 && !is_listed) {
        return Err(fault!(SOURCE_RANGE));
    }
    if is_listed && flags & ServiceFlags::SKIPS_CLIENTS != 0 {
        packet.service.scope = ServiceScope::SKIPPED;
        service = frontend(packet).ok_or(fault!(NO_BACKEND))?;
    }
    if service.count == 0 {
        return Err(fault!(NO_BACKEND).refused(&REJECT));
    }
    packet.begin_rewrite();
    let backend_id = select::backend::<F>(&mut packet.service, &service, &packet.flow.saddr, select::random());
    // Another CPU may have the flow's second packet at the same moment. The first choice that is stored counts.
    let now = clock::now();
    for _ in 0..2 {
        let mode = match F::ct().get(packet.key(CtScope::SERVICE)).map(|entry| is_usable(packet, entry, now)) {
            Some(true) => return Ok(()),
            Some(false) => BPF_ANY,
            None => BPF_NOEXIST,
        };
        to_backend(packet, backend_id).ok_or(fault!(NO_BACKEND))?;
        let seed = Seed { rev_nat: packet.rev_nat, backend_id, ..Seed::new(CtScope::SERVICE) };
        if ct::insert(skb, packet, now, seed, mode).is_ok() {
            event::translated(skb, packet);
            return Ok(());
        }
    }
    Err(fault!(CT_INSERTION_FAILED))
}

/// Translates a client's ICMP error about a reply as the packets of its flow are.
#[inline(always)]
fn translate_error<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if !F::equal(packet.flow.saddr, packet.saddr()) {
        return true;
    }
    packet.target = packet.flow;
    packet.flow.scope = CtScope::SERVICE;
    if let Some(entry) = F::ct().get(&packet.flow).filter(|entry| entry.lifetime > clock::now())
        && to_backend(packet, entry.backend_id).is_some()
    {
        packet.rev_nat = entry.rev_nat;
        if F::equal(packet.target.daddr, packet.saddr()) {
            packet.target.saddr = F::loopback();
        }
    }
    source_port::recall(packet);
    rewrite::to_target(skb, packet)
}

/// Gives a reply, or an ICMP error, the addresses and ports that the client knows.
#[inline(always)]
pub fn untranslate<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    if packet.rev_nat | packet.client_port == 0 {
        return Ok(());
    }
    if packet.client_port != 0 || !packet.has_ports() || packet.reply_flags & CtFlags::LOOPBACK != 0 {
        let is_restored = subprogram!(restore4, restore6, restore(skb, packet)) != 0;
        return if is_restored { Ok(()) } else { Err(fault!(WRITE_ERROR)) };
    }
    // SAFETY: the value is read at once. If the service is gone, the source stays.
    let Some(frontend) = (unsafe { F::reverse_nats().get(packet.rev_nat) }) else { return Ok(()) };
    rewrite::side(skb, packet, Side::Source, &frontend.addr, frontend.port)
}

/// Gives a client's packet its frontend and its own port again, so that the client recognises an answer to it.
#[inline(always)]
pub fn undo<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    packet.rev_nat | packet.client_port == 0 || subprogram!(undo4, undo6, to_frontend(skb, packet)) != 0
}

#[inline(always)]
fn to_frontend<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    packet.begin_rewrite();
    // SAFETY: the value is read at once.
    if let Some(frontend) = unsafe { F::reverse_nats().get(packet.rev_nat) } {
        (packet.target.daddr, packet.target.dport) = (frontend.addr, frontend.port);
    }
    if packet.client_port != 0 {
        packet.target.sport = packet.client_port;
    }
    rewrite::to_target(skb, packet)
}

/// The rare cases, in which more than the source changes.
#[inline(always)]
fn restore<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    packet.begin_rewrite();
    // SAFETY: the value is read at once.
    if let Some(frontend) = unsafe { F::reverse_nats().get(packet.rev_nat) } {
        (packet.target.saddr, packet.target.sport) = (frontend.addr, frontend.port);
    }
    if packet.client_port != 0 {
        packet.target.dport = packet.client_port;
    }
    if F::equal(packet.flow.daddr, F::loopback()) {
        packet.target.daddr = packet.flow.saddr;
    }
    rewrite::to_target(skb, packet)
}
