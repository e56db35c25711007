//! Sends a UDP datagram with a server's address and port as its source.
//!
//! A UDP socket would have to bind port 53, which a DNS server of the host may hold. The kernel still writes the IP
//! header, and fragments what is too large.

use std::io::{self, IoSlice};
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsRawFd;

use nix::libc::{in_addr, in_pktinfo, in6_addr, in6_pktinfo};
use nix::sys::socket::{ControlMessage, MsgFlags, SockaddrStorage, sendmsg};
use socket2::Socket;

const HEADER: usize = 8;
const UDP: u64 = 17;

pub(super) struct RawSender(Socket);

impl RawSender {
    /// `socket` is a raw one for UDP.
    pub(super) fn new(socket: Socket, loopback: IpAddr) -> io::Result<Self> {
        // It would get a copy of every datagram of the host, those of the tunnel too. Bound, it gets only those
        // to the loopback address, and they are dropped once its small buffer is full.
        if let Err(error) = socket.bind(&SocketAddr::new(loopback, 0).into()) {
            tracing::debug!(%error, "the host has no address {loopback}, so each of its UDP packets costs a copy");
        }
        socket.set_recv_buffer_size(0)?;
        Ok(Self(socket))
    }

    pub(super) fn send(&self, from: SocketAddr, to: SocketAddr, payload: &[u8]) -> io::Result<()> {
        let header = header(from, to, payload).ok_or(io::ErrorKind::InvalidInput)?;
        let (parts, target) = ([IoSlice::new(&header), IoSlice::new(payload)], SocketAddr::new(to.ip(), 0));
        let send = |source| {
            sendmsg(self.0.as_raw_fd(), &parts, &[source], MsgFlags::empty(), Some(&SockaddrStorage::from(target)))
        };
        match from.ip() {
            IpAddr::V4(ip) => {
                let (source, none) = (in_addr { s_addr: u32::from_ne_bytes(ip.octets()) }, in_addr { s_addr: 0 });
                send(ControlMessage::Ipv4PacketInfo(&in_pktinfo {
                    ipi_ifindex: 0,
                    ipi_spec_dst: source,
                    ipi_addr: none,
                }))?
            }
            IpAddr::V6(ip) => {
                let source = in6_addr { s6_addr: ip.octets() };
                send(ControlMessage::Ipv6PacketInfo(&in6_pktinfo { ipi6_addr: source, ipi6_ifindex: 0 }))?
            }
        };
        Ok(())
    }
}

/// The UDP header, with the checksum of RFC 768. `None` if the payload is too long.
fn header(from: SocketAddr, to: SocketAddr, payload: &[u8]) -> Option<[u8; HEADER]> {
    let len = u16::try_from(HEADER + payload.len()).ok()?;
    let word = |pair: &[u8]| u64::from(pair[0]) << 8 | u64::from(pair.get(1).copied().unwrap_or(0));
    let words = |bytes: &[u8]| bytes.chunks(2).map(word).sum::<u64>();
    let end = |end: SocketAddr| match end.ip() {
        IpAddr::V4(ip) => words(&ip.octets()) + u64::from(end.port()),
        IpAddr::V6(ip) => words(&ip.octets()) + u64::from(end.port()),
    };
    // The length counts in the pseudo-header too.
    let sum = end(from) + end(to) + UDP + 2 * u64::from(len) + words(payload);
    // The remainder is the sum in one's complement. The result is never 0, which would mean "no checksum".
    let checksum = !((sum % 0xffff) as u16);
    [from.port(), to.port(), len, checksum].map(u16::to_be_bytes).as_flattened().try_into().ok()
}
