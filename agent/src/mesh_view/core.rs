//! Turns the states of remote clusters into a view that stays the same until one of them changes.

use std::collections::BTreeMap;

use api::{ClusterView, LATE_SECS, MeshView, RemoteCluster};

/// Clusters listed in a view; the others are counted. A healthy one takes about 80 bytes, so the views of 5,000 nodes
/// take 7 MB however large the mesh is.
const LISTED: usize = 16;
/// Length limit of a problem, in characters.
const PROBLEM: usize = 200;
/// No view is larger, even if JSON needs six bytes for each character.
pub(super) const MAX_BYTES: usize = LISTED * (6 * PROBLEM + 256);

/// What was seen last of each remote cluster.
#[derive(Default)]
pub(super) struct Core(BTreeMap<String, ClusterView>);

impl Core {
    /// Returns the view at a Unix time in seconds.
    pub(super) fn handle_remotes(&mut self, now: u64, remotes: impl Iterator<Item = RemoteCluster>) -> MeshView {
        self.0 = remotes.map(|remote| (remote.name.clone(), next(self.0.get(&remote.name), now, &remote))).collect();
        let mut clusters: Vec<_> = self.0.values().collect();
        clusters.sort_by_key(|cluster| (cluster.is_ready(), cluster.is_well()));
        MeshView {
            configured: clusters.len(),
            ready: clusters.iter().filter(|cluster| cluster.is_ready()).count(),
            clusters: clusters.into_iter().take(LISTED).cloned().collect(),
        }
    }
}

fn next(before: Option<&ClusterView>, now: u64, remote: &RemoteCluster) -> ClusterView {
    let synced = remote.synced;
    let lists = [synced.nodes, synced.endpoints, synced.identities, synced.services];
    let mut lists = lists.into_iter().chain(synced.endpoint_slices).chain(synced.service_exports);
    let (connected, complete) = (remote.connected, remote.config.retrieved && lists.all(|is_read| is_read));
    let same = before.filter(|before| (before.connected, before.complete) == (connected, complete));
    let heard =
        remote.staleness.map(|age| age as u64).filter(|age| *age > LATE_SECS).map(|age| now.saturating_sub(age));
    // While it retries, a connection alternates between its error and these words.
    let is_retrying = ["connecting", "reading the cluster configuration"].contains(&remote.status.as_str());
    ClusterView {
        name: remote.name.clone(),
        connected,
        complete,
        since: same.map_or(now, |same| same.since),
        // The first value stays: computed again, it would differ by rounding.
        last_heard: heard.map(|heard| before.and_then(|before| before.last_heard).unwrap_or(heard)),
        problem: match same {
            _ if remote.ready => String::new(),
            Some(same) if is_retrying => same.problem.clone(),
            _ => remote.status.chars().take(PROBLEM).collect(),
        },
    }
}

#[cfg(test)]
mod tests {
    use api::{RemoteConfig, RemoteSynced};

    use super::*;

    fn remote(name: &str, status: &str, staleness: f64) -> RemoteCluster {
        let ready = status == "ready";
        RemoteCluster {
            name: name.into(),
            ready,
            connected: ready,
            status: status.into(),
            config: RemoteConfig { retrieved: true, ..RemoteConfig::default() },
            synced: RemoteSynced {
                nodes: true,
                endpoints: true,
                identities: true,
                services: true,
                ..RemoteSynced::default()
            },
            staleness: Some(staleness),
            ..RemoteCluster::default()
        }
    }

    #[test]
    fn time_and_retries_do_not_change_a_view() {
        let mut core = Core::default();
        let mut at = |now, status, age| core.handle_remotes(now, [remote("west", status, age)].into_iter());
        let ready = at(1000, "ready", 0.0);
        assert_eq!((ready.ready, ready.clusters[0].since), (1, 1000));
        assert_eq!(at(1059, "ready", 59.0), ready);
        let late = at(1091, "ready", 91.2);
        assert_eq!((late.clusters[0].last_heard, late.clusters[0].since), (Some(1000), 1000));
        assert_eq!(at(1100, "ready", 99.9), late);
        let lost = at(1120, "connection refused", 120.0);
        assert_eq!((lost.ready, lost.clusters[0].since, &*lost.clusters[0].problem), (0, 1120, "connection refused"));
        assert_eq!(at(1130, "connecting", 130.0), lost);
        let back = at(1140, "ready", 0.0);
        assert!(back.clusters[0].is_well() && back.clusters[0].since == 1140);
    }

    #[test]
    fn a_view_of_the_largest_mesh_is_small_and_has_the_problems() {
        let error = "\u{1}".repeat(5000);
        let remotes = (0..511).map(|n| remote(&format!("{n:032}"), if n < 480 { "ready" } else { &error }, 1000.0));
        let view = Core::default().handle_remotes(u64::MAX, remotes);
        assert_eq!((view.configured, view.ready, view.clusters.len()), (511, 480, LISTED));
        assert!(view.clusters.iter().all(|cluster| !cluster.is_ready()));
        assert!(serde_json::to_vec(&view).unwrap().len() <= MAX_BYTES);
    }
}
