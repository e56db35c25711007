//! The proxy for TCP. Each connection of a pod gets one to its server, once it has sent an allowed query. Every query is
//! judged, and any number may be open at once (RFC 7766).

use std::collections::{HashMap, VecDeque};
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use model::Protocol;
use parking_lot::Mutex;
use socket2::{Socket, Type};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::{Decision, Ends, Proxy, Query, SocketOptions};
use crate::message::Head;
use crate::metrics::Loss;

/// The longest wait for a whole message, or for room to write one.
const IDLE: Duration = Duration::from_secs(30);
/// Connections of one pod, and of all. Each has two sockets and buffers of up to 256 KiB.
const MAX_PER_POD: usize = 128;
const MAX_CONNECTIONS: usize = 1024;
/// Open queries of a connection that are remembered. Answers to older ones pass, but nothing is learnt from them.
const MAX_OPEN: usize = 1024;
/// After `accept` has failed, for example for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

struct Connection {
    proxy: Arc<Proxy>,
    ends: Ends,
    options: SocketOptions,
    open: Mutex<VecDeque<Query>>,
}

pub(super) async fn serve(proxy: &Arc<Proxy>, listener: Socket, options: &SocketOptions) -> io::Result<()> {
    let listener = TcpListener::from_std(listener.into())?;
    let (mut connections, mut by_pod) = (JoinSet::new(), HashMap::<IpAddr, usize>::new());
    loop {
        tokio::select! {
            accepted = listener.accept() => {
                // A transparent socket has the address that the pod connected to.
                let Ok((server, stream, client)) = accepted.and_then(|(it, client)| Ok((it.local_addr()?, it, client))) else {
                    runtime::sleep(ACCEPT_PAUSE).await;
                    continue;
                };
                let (pod, ends) = (client.ip(), Ends { client, server, protocol: Protocol::Tcp });
                if connections.len() >= MAX_CONNECTIONS || by_pod.get(&pod).is_some_and(|count| *count >= MAX_PER_POD) {
                    proxy.metrics.lose(Loss::Limit, 1);
                    continue;
                }
                *by_pod.entry(pod).or_default() += 1;
                let (proxy, options) = (Arc::clone(proxy), options.clone());
                connections.spawn(Connection { proxy, ends, options, open: Mutex::default() }.run(stream));
            }
            Some(ended) = connections.join_next() => {
                by_pod.entry(ended?).and_modify(|count| *count -= 1);
                by_pod.retain(|_, count| *count > 0);
            }
        }
    }
}

// === impl Connection ===

impl Connection {
    /// Returns the pod's address when the connection has ended.
    async fn run(self, client: TcpStream) -> IpAddr {
        let _ = client.set_nodelay(true);
        let (from_pod, mut to_pod) = client.into_split();
        let ((rejections, mut outgoing), (connected, from_server)) = (mpsc::channel::<Vec<u8>>(1), oneshot::channel());
        let answers = self.relay_answers(from_server, rejections.clone());
        let relay = async {
            let mut answers = std::pin::pin!(answers);
            // A pod that has sent everything still gets its answers. A server that closes ends the connection.
            tokio::select! {
                ended = self.relay_queries(from_pod, connected, rejections) => ended.and(answers.await),
                ended = &mut answers => ended,
            }
        };
        let deliver = async {
            while let Some(message) = outgoing.recv().await {
                write(&mut to_pod, &message).await?;
            }
            Ok(())
        };
        // What the server has answered is delivered, even if its connection has failed since.
        let ended: io::Result<_> = tokio::try_join!(async { Ok(relay.await) }, deliver);
        let error = ended.and_then(|(relayed, ())| relayed).err();
        let is_timeout = error.as_ref().is_some_and(|error| error.kind() == io::ErrorKind::TimedOut);
        self.proxy.metrics.lose(if is_timeout { Loss::Timeout } else { Loss::Unreachable }, self.open.lock().len());
        self.ends.client.ip()
    }

    async fn relay_queries(
        &self,
        mut from_pod: OwnedReadHalf,
        connected: oneshot::Sender<OwnedReadHalf>,
        rejections: mpsc::Sender<Vec<u8>>,
    ) -> io::Result<()> {
        let Some(first) = self.next_allowed(&mut from_pod, &rejections).await else { return Ok(()) };
        let socket = self.options.connect(self.ends.client.ip(), self.ends.server, Type::STREAM)?;
        socket.set_tcp_nodelay(true)?;
        let (from_server, mut to_server) = TcpStream::from_std(socket.into())?.into_split();
        let _ = connected.send(from_server);
        write(&mut to_server, &first).await?;
        while let Some(query) = self.next_allowed(&mut from_pod, &rejections).await {
            write(&mut to_server, &query).await?;
        }
        Ok(())
    }

    /// `None` when the pod has closed, is idle, or has sent what cannot be answered.
    async fn next_allowed(&self, from_pod: &mut OwnedReadHalf, rejections: &mpsc::Sender<Vec<u8>>) -> Option<Vec<u8>> {
        loop {
            let bytes = read(from_pod).await.ok()?;
            match self.proxy.decide(self.ends, &bytes) {
                Decision::Drop => return None,
                Decision::Reject(answer) => rejections.send(answer).await.ok()?,
                Decision::Forward(query) => {
                    let mut open = self.open.lock();
                    if open.len() == MAX_OPEN {
                        open.pop_front();
                    }
                    open.push_back(query);
                    return Some(bytes);
                }
            }
        }
    }

    async fn relay_answers(
        &self,
        from_server: oneshot::Receiver<OwnedReadHalf>,
        to_pod: mpsc::Sender<Vec<u8>>,
    ) -> io::Result<()> {
        let Ok(mut from_server) = from_server.await else { return Ok(()) };
        loop {
            let answer = read(&mut from_server).await?;
            // A zone transfer has many answers, so those without an open query pass too.
            let query = Head::read(&answer).and_then(|head| {
                let mut open = self.open.lock();
                open.iter().position(|query| query.is_answered_by(&head)).and_then(|at| open.remove(at))
            });
            if let Some(awaited) = query.and_then(|query| self.proxy.learn(self.ends, &query, &answer)) {
                self.proxy.hold(awaited).await;
            }
            to_pod.send(answer).await.map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
    }
}

/// Reads a message, which follows its length.
pub(crate) async fn read(from: &mut OwnedReadHalf) -> io::Result<Vec<u8>> {
    in_time(async {
        let mut message = vec![0; from.read_u16().await?.into()];
        from.read_exact(&mut message).await?;
        Ok(message)
    })
    .await
}

pub(crate) async fn write(to: &mut OwnedWriteHalf, message: &[u8]) -> io::Result<()> {
    let len = u16::try_from(message.len()).map_err(io::Error::other)?;
    in_time(to.write_all(&[&len.to_be_bytes(), message].concat())).await
}

async fn in_time<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::select! {
        result = work => result,
        () = runtime::sleep(IDLE) => Err(io::ErrorKind::TimedOut.into()),
    }
}
