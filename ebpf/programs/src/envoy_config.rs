//! Policy for the listeners of CiliumEnvoyConfigs, which are backends of Services at the node's ingress address.
//!
//! ```text
//!   even port:  client ──its egress, and the ingress of `ingress`──> Envoy ──the egress of `ingress`──> backend
//!   odd port:   pod ──no policy──> Envoy, with the pod's address ──the pod's egress──> backend
//! ```
//! The host's stack has the address, so there is no endpoint and no conntrack entry: every packet is judged.

use crate::{
    drop_packet::drop_packet,
    event::TraceContext,
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::ENVOY_CONFIG,
    host_firewall::BY_ADDRESS,
    ipcache,
    packet::{Icmp, Packet, TCP},
    parse::Parse,
    policy,
    rewrite::{self, Rewrite, Side},
    skb::Skb,
    subprogram::subprogram,
};
use ebpf_abi::{CONFIG_PORTS, Direction, IpcacheEntry, Mark, SourceFile, reserved};

const FILE: SourceFile = SourceFile::EnvoyConfig;

/// Whether the row is that of this node's ingress address.
#[inline(always)]
pub fn is_own(entry: &IpcacheEntry) -> bool {
    ENVOY_CONFIG.load() != 0 && entry.identity == reserved::INGRESS && entry.tunnel == 0
}

#[inline(always)]
pub fn is_own_address<F: FamilyMaps>(addr: &F::Addr) -> bool {
    // SAFETY: the value is read at once.
    ENVOY_CONFIG.load() != 0 && unsafe { F::ipcache().get(addr) }.is_some_and(is_own)
}

/// Whether a Service has led a pod's packet to a listener.
#[inline(always)]
pub fn is_listener<F: Family>(packet: &Packet<F>, remote: u32) -> bool {
    ENVOY_CONFIG.load() != 0 && remote == reserved::INGRESS && packet.rev_nat != 0 && has_port(packet)
}

/// Whether Envoy passes on with the client's address what it gets at this port of a listener.
#[inline(always)]
pub fn keeps_source(port: u16) -> bool {
    u16::from_be(port) % 2 == 1
}

/// The port of a backend for a process of the node, whose address Envoy cannot take.
#[inline(always)]
pub fn port_for_node<F: FamilyMaps>(addr: &F::Addr, port: u16) -> u16 {
    if is_own_address::<F>(addr) { port & !1u16.to_be() } else { port }
}

/// Checks a packet that enters the host's stack. If it was translated, [`Packet::service`] has its earlier destination.
#[inline(always)]
pub fn enter<F: Family>(skb: Skb, packet: &mut Packet<F>, source: u32, may_be_translated: bool) -> Result<(), Fault> {
    let flag = u32::from(may_be_translated);
    if ENVOY_CONFIG.load() == 0 {
        return Ok(());
    }
    Fault::from_result(subprogram!(to_listener4, to_listener6, judge_client(skb, packet, source, flag)))
}

/// Checks a packet that leaves the host's stack.
#[inline(always)]
pub fn leave<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    // The tunnel's own packets have the mark of what they carry.
    if ENVOY_CONFIG.load() == 0 || !Mark(skb.mark()).is_upstream() || packet.proto != TCP {
        return Ok(());
    }
    Fault::from_result(subprogram!(to_upstream4, to_upstream6, judge_upstream(skb, packet)))
}

/// For a pod's packet to the loopback address of Services: ends its way if it may answer Envoy, which has chosen the client
/// itself as the backend.
#[inline(always)]
pub fn take_own_answer<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    if ENVOY_CONFIG.load() == 0 || !packet.continues() {
        return Ok(());
    }
    Fault::from_result(subprogram!(own_answer4, own_answer6, restore_own(skb, packet)))
}

#[inline(always)]
fn has_port<F: Family>(packet: &Packet<F>) -> bool {
    packet.proto == TCP && CONFIG_PORTS.contains(&u16::from_be(packet.dport))
}

#[inline(always)]
fn judge_client<F: Parse>(skb: Skb, packet: &mut Packet<F>, source: u32, may_be_translated: u32) -> u32 {
    if !is_own_address::<F>(&packet.daddr()) || packet.icmp == Icmp::Error {
        return Fault::into_result(Ok(()));
    }
    packet.decision.is_steady = false;
    let source = if source == BY_ADDRESS { identity::<F>(&packet.saddr()) } else { source };
    let mut trace = TraceContext::new(Direction::INGRESS, F::V6);
    // The host's own packets do not arrive at a device.
    trace.src_identity = if source == reserved::HOST { F::world() } else { source };
    trace.dst_identity = reserved::INGRESS;
    let is_for_frontend = may_be_translated != 0 && !F::equal(packet.service.addr, packet.daddr()) && has_port(packet);
    let verdict = match is_for_frontend {
        // The answers of backends pass. Nothing else does, since every server of the host listens at this address, too.
        false if packet.continues() => Ok(0),
        false => Err(fault!(NO_LOCAL_CONTAINER)),
        true if keeps_source(packet.dport) => Ok(0),
        true => policy::judge(skb, &trace, packet, packet.service.port),
    };
    match verdict {
        Ok(0) => Fault::into_result(Ok(())),
        // A listener for policy could not get the answers of another listener.
        Ok(_) => report(skb, &trace, fault!(POLICY_DENIED)),
        Err(fault) => report(skb, &trace, fault),
    }
}

#[inline(always)]
fn judge_upstream<F: Parse + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    // Linux before 6.8 verifies a function even if nothing calls it.
    if ENVOY_CONFIG.load() == 0 {
        return Fault::into_result(Ok(()));
    }
    if F::equal(packet.saddr(), packet.daddr()) {
        // A pod would drop a packet from its own address. As with a Service, no policy applies between a pod and itself.
        skb.set_mark(Mark::ADMITTED);
        let port = packet.sport;
        return Fault::into_result(replace(skb, packet, Side::Source, F::loopback(), port));
    }
    let mut trace = TraceContext::new(Direction::EGRESS, F::V6);
    (trace.src_identity, trace.dst_identity) = (identity::<F>(&packet.saddr()), identity::<F>(&packet.daddr()));
    // It has been judged and masqueraded at an earlier device.
    if trace.src_identity == reserved::HOST {
        return Fault::into_result(Ok(()));
    }
    Fault::into_result(match policy::judge(skb, &trace, packet, packet.dport) {
        Ok(0) => Ok(()),
        Ok(_) if would_circle(skb, &trace, packet.dport) => Ok(()),
        Ok(listener) if skb.frame() => Err(Fault::to_proxy(listener, false)),
        Ok(_) => Err(fault!(WRITE_ERROR)),
        Err(fault) => return report(skb, &trace, fault),
    })
}

/// Whether a listener that a rule names sends to a port for which a rule names one, too.
#[inline(always)]
fn would_circle(skb: Skb, trace: &TraceContext, port: u16) -> bool {
    skb.mark() == Mark::UPSTREAM_OF_RULE.0 && !policy::judges_egress(trace.src_identity, trace.dst_identity, port)
}

#[inline(always)]
fn restore_own<F: Rewrite>(skb: Skb, packet: &mut Packet<F>) -> u32 {
    let (own, port) = (packet.saddr(), packet.dport);
    Fault::into_result(replace(skb, packet, Side::Destination, own, port).and(Err(Fault::to_proxy(0, false))))
}

#[inline(always)]
fn replace<F: Rewrite>(skb: Skb, packet: &mut Packet<F>, side: Side, addr: F::Addr, port: u16) -> Result<(), Fault> {
    rewrite::side(skb, packet, side, &addr, port)?;
    rewrite::flush(skb, packet)
}

#[inline(never)]
fn identity<F: Parse>(addr: &F::Addr) -> u32 {
    ipcache::resolve::<F>(addr).identity
}

/// The hook's own report would lack the identities.
#[inline(always)]
fn report(skb: Skb, trace: &TraceContext, fault: Fault) -> u32 {
    drop_packet(skb, trace, fault);
    Fault::into_result(Err(Fault::REPORTED))
}
