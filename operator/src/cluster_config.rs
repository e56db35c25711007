//! Keeps `cilium/cluster-config/<cluster>` correct. Other clusters read this cluster only if the key exists.
//!
//! The key is rewritten only if it means something else than it should. Otherwise two writers that encode it
//! differently would overwrite each other forever. After a wipe of the store, the key is written last: readers without
//! canaries wait for it, and so do not delete what is missing from a store that is still being filled. For the same reason an
//! operator that does not know its services yet writes nothing, however long that lasts.

mod former;
mod refill;

use std::sync::Arc;
use std::time::{Duration, Instant};

use kvstore::{Backend, Event, follow};
use model::ClusterName;
use reflector::StoreHealth;
use tokio::sync::watch;
use wire::cluster_config::{self, ClusterConfig};

use crate::database::Tables;
use crate::services;

/// After a wipe, how long to wait for nodes to publish their keys again.
pub const REFILL_WINDOW: Duration = Duration::from_secs(300);

/// The first repair of a foreign change comes within 250 ms. This limit doubles with each further repair, up to 60 s.
const REPAIR: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(60));

/// After this time without a foreign change, the next repair is quick again.
const QUIET: Duration = Duration::from_secs(300);

/// Decides when to write the key.
pub struct Enforcer {
    key: String,
    wanted: ClusterConfig,
    /// Whether the store was listed; before, nothing is known.
    listed: bool,
    right: bool,
    wiped: Option<Instant>,
    refill: refill::Progress,
    due: Option<Instant>,
    backoff: runtime::Backoff,
    last_repair: Option<Instant>,
}

// === impl Enforcer ===

impl Enforcer {
    /// Nothing is known of the store yet.
    pub fn new(cluster: &ClusterName, wanted: ClusterConfig) -> Self {
        Self {
            key: cluster_config::key(cluster),
            wanted,
            listed: false,
            right: false,
            wiped: None,
            refill: refill::Progress::default(),
            due: None,
            backoff: runtime::Backoff::new(REPAIR.0, REPAIR.1),
            last_repair: None,
        }
    }

    /// Handles an event from the watch of the key.
    pub fn handle_event(&mut self, now: Instant, event: &Event, jitter: f64) {
        match event {
            Event::Created(kv) | Event::Modified(kv) if kv.key == self.key.as_bytes() => {
                let there = cluster_config::decode(&self.key, &kv.value);
                self.right = kv.lease.is_none() && there.is_ok_and(|there| there == self.wanted);
                self.repair(now, jitter);
            }
            Event::Deleted { key, .. } if key == self.key.as_bytes() => {
                self.right = false;
                self.repair(now, jitter);
            }
            Event::ListDone => {
                self.listed = true;
                if !self.right {
                    self.due = Some(now);
                }
            }
            Event::StoreUnknown => {
                self.right = false;
                self.due = None;
                self.wiped = Some(now);
                self.refill = refill::Progress::default();
            }
            _ => {}
        }
    }

    /// Whether to write the key now. `missing`: how many other keys a wiped store lacks, once it has all nodes.
    pub fn poll_write(&mut self, now: Instant, missing: Option<usize>) -> bool {
        if let Some(since) = self.wiped {
            if self.right {
                self.wiped = None;
            } else if now >= since + REFILL_WINDOW || missing.is_some_and(|keys| self.refill.handle_missing(now, keys))
            {
                self.wiped = None;
                self.due = Some(now);
            }
        }
        self.wiped.is_none() && self.due.take_if(|due| *due <= now).is_some()
    }

    /// Whether a wiped store has its nodes again; `None` without a wipe. `nodes_back`: when a list last had all known
    /// nodes. A list from before the wipe was noticed does not count, because it may be of the former store.
    fn has_nodes(&self, nodes_back: Option<Instant>) -> Option<bool> {
        self.wiped.filter(|_| !self.right).map(|since| nodes_back.is_some_and(|at| at > since))
    }

    /// The write has failed.
    pub fn handle_failed(&mut self, now: Instant, jitter: f64) {
        self.due = Some(now + self.backoff.next(jitter));
    }

    /// When to call `poll_write` again if nothing else happens.
    pub fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        // No event tells that the other keys are back, so this is checked every second.
        self.wiped.map(|_| now + Duration::from_secs(1)).or(self.due)
    }

    fn repair(&mut self, now: Instant, jitter: f64) {
        if self.right {
            self.due = None;
        } else if self.listed && self.due.is_none() && self.wiped.is_none() {
            if self.last_repair.is_none_or(|last| now.saturating_duration_since(last) > QUIET) {
                self.backoff.reset();
            }
            self.last_repair = Some(now);
            self.due = Some(now + self.backoff.next(jitter));
        }
    }
}

/// Keeps the key correct whenever this operator leads. Runs until dropped. It also watches the key while another
/// operator leads: a wipe costs the leader its lock, and the next leader must know of the wipe.
pub(crate) async fn run(
    store: Arc<dyn Backend>,
    cluster: ClusterName,
    wanted: ClusterConfig,
    health: Arc<StoreHealth>,
    tables: Tables,
    mut leading: watch::Receiver<bool>,
) {
    let key = cluster_config::key(&cluster);
    let value = cluster_config::encode(&wanted);
    let (mut follower, driver) = follow(Arc::clone(&store), key.clone());
    let former = former::sweep(Arc::clone(&store), &cluster, wanted.clone(), leading.clone());
    let mut enforcer = Enforcer::new(&cluster, wanted);
    let enforce = async {
        let mut knows_services = false;
        loop {
            let may_write = *leading.borrow_and_update() && knows_services;
            let timeout = enforcer.poll_timeout(runtime::now()).filter(|_| may_write);
            tokio::select! {
                events = follower.next() => {
                    let Some(events) = events else { return };
                    for event in &events {
                        enforcer.handle_event(runtime::now(), event, rand::random());
                    }
                }
                () = runtime::sleep_until(timeout) => {}
                () = services::exported(&tables.exports.read), if !knows_services => knows_services = true,
                changed = leading.changed() => {
                    if changed.is_err() {
                        return;
                    }
                }
            }
            if !knows_services {
                continue;
            }
            let mut missing = None;
            match enforcer.has_nodes(health.nodes_back()).filter(|_| *leading.borrow()) {
                Some(true) => match refill::missing(&*store, &cluster, &tables).await {
                    Ok(keys) => missing = Some(keys),
                    Err(error) => tracing::debug!(error = error.full(), "cannot count the keys of the wiped store"),
                },
                Some(false) => health.ask_for_nodes(runtime::now()),
                None => {}
            }
            if *leading.borrow() && enforcer.poll_write(runtime::now(), missing) {
                match store.put(key.clone().into(), value.clone().into(), None).await {
                    Ok(_) => tracing::info!(key, "wrote the cluster configuration"),
                    Err(error) => {
                        tracing::warn!(error = error.full(), "cannot write the cluster configuration");
                        enforcer.handle_failed(runtime::now(), rand::random());
                    }
                }
            }
        }
    };
    tokio::select! {
        () = driver => {}
        () = enforce => {}
        () = former => {}
    }
}

#[cfg(test)]
mod tests {
    use kvstore::{KeyValue, LeaseId};
    use model::ClusterId;

    use super::*;

    struct Bench {
        enforcer: Enforcer,
        start: Instant,
    }

    impl Bench {
        fn new() -> Self {
            let wanted = ClusterConfig {
                id: ClusterId::try_new(2).unwrap(),
                max_connected_clusters: 255,
                service_exports_enabled: Some(false),
                ..ClusterConfig::default()
            };
            Self { enforcer: Enforcer::new(&"east".parse().unwrap(), wanted), start: Instant::now() }
        }

        fn at(&self, secs: f64) -> Instant {
            self.start + Duration::from_secs_f64(secs)
        }

        fn event(&mut self, secs: f64, event: Event) {
            self.enforcer.handle_event(self.at(secs), &event, 1.0);
        }

        fn writes(&mut self, secs: f64) -> bool {
            self.enforcer.poll_write(self.at(secs), None)
        }
    }

    fn put(value: &str, lease: Option<LeaseId>) -> Event {
        Event::Modified(KeyValue {
            key: "cilium/cluster-config/east".into(),
            value: value.to_owned().into(),
            create_revision: 1,
            mod_revision: 1,
            version: 1,
            lease,
        })
    }

    const RIGHT: &str = r#"{"id":2,"capabilities":{"maxConnectedClusters":255,"serviceExportsEnabled":false}}"#;

    #[test]
    fn what_means_the_same_is_left_alone() {
        fn check(value: &str, lease: Option<LeaseId>, writes: bool) {
            let mut bench = Bench::new();
            bench.event(0.0, put(value, lease));
            assert!(!bench.writes(0.0), "before the list is complete nothing is known");
            bench.event(0.0, Event::ListDone);
            assert_eq!(bench.writes(0.0), writes, "{value}");
        }
        check(RIGHT, None, false);
        check(
            r#"{"capabilities":{"serviceExportsEnabled":false,"maxConnectedClusters":255,"new":1},"ID":2}"#,
            None,
            false,
        );
        check(RIGHT, Some(LeaseId(7)), true);
        check(r#"{"id":3,"capabilities":{"maxConnectedClusters":255,"serviceExportsEnabled":false}}"#, None, true);
        check("no json", None, true);
    }

    #[test]
    fn another_writer_is_corrected_ever_more_slowly() {
        let mut bench = Bench::new();
        bench.event(0.0, Event::ListDone);
        assert!(bench.writes(0.0));
        let (mut now, mut waits) = (0.0, Vec::new());
        for _ in 0..4 {
            bench.event(now, put("{}", None));
            assert!(!bench.writes(now));
            let due = bench.enforcer.poll_timeout(bench.at(now)).unwrap();
            waits.push((due - bench.at(now)).as_millis());
            now = (due - bench.start).as_secs_f64() + 0.001;
            assert!(bench.writes(now));
            bench.event(now, put(RIGHT, None));
        }
        assert_eq!(waits, [250, 500, 1000, 2000]);
    }

    #[test]
    fn after_a_wipe_it_is_written_last() {
        let mut bench = Bench::new();
        bench.event(0.0, put(RIGHT, None));
        bench.event(0.0, Event::ListDone);
        bench.event(10.0, Event::StoreUnknown);
        bench.event(10.0, Event::Relisted { unproven: 1 });
        assert!(!bench.writes(11.0) && !bench.writes(309.0));
        let has_nodes = |secs| bench.enforcer.has_nodes(Some(bench.at(secs)));
        assert_eq!(has_nodes(9.9), Some(false), "that list may be of the former store");
        assert_eq!(has_nodes(50.0), Some(true));
        assert!(!bench.enforcer.poll_write(bench.at(59.0), Some(1)));
        assert!(bench.enforcer.poll_write(bench.at(60.0), Some(0)), "everything is back");
        bench.event(70.0, Event::StoreUnknown);
        assert!(!bench.writes(369.0));
        assert!(bench.writes(370.0), "the window is over");
        bench.event(400.0, Event::StoreUnknown);
        bench.event(401.0, put(RIGHT, None));
        assert!(!bench.writes(1000.0), "it was the same store");
    }
}
