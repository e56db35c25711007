//! The node that the client reaches. It sees only the client's packets.

use super::{geneve_option, option};
use crate::{
    clock, encap,
    family::Family,
    family_maps::FamilyMaps,
    fault::{Fault, fault},
    globals::{DIRECT_RETURN, GENEVE_OPTION},
    ipcache, lb, nat,
    next_hop::{Found, NextHop},
    packet::{Icmp, Packet, TCP, UDP},
    rewrite::{self, Rewrite},
    select,
    skb::Skb,
    subprogram::subprogram,
};
use ebpf_abi::{CtFlags, ServiceFlags, ServiceKey, ServiceScope, SourceFile, is_world};

const FILE: SourceFile = SourceFile::Dsr;

#[derive(Clone, Copy)]
#[repr(u32)]
enum Way {
    Drop,
    Stack,
    Redirect,
}

/// The flags of a new flow to [`Packet::target`]. Without any, its replies come back through this node.
#[inline(never)]
pub fn flags_for<F: FamilyMaps>(packet: &Packet<F>) -> u16 {
    let client = ipcache::resolve::<F>(&packet.flow.saddr);
    if !is_world(client.identity) || client.tunnel != 0 || ipcache::resolve::<F>(&packet.target.daddr).behind() == 0 {
        return 0;
    }
    if packet.proto != TCP || packet.is_syn() {
        return if (packet.proto == TCP || packet.proto == UDP) && option::fits(packet) { CtFlags::DIRECT } else { 0 };
    }
    // If this node has known the connection, its backend is gone. The next one resets it, and the client must get that.
    let is_known = F::nat().get(&packet.flow).is_some_and(|old| old.backend_id != 0 && old.lifetime > clock::now());
    if is_known { 0 } else { CtFlags::DIRECT | CtFlags::MOVED }
}

/// For an ICMP error about a flow that this node does not know. Routers spread their errors over nodes by another hash than the
/// flows, but with Maglev every node can tell the backend.
#[inline(always)]
pub fn pass_on_error<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Result<(), Fault> {
    if DIRECT_RETURN.load() == 0 || subprogram!(find_backend4, find_backend6, find_backend(skb, packet)) == 0 {
        return Ok(());
    }
    nat::apply(skb, packet)
}

#[inline(always)]
fn find_backend<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>) -> bool {
    let (addr, port, proto) = (packet.flow.daddr, packet.flow.dport, packet.flow.proto);
    packet.service = ServiceKey { addr, port, slot: 0, proto, scope: ServiceScope::OUTSIDE, pad: 0 };
    let Some(service) = lb::frontend(packet) else { return false };
    let is_certain = service.flags & ServiceFlags::MAGLEV != 0 || service.count == 1;
    if service.flags & ServiceFlags::DIRECT_RETURN == 0 || !is_certain {
        return false;
    }
    // A global function must use its context, or the compiler does not pass it.
    let hash = skb.forget(select::hash::<F>(&packet.flow, service.affinity_secs().is_none()));
    let Some(id) = select::by_draw::<F>(&mut packet.service, &service, hash) else { return false };
    packet.nat_flags = CtFlags::DIRECT_RETURN;
    lb::to_backend(packet, id).is_some()
}

/// For a translated packet: adds the option if its flow needs that. Returns whether the packet is redirected.
#[inline(always)]
pub fn forward<F: Family>(skb: Skb, packet: &mut Packet<F>) -> Result<bool, Fault> {
    if packet.nat_flags & CtFlags::DIRECT_RETURN == 0 {
        return Ok(false);
    }
    let way = match GENEVE_OPTION.load() {
        0 => subprogram!(forward_directly4, forward_directly6, choose_way(skb, packet)),
        _ => subprogram!(forward_by_geneve4, forward_by_geneve6, by_geneve(skb, packet)),
    };
    match way {
        way if way == Way::Drop as u32 => Err(fault!(INVALID_PACKET)),
        way => Ok(way == Way::Redirect as u32),
    }
}

#[inline(always)]
pub fn needs_option<F: Family>(packet: &Packet<F>) -> bool {
    packet.is_syn() || packet.proto == UDP || (packet.proto == TCP && packet.nat_flags & CtFlags::MOVED != 0)
}

/// All packets take the tunnel at once, with native routing too: the stack would lose the option.
#[inline(always)]
fn by_geneve<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Way {
    let node = ipcache::resolve::<F>(&packet.daddr()).behind();
    if node == 0 || !F::decrement(skb, &mut packet.header) {
        return Way::Stack;
    }
    packet.dirty = true;
    let is_sent = rewrite::flush(skb, packet).is_ok()
        && skb.frame()
        && encap::send(skb, node, F::world()).is_ok()
        && (!needs_option(packet) || geneve_option::add(skb, packet));
    if is_sent { Way::Redirect } else { Way::Drop }
}

#[inline(always)]
fn choose_way<F: FamilyMaps + Rewrite>(skb: Skb, packet: &mut Packet<F>) -> Way {
    let is_first = packet.is_syn() || packet.proto == UDP;
    // An option of the client's own would be believed.
    if option::read(skb, packet).is_some()
        || (needs_option(packet) && option::fits(packet) && !option::add(skb, packet))
    {
        return Way::Drop;
    }
    // To a firewall that sees no reply, all later packets of a connection are invalid, and so are errors about it.
    if is_first || (packet.proto != TCP && packet.icmp != Icmp::Error) {
        return Way::Stack;
    }
    let backend = ipcache::resolve::<F>(&packet.daddr());
    if backend.behind() == 0 || !F::decrement(skb, &mut packet.header) {
        return Way::Stack;
    }
    packet.dirty = true;
    if rewrite::flush(skb, packet).is_err() {
        return Way::Drop;
    }
    let is_sent = match encap::node_of(&backend) {
        0 => {
            let mut hop = NextHop::between::<F>(&packet.saddr(), &packet.daddr(), skb.ifindex());
            if hop.look_up(skb.0.cast()) == Found::Nothing {
                return Way::Stack;
            }
            hop.redirect(skb)
        }
        tunnel => skb.frame() && encap::send(skb, tunnel, F::world()).is_ok(),
    };
    if is_sent { Way::Redirect } else { Way::Drop }
}
