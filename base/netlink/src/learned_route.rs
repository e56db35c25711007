//! Routes that were learnt from routers. A protocol number marks them, and their metric puts them behind the host's own.

use crate::{Netlink, Result, TableRoute, error::or_absent, route::message};
use ipnet::IpNet;
use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::{
    RouteNetlinkMessage,
    route::{RouteAttribute, RouteMessage, RouteNextHop, RouteProtocol, RouteScope, RouteType, RouteVia},
};
use std::net::IpAddr;

/// Not the number for BGP, by which a routing daemon on the host would take these routes for its own.
const LEARNED: RouteProtocol = RouteProtocol::Other(203);

impl TableRoute {
    /// Above those of DHCP clients and NetworkManager.
    pub const LEARNED_METRIC: u32 = 32_000;

    /// Whether [`Netlink::ensure_learned_route`] has made it.
    #[must_use]
    pub fn is_learned(&self) -> bool {
        self.protocol == LEARNED
    }
}

impl Netlink {
    /// Each next hop is a link and a router on it. That of an IPv4 range may have an IPv6 address.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses.
    pub fn ensure_learned_route(&mut self, destination: IpNet, hops: &[(u32, IpAddr)]) -> Result<()> {
        let hop = |(link, via): &(u32, IpAddr)| {
            let mut hop = RouteNextHop::default();
            hop.interface_index = *link;
            hop.attributes.push(match (destination, *via) {
                (IpNet::V4(_), IpAddr::V6(via)) => RouteAttribute::Via(RouteVia::Inet6(via)),
                _ => RouteAttribute::Gateway((*via).into()),
            });
            hop
        };
        let mut message = learned(destination);
        message.header.kind = RouteType::Unicast;
        message.attributes.push(RouteAttribute::MultiPath(hops.iter().map(hop).collect()));
        let request = RouteNetlinkMessage::NewRoute(message);
        self.execute("add route", &destination.to_string(), request, NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// # Errors
    /// As above.
    pub fn delete_learned_route(&mut self, destination: IpNet) -> Result<()> {
        let mut message = learned(destination);
        message.header.scope = RouteScope::NoWhere;
        or_absent(self.execute("delete route", &destination.to_string(), RouteNetlinkMessage::DelRoute(message), 0))
            .map(drop)
    }

    /// # Errors
    /// As above.
    pub fn delete_learned_routes(&mut self) -> Result<()> {
        self.routes_of(Some(LEARNED))?.iter().try_for_each(|route| self.delete_learned_route(route.destination))
    }
}

fn learned(destination: IpNet) -> RouteMessage {
    let mut message = message(destination, 0);
    message.header.protocol = LEARNED;
    message.attributes.retain(|attribute| !matches!(attribute, RouteAttribute::Oif(_)));
    message.attributes.push(RouteAttribute::Priority(TableRoute::LEARNED_METRIC));
    message
}
