//! Routes. Only those of the main table are written here.

use crate::{Netlink, Result, error::or_absent};
use ipnet::IpNet;
use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    route::{
        RouteAddress, RouteAttribute, RouteFlags, RouteHeader, RouteMessage, RouteMetric, RouteProtocol,
        RouteScope as Scope, RouteType, RouteVia,
    },
};
use std::net::IpAddr;

/// How far a destination is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RouteScope {
    /// Behind a gateway, or anywhere.
    #[default]
    Universe,
    /// On the link itself.
    Link,
}

/// A route of the main table. Equal destinations replace each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    pub destination: IpNet,
    pub link: u32,
    pub via: Option<IpAddr>,
    /// The gateway is on the link although no address says so.
    pub onlink: bool,
    pub source: Option<IpAddr>,
    pub mtu: Option<u32>,
    pub scope: RouteScope,
}

/// A route of any table. One with several next hops is listed once for each.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableRoute {
    pub route: Route,
    pub table: u32,
    pub metric: u32,
    /// The host itself has the destination.
    pub is_local: bool,
    pub(crate) protocol: RouteProtocol,
}

impl TableRoute {
    pub const MAIN: u32 = 254;
    pub const LOCAL: u32 = 255;

    /// Whether [`Netlink::ensure_node_route`] has made it.
    #[must_use]
    pub fn is_node_route(&self) -> bool {
        self.protocol == crate::node_route::OURS
    }
}

impl Route {
    /// A route through a link, without gateway.
    #[must_use]
    pub fn on_link(destination: IpNet, link: u32) -> Self {
        Self { destination, link, via: None, onlink: false, source: None, mtu: None, scope: RouteScope::Link }
    }

    /// A route through a gateway.
    #[must_use]
    pub fn via(destination: IpNet, link: u32, gateway: IpAddr) -> Self {
        Self { via: Some(gateway), scope: RouteScope::Universe, ..Self::on_link(destination, link) }
    }
}

impl Netlink {
    /// Adds the route or replaces the one to the same destination.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses.
    pub fn ensure_route(&mut self, route: &Route) -> Result<()> {
        let mut message = message(route.destination, route.link);
        message.header.protocol = RouteProtocol::Static;
        message.header.kind = RouteType::Unicast;
        // IPv6 knows no scopes; the kernel ignores or refuses them.
        if route.scope == RouteScope::Link && route.destination.addr().is_ipv4() {
            message.header.scope = Scope::Link;
        }
        if route.onlink {
            message.header.flags |= RouteFlags::Onlink;
        }
        if let Some(via) = route.via {
            message.attributes.push(RouteAttribute::Gateway(RouteAddress::from(via)));
        }
        if let Some(source) = route.source {
            message.attributes.push(RouteAttribute::PrefSource(RouteAddress::from(source)));
        }
        if let Some(mtu) = route.mtu {
            message.attributes.push(RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)]));
        }
        self.execute(
            "add route",
            &format!("{} through link {}", route.destination, route.link),
            RouteNetlinkMessage::NewRoute(message),
            NLM_F_CREATE | NLM_F_REPLACE,
        )
    }

    /// True when it was there.
    ///
    /// # Errors
    /// As above.
    pub fn delete_route_if_exists(&mut self, destination: IpNet, link: u32) -> Result<bool> {
        let mut message = message(destination, link);
        message.header.scope = Scope::NoWhere;
        or_absent(self.execute(
            "delete route",
            &format!("{destination} through link {link}"),
            RouteNetlinkMessage::DelRoute(message),
            0,
        ))
    }

    /// Unicast routes of the main table through `link`; through all when `None`.
    ///
    /// # Errors
    /// As above.
    pub fn routes(&mut self, link: Option<u32>) -> Result<Vec<Route>> {
        let mut found = self.routes_of(None)?;
        found.retain(|route| link.is_none_or(|link| link == route.link));
        Ok(found)
    }

    pub(crate) fn routes_of(&mut self, origin: Option<RouteProtocol>) -> Result<Vec<Route>> {
        let is_meant = |row: &TableRoute| {
            row.table == TableRoute::MAIN && !row.is_local && origin.is_none_or(|origin| origin == row.protocol)
        };
        Ok(self.routes_of_all_tables()?.into_iter().filter(is_meant).map(|row| row.route).collect())
    }

    /// Unicast and local routes.
    ///
    /// # Errors
    /// As above.
    pub fn routes_of_all_tables(&mut self) -> Result<Vec<TableRoute>> {
        let mut found = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut message = RouteMessage::default();
            message.header.address_family = family;
            let rows = self.dump("list routes", RouteNetlinkMessage::GetRoute(message))?;
            found.extend(rows.into_iter().flat_map(|row| match row {
                RouteNetlinkMessage::NewRoute(row) => as_routes(row),
                _ => Vec::new(),
            }));
        }
        Ok(found)
    }
}

pub(crate) fn message(destination: IpNet, link: u32) -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = match destination.addr() {
        IpAddr::V4(_) => AddressFamily::Inet,
        IpAddr::V6(_) => AddressFamily::Inet6,
    };
    message.header.destination_prefix_length = destination.prefix_len();
    message.header.table = RouteHeader::RT_TABLE_MAIN;
    message.attributes.push(RouteAttribute::Destination(RouteAddress::from(destination.network())));
    message.attributes.push(RouteAttribute::Oif(link));
    message
}

pub(crate) fn as_routes(row: RouteMessage) -> Vec<TableRoute> {
    let mut destination = match (row.header.kind, row.header.address_family) {
        (RouteType::Unicast | RouteType::Local, AddressFamily::Inet) => IpAddr::from([0; 4]),
        (RouteType::Unicast | RouteType::Local, AddressFamily::Inet6) => IpAddr::from([0; 16]),
        _ => return Vec::new(),
    };
    let (mut table, mut metric, mut hops) = (u32::from(row.header.table), 0, Vec::new());
    let mut route = Route::on_link(destination.into(), 0);
    route.scope = if row.header.scope == Scope::Link { RouteScope::Link } else { RouteScope::Universe };
    route.onlink = row.header.flags.contains(RouteFlags::Onlink);
    route.via = gateway(&row.attributes);
    for attribute in row.attributes {
        match attribute {
            RouteAttribute::Destination(address) => destination = ip(&address).unwrap_or(destination),
            RouteAttribute::PrefSource(address) => route.source = ip(&address),
            RouteAttribute::Oif(link) => route.link = link,
            RouteAttribute::Table(number) => table = number,
            RouteAttribute::Priority(number) => metric = number,
            RouteAttribute::MultiPath(all) => {
                hops.extend(all.iter().map(|hop| (hop.interface_index, gateway(&hop.attributes))));
            }
            RouteAttribute::Metrics(metrics) => {
                route.mtu = metrics.iter().find_map(|metric| match metric {
                    RouteMetric::Mtu(mtu) => Some(*mtu),
                    _ => None,
                });
            }
            _ => {}
        }
    }
    let Ok(destination) = IpNet::new(destination, row.header.destination_prefix_length) else { return Vec::new() };
    if hops.is_empty() {
        hops.push((route.link, route.via));
    }
    let (is_local, protocol) = (row.header.kind == RouteType::Local, row.header.protocol);
    let through = |(link, via)| TableRoute {
        route: Route { destination, link, via, ..route },
        table,
        metric,
        is_local,
        protocol,
    };
    hops.into_iter().map(through).collect()
}

/// It may be of the other family.
fn gateway(attributes: &[RouteAttribute]) -> Option<IpAddr> {
    attributes.iter().find_map(|attribute| match attribute {
        RouteAttribute::Gateway(address) => ip(address),
        RouteAttribute::Via(RouteVia::Inet6(address)) => Some(IpAddr::V6(*address)),
        _ => None,
    })
}

fn ip(address: &RouteAddress) -> Option<IpAddr> {
    match address {
        RouteAddress::Inet(address) => Some(IpAddr::V4(*address)),
        RouteAddress::Inet6(address) => Some(IpAddr::V6(*address)),
        _ => None,
    }
}
