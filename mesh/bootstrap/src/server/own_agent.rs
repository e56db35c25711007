//! What the agent of this host has: the defaults that a new host gets, and copies of the store's keys.
//!
//! No host may join while a wiped or restored store lacks what is in force on a host. It would leave pods open that a policy closes, and
//! could not know it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clustermesh::WriteBack;
use kvstore::{Backend, Range};
use model::{ClusterName, ClusterOptions, Defaults, NodeName};
use wire::own::Kept;

use super::failover;
use crate::defaults::{defaults_in, lib_dir_of};
use crate::{Layout, options_of, units};

const UNIT: &str = "causeway-agent";
/// How long the agent has to answer.
const FOR_THE_AGENT: Duration = Duration::from_secs(2);
/// Between two looks for the directory of the remote clusters.
const RETRY: Duration = Duration::from_secs(10);

type Options = BTreeMap<String, String>;

/// Asks the agent for its options, at this socket or else at the usual one.
pub type AskAgent = fn(Option<PathBuf>) -> Pin<Box<dyn Future<Output = Result<Options>> + Send>>;

#[derive(Clone)]
pub(super) struct OwnAgent {
    pub(super) layout: Layout,
    pub(super) ask: AskAgent,
    pub(super) store: Arc<dyn Backend>,
    pub(super) cluster: ClusterName,
}

/// What a new host takes over.
pub(super) struct Settings {
    pub(super) defaults: Defaults,
    pub(super) options: ClusterOptions,
}

impl OwnAgent {
    /// Fails unless the store would give a new host all that is in force on the others.
    pub(super) async fn admit(&self) -> Result<Settings> {
        let options = self.options().await?;
        let lib_dir = lib_dir_of(&options);
        let checks = || async {
            if let Some(remotes) = self.remotes(&options) {
                remotes.once().await?;
            }
            self.check_applied_objects(&lib_dir.join(k8s::APPLIED_COPY)).await?;
            self.check_other_hosts().await?;
            crate::cluster_options(&*self.store, &self.cluster, &options).await
        };
        Ok(Settings { options: failover::retry(checks).await?, defaults: defaults_in(&lib_dir)? })
    }

    /// Runs until dropped.
    pub(super) async fn write_back_remotes(self) {
        loop {
            if let Some(remotes) = self.options().await.ok().and_then(|options| self.remotes(&options)) {
                return remotes.run().await;
            }
            runtime::sleep(RETRY).await;
        }
    }

    /// The running agent knows best, because its unit may set options too.
    async fn options(&self) -> Result<Options> {
        let of_files = options_of(&self.layout, "agent")?;
        let socket = of_files.get("socket-path").map(PathBuf::from);
        if let Ok(Ok(options)) = tokio::time::timeout(FOR_THE_AGENT, (self.ask)(socket)).await {
            return Ok(options);
        }
        let has_run_there = lib_dir_of(&of_files).join(Defaults::FILE).exists();
        let is_doubtful = || anyhow::Ok(units::sets_options(UNIT)? || (!has_run_there && units::is_enabled(UNIT)?));
        ensure!(
            !tokio::task::block_in_place(is_doubtful)?,
            "its agent does not answer, and its files may not show the cluster's defaults and applied objects: start that agent"
        );
        Ok(of_files)
    }

    fn remotes(&self, options: &Options) -> Option<WriteBack> {
        let directory = options.get("clustermesh-config").filter(|path| !path.is_empty())?;
        Some(WriteBack { store: Arc::clone(&self.store), own: self.cluster.clone(), directory: directory.into() })
    }

    /// Only the administrator writes them back, because the loss may have taken a delete along.
    async fn check_applied_objects(&self, copy: &Path) -> Result<()> {
        let unreadable = || format!("read {}; remove it if the store has all applied objects", copy.display());
        let own = k8s::objects_in_copy(copy).with_context(unreadable)?;
        if own.is_empty() {
            return Ok(());
        }
        let prefix = wire::own::objects_prefix(&self.cluster);
        let listed = kvstore::list(&*self.store, prefix.clone(), 0).await.context("list the applied objects")?;
        let stored: BTreeMap<_, _> = listed.kvs.iter().map(|kv| (&kv.key[prefix.len()..], &kv.value[..])).collect();
        let own = own.into_iter().map(|object| Kept { name: object.name, preceding_delete: object.preceding_delete });
        let missing: Vec<_> = own.filter(|kept| kept.is_lacking(stored.get(kept.name.as_bytes()).copied())).collect();
        let Some(Kept { name: first, .. }) = missing.first() else { return Ok(()) };
        bail!(
            "the cluster's store lacks {} of the applied objects, such as {first}, so they would not be in force on this host. On \
             the first host, `causeway apply -f {}` writes them back, and `causeway delete --force KIND NAME` removes one",
            missing.len(),
            copy.display()
        )
    }

    /// After a recovery on a new machine, this host has no copy.
    async fn check_other_hosts(&self) -> Result<()> {
        let prefix = wire::own::kept_objects_prefix(&self.cluster);
        let reports = kvstore::list(&*self.store, prefix.clone(), 0).await.context("list what the hosts have kept")?;
        for kv in &reports.kvs {
            let host = wire::key::name_after(&prefix, &kv.key).and_then(|name| NodeName::try_new(name).ok());
            let (Some(host), Some(kept)) = (host, wire::own::decode_kept_objects(&kv.value).into_iter().next()) else {
                continue;
            };
            let key = wire::own::objects_prefix(&self.cluster) + &kept.name;
            let stored = self.store.range(Range::key(key)).await.context("read an applied object")?;
            let is_lacking = kept.is_lacking(stored.kvs.first().map(|kv| &kv.value[..]));
            ensure!(!is_lacking, k8s::only_on_host(host.as_str(), &kept.name));
        }
        Ok(())
    }
}
