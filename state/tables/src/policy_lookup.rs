//! Looks packets up in table `policy-map`, as the datapath does in its maps.

use model::{Aggregates, Direction, NumericIdentity, PortPrefix, PortProto};
use statedb::Snapshot;

use crate::{PolicyKey, PolicyMapRow, PolicyVerdict};

/// Up to this many rows of one peer are read one by one.
const FEW: usize = 16;

/// The policy rows of a node.
#[derive(Clone, Copy)]
pub struct PolicyLookup<'a> {
    rows: &'a Snapshot<PolicyMapRow>,
    aggregates: Aggregates,
}

impl<'a> PolicyLookup<'a> {
    /// Looks packets up in these rows.
    pub fn new(rows: &'a Snapshot<PolicyMapRow>, aggregates: Aggregates) -> Self {
        Self { rows, aggregates }
    }

    /// The row that decides on a packet of the endpoints with the identity `set`. Without one it is dropped.
    pub fn row(
        self,
        set: NumericIdentity,
        direction: Direction,
        remote: NumericIdentity,
        packet: PortProto,
    ) -> Option<&'a PolicyMapRow> {
        let rank = |row: &&PolicyMapRow| {
            (row.verdict, row.key.port.length(), row.key.remote == remote, row.key.remote != NumericIdentity::UNKNOWN)
        };
        self.matching(set, direction, remote, packet).max_by_key(rank)
    }

    /// Whether these endpoints may ask a DNS server for a name. Only rules for this very port add to the names of DNS
    /// rules, as in Cilium.
    pub fn allows_name(self, set: NumericIdentity, server: NumericIdentity, port: PortProto, name: &str) -> bool {
        let allows = |row: &PolicyMapRow| match row.verdict {
            PolicyVerdict::Dns => row.names.iter().any(|pattern| pattern.matches(name)),
            _ => row.key.port.is_exact(),
        };
        match self.row(set, Direction::Egress, server, port).map(|row| row.verdict) {
            None | Some(PolicyVerdict::Deny | PolicyVerdict::Http) => false,
            Some(PolicyVerdict::Allow) => true,
            Some(PolicyVerdict::Dns) => self.matching(set, Direction::Egress, server, port).any(allows),
        }
    }

    /// The row with the longest prefix for the identity, for its aggregate, and for any peer.
    fn matching(
        self,
        set: NumericIdentity,
        direction: Direction,
        remote: NumericIdentity,
        packet: PortProto,
    ) -> impl Iterator<Item = &'a PolicyMapRow> {
        self.aggregates.lookups(remote).filter_map(move |remote| {
            let rows = self.rows.range(|key| (key.set, key.direction, key.remote).cmp(&(set, direction, remote)));
            // Most peers have a few rows, which are read faster than 18 prefixes are looked up.
            let few: Vec<_> = rows.take(FEW + 1).collect();
            let row = match few.len() <= FEW {
                true => few.into_iter().rfind(|row| row.key.port.covers(PortPrefix::exact(packet))),
                false => PortPrefix::covering(packet)
                    .find_map(|port| self.rows.get(&PolicyKey { set, direction, remote, port })),
            };
            row.map(|row| &**row)
        })
    }
}
