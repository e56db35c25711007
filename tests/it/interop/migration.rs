//! The steps of docs/migration.md: one cluster goes from Cilium to Causeway and back, while another one runs Cilium.

mod crd_mode;
mod kvstore_mode;

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde_json::Value;
use testbed::Mesh;

use super::peer::Peer;

/// Stops Causeway in east. What it has loaded into the kernel stays.
fn stop_causeway(mesh: &mut Mesh) -> Result<()> {
    mesh.agents.values_mut().try_for_each(testbed::Process::stop)?;
    mesh.operators.values_mut().try_for_each(testbed::Process::stop)
}

/// Makes east a cluster in which Causeway has never run. It has no pod yet.
fn remove_causeway(mesh: &mut Mesh) -> Result<()> {
    stop_causeway(mesh)?;
    ["cilium/", "causeway/"]
        .iter()
        .try_for_each(|prefix| mesh.stores["east"].etcdctl(&["del", "--prefix", prefix]).map(drop))
}

/// Starts its operator and its agent, with more options.
fn start_causeway(mesh: &mut Mesh, flags: &[String]) -> Result<()> {
    let words = [mesh.operators["east"].command_line(), flags].concat();
    mesh.restart_as(|parts| parts.operators.get_mut("east"), words)?;
    let (node, words) = (mesh.node("east-1")?.clone(), [mesh.agents["east-1"].command_line(), flags].concat());
    mesh.restart_agent_as("east-1", words)?;
    mesh.wait_ready(&node)
}

/// The number that Causeway has given the pods of an application.
fn number_of(mesh: &Mesh, app: &str) -> Result<String> {
    let words = ["identity", "list", "--endpoints", &format!("k8s:app={app}"), "-o", "json"];
    let identities: Vec<Value> = serde_json::from_str(&mesh.causeway(mesh.node("east-1")?, &words)?)?;
    Ok(identities.first().with_context(|| format!("no pod of {app} has an identity"))?["id"].to_string())
}

/// The labels of each identity that Cilium's agent code knows, by number.
fn identities(agent: &mut Peer) -> Result<BTreeMap<String, String>> {
    let lines = agent.ask("show")?;
    let found = lines.iter().filter_map(|line| line.strip_prefix("identity ")?.split_once(' '));
    Ok(found.map(|(number, labels)| (number.to_owned(), labels.to_owned())).collect())
}
