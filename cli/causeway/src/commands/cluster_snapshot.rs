//! The rules for restoring the store of a cluster, on plain hosts and on Kubernetes: which snapshots fit, and what stays out.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use kvstore_server::snapshot::{self, Changes};
use model::{ClusterName, NumericIdentity};
use wire::own::{self, Reservation};

/// What must not come back from this snapshot. Identities stay if the cluster's name is not known.
pub(super) fn stale_state(file: &Path, cluster: Option<&ClusterName>) -> Result<Changes> {
    let mut changes = live_state(cluster);
    if let Some(cluster) = cluster {
        let prefix = wire::identity::id_prefix(wire::Source::State);
        let number = |key: &String| wire::identity::parse_number(key, key.strip_prefix(&prefix)?).ok();
        let numbers = snapshot::keys(file, &prefix)?.by_name.keys().filter_map(number).collect();
        // A number may have been collected since, and given to other labels. The nodes that use one write its key again.
        changes.deleted_prefixes.extend([prefix, own::identity_prefix(cluster)]);
        changes.added.push(partial_reservation(cluster, numbers));
    }
    Ok(changes)
}

/// The key that tells agents of identities which the store does not know.
pub(super) fn partial_reservation(cluster: &ClusterName, numbers: BTreeSet<NumericIdentity>) -> (String, Vec<u8>) {
    (own::reservation_key(cluster), Reservation { numbers, is_complete: false }.encode())
}

/// The nodes, pods and Services that processes keep on their leases. Those that run write them again, and until then readers keep
/// what they know. The snapshot's would bring back what has gone since, and let a node that is away seem to have no newer pods.
fn live_state(cluster: Option<&ClusterName>) -> Changes {
    // A node's first request for a range has a lease of its own.
    let requests = cluster.map(own::ipam_requests_prefix);
    Changes {
        leases_of_prefixes: requests.into_iter().chain([wire::key::STATE.to_owned()]).collect(),
        ..Changes::default()
    }
}

/// With the data of another cluster, all hosts would lose their ranges of addresses.
pub(super) fn check_origin(file: &Path, cluster: &ClusterName) -> Result<()> {
    let keys = snapshot::keys(file, own::ROOT)?;
    let clusters: BTreeSet<_> = keys.by_name.keys().filter_map(|key| own::cluster_of_node_key(key)).collect();
    match clusters.first().filter(|_| !clusters.contains(cluster)) {
        Some(other) => {
            bail!("the snapshot is of cluster {other}, and this is {cluster}")
        }
        None => Ok(()),
    }
}
