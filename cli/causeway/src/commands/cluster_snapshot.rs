//! The rules for restoring the store of a cluster, on plain hosts and on Kubernetes: which snapshots fit, and what stays out.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use kvstore_server::snapshot::{self, Changes};
use model::ClusterName;

/// The nodes, pods and Services that processes keep on their leases. Those that run write them again, and until then readers keep
/// what they know. The snapshot's would bring back what has gone since, and let a node that is away seem to have no newer pods.
pub(super) fn live_state(cluster: Option<&ClusterName>) -> Changes {
    // A node's first request for a range has a lease of its own.
    let requests = cluster.map(wire::own::ipam_requests_prefix);
    Changes {
        leases_of_prefixes: requests.into_iter().chain([wire::key::STATE.to_owned()]).collect(),
        ..Changes::default()
    }
}

/// With the data of another cluster, all hosts would lose their ranges of addresses.
pub(super) fn check_origin(file: &Path, own: &ClusterName) -> Result<()> {
    let keys = snapshot::keys(file, wire::own::ROOT)?;
    let clusters: BTreeSet<_> = keys.by_name.keys().filter_map(|key| wire::own::cluster_of_node_key(key)).collect();
    match clusters.first().filter(|_| !clusters.contains(own)) {
        Some(other) => {
            bail!("the snapshot is of cluster {other}, and this is {own}")
        }
        None => Ok(()),
    }
}
