//! Translates what pods send to services, and the replies and ICMP errors of those flows.

use crate::{
    clock,
    ct::{self, Seed},
    event,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::REJECT,
    maps::SOURCE_RANGES,
    packet::{Fragment, Icmp, Packet},
    ranges,
    rewrite::{self, Rewrite, Side},
    select,
    skb::Skb,
    source_port,
    subprogram::subprogram,
};
use ebpf_abi::{
    Backend, BackendState, CtFlags, CtScope, ServiceEntry, ServiceFlags, ServiceKey, ServiceScope, SourceFile,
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
    let Some(service) = find(packet) else { return Ok(false) };
    packet.rev_nat = service.rev_nat;
    let backend = match remembered(skb, packet, now) {
        Some(backend) => backend,
        None => choose(skb, packet, service, now)?,
    };
    rewrite::side(skb, packet, Side::Destination, &backend.addr, backend.port)?;
    let hairpin = F::equal(packet.daddr(), packet.saddr());
    if hairpin {
        let port = packet.sport;
        rewrite::side(skb, packet, Side::Source, &F::loopback(), port)?;
    }
    Ok(hairpin)
}

/// The frontend that a packet is for. Its key is left in [`Packet::service`].
#[inline(always)]
fn find<F: FamilyMaps>(packet: &mut Packet<F>) -> Option<&'static ServiceEntry> {
    if F::in_pod_cidr(&packet.daddr()) == Some(true) {
        return None;
    }
    packet.set_service(ServiceScope::CLUSTER);
    // SAFETY: rows are replaced, not rewritten, and live until the program ends.
    unsafe { F::services().get(&packet.service) }
}

/// Ends a new flow to a cluster IP that no frontend has claimed, unless it is a ping.
#[inline(always)]
pub fn check_unclaimed<F: FamilyMaps>(packet: &mut Packet<F>) -> Result<(), Fault> {
    if packet.rev_nat != 0 {
        return Ok(());
    }
    packet.service =
        ServiceKey { addr: packet.daddr(), port: 0, slot: 0, proto: 0, scope: ServiceScope::CLUSTER, pad: 0 };
    // SAFETY: as in `find`.
    match unsafe { F::services().get(&packet.service) }
        .filter(|address| address.flags & ServiceFlags::SHARED_ADDRESS == 0)
    {
        None => Ok(()),
        Some(_) if packet.is_echo_request() && packet.fragment == Fragment::Whole => Err(Fault::ANSWER),
        Some(_) => Err(fault!(NO_BACKEND)),
    }
}

/// The backend of this flow, if it still exists and may be used.
#[inline(always)]
fn remembered<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, now: u32) -> Option<&'static Backend<F::Addr>> {
    let entry = F::ct().get_ptr_mut(packet.key(CtScope::SERVICE))?;
    // SAFETY: a live map value.
    let (rev_nat, id) = unsafe { ((*entry).rev_nat, (*entry).backend_id) };
    if !ct::live(entry, now) || rev_nat != packet.rev_nat || ct::reopens(entry, packet) {
        return None;
    }
    // SAFETY: as in `find`.
    let backend = unsafe { F::backends().get(id) }?;
    // A terminating backend keeps its flows but gets no new ones.
    if backend.state != BackendState::ACTIVE && packet.is_syn() {
        return None;
    }
    ct::touch(skb, entry, packet, false, true, now);
    Some(backend)
}

/// Selects a backend and stores the choice.
#[inline(always)]
fn choose<F: FamilyMaps>(
    skb: Skb,
    packet: &mut Packet<F>,
    service: &ServiceEntry,
    now: u32,
) -> Result<&'static Backend<F::Addr>, Fault> {
    if service.flags & ServiceFlags::NODE_ONLY != 0
        || (service.flags & ServiceFlags::SOURCE_RANGES != 0 && !is_admitted(packet))
    {
        return Err(fault!(SOURCE_RANGE));
    }
    if service.count == 0 {
        return Err(fault!(NO_BACKEND).refused(&REJECT));
    }
    packet.begin_rewrite();
    let backend_id = select::backend::<F>(&mut packet.service, service, &packet.flow.saddr, select::random());
    // SAFETY: as in `find`.
    let Some(backend) = (unsafe { F::backends().get(backend_id) }) else { return Err(fault!(NO_BACKEND)) };
    ct::create(skb, packet, now, Seed { rev_nat: packet.rev_nat, backend_id, ..Seed::new(CtScope::SERVICE) })?;
    (packet.target.daddr, packet.target.dport) = (backend.addr, backend.port);
    event::translated(skb, packet);
    Ok(backend)
}

/// Not inlined, because the caller needs its stack.
#[inline(never)]
fn is_admitted<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    ranges::contain::<F>(&SOURCE_RANGES, packet.rev_nat, packet.saddr())
}

/// Translates a client's ICMP error about a reply as the packets of its flow are.
#[inline(always)]
fn translate_error<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> bool {
    if !F::equal(packet.flow.saddr, packet.saddr()) {
        return true;
    }
    packet.target = packet.flow;
    packet.flow.scope = CtScope::SERVICE;
    // SAFETY: the values are read before any map is changed.
    if let Some(entry) = unsafe { F::ct().get(&packet.flow) }.filter(|entry| entry.lifetime > clock::now())
        && let Some(backend) = unsafe { F::backends().get(entry.backend_id) }
    {
        packet.rev_nat = entry.rev_nat;
        (packet.target.daddr, packet.target.dport) = (backend.addr, backend.port);
        if F::equal(backend.addr, packet.saddr()) {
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
    // SAFETY: as in `find`. If the service is gone, the source stays.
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
    // SAFETY: as in `find`.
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
    // SAFETY: as in `find`.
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
