//! The Ethernet frames that tell everybody where an address is (RFC 5227, RFC 4861).

use std::net::{IpAddr, Ipv6Addr};

const ARP: [u8; 2] = [0x08, 0x06];
const IPV6: [u8; 2] = [0x86, 0xdd];
/// For Ethernet and IPv4.
const ARP_REQUEST: [u8; 8] = [0, 1, 8, 0, 6, 4, 0, 1];
/// ICMPv6 with a hop limit that no router has lowered.
const FROM_LINK: [u8; 2] = [58, 255];
const OVERRIDE: u8 = 0x20;

pub(super) fn announcement(mac: [u8; 6], ip: IpAddr) -> Vec<u8> {
    match ip {
        IpAddr::V4(ip) => {
            [&[0xff; 6][..], &mac, &ARP, &ARP_REQUEST, &mac, &ip.octets(), &[0; 6], &ip.octets()].concat()
        }
        IpAddr::V6(ip) => advertisement(mac, ip.octets()),
    }
}

fn advertisement(mac: [u8; 6], ip: [u8; 16]) -> Vec<u8> {
    let (to_mac, to) = ([0x33, 0x33, 0, 0, 0, 1], Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1).octets());
    let mut message = [&[136, 0, 0, 0, OVERRIDE, 0, 0, 0][..], &ip, &[2, 1], &mac].concat();
    let len = (message.len() as u16).to_be_bytes();
    let covered = [&ip[..], &to, &len, &[0, 58], &message].concat();
    let sum: u32 = covered.as_chunks().0.iter().map(|word| u32::from(u16::from_be_bytes(*word))).sum();
    // The one's complement sum of words that are not all 0.
    message[2..4].copy_from_slice(&(!(((sum - 1) % 0xffff + 1) as u16)).to_be_bytes());
    [&to_mac[..], &mac, &IPV6, &[0x60, 0, 0, 0], &len, &FROM_LINK, &ip, &to, &message].concat()
}
