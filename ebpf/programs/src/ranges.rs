//! Lists of address ranges.

use crate::{family::Family, maps::Ranges};
use aya_ebpf::helpers::generated::bpf_map_lookup_elem;
use core::ptr::from_ref;
use ebpf_abi::{Listed, LpmKey};

/// Whether a range in the list of `rev_nat` has the address.
#[inline(always)]
pub fn contain<F: Family>(map: &Ranges, rev_nat: u16, addr: F::Addr) -> bool {
    let key = LpmKey { prefix_len: Listed::BITS, addr: Listed { rev_nat, v6: F::V6.into(), addr: F::widen(addr) } };
    // SAFETY: the key has the map's key size.
    !unsafe { bpf_map_lookup_elem(from_ref(map).cast_mut().cast(), from_ref(&key).cast()) }.is_null()
}
