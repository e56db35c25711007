//! The source that the node itself would take for a packet's destination at this device.

use crate::{
    family::Family,
    maps::{SOURCES, UPLINKS},
    packet::Packet,
    skb::Skb,
    subprogram::subprogram,
};
use aya_ebpf::helpers::generated::bpf_map_lookup_elem;
use core::ptr::from_ref;
use ebpf_abi::{Addr6, AtDevice, LpmKey};

/// Makes it the source of [`Packet::target`]; false if the node has none.
#[inline(always)]
pub fn choose<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    subprogram!(choose_source4, choose_source6, set_target(skb, packet)) != 0
}

#[inline(always)]
fn set_target<F: Family>(skb: Skb, packet: &mut Packet<F>) -> bool {
    find::<F>(skb.ifindex(), packet.daddr(), &mut packet.target.saddr)
}

/// The same for any device and destination.
#[inline(always)]
pub fn find<F: Family>(ifindex: u32, destination: F::Addr, source: &mut F::Addr) -> bool {
    let addr = AtDevice { ifindex, v6: F::V6.into(), addr: F::widen(destination) };
    let key = LpmKey { prefix_len: AtDevice::BITS, addr };
    // SAFETY: the key has the map's key size; both values are copied at once.
    *source = unsafe {
        match bpf_map_lookup_elem(from_ref(&SOURCES).cast_mut().cast(), from_ref(&key).cast()).cast::<Addr6>().as_ref()
        {
            Some(source) => F::narrow(*source),
            None => match UPLINKS.get(ifindex) {
                Some(uplink) => F::of_uplink(uplink),
                None => return false,
            },
        }
    };
    !F::is_none(source)
}
