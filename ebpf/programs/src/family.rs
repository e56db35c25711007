//! What differs between IPv4 and IPv6: headers, addresses and a few constants. Their maps: `family_maps`.

use crate::checksum;
use crate::globals::{
    DUAL_STACK, HOST_ALIAS4, HOST_ALIAS6, LOOPBACK4, LOOPBACK6, MASQUERADE4, MASQUERADE6, POD_MASK4, POD_MASK6,
    POD_NET4, POD_NET6, ROUTER4, ROUTER6,
};
use core::mem::offset_of;
use ebpf_abi::{Addr4, Addr6, Endpoint, Fold, Uplink, reserved};

/// Length of an Ethernet header.
pub const ETH: u32 = 14;
/// The hop limit of our own packets.
const HOPS: u8 = 64;
pub const DESTINATION_OPTIONS: u8 = 60;

pub trait Family: Copy + 'static {
    type Addr: Fold;
    /// The fixed IP header.
    type Header: Copy;
    const V6: bool;
    const ETHERTYPE: u16;
    const ICMP: u8;
    const ECHO_REQUEST: u8;
    const ECHO_REPLY: u8;
    const REDIRECT: u8;
    /// Offset of the source address in the header. The destination follows it.
    const SADDR: u32;

    /// A new header for `payload` bytes.
    fn header(saddr: Self::Addr, daddr: Self::Addr, proto: u8, payload: u16) -> Self::Header;
    /// The address as maps of both families have it.
    fn widen(addr: Self::Addr) -> Addr6;
    fn narrow(addr: Addr6) -> Self::Addr;
    fn host_alias() -> Self::Addr;
    /// The packet's length from its IP header on.
    fn total_len(header: &Self::Header) -> u32;
    /// What follows the fixed header, if the packet may be forwarded and is whole as far as that header tells.
    fn plain_protocol(header: &Self::Header) -> Option<u8>;
    /// Replaces the addresses, and counts a hop.
    fn forward(header: &mut Self::Header, saddr: Self::Addr, daddr: Self::Addr);
    /// Replaces the addresses, whose sum changes by `difference`.
    fn set_addrs(header: &mut Self::Header, addrs: &[Self::Addr; 2], difference: u32);
    /// The two bits of explicit congestion notification.
    fn ecn(header: &Self::Header) -> u8;
    fn hops(header: &Self::Header) -> u8;
    /// The number of the next header, and its distance from this one.
    fn next(header: &Self::Header) -> (u8, u32);
    /// Announces an option of `len` bytes for the destination, whose words add up to `sum`.
    fn count_option(header: &mut Self::Header, len: u16, sum: u32);
    fn of_uplink(uplink: &Uplink) -> Self::Addr;
    fn masquerades() -> bool;
    fn saddr(header: &Self::Header) -> Self::Addr;
    fn daddr(header: &Self::Header) -> Self::Addr;
    /// The address this endpoint may send from.
    fn own(endpoint: &Endpoint) -> Self::Addr;
    fn router() -> Self::Addr;
    fn loopback() -> Self::Addr;
    /// Whether the address is in the node's pod CIDR; `None` if that is unknown.
    fn in_pod_cidr(addr: &Self::Addr) -> Option<bool>;
    /// Identity of an address that is not in the ipcache.
    fn world() -> u32;
    /// Whether two addresses are equal. `==` on arrays costs twice as much, because it first combines them into wider words.
    fn equal(one: Self::Addr, other: Self::Addr) -> bool;
    /// Whether an endpoint's address means that it has none of this family.
    fn is_none(addr: &Self::Addr) -> bool;
    /// Link-local, multicast or broadcast: never routed, so only the other end of the link receives it.
    fn on_link(addr: &Self::Addr) -> bool;
    /// Link-local or unspecified: what a host uses before it has an address.
    fn unbound(addr: &Self::Addr) -> bool;
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct Header4 {
    pub version_ihl: u8,
    pub tos: u8,
    pub len: u16,
    pub id: u16,
    pub fragment: u16,
    pub ttl: u8,
    pub proto: u8,
    pub check: u16,
    pub saddr: Addr4,
    pub daddr: Addr4,
}

#[repr(C)]
#[derive(Clone, Copy)]
pub struct Header6 {
    pub flow: u32,
    pub payload_len: u16,
    pub next: u8,
    pub hops: u8,
    pub saddr: Addr6,
    pub daddr: Addr6,
}

#[derive(Clone, Copy)]
pub struct V4;
#[derive(Clone, Copy)]
pub struct V6;

impl Family for V4 {
    type Addr = Addr4;
    type Header = Header4;
    const V6: bool = false;
    const ETHERTYPE: u16 = 0x0800;
    const ICMP: u8 = 1;
    const ECHO_REQUEST: u8 = 8;
    const ECHO_REPLY: u8 = 0;
    const REDIRECT: u8 = 5;
    const SADDR: u32 = offset_of!(Header4, saddr) as u32;

    #[inline(always)]
    fn header(saddr: Addr4, daddr: Addr4, proto: u8, payload: u16) -> Header4 {
        let len = (payload + size_of::<Header4>() as u16).to_be();
        let header =
            Header4 { version_ihl: 0x45, tos: 0, len, id: 0, fragment: 0, ttl: HOPS, proto, check: 0, saddr, daddr };
        Header4 { check: checksum::fold(checksum::add(0, &header)), ..header }
    }
    #[inline(always)]
    fn widen(addr: Addr4) -> Addr6 {
        [0, 0, 0xffffu32.to_be(), addr]
    }
    #[inline(always)]
    fn narrow(addr: Addr6) -> Addr4 {
        addr[3]
    }
    #[inline(always)]
    fn host_alias() -> Addr4 {
        HOST_ALIAS4.load()
    }
    #[inline(always)]
    fn total_len(header: &Header4) -> u32 {
        u16::from_be(header.len).into()
    }
    #[inline(always)]
    fn plain_protocol(header: &Header4) -> Option<u8> {
        (header.version_ihl == 0x45 && header.fragment & 0x3fffu16.to_be() == 0 && header.ttl > 1)
            .then_some(header.proto)
    }
    #[inline(always)]
    fn forward(header: &mut Header4, saddr: Addr4, daddr: Addr4) {
        let moved = checksum::replace(checksum::replace(header.check, header.saddr, saddr), header.daddr, daddr);
        header.check = checksum::replace(moved, u16::from_ne_bytes([1, 0]).into(), 0);
        (header.ttl, header.saddr, header.daddr) = (header.ttl - 1, saddr, daddr);
    }
    #[inline(always)]
    fn set_addrs(header: &mut Header4, addrs: &[Addr4; 2], difference: u32) {
        [header.saddr, header.daddr] = *addrs;
        header.check = checksum::replace(header.check, 0, difference);
    }
    #[inline(always)]
    fn ecn(header: &Header4) -> u8 {
        header.tos & 3
    }
    #[inline(always)]
    fn hops(header: &Header4) -> u8 {
        header.ttl
    }
    #[inline(always)]
    fn next(header: &Header4) -> (u8, u32) {
        (header.proto, u32::from(header.version_ihl & 0xf) * 4)
    }
    #[inline(always)]
    fn count_option(header: &mut Header4, len: u16, sum: u32) {
        header.version_ihl += len as u8 / 4;
        (header.len, header.check) = ((u16::from_be(header.len) + len).to_be(), 0);
        header.check = checksum::fold(checksum::add(sum, header));
    }
    #[inline(always)]
    fn of_uplink(uplink: &Uplink) -> Addr4 {
        uplink.addr4
    }
    #[inline(always)]
    fn masquerades() -> bool {
        MASQUERADE4.load() != 0
    }
    #[inline(always)]
    fn saddr(header: &Header4) -> Addr4 {
        header.saddr
    }
    #[inline(always)]
    fn daddr(header: &Header4) -> Addr4 {
        header.daddr
    }
    #[inline(always)]
    fn own(endpoint: &Endpoint) -> Addr4 {
        endpoint.addr4
    }
    #[inline(always)]
    fn router() -> Addr4 {
        ROUTER4.load()
    }
    #[inline(always)]
    fn loopback() -> Addr4 {
        LOOPBACK4.load()
    }
    #[inline(always)]
    fn world() -> u32 {
        if DUAL_STACK.load() != 0 { reserved::WORLD_IPV4 } else { reserved::WORLD }
    }
    #[inline(always)]
    fn in_pod_cidr(addr: &Addr4) -> Option<bool> {
        let mask = POD_MASK4.load();
        if mask == 0 { None } else { Some(*addr & mask == POD_NET4.load()) }
    }
    #[inline(always)]
    fn equal(one: Addr4, other: Addr4) -> bool {
        one == other
    }
    #[inline(always)]
    fn is_none(addr: &Addr4) -> bool {
        *addr == 0
    }
    #[inline(always)]
    fn on_link(addr: &Addr4) -> bool {
        // 240.0.0.0/4, which some networks use, is routed.
        u32::from_be(*addr) >> 28 == 0xe || *addr == u32::MAX
    }
    #[inline(always)]
    fn unbound(_addr: &Addr4) -> bool {
        false
    }
}

impl Family for V6 {
    type Addr = Addr6;
    type Header = Header6;
    const V6: bool = true;
    const ETHERTYPE: u16 = 0x86dd;
    const ICMP: u8 = 58;
    const ECHO_REQUEST: u8 = 128;
    const ECHO_REPLY: u8 = 129;
    const REDIRECT: u8 = 137;
    const SADDR: u32 = offset_of!(Header6, saddr) as u32;

    #[inline(always)]
    fn header(saddr: Addr6, daddr: Addr6, proto: u8, payload: u16) -> Header6 {
        Header6 { flow: (6u32 << 28).to_be(), payload_len: payload.to_be(), next: proto, hops: HOPS, saddr, daddr }
    }
    #[inline(always)]
    fn widen(addr: Addr6) -> Addr6 {
        addr
    }
    #[inline(always)]
    fn narrow(addr: Addr6) -> Addr6 {
        addr
    }
    #[inline(always)]
    fn host_alias() -> Addr6 {
        HOST_ALIAS6.load()
    }
    #[inline(always)]
    fn total_len(header: &Header6) -> u32 {
        u32::from(u16::from_be(header.payload_len)) + size_of::<Header6>() as u32
    }
    #[inline(always)]
    fn plain_protocol(header: &Header6) -> Option<u8> {
        (u32::from_be(header.flow) >> 28 == 6 && header.hops > 1).then_some(header.next)
    }
    #[inline(always)]
    fn forward(header: &mut Header6, saddr: Addr6, daddr: Addr6) {
        (header.hops, header.saddr, header.daddr) = (header.hops - 1, saddr, daddr);
    }
    #[inline(always)]
    fn set_addrs(header: &mut Header6, addrs: &[Addr6; 2], _difference: u32) {
        [header.saddr, header.daddr] = *addrs;
    }
    #[inline(always)]
    fn ecn(header: &Header6) -> u8 {
        (u32::from_be(header.flow) >> 20) as u8 & 3
    }
    #[inline(always)]
    fn hops(header: &Header6) -> u8 {
        header.hops
    }
    #[inline(always)]
    fn next(header: &Header6) -> (u8, u32) {
        (header.next, size_of::<Header6>() as u32)
    }
    #[inline(always)]
    fn count_option(header: &mut Header6, len: u16, _sum: u32) {
        (header.next, header.payload_len) = (DESTINATION_OPTIONS, (u16::from_be(header.payload_len) + len).to_be());
    }
    #[inline(always)]
    fn of_uplink(uplink: &Uplink) -> Addr6 {
        uplink.addr6
    }
    #[inline(always)]
    fn masquerades() -> bool {
        MASQUERADE6.load() != 0
    }
    #[inline(always)]
    fn saddr(header: &Header6) -> Addr6 {
        header.saddr
    }
    #[inline(always)]
    fn daddr(header: &Header6) -> Addr6 {
        header.daddr
    }
    #[inline(always)]
    fn own(endpoint: &Endpoint) -> Addr6 {
        endpoint.addr6
    }
    #[inline(always)]
    fn router() -> Addr6 {
        ROUTER6.load()
    }
    #[inline(always)]
    fn loopback() -> Addr6 {
        LOOPBACK6.load()
    }
    #[inline(always)]
    fn world() -> u32 {
        if DUAL_STACK.load() != 0 { reserved::WORLD_IPV6 } else { reserved::WORLD }
    }
    #[inline(always)]
    fn in_pod_cidr(addr: &Addr6) -> Option<bool> {
        let (mask, net) = (POD_MASK6.load(), POD_NET6.load());
        if mask[0] == 0 {
            return None;
        }
        let differs = ((addr[0] & mask[0]) ^ net[0])
            | ((addr[1] & mask[1]) ^ net[1])
            | ((addr[2] & mask[2]) ^ net[2])
            | ((addr[3] & mask[3]) ^ net[3]);
        Some(differs == 0)
    }
    #[inline(always)]
    fn equal(one: Addr6, other: Addr6) -> bool {
        // Neighbours differ in the last word.
        one[3] == other[3] && (one[0] ^ other[0]) | (one[1] ^ other[1]) | (one[2] ^ other[2]) == 0
    }
    #[inline(always)]
    fn is_none(addr: &Addr6) -> bool {
        // Nobody has an address in ::/32: it is reserved (RFC 4291).
        addr[0] == 0
    }
    #[inline(always)]
    fn on_link(addr: &Addr6) -> bool {
        let top = u32::from_be(addr[0]);
        top >> 24 == 0xff || top >> 22 == 0xfe80 >> 6
    }
    #[inline(always)]
    fn unbound(addr: &Addr6) -> bool {
        u32::from_be(addr[0]) >> 22 == 0xfe80 >> 6 || (addr[0] | addr[1] | addr[2] | addr[3]) == 0
    }
}
