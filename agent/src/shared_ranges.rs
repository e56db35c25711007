//! Raises an alarm while two nodes of this cluster have the same pod addresses. Routes lead to only one of them.
//!
//! A store that goes back in time brings back a node whose range another one has got since. Ranges by hand can overlap, too.

use std::time::Duration;

use model::{AddressKind, ClusterName, Node, Prefix};
use statedb::{Reader, Writer};
use tables::{Alarm, NodeRow};

const ALARM: &str = "nodes/shared-range";
/// The least time between two looks. An overlap counts when two find one, because a new node may come a moment before the delete of
/// the one whose range it has.
const EVERY: Duration = Duration::from_secs(5);

/// Runs until the future is dropped.
pub(crate) async fn run(cluster: ClusterName, nodes: Reader<NodeRow>, alarms: Writer<Alarm>) {
    let mut changes = nodes.watch();
    let mut was_found = false;
    loop {
        let rows = nodes.snapshot();
        let found = first_overlap(rows.iter().map(|row| &*row.node).filter(|node| node.cluster == cluster));
        drop(rows);
        let is_found = found.is_some();
        match found.filter(|_| was_found) {
            Some(message) => drop(alarms.upsert(Alarm::new(ALARM, message))),
            None => drop(alarms.delete(&ALARM.into())),
        }
        was_found = is_found;
        runtime::sleep(EVERY).await;
        if !is_found {
            changes.changed().await;
        }
    }
}

fn first_overlap<'a>(nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let mut ranges: Vec<(Prefix, &Node)> = nodes.flat_map(|node| node.pod_cidrs().map(move |it| (it, node))).collect();
    ranges.sort_by_key(|(range, _)| *range);
    // A range follows those that cover it, so the widest one so far is enough to compare with.
    let mut ranges = ranges.into_iter();
    let (mut widest, mut owner) = ranges.next()?;
    for (range, node) in ranges {
        if !widest.covers(range) {
            (widest, owner) = (range, node);
        } else if !is_same_machine(owner, node) {
            let (one, other) = (&owner.name, &node.name);
            return Some(format!(
                "the nodes {one} and {other} both have {range}, so the pods of one may not be reached: if one of them is gone, run \
                 `causeway node remove NAME --force`; otherwise give it another range"
            ));
        }
    }
    None
}

/// A host that gets another name has both for a while. Other addresses tell nothing: nodes behind one NAT share the external one, and
/// nodes with one range that of the router.
fn is_same_machine(one: &Node, other: &Node) -> bool {
    one.name == other.name
        || one.ips(AddressKind::InternalIp).any(|ip| other.ips(AddressKind::InternalIp).any(|own| own == ip))
}

#[cfg(test)]
mod tests {
    use model::NodeAddress;

    use super::*;

    /// Regression: all was OK while a host that had left had the route of a live one.
    #[test]
    fn only_ranges_of_two_machines_overlap() {
        let with = |number: u8, range: &str| {
            let range: Prefix = range.parse().unwrap();
            let mut node =
                Node::new(format!("n000{number}").parse().unwrap(), "east".parse().unwrap(), "1".parse().unwrap());
            node.addresses.extend([
                NodeAddress { kind: AddressKind::InternalIp, ip: [192, 0, 2, number].into() },
                NodeAddress { kind: AddressKind::CiliumInternalIp, ip: crate::node::router(range) },
            ]);
            Node { ipv4_alloc_cidr: Some(range), ..node }
        };
        let apart = [with(1, "10.1.0.0/16"), with(2, "10.2.1.0/24"), with(3, "10.2.2.0/24")];
        let beside = |node: Node| first_overlap(apart.iter().chain([&node]));
        assert_eq!(beside(with(4, "10.3.0.0/24")), None);
        assert_eq!(beside(Node { name: "renamed".parse().unwrap(), ..apart[1].clone() }), None);
        assert!(beside(with(4, "10.2.2.0/24")).unwrap().contains("n0003 and n0004 both have 10.2.2.0/24"));
        assert!(beside(with(4, "10.1.9.0/24")).unwrap().contains("n0001 and n0004 both have 10.1.9.0/24"));
    }
}
