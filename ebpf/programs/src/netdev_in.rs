//! What arrives at one of the node's own devices: packets to services, and replies to flows whose source was translated.
//! Everything else is the host's business.

use crate::{
    announce, asked_address, bridge,
    drop_packet::drop_packet,
    dsr, encryption, envoy_config,
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    flow_cache::MISS,
    from_uplink,
    globals::{ENCAPSULATES, ENVOY_CONFIG, HOST_FIREWALL, NATIVE_ROUTING},
    hook::hook,
    host_firewall,
    host_routing::{self, THEN_DELIVER},
    host_services, nat,
    outside_lb::{self, Arrival},
    packet::Icmp,
    parse::{self, Parse},
    rewrite::Rewrite,
    skb::{ACT_NEXT, ACT_REDIRECT, Skb},
    tunnel,
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{CtScope, Direction, ServiceScope, SourceFile};

const FILE: SourceFile = SourceFile::NetdevIn;

hook!(netdev_in, Ingress, Direction::INGRESS, other, answer by bpf_redirect; first past_stack);

#[inline(always)]
fn past_stack<F: Parse + Rewrite>(skb: Skb) -> i32 {
    if ENCAPSULATES.load() != 0 || host_routing::is_on() {
        // Without GRO, drivers such as virtio's copy only the Ethernet header.
        from_uplink::pull_headers::<F>(skb, 0);
    }
    let action = match tunnel::is_outer::<F>(skb) {
        true => match if F::V6 { MISS } else { from_uplink::out_of_tunnel(skb) } {
            MISS if !is_guarded() && ENVOY_CONFIG.load() == 0 => ACT_NEXT,
            action => action,
        },
        false => from_uplink::cached::<F>(skb),
    };
    if skb.forget(action as u32) as i32 != MISS {
        return action;
    }
    match run::<F>(skb) {
        THEN_DELIVER if host_routing::is_on() => from_uplink::to_pod::<F>(skb, 0),
        action => action,
    }
}

#[inline(always)]
fn is_guarded() -> bool {
    HOST_FIREWALL.load() != 0 || encryption::is_on()
}

/// Inlined, its locals would count against the stack of the walk.
#[inline(never)]
fn other(skb: Skb, ethertype: u16) -> i32 {
    if ethertype == announce::ETHERTYPE_ARP && announce::is_on() {
        return announce::answer_arp(skb.0);
    }
    // The stack removes any number of priority tags, and would find a packet behind them that the firewall has not seen.
    if is_guarded() && matches!(ethertype, 0x8100 | 0x88a8) && !skb.is_of_vlan() {
        return drop_packet(skb, &TraceContext::new(Direction::INGRESS, false), fault!(UNSUPPORTED_L2));
    }
    ACT_NEXT
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    if bridge::is_back(skb) {
        return Ok(ACT_NEXT);
    }
    if !skb.is_of_vlan()
        && let Some(action) = encryption::arrive::<F>(skb)?
    {
        return Ok(action);
    }
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.src_identity = F::world();
    if F::V6 && announce::is_on() && packet.icmp_type == announce::SOLICITATION {
        // The host firewall lets all of these pass.
        return Ok(announce::answer_solicitation(skb.0));
    }
    let may_translate = nat::applies(packet);
    if may_translate {
        if NATIVE_ROUTING.load() != 0 {
            dsr::arrive(skb, packet)?;
        }
        packet.set_service(ServiceScope::OUTSIDE);
        if !nat::translate(skb, packet, CtScope::IN)? {
            if packet.icmp == Icmp::Error {
                dsr::pass_on_error(skb, packet)?;
            } else if outside_lb::begin(skb, packet, Arrival::Uplink)? {
                return host_services::back_to_stack(skb);
            }
        }
        if dsr::forward(skb, packet)? {
            return Ok(ACT_REDIRECT);
        }
        if let Some(action) = host_routing::receive(skb, packet) {
            return Ok(action);
        }
    }
    envoy_config::enter(skb, packet, host_firewall::BY_ADDRESS, may_translate)?;
    host_firewall::ingress(skb, packet, host_firewall::BY_ADDRESS)?;
    if asked_address::is_needed_at::<F>(skb) {
        asked_address::note(skb, packet);
    }
    Ok(if may_translate { bridge::pass(skb, packet) } else { ACT_NEXT })
}
