//! Explains what to do if the cluster's store denies permission to this host.

use std::path::Path;

/// etcd's error message for missing permissions.
pub(super) const DENIED: &str = "etcdserver: permission denied";

/// Adds to the error which host has the permission.
pub(super) fn explained(error: anyhow::Error, chosen: &str) -> anyhow::Error {
    let admin = bootstrap::Layout::default().store_admin();
    match advice(&format!("{error:#}"), chosen, &admin) {
        Some(advice) => error.context(advice),
        None => error,
    }
}

/// Applies only to the client configuration that `up` and `join` create: with another one the user has chosen the
/// credentials.
fn advice(error: &str, chosen: &str, admin: &Path) -> Option<String> {
    if !error.contains(DENIED) || !chosen.contains(kvstore::CLIENT_FILE) {
        return None;
    }
    let only = "a host's certificate is for keys below cilium/ and causeway/ only";
    Some(match admin.exists() {
        true => format!("{only}: leave out --kvstore-opt, and run this as root for full access"),
        false => format!("{only}: run this as root on the cluster's first host, where `causeway up` ran"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_may_not_is_told_where_it_can_be_done() {
        let folder = tempfile::tempdir().unwrap();
        let (own, other) = ("etcd.config=/etc/causeway/store-client.yaml", "etcd.config=/srv/client.yaml");
        let advice = |error: &str, chosen: &str| advice(error, chosen, &folder.path().join("admin.yaml"));
        let denied = "ask for a snapshot: etcdserver: permission denied";
        assert!(advice(denied, own).unwrap().ends_with("on the cluster's first host, where `causeway up` ran"));
        assert_eq!(advice(denied, other), None);
        assert_eq!(advice("read client.key: Permission denied (os error 13)", own), None);
        std::fs::write(folder.path().join("admin.yaml"), "").unwrap();
        assert!(advice(denied, own).unwrap().contains("leave out --kvstore-opt"));
    }
}
