//! Lets every host of the cluster end an access to this API server, and see whether it has ended.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use kvstore::{Compare, Event, Following, KeyValue, Op, Range, Txn};
use model::ClusterName;

use super::Upkeep;
use crate::unite_revoked;

/// Between two looks at the file of users.
const LOOK: Duration = Duration::from_secs(2);

impl Upkeep {
    /// Ends the access of the clusters that `disconnect` has named on other hosts.
    pub(super) async fn follow_revocations(self) {
        let prefix = wire::own::mesh_revocations_prefix(&self.own);
        let mut following = Following::new(Arc::clone(&self.store), prefix.clone());
        loop {
            if let Err(error) = unite_revoked(&self.pki, &*self.store, &self.own, &self.url).await {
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
