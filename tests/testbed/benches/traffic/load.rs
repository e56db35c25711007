//! TCP between two namespaces.
//!
//! Except for streams, one thread has both ends. Each packet is then delivered within the sender's system call, and the
//! time is that of the path, not of the scheduler.

use std::io::{self, Read, Write};
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream};
use std::time::{Duration, Instant};

use anyhow::Result;
use netlink::Namespace;
use nix::sys::socket::{setsockopt, sockopt::Linger};
use nix::time::{ClockId, clock_gettime};

use crate::rounds::quantiles;

/// Services are spread over this many ports of the server, as they would be over pods.
pub(crate) const PORTS: usize = 64;
pub(crate) const STREAM_BYTES: usize = 1 << 29;
pub(crate) const EXCHANGES: usize = 10_000;
pub(crate) const CONNECTIONS: usize = 500;

/// An address that leads to the listener with this index.
pub(crate) type Target = (SocketAddr, usize);

pub(crate) struct Path {
    client: Namespace,
    listeners: Vec<TcpListener>,
    /// The listeners' own addresses.
    pub(crate) direct: Vec<Target>,
}

impl Path {
    pub(crate) fn open(client: &str, server: &str, ip: IpAddr, first_port: u16) -> Result<Self> {
        let direct: Vec<Target> = (first_port..).map(|port| SocketAddr::new(ip, port)).zip(0..PORTS).collect();
        let listen = || direct.iter().map(|(at, _)| TcpListener::bind(at)).collect::<io::Result<_>>();
        Ok(Self { client: Namespace::open(client)?, listeners: Namespace::open(server)?.enter(listen)??, direct })
    }

    /// To the same server.
    pub(crate) fn with_client(&self, client: &str) -> Result<Self> {
        let listeners = self.listeners.iter().map(TcpListener::try_clone).collect::<io::Result<_>>()?;
        Ok(Self { client: Namespace::open(client)?, listeners, direct: self.direct.clone() })
    }

    fn connect(&self, (to, listener): Target) -> io::Result<(TcpStream, TcpStream)> {
        let client = TcpStream::connect(to)?;
        // A reset in the end, or sockets in TIME_WAIT would slow down later rounds.
        setsockopt(&client, Linger, &nix::libc::linger { l_onoff: 1, l_linger: 0 })?;
        Ok((client, self.listeners[listener].accept()?.0))
    }

    /// Whether a connection to the target succeeds now.
    pub(crate) fn is_open(&self, (to, listener): Target) -> Result<bool> {
        let connected = self.client.enter(|| TcpStream::connect_timeout(&to, Duration::from_millis(100)))?;
        Ok(connected.and_then(|_client| self.listeners[listener].accept()).is_ok())
    }

    /// Gbit/s, and CPU seconds for a GB.
    pub(crate) fn stream(&self) -> Result<[f64; 2]> {
        self.stream_of(STREAM_BYTES)
    }

    pub(crate) fn stream_of(&self, bytes: usize) -> Result<[f64; 2]> {
        let (mut client, mut server) = self.client.enter(|| self.connect(self.direct[0]))??;
        let cpu = || clock_gettime(ClockId::CLOCK_PROCESS_CPUTIME_ID).map(Duration::from);
        let (mut buffer, began, cpu_before) = (vec![7; 1 << 17], Instant::now(), cpu()?);
        let (block, mut blocks) = (buffer.clone(), 0..bytes / buffer.len());
        std::thread::scope(|scope| {
            let (client, mut sent) = (&mut client, blocks.clone());
            scope.spawn(move || sent.try_for_each(|_| client.write_all(&block)));
            blocks.try_for_each(|_| server.read_exact(&mut buffer))
        })?;
        let gigabytes = bytes as f64 / 1e9;
        Ok([gigabytes * 8.0 / began.elapsed().as_secs_f64(), (cpu()? - cpu_before).as_secs_f64() / gigabytes])
    }

    /// Microseconds for a request and its response, p50 and p99.
    pub(crate) fn exchanges(&self, target: Target) -> Result<[f64; 2]> {
        let ends = self.client.enter(|| self.connect(target))??;
        Ok(quantiles((0..EXCHANGES).map(|_| micros(|| exchange(&ends))).collect::<io::Result<_>>()?, [0.5, 0.99]))
    }

    /// Microseconds to connect to any of the targets, exchange a byte and close, p50.
    pub(crate) fn connections(&self, targets: &[Target]) -> Result<[f64; 1]> {
        self.connections_in_turn([targets])
    }

    /// The same for several lists, which take turns with each connection: their times differ by less than the machine's speed does.
    pub(crate) fn connections_in_turn<const N: usize>(&self, lists: [&[Target]; N]) -> Result<[f64; N]> {
        let mut times = [const { Vec::new() }; N];
        self.client.enter(|| {
            (0..N).cycle().take(N * CONNECTIONS).try_for_each(|list| {
                let target = lists[list][rand::random_range(..lists[list].len())];
                micros(|| exchange(&self.connect(target)?)).map(|time| times[list].push(time))
            })
        })??;
        Ok(times.map(|times| quantiles(times, [0.5])[0]))
    }
}

fn exchange((client, server): &(TcpStream, TcpStream)) -> io::Result<()> {
    [(client, server), (server, client)].into_iter().try_for_each(|(mut from, mut to)| {
        from.write_all(b"x")?;
        to.read_exact(&mut [0])
    })
}

fn micros(work: impl FnOnce() -> io::Result<()>) -> io::Result<f64> {
    let began = Instant::now();
    work().map(|()| began.elapsed().as_secs_f64() * 1e6)
}
