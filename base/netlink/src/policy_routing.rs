//! Routing rules and tables that are wholly ours.

use crate::{
    Netlink, Result,
    error::{or_absent, or_exists},
    route::{as_routes, message},
};
use ipnet::IpNet;
use netlink_packet_core::{NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE};
use netlink_packet_route::{
    AddressFamily, IpProtocol, RouteNetlinkMessage,
    route::{RouteAttribute, RouteHeader, RouteMessage, RouteProtocol, RouteScope, RouteType},
    rule::{RuleAction, RuleAttribute, RuleFlags, RuleMessage, RulePortRange},
};
use std::{collections::BTreeMap, net::IpAddr, ops::RangeInclusive};

/// systemd-networkd removes foreign rules and routes unless they have this protocol.
const PROTOCOL: RouteProtocol = RouteProtocol::Kernel;

/// A rule. It applies to packets that meet all of its conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rule {
    pub priority: u32,
    pub is_ipv6: bool,
    pub from: Option<IpNet>,
    /// Only packets of the host itself.
    pub is_local: bool,
    pub protocol: Option<u8>,
    pub source_port: Option<u16>,
    pub destination_port: Option<u16>,
    /// Packets that have this mark under this mask.
    pub with_mark: Option<(u32, u32)>,
    /// Packets that do not have this mark under this mask. The kernel negates the whole rule, so it must stand alone.
    pub without_mark: Option<(u32, u32)>,
    pub target: RuleTarget,
}

/// What a rule does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum RuleTarget {
    #[default]
    Nothing,
    Table(u32),
    /// The table without its default route.
    TableWithoutDefault(u32),
    /// The rule with this priority.
    Goto(u32),
}

/// Where a route of such a table leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NextHop {
    Device {
        index: u32,
        source: Option<IpAddr>,
    },
    /// The next rule decides.
    Throw,
}

impl Netlink {
    /// Makes these the rules of ours among the `priorities`. New ones are added before old ones are deleted.
    ///
    /// # Errors
    /// [`crate::Error::Request`], as below, when the kernel refuses.
    pub fn set_rules(&mut self, priorities: &RangeInclusive<u32>, wanted: &[Rule]) -> Result<()> {
        let mut present: Vec<_> = self.rules()?.iter().filter_map(as_rule).collect();
        present.retain(|rule| priorities.contains(&rule.priority));
        for rule in wanted.iter().filter(|rule| !present.contains(rule)) {
            let (name, message) = (rule.priority.to_string(), RouteNetlinkMessage::NewRule(rule_message(rule)));
            or_exists(self.execute("add the routing rule", &name, message, NLM_F_CREATE | NLM_F_EXCL))?;
        }
        for rule in present.iter().filter(|rule| !wanted.contains(rule)) {
            let (name, message) = (rule.priority.to_string(), RouteNetlinkMessage::DelRule(rule_message(rule)));
            or_absent(self.execute("delete the routing rule", &name, message, 0))?;
        }
        Ok(())
    }

    /// The routes of some tables, by table and destination.
    ///
    /// # Errors
    /// As above.
    pub fn table_routes(&mut self, tables: &RangeInclusive<u32>) -> Result<BTreeMap<(u32, IpNet), NextHop>> {
        let mut found = BTreeMap::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut message = RouteMessage::default();
            (message.header.address_family, message.header.protocol) = (family, PROTOCOL);
            for row in self.dump("list routes", RouteNetlinkMessage::GetRoute(message))? {
                let RouteNetlinkMessage::NewRoute(mut row) = row else { continue };
                let throws = row.header.kind == RouteType::Throw;
                row.header.kind = RouteType::Unicast;
                for it in as_routes(row).into_iter().filter(|it| tables.contains(&it.table) && it.protocol == PROTOCOL)
                {
                    let device = NextHop::Device { index: it.route.link, source: it.route.source };
                    found.insert((it.table, it.route.destination), if throws { NextHop::Throw } else { device });
                }
            }
        }
        Ok(found)
    }

    /// Adds a route, or replaces the one to the same destination.
    ///
    /// # Errors
    /// As above.
    pub fn set_table_route(&mut self, table: u32, destination: IpNet, hop: NextHop) -> Result<()> {
        let mut message = route_message(table, destination);
        match hop {
            NextHop::Throw => message.header.kind = RouteType::Throw,
            NextHop::Device { index, source } => {
                message.header.kind = RouteType::Unicast;
                message.attributes.push(RouteAttribute::Oif(index));
                message.attributes.extend(source.map(|source| RouteAttribute::PrefSource(source.into())));
            }
        }
        let (name, message) = (format!("{destination} in table {table}"), RouteNetlinkMessage::NewRoute(message));
        self.execute("add route", &name, message, NLM_F_CREATE | NLM_F_REPLACE)
    }

    /// # Errors
    /// As above.
    pub fn delete_table_route(&mut self, table: u32, destination: IpNet) -> Result<()> {
        let mut message = route_message(table, destination);
        message.header.scope = RouteScope::NoWhere;
        let name = format!("{destination} in table {table}");
        or_absent(self.execute("delete route", &name, RouteNetlinkMessage::DelRoute(message), 0)).map(drop)
    }
}

fn route_message(table: u32, destination: IpNet) -> RouteMessage {
    let mut message = message(destination, 0);
    message.attributes.retain(|attribute| !matches!(attribute, RouteAttribute::Oif(_)));
    (message.header.protocol, message.header.table) = (PROTOCOL, RouteHeader::RT_TABLE_UNSPEC);
    message.attributes.push(RouteAttribute::Table(table));
    message
}

fn rule_message(rule: &Rule) -> RuleMessage {
    let mut message = RuleMessage::default();
    let RuleMessage { header, attributes, .. } = &mut message;
    header.family = if rule.is_ipv6 { AddressFamily::Inet6 } else { AddressFamily::Inet };
    attributes.extend([RuleAttribute::Priority(rule.priority), RuleAttribute::Protocol(PROTOCOL)]);
    if let Some(from) = rule.from {
        header.src_len = from.prefix_len();
        attributes.push(RuleAttribute::Source(from.network()));
    }
    header.flags.set(RuleFlags::Invert, rule.without_mark.is_some());
    if let Some((mark, mask)) = rule.without_mark.or(rule.with_mark) {
        attributes.extend([RuleAttribute::FwMark(mark), RuleAttribute::FwMask(mask)]);
    }
    let range = |port| RulePortRange { start: port, end: port };
    attributes.extend(rule.is_local.then(|| RuleAttribute::Iifname("lo".to_owned())));
    attributes.extend(rule.protocol.map(|number| RuleAttribute::IpProtocol(IpProtocol::from(number))));
    attributes.extend(rule.source_port.map(range).map(RuleAttribute::SourcePortRange));
    attributes.extend(rule.destination_port.map(range).map(RuleAttribute::DestinationPortRange));
    let (action, more) = match rule.target {
        RuleTarget::Nothing => (RuleAction::Nop, vec![]),
        RuleTarget::Goto(priority) => (RuleAction::Goto, vec![RuleAttribute::Goto(priority)]),
        RuleTarget::Table(table) => (RuleAction::ToTable, vec![RuleAttribute::Table(table)]),
        RuleTarget::TableWithoutDefault(table) => {
            (RuleAction::ToTable, vec![RuleAttribute::Table(table), RuleAttribute::SuppressPrefixLen(0)])
        }
    };
    header.action = action;
    attributes.extend(more);
    message
}

/// `None` for the rules of others.
fn as_rule(row: &RouteNetlinkMessage) -> Option<Rule> {
    let RouteNetlinkMessage::NewRule(RuleMessage { header, attributes, .. }) = row else { return None };
    let mut rule = Rule { is_ipv6: header.family == AddressFamily::Inet6, ..Rule::default() };
    for attribute in attributes {
        match attribute {
            RuleAttribute::Priority(priority) => rule.priority = *priority,
            RuleAttribute::Source(ip) => rule.from = IpNet::new(*ip, header.src_len).ok(),
            RuleAttribute::Iifname(_) => rule.is_local = true,
            RuleAttribute::IpProtocol(protocol) => rule.protocol = Some(u8::from(*protocol)),
            RuleAttribute::SourcePortRange(range) => rule.source_port = Some(range.start),
            RuleAttribute::DestinationPortRange(range) => rule.destination_port = Some(range.start),
            RuleAttribute::FwMark(mark) => rule.with_mark.get_or_insert_default().0 = *mark,
            RuleAttribute::FwMask(mask) => rule.with_mark.get_or_insert_default().1 = *mask,
            RuleAttribute::Goto(priority) => rule.target = RuleTarget::Goto(*priority),
            RuleAttribute::Table(table) if header.action == RuleAction::ToTable => {
                rule.target = match attributes.contains(&RuleAttribute::SuppressPrefixLen(0)) {
                    true => RuleTarget::TableWithoutDefault(*table),
                    false => RuleTarget::Table(*table),
                };
            }
            _ => {}
        }
    }
    if header.flags.contains(RuleFlags::Invert) {
        rule.without_mark = rule.with_mark.take();
    }
    attributes.contains(&RuleAttribute::Protocol(PROTOCOL)).then_some(rule)
}
