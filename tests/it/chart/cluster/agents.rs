//! Agents that are started as the chart starts them: with its capabilities, and in a cluster that may have changed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Mesh, PodSpec, wait_until};

use crate::chart::Objects;

const WITHIN: Duration = Duration::from_secs(60);

/// `helm template` cannot see where Services are. This operator's pool is their range, and begins with the API server's.
pub(super) fn no_node_has_the_range_of_a_service(mesh: &Mesh) -> Result<()> {
    let ranges = mesh.stores["east"].etcdctl(&["get", "--prefix", "causeway/v1/east/ipam/nodes/"])?;
    ensure!(ranges.contains("10.96.1.0/24") && !ranges.contains("10.96.0.0/24"), "{ranges}");
    let operator = &mesh.cluster("east")?.nodes[0].netns;
    let alarms = testbed::http::get(operator, ([127, 0, 0, 1], 9234).into(), "/v1/statedb/alarms")?;
    ensure!(alarms.contains("ipam/services"), "{alarms}");
    Ok(())
}

/// Every cluster that began as `default` must do this to join a mesh. Its agents refused their directories.
pub(super) fn pods_outlive_a_new_name_and_id(mesh: &mut Mesh) -> Result<()> {
    let account = json!({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}});
    mesh.kubernetes["east"].apply("/api/v1/namespaces/default/serviceaccounts", &account)?;
    start_pod(mesh, 0, "client")?;
    start_pod(mesh, 1, "web")?;
    // With the same name, the labels stay the same. Pods kept the numbers of the former range for them.
    change(mesh, "east", 8)?;
    has_only(mesh, "east", 8)?;
    change(mesh, "renamed", 9)?;
    start_pod(mesh, 1, "later")?;
    is_reached(mesh, "later")?;
    has_only(mesh, "renamed", 9)
}

fn is_reached(mesh: &Mesh, name: &str) -> Result<()> {
    let target = (mesh.pod(name)?.ipv4, 8080).into();
    let connect = || std::net::TcpStream::connect_timeout(&target, Duration::from_secs(1));
    wait_until(&format!("{name} is reached"), WITHIN, || Ok(mesh.pod("client")?.enter(connect)??)).map(drop)
}

/// Restarts operator and agents as this cluster.
fn change(mesh: &mut Mesh, name: &str, id: u32) -> Result<()> {
    let flags = [format!("--cluster-name={name}"), format!("--cluster-id={id}")];
    let operator = mesh.operators.get_mut("east").context("no operator")?;
    let words = [operator.command_line(), &flags].concat();
    operator.stop()?;
    mesh.restart_as(|parts| parts.operators.get_mut("east"), words)?;
    let nodes = mesh.cluster("east")?.nodes.clone();
    for node in &nodes {
        let agent = mesh.agents.get_mut(&node.name).context("no agent")?;
        let words = [&in_container(agent.command_line())?[..], &flags].concat();
        agent.stop()?;
        testbed::run(&node.netns, &["sh", "-c", "echo 0 >/proc/sys/net/ipv4/ip_forward"])?;
        mesh.restart_agent_as(&node.name, words)?;
        mesh.wait_ready(node)?;
        ensure!(testbed::run(&node.netns, &["cat", "/proc/sys/net/ipv4/ip_forward"])?.trim() == "1");
    }
    is_reached(mesh, "web")?;
    for node in &nodes {
        wait_until("the pods have identities of the new cluster, and the agent is healthy", WITHIN, || {
            let numbers = mesh.causeway(node, &["endpoint", "list", "-o", "jsonpath={[*].status.identity.id}"])?;
            let clusters: Vec<_> = numbers.split_whitespace().flat_map(str::parse::<u32>).map(|id| id >> 16).collect();
            ensure!(!clusters.is_empty() && clusters.iter().all(|of| *of == id), "{numbers}");
            mesh.causeway(node, &["status"])
        })?;
    }
    Ok(())
}

/// Waits until the store has no configuration and no identity but those of this cluster.
fn has_only(mesh: &Mesh, name: &str, id: u32) -> Result<()> {
    wait_until("the store has nothing of the former cluster", WITHIN, || {
        let keys = mesh.stores["east"].etcdctl(&["get", "--prefix", "--keys-only", "cilium/"])?;
        let is_former = |key: &&str| {
            let number =
                key.strip_prefix("cilium/state/identities/v1/id/").and_then(|number| number.parse::<u32>().ok());
            let configured = key.strip_prefix("cilium/cluster-config/");
            number.is_some_and(|number| number >> 16 != id) || configured.is_some_and(|it| it != name)
        };
        let is_configured = keys.contains(&format!("cilium/cluster-config/{name}"));
        ensure!(is_configured && !keys.lines().any(|key| is_former(&key)), "{keys}");
        Ok(())
    })
}

/// The command line of an agent with what a container of the chart has: its capabilities, and a read-only /proc/sys.
fn in_container(words: &[String]) -> Result<Vec<String>> {
    if words.first().is_some_and(|program| program == "unshare") {
        return Ok(words.to_vec());
    }
    let objects = Objects::of("operator.replicas=1");
    let texts = |list: &Value| serde_json::from_value::<Vec<String>>(list.clone());
    let agent = objects.container("agent");
    let capabilities = texts(&agent["securityContext"]["capabilities"]["add"])?.join(",+").to_lowercase();
    let script = format!(
        "mount --bind -o ro /proc/sys /proc/sys && exec setpriv --inh-caps=-all --bounding-set=-all,+{capabilities} \"$@\""
    );
    let switches = texts(&agent["args"])?.into_iter().filter(|flag| !flag.contains('='));
    let prefix = ["unshare", "--mount", "sh", "-c", &script, "sh"].map(str::to_owned);
    Ok(prefix.into_iter().chain(words.iter().cloned()).chain(switches).collect())
}

fn start_pod(mesh: &mut Mesh, node: usize, name: &str) -> Result<()> {
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"nodeName": format!("east-{}", node + 1), "containers": [{"name": "main", "image": "none"}]},
    });
    let object = mesh.kubernetes["east"].apply("/api/v1/namespaces/default/pods", &pod)?;
    let uid = object["metadata"]["uid"].as_str().map(str::to_owned);
    mesh.add_pod("east", node, PodSpec { uid, ..PodSpec::new("default", name, name) })?;
    mesh.serve(name)
}
