//! The server in each test pod. On two TCP ports it reads a block and answers with a block that begins with its name,
//! or it answers a request of HTTP. On UDP port 53 it answers the tests' DNS queries.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener as StdListener, UdpSocket as StdSocket};
use std::time::Duration;

use anyhow::{Context, Result};
use futures_util::{StreamExt, stream};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream, UdpSocket};

use super::{dns, http};

/// Policies name the first port. The second shows that they mean no other.
pub(super) const PORT: u16 = 8080;
pub(super) const OTHER_PORT: u16 = 8081;
pub(super) const DNS_PORT: u16 = 53;
/// Size of a block in bytes: more than the largest usual MTU, so that it needs packets of full size.
pub(super) const BLOCK: usize = 16 << 10;

/// Limits of the connections to one port. A test opens about twenty at once.
const CONNECTIONS: usize = 128;
const TIMEOUT: Duration = Duration::from_secs(30);

/// A server whose sockets are open. They stay in the network namespace in which it was bound.
pub(super) struct Server {
    name: String,
    external: Vec<IpAddr>,
    tcp: [StdListener; 2],
    udp: StdSocket,
}

/// The answer of the server with this name.
pub(super) fn block(name: &str) -> Vec<u8> {
    let mut block = name.as_bytes().to_vec();
    block.resize(BLOCK, b' ');
    block
}

impl Server {
    pub(super) fn bind(name: &str, external: &[IpAddr]) -> Result<Self> {
        let tcp = [bind(StdListener::bind, PORT)?, bind(StdListener::bind, OTHER_PORT)?];
        let udp = bind(StdSocket::bind, DNS_PORT)?;
        tcp.iter().try_for_each(|listener| listener.set_nonblocking(true))?;
        udp.set_nonblocking(true)?;
        Ok(Self { name: name.to_owned(), external: external.to_vec(), tcp, udp })
    }

    /// Serves until the future is dropped.
    pub(super) async fn run(self) -> io::Result<()> {
        let [first, second] = self.tcp.map(TcpListener::from_std);
        let (first, second, udp) = (first?, second?, UdpSocket::from_std(self.udp)?);
        tokio::join!(answer(&first, &self.name), answer(&second, &self.name), resolve(&udp, &self.external));
        Ok(())
    }
}

/// Binds for both families, or for IPv4 where the kernel has no IPv6.
pub(super) fn bind<T>(bind: impl Fn(SocketAddr) -> io::Result<T>, port: u16) -> Result<T> {
    let bound = bind((Ipv6Addr::UNSPECIFIED, port).into()).or_else(|_| bind((Ipv4Addr::UNSPECIFIED, port).into()));
    bound.with_context(|| format!("listen on port {port}"))
}

/// Answers each connection's block with that of this name.
pub(super) async fn answer(listener: &TcpListener, name: &str) {
    let block = &block(name);
    let echo = |mut stream: TcpStream| async move {
        // A client's block is all zeros.
        let mut first = [0];
        stream.peek(&mut first).await?;
        if first != [0] {
            return http::answer(stream, name).await;
        }
        stream.read_exact(&mut vec![0; BLOCK]).await?;
        stream.write_all(block).await
    };
    accept(listener, echo).await;
}

/// Handles connections, within the limits of their number and their time.
pub(super) async fn accept<F: Future<Output = io::Result<()>>>(
    listener: &TcpListener,
    handle: impl Fn(TcpStream) -> F,
) {
    let accepted = stream::poll_fn(|context| listener.poll_accept(context).map(Some));
    let serve = |accepted: io::Result<(TcpStream, SocketAddr)>| async {
        match accepted {
            Ok((stream, _)) => drop(tokio::time::timeout(TIMEOUT, handle(stream)).await),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    };
    accepted.for_each_concurrent(CONNECTIONS, serve).await;
}

async fn resolve(socket: &UdpSocket, external: &[IpAddr]) {
    let mut message = [0; 512];
    loop {
        if let Ok((length, client)) = socket.recv_from(&mut message).await
            && let Some(answer) = dns::answer(&message[..length], external)
        {
            socket.send_to(&answer, client).await.ok();
        }
    }
}
