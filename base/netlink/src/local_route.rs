//! Gives the host addresses that no device has. It never chooses them as a source by itself.

use crate::{Netlink, Result, TableRoute, error::or_absent, route::message};
use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::{
    RouteNetlinkMessage,
    route::{RouteProtocol, RouteScope, RouteType},
};
use std::net::IpAddr;

/// The routes for the device's own addresses have another.
const PROTOCOL: RouteProtocol = RouteProtocol::Static;

impl Netlink {
    /// Makes these the only such addresses of a link. They go with it.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses.
    pub fn set_local_routes(&mut self, link: u32, wanted: &[IpAddr]) -> Result<()> {
        let route = |ip: IpAddr| {
            let mut route = message(ip.into(), link);
            (route.header.protocol, route.header.kind) = (PROTOCOL, RouteType::Local);
            (route.header.scope, route.header.table) = (RouteScope::Host, TableRoute::LOCAL as u8);
            route
        };
        let is_ours = |row: &TableRoute| row.is_local && row.route.link == link && row.protocol == PROTOCOL;
        let all = self.routes_of_all_tables()?;
        let present: Vec<IpAddr> = all.into_iter().filter(is_ours).map(|row| row.route.destination.addr()).collect();
        for ip in wanted.iter().filter(|ip| !present.contains(ip)) {
            let request = RouteNetlinkMessage::NewRoute(route(*ip));
            self.execute("add a local route for", &ip.to_string(), request, NLM_F_CREATE | NLM_F_REPLACE)?;
        }
        for ip in present.iter().filter(|ip| !wanted.contains(ip)) {
            let request = RouteNetlinkMessage::DelRoute(route(*ip));
            or_absent(self.execute("delete the local route for", &ip.to_string(), request, 0))?;
        }
        Ok(())
    }
}
