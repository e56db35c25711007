//! The client in each test pod: it sends a batch of probes at once, and says what became of each.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::timeout;

use super::{dns, echo, external_echo, http};

/// Pings per probe, of which one must be answered.
const PINGS: u16 = 3;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Batch {
    pub(super) probes: Vec<Probe>,
    pub(super) connect_timeout: Duration,
    pub(super) request_timeout: Duration,
    /// The addresses that the DNS server has for its names.
    pub(super) external: Vec<IpAddr>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Probe {
    Ping(IpAddr),
    /// Opens a TCP connection, and sends nothing.
    Connect(SocketAddr),
    /// Asks an agent at its health port.
    Greet(SocketAddr),
    /// Exchanges a block with the echo server of this name.
    Echo(SocketAddr, String),
    /// Sends a request such as `GET /` to the echo server of this name, which is the last text.
    Http(SocketAddr, String, String),
    /// Asks a server for a name, and then connects to this port of its address, if one is given.
    Resolve(IpAddr, String, Option<u16>),
    /// Asks an external echo server which source it sees. The second address is that of the egress gateway.
    Source(SocketAddr, IpAddr),
    /// Lets an external echo server exchange a block with the echo server of this name, at this port of the sender.
    CallBack(SocketAddr, u16, String),
    /// The same with a request of HTTP.
    HttpBack(SocketAddr, u16, String, String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Outcome {
    Passed,
    /// It passed, and arrived with this source address.
    Seen(IpAddr),
    /// The first packet got no answer, the DNS proxy refused the name, or Envoy the request. Only this can be the work of a policy.
    Denied,
    Failed(String),
}

// === impl Batch ===

impl Batch {
    pub(super) async fn run(&self) -> Vec<Outcome> {
        let run = async |probe| self.send(probe).await.unwrap_or_else(|error| Outcome::Failed(error.to_string()));
        join_all(self.probes.iter().map(run)).await
    }

    async fn send(&self, probe: &Probe) -> io::Result<Outcome> {
        let passed = |answer: Option<()>| answer.map_or(Outcome::Denied, |()| Outcome::Passed);
        Ok(match probe {
            Probe::Ping(ip) => passed(self.first(health::ping(*ip, PINGS)).await?),
            Probe::Connect(to) => passed(self.first(TcpStream::connect(to)).await?.map(drop)),
            Probe::Greet(to) => match self.first(TcpStream::connect(to)).await? {
                Some(stream) => {
                    let stalled =
                        |_| io::Error::other("the connection opens, but no data passes: do replies take another way?");
                    timeout(self.request_timeout, health::greet(stream))
                        .await
                        .map_err(stalled)?
                        .map(|()| Outcome::Passed)?
                }
                None => Outcome::Denied,
            },
            Probe::Echo(to, name) => match self.first(TcpStream::connect(to)).await? {
                Some(stream) => self.echo(stream, name).await.map(|()| Outcome::Passed)?,
                None => Outcome::Denied,
            },
            Probe::Http(to, request, name) => match self.first(TcpStream::connect(to)).await? {
                Some(stream) => match timeout(self.request_timeout, http::ask(stream, request)).await?? {
                    (200, Some(server)) if server == *name => Outcome::Passed,
                    (403, None) => Outcome::Denied,
                    (status, server) => {
                        Outcome::Failed(format!("{} answers with {status}", server.as_deref().unwrap_or("a proxy")))
                    }
                },
                None => Outcome::Denied,
            },
            Probe::Resolve(server, name, port) => {
                match (self.first(self.resolve(*server, name)).await?.flatten(), port) {
                    (Some(ip), Some(port)) => passed(self.first(TcpStream::connect((ip, *port))).await?.map(drop)),
                    (found, _) => passed(found.map(drop)),
                }
            }
            Probe::Source(server, _) => match self.first(TcpStream::connect(server)).await? {
                Some(stream) => Outcome::Seen(external_echo::source(stream, self.request_timeout).await?),
                None => Outcome::Denied,
            },
            Probe::CallBack(server, port, name) => self.call_back(*server, *port, None, name).await?,
            Probe::HttpBack(server, port, request, name) => self.call_back(*server, *port, Some(request), name).await?,
        })
    }

    async fn call_back(&self, server: SocketAddr, port: u16, http: Option<&str>, name: &str) -> io::Result<Outcome> {
        match self.first(TcpStream::connect(server)).await? {
            Some(stream) => {
                external_echo::call_back(stream, port, http, name, self.connect_timeout, self.request_timeout).await
            }
            None => Ok(Outcome::Failed(format!("the node does not reach {server}"))),
        }
    }

    /// Waits for the answer to a first packet; `None` if there is none.
    async fn first<T>(&self, answer: impl Future<Output = io::Result<T>>) -> io::Result<Option<T>> {
        timeout(self.connect_timeout, answer).await.ok().transpose()
    }

    async fn echo(&self, mut stream: TcpStream, name: &str) -> io::Result<()> {
        let mut block = vec![0; echo::BLOCK];
        let exchange = async {
            stream.write_all(&block).await?;
            stream.read_exact(&mut block).await
        };
        let stalled = |_| io::Error::other("the connection opens, but its data does not arrive: is the MTU too large?");
        timeout(self.request_timeout, exchange).await.map_err(stalled)??;
        if block == echo::block(name) {
            return Ok(());
        }
        Err(io::Error::other(format!("the answer begins with {:?}", String::from_utf8_lossy(&block[..32]).trim_end())))
    }

    /// The address of a name; `None` if the name is refused.
    async fn resolve(&self, server: IpAddr, name: &str) -> io::Result<Option<IpAddr>> {
        let any = if server.is_ipv4() { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { IpAddr::V6(Ipv6Addr::UNSPECIFIED) };
        let socket = UdpSocket::bind((any, 0)).await?;
        socket.connect((server, echo::DNS_PORT)).await?;
        let ip = dns::address(name, &self.external);
        let (query, mut message) = (dns::query(rand::random(), name, ip), [0; 512]);
        socket.send(&query).await?;
        let length = socket.recv(&mut message).await?;
        match &message[..length] {
            answer if dns::answer(&query, &self.external).is_some_and(|expected| expected == answer) => Ok(Some(ip)),
            answer if dns::is_refusal(answer) => Ok(None),
            _ => Err(io::Error::other("the DNS answer is not the one that the server sent")),
        }
    }
}

// === impl Probe ===

impl std::fmt::Display for Probe {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Ping(ip) => write!(f, "ping {ip}"),
            Self::Connect(to) | Self::Greet(to) | Self::Echo(to, _) | Self::Source(to, _) => write!(f, "TCP {to}"),
            Self::Http(to, request, _) => write!(f, "{request} at {to}"),
            Self::CallBack(server, port, _) => write!(f, "TCP from {} to node port {port}", server.ip()),
            Self::HttpBack(server, port, request, _) => write!(f, "{request} from {} to node port {port}", server.ip()),
            Self::Resolve(server, name, None) => write!(f, "DNS {name} at {server}"),
            Self::Resolve(server, name, Some(port)) => write!(f, "TCP {name}:{port}, DNS at {server}"),
        }
    }
}
