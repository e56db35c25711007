//! A DNS server on port 53 that remembers who asked what.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::Result;
use netlink::Namespace;

use super::{HEADER, NXDOMAIN, question, read_framed, write_framed};

/// The time to live of all records, in seconds.
const TTL: u8 = 5;
/// How soon a connection is accepted, and the end of the server noticed.
const POLL: Duration = Duration::from_millis(5);
const FORMERR: u8 = 1;

/// A running server. Dropping it stops it.
pub struct Server {
    shared: Option<Arc<Shared>>,
    threads: Vec<JoinHandle<()>>,
}

/// A query and its answer.
#[derive(Debug, Clone)]
pub struct Exchange {
    pub client: SocketAddr,
    pub query: Vec<u8>,
    pub answer: Vec<u8>,
}

struct Shared {
    zone: Vec<(String, IpAddr)>,
    exchanges: Mutex<Vec<Exchange>>,
}

impl Server {
    /// Serves the names of `zone` at these addresses of a namespace.
    ///
    /// # Errors
    ///
    /// When the port is taken.
    pub fn start(netns: &str, addresses: &[IpAddr], zone: Vec<(String, IpAddr)>) -> Result<Self> {
        let (shared, mut threads) = (Arc::new(Shared { zone, exchanges: Mutex::default() }), Vec::new());
        for address in addresses.iter().map(|ip| SocketAddr::new(*ip, 53)) {
            let (udp, tcp) =
                Namespace::open(netns)?.enter(|| (UdpSocket::bind(address), TcpListener::bind(address)))?;
            let (udp, tcp, shared) = (udp?, tcp?, Arc::downgrade(&shared));
            udp.set_read_timeout(Some(POLL))?;
            tcp.set_nonblocking(true)?;
            threads.push(thread::spawn(move || serve(&udp, &tcp, &shared)));
        }
        Ok(Self { shared: Some(shared), threads })
    }

    /// What was asked since the last call.
    pub fn take(&self) -> Vec<Exchange> {
        let take = |shared: &Arc<Shared>| {
            std::mem::take(&mut *shared.exchanges.lock().unwrap_or_else(PoisonError::into_inner))
        };
        self.shared.as_ref().map(take).unwrap_or_default()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shared = None;
        // A thread that died has printed why.
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

fn serve(udp: &UdpSocket, tcp: &TcpListener, shared: &Weak<Shared>) {
    let mut buffer = vec![0; 1 << 16];
    while shared.strong_count() > 0 {
        if let Ok((len, client)) = udp.recv_from(&mut buffer)
            && let Some(shared) = shared.upgrade()
        {
            udp.send_to(&shared.answer(client, &buffer[..len]), client).ok();
        }
        if let Ok((stream, client)) = tcp.accept() {
            let shared = shared.clone();
            thread::spawn(move || converse(stream, client, &shared));
        }
    }
}

fn converse(mut stream: TcpStream, client: SocketAddr, shared: &Weak<Shared>) -> io::Result<()> {
    stream.set_read_timeout(Some(Duration::from_secs(10)))?;
    loop {
        let query = read_framed(&mut stream)?;
        let Some(answer) = shared.upgrade().map(|shared| shared.answer(client, &query)) else { return Ok(()) };
        write_framed(&mut stream, &answer)?;
    }
}

impl Shared {
    /// What it cannot read comes back as it is, with the code FORMERR.
    fn answer(&self, client: SocketAddr, query: &[u8]) -> Vec<u8> {
        let mut answer = query.to_vec();
        answer.resize(query.len().max(HEADER), 0);
        (answer[2], answer[3]) = (0x81, 0x80 | FORMERR);
        if let Some((name, end)) = question(query) {
            answer.truncate(end);
            let (kind, mut count) = (answer[end - 3], 0u16);
            let addresses = self.zone.iter().filter(|(known, _)| *known == name).map(|(_, address)| match address {
                IpAddr::V4(address) => (1, address.octets().to_vec()),
                IpAddr::V6(address) => (28, address.octets().to_vec()),
            });
            answer[3] = if addresses.clone().next().is_some() { 0x80 } else { 0x80 | NXDOMAIN };
            for (_, data) in addresses.filter(|(of, _)| *of == kind) {
                answer.extend([&[0xc0, 12, 0, kind, 0, 1, 0, 0, 0, TTL, 0, data.len() as u8], &data[..]].concat());
                count += 1;
            }
            answer[6..HEADER].copy_from_slice([count.to_be_bytes(), [0; 2], [0; 2]].as_flattened());
        }
        let exchange = Exchange { client, query: query.to_vec(), answer: answer.clone() };
        self.exchanges.lock().unwrap_or_else(PoisonError::into_inner).push(exchange);
        answer
    }
}
