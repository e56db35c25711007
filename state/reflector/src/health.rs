//! How old the data of each store is, and what proves that a restored or replaced store is complete.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kvstore::{Event, Header};
use model::ClusterName;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::gone_hosts::{GoneHosts, HostChanges};
use crate::positions::{Positions, is_same_store};

/// The nodes are listed at most this often on request: each list is work for the store.
const ASK: Duration = Duration::from_secs(10);

/// The stores of a process by cluster, for status and metrics.
#[derive(Clone, Default)]
pub struct Freshness {
    stores: Arc<Mutex<BTreeMap<ClusterName, Arc<StoreHealth>>>>,
    /// The stores that the rows were last known to come from.
    positions: Arc<Mutex<Positions>>,
}

/// What is known of one store's liveness; shared by its imports.
pub struct StoreHealth {
    lease_ttl: Duration,
    state: Mutex<State>,
    /// Wakes the import of the nodes, to list them for another prefix that lacks keys.
    nodes_wanted: Notify,
}

#[derive(Default)]
struct State {
    prefixes: BTreeMap<&'static str, Prefix>,
    last_heartbeat: Option<Instant>,
    /// Since when every heartbeat came in time.
    fresh_since: Option<Instant>,
    nodes_back: Option<Instant>,
    gone_hosts: GoneHosts,
    /// When a list of the nodes was last requested.
    nodes_asked: Option<Instant>,
    /// The store of the rows that were restored from disk.
    restored_from: Option<Header>,
    /// How far each resource has been read; `None` while its table may have rows that the store lacks.
    positions: BTreeMap<&'static str, Option<Header>>,
}

#[derive(Default, Clone, Copy)]
struct Prefix {
    last_event: Option<Instant>,
    /// The last complete list.
    last_list: Option<Instant>,
}

/// What proves that writers had time to write their keys again to a restored or replaced store.
#[derive(Debug, Clone, Copy)]
pub struct Evidence {
    /// When all nodes that we knew were found in it.
    pub nodes_back: Option<Instant>,
    /// When the operator's last heartbeat came.
    pub last_heartbeat: Option<Instant>,
    /// Since when the operator's heartbeats have been coming in time.
    pub fresh_since: Option<Instant>,
    /// How long keys outlive their writer.
    pub lease_ttl: Duration,
}

/// One line of a status.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceAge {
    /// The cluster.
    pub cluster: ClusterName,
    /// The resource, as `nodes` or `ip`.
    pub resource: &'static str,
    /// How old our data may be: the time since the last event, list or heartbeat. `None` before the first list.
    pub age: Option<Duration>,
    /// Since the last change.
    pub since_event: Option<Duration>,
}

// === impl Freshness ===

impl Freshness {
    /// The health of a cluster's store; made when it is first asked for.
    pub fn store(&self, cluster: &ClusterName, lease_ttl: Duration) -> Arc<StoreHealth> {
        let restored_from = self.positions.lock().get(cluster).copied();
        let mut stores = self.stores.lock();
        let health = stores.entry(cluster.clone()).or_insert_with(|| {
            let health = StoreHealth::new(lease_ttl);
            health.state.lock().restored_from = restored_from;
            health
        });
        Arc::clone(health)
    }

    /// The cluster is no longer followed.
    pub fn remove(&self, cluster: &ClusterName) {
        self.stores.lock().remove(cluster);
        self.positions.lock().remove(cluster);
    }

    /// Call it before the health of any store is asked for.
    pub(crate) fn handle_restored(&self, positions: Positions) {
        *self.positions.lock() = positions;
    }

    /// For each cluster, the last position at which all its rows were of one store.
    pub(crate) fn positions(&self) -> Positions {
        let stores = self.stores.lock();
        let mut positions = self.positions.lock();
        positions.extend(stores.iter().filter_map(|(cluster, store)| Some((cluster.clone(), store.position()?))));
        positions.clone()
    }

    /// How long ago the last heartbeat of each cluster was; clusters without one are left out.
    pub fn heartbeats(&self, now: Instant) -> Vec<(ClusterName, Duration)> {
        let stores = self.stores.lock();
        stores.iter().filter_map(|(cluster, store)| Some((cluster.clone(), store.heartbeat_age(now)?))).collect()
    }

    /// Every followed prefix, by cluster.
    pub fn ages(&self, now: Instant) -> Vec<SourceAge> {
        let stores = self.stores.lock();
        stores.iter().flat_map(|(cluster, store)| store.ages(now, cluster)).collect()
    }
}

// === impl StoreHealth ===

impl StoreHealth {
    /// Nothing is known yet. Keys of the store outlive their writers by `lease_ttl`.
    pub fn new(lease_ttl: Duration) -> Arc<Self> {
        Arc::new(Self { lease_ttl, state: Mutex::default(), nodes_wanted: Notify::new() })
    }

    /// A heartbeat was seen.
    pub fn handle_heartbeat(&self, now: Instant) {
        let mut state = self.state.lock();
        let stale = Duration::from_secs(wire::heartbeat::STALE_SECS);
        let in_time = state.last_heartbeat.is_some_and(|last| now.saturating_duration_since(last) < stale);
        if !in_time {
            state.fresh_since = Some(now);
        }
        state.last_heartbeat = Some(now);
    }

    /// How long ago the last heartbeat was.
    pub fn heartbeat_age(&self, now: Instant) -> Option<Duration> {
        self.state.lock().last_heartbeat.map(|last| now.saturating_duration_since(last))
    }

    /// When all known nodes were found again in a restored or replaced store.
    pub fn nodes_back(&self) -> Option<Instant> {
        self.state.lock().nodes_back
    }

    /// Events of a prefix came; `resource` names it, and is `nodes` for the nodes.
    pub fn handle_events(&self, now: Instant, resource: &'static str, events: &[Event]) {
        let listed = events.iter().any(|event| matches!(event, Event::ListDone | Event::Relisted { .. }));
        let mut state = self.state.lock();
        if resource == "nodes" && events.contains(&Event::StoreUnknown) {
            // The nodes came back to the store before, which proves nothing about this one.
            state.nodes_back = None;
        }
        let prefix = state.prefixes.entry(resource).or_default();
        prefix.last_event = Some(now);
        if listed {
            prefix.last_list = Some(now);
        }
    }

    /// Whether a store at this position cannot be that of the restored rows.
    pub(crate) fn is_unknown(&self, position: Option<Header>) -> bool {
        let Some(former) = self.state.lock().restored_from else { return false };
        !position.is_some_and(|now| is_same_store(now, former))
    }

    pub(crate) fn handle_position(&self, resource: &'static str, position: Option<Header>) {
        self.state.lock().positions.insert(resource, position);
    }

    /// The latest position, if the rows of all resources are of one store.
    fn position(&self) -> Option<Header> {
        let positions: Vec<Header> = self.state.lock().positions.values().copied().collect::<Option<_>>()?;
        let latest = *positions.iter().max_by_key(|position| position.revision)?;
        positions.iter().all(|position| position.cluster_id == latest.cluster_id).then_some(latest)
    }

    /// A list contained all nodes that we knew.
    pub fn handle_nodes_back(&self, now: Instant) {
        self.state.lock().nodes_back = Some(now);
    }

    /// A node's address counts as gone for as long as readers may keep its pods.
    pub(crate) fn handle_hosts(&self, now: Instant, changes: HostChanges) {
        self.state.lock().gone_hosts.handle_changes(now, now + self.lease_ttl, changes);
    }

    pub(crate) fn gone_hosts(&self, now: Instant) -> BTreeSet<IpAddr> {
        self.state.lock().gone_hosts.at(now)
    }

    /// Another prefix lacks keys that we knew, so it must be known whether all nodes are there. Only a list shows that, and
    /// without this request the import of the nodes would just continue its watch.
    pub fn ask_for_nodes(&self, now: Instant) {
        let mut state = self.state.lock();
        if state.nodes_asked.is_none_or(|asked| now.saturating_duration_since(asked) >= ASK) {
            state.nodes_asked = Some(now);
            self.nodes_wanted.notify_one();
        }
    }

    /// Returns when the nodes are to be listed.
    pub async fn nodes_wanted(&self) {
        self.nodes_wanted.notified().await;
    }

    /// The evidence for keys that a prefix lacks.
    pub fn evidence(&self, now: Instant) -> Evidence {
        let state = self.state.lock();
        let stale = Duration::from_secs(wire::heartbeat::STALE_SECS);
        let fresh = state.last_heartbeat.is_some_and(|last| now.saturating_duration_since(last) < stale);
        Evidence {
            nodes_back: state.nodes_back,
            last_heartbeat: state.last_heartbeat,
            fresh_since: state.fresh_since.filter(|_| fresh),
            lease_ttl: self.lease_ttl,
        }
    }

    fn ages(&self, now: Instant, cluster: &ClusterName) -> Vec<SourceAge> {
        let state = self.state.lock();
        let since = |at: Instant| now.saturating_duration_since(at);
        let age = |(resource, prefix): (&&'static str, &Prefix)| {
            // A heartbeat on the same connection shows that a prefix without events is not cut off.
            let last = prefix
                .last_list
                .map(|list| list.max(prefix.last_event.unwrap_or(list)).max(state.last_heartbeat.unwrap_or(list)));
            SourceAge {
                cluster: cluster.clone(),
                resource,
                age: last.map(since),
                since_event: prefix.last_event.map(since),
            }
        };
        state.prefixes.iter().map(age).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_came_back_to_a_store_say_nothing_of_the_next_one() {
        let (health, now) = (StoreHealth::new(Duration::from_secs(900)), runtime::now());
        health.handle_nodes_back(now);
        health.handle_events(now, "ip", &[Event::StoreUnknown]);
        assert!(health.nodes_back().is_some(), "the nodes' own list may have come first");
        health.handle_events(now, "nodes", &[Event::StoreUnknown, Event::Relisted { unproven: 51 }]);
        assert!(health.nodes_back().is_none() && health.evidence(now).nodes_back.is_none());
    }

    #[test]
    fn heartbeats_are_fresh_since_the_last_gap() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let health = StoreHealth::new(Duration::from_secs(900));
        assert_eq!(health.evidence(at(0)).fresh_since, None);
        for secs in [0, 60, 120, 300, 360] {
            health.handle_heartbeat(at(secs));
        }
        assert_eq!(health.evidence(at(400)).fresh_since, Some(at(300)));
        assert_eq!(health.evidence(at(500)).fresh_since, None, "late again");
    }

    #[test]
    fn a_quiet_prefix_is_as_fresh_as_the_last_heartbeat() {
        let start = Instant::now();
        let at = |secs| start + Duration::from_secs(secs);
        let freshness = Freshness::default();
        let health = freshness.store(&"east".parse().unwrap(), Duration::from_secs(900));
        health.handle_events(at(0), "ip", &[Event::ListDone]);
        health.handle_heartbeat(at(50));
        let ages = freshness.ages(at(60));
        assert_eq!((ages[0].age, ages[0].since_event), (Some(Duration::from_secs(10)), Some(Duration::from_secs(60))));
    }
}
