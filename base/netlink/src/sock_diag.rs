//! Lists and aborts the UDP sockets of the calling thread's namespace (`man 7 sock_diag`).

use std::io;
use std::net::{IpAddr, SocketAddr};

use libc::NETLINK_SOCK_DIAG;
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NLMSG_DONE, NLMSG_ERROR, NetlinkBuffer};
use netlink_sys::Socket;

use crate::{Error, Result};

const SOCK_DIAG_BY_FAMILY: u16 = 20;
const SOCK_DESTROY: u16 = 21;
/// The bit of `TCP_ESTABLISHED`, which is also the state of a connected UDP socket.
const CONNECTED: u32 = 1 << 1;
/// Length of `struct nlmsghdr`.
const HEADER: usize = 16;

/// `struct inet_diag_sockid`: two ports, two addresses, an interface and the cookie.
type SocketId = [u8; 48];

/// A connected UDP socket.
#[derive(Clone, Debug)]
pub struct ConnectedSocket {
    /// The number by which the kernel and eBPF programs know it.
    pub cookie: u64,
    pub peer: SocketAddr,
    family: u8,
    id: SocketId,
}

/// # Errors
/// [`Error::Request`], also when the kernel lacks `CONFIG_INET_UDP_DIAG`.
pub fn connected_udp_sockets() -> Result<Vec<ConnectedSocket>> {
    let list = |family: i32| request(SOCK_DIAG_BY_FAMILY, NLM_F_DUMP, family as u8, &[0; 48]);
    let both = list(libc::AF_INET).and_then(|ipv4| Ok([ipv4, list(libc::AF_INET6)?].concat()));
    both.map_err(|source| Error::Request { operation: "list", object: "UDP sockets".to_owned(), source })
}

impl ConnectedSocket {
    /// Makes its owner's next call fail with `ECONNABORTED`. One that is closed by now is as wanted.
    ///
    /// # Errors
    /// [`Error::Request`], also when the kernel lacks `CONFIG_INET_DIAG_DESTROY`.
    pub fn abort(&self) -> Result<()> {
        let failed =
            |source| Error::Request { operation: "abort", object: format!("a socket to {}", self.peer), source };
        crate::error::or_absent(request(SOCK_DESTROY, NLM_F_ACK, self.family, &self.id).map(drop).map_err(failed))
            .map(drop)
    }

    /// Reads a `struct inet_diag_msg`.
    fn parse(message: &[u8]) -> Option<Self> {
        let (family, id): (u8, SocketId) = (*message.first()?, *message.get(4..)?.first_chunk()?);
        let ip = match i32::from(family) {
            libc::AF_INET => IpAddr::from(*id[20..].first_chunk::<4>()?),
            _ => IpAddr::from(*id[20..].first_chunk::<16>()?).to_canonical(),
        };
        let word = |at: usize| Some(u64::from(u32::from_ne_bytes(*id[at..].first_chunk()?)));
        let peer = SocketAddr::new(ip, u16::from_be_bytes([id[2], id[3]]));
        Some(Self { cookie: word(40)? | word(44)? << 32, peer, family, id })
    }
}

/// Sends a `struct inet_diag_req_v2`, and reads all answers.
fn request(kind: u16, flags: u16, family: u8, id: &SocketId) -> io::Result<Vec<ConnectedSocket>> {
    let mut bytes = [&[0; HEADER][..], &[family, libc::IPPROTO_UDP as u8, 0, 0], &CONNECTED.to_ne_bytes(), id].concat();
    let length = bytes.len() as u32;
    let mut header = NetlinkBuffer::new(&mut bytes);
    header.set_length(length);
    header.set_message_type(kind);
    header.set_flags(NLM_F_REQUEST | flags);
    let socket = Socket::new(NETLINK_SOCK_DIAG)?;
    socket.send(&bytes, 0)?;
    let mut found = Vec::new();
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            let message = NetlinkBuffer::new_checked(rest).map_err(io::Error::other)?;
            if matches!(message.message_type(), NLMSG_DONE | NLMSG_ERROR) {
                let code = message.payload().first_chunk().map_or(0, |code| i32::from_ne_bytes(*code));
                return if code < 0 { Err(io::Error::from_raw_os_error(-code)) } else { Ok(found) };
            }
            found.extend(ConnectedSocket::parse(message.payload()));
            rest = rest.get((message.length() as usize).next_multiple_of(4)..).unwrap_or_default();
        }
    }
}
