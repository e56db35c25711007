//! Refuses hosts while a wiped or restored store lacks what is in force on this one. They would leave pods open that a policy
//! closes, and could not know it.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use clustermesh::WriteBack;
use kvstore::Backend;
use model::ClusterName;

use crate::{Layout, lib_dir, options_of};

/// How long the store has to answer.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The copies that this host's agent keeps of the store's keys.
pub(super) struct Copies {
    store: Arc<dyn Backend>,
    cluster: ClusterName,
    applied: PathBuf,
    /// `None` if the agent reads no other clusters.
    pub(super) remotes: Option<WriteBack>,
}

impl Copies {
    pub(super) fn of_host(layout: &Layout, store: Arc<dyn Backend>, cluster: ClusterName) -> Result<Self> {
        let directory = options_of(layout, "agent")?.remove("clustermesh-config").filter(|path| !path.is_empty());
        let remotes =
            directory.map(|path| WriteBack { store: Arc::clone(&store), own: cluster.clone(), directory: path.into() });
        Ok(Self { store, cluster, applied: lib_dir(layout)?.join(k8s::APPLIED_COPY), remotes })
    }

    /// Fails unless a new host would get all of it from the store.
    pub(super) async fn check(&self) -> Result<()> {
        let checks = async {
            if let Some(remotes) = &self.remotes {
                remotes.once().await?;
            }
            self.check_applied_objects().await
        };
        tokio::time::timeout(TIMEOUT, checks).await.context("the cluster's store does not answer")?
    }

    /// Only the administrator writes them back, because the loss may have taken a delete along.
    async fn check_applied_objects(&self) -> Result<()> {
        let mut missing: BTreeSet<Arc<str>> = k8s::names_in_copy(&self.applied).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let prefix = wire::own::objects_prefix(&self.cluster);
        let listed = kvstore::list(&*self.store, prefix.clone(), 0).await.context("list the applied objects")?;
        for kv in &listed.kvs {
            missing.remove(&*String::from_utf8_lossy(&kv.key[prefix.len()..]));
        }
        let Some(first) = missing.first() else { return Ok(()) };
        bail!(
            "the cluster's store lacks {} of the applied objects, such as {first}, so they would not be in force on this host. On \
             the first host, `causeway apply -f {}` writes them back, and `causeway delete --force KIND NAME` removes one",
            missing.len(),
            self.applied.display()
        )
    }
}
