//! Finds the identity of an address: first in the exact entries, which cost a quarter, then in the CIDRs.

use crate::family_maps::FamilyMaps;
use aya_ebpf::helpers::generated::bpf_map_lookup_elem;
use core::ffi::c_void;
use ebpf_abi::{IpcacheEntry, LpmKey, reserved};

/// Identity and tunnel endpoint of an address. Unknown addresses belong to the world.
#[inline(always)]
pub fn resolve<F: FamilyMaps>(addr: &F::Addr) -> IpcacheEntry {
    // SAFETY: the value is copied before any other map operation.
    if let Some(entry) = unsafe { F::ipcache().get(addr) } {
        return *entry;
    }
    let key = LpmKey { prefix_len: (size_of::<F::Addr>() * 8) as u32, addr: *addr };
    // SAFETY: the key has the map's key size; the value is copied at once.
    unsafe {
        let entry =
            bpf_map_lookup_elem(core::ptr::from_ref(F::ipcache_lpm()) as *mut c_void, (&raw const key) as *mut c_void)
                as *const IpcacheEntry;
        if !entry.is_null() {
            return *entry;
        }
    }
    IpcacheEntry { identity: F::world(), tunnel: 0, key: 0, flags: 0, pad: 0 }
}

/// Whether the node itself has an address.
#[inline(always)]
pub fn is_of_host<F: FamilyMaps>(addr: &F::Addr) -> bool {
    // SAFETY: the value is read at once.
    unsafe { F::ipcache().get(addr) }.is_some_and(|entry| entry.identity == reserved::HOST)
}
