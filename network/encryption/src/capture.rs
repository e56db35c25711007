//! Counts what leaves through the node's devices for other nodes, so that the connectivity test need not believe the agent.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::os::fd::AsRawFd;
use std::time::Duration;

use anyhow::{Context, Result};
use api::UnderlayCapture;
use datapath::encryption::WIREGUARD_PORTS;
use model::{Node, Prefix};
use nix::sys::socket::{
    AddressFamily, LinkAddr, SockFlag, SockProtocol, SockType, recvfrom, setsockopt, socket, sockopt,
};
use nix::sys::time::TimeVal;

use crate::peer::Peer;

const OUTGOING: u8 = 4;
const ETHERTYPES: [u16; 2] = [0x0800, 0x86dd];
const TCP: u8 = 6;
const UDP: u8 = 17;
const ESP: u8 = 50;
const ICMPV6: u8 = 58;

/// What tells the kinds of packets apart.
pub(crate) struct Mesh {
    own_pods: Vec<Prefix>,
    pods: BTreeSet<Prefix>,
    nodes: BTreeSet<IpAddr>,
    tunnel_port: u16,
    clear_ports: Vec<u16>,
}

impl Mesh {
    pub(crate) fn new(config: &datapath::Config, own: &Node, peers: &[Peer], store_ports: &[u16]) -> Self {
        Self {
            own_pods: own.pod_cidrs().collect(),
            pods: peers.iter().flat_map(|peer| peer.node.pod_cidrs()).collect(),
            nodes: peers.iter().flat_map(Peer::all_addresses).collect(),
            tunnel_port: config.tunnel_port,
            clear_ports: [&config.clear_ports, store_ports].concat(),
        }
    }

    /// Only headers are read.
    pub(crate) fn capture(&self, time: Duration) -> Result<UnderlayCapture> {
        let is_outer =
            |name: &str| !datapath::is_for_pods(name) && !datapath::WIREGUARD_DEVICES.contains(&name) && name != "lo";
        let links = netlink::Netlink::open()?.links()?;
        let devices: BTreeSet<_> =
            links.iter().filter(|link| is_outer(&link.name)).map(|link| link.index as usize).collect();
        let socket = socket(AddressFamily::Packet, SockType::Datagram, SockFlag::SOCK_CLOEXEC, SockProtocol::EthAll);
        let socket = socket.context("open a packet socket")?;
        setsockopt(&socket, sockopt::ReceiveTimeout, &TimeVal::new(0, 50_000))?;
        let (end, mut capture, mut buffer) = (runtime::now() + time, UnderlayCapture::default(), [0; 64]);
        while runtime::now() < end {
            let Ok((length, Some(link))) = recvfrom::<LinkAddr>(socket.as_raw_fd(), &mut buffer) else { continue };
            let is_ip = ETHERTYPES.contains(&u16::from_be(link.protocol()));
            if is_ip && link.pkttype() == OUTGOING && devices.contains(&link.ifindex()) {
                self.count(&buffer[..length], &mut capture);
            }
        }
        Ok(capture)
    }

    fn count(&self, packet: &[u8], capture: &mut UnderlayCapture) -> Option<()> {
        let v4 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<4>()?));
        let v6 = |at: usize| Some(IpAddr::from(*packet.get(at..)?.first_chunk::<16>()?));
        let (source, destination, protocol, l4) = match packet.first()? {
            first @ 0x45..=0x4f => (v4(12)?, v4(16)?, packet[9], usize::from(first & 15) * 4),
            _ => (v6(8)?, v6(24)?, packet[6], 40),
        };
        let port = |at: usize| packet.get(l4 + at..).and_then(|rest| Some(u16::from_be_bytes(*rest.first_chunk()?)));
        let ports = [port(0).unwrap_or_default(), port(2).unwrap_or_default()];
        let to_pod = Prefix::host(destination).widening().any(|range| self.pods.contains(&range));
        (to_pod || self.nodes.contains(&destination)).then_some(())?;
        let from_pod = self.own_pods.iter().any(|range| range.contains(source));
        let is_discovery = protocol == ICMPV6 && matches!(ports[0] >> 8, 133..=137);
        *match protocol {
            _ if from_pod && to_pod => &mut capture.clear_between_pods,
            UDP if ports[1] == self.tunnel_port => &mut capture.clear_between_pods,
            UDP if WIREGUARD_PORTS.contains(&ports[1]) => &mut capture.encrypted,
            ESP => &mut capture.encrypted,
            TCP if ports.iter().any(|port| self.clear_ports.contains(port)) => return None,
            _ if is_discovery => return None,
            _ => &mut capture.clear_of_nodes,
        } += 1;
        Some(())
    }
}
