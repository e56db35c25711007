//! The state of nodes, clusters and stores, and the namespaces that can be chosen.

use std::collections::{BTreeMap, BTreeSet};

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use hubble_flows::pb::{self, NodeState};
use serde::Serialize;
use tonic::{Request, Status};

use crate::{Source, name};

#[derive(Default, Serialize)]
pub(crate) struct Cluster {
    name: String,
    /// Why its nodes are not known; empty if they are.
    problem: String,
    nodes: Vec<Node>,
    store: Store,
    /// Those that have had flows.
    namespaces: BTreeSet<String>,
}

#[derive(Serialize)]
struct Node {
    name: String,
    /// Empty if it answers.
    problem: String,
    version: String,
    uptime_secs: u64,
    seen_flows: u64,
}

/// A cluster's store, as the nodes of all clusters see it.
#[derive(Default, Serialize)]
struct Store {
    /// Nodes for which it works, and for which it does not.
    working: usize,
    failing: usize,
    /// The first of the latter, and what it says.
    example: Option<(String, String)>,
}

pub(crate) async fn serve(State(source): State<Source>) -> Result<Json<Vec<Cluster>>, (StatusCode, String)> {
    let ask = || Request::new(pb::Empty {});
    let failed = |status: Status| (StatusCode::SERVICE_UNAVAILABLE, runtime::printable(status.message()));
    let (nodes, namespaces) =
        tokio::try_join!(source.get_nodes(ask()), source.get_namespaces(ask())).map_err(failed)?;
    Ok(Json(clusters(&nodes.get_ref().nodes, &namespaces.get_ref().namespaces)))
}

fn clusters(nodes: &[pb::Node], namespaces: &[pb::Namespace]) -> Vec<Cluster> {
    let mut clusters = BTreeMap::<&str, Cluster>::new();
    for node in nodes {
        let (cluster, own) = node.name.split_once('/').unwrap_or(("default", &node.name));
        let cluster = clusters.entry(cluster).or_insert_with(|| Cluster { name: name(cluster), ..Cluster::default() });
        let problem = match node.state() {
            NodeState::NodeConnected => String::new(),
            _ if node.problem.is_empty() => "it does not answer".to_owned(),
            _ => runtime::printable(&node.problem),
        };
        if own == "*" {
            cluster.problem = problem;
        } else {
            let (version, uptime_secs) = (name(&node.version), node.uptime_ns / 1_000_000_000);
            cluster.nodes.push(Node { name: name(own), problem, version, uptime_secs, seen_flows: node.seen_flows });
        }
    }
    // Nodes of other clusters also name clusters that are not meshed with ours. Those are left out.
    for (node, seen) in nodes.iter().flat_map(|node| node.stores.iter().map(move |store| (node, store))) {
        let Some(Cluster { store, .. }) = clusters.get_mut(seen.cluster.as_str()) else { continue };
        if seen.problem.is_empty() {
            store.working += 1;
        } else {
            store.failing += 1;
            store.example.get_or_insert_with(|| (name(&node.name), runtime::printable(&seen.problem)));
        }
    }
    for pb::Namespace { cluster, namespace } in namespaces {
        if let Some(cluster) = clusters.get_mut(cluster.as_str()) {
            cluster.namespaces.insert(name(namespace));
        }
    }
    clusters.into_values().collect()
}
