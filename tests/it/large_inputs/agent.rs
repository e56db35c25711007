//! An agent gets the objects of one namespace, case by case. Meanwhile a pod of another namespace must start and answer.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::SETTLE;
use testbed::server::{PORT, Server, ask};
use testbed::{Mesh, NodePlan, PodSpec, wait_until};

use super::objects::{Case, cases};

/// The most memory that the agent may ever have had, and its CPU time for one case, at a size of 1,000 and of 10,000. Both
/// are of a debug build.
const CAPS: [(usize, u64, u64); 2] = [(1_000, 500, 15), (10_000, 1_500, 90)];

#[test]
fn a_policy_that_does_not_fit_closes_its_pods_and_others_start() {
    run("large policy", CAPS[0], 1);
}

#[test]
#[ignore = "needs --long: a debug build reads these objects for a minute"]
fn large_objects_of_one_namespace_leave_the_others_alone() {
    run("large objects", CAPS[0], usize::MAX);
}

#[test]
#[ignore = "needs --long: a debug build reads these objects for minutes"]
fn objects_of_ten_times_the_size_leave_the_others_alone() {
    run("huge objects", CAPS[1], usize::MAX);
}

fn run(name: &str, (size, megabytes, seconds): (usize, u64, u64), count: usize) {
    let Some(_machine) = crate::lock_machine(name) else { return };
    let folder = tempfile::tempdir().expect("there is a temporary folder");
    let mut plan = crate::plan(folder.path(), 1);
    plan.clusters[0].nodes.truncate(1);
    let mut mesh = crate::mesh(plan).expect("the mesh comes up");
    let node = mesh.cluster("east").expect("it is planned").nodes[0].clone();
    let mut servers = Vec::new();
    for (namespace, pod) in [("big", "victim"), ("other", "web")] {
        let pod = mesh.add_pod("east", 0, PodSpec::new(namespace, pod, pod)).expect("a pod starts");
        servers.push(Server::start(pod).expect("it serves"));
    }
    for (number, case) in cases(size).into_iter().take(count).enumerate() {
        let (name, before) = (case.0, usage(&mesh, &node).expect("the agent runs").1);
        check(&mut mesh, &node, number, case, Duration::from_secs(4 * seconds)).expect(name);
        let (peak, after) = usage(&mesh, &node).expect("the agent runs");
        let took = (after - before) as f64 / 100.0;
        println!("{name}, size {size}: {took} s of CPU; peak so far {peak} MB");
        assert!(peak <= megabytes && took <= seconds as f64, "{name}");
    }
}

fn check(mesh: &mut Mesh, node: &NodePlan, number: usize, (_, objects, alarm): Case, within: Duration) -> Result<()> {
    let manifests = mesh.manifests("east")?;
    // The last object of the file shows that the agent has read it.
    let marker = r#"{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "marker"}}"#;
    manifests.write("big.json", &(objects.iter().map(Value::to_string).collect::<String>() + marker))?;
    shows(mesh, node, "namespaces", "marker", true, within)?;
    let pod = format!("new-{number}");
    mesh.add_pod("east", 0, PodSpec::new("other", &pod, &pod))?;
    reaches(mesh, &pod, true)?;
    if let Some(alarm) = alarm {
        shows(mesh, node, "alarms", alarm, true, within)?;
    }
    if alarm.is_some_and(|alarm| alarm.contains("denied")) {
        let locked = mesh.causeway(node, &["bpf", "endpoint", "list"])?;
        ensure!(locked.contains("true"), "no endpoint is locked down: {locked}");
        reaches(mesh, "victim", false)?;
    }
    manifests.remove("big.json")?;
    shows(mesh, node, "namespaces", "marker", false, within)?;
    shows(mesh, node, "alarms", alarm.unwrap_or("big"), false, within)?;
    shows(mesh, node, "cidr-identities", "198.", false, within)?;
    reaches(mesh, "victim", true)
}

fn shows(mesh: &Mesh, node: &NodePlan, table: &str, part: &str, is_there: bool, within: Duration) -> Result<()> {
    wait_until(&format!("{table} has {part:?}: {is_there}"), within, || {
        let text = mesh.causeway(node, &["statedb", "show", table])?;
        ensure!(text.contains(part) == is_there, "{text:.2000}");
        Ok(())
    })
}

/// Waits until a pod can reach `web`, or cannot.
fn reaches(mesh: &Mesh, pod: &str, can: bool) -> Result<()> {
    let (client, server) = (mesh.pod(pod)?, SocketAddr::new(mesh.pod("web")?.ipv4.into(), PORT));
    wait_until(&format!("{pod} reaches web: {can}"), SETTLE, || {
        ensure!(ask(client, server, Duration::from_millis(500)).is_ok() == can, "not yet");
        Ok(())
    })
}

/// The agent's peak of memory in megabytes, and its CPU time in hundredths of a second.
fn usage(mesh: &Mesh, node: &NodePlan) -> Result<(u64, u64)> {
    let agent = mesh.agents.get(&node.name).context("the node has an agent")?;
    let status = std::fs::read_to_string(format!("/proc/{}/status", agent.pid()))?;
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).context("the status has a peak")?;
    Ok((peak.trim_end_matches("kB").trim().parse::<u64>()? / 1024, agent.cpu_ticks()?))
}
