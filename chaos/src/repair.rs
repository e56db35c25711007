//! Repairs everything that scenarios break, so that one that was interrupted does not fail the next.

use std::collections::BTreeMap;

use anyhow::Result;
use testbed::demo::service::relabel;
use testbed::demo::{Demo, PODS};
use testbed::{Parts, PodSpec, Process};

use crate::clock;
use crate::scenarios::{COLD_POLICY, TAKER};

/// By cluster.
type Processes = BTreeMap<String, Process>;

/// Repairs what it finds broken.
pub(crate) fn repair(demo: &mut Demo) -> Result<()> {
    links(demo)?;
    stand_ins(demo)?;
    stores(demo)?;
    processes(demo)?;
    pods(demo)
}

fn links(demo: &mut Demo) -> Result<()> {
    let mesh = &mut demo.mesh;
    for cluster in mesh.plan.clusters.clone() {
        for port in [&cluster.mesh_out, &cluster.mesh_in] {
            if mesh.network.dropped(port)?.is_some() {
                mesh.network.set_blackhole(port, false)?;
            }
        }
        if mesh.network.dropped(&cluster.store_port())?.is_some() {
            mesh.network.set_blackhole(&cluster.store_port(), false)?;
        }
        if mesh.network.store_dropped(&cluster)?.is_some() {
            mesh.network.set_store_blackhole(&cluster, false)?;
        }
        for remote in mesh.plan.clusters.clone() {
            if remote.name != cluster.name {
                mesh.connect(&cluster.name, &remote.name)?;
            }
        }
    }
    Ok(())
}

/// Ends what took the place of API servers; `processes` starts those again.
fn stand_ins(demo: &mut Demo) -> Result<()> {
    for mut process in std::mem::take(&mut demo.mesh.stand_ins).into_values() {
        process.kill()?;
    }
    demo.mesh.save()
}

/// Stores start before everything else: an agent without its own store, or another cluster's, is never ready.
fn stores(demo: &mut Demo) -> Result<()> {
    for cluster in demo.mesh.plan.clusters.clone() {
        let (store, ledger) = demo.mesh.store(&cluster.name)?;
        if !store.process.is_alive() {
            store.restart(ledger)?;
        }
        store.resume()?;
    }
    Ok(())
}

fn processes(demo: &mut Demo) -> Result<()> {
    clock::reset(&mut demo.mesh)?;
    let mesh = &mut demo.mesh;
    for cluster in mesh.plan.clusters.clone() {
        for which in [api_servers as fn(&mut Parts) -> &mut Processes, mirrors] {
            if which(mesh).get_mut(&cluster.name).is_some_and(|process| !process.is_alive()) {
                mesh.restart(|parts| which(parts).get_mut(&cluster.name))?;
            }
        }
        if !mesh.operators.get_mut(&cluster.name).is_some_and(Process::is_alive) {
            mesh.restart(|parts| parts.operators.get_mut(&cluster.name))?;
        }
        if let Some(operator) = mesh.operators.get_mut(&cluster.name) {
            operator.resume()?;
        }
        for node in &cluster.nodes {
            if !mesh.agents.get_mut(&node.name).is_some_and(Process::is_alive) {
                mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
            }
            if let Some(agent) = mesh.agents.get_mut(&node.name) {
                agent.resume()?;
            }
        }
    }
    let nodes: Vec<_> = mesh.plan.clusters.iter().flat_map(|cluster| cluster.nodes.clone()).collect();
    nodes.iter().try_for_each(|node| mesh.wait_ready(node))
}

fn api_servers(parts: &mut Parts) -> &mut Processes {
    &mut parts.api_servers
}

fn mirrors(parts: &mut Parts) -> &mut Processes {
    &mut parts.mirrors
}

/// Removes pods that were added to take an address, and gives each pod of the demo its label and its server.
fn pods(demo: &mut Demo) -> Result<()> {
    let mesh = &mut demo.mesh;
    for cluster in ["east", "west"] {
        mesh.manifests(cluster)?.remove_policy("demo", COLD_POLICY)?;
    }
    let takers: Vec<_> = mesh.pods.keys().filter(|name| name.ends_with(TAKER)).cloned().collect();
    for pod in takers {
        mesh.remove_pod(&pod)?;
    }
    for (cluster, node, name, app) in PODS {
        if demo.mesh.pods.contains_key(name) {
            relabel(demo, name, app)?;
            continue;
        }
        demo.mesh.add_pod(cluster, node, PodSpec::new("demo", name, app))?;
        demo.mesh.serve(name)?;
    }
    Ok(())
}
