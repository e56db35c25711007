//! Runs a [`Collector`] on a store while this operator leads.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvstore::{Backend, Error, LeaseId, Locks, list};
use model::ClusterName;
use prometheus::{GaugeVec, Opts, Registry};

use super::{Collector, Effect, Found, Outcome, Pace, Unused, reservation, txn};

/// How long to wait while somebody else holds the lock on a number.
const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// How often users write their keys again. An allocator may be late by the same time. A deleted number is not assigned
/// again for this time plus the TTL of the users' leases.
const SYNC_INTERVAL: Duration = Duration::from_secs(300);

/// Numbers that are deleted within this time share a lease, which lives longer by the same time.
const SHARED: Duration = Duration::from_secs(60);

#[derive(Clone)]
pub(crate) struct Inputs {
    pub(crate) store: Arc<dyn Backend>,
    pub(crate) locks: Arc<Locks>,
    pub(crate) cluster: ClusterName,
    /// The numbers that belong to our cluster.
    pub(crate) range: RangeInclusive<u32>,
    pub(crate) pace: Pace,
    /// The TTL of the leases on users' keys.
    pub(crate) lease_ttl: Duration,
    pub(crate) metrics: Metrics,
}

/// The metrics, under Cilium's names.
#[derive(Clone)]
pub(crate) struct Metrics {
    entries: GaugeVec,
    runs: GaugeVec,
    latency: GaugeVec,
}

// === impl Metrics ===

impl Metrics {
    pub(crate) fn new(registry: &Registry) -> Self {
        let gauge = |name: &str, help: &str, label: &str| {
            let gauge = GaugeVec::new(
                Opts::new(format!("cilium_operator_identity_gc_{name}"), help),
                &[label, "identity_type"],
            );
            runtime::metrics::register(registry, gauge.expect("names and labels are constants that parse"))
        };
        Self {
            entries: gauge("entries", "Identities that the last collection left, and took back", "status"),
            runs: gauge("runs", "Collections of unused identities", "outcome"),
            latency: gauge("latency", "Seconds of the last collection", "outcome"),
        }
    }

    fn round(&self, succeeded: bool, took: Duration) {
        let labels = &[if succeeded { "success" } else { "fail" }, "kvstore"];
        self.runs.with_label_values(labels).inc();
        self.latency.with_label_values(labels).set(took.as_secs_f64());
    }

    fn entries(&self, core: &Collector) {
        let stats = core.stats();
        for (status, count) in [("alive", stats.alive), ("deleted", stats.deleted)] {
            self.entries.with_label_values(&[status, "kvstore"]).set(count as f64);
        }
    }
}

/// Runs until the future is dropped.
pub(crate) async fn run(inputs: Inputs) {
    let mut core = Collector::new(runtime::now(), inputs.range.clone(), inputs.pace);
    // The lease for the numbers that were deleted last, and when it was created.
    let mut freed: Option<(Instant, LeaseId)> = None;
    loop {
        match core.poll_effect(runtime::now()) {
            None => runtime::sleep_until(Some(core.poll_timeout())).await,
            Some(Effect::Look) => {
                let started = Instant::now();
                let found = look(&*inputs.store).await;
                inputs.metrics.round(found.is_ok(), started.elapsed());
                let found = found.inspect_err(|error| {
                    tracing::warn!(error = error.full(), "cannot list unused identities, so none is deleted");
                });
                core.handle_round(runtime::now(), found.ok());
                inputs.metrics.entries(&core);
                if let Err(error) = reservation::limit(&*inputs.store, &inputs.cluster).await {
                    tracing::warn!(error = error.full(), "cannot limit the time for which identities are reserved");
                }
            }
            Some(Effect::Collect(unused)) => {
                let outcome = match collect(&inputs, &unused, &mut freed).await {
                    Ok(outcome) => outcome,
                    Err(error) => {
                        tracing::warn!(number = %unused.number, error = runtime::chain(&error), "cannot delete an unused identity");
                        Outcome::Failed
                    }
                };
                core.handle_outcome(unused.number, outcome);
                inputs.metrics.entries(&core);
            }
        }
    }
}

/// Lists numbers and users at one revision. A user that appears later changes a key that the transaction compares.
async fn look(store: &dyn Backend) -> Result<Found, Error> {
    let prefix = wire::identity::id_prefix(wire::Source::State);
    let masters = list(store, prefix.clone(), 0).await?;
    let users = list(store, wire::identity::value_prefix_all(), masters.header.revision).await?;
    let master = |kv: &kvstore::KeyValue| {
        let key = std::str::from_utf8(&kv.key).ok()?;
        let number = wire::identity::parse_number(key, key.strip_prefix(&prefix)?).ok()?;
        let labels = String::from_utf8(kv.value.to_vec()).ok()?;
        // Readers ignore numbers without labels, so the collector ignores them, too.
        (!labels.is_empty()).then_some(Unused { number, labels, mod_revision: kv.mod_revision })
    };
    let user = |kv: &kvstore::KeyValue| {
        let (labels, _) = wire::identity::parse_value_key(std::str::from_utf8(&kv.key).ok()?)?;
        Some(labels.to_owned())
    };
    Ok(Found {
        header: masters.header,
        masters: masters.kvs.iter().filter_map(master).collect(),
        used: users.kvs.iter().filter_map(user).collect(),
    })
}

/// Why an identity was not deleted.
#[derive(Debug, thiserror::Error)]
enum CollectError {
    #[error(transparent)]
    Store(#[from] Error),
    #[error(transparent)]
    Lock(#[from] kvstore::LockError),
}

async fn collect(
    inputs: &Inputs,
    unused: &Unused,
    freed: &mut Option<(Instant, LeaseId)>,
) -> Result<Outcome, CollectError> {
    let lease = match *freed {
        Some((since, lease)) if since.elapsed() < SHARED => lease,
        _ => {
            let ttl = inputs.lease_ttl + SYNC_INTERVAL + SHARED;
            let grant = inputs.store.lease_grant(ttl).await?;
            *freed = Some((Instant::now(), grant.id));
            grant.id
        }
    };
    let path = wire::identity::id_lock_path(unused.number);
    let guard = match inputs.locks.lock(&path, LOCK_TIMEOUT).await {
        Ok(guard) => guard,
        Err(kvstore::LockError::Timeout { .. }) => return Ok(Outcome::Kept),
        Err(error) => return Err(error.into()),
    };
    let answer = inputs.store.txn(txn::build(unused, guard.still_held(), &inputs.cluster, lease)).await;
    // A lock that cannot be released now is released in the background.
    let _ = inputs.locks.unlock(guard).await;
    let answer = answer.inspect_err(|_| *freed = None)?;
    if !answer.succeeded {
        return Ok(Outcome::Kept);
    }
    tracing::info!(number = %unused.number, labels = unused.labels, "deleted an unused identity");
    Ok(Outcome::Collected)
}
