//! Decides when the mirror is ready: once every cluster that was configured at the start is mirrored.
//!
//! Agents wait for that before they read. So that an unreachable cluster does not delay them for long, clusters without
//! a connection are ignored after one timeout, and all others after a longer one.

use std::collections::BTreeSet;
use std::time::Duration;

use model::ClusterName;
use statedb::{Reader, Snapshot};
use tables::RemoteCluster;

/// How long to wait for clusters.
#[derive(Debug, Clone, Copy)]
pub(super) struct ReadyTimeouts {
    /// After this time, clusters that are not connected are ignored.
    pub(super) connected: Duration,
    /// After this time, all clusters are ignored.
    pub(super) all: Duration,
}

/// Returns when these clusters are mirrored or ignored.
pub(super) async fn wait(clusters: BTreeSet<ClusterName>, table: Reader<RemoteCluster>, timeouts: ReadyTimeouts) {
    // Clusters that were removed meanwhile do not count.
    let all = |table: &Snapshot<RemoteCluster>, is: &dyn Fn(&RemoteCluster) -> bool| {
        clusters.iter().all(|cluster| table.get(cluster).is_none_or(|row| is(row)))
    };
    let known = |table: &Snapshot<RemoteCluster>| clusters.iter().all(|cluster| table.get(cluster).is_some());
    let mirrored = |row: &RemoteCluster| row.synced.is_complete();
    let wait = async {
        // Every cluster gets a row as soon as its task runs.
        table.wait_for(known).await;
        let everything = table.wait_for(|table| all(table, &mirrored));
        if tokio::time::timeout(timeouts.connected, everything).await.is_err() {
            let late = table.snapshot();
            let late = late.iter().filter(|row| clusters.contains(&row.name) && row.config.is_none());
            let late: BTreeSet<ClusterName> = late.map(|row| row.name.clone()).collect();
            if !late.is_empty() {
                let clusters = late.iter().map(ClusterName::as_str).collect::<Vec<_>>().join(", ");
                tracing::warn!(clusters, "remote clusters did not connect in time: reporting ready without them");
            }
            table.wait_for(|table| all(table, &|row| late.contains(&row.name) || mirrored(row))).await;
        }
    };
    if tokio::time::timeout(timeouts.all, wait).await.is_err() {
        tracing::warn!("some remote clusters were not mirrored in time: reporting ready without them");
    }
}

#[cfg(test)]
mod tests {
    use model::ClusterId;
    use tables::{RemoteConfig, Synced};

    use super::*;

    fn row(name: &str, connected: bool, complete: bool) -> RemoteCluster {
        let config = RemoteConfig {
            id: ClusterId::try_new(2).unwrap(),
            cached: false,
            synced_canaries: false,
            service_exports: None,
            endpoint_slices: "",
        };
        let synced = Synced { nodes: complete, endpoints: true, identities: true, services: true, ..Synced::default() };
        RemoteCluster {
            name: name.parse().unwrap(),
            connected,
            status: "".into(),
            config: connected.then_some(config),
            synced,
            failures: 0,
            last_failure: None,
        }
    }

    /// Seconds until the mirror is ready. `late`: seconds until north is mirrored.
    async fn seconds(west: RemoteCluster, late: u64) -> u64 {
        let (writer, table) = statedb::table();
        let timeouts = ReadyTimeouts { connected: Duration::from_secs(15), all: Duration::from_secs(600) };
        let clusters = ["west", "north"].map(|name| name.parse().unwrap()).into();
        let start = tokio::time::Instant::now();
        let write = async {
            writer.upsert(west);
            writer.upsert(row("north", true, false));
            tokio::time::sleep(Duration::from_secs(late)).await;
            writer.upsert(row("north", true, true));
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = wait(clusters, table, timeouts) => {}
            () = write => {}
        }
        start.elapsed().as_secs()
    }

    #[tokio::test(start_paused = true)]
    async fn who_is_not_connected_is_disregarded_and_who_is_slow_is_waited_for() {
        assert_eq!(seconds(row("west", true, true), 1).await, 1);
        assert_eq!(seconds(row("west", false, false), 1).await, 15);
        assert_eq!(seconds(row("west", false, false), 100).await, 100);
        assert_eq!(seconds(row("west", true, false), 1).await, 600, "connected, but never mirrored");
    }
}
