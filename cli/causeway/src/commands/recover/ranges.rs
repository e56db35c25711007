//! Takes the names off the ranges of addresses in a snapshot, or in a member that goes on alone.
//!
//! A host may have left since, and another may have its range now. If the first joined again, it would get that range by its name. So
//! the ranges are only reserved: the operator gives each to the node that uses it, and frees the rest after a lease's time.

use kvstore_server::snapshot::{Changes, Keys};
use model::{ClusterName, NodeName};
use wire::own;

/// `records` are its keys below [`own::ipam_nodes_prefix`].
pub(super) fn reserve_ranges(cluster: &ClusterName, records: Keys, changes: &mut Changes) {
    changes.deleted_prefixes.push(own::ipam_nodes_prefix(cluster));
    for (number, ranges) in records.by_name.into_values().enumerate() {
        let nobody = NodeName::try_new(&format!("{number}.restored.invalid")).expect("that is a name");
        changes.added.push((own::ipam_node_key(cluster, &nobody), ranges));
    }
}
