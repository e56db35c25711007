//! Clients of etcd's services, which share one authenticated channel. They are replaced after errors that a new
//! connection or login can fix.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::{Duration, Instant},
};

use etcd_client::{Client, ClusterClient, ConnectOptions, KvClient, LeaseClient, MaintenanceClient, WatchClient};
use parking_lot::Mutex;
use tonic::transport::Channel;

use super::{connector::Connector, convert, low_memory_watch::LowMemoryWatch};
use crate::{Cause, core::pages::MAX_MESSAGE};

/// Failures in a row after which another endpoint is tried, although the connection is up: the server may be stopped behind
/// a proxy. A server that says by itself that it cannot serve is left at once.
const FAILURES: u32 = 3;
/// A server is also left if a caller has given up on it after so long. Its pings say nothing about its disk.
const TOO_SLOW: Duration = Duration::from_secs(4);

pub(super) struct Services {
    connector: Connector,
    user: Option<(String, String)>,
    /// `None` before the first login.
    parts: Mutex<Option<Arc<Parts>>>,
    /// Allows one login at a time.
    turn: tokio::sync::Mutex<()>,
    failures: AtomicU32,
    /// When the member list was last asked for.
    synced_at: Mutex<Option<Instant>>,
}

/// Whether a member without a leader is to refuse every request at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Leader {
    Required,
    Optional,
}

/// A request without an answer. Dropping it means that its caller has given up.
struct Unanswered<'a>(&'a Services, &'a Arc<Parts>, Instant);

pub(super) struct Parts {
    pub(super) kv: KvClient,
    pub(super) watch: WatchClient,
    pub(super) lease: LeaseClient,
    pub(super) maintenance: MaintenanceClient,
    cluster: ClusterClient,
}

// === impl Services ===

impl Services {
    pub(super) fn new(connector: Connector, user: Option<(String, String)>) -> Self {
        let (parts, turn) = (Mutex::new(None), tokio::sync::Mutex::new(()));
        Self { connector, user, parts, turn, failures: AtomicU32::new(0), synced_at: Mutex::new(None) }
    }

    pub(super) fn connector(&self) -> &Connector {
        &self.connector
    }

    /// Sends a request. It is not retried here, because only the caller knows whether that is safe.
    pub(super) async fn call<T>(
        &self,
        request: impl AsyncFnOnce(&Parts) -> Result<T, etcd_client::Error>,
    ) -> Result<T, Cause> {
        let parts = self.parts().await?;
        let unanswered = Unanswered(self, &parts, runtime::now());
        self.sync_members(&parts).await;
        let answer = request(&parts).await.map_err(convert::cause);
        std::mem::forget(unanswered);
        self.learn(&parts, answer.as_ref().err());
        answer
    }

    /// Reads the member list, if that is due. A failure leaves the last list.
    async fn sync_members(&self, parts: &Parts) {
        let (Some(interval), now) = (self.connector.sync_interval(), runtime::now()) else { return };
        {
            let mut synced_at = self.synced_at.lock();
            if synced_at.is_some_and(|at| now < at + interval) {
                return;
            }
            *synced_at = Some(now);
        }
        match parts.cluster.clone().member_list().await {
            // Learners too: they may be voters before the next list, and one of etcd that refuses a request is left at once.
            Ok(list) => {
                let store_id = list.header().map_or(0, etcd_client::ResponseHeader::cluster_id);
                self.connector.learn(store_id, list.members().iter().flat_map(etcd_client::Member::client_urls));
            }
            Err(error) => tracing::debug!(%error, "cannot read the members of the store"),
        }
    }

    async fn parts(&self) -> Result<Arc<Parts>, Cause> {
        if let Some(parts) = self.parts.lock().clone() {
            return Ok(parts);
        }
        let _turn = self.turn.lock().await;
        if let Some(parts) = self.parts.lock().clone() {
            return Ok(parts);
        }
        let client = log_in(&self.connector, self.user.clone(), Leader::Required, LowMemoryWatch::channel)
            .await
            .map_err(convert::cause)?;
        let parts = Arc::new(Parts {
            kv: client.kv_client().max_decoding_message_size(MAX_MESSAGE),
            watch: client.watch_client().max_decoding_message_size(MAX_MESSAGE),
            lease: client.lease_client(),
            maintenance: client.maintenance_client(),
            cluster: client.cluster_client(),
        });
        *self.parts.lock() = Some(Arc::clone(&parts));
        Ok(parts)
    }

    /// Decides from an answer whether to keep its connection.
    fn learn(&self, parts: &Arc<Parts>, error: Option<&Cause>) {
        let renew = match error {
            // Authentication was enabled, or the users have changed: the library logs in again by itself only
            // when a token has expired.
            Some(Cause::Unauthenticated(text)) if convert::is_to_be_repeated(text) => self.user.is_some(),
            Some(cause @ Cause::Unavailable(_)) => {
                let failures = self.failures.fetch_add(1, Ordering::Relaxed) + 1;
                (failures >= FAILURES || cause.is_refusal_of_member()) && self.connector.has_choice()
            }
            _ => {
                self.failures.store(0, Ordering::Relaxed);
                false
            }
        };
        if renew {
            self.leave(parts);
        }
    }

    /// The next request makes a new connection, unless another has done that already.
    fn leave(&self, parts: &Arc<Parts>) {
        if self.parts.lock().take_if(|current| Arc::ptr_eq(current, parts)).is_some() {
            self.failures.store(0, Ordering::Relaxed);
        }
    }
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        let Self(services, parts, since) = *self;
        if runtime::now() >= since + TOO_SLOW && services.connector.has_choice() {
            services.leave(parts);
        }
    }
}

/// Creates a client with a channel of its own. It waits for the server only to log in with a password.
pub(super) async fn log_in(
    connector: &Connector,
    user: Option<(String, String)>,
    leader: Leader,
    form: fn(Channel) -> etcd_client::Channel,
) -> Result<Client, etcd_client::Error> {
    let options = ConnectOptions::new().with_require_leader(leader == Leader::Required).with_auto_token_refresh(true);
    let channel = || form(connector.channel());
    let Some((name, password)) = user else { return Client::from_channel(channel(), Some(options)).await };
    match Client::from_channel(channel(), Some(options.clone().with_user(name, password))).await {
        // The store has no authentication.
        Err(etcd_client::Error::GRpcStatus(status)) if status.message().contains("authentication is not enabled") => {
            Client::from_channel(channel(), Some(options)).await
        }
        answer => answer,
    }
}
