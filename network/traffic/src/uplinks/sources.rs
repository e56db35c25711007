//! Finds the source that the kernel gives the node's own connections, except that it is never a temporary address.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use datapath::{Sources, Uplink};
use model::{IpFamily, Prefix};
use tables::{DeviceAddress, HostRoute};

use super::selection::Node;

/// A destination that stands for the internet.
const SOME_GLOBAL: Ipv6Addr = Ipv6Addr::new(0x2000, 0, 0, 0, 0, 0, 0, 0);
const UNIQUE_LOCAL: Ipv6Addr = Ipv6Addr::new(0xfc00, 0, 0, 0, 0, 0, 0, 0);

/// The source for the device's default route, or the one that such a route would have.
pub(super) fn of_device(node: &Node<'_>, device: u32, family: IpFamily) -> Option<IpAddr> {
    let has_own = || own_addresses(node, device).next().is_some();
    if !node.has_sources_by_route && has_own() {
        return first_of_device(node, device, family);
    }
    let defaults = node.routes.iter().filter(|route| {
        route.device == device && route.destination.bits() == 0 && route.destination.family() == family
    });
    let route = defaults.min_by_key(|route| (route.table != HostRoute::MAIN, route.metric));
    let any = if family == IpFamily::Ipv4 { IpAddr::V4(Ipv4Addr::UNSPECIFIED) } else { SOME_GLOBAL.into() };
    route
        .and_then(|route| route.source)
        .or_else(|| choose(node, device, Prefix::try_new(any, 3).ok()?, route.and_then(|route| route.via)))
}

/// As release 0.2.0 chose: the default route's source only if it is a primary IPv4 address of the device.
fn first_of_device(node: &Node<'_>, device: u32, family: IpFamily) -> Option<IpAddr> {
    let own = || own_addresses(node, device).filter(move |ip| IpFamily::of(*ip) == family);
    let is_default = |route: &&&HostRoute| {
        route.device == device
            && route.table == HostRoute::MAIN
            && route.destination.bits() == 0
            && route.destination.is_ipv4()
    };
    let named = node.routes.iter().filter(is_default).min_by_key(|route| route.metric).and_then(|route| route.source);
    own().find(|ip| Some(*ip) == named).or_else(|| own().next())
}

/// The lasting ones that reach beyond the link, in the kernel's order.
fn own_addresses(node: &Node<'_>, device: u32) -> impl Iterator<Item = IpAddr> {
    let mut own: Vec<_> = node.addresses.iter().filter(|it| it.device == device && it.is_lasting).collect();
    own.sort_by_key(|address| address.position);
    let is_of_link = |ip: IpAddr| matches!(ip, IpAddr::V4(ip) if ip.is_link_local());
    own.into_iter().map(|address| address.ip).filter(move |ip| is_routable(*ip) && !is_of_link(*ip))
}

/// The sources that differ from those of their devices.
pub(super) fn by_destination(node: &Node<'_>, served: &[Uplink]) -> Sources {
    if !node.has_sources_by_route {
        return Sources::new();
    }
    let unique_local = Prefix::try_new(UNIQUE_LOCAL.into(), 7).expect("it is a prefix");
    let mut routes: Vec<_> = node.routes.iter().filter(|route| is_routable(route.destination.addr())).collect();
    routes.sort_by_key(|route| (route.destination.bits(), route.table != HostRoute::MAIN, route.metric));
    let (mut sources, mut seen) = (Sources::new(), BTreeSet::new());
    for route in routes {
        let Some(device) = served.iter().find(|device| device.index == route.device) else { continue };
        let usual = if route.destination.is_ipv4() { device.ipv4.map(IpAddr::V4) } else { device.ipv6.map(IpAddr::V6) };
        // IPv6 answers these two kinds of destination from addresses of their own kind.
        let within =
            (route.destination.covers(unique_local) && route.destination != unique_local).then_some(unique_local);
        for range in [route.destination].into_iter().chain(within).filter(|range| range.bits() > 0) {
            let source = route.source.or_else(|| choose(node, route.device, range, route.via));
            let wider =
                range.widening().filter_map(|wider| Some((wider.bits(), *sources.get(&(route.device, wider))?))).max();
            let is_preferred = seen.insert((route.device, route.destination, range));
            if let Some(source) =
                source.filter(|source| is_preferred && Some(*source) != wider.map(|it| it.1).or(usual))
            {
                sources.insert((route.device, range), source);
            }
        }
    }
    sources
}

/// Whether packets from or to an address can leave its link.
pub fn is_routable(ip: IpAddr) -> bool {
    let is_of_link = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    !is_of_link && !ip.is_loopback() && !ip.is_multicast()
}

/// Prefers the device's own addresses. Among them IPv4 takes the first in the router's network, and IPv6 the one that is most like
/// the destination (RFC 6724). The node's address in the cluster goes before equal ones, which may move to another node.
fn choose(node: &Node<'_>, device: u32, destination: Prefix, via: Option<IpAddr>) -> Option<IpAddr> {
    let usable = |address: &&&DeviceAddress| {
        address.is_lasting && is_routable(address.ip) && address.ip.is_ipv4() == destination.is_ipv4()
    };
    let rank = |address: &&&DeviceAddress| {
        let (is_here, is_own) = (address.device == device, node.ips.contains(&address.ip));
        let fits = match (address.ip, destination.addr()) {
            (IpAddr::V6(ip), IpAddr::V6(to)) => {
                let common = (ip.to_bits() ^ to.to_bits()).leading_zeros().min(destination.bits().into());
                (ip.is_unique_local() == to.is_unique_local(), common, is_own)
            }
            (ip, _) => {
                let is_of_link = matches!(ip, IpAddr::V4(ip) if ip.is_link_local());
                (!is_of_link, u32::from(via.is_some_and(|via| address.network.contains(via))), is_own && !is_here)
            }
        };
        (is_here, fits, Reverse((address.device, address.position)))
    };
    let is_of_host = |address: &&&DeviceAddress| {
        node.devices
            .iter()
            .any(|it| it.index == address.device && !datapath::is_for_pods(&it.name) && it.name != "kube-ipvs0")
    };
    node.addresses.iter().filter(usable).filter(is_of_host).max_by_key(rank).map(|address| address.ip)
}

#[cfg(test)]
mod tests {
    use super::super::selection::{select, tests::with_node};
    use super::*;

    /// The sources of eth0, and then the exceptions.
    #[track_caller]
    fn check(addresses: &[&str], routes: &[&str], expected: &str) {
        let found = with_node("lo:internal eth0", addresses, routes, |node| {
            let served = select(node, None).served;
            let usual = [served[0].ipv4.map(IpAddr::V4), served[0].ipv6.map(IpAddr::V6)];
            let rows = by_destination(node, &served).into_iter().map(|((_, range), ip)| format!("{range}={ip}"));
            usual.iter().flatten().map(ToString::to_string).chain(rows).collect::<Vec<_>>().join(" ")
        });
        assert_eq!(found, expected);
    }

    #[test]
    fn ipv4_takes_the_source_of_the_route_or_an_address_beside_the_router() {
        let two = ["2 10.1.0.11/24", "2 192.0.2.11/24"];
        check(&two, &[], "10.1.0.11");
        check(&two, &["2 0.0.0.0/0 192.0.2.1", "2 10.1.0.0/24 - 10.1.0.11"], "192.0.2.11 10.1.0.0/24=10.1.0.11");
        let nested =
            ["2 0.0.0.0/0 192.0.2.1", "2 10.0.0.0/8 10.1.0.1", "2 10.2.0.0/16 10.1.0.1", "2 10.3.0.0/16 192.0.2.1"];
        check(&two, &nested, "192.0.2.11 10.0.0.0/8=10.1.0.11 10.3.0.0/16=192.0.2.11");
    }

    /// Regression: an upgrade from 0.2.0 changed the address by which peers knew the pods.
    #[test]
    fn without_sources_by_route_a_device_has_one_source_of_its_own() {
        let addresses = [
            "1 192.0.2.62/32",
            "2 169.254.0.1/16",
            "2 10.1.0.11/24",
            "2 192.0.2.11/24",
            "2 fd01::11/64",
            "2 2001:db8::11/64",
        ];
        for (named, expected) in [("", "10.1.0.11"), ("192.0.2.62", "10.1.0.11"), ("192.0.2.11", "192.0.2.11")] {
            let routes = [&*format!("2 0.0.0.0/0 192.0.2.1 {named}"), "2 10.0.0.0/8 10.1.0.1", "2 ::/0 fe80::1"];
            with_node("lo:internal eth0", &addresses, &routes, |node| {
                let (devices, addresses, routes) = (node.devices.clone(), node.addresses.clone(), node.routes.clone());
                let node = Node { devices, addresses, routes, ips: node.ips, has_sources_by_route: false };
                let served = select(&node, None).served;
                assert_eq!((served[0].ipv4, served[0].ipv6), (expected.parse().ok(), "fd01::11".parse().ok()));
                assert_eq!(by_destination(&node, &served), Sources::new());
            });
        }
    }

    #[test]
    fn the_address_may_be_on_another_device() {
        check(&["1 127.0.0.1/8", "1 10.5.0.1/32", "1 192.0.2.11/32"], &["2 0.0.0.0/0 fe80::1"], "192.0.2.11");
        check(&["1 192.0.2.11/32", "2 10.1.0.11/31"], &["2 0.0.0.0/0 10.1.0.10 192.0.2.11"], "192.0.2.11");
    }

    #[test]
    fn ipv6_takes_an_address_of_the_destinations_kind() {
        let addresses = ["2 2001:db8::50/128", "2 fd01::11/64", "2 fd02::11/64", "2 2001:db8::11/64", "2 fe80::11/64"];
        let routes = ["2 ::/0 fe80::1", "2 2001:db8::/64", "2 fd01::/64", "2 fd02::/64", "2 fe80::/64"];
        check(&addresses, &routes, "2001:db8::11 fc00::/7=fd01::11 fd02::/64=fd02::11");
    }
}
