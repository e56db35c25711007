//! Access control for stores: users and roles, and the keys that each role may access.
//!
//! A store that other clusters read has the users and roles that Cilium's `etcdinit` creates:
//!
//! ```text
//! root, admin-<cluster>   role root     everything
//! local-<cluster>         role local    the data mirrored into this store, for this cluster's agents
//! remote, and others      role remote   this cluster's own state, but not that of third clusters
//! ```
//! The store that a cluster's own agents use has different ones:
//!
//! ```text
//! root                    role root     everything
//! node:<host>             role host     all keys of Cilium and Causeway, also to write: agents, operators, API servers;
//!                                       applied objects only to read
//! k8s-node:<node>         role host     the same, for the pods on a node of Kubernetes
//! k8s-placer:<node>       role causeway:members
//! ```
//! The user name is the common name of the client's certificate.

use model::ClusterName;

use crate::{Source, cluster_config, heartbeat, synced};

pub const REMOTE: &str = "remote";
pub const LOCAL: &str = "local";
pub const HOST: &str = "host";
/// In Causeway's store this role may add, promote and remove members.
pub const MEMBERS: &str = "causeway:members";
/// The only key that this role may write. By its revision the chart's placer tells that the store has gone back.
pub const PLACER_MARK: &str = "causeway-servers/v1/placer-mark";

/// Keys that a role may access.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Grant {
    Key(String),
    /// Every key with this prefix. To list a prefix, a client needs access to all of it.
    Prefix(String),
}

/// The user of kvstoremesh, which writes into the same store as the API server.
pub fn admin_user(cluster: &ClusterName) -> String {
    format!("admin-{cluster}")
}

pub fn local_user(cluster: &ClusterName) -> String {
    format!("local-{cluster}")
}

/// The keys that other clusters may read.
pub fn remote(cluster: &ClusterName) -> Vec<Grant> {
    vec![
        Grant::Prefix(heartbeat::KEY.to_owned()),
        Grant::Prefix(format!("{}/", Source::State.root())),
        Grant::Key(cluster_config::key(cluster)),
        Grant::Prefix(synced::prefix(cluster)),
    ]
}

/// The keys that this cluster's agents may read.
pub fn local(cluster: &ClusterName) -> Vec<Grant> {
    vec![
        Grant::Prefix(heartbeat::KEY.to_owned()),
        Grant::Prefix(format!("{}/", Source::Cache(cluster).root())),
        Grant::Prefix(cluster_config::PREFIX.to_owned()),
        Grant::Prefix(synced::PREFIX.to_owned()),
    ]
}

/// The keys that a cluster's hosts may read and write in its own store.
pub fn host() -> Vec<Grant> {
    // `cilium/` also contains the canaries, the locks and the copies of remote clusters.
    ["cilium/", "causeway/"].map(|prefix| Grant::Prefix(prefix.to_owned())).into()
}

/// The keys that they may only read.
pub fn host_reads() -> Vec<Grant> {
    vec![Grant::Prefix(crate::own::objects::ROOT.to_owned())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grants_are_those_of_a_stock_store() {
        let east: ClusterName = "east".parse().unwrap();
        let text = |grants: Vec<Grant>| {
            let one = |grant| match grant {
                Grant::Key(key) => key,
                Grant::Prefix(prefix) => format!("{prefix}*"),
            };
            grants.into_iter().map(one).collect::<Vec<_>>().join(" ")
        };
        let remote = "cilium/.heartbeat* cilium/state/* cilium/cluster-config/east cilium/synced/east/*";
        assert_eq!(text(super::remote(&east)), remote);
        let local = "cilium/.heartbeat* cilium/cache/* cilium/cluster-config/* cilium/synced/*";
        assert_eq!(text(super::local(&east)), local);
    }

    #[test]
    fn hosts_may_use_every_key_that_is_written_here() {
        let east: ClusterName = "east".parse().unwrap();
        let keys = [
            heartbeat::KEY.to_owned(),
            synced::prefix(&east),
            cluster_config::key(&east),
            crate::lock::quorum_check_path(1),
            crate::lock::KVSTOREMESH_PATH.to_owned(),
            Source::State.root().to_owned(),
            Source::Cache(&east).root().to_owned(),
            crate::own::prefix(&east),
        ];
        let granted = host();
        for key in keys {
            let is_in = |grant: &Grant| matches!(grant, Grant::Prefix(prefix) if key.starts_with(&**prefix));
            assert!(granted.iter().any(is_in), "{key}");
        }
    }
}
