//! The rules for restoring the store of a cluster, on plain hosts and on Kubernetes: which snapshots fit, and what stays out.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, bail, ensure};
use kvstore_server::snapshot::{self, Changes, Keys};
use model::ClusterName;
use wire::own::{self, Reservation};

/// What must not come back from this snapshot. Its identities are reserved, beside the `later` ones; they stay if the cluster's name is
/// not known.
pub(super) fn stale_state(file: &Path, cluster: Option<&ClusterName>, later: Reservation) -> Result<Changes> {
    let Some(cluster) = cluster else { return Ok(live_state(None)) };
    let mut numbers = later;
    numbers.extend(numbers_in(cluster, &snapshot::keys(file, &identity_prefixes(cluster))?));
    Ok(stale_state_of_member(cluster, &numbers))
}

/// The same for a member that goes on alone, and has these identities. It may have been behind the others for any time.
pub(super) fn stale_state_of_member(cluster: &ClusterName, numbers: &Reservation) -> Changes {
    Changes {
        // A number may have been collected since, and given to other labels. The nodes that use one write its key again.
        deleted_prefixes: identity_prefixes(cluster).into(),
        added: vec![reserve(cluster, numbers)],
        ..live_state(Some(cluster))
    }
}

/// The cluster whose nodes a stopped member has.
pub(super) fn stored_cluster(data: &Path) -> Option<ClusterName> {
    let keys = snapshot::keys_of_stopped(data, &[own::ROOT.to_owned()]).ok()?;
    keys.by_name.keys().find_map(|key| own::cluster_of_node_key(key))
}

/// The identities that a stopped member has or reserves. Data that cannot be read has none.
pub(super) fn stored_identities(data: &Path, cluster: &ClusterName) -> Reservation {
    numbers_in(cluster, &snapshot::keys_of_stopped(data, &identity_prefixes(cluster)).unwrap_or_default())
}

/// The key and value that tell agents of identities which the store may not know.
pub(super) fn reserve(cluster: &ClusterName, numbers: &Reservation) -> (String, Vec<u8>) {
    (own::reservation_key(cluster), own::encode_reservation(numbers))
}

/// Those of the master keys, and of our own keys about them.
fn identity_prefixes(cluster: &ClusterName) -> [String; 2] {
    [wire::identity::id_prefix(wire::Source::State), own::identity_prefix(cluster)]
}

fn numbers_in(cluster: &ClusterName, keys: &Keys) -> Reservation {
    let [masters, _] = identity_prefixes(cluster);
    let number = |key: &String| wire::identity::parse_number(key, key.strip_prefix(&masters)?).ok();
    let reserved = keys.by_name.get(&own::reservation_key(cluster)).map(|value| own::decode_reservation(value));
    keys.by_name.keys().filter_map(number).chain(reserved.unwrap_or_default()).collect()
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
    let keys = snapshot::keys(file, &[own::ROOT.to_owned(), format!("{}nodes/", wire::key::STATE)])?;
    ensure!(!keys.by_name.is_empty(), "the snapshot has no keys of Causeway or Cilium: it is of another etcd");
    let clusters: BTreeSet<_> = keys.by_name.keys().filter_map(|key| own::cluster_of_node_key(key)).collect();
    match clusters.first().filter(|_| !clusters.contains(cluster)) {
        Some(other) => {
            bail!("the snapshot is of cluster {other}, and this is {cluster}")
        }
        None => Ok(()),
    }
}
