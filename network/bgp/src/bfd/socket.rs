//! The sockets of BFD: one that receives for each family and port, and one that sends for each session.

use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, UdpSocket};
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd;

use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt};
use socket2::{Domain, Socket, Type};

use super::packet::Packet;
use super::{Key, Settings};
use crate::peer::{Address, Afi};

pub(super) const SOURCE_PORTS: RangeInclusive<u16> = 49152..=65535;

pub(super) fn receiver(afi: Afi, port: u16) -> io::Result<UdpSocket> {
    let socket = open(afi)?;
    match afi {
        Afi::Ipv4 => setsockopt(&socket, sockopt::Ipv4RecvTtl, &true)?,
        Afi::Ipv6 => setsockopt(&socket, sockopt::Ipv6RecvHopLimit, &true)?,
    }
    socket.bind(&SocketAddr::new(afi.unspecified(), port).into())?;
    Ok(socket.into())
}

/// Tries `port` first.
pub(super) fn sender(key: Key, settings: Settings, port: Option<u16>) -> io::Result<UdpSocket> {
    let socket = open(Afi::of(key.address.ip))?;
    let bind = |port| socket.bind(&key.address.source(settings.local_address, port).into());
    let mut result = bind(port.unwrap_or_else(|| rand::random_range(SOURCE_PORTS)));
    for _ in 0..16 {
        result = result.or_else(|_| bind(rand::random_range(SOURCE_PORTS)));
    }
    result.map(|()| socket.into())
}

/// The next datagram, if it is a valid packet. That of a single hop must not have passed a router.
pub(super) fn receive(socket: &UdpSocket, is_multihop: bool) -> io::Result<Option<(Key, Packet)>> {
    let (mut bytes, mut control) = ([0; 256], nix::cmsg_space!(i32));
    let mut buffers = [IoSliceMut::new(&mut bytes)];
    let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut buffers, Some(&mut control), MsgFlags::empty())?;
    let is_neighbor = message
        .cmsgs()?
        .any(|it| matches!(it, ControlMessageOwned::Ipv4Ttl(255) | ControlMessageOwned::Ipv6HopLimit(255)));
    let from = message.address.and_then(|from| {
        from.as_sockaddr_in()
            .map(|it| SocketAddr::from(*it))
            .or_else(|| from.as_sockaddr_in6().map(|it| SocketAddr::from(*it)))
    });
    let length = message.bytes;
    let key = from.filter(|_| is_neighbor || is_multihop).map(|from| Key { address: Address::of(from), is_multihop });
    Ok(key.zip(Packet::decode(&bytes[..length])))
}

fn open(afi: Afi) -> io::Result<Socket> {
    let socket =
        Socket::new(if afi == Afi::Ipv4 { Domain::IPV4 } else { Domain::IPV6 }, Type::DGRAM.nonblocking(), None)?;
    match afi {
        Afi::Ipv4 => socket.set_ttl_v4(255).and_then(|()| socket.set_tos_v4(0xc0))?,
        Afi::Ipv6 => {
            socket.set_only_v6(true)?;
            socket.set_unicast_hops_v6(255).and_then(|()| socket.set_tclass_v6(0xc0))?;
        }
    }
    Ok(socket)
}
