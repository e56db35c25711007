//! Delivery to a local pod: its conntrack entry, its ingress policy, and the redirect to its interface.

use crate::{
    bandwidth,
    ct::{self, Flow, Hop, Seed, Verdict},
    endpoint::Row,
    event::{self, TraceContext},
    exit,
    fault::{Fault, fault},
    generations, lb, metrics,
    packet::{Packet, TCP},
    parse::Parse,
    policy, proxy,
    rewrite::{self, Rewrite},
    skb::Skb,
};
use aya_ebpf::helpers::generated::bpf_redirect_peer;
use ebpf_abi::{CtFlags, CtScope, Direction, Exit, FORWARDED, FlowState, SourceFile, TracePoint};

const FILE: SourceFile = SourceFile::Deliver;

/// Conntrack and policy of the receiving pod; rewrites replies of services. Returns whether to report to monitors.
/// `origin` has the [`CtFlags`] that say where the packet came from.
#[inline(always)]
pub fn admit<F: Parse + Rewrite>(
    skb: Skb,
    trace: &mut TraceContext,
    packet: &mut Packet<F>,
    endpoint: Row,
    source: u32,
    origin: u16,
    now: u32,
) -> Result<bool, Fault> {
    trace.direction = Direction::INGRESS;
    (trace.dst_identity, trace.to_endpoint) = (endpoint.identity(), endpoint.id());
    if endpoint.is_locked_down() {
        return Err(fault!(ENDPOINT_NOT_READY));
    }
    let is_from_stack = origin == CtFlags::FROM_STACK;
    if is_from_stack && proxy::has_admitted(skb) {
        trace.state = FlowState::ESTABLISHED;
        if packet.is_syn() {
            // With the entry of an earlier flow in either direction, the pod's answers would go straight to the client.
            F::ct().remove(packet.key(CtScope::IN));
            F::ct().remove(packet.reverse_key(CtScope::OUT));
            generations::note_changed(packet);
            trace.state = FlowState::NEW;
        }
        metrics::count(FORWARDED, Direction::INGRESS, packet.len);
        return Ok(proxy::is_reported(packet));
    }
    let verdict = Verdict::new(trace.dst_identity, source);
    let flow = ct::lookup(skb, packet, Hop::Ingress, &verdict, now);
    trace.state = flow.state;
    // Netfilter must see each packet once. It would give the second sight of a translated flow another port.
    let is_tracked = !is_from_stack;
    if may_be_for_proxy(skb, packet, &flow, &verdict) && proxy::may_await(packet) && proxy::awaits(skb, packet) {
        if packet.is_syn_ack() {
            // An earlier flow of the server would take its next segments.
            F::ct().remove(packet.key(CtScope::IN));
            generations::note_changed(packet);
        }
        rewrite::flush(skb, packet)?;
        trace.state = if packet.proto == TCP { FlowState::REPLY } else { flow.state };
        event::handed_on(skb, trace, TracePoint::TO_PROXY, proxy::is_reported(packet));
        return Err(Fault::to_proxy(0, is_tracked));
    }
    // A late answer, to a proxy or from it, must not open a flow. The pod's queries would pass as its replies.
    if flow.is_new()
        && !packet.is_syn()
        && (proxy::may_await(packet) || proxy::is_sender(skb))
        && policy::redirects(trace.dst_identity, source, true, packet.proto, packet.sport)
        && !policy::redirects(trace.dst_identity, source, false, packet.proto, packet.dport)
    {
        return Err(fault!(SOCKET_LOOKUP_FAILED));
    }
    if flow.is_forward() {
        policy::enforce(skb, trace, packet, &flow, CtScope::IN, &verdict)?;
        if packet.redirect != 0 {
            if packet.is_syn() {
                // With the entry of a flow from before the rule, the pod would get the ICMP errors for Envoy's answers.
                F::ct().remove(packet.key(CtScope::IN));
                generations::note_changed(packet);
            }
            rewrite::flush(skb, packet)?;
            if packet.continues() {
                trace.state = FlowState::ESTABLISHED;
            }
            event::handed_on(skb, trace, TracePoint::TO_PROXY, proxy::is_reported(packet));
            return Err(Fault::to_proxy(packet.redirect, is_tracked));
        }
        if flow.is_new() {
            ct::create(
                skb,
                packet,
                now,
                Seed { flags: origin, src_identity: source, verdict, ..Seed::new(CtScope::IN) },
            )?;
        }
    } else {
        lb::untranslate(skb, packet)?;
    }
    metrics::count(FORWARDED, Direction::INGRESS, packet.len);
    Ok(flow.report)
}

/// Whether a proxy's own flow may have the tuple of what conntrack has found.
#[inline(always)]
fn may_be_for_proxy<F: Parse>(skb: Skb, packet: &Packet<F>, flow: &Flow, verdict: &Verdict) -> bool {
    if flow.is_new() || packet.reply_flags & CtFlags::PROXY != 0 {
        return true;
    }
    if flow.is_forward() {
        return packet.proto != TCP || packet.is_syn_ack();
    }
    // The error answers a packet that has just left. If the pod has sent that past the proxies, its flow has a verdict.
    if flow.state == FlowState::RELATED {
        return !flow.decided;
    }
    // The pod may have opened this flow before its port got a proxy, whose node chooses ports without knowing of it.
    // A listener resets such a flow, and that is meant for the pod.
    !flow.decided
        && !proxy::is_from_egress_listener(skb)
        && policy::redirects(verdict.set, verdict.remote, true, packet.proto, packet.sport)
}

/// From an ingress hook into the pod.
#[inline(always)]
pub fn local<F: Parse + Rewrite>(
    skb: Skb,
    trace: &mut TraceContext,
    packet: &mut Packet<F>,
    endpoint: Row,
    source: u32,
    origin: u16,
    now: u32,
) -> Result<i32, Fault> {
    let report = admit(skb, trace, packet, endpoint, source, origin, now)?;
    let action = enter(skb, trace, packet, endpoint, report)?;
    exit::note(packet, trace, Exit::POD);
    Ok(action)
}

/// Decrements the hop limit, sets the MAC addresses, and redirects to the pod's side of the veth.
#[inline(always)]
pub fn enter<F: Parse + Rewrite>(
    skb: Skb,
    trace: &TraceContext,
    packet: &mut Packet<F>,
    endpoint: Row,
    report: bool,
) -> Result<i32, Fault> {
    if !F::decrement(skb, &mut packet.header) {
        return Err(fault!(TTL_EXCEEDED));
    }
    packet.dirty = true;
    rewrite::flush(skb, packet)?;
    bandwidth::admit(skb, endpoint.id())?;
    let ifindex = address_to(skb, packet, endpoint, trace.to_endpoint)?;
    (packet.decision.next_hop, packet.decision.endpoint) = (ifindex, trace.to_endpoint);
    event::handed_on(skb, trace, TracePoint::TO_LXC, report);
    // SAFETY: the arguments are numbers; this is an ingress hook.
    Ok(unsafe { bpf_redirect_peer(ifindex, 0) } as i32)
}

/// Sets the MAC addresses, and returns the pod's interface. This is the last use of the row, and `id` is what it had at the first.
#[inline(always)]
pub fn address_to<F: Parse>(skb: Skb, packet: &Packet<F>, endpoint: Row, id: u16) -> Result<u32, Fault> {
    let ifindex = endpoint.ifindex();
    let macs = endpoint.macs();
    if !skb.store_near(0, &macs) {
        return Err(fault!(WRITE_ERROR));
    }
    // The address alone would miss a row that is half written, or that has been another pod's in between.
    let is_same = endpoint.has::<F>(packet.daddr()) && endpoint.still_leads_to(id, ifindex, macs);
    if is_same { Ok(ifindex) } else { Err(fault!(ENDPOINT_NOT_READY)) }
}
