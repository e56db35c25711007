//! Maintains the users of the cluster's store: root, with full access, and one for each admitted host.
//!
//! ```text
//!   pki/hosts ──wanted──┐
//!                       ├──> changes ──as root──> the store, which in the end asks everybody who they are
//!   the store ──found───┘
//! ```
//! Checked forever, because a store may be restored empty or from an old snapshot. Works with any etcd v3 store. Users
//! that others added, and additional permissions of the role `host`, are kept. In an etcd of the cluster's owner no user is changed.

mod keeper;
mod plan;
mod requests;
mod users;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use kvstore::EtcdConfig;
use model::{ClusterName, NodeName};
use tokio::sync::Mutex;

pub use self::keeper::UserKeeper;
pub use self::users::{ChartUser, Users};
use crate::hosts::Hosts;
use crate::{Layout, own_etcd};

/// The user and role with full access. The role exists in every store.
pub(crate) const ROOT: &str = "root";

/// Interval between two checks of the store, and the delay after a failed one.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Timeout for one synchronisation; it is retried later.
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

/// Synchronises the store's users with `pki/hosts`.
pub(crate) struct Accounts {
    pki: PathBuf,
    keeper: UserKeeper,
    syncing: Mutex<()>,
}

/// The store user of a host. The prefix prevents a host from taking the name of another user, such as root.
pub(crate) fn user(node: &NodeName) -> String {
    format!("node:{node}")
}

/// Revokes a host's access to the store. Its open watches end, and no host can join by its name again. Works only on
/// a server.
///
/// # Errors
///
/// When the host is a server, or not in the cluster. Also when the store does not answer; the join server then retries.
pub async fn revoke(layout: &Layout, own: &NodeName, host: &NodeName) -> Result<()> {
    crate::current(layout)?;
    ensure!(
        !layout.has_own_etcd(),
        "all hosts share one certificate for this cluster's etcd: replace that, and run `causeway token --renew`"
    );
    ensure!(host != own, "{host} is this host, which runs the cluster's store, so it cannot be removed");
    let config = kvstore::load_config(&layout.store_client())?;
    let accounts = Accounts::open(&layout.pki(), config).await?;
    let accounts =
        accounts.context("this cluster was created without users in its store, so no host can be removed")?;
    if crate::may_have_other_servers(layout) {
        crate::servers::refuse_member(layout, host).await?;
    }
    Hosts::change(&layout.pki(), |hosts| hosts.revoke(host))?;
    accounts.sync().await
}

/// Returns the task that keeps the store's users, for a cluster without a join server.
///
/// # Errors
///
/// When root's certificate is missing or cannot be used.
pub async fn keep_users(pki: PathBuf, store: EtcdConfig) -> Result<impl Future<Output = ()> + Send> {
    let accounts = Accounts::open(&pki, store).await?.with_context(|| format!("{} has no root.crt", pki.display()))?;
    Ok(async move { accounts.keep_in_sync().await })
}

/// Gives the other servers a changed secret at once. Otherwise the join server does within seconds.
///
/// # Errors
///
/// When the store does not answer.
pub async fn share_secrets(layout: &Layout) -> Result<()> {
    match Accounts::open(&layout.pki(), kvstore::load_config(&layout.store_client())?).await? {
        Some(accounts) => accounts.sync().await,
        None => Ok(()),
    }
}

// === impl Accounts ===

impl Accounts {
    /// Connects to the store as root; `None` for a cluster without users in its store.
    ///
    /// # Errors
    ///
    /// When root's certificate cannot be used.
    pub(crate) async fn open(pki: &Path, config: EtcdConfig) -> Result<Option<Self>> {
        let file = |name: &str| pki.join(ROOT).with_extension(name);
        let (cert_file, key_file) = (file("crt"), file("key"));
        let root = if own_etcd::is_used(pki) {
            config
        } else if cert_file.exists() {
            EtcdConfig { cert_file: Some(cert_file), key_file: Some(key_file), ..config }
        } else {
            return Ok(None);
        };
        Ok(Some(Self { pki: pki.to_owned(), keeper: UserKeeper::open(root).await?, syncing: Mutex::default() }))
    }

    /// Takes what other servers have changed. After an error, this server's secrets may be those from before a renewal.
    pub(crate) async fn take_shared_files(&self) -> Result<()> {
        let attempt = async || {
            let mut store = self.keeper.store.clone();
            let shared = tokio::time::timeout(2 * RETRY_DELAY, crate::servers::share(&self.pki, &mut store)).await;
            shared.context("the store does not answer")?
        };
        if !crate::servers::admits_servers(&self.pki) {
            // Nobody else changes them, and later steps tell better what is wrong with the store.
            return attempt().await.or(Ok(()));
        }
        // After a member's death, requests fail until the client has noticed it.
        for pause in [RETRY_DELAY / 4, RETRY_DELAY] {
            if attempt().await.is_ok() {
                return Ok(());
            }
            tokio::time::sleep(pause).await;
        }
        attempt().await
    }

    /// Promotes the learners of further servers, stops second stores, and renews the certificates of this one's member. Never returns.
    pub(crate) async fn keep_members(&self, cluster: ClusterName) {
        if own_etcd::is_used(&self.pki) {
            return std::future::pending().await;
        }
        tokio::join!(
            crate::servers::keep_promoting(self.pki.clone(), self.keeper.root.clone(), self.keeper.store.clone()),
            crate::servers::keep_renewing(self.pki.clone()),
            crate::servers::keep_stopping_second_stores(self.pki.clone(), self.keeper.root.clone()),
            crate::servers::keep_forgetting_former_hosts(self.pki.clone(), cluster, self.keeper.store.clone()),
        );
    }

    /// Keeps the users synchronised. Never returns.
    pub(crate) async fn keep_in_sync(&self) {
        let mut said = String::new();
        loop {
            let pause = match self.sync().await {
                Ok(()) => {
                    said.clear();
                    CHECK_INTERVAL
                }
                Err(error) => {
                    let error = format!("{error:#}");
                    if error != said {
                        tracing::warn!(error, "the users of the store are not set up yet; until then no host can join");
                        said = error;
                    }
                    RETRY_DELAY
                }
            };
            tokio::time::sleep(pause).await;
        }
    }

    /// Creates and removes users and roles as needed, then enables authentication.
    ///
    /// # Errors
    ///
    /// When the store does not answer in time, or refuses. Completed changes stay, and the next attempt continues from
    /// there.
    pub(crate) async fn sync(&self) -> Result<()> {
        let late = || format!("the store at {} does not answer", self.keeper.root.endpoints.join(", "));
        let repeated = async {
            // `causeway token --revoke` and the join server may both have made the same change. And after a member's death,
            // requests fail until the client has noticed it.
            for pause in [Duration::ZERO, RETRY_DELAY / 4, RETRY_DELAY] {
                if self.try_sync().await.is_ok() {
                    return Ok(());
                }
                tokio::time::sleep(pause).await;
            }
            self.try_sync().await
        };
        tokio::time::timeout(SYNC_TIMEOUT, repeated).await.with_context(late)?
    }

    async fn try_sync(&self) -> Result<()> {
        // Or an older list of hosts could be applied after a newer one.
        let _only = self.syncing.lock().await;
        let shared = crate::servers::share(&self.pki, &mut self.keeper.store.clone()).await;
        // The store's users matter more than a file that only the next start needs.
        if let Err(error) = crate::hosts::tell_store_of_revoked(&self.pki) {
            tracing::warn!(error = format!("{error:#}"), "the list of revoked names is not written");
        }
        shared?;
        if own_etcd::is_used(&self.pki) {
            return Ok(());
        }
        self.keeper.update(Users::of_hosts(&Hosts::read(&self.pki)?)).await
    }
}
