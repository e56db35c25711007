//! A network namespace with a client and an echo server, which tells each TCP client its name and the client's address.

use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::AsFd;
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use netlink::Namespace;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::{Domain, Socket, Type};

use super::drops::{Drops, Reason};

pub(crate) const PORT: u16 = 8080;
/// How long an expected answer may take.
pub(crate) const ANSWER: Duration = Duration::from_secs(5);
/// A connection without an answer after this time counts as dropped.
const SILENCE: Duration = Duration::from_millis(300);
/// The server closes a silent connection after this time. In an emulator, one may wait minutes for agents to load their programs.
const IDLE: Duration = Duration::from_secs(900);

pub(crate) struct Peer {
    pub(crate) netns: String,
    ips: [IpAddr; 2],
    /// The server ends when this is dropped.
    _alive: io::PipeWriter,
}

pub(crate) struct Connection {
    pub(crate) stream: TcpStream,
    pub(crate) server: String,
    /// The client's address as the server sees it.
    pub(crate) seen_as: IpAddr,
}

// === impl Peer ===

impl Peer {
    pub(crate) fn start(name: &'static str, netns: &str, ips: [IpAddr; 2]) -> Result<Self> {
        let (owner, alive) = io::pipe()?;
        let peer = Self { netns: netns.to_owned(), ips, _alive: alive };
        let any = (Ipv6Addr::UNSPECIFIED, PORT);
        let (tcp, udp) = peer.enter(|| Ok((TcpListener::bind(any)?, UdpSocket::bind(any)?)))?;
        tcp.set_nonblocking(true)?;
        udp.set_read_timeout(Some(Duration::from_millis(2)))?;
        thread::spawn(move || {
            let mut buffer = vec![0; 1 << 16];
            let mut files = [owner.as_fd(), udp.as_fd(), tcp.as_fd()].map(|file| PollFd::new(file, PollFlags::POLLIN));
            while poll(&mut files, PollTimeout::NONE).is_err() || files[0].any() == Some(false) {
                udp.recv_from(&mut buffer).and_then(|(length, from)| udp.send_to(&buffer[..length], from)).ok();
                if let Ok((stream, from)) = tcp.accept() {
                    let greeting = format!("{name} {}\n", from.ip().to_canonical());
                    thread::spawn(move || {
                        stream.set_read_timeout(Some(IDLE))?;
                        io::copy(&mut greeting.as_bytes().chain(&stream), &mut &stream)
                    });
                }
            }
        });
        Ok(peer)
    }

    pub(crate) fn ip(&self, ipv6: bool) -> IpAddr {
        self.ips[usize::from(ipv6)]
    }

    pub(crate) fn at(&self, ipv6: bool, port: u16) -> SocketAddr {
        SocketAddr::new(self.ip(ipv6), port)
    }

    pub(crate) fn enter<T: Send>(&self, work: impl FnOnce() -> io::Result<T> + Send) -> Result<T> {
        Ok(Namespace::open(&self.netns)?.enter(work)??)
    }

    pub(crate) fn run(&self, script: &str) -> Result<String> {
        testbed::run(&self.netns, &["sh", "-ec", script])
    }

    pub(crate) fn connect(&self, to: SocketAddr) -> Result<Connection> {
        let stream = self.enter(|| TcpStream::connect_timeout(&to, ANSWER));
        stream.and_then(Connection::new).with_context(|| format!("from {} to {to}", self.netns))
    }

    pub(crate) fn connect_from(&self, port: u16, to: SocketAddr) -> Result<Connection> {
        let socket = self.enter(|| Socket::new(Domain::for_address(to), Type::STREAM, None))?;
        socket.set_reuse_address(true)?;
        socket.bind(&self.at(to.is_ipv6(), port).into())?;
        socket.connect_timeout(&to.into(), ANSWER)?;
        Connection::new(socket.into())
    }

    /// A connected UDP socket.
    pub(crate) fn udp(&self, to: SocketAddr) -> Result<UdpSocket> {
        let socket = self.enter(|| UdpSocket::bind(if to.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" }))?;
        socket.set_read_timeout(Some(ANSWER))?;
        socket.connect(to)?;
        Ok(socket)
    }

    /// Sends datagrams of several sizes and a long stream there and back.
    pub(crate) fn exchange(&self, to: SocketAddr) -> Result<Connection> {
        // TCP first: it makes both ends learn the path's MTU, which would cost a datagram.
        let connection = self.connect(to)?;
        connection.echo().with_context(|| format!("a stream from {} to {to}", self.netns))?;
        let socket = self.udp(to)?;
        for size in [1, 1400, 1500, 20_000] {
            let (sent, mut back) = (pattern(size), vec![0; size + 1]);
            // A client that agreed on small segments has not learnt it yet.
            let mut ask = || socket.send(&sent).and_then(|_| socket.recv(&mut back));
            let mut answers = std::iter::repeat_with(&mut ask).take(20);
            let length = answers
                .find(|answer| !answer.as_ref().is_err_and(|error| error.raw_os_error() == Some(nix::libc::EMSGSIZE)));
            let length = length
                .context("the MTU is never learnt")?
                .with_context(|| format!("{size} bytes from {} to {to}", self.netns))?;
            ensure!(back[..length] == sent, "{size} bytes come back changed");
        }
        Ok(connection)
    }

    pub(crate) fn is_refused(&self, to: SocketAddr) -> Result<()> {
        let socket = self.udp(to)?;
        let udp = socket.send(b"x").and_then(|_| socket.recv(&mut [0])).err().map(|error| error.kind());
        let errors = [self.failure(to, ANSWER)?, udp];
        ensure!(errors == [Some(ErrorKind::ConnectionRefused); 2], "TCP and UDP to {to}: {errors:?}");
        Ok(())
    }

    /// A connection gets no answer, and a node counts a drop for this reason meanwhile. Silence alone may be a slow machine.
    pub(crate) fn is_dropped(&self, to: SocketAddr, reason: Reason) -> Result<()> {
        let before = Drops::read(&self.netns)?;
        self.gets_no_answer(to)?;
        let counted = Drops::read(&self.netns)?.since(&before);
        ensure!(
            counted.iter().any(|text| reason.is(text)),
            "{to} is silent, but not by {reason:?}; counted: {counted:?}"
        );
        Ok(())
    }

    /// For packets that are lost outside of our datapath, where nothing counts them.
    pub(crate) fn gets_no_answer(&self, to: SocketAddr) -> Result<()> {
        let error = self.failure(to, SILENCE)?;
        ensure!(error == Some(ErrorKind::TimedOut), "{to} should not answer: {error:?}");
        Ok(())
    }

    /// A connection is accepted or refused at once. A loop that waits for a way to open asks this first, because
    /// [`Self::connect`] would wait for seconds.
    pub(crate) fn gets_an_answer(&self, to: SocketAddr) -> Result<()> {
        ensure!(self.failure(to, SILENCE)? != Some(ErrorKind::TimedOut), "{to} does not answer");
        Ok(())
    }

    pub(crate) fn failure(&self, to: SocketAddr, within: Duration) -> Result<Option<ErrorKind>> {
        self.enter(|| Ok(TcpStream::connect_timeout(&to, within).err().map(|error| error.kind())))
    }
}

// === impl Connection ===

impl Connection {
    pub(crate) fn new(stream: TcpStream) -> Result<Self> {
        stream.set_read_timeout(Some(ANSWER))?;
        stream.set_write_timeout(Some(ANSWER))?;
        let line = BufReader::new(&stream).lines().next().context("no greeting")??;
        let (server, ip) = line.split_once(' ').context("no address in the greeting")?;
        Ok(Self { server: server.to_owned(), seen_as: ip.parse()?, stream })
    }

    pub(crate) fn echo(&self) -> Result<()> {
        let (sent, mut back) = (pattern(50_000), vec![0; 50_000]);
        (&self.stream).write_all(&sent)?;
        (&self.stream).read_exact(&mut back)?;
        ensure!(back == sent, "the stream comes back changed");
        Ok(())
    }
}

pub(crate) fn pattern(size: usize) -> Vec<u8> {
    (0..size).map(|at| (at % 251) as u8).collect()
}
