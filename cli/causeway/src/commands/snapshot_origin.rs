//! Whether a snapshot is of this cluster, as far as the names in its keys tell.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail};
use kvstore_server::snapshot;
use model::ClusterName;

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
