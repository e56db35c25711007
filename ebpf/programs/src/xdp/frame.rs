//! A frame in a driver's buffer. The kernel offers neither tunnels nor routing there, only a look at its routes.

use crate::{
    family::{ETH, Family, Header4, V4},
    globals::{TUNNEL_PORT, USES_TUNNEL},
    packet::UDP,
    skb::opaque,
    source_port,
};
use aya_ebpf::{
    bindings::xdp_md,
    helpers::generated::{bpf_fib_lookup, bpf_xdp_adjust_head},
};
use core::ptr::read_volatile;
use ebpf_abi::{Addr4, Addr6};

/// What VXLAN over IPv4 puts before a frame.
pub const TUNNEL_HEADERS: u32 = ETH + size_of::<Tunnel>() as u32;
const HAS_VNI: u32 = 0x0800_0000u32.to_be();

#[repr(C)]
struct Tunnel {
    ip: Header4,
    udp: [u16; 4],
    vxlan: [u32; 2],
}

/// `struct bpf_fib_lookup`, without its unions.
#[repr(C)]
#[derive(Default)]
struct RouteQuery {
    family: u8,
    proto: u8,
    ports: [u16; 2],
    len: u16,
    ifindex: u32,
    class: u32,
    source: Addr6,
    destination: Addr6,
    vlan: u32,
    source_mac: [u16; 3],
    destination_mac: [u16; 3],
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
                && tunnel.vxlan[0] == HAS_VNI
        };
        USES_TUNNEL.load() != 0 && self.ethertype(0) == Some(V4::ETHERTYPE) && self.at(ETH).is_some_and(is_ours)
    }

    /// Finds the MAC addresses for a packet, if it fits this device and leaves through it to a known neighbour.
    #[inline(never)]
    pub fn route<F: Family>(self, source: &F::Addr, destination: &F::Addr, len: u32, macs: &mut [u16; 6]) -> bool {
        let place = |addr: &F::Addr| if F::V6 { F::widen(*addr) } else { [F::widen(*addr)[3], 0, 0, 0] };
        let mut query = RouteQuery {
            // AF_INET6 and AF_INET.
            family: if F::V6 { 10 } else { 2 },
            len: len as u16,
            ifindex: self.ifindex(),
            source: place(source),
            destination: place(destination),
            ..RouteQuery::default()
        };
        // SAFETY: the query has the kernel's layout, and the size is its own.
        let result =
            unsafe { bpf_fib_lookup(self.0.cast(), (&raw mut query).cast(), size_of::<RouteQuery>() as i32, 0) };
        let (to, from) = (query.destination_mac, query.source_mac);
        *macs = [to[0], to[1], to[2], from[0], from[1], from[2]];
        result == 0 && query.ifindex == self.ifindex()
    }

    /// Removes the first bytes.
    #[inline(always)]
    pub fn cut(self, bytes: u32) -> bool {
        // SAFETY: the helper checks the length.
        bytes == 0 || unsafe { bpf_xdp_adjust_head(self.0, bytes as i32) } == 0
    }

    /// Puts the frame of `len` bytes into VXLAN between two nodes. `hash` spreads flows over the network's paths.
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
        *tunnel = Tunnel { ip, udp, vxlan: [HAS_VNI, (vni << 8).to_be()] };
        self.at(ETH - 2).map(|ethertype| *ethertype = V4::ETHERTYPE.to_be()).is_some()
    }

    #[inline(always)]
    pub fn set_macs(self, macs: &[u16; 6]) -> bool {
        self.at(0).map(|place| *place = *macs).is_some()
    }
}
