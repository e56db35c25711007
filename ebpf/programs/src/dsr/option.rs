//! The IP option that names a packet's frontend.

use crate::{
    checksum,
    family::Family,
    packet::{Fragment, Packet},
    skb::{Skb, l3},
};

/// The longest frame that gets the option. It fits a tunnel over an MTU of 1,400, and holds the first datagram of most QUIC clients.
const MAX_LEN: u32 = 1320;

/// The option of IPv4, with Cilium's number.
#[repr(C)]
#[derive(Clone, Copy)]
struct Option4 {
    head: [u8; 2],
    port: u16,
    addr: u32,
}
const HEAD4: [u8; 2] = [0x9a, 8];

/// A destination options header of IPv6 with one option.
#[repr(C)]
#[derive(Clone, Copy)]
struct Option6 {
    next: u8,
    head: [u8; 3],
    addr: [u32; 4],
    port: u16,
    pad: u16,
}
const HEAD6: [u8; 3] = [2, 0x1b, 20];

#[inline(always)]
fn at<F: Family>() -> u32 {
    l3() + size_of::<F::Header>() as u32
}

#[inline(always)]
pub fn fits<F: Family>(packet: &Packet<F>) -> bool {
    packet.fragment == Fragment::Whole && packet.l4 == at::<F>() && packet.len <= MAX_LEN
}

#[inline(always)]
pub fn len<F: Family>() -> u32 {
    (if F::V6 { size_of::<Option6>() } else { size_of::<Option4>() }) as u32
}

/// A packet's buffer.
pub trait Insert: Copy {
    /// Replaces the IP header by both.
    fn insert<F: Family, T: Copy + 'static>(self, header: &F::Header, option: &T) -> bool;
}

impl Insert for Skb {
    #[inline(always)]
    fn insert<F: Family, T: Copy + 'static>(self, header: &F::Header, option: &T) -> bool {
        self.insert_after_ip_header(size_of::<T>() as u32)
            && self.store_summed(l3(), header)
            && self.store_summed(at::<F>(), option)
    }
}

/// Adds [`Packet::service`].
#[inline(always)]
pub fn add<F: Family>(buffer: impl Insert, packet: &mut Packet<F>) -> bool {
    let (addr, port) = (F::widen(packet.service.addr), packet.service.port);
    match F::V6 {
        true => insert(buffer, packet, &Option6 { next: packet.proto, head: HEAD6, addr, port, pad: 0 }),
        false => insert(buffer, packet, &Option4 { head: HEAD4, port, addr: addr[3] }),
    }
}

#[inline(always)]
fn insert<F: Family, T: Copy + 'static>(buffer: impl Insert, packet: &mut Packet<F>, option: &T) -> bool {
    F::count_option(&mut packet.header, size_of::<T>() as u16, checksum::add(0, option));
    buffer.insert::<F, T>(&packet.header, option)
}

/// The frontend's address and port, if the packet has the option and no other.
#[inline(always)]
pub fn read<F: Family>(skb: Skb, packet: &Packet<F>) -> Option<(F::Addr, u16)> {
    if packet.l4 != at::<F>() + len::<F>() {
        return None;
    }
    if F::V6 {
        let option = skb.load_far::<Option6>(at::<F>())?;
        matches!(option.head, HEAD6).then_some((F::narrow(option.addr), option.port))
    } else {
        let option = skb.load_far::<Option4>(at::<F>())?;
        matches!(option.head, HEAD4).then_some((F::narrow([option.addr; 4]), option.port))
    }
}
