//! Finds the hosts of a snapshot that have left, or were removed or revoked since.
//!
//! Their keys would come back with fresh leases. For that long their pods would pass policies and be backends, and a new machine
//! with such a name would be refused. Hosts that are merely off keep theirs.

use kvstore_server::snapshot::{Keys, LeftOut};
use model::{ClusterName, NodeName};
use wire::own;

/// `replaced` is what the store had last, if this server can tell. Both have the keys below [`own::ROOT`].
pub(super) fn keys_of_departed(
    cluster: &ClusterName,
    snapshot: &Keys,
    replaced: Option<&Keys>,
    revoked: &[NodeName],
) -> LeftOut {
    let first_store = own::ipam_first_store_key(cluster);
    // A store that began empty, or is older than the snapshot, lacks hosts that have not left.
    let later = replaced
        .filter(|keys| keys.revision > snapshot.revision && value(keys, &first_store) == value(snapshot, &first_store));
    let prefix = own::nodes_prefix(cluster);
    let mut left_out = LeftOut::default();
    for (key, registration) in &snapshot.by_name {
        let Some(node) = key.strip_prefix(&prefix).and_then(|name| NodeName::try_new(name).ok()) else { continue };
        // Unlike a registration, a range outlives its node's lease.
        let range = own::ipam_node_key(cluster, &node);
        let has_lost_range = later.is_some_and(|later| {
            value(snapshot, &range).is_some_and(|before| value(later, &range).is_none_or(|now| !is_within(before, now)))
        });
        let machine = |keys| value(keys, key).and_then(own::decode_registration).map(|registration| registration.id);
        let is_other_machine = later.and_then(machine).is_some_and(|now| Some(now) != machine(snapshot));
        if (has_lost_range || is_other_machine || revoked.contains(&node)) && registration.lease != 0 {
            left_out.leases.insert(registration.lease);
        }
        if has_lost_range {
            left_out.keys.push(range);
        }
    }
    left_out
}

fn value<'a>(keys: &'a Keys, key: &str) -> Option<&'a [u8]> {
    keys.by_name.get(key).map(|stored| &stored.value[..])
}

/// A node may have got further ranges.
fn is_within(before: &[u8], now: &[u8]) -> bool {
    let [before, now] = [before, now].map(|value| own::decode_ranges(value).unwrap_or_default());
    before.iter().all(|old| now.iter().any(|range| range.cidr == old.cidr))
}

#[cfg(test)]
mod tests {
    use kvstore_server::snapshot::Stored;

    use super::*;

    /// Each host has its name, the ID of its machine unless its lease has ended, and the third byte of its range.
    fn keys(revision: i64, hosts: &[(&str, Option<&str>, u8)]) -> Keys {
        let mut keys = Keys { revision, ..Keys::default() };
        for (name, machine, number) in hosts {
            let range = Stored { value: format!("10.0.{number}.0/24").into(), lease: 0 };
            keys.by_name.insert(format!("causeway/v1/east/ipam/nodes/{name}"), range);
            let registration = |id| Stored { value: format!("{id} boot 192.0.2.1").into(), lease: (*number).into() };
            keys.by_name.extend(machine.map(|id| (format!("causeway/v1/east/nodes/{name}"), registration(id))));
        }
        keys
    }

    #[test]
    fn only_hosts_that_are_known_to_be_gone_are_left_out() {
        let names = ["stays", "off", "left", "replaced", "revoked"];
        let snapshot =
            keys(10, &Vec::from_iter(names.into_iter().zip(1..).map(|(name, range)| (name, Some("m"), range))));
        let now = [("stays", Some("m"), 1), ("off", None, 2), ("replaced", Some("new"), 4), ("revoked", Some("m"), 5)];
        let left_out = |replaced: Option<Keys>| {
            keys_of_departed(&"east".parse().unwrap(), &snapshot, replaced.as_ref(), &["revoked".parse().unwrap()])
        };
        let expected = LeftOut { leases: [3, 4, 5].into(), keys: vec!["causeway/v1/east/ipam/nodes/left".to_owned()] };
        assert_eq!(left_out(Some(keys(20, &now))), expected);
        for unknown in [None, Some(keys(9, &now))] {
            assert_eq!(left_out(unknown), LeftOut { leases: [5].into(), keys: Vec::new() });
        }
    }
}
