//! The node's own interfaces.

use crate::{
    Config, Error,
    addr::net,
    config::{HOST_ALIAS4, HOST_ALIAS6},
    parameters,
    pins::{HOST_DEVICE, NET_DEVICE, VXLAN_DEVICE},
};
use ipnet::IpNet;
use netlink::{Mac, Netlink, PeerSpec, Route, VethSpec, VxlanSpec};
use std::net::IpAddr;

/// Indexes of the interfaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Devices {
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
    let vxlan = ensure_vxlan(&mut nl, config).map_err(|source| failed(VXLAN_DEVICE, source))?;
    parameters::of_device(VXLAN_DEVICE).map_err(Error::Sysctl)?;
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

fn ensure_vxlan(nl: &mut Netlink, config: &Config) -> netlink::Result<u32> {
    let (port, mtu) = (config.tunnel_port, Some(config.device_mtu));
    let spec = VxlanSpec { name: VXLAN_DEVICE, port, mtu, mac: Some(Mac::random()) };
    let wanted = netlink::LinkKind::Vxlan { external: true, port: config.tunnel_port };
    if nl.find_link(VXLAN_DEVICE)?.is_some_and(|link| link.kind != wanted) {
        nl.delete_link_if_exists(VXLAN_DEVICE)?;
    }
    nl.ensure_vxlan(&spec)?;
    let link = nl.link(VXLAN_DEVICE)?;
    if link.mtu != config.device_mtu {
        nl.set_mtu(link.index, config.device_mtu)?;
    }
    nl.set_up(link.index)?;
    Ok(link.index)
}
