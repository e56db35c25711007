//! Which store each cluster's saved rows come from, so that the next process recognises one that was restored or replaced
//! meanwhile.
//!
//! The file keeps naming the former store for as long as an import holds rows that the present one lacks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use kvstore::Header;
use model::ClusterName;
use statedb::disk::{self, DiskError};

use crate::Freshness;

const NAME: &str = "store-positions";
const FILE: &str = "store-positions.snap";
/// How soon a store is saved that is new, or has doubled its revision.
const LOOK: Duration = Duration::from_millis(500);
/// How soon a later revision is saved, as for the rows.
const INTERVAL: Duration = Duration::from_secs(10);

pub(crate) type Positions = BTreeMap<ClusterName, Header>;

/// Reads the positions that were saved in `folder`, and keeps that file current until the future is dropped. Call it before
/// any import starts.
pub fn keep_positions(folder: &Path, freshness: Freshness) -> impl Future<Output = ()> + Send + 'static {
    let path = folder.join(FILE);
    let saved = load(&path).unwrap_or_else(|error| {
        tracing::error!(error = runtime::chain(&error), "cannot tell which stores the saved rows are of");
        Positions::new()
    });
    freshness.handle_restored(saved.clone());
    save_loop(path, freshness, saved)
}

async fn save_loop(path: PathBuf, freshness: Freshness, mut saved: Positions) {
    let mut saved_at = runtime::now();
    loop {
        runtime::sleep(LOOK).await;
        let positions = freshness.positions();
        let is_due = runtime::now() >= saved_at + INTERVAL;
        if positions == saved || !is_due && are_near(&positions, &saved) {
            continue;
        }
        let (path, records) = (path.clone(), records(&positions));
        match tokio::task::spawn_blocking(move || disk::save(&path, NAME, records)).await {
            Ok(Ok(())) => {
                (saved, saved_at) = (positions, runtime::now());
                continue;
            }
            Ok(Err(error)) => tracing::error!(error = runtime::chain(&error), "cannot save the stores' positions"),
            Err(error) => tracing::error!(%error, "saving the stores' positions failed"),
        }
        runtime::sleep(INTERVAL).await;
    }
}

/// A wiped store reaches a young store's first revisions at once, so those tell nothing.
fn are_near(now: &Positions, before: &Positions) -> bool {
    let is_near = |now: Header, before: Header| is_same_store(now, before) && now.revision / 2 < before.revision;
    now.iter().all(|(cluster, now)| before.get(cluster).is_some_and(|before| is_near(*now, *before)))
}

/// A wiped etcd has its former cluster id, so the revision counts too.
pub(crate) fn is_same_store(now: Header, before: Header) -> bool {
    now.cluster_id == before.cluster_id && now.revision >= before.revision
}

fn records(positions: &Positions) -> Vec<String> {
    let record =
        |(cluster, Header { cluster_id, revision }): (_, &Header)| format!("{cluster} {cluster_id} {revision}");
    positions.iter().map(record).collect()
}

fn load(path: &Path) -> Result<Positions, DiskError> {
    Ok(disk::load(path, NAME)?.iter().filter_map(|record| parse(record)).collect())
}

fn parse(record: &[u8]) -> Option<(ClusterName, Header)> {
    let (cluster, position) = str::from_utf8(record).ok()?.split_once(' ')?;
    let (cluster_id, revision) = position.split_once(' ')?;
    let position = Header { cluster_id: cluster_id.parse().ok()?, revision: revision.parse().ok()? };
    Some((cluster.parse().ok()?, position))
}
