//! Runs the [`Core`]: passes it the changes of its input tables, and writes the result to table `ipcache`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use model::ClusterName;
use statedb::{Change, Initializer, Reader, RowRef, Writer};
use tables::{Alarm, CidrIdentity, Endpoint, Identity, IpClaim, IpcacheRow, NodeRow, PolicyProgress};

use tokio::sync::watch;

use crate::{Core, MapSizes, Own, RowOp, floating_claims, node_claims, own_claims};

/// The tables that the merge reads and writes.
pub struct Inputs {
    /// Local endpoints.
    pub endpoints: Reader<Endpoint>,
    /// Every node.
    pub nodes: Reader<NodeRow>,
    /// The claims in the stores of our own and remote clusters.
    pub ips: Reader<IpClaim>,
    /// The CIDR ranges that policies name, with their identities.
    pub cidrs: Reader<CidrIdentity>,
    /// All known identities. A row is not written before policy has seen its identity.
    pub identities: Reader<Identity>,
    /// How far policy has processed its tables.
    pub progress: Reader<PolicyProgress>,
    /// The resulting table.
    pub ipcache: Writer<IpcacheRow>,
    /// How many of its rows the kernel holds.
    pub sizes: MapSizes,
    /// Gets an alarm for each cluster that does not fit.
    pub alarms: Writer<Alarm>,
    /// The node we run on.
    pub own: Own,
    /// The addresses of this node that its record does not contain.
    pub further: watch::Receiver<BTreeSet<IpAddr>>,
}

/// Merges claims. Runs until dropped. Registers as a source of table `ipcache` when it is called, so nobody takes
/// the table for complete too early.
pub fn run(tables: Inputs) -> impl Future<Output = ()> + Send + 'static {
    let announced = tables.ipcache.announce("claims");
    merge(tables, announced)
}

async fn merge(mut tables: Inputs, announced: Initializer<IpcacheRow>) {
    // Otherwise, after a restart, addresses would lose the identities that policies gave them for a moment.
    tables.cidrs.wait_for(statedb::Snapshot::is_initialised).await;
    let mut core = Core::new(tables.own.cluster.clone(), tables.own.ips.clone(), tables.sizes);
    let mut endpoints = tables.endpoints.changes();
    let mut nodes = tables.nodes.changes();
    let mut ips = tables.ips.changes();
    let mut cidrs = tables.cidrs.changes();
    let mut progress = tables.progress.watch();
    let rows = tables.ipcache.reader();
    let mut known: BTreeMap<_, RowRef<NodeRow>> = BTreeMap::new();
    // The table is complete once all its inputs are.
    let mut announced = Some(announced);
    let mut further = BTreeSet::new();
    let mut left_out = BTreeMap::new();
    loop {
        let now = tables.further.borrow_and_update().clone();
        if now != further {
            core.handle_node(own_claims(&further, &tables.own), own_claims(&now, &tables.own));
            further = now;
        }
        // Read the progress first: the identities that are read below are then at least as new.
        let done = tables.progress.snapshot().get(&()).map(|row| (**row).clone()).unwrap_or_default();
        core.handle_progress(&done);
        for change in endpoints.drain() {
            let row = change.row();
            let now = matches!(change, Change::Upsert(_)).then_some(&**row);
            core.handle_endpoint(row.id, now, &tables.own.cluster);
        }
        let (changed, all_nodes) = nodes.drain_with_snapshot();
        for change in changed {
            let key = statedb::Row::key(&**change.row());
            // Keep the row, not its claims: the table keeps the row in memory anyway.
            let (before, now) = match change {
                Change::Upsert(row) => (known.insert(key, row.clone()), Some(row)),
                Change::Delete(_) => (known.remove(&key), None),
            };
            let floating = |row: &Option<RowRef<NodeRow>>| {
                row.as_ref().map(|row| floating_claims(&row.node, &tables.own)).unwrap_or_default()
            };
            core.handle_floating(&floating(&before), floating(&now));
            let claims = |row: RowRef<NodeRow>| node_claims(&row.node, &tables.own);
            core.handle_node(before.map(claims).unwrap_or_default(), now.map(claims).unwrap_or_default());
        }
        let (changed, all_cidrs) = cidrs.drain_with_snapshot();
        for change in &changed {
            let row = change.row();
            let now = matches!(change, Change::Upsert(_)).then_some(row.identity);
            core.handle_cidr(row.prefix, now, &tables.own.cluster);
        }
        let (changed, all_ips) = ips.drain_with_snapshot();
        for change in &changed {
            core.handle_import(change.row().entry.prefix);
        }
        let ops = core.resolve(&all_ips, &tables.identities.snapshot(), &done, &rows.snapshot());
        tables.ipcache.write(|txn| {
            for op in ops {
                match op {
                    RowOp::Upsert(row) => drop(txn.upsert(row)),
                    RowOp::Delete(prefix) => drop(txn.delete(&prefix)),
                }
            }
        });
        let before = std::mem::replace(&mut left_out, core.left_out());
        if before != left_out {
            report(&tables.alarms, &before, &left_out);
        }
        if all_nodes.is_initialised()
            && all_ips.is_initialised()
            && all_cidrs.is_initialised()
            && core.waiting() == 0
            && let Some(announced) = announced.take()
        {
            announced.done();
        }
        tokio::select! {
            () = endpoints.wait() => {}
            () = nodes.wait() => {}
            () = ips.wait() => {}
            () = cidrs.wait() => {}
            () = progress.changed() => {}
            Ok(()) = tables.further.changed() => {}
            () = tokio::task::yield_now(), if core.is_dirty() => {}
        }
    }
}

/// Replaces the alarms about clusters whose prefixes are left out.
fn report(alarms: &Writer<Alarm>, before: &BTreeMap<ClusterName, usize>, now: &BTreeMap<ClusterName, usize>) {
    let name = |cluster: &ClusterName| format!("clustermesh/{cluster}/ipcache-full");
    for cluster in before.keys().filter(|cluster| !now.contains_key(*cluster)) {
        alarms.delete(&name(cluster).into());
    }
    for (cluster, count) in now {
        let message = format!(
            "{count} addresses and ranges of {cluster} do not fit the kernel's maps, so policy sees them as world; \
             disconnect the cluster, or let it show fewer pods"
        );
        alarms.upsert(Alarm::notice(name(cluster), message));
    }
}
