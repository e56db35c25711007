//! Ends the measurements of [`Propagation`]: the time from a change in a store until the kernel has it.
//!
//! Addresses, nodes and backends appear as rows of maps. An identity may appear in no row. Its measurement ends when
//! the kernel has the policy that was computed with it.

use std::collections::BTreeMap;
use std::time::Instant;

use model::ClusterName;
use reflector::{Mark, Propagation};
use statedb::Change;
use tokio::sync::watch;

use crate::database::Readers;

/// Ends the measurement of a row when the kernel has accepted it.
pub(crate) struct Arrivals(pub(crate) Propagation);

impl datapath::Listener for Arrivals {
    fn is_listening(&self) -> bool {
        !self.0.is_idle()
    }

    fn row_written(&self, subject: datapath::RowSubject) {
        let mark = match subject {
            datapath::RowSubject::Prefix(prefix) => Mark::Prefix(prefix),
            datapath::RowSubject::Backend(addr) => Mark::Backend(addr),
        };
        self.0.realized(runtime::now(), mark);
    }
}

/// Measures identities. Runs until the future is dropped.
pub(crate) async fn identities(
    tables: Readers,
    mut kernel: watch::Receiver<datapath::Status>,
    propagation: Propagation,
) {
    let mut changes = tables.identities.changes();
    let mut progress = tables.progress.watch();
    // By the revision of table `identities` that policy must have processed.
    let mut open: BTreeMap<u64, (Instant, Vec<ClusterName>)> = BTreeMap::new();
    loop {
        let (changed, rows) = changes.drain_with_snapshot();
        let listed = |cluster: &ClusterName| {
            let source = format!("clustermesh/{cluster}");
            !rows.pending().any(|pending| pending == source || pending == tables::KVSTORE)
        };
        let clusters = changed.iter().filter(|change| matches!(change, Change::Upsert(_) | Change::Delete(_)));
        let mut clusters: Vec<ClusterName> = clusters.map(|change| change.row().origin.cluster.clone()).collect();
        clusters.sort();
        clusters.dedup();
        clusters.retain(listed);
        if !clusters.is_empty() {
            open.insert(rows.revision(), (Instant::now(), clusters));
        }
        let reached = tables.progress.snapshot().get(&()).map(|row| (row.identities, row.policy_map));
        let in_kernel = kernel.borrow_and_update().policy_revision;
        if let Some((identities, _)) = reached.filter(|(_, policy_map)| in_kernel >= *policy_map) {
            let later = open.split_off(&(identities + 1));
            for (since, clusters) in std::mem::replace(&mut open, later).into_values() {
                for cluster in clusters {
                    propagation.observe("identities", &cluster, since.elapsed());
                }
            }
        }
        tokio::select! {
            () = changes.wait() => {}
            () = progress.changed(), if !open.is_empty() => {}
            changed = kernel.changed(), if !open.is_empty() => if changed.is_err() { return },
        }
    }
}
