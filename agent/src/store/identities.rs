//! Starts the import of the cluster's identities.
//!
//! Where CiliumIdentity objects count, it waits until the operator has copied them to the store. No number is allocated
//! before the import is complete, so every label set keeps the number that it has.

use std::sync::Arc;
use std::time::Duration;

use kvstore::Range;
use reflector::ClusterStore;
use runtime::{Backoff, Tasks};
use tables::Alarm;

use crate::Args;
use crate::database::Tables;

const ALARM: &str = "identities/objects";
const WAITING: &str = "new pods wait until an operator has copied the CiliumIdentity objects to the store: check that one \
                       runs, with the same --identity-allocation-mode";
const RETRY: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(5));

pub(super) fn import(tasks: &Tasks, args: &Args, tables: &Tables, cluster: &ClusterStore) {
    let mode = args.kubernetes.identity_allocation_mode;
    if mode.writes_objects() && !args.api_server.is_enabled() {
        tracing::warn!(
            "--identity-allocation-mode has no effect without --enable-k8s: identities are in the store only"
        );
    }
    if !(mode.reads_objects() && args.api_server.is_enabled()) {
        return cluster.import_identities(tables.identities.write.clone());
    }
    let own = cluster.cluster();
    let import = cluster.import.clone().identities(own.id, own.layout, tables.identities.write.clone());
    let key = wire::own::identities_imported_key(&own.name);
    let (store, alarms) = (Arc::clone(&cluster.backend), tables.alarms.write.clone());
    tasks.spawn("import-identities", async move {
        let mut backoff = RETRY;
        loop {
            match store.range(Range::key(key.clone())).await {
                Ok(found) if found.kvs.is_empty() => drop(alarms.upsert(Alarm::new(ALARM, WAITING))),
                Ok(_) => break,
                // The status shows a store that does not answer.
                Err(_) => {}
            }
            runtime::sleep(backoff.next(rand::random())).await;
        }
        alarms.delete(&ALARM.into());
        import.await;
    });
}
