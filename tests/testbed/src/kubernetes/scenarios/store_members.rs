//! East gets three nodes with the label of the control plane, and loses each of them.

use std::collections::VecDeque;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;

use crate::kubernetes::cluster::{Cluster, SETTLE};
use crate::kubernetes::node::Node;
use crate::kubernetes::stage::Stage;
use crate::kubernetes::{traffic, workload};
use crate::{Network, NodePlan, wait_until};

pub(super) const CONTROL_PLANE: &str = "node-role.kubernetes.io/control-plane";
/// The label of `store.nodeSelector`.
pub(super) const CHOSEN: &str = "may-have-store";
/// From the loss of a machine until a pod with new labels runs.
const NEW_POD: Duration = Duration::from_secs(10);

pub(super) fn each_is_lost(stage: &mut Stage) -> Result<String> {
    let mut times = Vec::new();
    let counts = traffic::during(stage, None, |stage| {
        kvstore(&stage.east, None, "set --key before --value kept")?;
        let mut machines = (4..7).map(|number| add_machine(stage, number)).collect::<Result<VecDeque<_>>>()?;
        stage.east.install(&json!({"store": {"nodeSelector": {CHOSEN: ""}}}))?;
        has_voters(&stage.east, &machines)?;
        stage.east.kubectl("-n kube-system rollout restart deployment/causeway-store")?;
        stage.east.wait_for_rollout("kube-system")?;
        one_drain_at_a_time(&stage.east, &machines)?;
        for number in 7..10 {
            let (mut victim, east) = (machines.pop_front().context("there are three")?, &stage.east);
            kvstore(east, Some(&victim), &format!("member move-leader {}", victim.plan.name))?;
            lose(stage, &mut victim)?;
            times.push(start_pod(east, &format!("after-{}", victim.plan.name))?);
            east.kubectl(&format!("delete node {}", victim.plan.name))?;
            machines.push_back(add_machine(stage, number)?);
            has_voters(&stage.east, &machines)?;
        }
        // Without any member left, a worker gets an empty store, which agents fill.
        stage.east.kubectl(&format!("label nodes east-1 east-2 {CHOSEN}="))?;
        for machine in &mut machines {
            lose(stage, machine)?;
            stage.east.kubectl(&format!("delete node {}", machine.plan.name))?;
        }
        stage.east.wait_for_rollout("kube-system")?;
        workload::try_new_pod(&stage.east, "refilled")?;
        workload::remove(&stage.east, "refilled")
    })?;
    ensure!(times.iter().all(|time| *time < NEW_POD), "pods with new labels took {times:.1?}");
    Ok(format!("three leaders lost and replaced, and pods with new labels ran after {times:.1?}; {counts}"))
}

pub(super) fn add_machine(stage: &mut Stage, number: u8) -> Result<Node> {
    let name = format!("east-{number}");
    let labels = json!({CONTROL_PLANE: "", CHOSEN: ""});
    stage.east.apply(json!({"apiVersion": "v1", "kind": "Node", "metadata": {"name": name, "labels": labels}}))?;
    start_machine(stage, name, number)
}

/// Starts a machine for a Node that exists.
pub(super) fn start_machine(stage: &mut Stage, name: String, number: u8) -> Result<Node> {
    let first = &stage.east.nodes[0].plan;
    let plan = NodePlan {
        name,
        netns: format!("{}{number}", first.netns),
        uplink: format!("{}{number}", first.uplink),
        ipv4: Ipv4Addr::from_bits(stage.east.plan.store_ip.to_bits() + u32::from(number)),
        ipv6: Ipv6Addr::from_bits(first.ipv6.to_bits() + u128::from(number)),
        ..first.clone()
    };
    Network::attach(&stage.plan)?.add_node(&mut stage.ledger, &stage.east.plan, &plan)?;
    Node::start(plan, &stage.plan.dir, &stage.east.api, &mut stage.ledger)
}

pub(super) fn lose(stage: &Stage, machine: &mut Node) -> Result<()> {
    Network::attach(&stage.plan)?.set_port(&machine.plan.uplink, false)?;
    machine.process.kill()
}

/// Returns how long it takes until the pod runs and its node's agent has an identity for it.
fn start_pod(east: &Cluster, name: &str) -> Result<Duration> {
    let began = Instant::now();
    east.apply(workload::pod_on(east, 1, name))?;
    workload::reaches(&east.pods("client", 2)?[0], &east.pods(name, 1)?[0])?;
    let took = began.elapsed();
    workload::remove(east, name).map(|()| took)
}

fn one_drain_at_a_time(east: &Cluster, machines: &VecDeque<Node>) -> Result<()> {
    let [first, second] = [0, 1].map(|at| &machines[at].plan.name);
    let drain = |name, seconds| {
        east.kubectl(&format!("drain {name} --ignore-daemonsets --delete-emptydir-data --timeout={seconds}s"))
    };
    drain(first, 60)?;
    let refused = format!("{:?}", drain(second, 15));
    ensure!(refused.contains("disruption budget"), "two members are drained: {refused}");
    east.kubectl(&format!("uncordon {first} {second}"))?;
    east.wait_for_rollout("kube-system")?;
    has_voters(east, machines)
}

/// Waits until these machines have the only pods and members of the store, with the data that it had at the beginning.
pub(super) fn has_voters(east: &Cluster, machines: &VecDeque<Node>) -> Result<()> {
    wait_until("each machine has a voter", 2 * SETTLE, || check_voters(east, machines))
}

pub(super) fn check_voters(east: &Cluster, machines: &VecDeque<Node>) -> Result<()> {
    let count = machines.len();
    let pods = east.kubectl("-n kube-system get pods -l k8s-app=causeway-store --no-headers")?;
    ensure!(pods.lines().count() == count && pods.matches("2/2").count() == count, "{pods}");
    for machine in machines {
        let list = kvstore(east, Some(machine), "member list")?;
        let votes = |it: &Node| list.lines().any(|line| line.contains(&it.plan.name) && line.ends_with("false"));
        ensure!(list.lines().count() == count && machines.iter().all(votes), "{list}");
        ensure!(kvstore(east, Some(machine), "get before")?.contains("kept"), "the data is lost");
    }
    Ok(())
}

pub(super) fn kvstore(east: &Cluster, machine: Option<&Node>, command: &str) -> Result<String> {
    let on = machine.map(|it| format!("--field-selector=spec.nodeName={}", it.plan.name)).unwrap_or_default();
    let pod = east.kubectl(&format!("-n kube-system get pods -l k8s-app=causeway-store -o name {on}"))?;
    east.kubectl(&format!("-n kube-system exec {pod} -c users -- causeway kvstore {command}"))
}
