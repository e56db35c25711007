//! Writes the heartbeat, which shows that the store is served, and the canaries, which show that its data is complete.
//!
//! ```text
//!   every source has listed once ──> all keys are written ──> keys without a source are deleted ──> canaries ──> ready
//! ```
//! Once a reader sees a canary, it treats the keys that it found as complete, and deletes all others that it holds.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use model::ClusterName;
use statedb::reconciler::Handle;
use statedb::{Snapshot, Writer};
use tables::Export;
use wire::key::Resource;
use wire::{Source, heartbeat, synced};

/// How often to check which keys are written.
const LOOK: Duration = Duration::from_millis(10);

/// Writes the heartbeat now and then every minute, even when the source is lost: it shows only that this store
/// is served. Runs until dropped.
pub(super) async fn beat(exports: Writer<Export>) {
    loop {
        exports.upsert(row(heartbeat::KEY.into()));
        runtime::sleep(Duration::from_secs(heartbeat::INTERVAL_SECS)).await;
    }
}

/// Writes the canaries once every exported key is written and stale keys are deleted.
pub(super) async fn promise(exports: Writer<Export>, writer: Handle<Export>, cluster: ClusterName) {
    let first = exports.reader().wait_for(Snapshot::is_initialised).await;
    let keys = first.iter().map(|row| Arc::clone(&row.key)).collect();
    drop(first);
    written(&exports, &writer, keys).await;
    while !writer.summary().pruned {
        runtime::sleep(LOOK).await;
    }
    let canary = |resource| Arc::<str>::from(synced::key(&cluster, Source::State, resource));
    let canaries: Vec<Arc<str>> = Resource::ALL.into_iter().map(canary).collect();
    exports.write(|txn| {
        for key in &canaries {
            txn.upsert(row(Arc::clone(key)));
        }
    });
    written(&exports, &writer, canaries).await;
    tracing::info!("the first export is complete");
}

/// Returns once each of these keys is written or no longer exported.
async fn written(exports: &Writer<Export>, writer: &Handle<Export>, mut keys: Vec<Arc<str>>) {
    loop {
        let live = exports.reader().snapshot();
        let is_written = |key: &Arc<str>| match writer.status(key) {
            Some(status) => status.revision > 0 && status.failures == 0,
            None => live.get(key).is_none(),
        };
        while keys.pop_if(|key| is_written(key)).is_some() {}
        if keys.is_empty() {
            return;
        }
        runtime::sleep(LOOK).await;
    }
}

/// A key whose value is the current time.
fn row(key: Arc<str>) -> Export {
    // A time outside of jiff's range comes from a wrong clock, so its exact value does not matter.
    let now = Timestamp::try_from(runtime::wall()).unwrap_or(Timestamp::MAX);
    Export { key, value: heartbeat::encode(now).into(), leased: true }
}
