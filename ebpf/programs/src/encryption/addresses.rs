//! Whose an address is, and what is encrypted with its node.

use crate::{
    family::{Family, V4},
    family_maps::FamilyMaps,
    ipcache,
    maps::{CONFIG, ENCRYPTED_RANGES, ENCRYPTION_PEERS, TUNNELS},
    ranges,
};
use ebpf_abi::{
    Addr6, ConfigCell, EncryptedList, EncryptionPeer, IpcacheEntry, Protected, is_numbered_tunnel, is_world, reserved,
};

#[inline(always)]
pub(super) fn is_in_list<F: Family>(list: EncryptedList, addr: &F::Addr) -> bool {
    ranges::contain::<F>(&ENCRYPTED_RANGES, list as u16, *addr)
}

/// Whether no other node is known to have the address, while unknown nodes are not reached in the clear. One may have taken an
/// address from this node while the agent is down.
#[inline(always)]
pub(super) fn is_unknown(entry: &IpcacheEntry) -> bool {
    entry.tunnel == 0
        && (is_world(entry.identity) || entry.identity == reserved::HOST)
        && stranger().sent != Protected::NOTHING
}

/// Another node's pod sends through this one to a gateway's destination, or to a node port's backend.
#[inline(always)]
pub(super) fn is_pod<F: FamilyMaps>(addr: &F::Addr) -> bool {
    is_own_pod::<F>(addr) || ipcache::resolve::<F>(addr).behind() != 0
}

/// Whether this node would encrypt a packet for another node's pod, and so vouch for its source.
#[inline(always)]
pub(super) fn leads_to_encrypted_pod<F: FamilyMaps>(destination: &F::Addr) -> bool {
    let entry = ipcache::resolve::<F>(destination);
    entry.behind() != 0 && peer_behind(&entry).sent != Protected::NOTHING
}

/// The node's router and ingress addresses count too.
#[inline(never)]
pub(super) fn is_own_pod<F: FamilyMaps>(addr: &F::Addr) -> bool {
    F::in_pod_cidr(addr) == Some(true)
        || F::endpoints().get_ptr(addr).is_some()
        // SAFETY: the value is read at once.
        || unsafe { F::ipcache().get(addr) }.is_some_and(|row| row.identity == reserved::INGRESS && row.tunnel == 0)
}

#[inline(always)]
pub(super) fn peer(node: &Addr6) -> Option<EncryptionPeer> {
    // SAFETY: the value is copied at once.
    unsafe { ENCRYPTION_PEERS.get(node) }.copied()
}

/// The node that has an address. Nothing is protected for addresses outside of the mesh.
#[inline(always)]
pub(super) fn peer_behind(entry: &IpcacheEntry) -> EncryptionPeer {
    if entry.tunnel == 0 {
        return EncryptionPeer::default();
    }
    let found = match is_numbered_tunnel(entry.tunnel) {
        // SAFETY: the value is used at once.
        true => unsafe { TUNNELS.get(entry.tunnel) }.and_then(peer),
        false => peer(&V4::widen(entry.tunnel)),
    };
    found.unwrap_or_else(stranger)
}

/// A node without a row.
#[inline(always)]
pub(super) fn stranger() -> EncryptionPeer {
    let begins = CONFIG.get(ConfigCell::BeginsEncryption as u32) == Some(&1);
    let limit = if begins { Protected::NOTHING } else { Protected::PODS_AND_NODES };
    EncryptionPeer { sent: limit, received: limit, number: 0 }
}
