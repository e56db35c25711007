//! Makes the host accept every packet that arrives at one device, whatever its destination: a routing rule for the
//! device, and a table with one local route.

use crate::{
    Netlink, Result,
    error::{or_absent, or_exists},
    route::message,
};
use ipnet::IpNet;
use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    route::{RouteAttribute, RouteHeader, RouteProtocol, RouteScope, RouteType},
    rule::{RuleAction, RuleAttribute, RuleMessage},
};

/// Not among the tables of Cilium, which may have run on this host.
const TABLE: u32 = 2053;
/// Before the rules that VPNs and cloud providers add.
const PRIORITY: u32 = 9;
/// systemd-networkd removes foreign rules and routes unless they have this protocol.
const PROTOCOL: RouteProtocol = RouteProtocol::Kernel;

impl Netlink {
    /// `all` is the range of all addresses of a family.
    ///
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses. It does if it was built without routing rules.
    pub fn ensure_local_delivery(&mut self, device: &str, all: IpNet) -> Result<()> {
        let mut route = message(all, self.link(device)?.index);
        (route.header.protocol, route.header.kind) = (PROTOCOL, RouteType::Local);
        (route.header.scope, route.header.table) = (RouteScope::Host, RouteHeader::RT_TABLE_UNSPEC);
        route.attributes.push(RouteAttribute::Table(TABLE));
        let rule = RouteNetlinkMessage::NewRule(rule(device, route.header.address_family));
        let route = RouteNetlinkMessage::NewRoute(route);
        self.execute("add a local route for", device, route, NLM_F_CREATE | NLM_F_REPLACE)?;
        or_exists(self.execute("add a routing rule for", device, rule, NLM_F_CREATE | NLM_F_EXCL))
    }

    /// Deletes the rules of both families. The routes go with the device. True when there was a rule.
    ///
    /// # Errors
    /// As above.
    pub fn delete_local_delivery(&mut self, device: &str) -> Result<bool> {
        let mut was_there = false;
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let rule = RouteNetlinkMessage::DelRule(rule(device, family));
            match or_absent(self.execute("delete the routing rule for", device, rule, 0)) {
                // A kernel without this family, or without rules, has none.
                Err(error) if error.is_unsupported() => {}
                deleted => was_there |= deleted?,
            }
        }
        Ok(was_there)
    }
}

fn rule(device: &str, family: AddressFamily) -> RuleMessage {
    let mut rule = RuleMessage::default();
    (rule.header.family, rule.header.action) = (family, RuleAction::ToTable);
    rule.attributes = vec![
        RuleAttribute::Iifname(device.to_owned()),
        RuleAttribute::Priority(PRIORITY),
        RuleAttribute::Table(TABLE),
        RuleAttribute::Protocol(PROTOCOL),
    ];
    rule
}
