//! Another version of the binary takes over the same pins, with one layout changed, and hands them back.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::run::Run;

/// Flows with so many seconds left are there after an upgrade; an agent collects what has expired soon after its start.
const OUTLIVE: i64 = 30;

/// Every agent becomes the next version, one after the other; then each goes back.
pub(crate) fn and_back(run: &mut Run) -> Result<()> {
    let current = run.demo.mesh.binaries.causeway.clone();
    let next = run.demo.mesh.binaries.next_version()?;
    for (name, binary, pin, other) in
        [("the next version", &next, "ct4_v3", "ct4_v2"), ("the previous version", &current, "ct4_v2", "ct4_v3")]
    {
        let nodes: Vec<String> = run.demo.mesh.agents.keys().cloned().collect();
        for node in nodes {
            let plan = run.node(&node)?;
            run.inject(format!("the agent of {node} is replaced by {name}"));
            let flows = flows(run, &node, OUTLIVE)?;
            become_binary(run, &node, binary)?;
            let maps = plan.bpf_root.join("maps");
            ensure!(maps.join(pin).exists(), "{pin} is not pinned in {}", maps.display());
            ensure!(!maps.join(other).exists(), "{other} is still pinned in {}", maps.display());
            let now = self::flows(run, &node, 0)?;
            let has_pods = run.demo.mesh.pods.values().any(|pod| pod.node == node);
            ensure!((now > 0 || !has_pods) && now + 5 >= flows / 2, "{flows} tracked flows before, {now} after");
            run.evidence(format!("{pin} is pinned; {flows} tracked flows before, {now} after"));
        }
    }
    run.repaired("every agent runs the previous version");
    Ok(())
}

fn become_binary(run: &mut Run, node: &str, binary: &Path) -> Result<()> {
    let agent = run.agent(node)?;
    let mut words = agent.command_line().to_vec();
    *words.first_mut().context("a command line has a program")? = binary.display().to_string();
    agent.stop()?;
    run.demo.mesh.restart_agent_as(node, words)?;
    let plan = run.node(node)?;
    run.demo.mesh.wait_ready(&plan)
}

/// How many flows of pods a node tracks that have more than so many seconds left. Those of probes between nodes end with the
/// agent's health endpoint: pings, and connections to its port.
fn flows(run: &Run, node: &str, seconds: i64) -> Result<usize> {
    let plan = run.node(node)?;
    // The binary that the agent runs knows the layout of its maps.
    let words = run.demo.mesh.agents[node].command_line();
    let binary = words.first().context("a command line has a program")?;
    let root = plan.bpf_root.display().to_string();
    let text = testbed::run(&plan.netns, &[binary, "bpf", "ct", "list", "-o", "json", "--bpf-root", &root])?;
    let rows: Vec<serde_json::Value> = serde_json::from_str(&text).context("understand the flows")?;
    let of_probes = |row: &serde_json::Value| {
        let at_port = |end: &str| row[end].as_str().is_some_and(|address| address.ends_with(":4240"));
        row["protocol"].as_str().is_some_and(|protocol| protocol.starts_with("ICMP"))
            || at_port("source")
            || at_port("destination")
    };
    let lives = |row: &serde_json::Value| row["expires_seconds"].as_i64().is_some_and(|left| left > seconds);
    Ok(rows.iter().filter(|row| lives(row) && !of_probes(row)).count())
}
