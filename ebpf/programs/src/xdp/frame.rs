//! A frame in a driver's buffer. The kernel offers neither tunnels nor routing there, only a look at its routes.

use crate::{
    family::{ETH, Family, Header4, V4},
    globals::{GENEVE, TUNNEL_PORT, USES_TUNNEL},
    next_hop::{Found, NextHop},
    packet::UDP,
    skb::opaque,
    source_port,
};
use aya_ebpf::{bindings::xdp_md, helpers::generated::bpf_xdp_adjust_head};
use core::ptr::read_volatile;
use ebpf_abi::Addr4;

/// What the tunnel over IPv4 puts before a frame.
pub const TUNNEL_HEADERS: u32 = ETH + size_of::<Tunnel>() as u32;

/// The word before the VNI: VXLAN's flag for it, or Geneve without options and with an Ethernet frame.
#[inline(always)]
fn first_word() -> u32 {
    if GENEVE.load() == 0 { 0x0800_0000u32.to_be() } else { 0x6558u32.to_be() }
}

#[repr(C)]
struct Tunnel {
    ip: Header4,
    udp: [u16; 4],
    vxlan: [u32; 2],
}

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
        let is_ours = |tunnel: &mut Tunnel| {
            V4::plain_protocol(&tunnel.ip) == Some(UDP)
                && tunnel.udp[1] == TUNNEL_PORT.load().to_be()
                && tunnel.vxlan[0] == first_word()
        };
        USES_TUNNEL.load() != 0 && self.ethertype(0) == Some(V4::ETHERTYPE) && self.at(ETH).is_some_and(is_ours)
    }

    /// Finds the MAC addresses for a packet, if it fits this device and leaves through it to a known neighbour.
    #[inline(never)]
    pub fn route<F: Family>(self, source: &F::Addr, destination: &F::Addr, len: u32, macs: &mut [u16; 6]) -> bool {
        let mut hop = NextHop::between::<F>(source, destination, self.ifindex());
        hop.len = len as u16;
        let result = hop.look_up(self.0.cast());
        let (to, from) = (hop.destination_mac, hop.source_mac);
        *macs = [to[0], to[1], to[2], from[0], from[1], from[2]];
        result == Found::Neighbour && hop.ifindex == self.ifindex()
    }

    /// Removes the first bytes.
    #[inline(always)]
    pub fn cut(self, bytes: u32) -> bool {
        // SAFETY: the helper checks the length.
        bytes == 0 || unsafe { bpf_xdp_adjust_head(self.0, bytes as i32) } == 0
    }

    /// Puts the frame of `len` bytes into the tunnel between two nodes. `hash` spreads flows over the network's paths.
    #[inline(never)]
    pub fn add_tunnel(self, [from, to]: &[Addr4; 2], len: u32, hash: u16, vni: u32) -> bool {
        // SAFETY: the helper checks the length.
        if unsafe { bpf_xdp_adjust_head(self.0, -(TUNNEL_HEADERS as i32)) } != 0 {
            return false;
        }
        let payload = (len as usize + size_of::<Tunnel>() - size_of::<Header4>()) as u16;
        let ip = V4::header(*from, *to, UDP, payload);
        let Some(tunnel) = self.at::<Tunnel>(ETH) else { return false };
        let udp = [(hash | source_port::LOWEST).to_be(), TUNNEL_PORT.load().to_be(), payload.to_be(), 0];
        *tunnel = Tunnel { ip, udp, vxlan: [first_word(), (vni << 8).to_be()] };
        self.at(ETH - 2).map(|ethertype| *ethertype = V4::ETHERTYPE.to_be()).is_some()
    }

    #[inline(always)]
    pub fn set_macs(self, macs: &[u16; 6]) -> bool {
        self.at(0).map(|place| *place = *macs).is_some()
    }
}
