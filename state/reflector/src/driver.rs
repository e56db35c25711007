//! The task of an import: a follower, a [`Core`] and a table.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvstore::{Backend, Event, Following, Limits};
use model::{ClusterName, Source};
use statedb::{Initializer, Row, Writer};
use tables::{Alarm, Rejected};
use tokio::sync::watch;

use crate::gone_hosts::HostChanges;
use crate::restored::Restored;
use crate::{ClaimValidator, ClaimsVersion, Core, Decode, Effect, Exporter, Metrics, StoreHealth};

/// At most this many quarantined keys of a cluster are shown in table `rejected`, to bound its size. All are counted.
const MAX_REJECTED_ROWS: usize = 1000;

/// After a batch of this many events, an import of another cluster lets other tasks run.
const MANY: usize = 100;

/// Refused claims that are judged again per second, at most: a cluster can cause that as often as it changes a node.
const JUDGED_PER_SEC: f64 = 2000.0;

/// Where an import reads and reports to; one serves all prefixes of a store.
#[derive(Clone)]
pub struct Import {
    /// The store.
    pub store: Arc<dyn Backend>,
    /// The cluster whose data it is.
    pub cluster: ClusterName,
    /// Kvstore for our own cluster, ClusterMesh for others.
    pub source: Source,
    /// Whether the store holds a mirror of that cluster.
    pub cached: bool,
    /// Whether it holds copies, all of them on leases: those of an API server or a mirror.
    pub leased: bool,
    /// Keys that broke a rule.
    pub rejected: Writer<Rejected>,
    /// What an operator should look at.
    pub alarms: Writer<Alarm>,
    /// Counters.
    pub metrics: Metrics,
    /// The store's liveness.
    pub health: Arc<StoreHealth>,
    /// For another cluster: checks what it claims against the claims of all others.
    pub validator: Option<Arc<dyn ClaimValidator>>,
    /// Hears of every change, to write our own keys again when others changed them.
    pub exporter: Option<Exporter>,
    /// What the prefix may cost; `None` for our own cluster.
    pub limits: Option<Limits>,
}

// === impl Import ===

impl Import {
    /// The name under which imports announce themselves as a source of their table.
    pub fn source_name(&self) -> String {
        match self.source {
            Source::Kvstore => tables::KVSTORE.to_owned(),
            _ => format!("clustermesh/{}", self.cluster),
        }
    }

    pub(crate) fn wire_source(&self) -> wire::Source<'_> {
        if self.cached { wire::Source::Cache(&self.cluster) } else { wire::Source::State }
    }

    /// Follows a prefix. The source is announced at once; the future runs until it is dropped.
    pub fn run<D: Decode>(
        self,
        decode: D,
        prefix: String,
        writer: Writer<D::Row>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let initializer = writer.announce(self.source_name());
        self.run_announced(initializer, decode, prefix, writer)
    }

    /// The same for a table that several prefixes fill: each is a source of its own, which the caller announced.
    pub fn run_announced<D: Decode>(
        self,
        initializer: Initializer<D::Row>,
        decode: D,
        prefix: String,
        writer: Writer<D::Row>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let mut following = Following::new(Arc::clone(&self.store), prefix.clone());
        if let Some(limits) = self.limits {
            following = following.within(limits);
        }
        let mut core = Core::new(decode, prefix);
        if self.source == Source::ClusterMesh {
            core = core.with_flap_damping();
        }
        if self.leased {
            core = core.leased();
        }
        self.health.handle_position(D::RESOURCE, None);
        let import = Running {
            import: self,
            core,
            writer,
            initializer: Some(initializer),
            restored: Restored::new(),
            is_store_unknown: false,
            dropped_hosts: BTreeSet::new(),
        };
        import.run(following)
    }
}

struct Running<D: Decode> {
    import: Import,
    core: Core<D>,
    writer: Writer<D::Row>,
    initializer: Option<Initializer<D::Row>>,
    restored: Restored<D>,
    /// The first list comes from another store than the restored rows.
    is_store_unknown: bool,
    /// The hosts whose unproven rows were dropped since the store became unknown.
    dropped_hosts: BTreeSet<IpAddr>,
}

// === impl Running ===

impl<D: Decode> Running<D> {
    async fn run(mut self, mut following: Following) {
        let reader = self.writer.reader();
        let mut versions = self.import.validator.as_ref().map(|validator| validator.versions());
        let is_nodes = D::RESOURCE == "nodes";
        let mut own = versions.as_mut().map_or(0, |versions| versions.borrow_and_update().own);
        // When refused claims may be judged again.
        let mut rested = None;
        loop {
            let timeout = self.core.poll_timeout(runtime::now());
            let (mut asked, mut is_large_batch) = (false, false);
            tokio::select! {
                mut events = following.next() => {
                    let at = runtime::now();
                    if events.is_empty() {
                        self.core.handle_violation(following.violation());
                        self.apply(at);
                        continue;
                    }
                    self.import.health.handle_events(at, D::RESOURCE, &events);
                    if let Some(exporter) = &self.import.exporter {
                        report_to_exporter(exporter, &events);
                    }
                    is_large_batch = self.import.limits.is_some() && events.len() >= MANY;
                    self.count_restored(&mut events, &following);
                    let lacks_keys = events.iter().any(|event| matches!(event, Event::Relisted { unproven: 1.. }));
                    self.core.handle_events(at, events, &reader.snapshot());
                    if is_nodes && lacks_keys {
                        // Nobody writes the key of a removed node again.
                        following.accept_absence_of(|key| self.core.is_delete_announced(key));
                    }
                }
                version = changed(&mut versions, rested) => {
                    rested = rest_after(self.core.refused_claims());
                    let ours = std::mem::replace(&mut own, version.own) != version.own;
                    self.core.handle_claims_changed(ours, &reader.snapshot());
                }
                () = self.import.health.nodes_wanted(), if is_nodes => asked = self.core.unproven().is_none(),
                () = runtime::sleep_until(timeout) => {}
            }
            let at = runtime::now();
            self.core.handle_deferred(at, &reader.snapshot());
            let evidence = self.import.health.evidence(at);
            self.core.handle_timeout(at, &evidence);
            if !is_nodes && self.core.unproven().is_some_and(|keys| keys > 0) {
                self.import.health.ask_for_nodes(at);
                self.drop_rows_of_gone_hosts(at, &mut following);
            } else {
                self.dropped_hosts.clear();
            }
            let (relist, accept) = self.apply(at);
            let is_proven = self.initializer.is_none() && self.core.unproven().is_none();
            self.import.health.handle_position(D::RESOURCE, following.position().filter(|_| is_proven));
            if relist || asked {
                following.relist();
            }
            if accept {
                following.accept_absence();
            }
            if is_large_batch {
                // The rest of a page is ready at once, and other clusters' imports wait for this thread and this table.
                tokio::task::yield_now().await;
            }
        }
    }

    fn drop_rows_of_gone_hosts(&mut self, now: Instant, following: &mut Following) {
        let hosts = self.import.health.gone_hosts(now);
        if !hosts.is_subset(&self.dropped_hosts) {
            let rows = self.writer.reader().snapshot();
            let is_gone = |key: &_| rows.get(key).is_some_and(|row| D::hosts(row).any(|host| hosts.contains(&host)));
            following.accept_absence_of(|key| self.core.expect_delete_if(key, is_gone));
            for (_, successor) in self.restored.unproven_rows().filter(|(restored, _)| is_gone(restored)) {
                self.core.delete(successor.clone());
            }
        }
        self.dropped_hosts = hosts;
    }

    fn report_hosts(&self, now: Instant, mut hosts: HostChanges) {
        if !hosts.deleted.is_empty() {
            // The machine may go on under another name.
            let rows = self.writer.reader().snapshot();
            for host in rows.by("cluster", self.import.cluster.as_str()).flat_map(|row| D::hosts(row)) {
                hosts.deleted.remove(&host);
            }
        }
        self.import.health.handle_hosts(now, hosts);
    }

    /// Adds to the end of a list what the follower cannot know: the restored rows that the store lacks.
    fn count_restored(&mut self, events: &mut [Event], following: &Following) {
        for event in events {
            match event {
                Event::ListDone => self.is_store_unknown = self.import.health.is_unknown(following.position()),
                Event::Relisted { unproven } => *unproven += self.restored.unproven(),
                _ => {}
            }
        }
    }

    /// Carries out all effects. Returns whether to list again, and whether to delete what an unknown store lacks.
    fn apply(&mut self, now: Instant) -> (bool, bool) {
        let (mut relist, mut accept, mut done) = (false, false, false);
        let effects: Vec<Effect<D::Row>> = std::iter::from_fn(|| self.core.poll_effect()).collect();
        if effects.is_empty() {
            return (false, false);
        }
        let decode = self.core.decode();
        let import = &self.import;
        let restored = &mut self.restored;
        let had_unproven = restored.unproven() > 0;
        let first = self.initializer.is_some();
        let received = |before: Option<&D::Row>, after: Option<&D::Row>| {
            if !first {
                for mark in D::marks(before, after) {
                    import.metrics.propagation.received(now, D::RESOURCE, &import.cluster, mark);
                }
            }
        };
        let mut hosts = (D::RESOURCE == "nodes").then(HostChanges::default);
        self.writer.write(|txn| {
            for effect in effects {
                match effect {
                    Effect::Upsert(row) => {
                        let key = row.key();
                        restored.handle_put(txn, &key);
                        let there = txn.get(&key);
                        let ours = there.is_none_or(|there| decode.owns(there));
                        // Only rows that look restored need to be remembered.
                        if first && (!ours || decode.is_restored(&row)) {
                            restored.handle_listed(key);
                        }
                        if ours {
                            if there.is_none_or(|there| **there != row) {
                                received(there.map(|there| &**there), Some(&row));
                            }
                            if let Some(hosts) = &mut hosts {
                                hosts.written.extend(D::hosts(&row));
                            }
                            txn.upsert(row);
                        }
                    }
                    Effect::Delete(key) => {
                        if let Some(there) = txn.get(&key).filter(|there| decode.owns(there)).cloned() {
                            received(Some(&there), None);
                            if let Some(hosts) = &mut hosts {
                                hosts.deleted.extend(D::hosts(&there));
                            }
                            txn.delete(&key);
                        }
                        restored.handle_delete(txn, &key);
                    }
                    Effect::Reject(rejected) => import.reject(D::RESOURCE, rejected),
                    Effect::Unquarantine(key) => drop(import.rejected.delete(&key)),
                    Effect::Alarm(alarm) => {
                        tracing::warn!(alarm = &*alarm.name, message = &*alarm.message, "alarm");
                        import.alarms.upsert(alarm);
                    }
                    Effect::ClearAlarm(name) => drop(import.alarms.delete(&name)),
                    Effect::Done { keep } => {
                        restored.handle_list(txn, decode, &keep, self.is_store_unknown);
                        done = true;
                    }
                    Effect::Proven => {
                        if D::RESOURCE == "nodes" {
                            import.health.handle_nodes_back(now);
                        }
                    }
                    Effect::Relist => relist = true,
                    Effect::AcceptAbsence => {
                        restored.handle_absence(txn);
                        accept = true;
                    }
                }
            }
        });
        if let Some(hosts) = hosts {
            self.report_hosts(now, hosts);
        }
        let unproven = self.restored.unproven();
        // All restored rows are back, and a list ends the alarm.
        relist |= had_unproven && unproven == 0 && !accept;
        if done && unproven > 0 {
            // The alarm comes first, so that no status is good in between.
            let events = vec![Event::StoreUnknown, Event::Relisted { unproven }];
            self.core.handle_events(now, events, &self.writer.reader().snapshot());
            self.apply(now);
        }
        if done && let Some(initializer) = self.initializer.take() {
            initializer.done();
        }
        let labels = [self.import.cluster.as_str(), D::RESOURCE];
        self.import.metrics.held.with_label_values(&labels).set(self.core.held() as i64);
        self.import.metrics.quarantined.with_label_values(&labels).set(self.core.quarantined() as i64);
        (relist, accept)
    }
}

impl Import {
    pub(crate) fn reject(&self, resource: &str, rejected: Rejected) {
        self.metrics.rejected.with_label_values(&[self.cluster.as_str(), resource]).inc();
        let table = self.rejected.reader().snapshot();
        let known = table.get(&rejected.key()).is_some();
        if known || table.count("cluster", self.cluster.as_str()) < MAX_REJECTED_ROWS {
            if !known {
                tracing::warn!(
                    cluster = %self.cluster, key = &*rejected.key, error = &*rejected.error,
                    "rejected a key"
                );
            }
            self.rejected.upsert(rejected);
        }
    }
}

/// Until when to rest after so many refused claims were judged again.
pub fn rest_after(claims: usize) -> Option<Instant> {
    (claims > 0).then(|| runtime::now() + Duration::from_secs_f64(claims as f64 / JUDGED_PER_SEC))
}

/// Waits until claims may be judged differently, and at least until `rested`. Cancel safe.
pub async fn changed(versions: &mut Option<watch::Receiver<ClaimsVersion>>, rested: Option<Instant>) -> ClaimsVersion {
    if rested.is_some() {
        runtime::sleep_until(rested).await;
    }
    match versions {
        Some(versions) => match versions.changed().await {
            Ok(()) => *versions.borrow_and_update(),
            Err(_) => std::future::pending().await,
        },
        None => std::future::pending().await,
    }
}

fn report_to_exporter(exporter: &Exporter, events: &[Event]) {
    for event in events {
        match event {
            Event::Created(kv) | Event::Modified(kv) => exporter.handle_foreign(&kv.key, Some(&kv.value)),
            Event::Deleted { key, .. } => exporter.handle_foreign(key, None),
            // The store may have lost our keys: they are written again.
            Event::StoreUnknown => exporter.handle_store_unknown(),
            Event::ListDone | Event::Relisted { .. } => {}
        }
    }
}
