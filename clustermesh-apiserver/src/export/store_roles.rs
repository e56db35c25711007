//! The users and roles of the store. They are created again at each start, before clients are accepted.

use anyhow::Result;
use etcd_client::{Client, Permission, UserAddOptions};
use model::ClusterName;
use wire::access::{self, Grant};

/// The user and the role with every right. The role exists in every store.
const ROOT: &str = "root";

/// The users that every store of a cluster has, each with its role.
pub(super) fn users(cluster: &ClusterName) -> [(String, &'static str); 4] {
    [
        (ROOT.to_owned(), ROOT),
        (access::admin_user(cluster), ROOT),
        (access::local_user(cluster), access::LOCAL),
        (access::REMOTE.to_owned(), access::REMOTE),
    ]
}

/// Replaces all users and roles of an earlier run, then turns authentication on.
///
/// # Errors
///
/// The error of the first request that fails.
pub(super) async fn set_up(store: &mut Client, cluster: &ClusterName) -> Result<()> {
    store.auth_disable().await?;
    for user in store.user_list().await?.users() {
        store.user_delete(user).await?;
    }
    for role in store.role_list().await?.roles() {
        store.role_delete(role).await?;
    }
    for (role, grants) in [(access::LOCAL, access::local(cluster)), (access::REMOTE, access::remote(cluster))] {
        store.role_add(role).await?;
        for grant in grants {
            let permission = match grant {
                Grant::Key(key) => Permission::read(key),
                Grant::Prefix(prefix) => Permission::read(prefix).with_prefix(),
            };
            store.role_grant_permission(role, permission).await?;
        }
    }
    for (user, role) in users(cluster) {
        add(store, &user, role).await?;
    }
    store.auth_enable().await?;
    Ok(())
}

/// Adds a user without a password: clients authenticate with a certificate.
pub(super) async fn add(store: &mut Client, user: &str, role: &str) -> Result<()> {
    store.user_add(user, "", Some(UserAddOptions::new().with_no_pwd())).await?;
    store.user_grant_role(user, role).await?;
    Ok(())
}
