//! Decides whether a packet may pass in the clear: as it arrives, leaves, or comes out of the tunnel.

use super::{
    CONTINUE, DONE, DROP, REDIRECTED,
    addresses::{is_in_list, is_own_pod, is_pod, is_unknown, leads_to_encrypted_pod, peer, peer_behind, stranger},
    headers::Headers,
    is_at_wireguard,
};
use crate::{
    encap,
    family::Family,
    family_maps::FamilyMaps,
    globals::IPSEC,
    ipcache,
    maps::CONFIG,
    next_hop::{Found, LOOPBACK_DEVICE, NextHop},
    packet::TCP,
    quote,
    skb::{ACT_REDIRECT, Skb},
};
use aya_ebpf::helpers::generated::bpf_redirect;
use ebpf_abi::{ConfigCell, EncryptedList, IpcacheEntry, Mark, Protected, is_world};

const SSH: u16 = 22;

#[inline(always)]
pub(super) fn check_arrival<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    // Read first: behind the branch, the compiler would share the field's address with the write, which the verifier refuses.
    let is_decrypted = Mark(skb.mark()).is_decrypted();
    if is_at_wireguard(skb) {
        skb.set_mark(Mark::DECRYPTED);
        return if headers.is_tunnel() { DONE } else { CONTINUE };
    }
    // IPsec sends a packet through its device once more when it has decrypted it.
    if is_decrypted {
        return CONTINUE;
    }
    if headers.is_encrypted()
        && let Some(peer) = peer(&F::widen(headers.source))
        && ipcache::is_of_host::<F>(&headers.destination)
    {
        if IPSEC.load() != 0 {
            skb.set_mark(Mark::of_ipsec_peer(peer.number));
        }
        return DONE;
    }
    // The tunnel's packets are checked where they come out of it, because they can get there through any device.
    let remote = ipcache::resolve::<F>(&headers.source);
    let limit = peer_behind(&remote).received;
    if remote.behind() != 0
        && is_in_list::<F>(EncryptedList::ClearDestinations, &headers.destination)
        && !is_pod::<F>(&headers.destination)
    {
        return CONTINUE;
    }
    // Whatever else its destination is: a load balancer or a route would take it on to a pod, with the identity of its source.
    if is_own_pod::<F>(&headers.source) || (remote.behind() != 0 && limit >= Protected::PODS_AND_NODES) {
        return DROP;
    }
    if limit >= Protected::PODS_AND_NODES && leads_to_encrypted_pod::<F>(&headers.destination) {
        return DROP;
    }
    if is_protected(headers, &headers.destination, &remote, limit) {
        return DROP;
    }
    // A pod may still have flows with such an address, and would take the packet for a reply.
    let is_forged = is_unknown(&remote)
        && (is_in_list::<F>(EncryptedList::Pods, &headers.source)
            || is_in_list::<F>(EncryptedList::Nodes, &headers.source))
        && (is_own_pod::<F>(&headers.destination) || leads_to_encrypted_pod::<F>(&headers.destination));
    if is_forged { DROP } else { CONTINUE }
}

#[inline(always)]
pub(super) fn check_sender<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    if skb.ingress_ifindex() == 0 && headers.is_tunnel() {
        let peer = peer(&F::widen(headers.destination));
        return match is_at_wireguard(skb) {
            // The device would drop it too, but not tell anybody.
            true if peer.is_none() => DROP,
            true => DONE,
            false if peer.unwrap_or_else(stranger).sent == Protected::NOTHING => CONTINUE,
            false => DROP,
        };
    }
    if headers.is_encrypted() && peer(&F::widen(headers.destination)).is_some() && !is_own_pod::<F>(&headers.source) {
        return DONE;
    }
    let is_closed = if is_in_list::<F>(EncryptedList::Pods, &headers.destination) {
        is_held_to_ranges(headers)
    } else {
        is_in_list::<F>(EncryptedList::Nodes, &headers.destination) && is_pod::<F>(&headers.source)
    };
    // A node that is not known, or its pod, would get the packet by the default route.
    if is_closed && is_unknown(&ipcache::resolve::<F>(&headers.destination)) { DROP } else { CONTINUE }
}

/// Whether a packet's sender reaches only known nodes in the ranges of pods. A range that is too wide must cut the node off neither
/// from its stores nor from its administrators.
#[inline(always)]
fn is_held_to_ranges<F: FamilyMaps>(headers: &Headers<F>) -> bool {
    if is_pod::<F>(&headers.source) {
        return true;
    }
    if CONFIG.get(ConfigCell::HostKeepsToRanges as u32) != Some(&1) {
        return false;
    }
    let answers_ssh = headers.proto == TCP && headers.ports[0] == SSH.to_be();
    !ipcache::is_of_host::<F>(&headers.source) || !(answers_ssh || headers.leads_to_keys())
}

#[inline(always)]
pub(super) fn check_departure<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    if is_at_wireguard(skb) {
        let is_own = is_own_pod::<F>(&headers.source) || !is_world(ipcache::resolve::<F>(&headers.source).identity);
        return if is_own { CONTINUE } else { pass_by(skb, headers) };
    }
    let remote = ipcache::resolve::<F>(&headers.destination);
    let limit = peer_behind(&remote).sent;
    if skb.ingress_ifindex() != 0 && is_misled::<F>(headers, limit) {
        return DROP;
    }
    // The first fragment may have been dropped, and the others have most of the text.
    let is_bare_fragment = headers.is_later_fragment && limit == Protected::ALL && !Mark(skb.mark()).is_encrypted();
    if is_protected(headers, &headers.source, &remote, limit)
        || (is_bare_fragment && ipcache::is_of_host::<F>(&headers.source))
    {
        let is_between_nodes = limit == Protected::ALL && remote.behind() == 0 && !is_own_pod::<F>(&headers.source);
        return if is_between_nodes && headers.proto == TCP && !headers.opens { into_wireguard() } else { DROP };
    }
    // The packet that an error quotes may have come encrypted.
    let may_leak =
        limit != Protected::NOTHING && quote::is_error::<F>(headers.proto, headers.ports[0].to_ne_bytes()[0]);
    if may_leak && !headers.is_later_fragment && !quote::shorten::<F>(skb, &headers.source, &headers.destination) {
        DROP
    } else {
        CONTINUE
    }
}

/// Whether a packet that has come encrypted would go on in the clear: its address has moved to another node, or the route to this
/// node's pods is missing. `limit` is that of its destination.
#[inline(always)]
fn is_misled<F: FamilyMaps>(headers: &Headers<F>, limit: u8) -> bool {
    let sender = ipcache::resolve::<F>(&headers.source);
    let received = peer_behind(&sender).received;
    let is_of_pod = sender.behind() != 0 && received >= Protected::PODS_AND_NODES;
    (is_of_pod && limit != Protected::NOTHING)
        || (received != Protected::NOTHING && is_own_pod::<F>(&headers.destination))
}

/// Routing sees the port of a reply before it is translated. If that is a clear one and the final one is not, it has chosen the card.
#[inline(always)]
fn into_wireguard() -> u32 {
    let Some(both) = CONFIG.get(ConfigCell::WireguardDevices as u32) else { return DROP };
    // SAFETY: plain numbers.
    if unsafe { bpf_redirect(*both as u32, 0) } == ACT_REDIRECT.into() { REDIRECTED } else { DROP }
}

/// The peer accepts only our own addresses. A client outside that keeps its address, as with DSR, came in the clear anyway.
#[inline(always)]
fn pass_by<F: Family>(skb: Skb, headers: &Headers<F>) -> u32 {
    let mut hop = NextHop::between::<F>(&headers.source, &headers.destination, LOOPBACK_DEVICE);
    hop.len = 1;
    if hop.look_up_in_main_table(skb.0.cast()) != Found::Nothing && hop.redirect(skb) { REDIRECTED } else { DROP }
}

#[inline(always)]
pub(super) fn check_clear_tunnel<F: FamilyMaps>(skb: Skb, headers: &Headers<F>) -> u32 {
    // A fragment that had to wait has lost its tunnel key, and was checked when it came.
    let Some(sender) = encap::sender(skb) else { return CONTINUE };
    if peer(&sender).unwrap_or_else(stranger).received != Protected::NOTHING {
        return DROP;
    }
    // Anybody can send with the address of a node that does not encrypt.
    let claimed = ipcache::resolve::<F>(&headers.source);
    if peer_behind(&claimed).received == Protected::NOTHING { CONTINUE } else { DROP }
}

/// Whether a packet between an address of this node and one of another is within the `limit`.
#[inline(always)]
fn is_protected<F: FamilyMaps>(headers: &Headers<F>, local: &F::Addr, remote: &IpcacheEntry, limit: u8) -> bool {
    if limit == Protected::NOTHING {
        return false;
    }
    let kind = match (is_own_pod::<F>(local), remote.behind() != 0) {
        (true, true) => Protected::PODS,
        (true, false) => Protected::PODS_AND_NODES,
        (false, _) if !ipcache::is_of_host::<F>(local) => return false,
        (false, true) => Protected::PODS_AND_NODES,
        (false, false) if limit < Protected::ALL || headers.stays_clear() => return false,
        (false, false) => Protected::ALL,
    };
    kind <= limit
}
