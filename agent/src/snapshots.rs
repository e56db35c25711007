//! Saves imported rows on disk, so that the agent can start from them while its store is down.
//!
//! Rows are saved some seconds after a change. They are also saved at once when a cluster is complete for the first
//! time: otherwise an agent that is killed soon after its installation would know no other cluster after its restart.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::ClusterName;
use reflector::{Persist, SnapshotError};
use runtime::{Backoff, Tasks};
use statedb::{Reader, RowRef};
use tables::RemoteCluster;

use crate::Args;
use crate::database::{Readers, Tables};

/// Shortest and longest pause between two saves for newly complete clusters. It doubles each time, because the clusters
/// of a large mesh complete one after another.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// The pause is at least this many times as long as the last save, so that saving takes at most 5 % of the time.
const SHARE: u32 = 20;

pub(crate) fn folder(args: &Args) -> PathBuf {
    args.lib_dir.join("snapshots")
}

/// Whether an earlier run has saved rows.
pub(crate) fn exist(folder: &Path) -> bool {
    std::fs::read_dir(folder).is_ok_and(|mut files| files.next().is_some())
}

/// Restores the rows that the last run saved. Call it before any import starts.
pub(crate) fn restore(folder: &Path, tables: &Tables) {
    report(reflector::restore(folder, &tables.nodes.write));
    report(reflector::restore(folder, &tables.identities.write));
    report(reflector::restore(folder, &tables.ips.write));
    report(reflector::restore(folder, &tables.global_services.write));
    report(reflector::restore(folder, &tables.remote_slices.write));
    report(reflector::restore(folder, &tables.service_addresses.write));
    report(reflector::restore(folder, &tables.service_exposures.write));
}

/// Saves the current rows. An agent that ends calls this, because its last changes may not be on disk yet, and the
/// store may be down at the next start.
pub(crate) fn save_all(folder: &Path, tables: &Readers) {
    fn one<R: Persist>(folder: &Path, table: &Reader<R>) {
        if let Err(error) = reflector::save(folder, table) {
            tracing::error!(
                table = R::TABLE,
                error = runtime::chain(&error),
                "cannot save rows: a restart would lose the latest changes"
            );
        }
    }
    one(folder, &tables.nodes);
    one(folder, &tables.identities);
    one(folder, &tables.ips);
    one(folder, &tables.global_services);
    one(folder, &tables.remote_slices);
    one(folder, &tables.service_addresses);
    one(folder, &tables.service_exposures);
}

/// Starts the tasks that save rows.
pub(crate) fn save(tasks: &Tasks, folder: &Path, tables: &Readers) {
    fn one<R: Persist>(tasks: &Tasks, folder: &Path, table: &Reader<R>) {
        tasks.spawn("save-snapshot", reflector::save_loop(folder.to_owned(), table.clone()));
    }
    one(tasks, folder, &tables.nodes);
    one(tasks, folder, &tables.identities);
    one(tasks, folder, &tables.ips);
    one(tasks, folder, &tables.global_services);
    one(tasks, folder, &tables.remote_slices);
    one(tasks, folder, &tables.service_addresses);
    one(tasks, folder, &tables.service_exposures);
    tasks.spawn_finite("save-own-cluster", save_own(folder.to_owned(), tables.clone()));
    tasks.spawn("save-remote-clusters", save_remotes(folder.to_owned(), tables.clone()));
}

/// Saves once when our own store has been listed for the first time.
async fn save_own(folder: PathBuf, tables: Readers) {
    tables::own_store_listed(&tables.nodes).await;
    tables::own_store_listed(&tables.identities).await;
    tables::own_store_listed(&tables.ips).await;
    tables::own_store_listed(&tables.service_addresses).await;
    tables::own_store_listed(&tables.service_exposures).await;
    save_now(&folder, &tables).await;
}

/// Saves each time another remote cluster is complete.
async fn save_remotes(folder: PathBuf, tables: Readers) {
    let (mut saved, mut pause) = (BTreeSet::<ClusterName>::new(), Backoff::new(PAUSE.0, PAUSE.1));
    loop {
        let is_new = |row: &RowRef<RemoteCluster>| row.is_ready() && !saved.contains(&row.name);
        let remotes = tables.remote_clusters.wait_for(|rows| rows.iter().any(is_new)).await;
        let start = runtime::now();
        save_now(&folder, &tables).await;
        // A cluster that reconnects does not count as new. One that was removed and added again does.
        saved.retain(|name| remotes.get(name).is_some());
        saved.extend(remotes.iter().filter(|row| row.is_ready()).map(|row| row.name.clone()));
        runtime::sleep(pause.next(1.0).max((runtime::now() - start) * SHARE)).await;
    }
}

async fn save_now(folder: &Path, tables: &Readers) {
    let (folder, tables) = (folder.to_owned(), tables.clone());
    if let Err(error) = tokio::task::spawn_blocking(move || save_all(&folder, &tables)).await {
        tracing::error!(%error, "saving rows failed");
    }
}

/// Logs the result. A damaged snapshot is not fatal: the store has all rows.
fn report(result: Result<usize, SnapshotError>) {
    match result {
        Ok(0) => {}
        Ok(rows) => tracing::info!(rows, "restored rows of the last run"),
        Err(error) => {
            let cause = std::error::Error::source(&error).map(ToString::to_string);
            tracing::error!(%error, cause, "cannot use the rows saved by the last run");
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{ClusterId, Source};
    use statedb::Database;
    use tables::{Origin, RemoteConfig, Synced};

    use super::*;

    fn remote(name: &str) -> RemoteCluster {
        let config = RemoteConfig {
            id: ClusterId::try_new(2).unwrap(),
            cached: false,
            synced_canaries: false,
            service_exports: None,
            endpoint_slices: "",
        };
        RemoteCluster {
            name: name.parse().unwrap(),
            connected: true,
            status: "ready".into(),
            config: Some(config),
            synced: Synced { nodes: true, endpoints: true, identities: true, services: true, ..Synced::default() },
            failures: 0,
            last_failure: None,
        }
    }

    /// Adds an address of a cluster, and then marks the cluster as complete.
    fn complete(tables: &Tables, name: &str, ip: &str) {
        let value = format!(r#"{{"IP":"{ip}","ID":131073}}"#);
        let entry = wire::ip::decode("test", ip, value.as_bytes()).unwrap();
        let origin = Origin::new(Source::ClusterMesh, name.parse().unwrap());
        tables.ips.write.upsert(tables::IpClaim { origin, entry });
        tables.remote_clusters.write.upsert(remote(name));
    }

    /// Counts the addresses that an agent knows after it has started from this folder.
    fn known(folder: &Path) -> usize {
        let tables = Tables::new(&Database::default());
        restore(folder, &tables);
        tables.ips.read.snapshot().len()
    }

    /// An agent that was killed within 10 s of its first start knew no other cluster after its restart.
    #[tokio::test(start_paused = true)]
    async fn a_cluster_is_on_disk_soon_after_it_is_complete_and_many_are_not_saved_one_by_one() {
        let (folder, tables) = (tempfile::tempdir().unwrap(), Tables::new(&Database::default()));
        let _kvstore = tables.nodes.write.announce(tables::KVSTORE);
        let story = async {
            let after = async |millis| {
                runtime::sleep(Duration::from_millis(millis)).await;
                known(folder.path())
            };
            assert_eq!(after(100).await, 0);
            complete(&tables, "west", "10.2.0.1");
            assert_eq!(after(100).await, 1, "although our own store is away");
            complete(&tables, "north", "10.3.0.1");
            complete(&tables, "south", "10.4.0.1");
            assert_eq!(after(500).await, 1);
            assert_eq!(after(600).await, 3);
            // The cluster disconnects and connects again.
            tables.remote_clusters.write.upsert(RemoteCluster { connected: false, ..remote("west") });
            complete(&tables, "west", "10.2.0.2");
            assert_eq!(after(5000).await, 3, "that is left to the loop that saves changes");
        };
        tokio::select! {
            () = save_remotes(folder.path().to_owned(), tables.readers()) => {}
            () = story => {}
        }
    }
}
