//! Packets that no socket would send, byte by byte.

use std::net::{IpAddr, SocketAddr};

use anyhow::Result;
use socket2::{Domain, Socket, Type};

use super::peer::Peer;

/// A socket that sends whole IP packets of the family of `to`.
pub(super) fn raw_socket(sender: &Peer, to: SocketAddr) -> Result<Socket> {
    sender.enter(|| {
        Socket::new(Domain::for_address(to), Type::from(nix::libc::SOCK_RAW), Some(nix::libc::IPPROTO_RAW.into()))
    })
}

pub(super) fn send(socket: &Socket, packet: &[u8], to: SocketAddr) -> std::io::Result<usize> {
    socket.send_to(packet, &SocketAddr::new(to.ip(), 0).into())
}

/// A UDP datagram with its checksum. The payload has an even length.
pub(super) fn udp(from: SocketAddr, to: SocketAddr, payload: &[u8]) -> Vec<u8> {
    let length = payload.len() as u16 + 8;
    let udp = |check| [&words(&[from.port(), to.port(), length, check]), payload].concat();
    udp(checksum(&[addresses(from, to), words(&[17, length]), udp(0)].concat()))
}

/// The IP packets of a UDP datagram, each with at most `piece` of its bytes.
pub(super) fn ip(from: SocketAddr, to: SocketAddr, id: u16, udp: &[u8], piece: usize) -> Vec<Vec<u8>> {
    let ips = addresses(from, to);
    let packet = |(index, part): (usize, &[u8])| {
        let (offset, size) = ((index * piece) as u16, part.len() as u16);
        let more = u16::from((index + 1) * piece < udp.len());
        let ipv4 =
            |check| [words(&[0x4500, 20 + size, id, more << 13 | offset >> 3, 0x4011, check]), ips.clone()].concat();
        let header = match to.is_ipv6() {
            true if udp.len() <= piece => [words(&[0x6000, 0, size, 0x1140]), ips.clone()].concat(),
            true => {
                [words(&[0x6000, 0, 8 + size, 0x2c40]), ips.clone(), words(&[0x1100, offset | more, 0, id])].concat()
            }
            false => ipv4(checksum(&ipv4(0))),
        };
        [&header, part].concat()
    };
    udp.chunks(piece).enumerate().map(packet).collect()
}

/// An IP packet behind a VXLAN header and an Ethernet header, whose two addresses are equal and nobody's.
pub(super) fn vxlan(identity: u32, packet: &[u8]) -> Vec<u8> {
    let ethertype: [u8; 2] = if packet[0] >> 4 == 6 { [0x86, 0xdd] } else { [8, 0] };
    [&[8, 0, 0, 0][..], &(identity << 8).to_be_bytes(), &[2; 12], &ethertype, packet].concat()
}

fn addresses(from: SocketAddr, to: SocketAddr) -> Vec<u8> {
    let octets = |ip| match ip {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    [octets(from.ip()), octets(to.ip())].concat()
}

fn words(words: &[u16]) -> Vec<u8> {
    words.iter().flat_map(|word| word.to_be_bytes()).collect()
}

fn checksum(bytes: &[u8]) -> u16 {
    let sum: u32 = bytes.chunks(2).map(|pair| u32::from(u16::from_be_bytes([pair[0], pair[1]]))).sum();
    !((sum % 0xffff) as u16)
}
