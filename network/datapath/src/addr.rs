//! Converts addresses between Rust's types and those of the eBPF maps and of netlink.

use ebpf_abi::{Addr4, Addr6, AtDevice, Listed, LpmKey, Plain};
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

pub(crate) fn net(prefix: model::Prefix) -> IpNet {
    IpNet::new(prefix.addr(), prefix.bits()).expect("a prefix is no longer than its address")
}

pub(crate) fn addr4(ip: Ipv4Addr) -> Addr4 {
    u32::from_ne_bytes(ip.octets())
}

pub(crate) fn addr6(ip: Ipv6Addr) -> Addr6 {
    let octets = ip.octets();
    let mut words = [0; 4];
    for (word, bytes) in words.iter_mut().zip(octets.as_chunks().0) {
        *word = u32::from_ne_bytes(*bytes);
    }
    words
}

pub(crate) fn ip4(addr: Addr4) -> Ipv4Addr {
    Ipv4Addr::from(addr.to_ne_bytes())
}

pub(crate) fn ip6(addr: Addr6) -> Ipv6Addr {
    let mut octets = [0; 16];
    for (bytes, word) in octets.as_chunks_mut().0.iter_mut().zip(addr) {
        *bytes = word.to_ne_bytes();
    }
    Ipv6Addr::from(octets)
}

/// An address as maps of both families hold it.
pub(crate) fn widen(ip: IpAddr) -> Addr6 {
    addr6(match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    })
}

/// The value in maps of which only the keys matter.
pub(crate) const MEMBER: [u8; 4] = [0; 4];

pub(crate) fn host_bits(range: model::Prefix) -> u32 {
    u32::from(net(range).max_prefix_len() - range.bits())
}

/// The key of a range in the list of `rev_nat`.
pub(crate) fn range_key(rev_nat: u16, range: model::Prefix) -> Vec<u8> {
    let addr = Listed { rev_nat, v6: u16::from(!range.is_ipv4()), addr: widen(range.addr()) };
    LpmKey { prefix_len: Listed::BITS - host_bits(range), addr }.as_bytes().to_vec()
}

pub(crate) fn range_of(key: &[u8]) -> Option<model::Prefix> {
    let LpmKey { prefix_len, addr: listed } = LpmKey::<Listed>::from_bytes(key)?;
    let (ip, bits) =
        if listed.v6 == 0 { (ip6(listed.addr).to_canonical(), 32) } else { (ip6(listed.addr).into(), 128) };
    model::Prefix::try_new(ip, u8::try_from((prefix_len + bits).checked_sub(Listed::BITS)?).ok()?).ok()
}

pub(crate) fn at_device(ifindex: u32, ip: IpAddr) -> AtDevice {
    AtDevice { ifindex, v6: u32::from(ip.is_ipv6()), addr: widen(ip) }
}

/// An address of either family, as the maps of that family hold it.
pub(crate) trait Address: Plain {
    fn ip(self) -> IpAddr;
}

impl Address for Addr4 {
    fn ip(self) -> IpAddr {
        IpAddr::V4(ip4(self))
    }
}

impl Address for Addr6 {
    fn ip(self) -> IpAddr {
        IpAddr::V6(ip6(self))
    }
}
