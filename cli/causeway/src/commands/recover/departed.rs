//! Finds the ranges of addresses that hosts have given back since a snapshot. Unlike their other keys, these have no lease.

use kvstore_server::snapshot::Keys;
use model::ClusterName;
use wire::own;

/// `replaced` is what the store had last. Both have the keys below [`own::ROOT`].
pub(super) fn released_ranges(cluster: &ClusterName, snapshot: &Keys, replaced: &Keys) -> Vec<String> {
    let first_store = own::ipam_first_store_key(cluster);
    // A store that began empty, or is older than the snapshot, lacks hosts that have not left.
    if replaced.revision <= snapshot.revision
        || replaced.by_name.get(&first_store) != snapshot.by_name.get(&first_store)
    {
        return Vec::new();
    }
    let prefix = own::ipam_nodes_prefix(cluster);
    let is_released = |key: &str, before: &[u8]| replaced.by_name.get(key).is_none_or(|now| !is_within(before, now));
    let ranges = snapshot.by_name.iter().filter(|(key, _)| key.starts_with(&prefix));
    ranges.filter(|(key, before)| is_released(key, before)).map(|(key, _)| key.clone()).collect()
}

/// A node may have got further ranges.
fn is_within(before: &[u8], now: &[u8]) -> bool {
    let [before, now] = [before, now].map(|value| own::decode_ranges(value).unwrap_or_default());
    before.iter().all(|old| now.iter().any(|range| range.cidr == old.cidr))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(host: &str) -> String {
        format!("causeway/v1/east/ipam/nodes/{host}")
    }

    /// Each host has the third byte of its range.
    fn keys(revision: i64, hosts: &[(&str, u8)]) -> Keys {
        let ranges = hosts.iter().map(|(host, number)| (key(host), format!("10.0.{number}.0/24").into()));
        Keys { revision, by_name: ranges.collect() }
    }

    #[test]
    fn only_a_later_store_tells_which_ranges_were_given_back() {
        let snapshot = keys(10, &[("stays", 1), ("left", 2), ("rejoined", 3)]);
        let now = [("stays", 1), ("rejoined", 4)];
        let released = |replaced| released_ranges(&"east".parse().unwrap(), &snapshot, &replaced);
        assert_eq!(released(keys(20, &now)), [key("left"), key("rejoined")]);
        assert_eq!(released(keys(9, &now)), [""; 0]);
    }
}
