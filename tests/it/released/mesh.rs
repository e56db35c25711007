//! Saves the data of a mesh that ran an earlier release, and tests that today's build continues with it.
//!
//! ```text
//!   write:  a mesh with the release's binaries ──> stores, --state-dir, --lib-dir, sandboxes, pinned maps, answers
//!   reopen: the same namespaces, links and files ──> a mesh with today's binaries: the same answers
//!           stop agents, replace today's programs and maps by the release's, start agents: connections continue
//! ```

mod reopen;
mod write;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::json;
use testbed::demo::dump;
use testbed::{Manifests, Mesh, NodePlan, Plan, PodSpec};

pub(super) use write::write;

/// The run ID. It is part of the namespaces' names, and thus of the agents' data.
const RUN: &str = "0e1d";
/// Prefix lengths of the CIDRs that nodes get.
pub(super) const RANGE4_BITS: usize = 24;
pub(super) const RANGE6_BITS: usize = 112;
/// The port on which the API server of east serves its metrics.
pub(super) const API_SERVER_METRICS: u16 = 9963;

/// Pods with cluster, node, name and label `app`.
const PODS: [(&str, usize, &str, &str); 6] = [
    ("east", 0, "client", "client"),
    // Deleted while its agent runs, so its identity is released.
    ("east", 0, "gone", "gone"),
    // Deleted while no agent runs, so CNI queues the deletion.
    ("east", 0, "queued", "client"),
    ("east", 1, "echo", "echo"),
    ("west", 0, "far", "echo"),
    ("west", 1, "stranger", "stranger"),
];
const QUEUED: &str = "queued";
const GONE: &str = "gone";
const SERVICE: &str = "10.96.0.10";

fn pod(name: &str, app: &str) -> PodSpec {
    PodSpec::new("demo", name, app)
}

/// Returns a plan for two clusters, whose operators assign the pod CIDRs.
fn plan(folder: &Path) -> Result<Plan> {
    let mut plan = Plan { api_servers: true, ..Plan::new(RUN, folder, 2) };
    plan.agent_flags = vec!["--ipam=multi-pool".to_owned()];
    plan.operator_flags = vec!["--ipam=multi-pool".to_owned()];
    for cluster in &plan.clusters {
        let id = cluster.id;
        let pool = json!({
            "apiVersion": "cilium.io/v2alpha1", "kind": "CiliumPodIPPool", "metadata": {"name": "default"},
            "spec": {
                "ipv4": {"cidrs": [format!("10.{id}.0.0/16")], "maskSize": RANGE4_BITS},
                "ipv6": {"cidrs": [format!("fd10:{id}::/96")], "maskSize": RANGE6_BITS},
            },
        });
        Manifests::open(&cluster.manifests)?.write("pool.yaml", &pool.to_string())?;
    }
    Ok(plan)
}

/// Restarts the API server of east with metrics enabled.
fn show_api_server(mesh: &mut Mesh) -> Result<()> {
    let cluster = mesh.cluster("east")?.clone();
    let server = mesh.api_servers.get_mut("east").context("east has an API server")?;
    let mut words = server.command_line().to_vec();
    words.push(format!("--prometheus-serve-addr=127.0.0.1:{API_SERVER_METRICS}"));
    server.kill()?;
    mesh.restart_as(|parts| parts.api_servers.get_mut("east"), words)?;
    testbed::wait_until("the API server shows its metrics", testbed::demo::SETTLE, || {
        let port = format!("exec 3<>/dev/tcp/127.0.0.1/{API_SERVER_METRICS}");
        testbed::run(&cluster.store_netns, &["bash", "-c", &port])
    })?;
    Ok(())
}

/// Returns what an agent and its kernel know, one line per item: rows of maps, and the identities of CIDRs.
fn answers(mesh: &Mesh, node: &NodePlan) -> Result<BTreeSet<String>> {
    let mut found = dump::all(mesh, node)?;
    let rows = mesh.causeway(node, &["statedb", "show", "cidr-identities", "-o", "json"])?;
    let rows: serde_json::Value = serde_json::from_str(&rows)?;
    found.extend(rows.as_array().into_iter().flatten().map(|row| format!("cidr-identity {row}")));
    Ok(found)
}

/// Returns the keys below `causeway/v1/` of a cluster, with their values.
fn own_keys(mesh: &Mesh, cluster: &str) -> Result<Vec<(String, String)>> {
    let store = mesh.stores.get(cluster).with_context(|| format!("{cluster} has a store"))?;
    let text = store.etcdctl(&["get", "--prefix", &format!("causeway/v1/{cluster}/")])?;
    let lines: Vec<&str> = text.lines().collect();
    Ok(lines.chunks(2).map(|pair| (pair[0].to_owned(), pair.get(1).copied().unwrap_or_default().to_owned())).collect())
}
