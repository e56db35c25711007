//! The node's own interfaces.

use crate::{
    Config, Error,
    addr::net,
    config::{HOST_ALIAS4, HOST_ALIAS6},
    parameters,
    pins::{GENEVE_DEVICE, HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE},
};
use ipnet::IpNet;
use netlink::{LinkKind, Mac, Netlink, PeerSpec, Route, TunnelSpec, VethSpec};
use std::net::IpAddr;

/// Indexes of the interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Devices {
    /// The tunnel, of either protocol.
    pub vxlan: u32,
    pub host: u32,
    pub net: u32,
    pub host_mac: [u8; 6],
}

/// Creates the interfaces, or corrects those that exist.
///
/// # Errors
/// What the kernel refuses, by device.
pub fn ensure(config: &Config) -> Result<Devices, Error> {
    parameters::of_node(config).map_err(Error::Sysctl)?;
    let mut nl = Netlink::open().map_err(|source| failed(HOST_DEVICE, source))?;
    let host = ensure_pair(&mut nl, config).map_err(|source| failed(HOST_DEVICE, source))?;
    parameters::of_device(HOST_DEVICE).map_err(Error::Sysctl)?;
    parameters::of_device(NET_DEVICE).map_err(Error::Sysctl)?;
    let vxlan = ensure_tunnel(&mut nl, config).map_err(|source| failed(config.tunnel_device(), source))?;
    parameters::of_device(config.tunnel_device()).map_err(Error::Sysctl)?;
    for cidr in &config.pod_cidrs {
        let route = pod_route(config, host, net(*cidr));
        nl.ensure_route(&route).map_err(Error::Routes)?;
    }
    let aliases = [config.router_ipv4.map(|_| IpAddr::V4(HOST_ALIAS4)), config.router_ipv6.map(|_| HOST_ALIAS6.into())];
    for alias in aliases.into_iter().flatten().filter(|_| config.replaces_kube_proxy) {
        // Backends outside of the cluster answer with packets of full size.
        nl.ensure_route(&Route { mtu: None, ..pod_route(config, host, alias.into()) }).map_err(Error::Routes)?;
    }
    if !config.direct_routes {
        nl.delete_node_routes().map_err(Error::Routes)?;
    }
    let host_mac = nl.link(HOST_DEVICE).map_err(|source| failed(HOST_DEVICE, source))?.mac.map_or([0; 6], |mac| mac.0);
    let net = nl.link(NET_DEVICE).map_err(|source| failed(NET_DEVICE, source))?.index;
    Ok(Devices { vxlan, host, net, host_mac })
}

/// The route by which the host's stack reaches a node's pods, its own included.
#[must_use]
pub fn pod_route(config: &Config, host: u32, cidr: IpNet) -> Route {
    let mut route = Route::on_link(cidr, host);
    route.mtu = Some(config.route_mtu());
    route.source = match cidr {
        IpNet::V4(_) => config.router_ipv4.map(IpAddr::V4),
        IpNet::V6(_) => config.router_ipv6.map(IpAddr::V6),
    };
    // IPv6 has no scopes: what is read back says universe.
    if cidr.addr().is_ipv6() {
        route.scope = netlink::RouteScope::Universe;
    }
    route
}

/// Whether the kernel can make a pair by `make`, and do `then` to it. The pair is removed again.
fn can(
    make: fn(&mut Netlink, &VethSpec<'_>) -> netlink::Result<()>,
    then: fn(&mut Netlink, u32) -> netlink::Result<()>,
) -> netlink::Result<()> {
    // The names are like those of pods, which everything else leaves alone.
    let end = |name| PeerSpec { name, mac: Some(Mac::random()), mtu: None, namespace: None };
    let (spec, mut nl) = (VethSpec { host: end("lxc_probe0"), peer: end("lxc_probe1") }, Netlink::open()?);
    nl.delete_link_if_exists(spec.host.name)?;
    make(&mut nl, &spec)?;
    let done = nl.link(spec.host.name).and_then(|link| then(&mut nl, link.index));
    nl.delete_link(spec.host.name).and(done)
}

/// # Errors
/// If the kernel has no netkit with Ethernet addresses.
pub fn probe_netkit() -> netlink::Result<()> {
    can(Netlink::create_netkit, |_, _| Ok(()))
}

/// # Errors
/// If the kernel has no queueing discipline `fq`.
pub fn probe_fq() -> netlink::Result<()> {
    can(Netlink::create_veth, Netlink::ensure_fq)
}

/// The largest packet that a tunnel's device would take. The device is removed again, and never listens.
///
/// # Errors
/// If the kernel has no such tunnel.
pub fn probe_tunnel_size(config: &Config) -> netlink::Result<u32> {
    let (spec, mut nl) = (TunnelSpec { name: "lxc_probe0", port: 1, mtu: None, mac: None }, Netlink::open()?);
    nl.delete_link_if_exists(spec.name)?;
    if config.geneve { nl.ensure_geneve(&spec) } else { nl.ensure_vxlan(&spec) }?;
    let size = nl.link(spec.name).map(|link| link.tso_max_size);
    nl.delete_link(spec.name).and(size)
}

fn failed(device: &str, source: netlink::Error) -> Error {
    Error::Device { device: device.to_owned(), source }
}

fn ensure_pair(nl: &mut Netlink, config: &Config) -> netlink::Result<u32> {
    let end = |name| PeerSpec { name, mac: Some(Mac::random()), mtu: Some(config.device_mtu), namespace: None };
    nl.ensure_veth(&VethSpec { host: end(HOST_DEVICE), peer: end(NET_DEVICE) })?;
    for name in [HOST_DEVICE, NET_DEVICE] {
        let link = nl.link(name)?;
        if link.mtu != config.device_mtu {
            nl.set_mtu(link.index, config.device_mtu)?;
        }
        nl.set_big_tcp(&link, config.big_tcp)?;
        nl.set_noarp(link.index)?;
        nl.set_up(link.index)?;
    }
    let host = nl.link(HOST_DEVICE)?.index;
    let routers = config.router_ipv4.map(IpAddr::V4).into_iter().chain(config.router_ipv6.map(IpAddr::V6));
    let wanted: Vec<IpNet> = routers.map(IpNet::from).collect();
    for address in &wanted {
        nl.ensure_address(host, *address)?;
    }
    // A router address of an earlier configuration would attract what is no longer ours.
    for (_, address) in nl.addresses(Some(host))? {
        let link_local = matches!(address.addr(), IpAddr::V6(ip) if ip.is_unicast_link_local());
        if !wanted.contains(&address) && !link_local {
            nl.delete_address_if_exists(host, address)?;
        }
    }
    Ok(host)
}

fn ensure_tunnel(nl: &mut Netlink, config: &Config) -> netlink::Result<u32> {
    let (name, port) = (config.tunnel_device(), config.tunnel_port);
    let spec = TunnelSpec { name, port, mtu: Some(config.device_mtu), mac: Some(Mac::random()) };
    let wanted = if config.geneve { LinkKind::Geneve { port } } else { LinkKind::Vxlan { external: true, port } };
    for device in [VXLAN_DEVICE, GENEVE_DEVICE] {
        if nl.find_link(device)?.is_some_and(|link| link.kind != wanted) {
            nl.delete_link_if_exists(device)?;
        }
    }
    if config.geneve { nl.ensure_geneve(&spec) } else { nl.ensure_vxlan(&spec) }?;
    let link = nl.link(name)?;
    if link.mtu != config.device_mtu {
        nl.set_mtu(link.index, config.device_mtu)?;
    }
    nl.set_big_tcp(&link, config.big_tcp)?;
    nl.set_up(link.index)?;
    Ok(link.index)
}
