//! A frame in a driver's buffer. The kernel offers neither tunnels nor routing there, only a look at its routes.

use crate::{
    dsr::option::Insert,
    family::{ETH, Family, V4},
    globals::USES_TUNNEL,
    maps::XDP_DEVICES,
    next_hop::{Found, NextHop},
    select,
    skb::{Buffer, opaque},
    source_port,
    tunnel::{Outer, TUNNEL_HEADERS},
};
use aya_ebpf::{bindings::xdp_md, helpers::generated::bpf_xdp_adjust_head};
use core::ptr::read_volatile;
use ebpf_abi::Addr4;

#[derive(Clone, Copy)]
#[repr(transparent)]
pub struct Frame(pub *mut xdp_md);

impl Frame {
    #[inline(always)]
    pub fn ifindex(self) -> u32 {
        // SAFETY: the kernel passes a valid context.
        unsafe { read_volatile(&raw const (*self.0).ingress_ifindex) }
    }

    /// The integers at `offset`. The verifier refuses their use once the frame's head has moved.
    #[inline(always)]
    pub fn at<T>(self, offset: u32) -> Option<&'static mut T> {
        // SAFETY: as in `Skb::near`.
        unsafe {
            let (data, end) = (read_volatile(&raw const (*self.0).data), read_volatile(&raw const (*self.0).data_end));
            let after = opaque(opaque(u64::from(data) + u64::from(offset)) + size_of::<T>() as u64);
            if after <= u64::from(end) { Some(&mut *((after - size_of::<T>() as u64) as *mut T)) } else { None }
        }
    }

    #[inline(always)]
    pub fn ethertype(self, start: u32) -> Option<u16> {
        self.at(start + ETH - 2).map(|ethertype| u16::from_be(*ethertype))
    }

    #[inline(always)]
    pub fn is_tunnel(self) -> bool {
        USES_TUNNEL.load() != 0
            && self.ethertype(0) == Some(V4::ETHERTYPE)
            && self.at::<Outer>(ETH).is_some_and(|outer| outer.is_ours())
    }

    /// Whether it has this device's MAC address. A switch that does not know an address sends the frame to every node.
    #[inline(always)]
    pub fn is_for_device(self) -> bool {
        // SAFETY: the value is read at once.
        let own = unsafe { XDP_DEVICES.get(self.ifindex()) };
        own.is_some_and(|own| self.at::<[u16; 3]>(0).is_some_and(|to| (0..3).all(|word| to[word] == own.mac[word])))
    }

    /// Finds the MAC addresses and the device for a packet, if it fits a device with XDP and goes to a known neighbour. Otherwise 0.
    #[inline(never)]
    pub fn route<F: Family>(self, source: &F::Addr, destination: &F::Addr, len: u32, macs: &mut [u16; 6]) -> u32 {
        let mut hop = NextHop::between::<F>(source, destination, self.ifindex());
        hop.len = len as u16;
        let is_usable = hop.look_up(self.0.cast()) == Found::Neighbour
            && (hop.ifindex == self.ifindex() || XDP_DEVICES.get_ptr(hop.ifindex).is_some());
        *macs = hop.macs();
        if is_usable { hop.ifindex } else { 0 }
    }

    /// Removes the first bytes, or with a negative number adds some.
    #[inline(always)]
    pub fn cut(self, bytes: i32) -> bool {
        // SAFETY: the helper checks the length.
        bytes == 0 || unsafe { bpf_xdp_adjust_head(self.0, bytes) } == 0
    }

    /// Puts the frame of `len` bytes into the tunnel between two nodes. `hash` spreads flows over the network's paths.
    #[inline(never)]
    pub fn add_tunnel(self, nodes: &[Addr4; 2], len: u32, hash: u16, vni: u32) -> bool {
        if !self.cut(-(TUNNEL_HEADERS as i32)) {
            return false;
        }
        let Some(outer) = self.at::<Outer>(ETH) else { return false };
        (outer.ip.tos, outer.ip.id) = (0, select::random() as u16);
        outer.write(*nodes, (hash | source_port::LOWEST).to_be(), len, vni);
        self.write(ETH - 2, &V4::ETHERTYPE.to_be())
    }

    #[inline(always)]
    pub fn write<T: Copy + 'static>(self, offset: u32, value: &T) -> bool {
        self.at(offset).map(|place| *place = *value).is_some()
    }
}

impl Buffer for Frame {
    #[inline(always)]
    fn forget(self, value: u32) -> u32 {
        value.wrapping_add(self.ifindex().wrapping_sub(self.ifindex()))
    }
}

impl Insert for Frame {
    #[inline(always)]
    fn insert<F: Family, T: Copy + 'static>(self, header: &F::Header, option: &T) -> bool {
        let Some(&mut ethernet) = self.at::<[u16; 7]>(0) else { return false };
        self.cut(-(size_of::<T>() as i32))
            && self.write(0, &ethernet)
            && self.write(ETH, header)
            && self.write(ETH + size_of::<F::Header>() as u32, option)
    }
}

/// As [`crate::subprogram::subprogram`].
macro_rules! xdp_subprogram {
    ($v4:ident, $v6:ident, $function:ident($frame:ident, $packet:ident $(, $number:ident)*)) => {
        crate::subprogram::subprogram!(
            @in crate::xdp::frame::Frame, xdp_md, $v4, $v6, $function($frame, $packet $(, $number)*)
        )
    };
}
pub(super) use xdp_subprogram;
