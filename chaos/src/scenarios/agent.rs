//! Agents that die, stop, stand still, or start without their store.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::{PodSpec, TimeLimit};

use crate::churn::Churn;
use crate::run::Run;

/// How the names of pods end that take another's address.
pub(crate) const TAKER: &str = "-taker";
/// The rule that is made while there is no store.
pub(crate) const COLD_POLICY: &str = "cold";
/// How often agents are killed, shortened and in full. Eight is twice for each agent: a start of a debug build
/// takes several seconds of CPU.
const KILLS: (u64, u64) = (8, 100);
/// How long an agent is away, likewise.
const AWAY: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(60));
/// The time within which a restarted agent forwards and enforces.
const COLD: Duration = Duration::from_secs(10);

/// Kill -9 and start again, agents in turn, while labels and rules change.
pub(crate) fn killed(run: &mut Run) -> Result<()> {
    let churn = Churn::start(&run.demo)?;
    let nodes: Vec<String> = run.demo.mesh.agents.keys().cloned().collect();
    let kills = run.count(KILLS.0, KILLS.1, "kills");
    for (round, node) in (0..kills).zip(nodes.iter().cycle()) {
        let pid = run.agent(node)?.pid();
        run.inject(format!("kill -9 agent of {node} ({})", round + 1));
        run.agent(node)?.kill()?;
        run.start_agent(node)?;
        let now = run.agent(node)?.pid();
        ensure!(now != pid, "the agent of {node} still has pid {pid}");
        run.evidence(format!("pid {pid} is gone, {now} is ready"));
    }
    let changes = churn.stop()?;
    ensure!(changes > 100, "only {changes} changes were made during the kills");
    run.evidence(format!("{changes} changes of labels and rules were made meanwhile"));
    run.repaired("changes end");
    Ok(())
}

/// One agent is ended for a minute and one stands still, while pods come and go in the other cluster and their own.
pub(crate) fn stopped(run: &mut Run) -> Result<()> {
    run.inject("the agent of east-2 is stopped, that of west-1 is paused");
    run.agent("east-2")?.stop()?;
    run.agent("west-1")?.pause()?;
    let away = Instant::now();
    ensure!(!run.agent("east-2")?.is_alive(), "the agent of east-2 still runs");
    run.evidence("one process has exited, and the other is in state T");
    // A pod of each other node gets another label, then another address.
    for (cluster, node, pod) in [("west", 1, "web-x"), ("east", 0, "client-late")] {
        if run.demo.mesh.pods.contains_key(pod) {
            run.demo.mesh.remove_pod(pod)?;
        }
        let before = run.demo.mesh.pods.len();
        // Another pod takes the address first, so that the old one means somebody else.
        let taker = format!("{pod}{TAKER}");
        run.demo.mesh.add_pod(cluster, node, PodSpec::new("demo", &taker, "intruder"))?;
        let app = if pod == "web-x" { "web" } else { "client" };
        run.demo.mesh.add_pod(cluster, node, PodSpec::new("demo", pod, app))?;
        ensure!(run.demo.mesh.pods.len() == before + 2, "two pods joined");
    }
    run.evidence("in both clusters pods left, and their addresses went to others");
    let full = run.time(AWAY.0, AWAY.1);
    run.let_pass(full.saturating_sub(away.elapsed()))?;
    run.agent("west-1")?.resume()?;
    run.start_agent("east-2")?;
    run.repaired(format!("both are back after {:.0} s", away.elapsed().as_secs_f64()));
    for pod in ["web-x", "client-late"] {
        run.demo.mesh.remove_pod(&format!("{pod}{TAKER}"))?;
    }
    run.demo.mesh.remove_pod("client-late")?;
    run.demo.mesh.serve("web-x")?;
    run.repaired("the additional pods are deleted");
    Ok(())
}

/// Etcd is down; an agent is killed and starts from disk. It forwards, enforces, and follows a rule.
pub(crate) fn without_store(run: &mut Run) -> Result<()> {
    let store = run.demo.mesh.cluster("east")?.store_ip;
    run.inject("etcd of east is killed, then the agent of east-1");
    run.demo.mesh.store("east")?.0.kill()?;
    run.evidence(run.wait_until_refused("east-1", store)?);
    run.agent("east-1")?.kill()?;
    let started = TimeLimit::new(COLD);
    run.demo.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    let node = run.node("east-1")?;
    started.wait("the agent answers without etcd", || {
        let complaint = run.failing_status("east-1")?;
        ensure!(complaint.contains("KVStore") && complaint.contains("Failure"), "{complaint}");
        Ok(())
    })?;
    let endpoints = run.demo.mesh.causeway(&node, &["endpoint", "list"])?;
    ensure!(endpoints.contains("app=client") || endpoints.contains("client"), "no endpoint is restored: {endpoints}");
    for (from, to, ipv6) in [("client-a", "echo-b", false), ("client-a", "echo-b", true), ("client-a", "echo-w", false)]
    {
        run.demo.expect(from, to, ipv6, true).context("new connections, with the saved state")?;
    }
    run.demo.expect("intruder-a", "web-a", false, false).context("the saved rule is enforced")?;
    // Not only what the kernel still had: a rule made now must reach it.
    run.demo.expect("client-a", "web-b", false, true)?;
    let manifests = run.demo.mesh.manifests("east")?;
    manifests.policy(
        "demo",
        COLD_POLICY,
        &json!({
            "endpointSelector": {"matchLabels": {"app": "client"}},
            "egress": [{"toEndpoints": [{"matchExpressions": [
                {"key": "app", "operator": "In", "values": ["web", "echo", "client"]},
                {"key": "io.cilium.k8s.policy.cluster", "operator": "Exists"},
            ]}]}],
        }),
    )?;
    run.demo.expect("client-a", "intruder-a", false, false).context("a rule made without etcd is enforced")?;
    ensure!(!started.is_over(), "that took {:.1} s", started.elapsed().as_secs_f64());
    run.passed(
        "a restarted agent forwards and enforces without etcd",
        format!("{:.1} s after its start, a new rule included", started.elapsed().as_secs_f64()),
    );
    manifests.remove_policy("demo", COLD_POLICY)?;
    run.demo.expect("client-a", "intruder-a", false, true).context("control, after the rule")?;
    let (store, ledger) = run.demo.mesh.store("east")?;
    store.restart(ledger)?;
    run.repaired("etcd is back");
    run.demo.mesh.wait_ready(&node)
}
