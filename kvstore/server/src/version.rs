//! The versions that the server reports to clients.

/// The etcd version whose API this server implements. Clients read it to decide which requests they can send.
pub const ETCD_VERSION: &str = "3.6.16";
pub(crate) const ETCD_CLUSTER_VERSION: &str = "3.6.0";

pub(crate) fn version_json() -> String {
    format!(
        r#"{{"etcdserver":"{ETCD_VERSION}","etcdcluster":"{ETCD_CLUSTER_VERSION}","storage":"{ETCD_CLUSTER_VERSION}","causeway":"{}"}}"#,
        env!("CARGO_PKG_VERSION")
    )
}
