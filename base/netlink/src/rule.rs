//! Routing rules.

use crate::{Netlink, Result};
use ipnet::IpNet;
use netlink_packet_route::{
    AddressFamily, RouteNetlinkMessage,
    rule::{RuleAction, RuleAttribute, RuleMessage},
};

/// A rule that chooses a table by the source address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceRule {
    pub from: IpNet,
    pub table: u32,
}

impl Netlink {
    /// # Errors
    /// [`crate::Error::Request`] when the kernel refuses.
    pub fn source_rules(&mut self) -> Result<Vec<SourceRule>> {
        Ok(self.rules()?.iter().filter_map(as_rule).collect())
    }

    /// Those of both families.
    pub(crate) fn rules(&mut self) -> Result<Vec<RouteNetlinkMessage>> {
        let mut found = Vec::new();
        for family in [AddressFamily::Inet, AddressFamily::Inet6] {
            let mut message = RuleMessage::default();
            message.header.family = family;
            match self.dump("list routing rules", RouteNetlinkMessage::GetRule(message)) {
                // A kernel without this family, or without rules, has none.
                Err(error) if error.is_unsupported() => {}
                rows => found.extend(rows?),
            }
        }
        Ok(found)
    }
}

fn as_rule(row: &RouteNetlinkMessage) -> Option<SourceRule> {
    let RouteNetlinkMessage::NewRule(row) = row else { return None };
    let (mut source, mut table) = (None, u32::from(row.header.table));
    for attribute in &row.attributes {
        match attribute {
            RuleAttribute::Source(ip) => source = Some(*ip),
            RuleAttribute::Table(number) => table = *number,
            _ => {}
        }
    }
    let from = IpNet::new(source?, row.header.src_len).ok()?.trunc();
    (row.header.action == RuleAction::ToTable).then_some(SourceRule { from, table })
}
