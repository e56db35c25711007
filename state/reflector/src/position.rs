//! Which store the saved rows come from, so that the next process recognises one that was restored or replaced meanwhile.
//!
//! The file keeps naming the former store for as long as an import holds rows that the present one lacks.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use kvstore::Header;
use statedb::disk::{self, DiskError};

use crate::StoreHealth;

const NAME: &str = "store-position";
const FILE: &str = "store-position.snap";
/// The time between two looks: short until the first save, then that of the snapshots.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);
const INTERVAL: Duration = Duration::from_secs(10);

/// Reads the position that was saved in `folder`, and keeps that file current until the future is dropped. Call it before
/// the imports start.
pub fn keep_position(folder: &Path, health: Arc<StoreHealth>) -> impl Future<Output = ()> + Send + 'static {
    let path = folder.join(FILE);
    match load(&path) {
        Ok(position) => health.handle_restored(position),
        Err(error) => tracing::error!(error = runtime::chain(&error), "cannot tell which store the saved rows are of"),
    }
    save_loop(path, health)
}

async fn save_loop(path: PathBuf, health: Arc<StoreHealth>) {
    let mut saved = None;
    let mut interval = FIRST_INTERVAL;
    loop {
        runtime::sleep(interval).await;
        let Some(position) = health.position().filter(|position| Some(*position) != saved) else { continue };
        interval = INTERVAL;
        let path = path.clone();
        match tokio::task::spawn_blocking(move || save(&path, position)).await {
            Ok(Ok(())) => saved = Some(position),
            Ok(Err(error)) => tracing::error!(error = runtime::chain(&error), "cannot save the store's position"),
            Err(error) => tracing::error!(%error, "saving the store's position failed"),
        }
    }
}

fn save(path: &Path, position: Header) -> Result<(), DiskError> {
    let record = format!("{} {}", position.cluster_id, position.revision);
    disk::save(path, NAME, std::iter::once(record.into_bytes()))
}

fn load(path: &Path) -> Result<Option<Header>, DiskError> {
    let parse = |record: &[u8]| {
        let (cluster_id, revision) = str::from_utf8(record).ok()?.split_once(' ')?;
        Some(Header { cluster_id: cluster_id.parse().ok()?, revision: revision.parse().ok()? })
    };
    Ok(disk::load(path, NAME)?.first().and_then(|record| parse(record)))
}
