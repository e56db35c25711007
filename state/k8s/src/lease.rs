//! Leader election by a Lease object.
//!
//! The times in a Lease are never compared with our clock. A Lease has expired when this process has seen the same
//! version of it for its whole duration, so the clocks of machines may differ.
//!
//! A leader whose requests are slow asks for a longer duration, so that an overloaded machine keeps the Lease.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::api_server::{Connection, RequestError};
use crate::timestamp;

/// How long others wait at least for a renewal. This and the next are the defaults of Kubernetes' own controllers.
const DURATION: Duration = Duration::from_secs(15);
/// Interval between two attempts to get or renew the Lease.
const RETRY: Duration = Duration::from_secs(2);
/// How long others wait at most.
const MAX_DURATION: Duration = Duration::from_secs(120);

/// A candidate for a Lease.
pub struct Lease {
    connection: Connection,
    path: String,
    name: String,
    identity: String,
    observed: Observed,
    /// How long the slowest of the latest requests took.
    slowest: Duration,
}

/// A time during which nobody else takes the Lease.
#[derive(Clone, Copy)]
struct Term {
    /// When the write was sent. Others see it later, and count from then.
    since: Instant,
    duration: Duration,
}

/// The last version of the Lease that was seen, and since when.
#[derive(Default)]
struct Observed(Option<(Value, Instant)>);

// === impl Lease ===

impl Lease {
    /// `identity` must differ from that of every other candidate.
    pub fn new(connection: Connection, namespace: &str, name: &str, identity: String) -> Self {
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/{name}");
        Self {
            connection,
            path,
            name: name.to_owned(),
            identity,
            observed: Observed::default(),
            slowest: Duration::ZERO,
        }
    }

    /// Runs `lead` whenever this process holds the Lease, until `stop`. Then the next candidate can lead at once.
    pub async fn run<F: Future<Output = ()>>(mut self, stop: impl Future<Output = ()>, lead: impl Fn() -> F) {
        let campaign = async {
            loop {
                let term = self.acquire().await;
                tracing::info!(lease = self.name, "got the Lease");
                tokio::select! {
                    () = lead() => {}
                    () = self.renew(term) => {}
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

    /// Tries until the Lease is ours.
    async fn acquire(&mut self) -> Term {
        loop {
            match self.try_acquire().await {
                Ok(Some(term)) if runtime::now() < term.end() => return term,
                Ok(_) | Err(RequestError::Conflict(_)) => {}
                Err(error) => tracing::warn!(lease = self.name, %error, "cannot get or renew the Lease"),
            }
            runtime::sleep(RETRY).await;
        }
    }

    /// Returns when the last renewal is too long ago.
    async fn renew(&mut self, mut term: Term) {
        loop {
            runtime::sleep_until(Some(term.since + RETRY)).await;
            tokio::select! {
                biased;
                renewed = self.acquire() => term = renewed,
                () = runtime::sleep_until(Some(term.end())) => return,
            }
        }
    }

    async fn try_acquire(&mut self) -> Result<Option<Term>, RequestError> {
        let began = runtime::now();
        let lease = self.connection.get(&self.path).await?;
        self.note_request(began);
        let term = Term::new(runtime::now(), self.slowest);
        let now = timestamp::microseconds(runtime::wall());
        let mut spec = json!({
            "holderIdentity": self.identity, "leaseDurationSeconds": term.duration.as_secs(),
            "acquireTime": now, "renewTime": now, "leaseTransitions": 0,
        });
        let Some(mut lease) = lease else {
            let lease = json!({"metadata": {"name": self.name}, "spec": spec});
            return self.connection.create(&self.path, &lease).await.map(|_| Some(term));
        };
        let transitions = lease["spec"]["leaseTransitions"].as_u64().unwrap_or(0);
        if lease["spec"]["holderIdentity"] == self.identity {
            spec["acquireTime"] = lease["spec"]["acquireTime"].take();
            spec["leaseTransitions"] = transitions.into();
        } else if self.observed.is_free(runtime::now(), &lease["spec"]) {
            spec["leaseTransitions"] = (transitions + 1).into();
        } else {
            return Ok(None);
        }
        lease["spec"] = spec;
        self.connection.replace(&self.path, &lease).await?;
        self.note_request(term.since);
        Ok(Some(term))
    }

    /// A slow request is forgotten within about a minute.
    fn note_request(&mut self, began: Instant) {
        self.slowest = (runtime::now() - began).max(self.slowest * 19 / 20);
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

// === impl Term ===

impl Term {
    /// Three requests must fit before the end: this write, and the read and the write of the renewal. They may take
    /// twice as long as the slowest one so far.
    fn new(since: Instant, slowest: Duration) -> Self {
        let duration = (slowest * 9).clamp(DURATION, MAX_DURATION);
        Self { since, duration: Duration::from_secs(duration.as_secs()) }
    }

    /// When the leader stops without a renewal. The last third is for its requests that are under way.
    fn end(self) -> Instant {
        self.since + self.duration * 2 / 3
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

    /// With attempts of more than 5 s, an operator lost the Lease at every renewal.
    #[test]
    fn a_slow_leader_has_time_to_renew_and_stops_before_others_begin() {
        let start = Instant::now();
        for request in [0, 1, 3, 6, 13].map(Duration::from_secs) {
            let term = Term::new(start, request);
            assert!(start + request.max(RETRY) + request * 2 < term.end(), "{request:?}");
            assert!(term.end() + Duration::from_secs(5) <= start + term.duration, "{request:?}");
        }
        assert_eq!(Term::new(start, Duration::from_millis(50)).duration, DURATION);
    }
}
