//! The name server of a node's pods, where there is no Kubernetes.
//!
//! ```text
//!   pod ──UDP, TCP──> the node's address in the pod network ─┬─ a name in the cluster's domain: `records`, from the tables
//!                                                            └─ any other: the servers of the host's resolv.conf
//! ```
//! It caches nothing, and answers only this node and its pods.

mod host_resolver;
mod records;

use std::collections::HashMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use socket2::{Domain, Socket, Type};
use statedb::Reader;
use tables::Endpoint;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::task::JoinSet;

pub use self::host_resolver::HostResolver;
use self::records::Reply;
pub use self::records::Zone;
use crate::proxy::tcp;

const PORT: u16 = 53;
/// Forwarded queries and TCP connections that are open, of one pod and of all. Each has up to two sockets.
const MAX_PER_POD: usize = 128;
const MAX_OPEN: usize = 2048;
/// After a socket has failed, for example for lack of file descriptors.
const PAUSE: Duration = Duration::from_millis(100);
/// Room for a query over UDP. Real ones have less than 600 bytes.
const MAX_QUERY: usize = 4096;

pub struct NameServer {
    pub address: IpAddr,
    pub zone: Zone,
    pub endpoints: Reader<Endpoint>,
    pub host: HostResolver,
}

/// Tasks, each of which returns the address of its pod.
#[derive(Default)]
struct Open {
    tasks: JoinSet<IpAddr>,
    by_pod: HashMap<IpAddr, usize>,
}

// === impl NameServer ===

impl NameServer {
    /// Opens the sockets, and returns the future that serves them until it is dropped.
    ///
    /// # Errors
    /// When the port is taken.
    pub fn listen(self: Arc<Self>) -> io::Result<impl Future<Output = ()> + Send> {
        let udp = Arc::new(UdpSocket::from_std(self.bind(Type::DGRAM)?.into())?);
        let listener = self.bind(Type::STREAM)?;
        listener.listen(MAX_PER_POD as i32)?;
        let listener = TcpListener::from_std(listener.into())?;
        Ok(async move {
            let (mut open, mut buffer) = (Open::default(), vec![0; MAX_QUERY]);
            loop {
                tokio::select! {
                    received = udp.recv_from(&mut buffer) => match received {
                        Ok((length, client)) => self.handle_datagram(&udp, &buffer[..length], client, &mut open),
                        Err(_) => runtime::sleep(PAUSE).await,
                    },
                    accepted = listener.accept() => match accepted {
                        Ok((stream, client)) if self.serves(client.ip()) => {
                            open.start(client.ip(), Arc::clone(&self).serve_connection(stream));
                        }
                        Ok(_) => {}
                        Err(_) => runtime::sleep(PAUSE).await,
                    },
                    Some(Ok(pod)) = open.tasks.join_next() => open.end(pod),
                }
            }
        })
    }

    fn bind(&self, kind: Type) -> io::Result<Socket> {
        let address = SocketAddr::new(self.address, PORT);
        let socket = Socket::new(Domain::for_address(address), kind.nonblocking(), None)?;
        // This lets it stand beside a resolver of the host that listens on all addresses.
        socket.set_reuse_address(true)?;
        // The device may get the address later.
        if address.is_ipv4() { socket.set_freebind_v4(true) } else { socket.set_freebind_v6(true) }?;
        socket.bind(&address.into())?;
        Ok(socket)
    }

    fn serves(&self, client: IpAddr) -> bool {
        client == self.address || self.endpoints.snapshot().count("ip", client.to_string().as_str()) > 0
    }

    fn handle_datagram(self: &Arc<Self>, udp: &Arc<UdpSocket>, query: &[u8], client: SocketAddr, open: &mut Open) {
        match self.serves(client.ip()).then(|| self.zone.reply(query, false)) {
            Some(Reply::Answer(answer)) => drop(udp.try_send_to(&answer, client)),
            Some(Reply::Forward) => {
                let (server, udp, query) = (Arc::clone(self), Arc::clone(udp), query.to_vec());
                open.start(client.ip(), async move {
                    if let Some(answer) = server.forward(&query, false).await {
                        udp.send_to(&answer, client).await.ok();
                    }
                });
            }
            Some(Reply::Drop) | None => {}
        }
    }

    async fn serve_connection(self: Arc<Self>, stream: TcpStream) {
        let (mut from_pod, mut to_pod) = stream.into_split();
        while let Ok(query) = tcp::read(&mut from_pod).await {
            let answer = match self.zone.reply(&query, true) {
                Reply::Answer(answer) => Some(answer),
                Reply::Forward => self.forward(&query, true).await,
                Reply::Drop => None,
            };
            let Some(answer) = answer else { return };
            if tcp::write(&mut to_pod, &answer).await.is_err() {
                return;
            }
        }
    }

    async fn forward(&self, query: &[u8], over_tcp: bool) -> Option<Vec<u8>> {
        self.host.ask(query, over_tcp, SocketAddr::new(self.address, PORT)).await.or_else(|| records::failure(query))
    }
}

// === impl Open ===

impl Open {
    /// Drops the work if there is too much.
    fn start(&mut self, pod: IpAddr, work: impl Future<Output = ()> + Send + 'static) {
        if self.tasks.len() < MAX_OPEN && self.by_pod.get(&pod).is_none_or(|count| *count < MAX_PER_POD) {
            *self.by_pod.entry(pod).or_default() += 1;
            self.tasks.spawn(async move {
                work.await;
                pod
            });
        }
    }

    fn end(&mut self, pod: IpAddr) {
        if let Some(count) = self.by_pod.remove(&pod).filter(|count| *count > 1) {
            self.by_pod.insert(pod, count - 1);
        }
    }
}
