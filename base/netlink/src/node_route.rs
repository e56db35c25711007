//! Routes to the pods of other nodes. They share devices with the host's own routes, so a protocol number marks them.

use crate::{Netlink, Result, error::or_absent, route::message};
use ipnet::IpNet;
use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::{
    RouteNetlinkMessage,
    route::{RouteAttribute, RouteProtocol, RouteScope, RouteType},
};
use std::{collections::BTreeMap, net::IpAddr};

/// Not among those that iproute2 knows.
pub(crate) const OURS: RouteProtocol = RouteProtocol::Other(202);
/// The kernel finds the device by the gateway.
const ANY_LINK: u32 = 0;

impl Netlink {
    /// # Errors
    /// [`crate::Error::Request`], as below, when the kernel refuses. It does if the node is on none of this host's links.
    pub fn ensure_node_route(&mut self, pods: IpNet, node: IpAddr) -> Result<()> {
        let mut message = message(pods, ANY_LINK);
        (message.header.protocol, message.header.kind) = (OURS, RouteType::Unicast);
        message.attributes.push(RouteAttribute::Gateway(node.into()));
        self.execute(
            "add route",
            &format!("{pods} via {node}"),
            RouteNetlinkMessage::NewRoute(message),
            NLM_F_CREATE | NLM_F_REPLACE,
        )
    }

    /// # Errors
    /// As above.
    pub fn delete_node_route(&mut self, pods: IpNet) -> Result<()> {
        let mut message = message(pods, ANY_LINK);
        (message.header.protocol, message.header.scope) = (OURS, RouteScope::NoWhere);
        or_absent(self.execute("delete route", &pods.to_string(), RouteNetlinkMessage::DelRoute(message), 0)).map(drop)
    }

    /// # Errors
    /// As above.
    pub fn delete_node_routes(&mut self) -> Result<()> {
        self.node_routes()?.into_keys().try_for_each(|pods| self.delete_node_route(pods))
    }

    /// The node for each range.
    ///
    /// # Errors
    /// As above.
    pub fn node_routes(&mut self) -> Result<BTreeMap<IpNet, IpAddr>> {
        Ok(self.routes_of(Some(OURS))?.into_iter().filter_map(|route| Some((route.destination, route.via?))).collect())
    }
}
