//! Examines the path to one node: its own address, the tunnel in each direction, pod to pod, and large packets.

mod sizes;

use std::io;
use std::net::{IpAddr, SocketAddr};

use netlink::Namespace;
use nix::sys::socket::SockProtocol;
use tables::Answer;
use tokio::net::{TcpSocket, UdpSocket};

use crate::node::{Exchange, Target};
use crate::ping;
use crate::probe::{exchange, greet, timed};

/// Pings per address. They are 100 ms apart, so a node that examines us at about the same time hears some of them.
const PINGS: u16 = 15;

/// How this node is set up.
#[derive(Debug, Clone, Copy)]
pub struct PathOptions {
    /// The TCP port on which nodes answer probes.
    pub port: u16,
    /// The UDP port of the tunnel.
    pub tunnel_port: u16,
    /// The MTU of pods' routes.
    pub mtu: u32,
}

/// What was found. A probe that could not be sent is `None`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Path {
    /// Whether the node answers at its own address.
    pub host: bool,
    /// Whether nobody listens on its health port.
    pub is_agent_stopped: bool,
    /// Whether its health endpoint answers this node.
    pub overlay: Option<bool>,
    /// Whether a packet of its tunnel arrived meanwhile.
    pub is_tunnel_heard: bool,
    /// Whether its health endpoint answers ours.
    pub pod: Option<bool>,
    /// Whether our health endpoint gets an answer over TCP at the node's own address.
    pub pod_to_host: Option<bool>,
    /// Whether its health endpoint answers over TCP when this node sends with its own address, as it does to a cluster IP.
    pub host_to_pod: Option<bool>,
    /// The largest packet that passes between the two, if that is less than the MTU.
    pub mtu_limit: Option<u32>,
}

/// Examines the path to a node. `own` is our address in the family of the node's, and `pod` the namespace of our health
/// endpoint. Takes up to 8 s if probes are lost.
pub async fn examine(target: Target, own: Option<IpAddr>, pod: Option<&Namespace>, options: PathOptions) -> Path {
    let mut is_tunnel_heard = false;
    let listen = async {
        is_tunnel_heard = hear_tunnel(target.host, options.tunnel_port).await.is_ok();
        std::future::pending().await
    };
    let path = tokio::select! {
        biased;
        never = listen => never,
        path = probe(target, own, pod, options) => path,
    };
    Path { is_tunnel_heard, ..path }
}

async fn probe(target: Target, own: Option<IpAddr>, pod: Option<&Namespace>, options: PathOptions) -> Path {
    let overlay = async { Some(answers(&twice(target.endpoint?, options.port).await)) };
    let from_pod = async {
        let ip = target.endpoint?;
        let socket = UdpSocket::from_std(pod?.enter(|| ping::open(ip)).ok()?.ok()?).ok()?;
        Some(sizes::largest(&socket, ip, u16::try_from(options.mtu).unwrap_or(u16::MAX)).await)
    };
    let pod_to_host = async {
        let (pod, to) = (pod?, SocketAddr::new(target.host, options.port));
        // A pod without an address of that family has no route.
        pod.enter(|| std::net::UdpSocket::bind((unspecified(target.host), 0))?.connect(to)).ok()?.ok()?;
        is_greeted(to, || pod.enter(|| tcp_socket(unspecified(target.host))).map_err(io::Error::other)?).await
    };
    let host_to_pod = async {
        let (own, endpoint) = (own?, target.endpoint.filter(|ip| ip.is_ipv4() == target.host.is_ipv4())?);
        is_greeted((endpoint, options.port).into(), || tcp_socket(own)).await
    };
    let (host, overlay, largest, pod_to_host, host_to_pod) =
        tokio::join!(twice(target.host, options.port), overlay, from_pod, pod_to_host, host_to_pod);
    Path {
        host: answers(&host),
        is_agent_stopped: host.http == Answer::Refused,
        overlay,
        is_tunnel_heard: false,
        pod: largest.map(|size| size.is_some()),
        // If the node itself gets no answer there, the port is closed to everybody.
        pod_to_host: pod_to_host.filter(|_| matches!(host.http, Answer::Good(_))),
        host_to_pod,
        mtu_limit: largest.flatten().map(u32::from).filter(|size| *size < options.mtu.min(u16::MAX.into())),
    }
}

/// A handshake alone would prove nothing: if replies take another way, a firewall drops only what follows it.
async fn is_greeted(to: SocketAddr, socket: impl Fn() -> io::Result<TcpSocket>) -> Option<bool> {
    for _ in 0..2 {
        let socket = socket().ok()?;
        if !matches!(timed(async { greet(socket.connect(to).await?).await }).await, Answer::Failed(_)) {
            return Some(true);
        }
    }
    Some(false)
}

fn tcp_socket(source: IpAddr) -> io::Result<TcpSocket> {
    let socket = if source.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
    socket.bind((source, 0).into())?;
    Ok(socket)
}

fn unspecified(like: IpAddr) -> IpAddr {
    if like.is_ipv4() { [0_u8; 4].into() } else { [0_u8; 16].into() }
}

async fn twice(ip: IpAddr, port: u16) -> Exchange {
    let first = exchange(ip, port, PINGS).await;
    if answers(&first) { first } else { exchange(ip, port, PINGS).await }
}

fn answers(exchange: &Exchange) -> bool {
    [&exchange.icmp, &exchange.http].into_iter().any(|answer| !matches!(answer, Answer::Failed(_)))
}

/// Returns when a node sends a packet to the tunnel's port. A raw socket gets it only after the firewall let it in.
async fn hear_tunnel(node: IpAddr, port: u16) -> io::Result<()> {
    let socket = UdpSocket::from_std(ping::open_raw(node, SockProtocol::Udp)?)?;
    let mut packet = [0; 64];
    loop {
        // An ICMP error about our own tunnel packets is reported here, too.
        let Ok(length) = socket.recv(&mut packet).await else { continue };
        if ping::payload(&packet[..length], model::IpFamily::of(node)).get(2..4) == Some(&port.to_be_bytes()) {
            return Ok(());
        }
    }
}
