//! The option of Geneve that names a packet's frontend, in Cilium's form.

use crate::{family::Family, packet::Packet, skb::Skb};
use aya_ebpf::helpers::generated::{bpf_skb_get_tunnel_opt, bpf_skb_set_tunnel_opt};

/// Class 0x014B and type 0x81. The length in words follows.
const HEAD: u32 = 0x014b_8100;

#[repr(C)]
struct Frontend<A> {
    head: u32,
    addr: A,
    port: u16,
    pad: u16,
}

#[inline(always)]
fn head<F: Family>() -> u32 {
    (HEAD | (size_of::<Frontend<F::Addr>>() as u32 / 4 - 1)).to_be()
}

/// Adds [`Packet::service`] to a packet that has its tunnel key.
#[inline(always)]
pub fn add<F: Family>(skb: Skb, packet: &Packet<F>) -> bool {
    let mut option = Frontend { head: head::<F>(), addr: packet.service.addr, port: packet.service.port, pad: 0 };
    // SAFETY: the size is the option's.
    unsafe { bpf_skb_set_tunnel_opt(skb.0, (&raw mut option).cast(), size_of_val(&option) as u32) == 0 }
}

/// The frontend's address and port, if the packet has come through the tunnel with the option and no other.
#[inline(always)]
pub fn read<F: Family>(skb: Skb) -> Option<(F::Addr, u16)> {
    let mut option = Frontend { head: 0, addr: F::narrow([0; 4]), port: 0, pad: 0 };
    // SAFETY: the size is the option's. The helper clears what it does not fill.
    unsafe { bpf_skb_get_tunnel_opt(skb.0, (&raw mut option).cast(), size_of_val(&option) as u32) };
    (option.head == head::<F>()).then_some((option.addr, option.port))
}
