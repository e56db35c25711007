//! The TCP connections of a session.

use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::time::Duration;

use socket2::SockRef;
use statedb::Snapshot;
use tables::DeviceAddress;
use tokio::io::Interest;
use tokio::net::{TcpSocket, TcpStream};

use super::core::LocalAddresses;
use crate::peer::{Address, Peer, is_link_local};

/// Much longer, and the kernel's pauses between two SYNs would delay a session whose router is back.
const CONNECT: Duration = Duration::from_secs(5);

/// A connection, and what is still to be written to it.
pub(super) struct Stream {
    tcp: TcpStream,
    output: Vec<u8>,
    written: usize,
}

/// An error says what to check.
pub(super) async fn connect(peer: &Peer) -> Result<TcpStream, String> {
    let to = peer.address.at(peer.port);
    let open = || {
        let socket = if to.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        prepare(&SockRef::from(&socket), peer)?;
        if let Some(password) = &peer.password {
            datapath::set_tcp_md5(&socket, to.ip(), &password.0)?;
        }
        socket.set_reuseaddr(true)?;
        socket.bind(peer.address.source(peer.local_address, peer.local_port.unwrap_or(0)))?;
        io::Result::Ok(socket)
    };
    let from = peer.local_address.map(|ip| format!(" from {ip}")).unwrap_or_default();
    let socket = open().map_err(|error| format!("cannot open a socket{from}: {error}"))?;
    match tokio::time::timeout(CONNECT, socket.connect(to)).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            Err(format!("nothing listens at port {}: check that BGP runs on the router", peer.port))
        }
        Ok(Err(error)) => {
            Err(format!("cannot connect{from}: {error}; a router that is not a neighbor needs ebgpMultihop"))
        }
        Err(_) => {
            Err("no answer: check that both sides have the same password, firewalls, and ebgpMultihop".to_owned())
        }
    }
}

fn prepare(socket: &SockRef<'_>, peer: &Peer) -> io::Result<()> {
    // Class selector 6, for the control of networks.
    const CLASS: u32 = 0xc0;
    let ttl = if peer.asn == peer.local_asn { 255 } else { peer.multihop.into() };
    match peer.address.ip {
        IpAddr::V4(_) => socket.set_ttl_v4(ttl).and_then(|()| socket.set_tos_v4(CLASS))?,
        IpAddr::V6(_) => socket.set_unicast_hops_v6(ttl).and_then(|()| socket.set_tclass_v6(CLASS))?,
    }
    // A peer that sends keepalives but reads nothing would keep routes that we have withdrawn (RFC 9687).
    socket.set_tcp_user_timeout(Some(Duration::from_secs(2 * u64::from(peer.hold_secs))))?;
    socket.set_tcp_nodelay(true)
}

/// Our next hops for a connection. The other family's is on the same device, or else the node's own.
pub(super) fn local_addresses(
    tcp: &TcpStream,
    all: &Snapshot<DeviceAddress>,
    node: &[IpAddr],
) -> io::Result<LocalAddresses> {
    let Address { ip, scope } = Address::of(tcp.local_addr()?);
    let of_node = |is_ipv4: bool| node.iter().copied().find(|ip| ip.is_ipv4() == is_ipv4);
    // Routers refuse a loopback address as next hop.
    let own = of_node(ip.is_ipv4()).filter(|_| ip.is_loopback()).unwrap_or(ip);
    let device = all.iter().find(|it| it.ip == own).map(|it| it.device).filter(|_| scope == 0).unwrap_or(scope);
    let is_usable =
        |it: &DeviceAddress| it.is_lasting && !it.is_temporary && !it.ip.is_loopback() && !is_link_local(it.ip);
    let beside = all.iter().filter(|it| it.device == device && it.ip.is_ipv4() != own.is_ipv4() && is_usable(it));
    Ok(LocalAddresses { own, other: beside.min_by_key(|it| it.position).map(|it| it.ip).or(of_node(!own.is_ipv4())) })
}

impl Stream {
    pub(super) fn new(tcp: TcpStream, peer: &Peer) -> io::Result<Self> {
        prepare(&SockRef::from(&tcp), peer)?;
        Ok(Self { tcp, output: Vec::new(), written: 0 })
    }

    pub(super) fn send(&mut self, bytes: &[u8]) {
        self.output.extend_from_slice(bytes);
    }

    pub(super) fn is_drained(&self) -> bool {
        self.output.is_empty()
    }

    /// Waits for the socket, then writes and reads what it can. Returns how many bytes were read, which may be none.
    pub(super) async fn exchange(&mut self, input: &mut [u8]) -> io::Result<usize> {
        self.tcp
            .ready(if self.is_drained() { Interest::READABLE } else { Interest::READABLE | Interest::WRITABLE })
            .await?;
        // Reading comes first: a NOTIFICATION says more than the error of a write.
        match self.tcp.try_read(input) {
            Ok(0) => Err(ErrorKind::UnexpectedEof.into()),
            Ok(length) => {
                let _ = self.flush();
                Ok(length)
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => self.flush().map(|()| 0),
            Err(error) => Err(error),
        }
    }

    /// Writes what fits without waiting.
    pub(super) fn close(self) {
        let _ = SockRef::from(&self.tcp).send_with_flags(&self.output[self.written..], nix::libc::MSG_NOSIGNAL);
        // With unread bytes the kernel would send a reset, which may overtake the NOTIFICATION.
        let _ = self.tcp.try_read(&mut [0; 4096]);
    }

    fn flush(&mut self) -> io::Result<()> {
        while self.written < self.output.len() {
            match self.tcp.try_write(&self.output[self.written..]) {
                Ok(length) => self.written += length,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        (self.output, self.written) = (Vec::new(), 0);
        Ok(())
    }
}
