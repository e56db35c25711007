//! The proxy for UDP, in one task. It repeats nothing itself: the pod's resolver does, and its repetitions are forwarded.

use std::cell::RefCell;
use std::io::{self, IoSliceMut};
use std::net::{SocketAddr, SocketAddrV4, SocketAddrV6};
use std::os::fd::AsRawFd;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{AbortHandle, AbortRegistration, Abortable};
use futures_util::stream::{FuturesUnordered, SelectAll, Stream, unfold};
use model::Protocol;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, SockaddrIn, SockaddrIn6, SockaddrStorage, recvfrom, recvmsg};
use socket2::{SockRef, Socket, Type};
use tokio::io::Interest;
use tokio::net::UdpSocket;

use super::exchanges::{Exchanges, Key};
use super::raw::RawSender;
use super::{Decision, Ends, Proxy, SocketOptions};
use crate::message::Head;
use crate::metrics::Loss;

/// How often old queries and idle sockets are looked for.
const EXPIRY: Duration = Duration::from_millis(250);
/// Answers that wait for the kernel. Further ones are sent at once.
const MAX_HELD: usize = 4096;

/// A socket towards a server. Dropping it ends the wait for its answers.
struct Upstream(Arc<UdpSocket>, AbortHandle);

pub(super) async fn serve(proxy: &Proxy, listener: Socket, raw: RawSender, options: &SocketOptions) -> io::Result<()> {
    let listener = UdpSocket::from_std(listener.into())?;
    let (mut buffer, mut control) = (vec![0; 1 << 16], nix::cmsg_space!(nix::libc::sockaddr_in6));
    let (mut exchanges, mut sockets, mut held) = (Exchanges::new(), SelectAll::new(), FuturesUnordered::new());
    let reply = |server, client, answer: &[u8]| {
        if let Err(error) = raw.send(server, client, answer) {
            proxy.metrics.lose(Loss::Unreachable, 1);
            tracing::debug!(%error, %client, "cannot send a DNS answer to its pod");
        }
    };
    let mut expiry = std::pin::pin!(runtime::sleep(EXPIRY));
    loop {
        tokio::select! {
            received = listener.async_io(Interest::READABLE, || receive(&listener, &mut buffer, &mut control)) => {
                let Ok(Some((client, server, len))) = received else { continue };
                let bytes = &buffer[..len];
                match proxy.decide(Ends { client, server, protocol: Protocol::Udp }, bytes) {
                    Decision::Drop => {}
                    Decision::Reject(answer) => reply(server, client, &answer),
                    Decision::Forward(query) => {
                        let open = |key| {
                            let (upstream, registration) = Upstream::open(key, options)?;
                            sockets.push(Box::pin(Abortable::new(datagrams(key, Arc::clone(&upstream.0)), registration)));
                            Some(upstream)
                        };
                        match exchanges.insert(client, server, query, open).map(|(key, it)| (key, it.send(bytes))) {
                            Ok((_, Ok(_))) => {}
                            Ok((key, Err(_))) => proxy.metrics.lose(Loss::Unreachable, exchanges.fail(key)),
                            Err(loss) => proxy.metrics.lose(loss, 1),
                        }
                    }
                }
            }
            Some((key, received)) = sockets.next() => {
                let Ok(answer) = received else {
                    proxy.metrics.lose(Loss::Unreachable, exchanges.fail(key));
                    continue;
                };
                let Some((client, query)) = Head::read(&answer).and_then(|head| exchanges.answer(key, &head)) else {
                    continue;
                };
                match proxy.learn(Ends { client, server: key.server, protocol: Protocol::Udp }, &query, &answer) {
                    Some(awaited) if held.len() < MAX_HELD => held.push(async move {
                        proxy.hold(awaited).await;
                        (key.server, client, answer)
                    }),
                    Some(_) => {
                        proxy.metrics.hold_timeouts.inc();
                        reply(key.server, client, &answer);
                    }
                    None => reply(key.server, client, &answer),
                }
            }
            Some((server, client, answer)) = held.next() => reply(server, client, &answer),
            () = &mut expiry, if !exchanges.is_empty() => {
                proxy.metrics.lose(Loss::Timeout, exchanges.expire(runtime::now()));
                expiry.set(runtime::sleep(EXPIRY));
            }
        }
    }
}

/// Reads a query. Returns its sender, the server that it was sent to, and its length.
fn receive(
    socket: &UdpSocket,
    buffer: &mut [u8],
    control: &mut [u8],
) -> io::Result<Option<(SocketAddr, SocketAddr, usize)>> {
    let mut parts = [IoSliceMut::new(buffer)];
    let message = recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut parts, Some(control), MsgFlags::empty())?;
    let server = message.cmsgs()?.find_map(|control| match control {
        ControlMessageOwned::Ipv4OrigDstAddr(address) => Some(SocketAddrV4::from(SockaddrIn::from(address)).into()),
        ControlMessageOwned::Ipv6OrigDstAddr(address) => Some(SocketAddrV6::from(SockaddrIn6::from(address)).into()),
        _ => None,
    });
    Ok(message.address.and_then(plain).zip(server).map(|(client, server)| (client, server, message.bytes)))
}

fn plain(address: SockaddrStorage) -> Option<SocketAddr> {
    let ipv4 = address.as_sockaddr_in().map(|address| SocketAddrV4::from(*address).into());
    ipv4.or(address.as_sockaddr_in6().map(|address| SocketAddrV6::from(*address).into()))
}

/// What the server sends to a socket, and the errors that its host reports.
fn datagrams(key: Key, socket: Arc<UdpSocket>) -> impl Stream<Item = (Key, io::Result<Vec<u8>>)> {
    thread_local!(static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 1 << 16]));
    let read = move |socket: &UdpSocket| {
        BUFFER.with_borrow_mut(|buffer| {
            let (len, sender) = recvfrom::<SockaddrStorage>(socket.as_raw_fd(), buffer)?;
            // Anybody can reach a socket in the moment before it is connected.
            let is_of_server = sender.and_then(plain) == Some(key.server);
            Ok(if is_of_server { buffer[..len].to_vec() } else { Vec::new() })
        })
    };
    unfold(socket, move |socket| async move {
        let received = socket.async_io(Interest::READABLE | Interest::ERROR, || read(&socket)).await;
        Some(((key, received), socket))
    })
}

// === impl Upstream ===

impl Upstream {
    fn open(key: Key, options: &SocketOptions) -> Option<(Self, AbortRegistration)> {
        let socket = options
            .connect(key.pod, key.server, Type::DGRAM)
            .and_then(|socket| UdpSocket::from_std(socket.into()))
            .inspect_err(|error| tracing::debug!(%error, server = %key.server, "cannot open a socket to a DNS server"));
        let (handle, registration) = AbortHandle::new_pair();
        Some((Self(Arc::new(socket.ok()?), handle), registration))
    }

    /// Does not wait until the runtime has seen that a new socket is writable.
    fn send(&self, query: &[u8]) -> io::Result<usize> {
        SockRef::from(&*self.0).send(query)
    }
}

impl Drop for Upstream {
    fn drop(&mut self) {
        self.1.abort();
    }
}
