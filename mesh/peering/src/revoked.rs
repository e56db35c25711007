//! Keeps the revoked users of an API server in its file and in the store. After a recovery, either may be the older one.
//!
//! No name is admitted twice, so the two can always be united.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result};
use kvstore::{Backend, Range};
use model::ClusterName;

use crate::Pki;

const TIMEOUT: Duration = Duration::from_secs(5);

/// `url` is the first one of the API server. The caller does not hold the lock.
///
/// # Errors
///
/// When the store does not answer, or the file cannot be changed.
pub async fn unite_revoked(pki: &Pki, store: &dyn Backend, own: &ClusterName, url: &str) -> Result<()> {
    tokio::time::timeout(TIMEOUT, unite(pki, store, own, url)).await.context("this cluster's store does not answer")?
}

async fn unite(pki: &Pki, store: &dyn Backend, own: &ClusterName, url: &str) -> Result<()> {
    let prefix = wire::own::mesh_revoked_prefix(own, url);
    let listed = store.range(Range::prefix(prefix.clone())).await?;
    let stored: BTreeSet<&str> = listed.kvs.iter().filter_map(|kv| wire::key::name_after(&prefix, &kv.key)).collect();
    let users = pki.users()?;
    let in_file: BTreeSet<&str> = users.revoked().collect();
    if !stored.is_subset(&in_file) {
        let _turn = pki.lock()?;
        pki.change_users(|users| {
            stored.difference(&in_file).for_each(|name| users.keep_out(name));
            Ok(())
        })?;
    }
    for name in in_file.difference(&stored) {
        store.put(format!("{prefix}{name}").into(), Vec::new().into(), None).await?;
    }
    Ok(())
}
