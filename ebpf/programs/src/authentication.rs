//! Whether the node that hosts an address has proved that it hosts an identity. The agent writes the proofs.

use crate::{
    family::{Family, V4, V6},
    family_maps::FamilyMaps,
    ipcache,
    maps::{AUTH, TUNNELS},
};
use ebpf_abi::{IpcacheEntry, Proof, is_numbered_tunnel, is_remote_node, reserved};

#[inline(always)]
pub fn is_proved<F: Family>(identity: u32, addr: F::Addr) -> bool {
    let [first, second, third, last] = F::widen(addr);
    let pair = |low: u32, high: u32| u64::from(low) | u64::from(high) << 32;
    0 != if F::V6 { proved6(identity, pair(first, second), pair(third, last)) } else { proved4(identity, last) }
}

/// Global functions are verified once. Before Linux 5.12 they take no pointers.
#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn proved4(identity: u32, addr: u32) -> u32 {
    u32::from(look_up::<V4>(identity, &addr))
}

#[unsafe(no_mangle)]
#[inline(never)]
extern "C" fn proved6(identity: u32, front: u64, back: u64) -> u32 {
    u32::from(look_up::<V6>(identity, &[front as u32, (front >> 32) as u32, back as u32, (back >> 32) as u32]))
}

#[inline(always)]
fn look_up<F: FamilyMaps>(identity: u32, addr: &F::Addr) -> bool {
    // A node needs no proof from itself.
    if identity == reserved::HOST || F::endpoints().get_ptr(addr).is_some() {
        return true;
    }
    let IpcacheEntry { identity: of_address, tunnel, .. } = ipcache::resolve::<F>(addr);
    // A node port passes on the identity of a client on any node, for which this node's proof says nothing.
    if is_remote_node(of_address) {
        return false;
    }
    // SAFETY: the value is copied at once.
    let node =
        if is_numbered_tunnel(tunnel) { unsafe { TUNNELS.get(tunnel) }.copied() } else { Some(V4::widen(tunnel)) };
    node.is_some_and(|node| AUTH.get_ptr(Proof { node, identity }).is_some())
}
