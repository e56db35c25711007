//! Handles all packets from a pod (ingress of its host veth).

use crate::{
    clock,
    ct::{self, Hop, Seed, Verdict},
    deliver,
    drop_packet::drop_packet,
    egress, encap, encryption,
    endpoint::Row,
    envoy_config,
    event::{self, TraceContext},
    exit,
    family::{ETH, Family},
    fault::{Fault, fault},
    flow_cache::{self, MISS},
    globals::{CHECKS_SOURCE, NATIVE_ROUTING, REJECT_DENIED},
    hook::hook,
    host_firewall, host_routing, ipcache, lb, metrics,
    packet::{Icmp, Packet},
    parse::Parse,
    policy, proxy,
    rewrite::{self, Rewrite},
    skb::{ACT_OK, Skb, reread},
    source_port,
    subprogram::global,
    to_node,
};
use aya_ebpf::helpers::generated::bpf_redirect_peer;
use ebpf_abi::{
    CtFlags, CtScope, Direction, Exit, FORWARDED, FlowState, PolicyEntry, SourceFile, TracePoint, reserved,
};

const FILE: SourceFile = SourceFile::LxcIn;
const ETHERTYPE_ARP: u16 = 0x0806;
/// Smaller values are lengths, not EtherTypes.
const ETHERTYPE_MIN: u16 = 0x0600;

hook!(lxc_in, Ingress, Direction::EGRESS, other, answer by bpf_redirect_peer; first cached);

#[inline(always)]
fn cached<F: Parse + Rewrite>(skb: Skb) -> i32 {
    skb.clear_queue();
    match global!(cached_of_pod4, cached_of_pod6, repeat(skb)) {
        MISS => exit::after_walk::<F>(skb, run::<F>(skb)),
        action => action,
    }
}

#[inline(always)]
fn repeat<F: Parse + Rewrite>(skb: Skb) -> i32 {
    flow_cache::find::<F>(skb, ETH, skb.ifindex()).map_or(MISS, |entry| flow_cache::forward::<F>(skb, entry, true))
}

/// ARP passes, because the pod needs it to find its gateway. Inlined, its locals would count against the stack of the walk.
#[inline(never)]
fn other(skb: Skb, ethertype: u16) -> i32 {
    let fault = match ethertype {
        ETHERTYPE_ARP => return ACT_OK,
        length if length < ETHERTYPE_MIN => fault!(UNSUPPORTED_L2),
        _ => fault!(UNSUPPORTED_L3),
    };
    drop_packet(skb, &TraceContext::new(Direction::EGRESS, false), fault)
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(me) = Row::of_device(skb) else { return Err(fault!(ENDPOINT_NOT_READY)) };
    (trace.src_identity, trace.endpoint) = (me.identity(), me.id());
    event::entered(skb, trace, TracePoint::FROM_LXC);
    if me.is_locked_down() {
        return Err(fault!(ENDPOINT_NOT_READY));
    }
    // An endpoint without an address must not match the unspecified address.
    if F::is_none(&me.address::<F>()) {
        return Err(fault!(UNSUPPORTED_L3));
    }
    let packet = F::parse(skb, ATTACHED)?;
    // On its own link, a pod may also use the source addresses that every host has there.
    if CHECKS_SOURCE.load() != 0
        && !F::equal(packet.saddr(), me.address::<F>())
        && !(F::unbound(&packet.saddr()) && F::on_link(&packet.daddr()))
    {
        return Err(fault!(INVALID_SOURCE_IP));
    }
    if !me.is_at(skb) {
        return Err(fault!(ENDPOINT_NOT_READY));
    }
    // Otherwise, a pod could change the node's routes.
    if packet.icmp == Icmp::Router {
        return Err(fault!(UNKNOWN_ICMP6_TYPE));
    }
    // Only this passes without policy, because a pod needs it to send anything else.
    if packet.icmp == Icmp::Neighbour && (F::on_link(&packet.daddr()) || F::equal(packet.daddr(), F::router())) {
        return Ok(ACT_OK);
    }
    let now = clock::now();
    if F::equal(packet.daddr(), F::loopback()) {
        packet.decision.is_steady = false;
        if let Some(action) = hairpin_reply(skb, trace, packet, me, now)? {
            return Ok(action);
        }
        envoy_config::take_own_answer(skb, packet)?;
    }
    if lb::translate(skb, packet, now)? {
        return hairpin(skb, trace, packet, me, now);
    }
    // Checked after the translation, because a service may lead to this port.
    if packet.is_tunnel() {
        return Err(fault!(ENCAP_PROHIBITED));
    }
    let local =
        if F::in_pod_cidr(&packet.daddr()) == Some(false) { None } else { Row::of_address::<F>(packet.daddr()) };
    let (identity, tunnel) = match local {
        Some(endpoint) => (endpoint.identity(), 0),
        None if F::on_link(&packet.daddr()) => (skb.forget(reserved::HOST), skb.forget(0)),
        None => {
            let entry = ipcache::resolve::<F>(&packet.daddr());
            (entry.identity, entry.tunnel)
        }
    };
    trace.dst_identity = identity;
    encryption::note_way(trace, tunnel, identity);
    let verdict = Verdict::new(trace.src_identity, identity);
    let mut flow = ct::lookup(skb, packet, Hop::EgressAfterServices, &verdict, now);
    if flow.is_new() {
        if packet.continues()
            && let Err(fault) = proxy::take_answer(skb, packet, trace.src_identity, identity)
        {
            if fault.is_to_proxy() {
                trace.state = FlowState::REPLY;
                event::handed_on(skb, trace, TracePoint::TO_PROXY, proxy::is_reported(packet));
            }
            return Err(fault);
        }
        lb::check_unclaimed(packet)?;
        flow.state = skb.forget(source_port::assign(skb, packet, CtScope::OUT)?.into()) as u8;
        flow.report = skb.forget(flow.is_new().into()) & 1 != 0;
    }
    trace.state = flow.state;
    if !flow.decided && packet.rev_nat != 0 {
        // Events copy the packet, and must show the address that policy sees.
        rewrite::flush(skb, packet)?;
    }
    if flow.is_forward() {
        if let Err(fault) = policy::enforce(skb, trace, packet, &flow, CtScope::OUT, &verdict) {
            // The answer to a ping would say that it has arrived.
            return Err(if REJECT_DENIED.load() != 0 && packet.has_ports() {
                fault.refused(&REJECT_DENIED)
            } else {
                fault
            });
        }
        if flow.is_new() {
            // A cached verdict means "pass", so a redirect has none. No endpoint has the set 0.
            let verdict = Verdict { set: skb.forget(if packet.redirect == 0 { verdict.set } else { 0 }), ..verdict };
            let flags = skb.forget(if packet.redirect == 0 { 0 } else { CtFlags::PROXY.into() }) as u16;
            ct::create(skb, packet, now, Seed { verdict, flags, ..seed(packet, CtScope::OUT, trace) })?;
        }
    }
    if packet.redirect != 0 && F::on_link(&packet.daddr()) {
        // The proxy cannot ask there, and `to_proxy` lets such packets pass.
        return Err(fault!(UNKNOWN_L3_TARGET));
    }
    metrics::count(FORWARDED, Direction::EGRESS, packet.len);
    if packet.redirect != 0 {
        // Netfilter must not translate a packet for Envoy, which would then get it under another tuple than its socket has.
        let to_proxy = Fault::to_proxy(packet.redirect, packet.redirect == PolicyEntry::DNS_PROXY).forget(skb);
        rewrite::flush(skb, packet)?;
        // The proxy reaches a server on the node through the loopback device, which has no program.
        enter_host(skb, packet, trace.src_identity)?;
        event::handed_on(skb, trace, TracePoint::TO_PROXY, flow.report);
        return Err(to_proxy);
    }
    let may_skip_stack = packet.reply_flags & CtFlags::FROM_STACK == 0;
    if may_skip_stack && let Some(endpoint) = reread(local) {
        return deliver::local(skb, trace, packet, endpoint, trace.src_identity, 0, now);
    }
    rewrite::flush(skb, packet)?;
    if tunnel != 0
        && may_skip_stack
        && NATIVE_ROUTING.load() == 0
        && !to_node::is_masqueraded(skb, packet, identity, flow.is_new())
    {
        event::handed_on(skb, trace, TracePoint::TO_OVERLAY, flow.report);
        packet.decision.next_hop = tunnel;
        return Ok(exit::note(packet, trace, Exit::TUNNEL));
    }
    if tunnel == 0 && flow.is_forward() && egress::divert(skb, packet, trace.src_identity, identity)? {
        event::handed_on(skb, trace, TracePoint::TO_OVERLAY, flow.report);
        return Ok(encap::redirect());
    }
    enter_host(skb, packet, trace.src_identity)?;
    let point = if identity == reserved::HOST { TracePoint::TO_HOST } else { TracePoint::TO_STACK };
    event::handed_on(skb, trace, point, flow.report);
    if tunnel != 0 && encryption::exempts_translated_reply(skb, packet) {
        return Ok(ACT_OK);
    }
    let is_routed = may_skip_stack && host_routing::applies(identity, tunnel, flow.is_forward());
    Ok(exit::note(packet, trace, if is_routed { Exit::UPLINK } else { Exit::STACK }))
}

#[inline(always)]
fn enter_host<F: Family>(skb: Skb, packet: &mut Packet<F>, source: u32) -> Result<(), Fault> {
    envoy_config::enter(skb, packet, source, packet.rev_nat != 0)?;
    host_firewall::ingress(skb, packet, source)
}

#[inline(always)]
fn seed<F: Family>(packet: &Packet<F>, scope: u8, trace: &TraceContext) -> Seed {
    Seed {
        rev_nat: packet.rev_nat,
        other_port: packet.client_port,
        src_identity: trace.src_identity,
        ..Seed::new(scope)
    }
}

/// The service's backend is the pod itself: no policy applies, and one entry is created for the reply.
#[inline(always)]
fn hairpin<F: Parse + Rewrite>(
    skb: Skb,
    trace: &mut TraceContext,
    packet: &mut Packet<F>,
    me: Row,
    now: u32,
) -> Result<i32, Fault> {
    trace.dst_identity = trace.src_identity;
    trace.to_endpoint = trace.endpoint;
    let report = match F::ct().get_ptr_mut(packet.key(CtScope::IN)) {
        Some(entry)
            if ct::live(entry, now) && ct::belongs_to(entry, packet.rev_nat, 0) && !ct::reopens(entry, packet) =>
        {
            trace.state = FlowState::ESTABLISHED;
            ct::touch(skb, entry, packet, false, false, now)
        }
        _ => {
            trace.state = source_port::assign(skb, packet, CtScope::IN)?;
            if trace.state == FlowState::NEW {
                ct::create(skb, packet, now, Seed { flags: CtFlags::LOOPBACK, ..seed(packet, CtScope::IN, trace) })?;
            }
            true
        }
    };
    metrics::count(FORWARDED, Direction::EGRESS, packet.len);
    deliver::enter(skb, trace, packet, me, report)
}

/// The reply of a pod to itself through a service: restores both addresses. `None` if there is no such flow.
#[inline(always)]
fn hairpin_reply<F: Parse + Rewrite>(
    skb: Skb,
    trace: &mut TraceContext,
    packet: &mut Packet<F>,
    me: Row,
    now: u32,
) -> Result<Option<i32>, Fault> {
    packet.begin_rewrite();
    packet.key = packet.flow.reversed(CtScope::IN);
    let Some(entry) = F::ct().get_ptr_mut(&packet.key) else { return Ok(None) };
    // SAFETY: a map value, see `maps`.
    if !ct::live(entry, now)
        || unsafe { (*entry).flags } & CtFlags::LOOPBACK == 0
        || !F::equal(packet.flow.saddr, packet.saddr())
    {
        return Ok(None);
    }
    trace.state = FlowState::REPLY;
    trace.dst_identity = trace.src_identity;
    trace.to_endpoint = trace.endpoint;
    let report = packet.icmp == Icmp::Error || ct::touch(skb, entry, packet, true, false, now);
    ct::note_reply(packet, entry);
    lb::untranslate(skb, packet)?;
    metrics::count(FORWARDED, Direction::EGRESS, packet.len);
    deliver::enter(skb, trace, packet, me, report).map(Some)
}
