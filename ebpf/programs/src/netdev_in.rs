//! What arrives at one of the node's own devices: packets to services, and replies to flows whose source was translated.
//! Everything else is the host's business.

use crate::{
    drop_packet::drop_packet,
    dsr,
    event::TraceContext,
    family::Family,
    fault::{Fault, fault},
    globals::{HOST_FIREWALL, NATIVE_ROUTING},
    hook::hook,
    host_firewall, nat,
    outside_lb::{self, Arrival},
    parse::{self, Parse},
    rewrite::Rewrite,
    skb::{ACT_NEXT, Skb},
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{CtScope, Direction, ServiceScope, SourceFile};

const FILE: SourceFile = SourceFile::NetdevIn;

hook!(netdev_in, Ingress, Direction::INGRESS, other, answer by bpf_redirect);

/// The stack removes any number of priority tags, and would find a packet behind them that the firewall has not seen.
#[inline(always)]
fn other(skb: Skb, ethertype: u16) -> i32 {
    if HOST_FIREWALL.load() != 0 && matches!(ethertype, 0x8100 | 0x88a8) && !skb.is_of_vlan() {
        return drop_packet(skb, &TraceContext::new(Direction::INGRESS, false), fault!(UNSUPPORTED_L2));
    }
    ACT_NEXT
}

#[inline(always)]
fn walk<F: Parse + Rewrite>(skb: Skb, trace: &mut TraceContext) -> Result<i32, Fault> {
    let Some(packet) = parse::at_uplink::<F>(skb, ATTACHED)? else { return Ok(ACT_NEXT) };
    trace.src_identity = F::world();
    if nat::applies(packet) {
        if NATIVE_ROUTING.load() != 0 {
            dsr::accept(skb, packet);
        }
        packet.set_service(ServiceScope::OUTSIDE);
        if !nat::translate(skb, packet, CtScope::IN)? {
            outside_lb::begin(skb, packet, Arrival::Uplink)?;
        }
        dsr::name_frontend(skb, packet)?;
    }
    host_firewall::ingress(skb, packet, host_firewall::BY_ADDRESS)?;
    Ok(ACT_NEXT)
}
