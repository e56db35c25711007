//! Chooses the source of each route into WireGuard. That device has no address, so the kernel would choose among those of all devices.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use datapath::encryption::ENCRYPTED_MARK;
use model::AddressKind;
use socket2::{Domain, Socket, Type};

use crate::Config;
use crate::reconciler::Round;

/// Any port will do, since nothing is sent.
const DISCARD_PORT: u16 = 9;

#[derive(Default)]
pub(super) struct Sources {
    /// What the kernel has chosen for each destination since its addresses and routes were last read.
    usual: BTreeMap<IpAddr, Option<IpAddr>>,
}

impl Sources {
    /// The address of the node's record, which peers of any release accept.
    pub(super) fn recorded(config: &Config, round: &Round<'_>, destination: IpAddr) -> Option<IpAddr> {
        let routers = round.own.ips(AddressKind::CiliumInternalIp).filter(|_| config.datapath.native_routing);
        held_addresses(round).chain(routers).find(|ip| ip.is_ipv6() == destination.is_ipv6())
    }

    /// The source that the node has without encryption, if it has published that one. Servers answer from it, and filters expect it.
    pub(super) fn usual(&mut self, round: &Round<'_>, destination: IpAddr) -> Option<IpAddr> {
        let usual = *self.usual.entry(destination).or_insert_with(|| chosen_by_kernel(destination));
        let floating = round.own_floating.iter().map(|address| address.ip);
        let published = held_addresses(round).chain(floating);
        let of_family: Vec<IpAddr> = published.filter(|ip| ip.is_ipv6() == destination.is_ipv6()).collect();
        usual.filter(|ip| of_family.contains(ip)).or(of_family.first().copied())
    }
}

/// Those of the node's record that it still has. The kernel refuses a route with any other source.
fn held_addresses<'a>(round: &'a Round<'_>) -> impl Iterator<Item = IpAddr> + 'a {
    round.own.ips(AddressKind::InternalIp).filter(|ip| round.held.iter().any(|(_, held)| held == ip))
}

/// With the mark of WireGuard's own packets, the lookup passes our tables by.
fn chosen_by_kernel(destination: IpAddr) -> Option<IpAddr> {
    let destination = SocketAddr::new(destination, DISCARD_PORT);
    let socket = Socket::new(Domain::for_address(destination), Type::DGRAM, None).ok()?;
    let (mark, _mask) = ENCRYPTED_MARK;
    socket.set_mark(mark).ok()?;
    socket.connect(&destination.into()).ok()?;
    Some(socket.local_addr().ok()?.as_socket()?.ip())
}
