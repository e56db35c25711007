//! Leader election by a Lease object.
//!
//! The times in a Lease are never compared with our clock. A Lease has expired when this process has seen the same
//! version of it for its whole duration, so the clocks of machines may differ.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::api_server::{Connection, RequestError};
use crate::timestamp;

/// How long others wait for a renewal. This and the next two are the defaults of Kubernetes' own controllers.
const DURATION: Duration = Duration::from_secs(15);
/// How long the leader goes on without a renewal.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
/// Interval between two attempts to get or renew the Lease.
const RETRY: Duration = Duration::from_secs(2);

/// A candidate for a Lease.
pub struct Lease {
    connection: Connection,
    path: String,
    name: String,
    identity: String,
    observed: Observed,
}

/// The last version of the Lease that was seen, and since when.
#[derive(Default)]
struct Observed(Option<(Value, Instant)>);

// === impl Lease ===

impl Lease {
    /// `identity` must differ from that of every other candidate.
    pub fn new(connection: Connection, namespace: &str, name: &str, identity: String) -> Self {
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
        Self { connection, path, name: name.to_owned(), identity, observed: Observed::default() }
    }

    /// Runs `lead` whenever this process holds the Lease, until `stop`. Then the next candidate can lead at once.
    pub async fn run<F: Future<Output = ()>>(mut self, stop: impl Future<Output = ()>, lead: impl Fn() -> F) {
        let campaign = async {
            loop {
                let since = self.acquire().await;
                tracing::info!(lease = self.name, "got the Lease");
                tokio::select! {
                    () = lead() => {}
                    () = self.renew(since) => {}
                }
                tracing::warn!(lease = self.name, "lost the Lease: it could not be renewed in time");
            }
        };
        tokio::select! {
            () = campaign => {}
            () = stop => {}
        }
        if !matches!(tokio::time::timeout(RETRY, self.release()).await, Ok(Ok(()))) {
            tracing::warn!(lease = self.name, "cannot release the Lease: it expires by itself");
        }
    }

    /// Tries until the Lease is ours. Returns when the successful attempt began.
    async fn acquire(&mut self) -> Instant {
        loop {
            let began = runtime::now();
            match self.try_acquire().await {
                Ok(true) => return began,
                Ok(false) | Err(RequestError::Conflict(_)) => {}
                Err(error) => tracing::warn!(lease = self.name, %error, "cannot get or renew the Lease"),
            }
            runtime::sleep(RETRY).await;
        }
    }

    /// Returns when the last renewal is too long ago.
    async fn renew(&mut self, mut since: Instant) {
        loop {
            runtime::sleep_until(Some(since + RETRY)).await;
            tokio::select! {
                renewed = self.acquire() => since = renewed,
                () = runtime::sleep_until(Some(since + RENEW_DEADLINE)) => return,
            }
        }
    }

    async fn try_acquire(&mut self) -> Result<bool, RequestError> {
        let now = timestamp::microseconds(runtime::wall());
        let mut spec = json!({
            "holderIdentity": self.identity, "leaseDurationSeconds": DURATION.as_secs(),
            "acquireTime": now, "renewTime": now, "leaseTransitions": 0,
        });
        let Some(mut lease) = self.connection.get(&self.path).await? else {
            let lease = json!({"metadata": {"name": self.name}, "spec": spec});
            return self.connection.create(&self.path, &lease).await.map(|_| true);
        };
        if lease["spec"]["holderIdentity"] == self.identity {
            lease["spec"]["renewTime"] = now.into();
        } else if self.observed.is_free(runtime::now(), &lease["spec"]) {
            spec["leaseTransitions"] = (lease["spec"]["leaseTransitions"].as_u64().unwrap_or(0) + 1).into();
            lease["spec"] = spec;
        } else {
            return Ok(false);
        }
        self.connection.replace(&self.path, &lease).await.map(|_| true)
    }

    async fn release(&self) -> Result<(), RequestError> {
        let lease = self.connection.get(&self.path).await?;
        let Some(mut lease) = lease.filter(|lease| lease["spec"]["holderIdentity"] == self.identity) else {
            return Ok(());
        };
        lease["spec"]["holderIdentity"] = "".into();
        self.connection.replace(&self.path, &lease).await.map(drop)
    }
}

// === impl Observed ===

impl Observed {
    fn is_free(&mut self, now: Instant, spec: &Value) -> bool {
        self.0.take_if(|(seen, _)| seen != spec);
        let (_, since) = self.0.get_or_insert_with(|| (spec.clone(), now));
        let duration = spec["leaseDurationSeconds"].as_u64().map_or(DURATION, Duration::from_secs);
        spec["holderIdentity"].as_str().is_none_or(str::is_empty) || now - *since >= duration
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_expires_by_our_own_clock_whatever_time_it_names() {
        let (mut observed, start) = (Observed::default(), Instant::now());
        let mut is_free = |second, holder: &str, renewed: &str| {
            let spec = json!({"holderIdentity": holder, "leaseDurationSeconds": 15, "renewTime": renewed});
            observed.is_free(start + Duration::from_secs(second), &spec)
        };
        assert!(!is_free(0, "other", "1970-01-01T00:00:00Z"));
        assert!(!is_free(20, "other", "2999-01-01T00:00:00Z"), "it was renewed");
        assert!(!is_free(34, "other", "2999-01-01T00:00:00Z"));
        assert!(is_free(35, "other", "2999-01-01T00:00:00Z"));
        assert!(is_free(36, "", "2999-01-01T00:00:01Z"), "it was released");
    }
}
