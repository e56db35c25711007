//! Saves the cluster's nodes, addresses and identities on disk. An operator that starts at an empty store would otherwise
//! export its services without the backends of agents that have not written their keys yet.

use std::path::Path;

use reflector::{Freshness, Persist};
use runtime::Tasks;
use statedb::Writer;

use crate::database::Tables;

/// Restores the rows of the last run, and keeps saving them. Call it before the store is opened.
pub(crate) fn keep(tasks: &Tasks, folder: &Path, tables: &Tables, freshness: Freshness) {
    tasks.spawn("store-positions", reflector::keep_positions(folder, freshness));
    keep_table(tasks, folder, &tables.nodes.write);
    keep_table(tasks, folder, &tables.identities.write);
    keep_table(tasks, folder, &tables.ips.write);
}

fn keep_table<R: Persist>(tasks: &Tasks, folder: &Path, table: &Writer<R>) {
    if let Err(error) = reflector::restore(folder, table) {
        tracing::error!(error = runtime::chain(&error), "cannot use the rows of the last run");
    }
    let folder = folder.to_owned();
    let rows = table.reader();
    let stop = tasks.stopping().cancelled_owned();
    tasks.spawn_draining("save-snapshot", async move {
        tokio::select! {
            () = reflector::save_loop(folder.clone(), rows.clone()) => {}
            () = stop => {}
        }
        if let Err(error) = reflector::save(&folder, &rows) {
            tracing::error!(table = R::TABLE, error = runtime::chain(&error), "cannot save rows for the next start");
        }
    });
}
