//! The proxy's sockets. All are transparent, so they may use addresses of pods and servers, and have the mark by which the
//! datapath knows them.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;

use model::Families;
use nix::sys::socket::{setsockopt, sockopt};
use socket2::{Domain, Protocol, Socket, Type};

use super::raw::RawSender;

/// Room for about 5,000 queries, which wait there during a burst or while the agent starts.
const RECEIVE_BUFFER: usize = 2 << 20;
const BACKLOG: i32 = 1024;
/// How often a port is drawn. With nine tenths of the ports in use, one try in 800 fails.
const TRIES: usize = 64;

/// What the datapath requires of the proxy's sockets.
#[derive(Debug, Clone)]
pub struct SocketOptions {
    pub mark: u32,
    /// The ports from which servers are asked.
    pub source_ports: RangeInclusive<u16>,
}

/// The sockets at which the kernel delivers the pods' queries: UDP and TCP, at one port of the loopback addresses.
pub struct Listeners {
    port: u16,
    pub(super) families: Vec<OfFamily>,
    pub(super) options: SocketOptions,
}

pub(super) struct OfFamily {
    pub(super) udp: Socket,
    pub(super) tcp: Socket,
    pub(super) raw: RawSender,
}

/// Why the proxy cannot listen.
#[derive(Debug, thiserror::Error)]
#[error(
    "open the DNS proxy's sockets at {address}: they need a free port (--tofqdns-proxy-port) and the capabilities NET_ADMIN and NET_RAW"
)]
pub struct ListenError {
    address: SocketAddr,
    source: io::Error,
}

// === impl Listeners ===

impl Listeners {
    /// With port 0 the kernel chooses one.
    ///
    /// # Errors
    /// When the port is in use, or the process may not make transparent sockets.
    pub fn bind(families: Families, port: u16, options: SocketOptions) -> Result<Self, ListenError> {
        let mut tries = if port == 0 { TRIES } else { 1 };
        loop {
            tries -= 1;
            match Self::bind_all(families, port, options.clone()) {
                // The port that was free for the first socket may be in use for another.
                Err(error) if tries > 0 && error.source.kind() == io::ErrorKind::AddrInUse => {}
                result => return result,
            }
        }
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    fn bind_all(families: Families, port: u16, options: SocketOptions) -> Result<Self, ListenError> {
        let mut listeners = Self { port, families: Vec::new(), options };
        let loopback = [(families.ipv4, IpAddr::V4(Ipv4Addr::LOCALHOST)), (families.ipv6, Ipv6Addr::LOCALHOST.into())];
        for (_, ip) in loopback.into_iter().filter(|(is_used, _)| *is_used) {
            let address = SocketAddr::new(ip, listeners.port);
            listeners.add(address).map_err(|source| ListenError { address, source })?;
        }
        Ok(listeners)
    }

    fn add(&mut self, mut address: SocketAddr) -> io::Result<()> {
        let tcp = self.options.socket(address.ip(), Type::STREAM, Protocol::TCP)?;
        tcp.set_reuse_address(true)?;
        tcp.bind(&address.into())?;
        tcp.listen(BACKLOG)?;
        self.port = tcp.local_addr()?.as_socket().map_or(0, |bound| bound.port());
        address.set_port(self.port);
        let udp = self.options.socket(address.ip(), Type::DGRAM, Protocol::UDP)?;
        setsockopt(&udp, sockopt::RcvBufForce, &RECEIVE_BUFFER)
            .or_else(|_| udp.set_recv_buffer_size(RECEIVE_BUFFER))?;
        if address.is_ipv4() {
            setsockopt(&udp, sockopt::Ipv4OrigDstAddr, &true)?;
        } else {
            setsockopt(&udp, sockopt::Ipv6OrigDstAddr, &true)?;
        }
        udp.bind(&address.into())?;
        let raw = RawSender::new(self.options.socket(address.ip(), Type::RAW, Protocol::UDP)?, address.ip())?;
        self.families.push(OfFamily { udp, tcp, raw });
        Ok(())
    }
}

// === impl SocketOptions ===

impl SocketOptions {
    /// A socket with the pod's address and a random port, connected or connecting to the server.
    pub(super) fn connect(&self, pod: IpAddr, server: SocketAddr, kind: Type) -> io::Result<Socket> {
        let is_tcp = kind == Type::STREAM;
        for _ in 0..TRIES {
            let socket = self.socket(pod, kind, if is_tcp { Protocol::TCP } else { Protocol::UDP })?;
            if is_tcp {
                // Otherwise connections in TIME_WAIT would use up the ports.
                socket.set_reuse_address(true)?;
            }
            let source = SocketAddr::new(pod, rand::random_range(self.source_ports.clone()));
            match socket.bind(&source.into()).and_then(|()| socket.connect(&server.into())) {
                Err(error) if matches!(error.kind(), io::ErrorKind::AddrInUse | io::ErrorKind::AddrNotAvailable) => {}
                Err(error) if error.raw_os_error() != Some(nix::libc::EINPROGRESS) => return Err(error),
                _ => return Ok(socket),
            }
        }
        Err(io::ErrorKind::AddrInUse.into())
    }

    fn socket(&self, family: IpAddr, kind: Type, protocol: Protocol) -> io::Result<Socket> {
        let domain = if family.is_ipv4() { Domain::IPV4 } else { Domain::IPV6 };
        let socket = Socket::new(domain, kind.nonblocking(), Some(protocol))?;
        socket.set_mark(self.mark)?;
        if family.is_ipv4() {
            socket.set_ip_transparent_v4(true)?;
        } else {
            socket.set_ip_transparent_v6(true)?;
        }
        Ok(socket)
    }
}
