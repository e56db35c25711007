//! Chooses the way from a pod to another node's address, so that both directions of a flow take the same one.
//!
//! With the pod's address on the underlay, replies would come back through the tunnel. Reverse path filters, firewalls that
//! track connections and the source checks of clouds all end such a flow. So it is masqueraded, or else takes the tunnel.

use crate::{
    encryption,
    family_maps::FamilyMaps,
    globals::{HOST_FIREWALL, MASQUERADES_TO_NODES},
    ipcache,
    maps::NO_MASQUERADE,
    nat,
    packet::Packet,
    ranges,
    skb::Skb,
    subprogram::subprogram,
};
use ebpf_abi::{CtEntry, CtFlags, CtScope, is_remote_node};

/// For a packet to the identity `destination`, to which a tunnel leads. Returns whether it is left to the host's stack instead.
#[inline(always)]
pub fn is_masqueraded<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, destination: u32, is_new: bool) -> bool {
    nat::is_on::<F>()
        && is_remote_node(destination)
        && subprogram!(to_node4, to_node6, decide(skb, packet, is_new)) != 0
}

/// A flow keeps its way, unless it is clear only because its node was not known.
/// Replies have no entry of this scope, and go back through the tunnel.
#[inline(always)]
fn decide<F: FamilyMaps>(skb: Skb, packet: &mut Packet<F>, is_new: u32) -> bool {
    packet.begin_rewrite();
    packet.flow.scope = CtScope::OUT;
    // A global function must use its context, or the compiler does not pass it.
    let begins = skb.forget(is_new) != 0 && may_masquerade(packet);
    let Some(CtEntry { flags, .. }) = F::ct().get(&packet.flow) else { return false };
    if begins {
        *flags |= CtFlags::MASQUERADED;
    }
    *flags & (CtFlags::MASQUERADED | CtFlags::WHILE_ENCRYPTING) == CtFlags::MASQUERADED
}

#[inline(always)]
fn may_masquerade<F: FamilyMaps>(packet: &Packet<F>) -> bool {
    // The other node's firewall must see the pod's identity, and only the tunnel is encrypted.
    F::masquerades()
        && MASQUERADES_TO_NODES.load() != 0
        && HOST_FIREWALL.load() == 0
        && !encryption::is_on()
        && (packet.has_ports() || packet.is_echo_request())
        && ipcache::resolve::<F>(&packet.daddr()).behind() == 0
        && !ranges::contain::<F>(&NO_MASQUERADE, 0, packet.daddr())
}
