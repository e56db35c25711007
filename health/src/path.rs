//! Examines the path to one node: its own address, the tunnel in each direction, pod to pod, and large packets.

mod sizes;

use std::net::IpAddr;

use netlink::Namespace;
use nix::sys::socket::SockProtocol;
use tables::Answer;
use tokio::net::UdpSocket;

use crate::node::{Exchange, Target};
use crate::ping;
use crate::probe::exchange;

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
    /// The largest packet that passes between the two, if that is less than the MTU.
    pub mtu_limit: Option<u32>,
}

/// Examines the path to a node. `pod` is the namespace of our health endpoint. Takes up to 8 s if probes are lost.
pub async fn examine(target: Target, pod: Option<&Namespace>, options: PathOptions) -> Path {
    let mut is_tunnel_heard = false;
    let listen = async {
        is_tunnel_heard = hear_tunnel(target.host, options.tunnel_port).await.is_ok();
        std::future::pending().await
    };
    let path = tokio::select! {
        biased;
        never = listen => never,
        path = probe(target, pod, options) => path,
    };
    Path { is_tunnel_heard, ..path }
}

async fn probe(target: Target, pod: Option<&Namespace>, options: PathOptions) -> Path {
    let overlay = async { Some(answers(&twice(target.endpoint?, options.port).await)) };
    let from_pod = async {
        let ip = target.endpoint?;
        let socket = UdpSocket::from_std(pod?.enter(|| ping::open(ip)).ok()?.ok()?).ok()?;
        Some(sizes::largest(&socket, ip, u16::try_from(options.mtu).unwrap_or(u16::MAX)).await)
    };
    let (host, overlay, largest) = tokio::join!(twice(target.host, options.port), overlay, from_pod);
    Path {
        host: answers(&host),
        is_agent_stopped: host.http == Answer::Refused,
        overlay,
        is_tunnel_heard: false,
        pod: largest.map(|size| size.is_some()),
        mtu_limit: largest.flatten().map(u32::from).filter(|size| *size < options.mtu.min(u16::MAX.into())),
    }
}

async fn twice(ip: IpAddr, port: u16) -> Exchange {
    let first = exchange(ip, port, PINGS).await;
    if answers(&first) { first } else { exchange(ip, port, PINGS).await }
}

fn answers(exchange: &Exchange) -> bool {
    [&exchange.icmp, &exchange.http].into_iter().any(|answer| !matches!(answer, Answer::Failed(_)))
}

/// Returns when a node sends a packet to the tunnel's port. A raw socket gets it only after the firewall let it in.
async fn hear_tunnel(node: IpAddr, port: u16) -> std::io::Result<()> {
    let socket = UdpSocket::from_std(ping::open_raw(node, SockProtocol::Udp)?)?;
    let mut packet = [0; 64];
    loop {
        // An ICMP error about our own tunnel packets is reported here, too.
        let Ok(length) = socket.recv(&mut packet).await else { continue };
        if ping::payload(&packet[..length], node.is_ipv4()).get(2..4) == Some(&port.to_be_bytes()) {
            return Ok(());
        }
    }
}
