//! Decides when the agent is ready: it has listed the store, read Kubernetes objects and tried to register, and the kernel
//! has what it read.

use std::sync::Arc;

use datapath::Status;
use kvstore::Client;
use runtime::{Readiness, Tasks};
use statedb::Snapshot;
use tokio::sync::watch;

use crate::database::Readers;
use crate::registration::Standing;

/// Adds the conditions of readiness, and starts the tasks that fulfil them.
pub(crate) fn start(
    tasks: &Tasks,
    readiness: &Readiness,
    tables: &Readers,
    objects: k8s::Source,
    store: Arc<Client>,
    mut standing: watch::Receiver<Standing>,
    datapath: watch::Receiver<Status>,
) {
    let ready = readiness.condition("kvstore");
    let (nodes, ips, identities) = (tables.nodes.clone(), tables.ips.clone(), tables.identities.clone());
    tasks.spawn_finite("ready-kvstore", async move {
        tables::own_store_listed(&nodes).await;
        tables::own_store_listed(&ips).await;
        tables::own_store_listed(&identities).await;
        store.end_bootstrap();
        // Otherwise the status would be good for a moment before the alarm of a refusal.
        standing.wait_for(|standing| !matches!(standing, Standing::Unknown | Standing::InDoubt)).await.ok();
        ready.ready();
    });
    let ready = readiness.condition("kubernetes objects");
    let services = tables.services.clone();
    tasks.spawn_finite("ready-k8s", async move {
        services.wait_for(Snapshot::is_initialised).await;
        // A rollout must stop at an agent that runs only on the objects of its predecessor.
        objects.listed().await;
        ready.ready();
    });
    let ready = readiness.condition("datapath");
    let mut datapath = datapath;
    tasks.spawn_finite("ready-datapath", async move {
        // The kernel has a first policy, so endpoints can be connected.
        let reflects = |status: &Status| status.pruned || status.error.is_none() && status.policy_revision > 0;
        if datapath.wait_for(reflects).await.is_ok() {
            ready.ready();
        }
    });
}
