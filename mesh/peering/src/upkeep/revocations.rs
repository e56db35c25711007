//! Lets every host of the cluster end an access to this API server, and see whether it has ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use certificates::Details;
use kvstore::{Compare, Event, Following, KeyValue, Op, Range, Txn};
use model::ClusterName;

use super::Upkeep;
use crate::Pki;

/// Between two looks at the file of users.
const LOOK: Duration = Duration::from_secs(2);

impl Upkeep {
    /// Ends the access of the clusters that `disconnect` has named on other hosts.
    pub(super) async fn follow_revocations(self) {
        let prefix = wire::own::mesh_revocations_prefix(&self.own);
        let mut following = Following::new(Arc::clone(&self.store), prefix.clone());
        loop {
            if let Err(error) = self.unite_revoked().await {
                tracing::debug!(error = format!("{error:#}"), "cannot compare the revoked users with the store's");
            }
            let events = tokio::time::timeout(LOOK, following.next()).await.unwrap_or_default();
            for event in events {
                let (Event::Created(kv) | Event::Modified(kv)) = event else { continue };
                let name = String::from_utf8_lossy(kv.key.get(prefix.len()..).unwrap_or_default()).parse();
                if let (Ok(cluster), true) = (name, kv.value.is_empty()) {
                    self.revoke(&cluster, kv).await;
                }
            }
            // The loss of the store has an alarm of its own.
            if let Err(error) = self.publish_readers().await {
                tracing::debug!(error = format!("{error:#}"), "cannot publish who may read");
            }
        }
    }

    async fn revoke(&self, cluster: &ClusterName, request: KeyValue) {
        let revoked = self.pki.revoke(cluster, runtime::wall());
        let Some(had_access) = self.report(&format!("revocation/{cluster}"), revoked) else { return };
        tracing::info!(%cluster, had_access, "ended the access of another cluster");
        let answer = Op::put(request.key.clone(), if had_access { wire::own::MESH_REVOKED } else { "none" }, None);
        // It fails if another API server has answered first.
        let is_unanswered = Compare::ModRevision(request.key, request.mod_revision);
        self.store.txn(Txn::when([is_unanswered]).then([answer])).await.ok();
    }

    /// After a recovery, either the file or the store may be the older one. No name is ever admitted twice.
    async fn unite_revoked(&self) -> Result<()> {
        let authority = bootstrap::files::read(&self.pki.pair(Pki::CLIENTS).0)?.and_then(|text| Details::first(&text));
        let prefix =
            wire::own::mesh_revoked_prefix(&self.own, &authority.context("there is no authority")?.fingerprint());
        let listed = tokio::time::timeout(LOOK, self.store.range(Range::prefix(prefix.clone()))).await??;
        let stored: BTreeSet<&str> =
            listed.kvs.iter().filter_map(|kv| wire::key::name_after(&prefix, &kv.key)).collect();
        let users = self.pki.users()?;
        let own: BTreeSet<&str> = users.revoked().collect();
        if !stored.is_subset(&own) {
            let _turn = self.pki.lock()?;
            self.pki.change_users(|users| {
                stored.difference(&own).for_each(|name| users.keep_out(name));
                Ok(())
            })?;
        }
        for name in own.difference(&stored) {
            self.store.put(format!("{prefix}{name}").into(), Vec::new().into(), None).await?;
        }
        Ok(())
    }

    async fn publish_readers(&self) -> Result<()> {
        let key = format!("{}{}", wire::own::mesh_readers_prefix(&self.own), self.url);
        let readers = wire::own::encode_clusters(&self.pki.users()?.clusters());
        let published = self.store.range(Range::key(key.clone())).await?.kvs.pop();
        if published.is_none_or(|kv| kv.value != readers) {
            self.store.put(key.into(), readers.into(), None).await?;
        }
        Ok(())
    }
}
