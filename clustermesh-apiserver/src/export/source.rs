//! Reads the cluster's own store: its configuration first, then everything else.
//!
//! After a wipe, the operator writes `cluster-config/<cluster>` last, when every node has published its keys again. A
//! list that starts after this key was seen is therefore complete; an earlier one may show a store that is still being
//! filled. Canaries may follow only a complete list.

use std::sync::Arc;

use clustermesh::Own;
use kvstore::{Client, Event, Following};
use model::GlobalNamespaces;
use reflector::{ClusterStore, Import};
use runtime::{Ready, Tasks};
use statedb::{Initializer, Snapshot, Writer};
use tables::{Alarm, Export};
use tokio::sync::watch;
use wire::cluster_config::{self, ClusterConfig};

use super::copy::Copied;
use super::namespace_filter::Filter;
use super::resources::{EndpointSlices, Identities, Ips, Nodes, ServiceExports, Services, Shape};

/// The inputs of [`start`].
pub(super) struct Inputs {
    pub(super) store: Arc<Client>,
    pub(super) cluster: ClusterStore,
    pub(super) own: Own,
    pub(super) exports: Writer<Export>,
    /// Whether namespaces are global as long as the operator has not said which are.
    pub(super) global_by_default: bool,
    /// Set once the configuration was seen.
    pub(super) ready: Ready,
}

/// Derives the configuration that other clusters get from the one in the cluster's store. What it says about services
/// and endpoint slices is kept: only their writer knows which of them exist.
///
/// # Errors
///
/// When the configuration contradicts `--cluster-id` or `--max-connected-clusters`.
fn exported(own: &Own, said: &ClusterConfig) -> Result<ClusterConfig, String> {
    let (id, max) = (own.id, own.layout.max_clusters());
    if said.id != id {
        return Err(format!("the cluster's id is {} in its store, but --cluster-id is {id}", said.id));
    }
    if said.max_connected_clusters != max {
        let theirs = said.max_connected_clusters;
        return Err(format!(
            "the cluster's store is set up for a mesh of up to {theirs} clusters, but --max-connected-clusters is \
             {max}"
        ));
    }
    Ok(ClusterConfig { synced_canaries: true, cached: false, ..said.clone() })
}

/// Starts the tasks that keep the exports equal to the store.
pub(super) fn start(tasks: &Tasks, inputs: Inputs) {
    let (seen, waits) = watch::channel(false);
    inputs.cluster.import_heartbeat();
    let import = inputs.cluster.import.clone();
    let (of_pods, unfiltered) = statedb::table();
    let copies = Copies { tasks, import, own: inputs.own.clone(), exports: of_pods, seen: waits };
    copies.start::<Identities>("copy-identities");
    copies.start::<Ips>("copy-ips");
    let filter = Filter {
        store: Arc::clone(&inputs.store),
        cluster: inputs.own.name.clone(),
        global: GlobalNamespaces::without_exceptions(inputs.global_by_default),
        copies: unfiltered,
        exports: inputs.exports.clone(),
        initializer: inputs.exports.announce("identities and ip"),
        alarms: inputs.cluster.import.alarms.clone(),
    };
    tasks.spawn("namespace-filter", filter.run());
    // The operator writes no services of namespaces that are not global.
    let copies = Copies { exports: inputs.exports.clone(), ..copies };
    copies.start::<Nodes>("copy-nodes");
    copies.start::<Services>("copy-services");
    copies.start::<EndpointSlices>("copy-endpointslices");
    copies.start::<ServiceExports>("copy-serviceexports");
    let (client, exports) = (Arc::clone(&inputs.store), inputs.exports.reader());
    tasks.spawn("source-config", follow_config(inputs, seen));
    tasks.spawn_finite("bootstrap", async move {
        exports.wait_for(Snapshot::is_initialised).await;
        client.end_bootstrap();
    });
}

struct Copies<'a> {
    tasks: &'a Tasks,
    import: Import,
    own: Own,
    exports: Writer<Export>,
    seen: watch::Receiver<bool>,
}

// === impl Copies ===

impl Copies<'_> {
    /// Registers a resource as a source now, but reads it only once the configuration was seen.
    fn start<S: Shape>(&self, task: &'static str) {
        let announced: Initializer<Export> = self.exports.announce(S::RESOURCE);
        let copied = Copied::<S>::new(self.own.clone());
        let (import, exports, mut seen) = (self.import.clone(), self.exports.clone(), self.seen.clone());
        self.tasks.spawn(task, async move {
            // The sender lives as long as the task that follows the configuration, and that task never ends.
            if seen.wait_for(|seen| *seen).await.is_ok() {
                let prefix = copied.prefix();
                import.run_announced(announced, copied, prefix, exports).await;
            }
        });
    }
}

/// Exports the cluster's configuration and its changes. Runs until dropped. If the key is deleted, the exported one
/// stays: a lost key must not remove a cluster from its mesh.
async fn follow_config(inputs: Inputs, seen: watch::Sender<bool>) {
    let Inputs { store, cluster, own, exports, ready, .. } = inputs;
    let alarms = cluster.import.alarms;
    let key = cluster_config::key(&own.name);
    let alarm: Arc<str> = format!("source/{key}").into();
    let (mut ready, mut is_there) = (Some(ready), false);
    let mut following = Following::new(store, key.clone());
    loop {
        for event in following.next().await {
            let kv = match event {
                Event::Created(kv) | Event::Modified(kv) if kv.key == key.as_bytes() => kv,
                Event::ListDone if !is_there => {
                    let message = format!(
                        "the cluster's store has no {key}: nothing is exported until an operator with \
                         --cluster-name={} and --cluster-id={} writes it",
                        own.name, own.id
                    );
                    alarms.upsert(Alarm::new(Arc::clone(&alarm), message));
                    continue;
                }
                _ => continue,
            };
            is_there = true;
            let said = cluster_config::decode(&key, &kv.value).map_err(|error| error.to_string());
            match said.and_then(|said| exported(&own, &said)) {
                Ok(config) => {
                    let value = cluster_config::encode(&config).into();
                    exports.upsert(Export { key: key.as_str().into(), value, leased: true });
                    alarms.delete(&alarm);
                    seen.send_replace(true);
                    if let Some(ready) = ready.take() {
                        ready.ready();
                    }
                }
                Err(message) => {
                    tracing::warn!("{message}");
                    alarms.upsert(Alarm::new(Arc::clone(&alarm), message));
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use model::{ClusterId, ClusterIdLayout};
    use wire::cluster_config::SliceExport;

    use super::*;

    #[test]
    fn the_configuration_is_the_clusters_own_with_canaries() {
        let id = ClusterId::try_new(2).unwrap();
        let own = Own { name: "east".parse().unwrap(), id, layout: ClusterIdLayout::Max255 };
        let said = ClusterConfig {
            id,
            max_connected_clusters: 255,
            service_exports_enabled: Some(true),
            endpoint_slices: SliceExport::ServicesAndEndpointSlices,
            ..ClusterConfig::default()
        };
        let told = exported(&own, &said).unwrap();
        assert_eq!(told, ClusterConfig { synced_canaries: true, ..said.clone() });
        let other = ClusterConfig { id: ClusterId::try_new(3).unwrap(), ..said.clone() };
        assert!(exported(&own, &other).unwrap_err().ends_with("id is 3 in its store, but --cluster-id is 2"));
        let larger = ClusterConfig { max_connected_clusters: 511, ..said };
        assert!(exported(&own, &larger).unwrap_err().contains("up to 511 clusters"));
    }
}
