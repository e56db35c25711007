//! The headers of the tunnel over IPv4, as the kernel's devices write them.

use crate::{
    checksum,
    family::{ETH, Family, Header4, V4},
    globals::{GENEVE, TUNNEL_PORT},
    packet::UDP,
};
use ebpf_abi::Addr4;

/// What the tunnel puts before a frame.
pub const TUNNEL_HEADERS: u32 = ETH + size_of::<Outer>() as u32;
const TTL: u8 = 64;

/// All between the two Ethernet headers.
#[repr(C)]
pub struct Outer {
    pub ip: Header4,
    ports: [u16; 2],
    udp_len: u16,
    udp_check: u16,
    flags: u32,
    vni: u32,
}

impl Outer {
    /// Writes all but the IP header's `tos` and `id`, for a frame of `len` bytes.
    #[inline(always)]
    pub fn write(&mut self, nodes: [Addr4; 2], port: u16, len: u32, vni: u32) {
        let (ip, len) = (&mut self.ip, (len + size_of::<Self>() as u32) as u16);
        (ip.version_ihl, ip.len, ip.fragment, ip.ttl, ip.proto, ip.check) = (0x45, len.to_be(), 0, TTL, UDP, 0);
        [ip.saddr, ip.daddr] = nodes;
        self.ip.check = self.checksum();
        self.ports = [port, TUNNEL_PORT.load().to_be()];
        (self.udp_len, self.udp_check) = ((len - size_of::<Header4>() as u16).to_be(), 0);
        (self.flags, self.vni) = (flags(), (vni << 8).to_be());
    }

    #[inline(always)]
    pub fn is_ours(&self) -> bool {
        V4::plain_protocol(&self.ip) == Some(UDP)
            && self.ports[1] == TUNNEL_PORT.load().to_be()
            && self.flags == flags()
    }

    /// Whether it is right for a packet of `len` bytes. A checksum of UDP is left to the stack.
    #[inline(always)]
    pub fn is_intact(&self, len: u32) -> bool {
        V4::total_len(&self.ip) == len
            && u32::from(u16::from_be(self.udp_len)) + size_of::<Header4>() as u32 == len
            && (self.udp_check, u32::from_be(self.vni) as u8, self.checksum()) == (0, 0, 0)
    }

    #[inline(always)]
    pub fn vni(&self) -> u32 {
        u32::from_be(self.vni) >> 8
    }

    #[inline(always)]
    fn checksum(&self) -> u16 {
        // SAFETY: the header is made of so many words.
        let words = unsafe { &*(&raw const self.ip).cast::<[u16; 10]>() };
        checksum::fold(words.iter().map(|word| u32::from(*word)).sum())
    }
}

/// The word before the VNI: VXLAN's flag for it, or Geneve without options and with an Ethernet frame.
#[inline(always)]
fn flags() -> u32 {
    if GENEVE.load() == 0 { 0x0800_0000u32.to_be() } else { 0x6558u32.to_be() }
}
