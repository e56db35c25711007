//! The task that runs the reconciler: it has the clock, waits for changes and retries.

use crate::{
    Datapath, Journal, Reconciler, Status, Tables, flows,
    kernel::Pinned,
    proxy::RoutingRule,
    return_path::{self, ReturnPath},
    routes::Routes,
};
use runtime::Backoff;
use statedb::{Changes, Reader, Writer};
use std::time::Duration;
use tables::{NodeRow, Realized};
use tokio::{sync::watch, task::JoinSet};

/// How often everything is compared, to undo changes that others made in the kernel.
const COMPARE: Duration = Duration::from_secs(300);
/// Between attempts to write what the kernel refused.
const RETRY: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(30));
/// The first collection of expired flows: soon, because an agent that restarts often would otherwise never collect, but
/// after the start's own work.
const FIRST_GC: Duration = Duration::from_secs(5);
/// The wait after it, which then adapts.
const GC: Duration = Duration::from_secs(300);
/// How often the maps of flows are counted. The pause is longer if that would take more than a hundredth of the time.
const INSPECT: Duration = Duration::from_secs(10);

/// What the driver works with.
pub struct Inputs {
    pub datapath: Datapath,
    pub tables: Tables,
    pub nodes: Reader<NodeRow>,
    pub realized: Writer<Realized>,
    /// Where every write is noted.
    pub journal: Journal,
    /// With egress gateways: the revision of the endpoints whose ways to them are in the kernel. Newer endpoints wait.
    pub egress: Option<watch::Receiver<u64>>,
}

/// Runs until the future is dropped; `status` hears of every change. Must be polled on a thread of
/// the node's network namespace: routes are set in it.
pub async fn run(inputs: Inputs, status: watch::Sender<Status>) {
    let Inputs { datapath, tables, nodes, realized, journal, mut egress } = inputs;
    let mut reconciler = Reconciler::new(datapath.kernel().with_journal(journal), &tables, realized);
    let mut routes = Routes::new(datapath.config(), datapath.devices().host);
    let mut node_changes = nodes.changes();
    let mut attached = datapath.is_attached();
    let mut failures = 0;
    let mut compare_at = runtime::now() + COMPARE;
    let mut routes_due = true;
    let (mut gc, mut gc_at) = (GC, runtime::now() + FIRST_GC);
    let (root, mut inspect_at) = (&datapath.config().bpf_root, gc_at);
    let (mut deletions, mut inspections) = (JoinSet::new(), JoinSet::new());
    if let Some(egress) = &egress {
        reconciler.set_egress_revision(*egress.borrow());
    }
    let mut return_path = ReturnPath::watch();
    let mut proxy_rule = RoutingRule::new(&tables.policy);
    loop {
        let mut retry_at = None;
        if let Err(error) = proxy_rule.ensure(datapath.config()) {
            // Only the proxies depend on it, so this must not delay the maps. The next round tries again.
            tracing::error!(%error, source = cause(&error), "cannot add the routing rule for the proxies: packets under rules for layer 7 are lost");
        }
        match reconciler.round_without_flows() {
            Ok(now) if now.pruned && !attached => match datapath.attach_programs() {
                Ok(()) => attached = true,
                Err(error) => {
                    tracing::error!(%error, "cannot replace the eBPF programs of the earlier process; they stay attached until a retry succeeds")
                }
            },
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%error, source = cause(&error), "cannot write eBPF maps; will retry");
                retry_at = Some(runtime::now() + RETRY.after(failures + 1));
            }
        }
        if deletions.is_empty()
            && let Some(flows) = reconciler.flows_to_delete()
        {
            let mut kernel = Pinned::new(root);
            deletions.spawn(async move {
                let deleted = tokio::task::spawn_blocking(move || (flows.delete(&mut kernel), flows)).await;
                let (result, flows) = deleted.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
                if result.is_err() {
                    runtime::sleep(Duration::from_secs(1)).await;
                }
                (flows, result)
            });
        }
        if routes_due {
            match set_routes(&mut routes, &mut node_changes) {
                Ok(()) => routes_due = false,
                Err(error) => {
                    tracing::warn!(%error, source = cause(&error), "cannot set routes to pods; will retry");
                    retry_at.get_or_insert(runtime::now() + RETRY.after(failures + 1));
                }
            }
        }
        failures = if retry_at.is_some() { failures + 1 } else { 0 };
        status.send_if_modified(|known| {
            let changed = known != reconciler.status();
            known.clone_from(reconciler.status());
            changed
        });
        let feeds = &mut reconciler.feeds;
        let retry = retry_at.unwrap_or(compare_at);
        tokio::select! {
            // After a failure only the timer starts the next round, not a change.
            () = feeds.endpoints.wait(), if retry_at.is_none() => {}
            () = feeds.ipcache.wait(), if retry_at.is_none() => {}
            () = feeds.policy.wait(), if retry_at.is_none() => {}
            () = feeds.frontends.wait(), if retry_at.is_none() => {}
            () = feeds.progress.wait(), if retry_at.is_none() => {}
            () = node_changes.wait(), if retry_at.is_none() => routes_due = true,
            () = proxy_rule.wait(), if retry_at.is_none() => {}
            changed = return_path.changed() => return_path::open_changed(&changed, reconciler.interfaces()),
            () = runtime::sleep_until(Some(retry)) => {}
            Some(revision) = changed(&mut egress) => reconciler.set_egress_revision(revision),
            Some(Ok((flows, result))) = deletions.join_next() => match result {
                Ok(()) => reconciler.note_deleted(&flows),
                Err(error) => tracing::warn!(%error, source = cause(&error), "cannot delete the flows of removed pods; will retry"),
            },
            () = runtime::sleep_until(Some(inspect_at)), if inspections.is_empty() => {
                let (mut kernel, is_due) = (Pinned::new(root), runtime::now() >= gc_at);
                inspections.spawn_blocking(move || flows::inspect(&mut kernel, is_due));
            }
            Some(Ok(result)) = inspections.join_next() => {
                let inspection = result.inspect_err(|error| tracing::warn!(%error, "cannot delete expired flows")).ok();
                if let Some((collected, _)) = inspection.as_ref().and_then(|done| done.collected) {
                    gc = flows::next_interval(gc, collected);
                    gc_at = runtime::now() + gc;
                }
                inspect_at = runtime::now() + inspection.as_ref().map_or(INSPECT, |done| INSPECT.max(done.cost * 100));
                reconciler.note_inspection(inspection);
            }
        }
        if runtime::now() >= compare_at {
            compare_at = runtime::now() + COMPARE;
            reconciler.compare_next();
            routes.compare_next();
            proxy_rule.compare_next();
            routes_due = true;
            return_path::open_all(reconciler.interfaces());
        }
    }
}

async fn changed(revision: &mut Option<watch::Receiver<u64>>) -> Option<u64> {
    let revision = revision.as_mut()?;
    revision.changed().await.ok()?;
    Some(*revision.borrow_and_update())
}

/// The causes of an error as text.
fn cause(error: &dyn std::error::Error) -> Option<String> {
    error.source().map(ToString::to_string)
}

fn set_routes(routes: &mut Routes, nodes: &mut Changes<NodeRow>) -> Result<(), crate::Error> {
    let (changes, snapshot) = nodes.drain_with_snapshot();
    for change in &changes {
        routes.handle(change);
    }
    let changed = routes.apply(snapshot.is_initialised())?;
    if changed > 0 {
        tracing::debug!(changed, "routes to pods");
    }
    Ok(())
}
