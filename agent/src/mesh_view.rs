//! Publishes how this node sees the remote clusters, and reads what all nodes have published when a person asks.
//!
//! A view is one leased key of limited size, written only when it changes. No agent follows the views of others.

mod core;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use api::{AgentState, MeshView, MeshViews, NodeView};
use model::{ClusterName, NodeName};
use reflector::Freshness;
use statedb::Writer;
use tables::{Answer, Export, NodeHealth, Reach};

use crate::database::Readers;

/// A view is compared once a second, or less often in a large cluster: all nodes together write at most 100 views per
/// second, even while a remote cluster flaps.
const PAUSE_PER_NODE: Duration = Duration::from_millis(10);
const MIN_PAUSE: Duration = Duration::from_secs(1);

/// Time limit for listing the views. `causeway clustermesh status` must also answer while the store does not.
const LIST: Duration = Duration::from_secs(3);

/// Keeps this node's view in the table of exports. Runs until the future is dropped.
pub(crate) async fn publish(
    cluster: ClusterName,
    node: NodeName,
    tables: Readers,
    exports: Writer<Export>,
    freshness: Freshness,
) {
    let key: Arc<str> = wire::own::mesh_view_key(&cluster, &node).into();
    let (mut core, mut published) = (core::Core::default(), None);
    loop {
        let ages = freshness.ages(runtime::now());
        let rows = tables.remote_clusters.snapshot();
        let remotes = rows.iter().map(|row| clustermesh::describe(row, &ages, &[]));
        let view =
            core.handle_remotes(runtime::wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(), remotes);
        drop(rows);
        if published.as_ref() != Some(&view) {
            let value = serde_json::to_vec(&view).expect("a view is always JSON").into();
            exports.upsert(Export { key: Arc::clone(&key), value, leased: true });
            published = Some(view);
        }
        let nodes = tables.nodes.snapshot().count("cluster", cluster.as_str());
        runtime::sleep(MIN_PAUSE.max(PAUSE_PER_NODE * nodes as u32)).await;
    }
}

/// Returns the view of each node of this cluster.
pub(crate) async fn read(
    store: &dyn kvstore::Backend,
    tables: &Readers,
    cluster: &ClusterName,
    own: &NodeName,
) -> MeshViews {
    let prefix = wire::own::mesh_views_prefix(cluster);
    let listed = match tokio::time::timeout(LIST, kvstore::list(store, prefix.clone(), 0)).await {
        Ok(listed) => listed.map(|listed| listed.kvs).map_err(|error| error.full()),
        Err(_) => Err(format!("the store does not answer within {LIST:?}")),
    };
    let values: BTreeMap<_, _> = listed.iter().flatten().map(|kv| (&kv.key[..], &kv.value[..])).collect();
    let (nodes, probes) = (tables.nodes.snapshot(), tables.node_health.snapshot());
    let exports = tables.exports.snapshot();
    let view_of = |name: &NodeName| {
        let key: Arc<str> = wire::own::mesh_view_key(cluster, name).into();
        let (agent, value) = match name == own {
            true => (AgentState::Running, exports.get(&key).map(|export| &export.value[..])),
            false => {
                let probe = probes.get(&(cluster.clone(), name.clone()));
                (probe.map_or(AgentState::Unknown, |probe| state(probe)), values.get(key.as_bytes()).copied())
            }
        };
        let value = value.filter(|value| value.len() <= core::MAX_BYTES);
        NodeView {
            name: name.to_string(),
            agent,
            view: value.and_then(|value| serde_json::from_slice::<MeshView>(value).ok()),
        }
    };
    let names = nodes.by("cluster", cluster.as_str()).map(|row| &row.node.name);
    let nodes = names.filter(|name| listed.is_ok() || *name == own).map(view_of).collect();
    MeshViews { nodes, nodes_error: listed.as_ref().err().cloned() }
}

fn state(probe: &NodeHealth) -> AgentState {
    match (probe.host.reach, &probe.host.http) {
        (_, Some(Answer::Refused)) => AgentState::Stopped,
        (Reach::Reachable, _) => AgentState::Running,
        (Reach::Unreachable, _) => AgentState::Unreachable,
        (Reach::Unknown, _) => AgentState::Unknown,
    }
}
