//! Both translations of a packet that only passes the node: first its destination, then its source.

use super::frame::{Frame, xdp_subprogram};
use crate::{
    dsr, encap, event,
    globals::{GENEVE_OPTION, HOST_FIREWALL, XDP_SELECTS},
    ipcache, lb,
    nat::{self, create_reply, find as find_entry},
    outside_lb,
    packet::{Packet, UDP},
    parse::Parse,
    select, source_address,
};
use ebpf_abi::{CtFlags, CtScope, ServiceFlags, ServiceScope, is_remote_node, is_world};

/// One of so many flows of UDP begins through the stack, as does every repeated SYN. Only then does the kernel check that a
/// neighbour still has its MAC address.
const PROBES_EVERY: u32 = 1024;

/// Sets [`Packet::target`] and [`Packet::nat_flags`]. False leaves the packet to the stack.
#[inline(always)]
pub fn find<F: Parse>(frame: Frame, packet: &mut Packet<F>, is_from_outside: bool) -> bool {
    packet.begin_rewrite();
    packet.set_service(ServiceScope::OUTSIDE);
    let is_new = !knows(frame, packet, CtScope::IN);
    let has_destination = match is_new {
        true => {
            XDP_SELECTS.load() != 0
                && is_from_outside
                && xdp_subprogram!(xdp_select4, xdp_select6, begin(frame, packet)) != 0
        }
        false => !packet.is_syn() && !nat::is_same::<F>(&packet.flow, &packet.target),
    };
    if !has_destination {
        return false;
    }
    if packet.nat_flags & CtFlags::DIRECT_RETURN != 0 {
        return is_from_outside && (GENEVE_OPTION.load() == 0 || (!dsr::needs_option(packet) && has_tunnel(packet)));
    }
    packet.flow = packet.target;
    knows(frame, packet, CtScope::OUT)
        || (is_new && xdp_subprogram!(xdp_source4, xdp_source6, take_source(frame, packet)) != 0)
}

#[inline(always)]
fn knows<F: Parse>(frame: Frame, packet: &mut Packet<F>, scope: u8) -> bool {
    (packet.flow.scope, packet.nat_flags) = (scope, 0);
    xdp_subprogram!(xdp_find4, xdp_find6, find_entry(frame, packet)) != 0
}

#[inline(never)]
fn has_tunnel<F: Parse>(packet: &Packet<F>) -> bool {
    encap::node_of(&ipcache::resolve::<F>(&packet.target.daddr)) != 0
}

/// Gives a new flow of a client outside its backend. `netdev_in` counts and answers what is refused.
#[inline(always)]
fn begin<F: Parse>(frame: Frame, packet: &mut Packet<F>) -> bool {
    let opens = packet.is_syn() || (packet.proto == UDP && select::random() % PROBES_EVERY != 0);
    let Some(service) = (opens && nat::applies(packet)).then(|| lb::frontend(packet)).flatten() else { return false };
    if !frame.is_for_device() || !is_outside(packet) || !outside_lb::admits(packet, &service) {
        return false;
    }
    let Ok(backend) = outside_lb::choose(packet, &service) else { return false };
    if service.flags & ServiceFlags::DIRECT_RETURN != 0 {
        packet.nat_flags = dsr::flags_for(packet);
    }
    create(frame, packet, backend)
}

#[inline(never)]
fn is_outside<F: Parse>(packet: &Packet<F>) -> bool {
    is_world(ipcache::resolve::<F>(&packet.flow.saddr).identity)
}

/// Gives it the source that `from_host` or `netdev_out` would.
#[inline(always)]
fn take_source<F: Parse>(frame: Frame, packet: &mut Packet<F>) -> bool {
    let backend = ipcache::resolve::<F>(&packet.flow.daddr);
    if encap::node_of(&backend) != 0 {
        packet.target.saddr = F::router();
    } else {
        let device = frame.route::<F>(&packet.flow.saddr, &packet.flow.daddr, 0, &mut [0; 6]);
        let may_take_tunnel = HOST_FIREWALL.load() != 0 && is_remote_node(backend.identity);
        if device == 0
            || may_take_tunnel
            || !source_address::find::<F>(device, packet.flow.daddr, &mut packet.target.saddr)
        {
            return false;
        }
    }
    nat::avoid_low_port(packet);
    create(frame, packet, 0)
}

#[inline(always)]
fn create<F: Parse>(frame: Frame, packet: &mut Packet<F>, backend: u32) -> bool {
    xdp_subprogram!(xdp_claim4, xdp_claim6, create_reply(frame, packet, backend)) != 0
        && xdp_subprogram!(xdp_store4, xdp_store6, store(frame, packet)) != 0
}

#[inline(always)]
fn store<F: Parse>(frame: Frame, packet: &mut Packet<F>) -> bool {
    nat::store(packet, |packet| _ = event::translated_at(frame.ifindex(), packet))
}
