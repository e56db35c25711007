//! Makes the store's users equal to a list.

use anyhow::{Context, Result};
use etcd_client::Client;
use kvstore::{AuthStatus, EtcdConfig};
use tokio::sync::Mutex;

use super::plan::changes;
use super::{Users, requests};

/// A connection of the user root.
pub struct UserKeeper {
    pub(super) root: EtcdConfig,
    pub(super) store: Client,
    /// The last synchronised state: nothing needs to be done while both are unchanged.
    synced: Mutex<Option<(AuthStatus, Users)>>,
}

impl UserKeeper {
    /// # Errors
    ///
    /// When root's certificate cannot be used.
    pub async fn open(root: EtcdConfig) -> Result<Self> {
        let store = kvstore::etcd_client(&root).await.context("use the certificate of the store's user root")?;
        Ok(Self { root, store, synced: Mutex::default() })
    }

    /// Creates and removes users and roles as needed, then enables authentication.
    ///
    /// # Errors
    ///
    /// When the store refuses. Completed changes stay, and the next attempt continues from there.
    pub async fn update(&self, users: Users) -> Result<()> {
        let mut synced = self.synced.lock().await;
        let status = self.status().await?;
        if synced.as_ref().is_some_and(|(was, of)| (was, of) == (&status, &users)) {
            return Ok(());
        }
        let mut store = self.store.clone();
        let changes = changes(&requests::read_users(&mut store, status).await?, &users);
        for change in &changes {
            requests::apply_change(&mut store, change)
                .await
                .with_context(|| format!("change the store's users: {change}"))?;
            tracing::info!("the store's users change: {change}");
        }
        // Another keeper may have written between our changes, so only a look that finds nothing to do counts.
        *synced = changes.is_empty().then_some((status, users));
        Ok(())
    }

    async fn status(&self) -> Result<AuthStatus> {
        kvstore::auth_status(&self.root).await.context("ask the store whether it has users")
    }
}
