//! Breaks a mesh in one way after the other. Each time a connectivity test must fail, and pass again after the repair.

use anyhow::{Context, Result};
use serde_json::{Value, json};
use testbed::Mesh;

use super::connectivity::{TEST, serve};
use super::{block, expect, set_port_mtu, shell, unblock};

/// Plants a fault with `true`, and repairs it with `false`.
type Plant = fn(&mut Mesh, bool) -> Result<()>;

/// What is broken, the test that must notice it, and a part of what that says.
type Fault = (&'static str, Plant, &'static str, &'static str);

pub(super) const FEW: &[Fault] = &[
    (
        "the DNS proxy gets no query",
        |mesh, is| firewall(mesh, is, "east-1", "prerouting", "udp dport 53"),
        "dns-only",
        "pod-to-dns",
    ),
    (
        "the network's MTU is too small",
        |mesh, is| set_port_mtu(mesh, if is { 1400 } else { 1500 }),
        "health",
        "bytes are lost",
    ),
    (
        "a stray policy allows",
        |mesh, is| policy(mesh, is, json!({"egress": [{"toEntities": ["all"]}]})),
        "client-egress",
        "the policy forbids it",
    ),
];

pub(super) const MORE: &[Fault] = &[
    (
        "the tunnel is blocked",
        |mesh, is| firewall(mesh, is, "west-1", "input", "udp dport 8472"),
        "no-policies",
        "client -> echo-other-node",
    ),
    (
        "the host drops pings",
        |mesh, is| firewall(mesh, is, "east-1", "input", "icmp type echo-request"),
        "no-policies",
        "pod-to-host",
    ),
    (
        "forwarding is off",
        |mesh, is| shell(mesh, "east-1", &format!("sysctl -w net.ipv4.ip_forward={}", u8::from(!is))).map(drop),
        "no-policies",
        "pod-to-cidr",
    ),
    (
        "a node is cut off",
        |mesh, is| mesh.network.set_port(&mesh.node("east-2")?.uplink, !is),
        "health",
        "the node does not answer",
    ),
    (
        "a stray policy denies",
        |mesh, is| policy(mesh, is, json!({"ingress": [{}]})),
        "no-policies",
        "client -> echo-same-node",
    ),
    (
        "policies are only audited",
        |mesh, is| agent(mesh, is, "--policy-audit-mode"),
        "all-ingress-deny-knp",
        "the policy forbids it",
    ),
    ("identities lack a label", |mesh, is| agent(mesh, is, "--labels=!kind"), "echo-ingress", "the policy forbids it"),
    ("global Services are not exported", operator, "no-policies", "pod-to-service: client -> echo-other-node"),
    ("the other cluster is not connected", disconnect, "no-policies", "knows no echo pod of cluster west"),
];

pub(super) fn find(mesh: &mut Mesh, faults: &[Fault]) -> Result<()> {
    let mut served = serve(mesh, "west-1")?;
    for &(fault, plant, test, said) in faults {
        let command = format!("{TEST} --multi-cluster=west --verbose --test=^{test}$");
        let passes =
            |mesh: &Mesh| testbed::wait_until(test, super::WITHIN, || expect(mesh, &command, true, &["All 1 tests"]));
        plant(mesh, true).context(fault)?;
        let text = expect(mesh, &format!("{command} --ready-timeout=3s --retry=1"), false, &[]).context(fault)?;
        let failure = text.lines().find(|line| line.contains(said) && !line.ends_with("as expected"));
        println!("{fault}: {test}: {}", failure.with_context(|| format!("{fault}: no {said:?} in:\n{text}"))?.trim());
        plant(mesh, false).context(fault)?;
        passes(mesh).with_context(|| format!("after the repair of: {fault}"))?;
    }
    served.stop()
}

fn firewall(mesh: &Mesh, is_broken: bool, node: &str, hook: &str, packets: &str) -> Result<()> {
    if is_broken { block(mesh, node, hook, packets) } else { unblock(mesh, node) }
}

fn policy(mesh: &Mesh, is_broken: bool, mut spec: Value) -> Result<()> {
    spec["endpointSelector"] = json!({});
    let manifests = mesh.manifests("east")?;
    if is_broken {
        manifests.policy("causeway-test", "stray", &spec)
    } else {
        manifests.remove_policy("causeway-test", "stray")
    }
}

/// Restarts the agent of east-1 with one more flag, or without it.
fn agent(mesh: &mut Mesh, is_broken: bool, flag: &str) -> Result<()> {
    let agent = mesh.agents.get_mut("east-1").context("no agent")?;
    let words = agent.command_line().iter().map(String::as_str).filter(|word| *word != flag);
    let words = words.chain(is_broken.then_some(flag)).map(str::to_owned).collect();
    agent.stop()?;
    mesh.restart_agent_as("east-1", words)?;
    mesh.wait_ready(&mesh.node("east-1")?.clone())
}

/// Stops the operator of west, and removes what it has exported.
fn operator(mesh: &mut Mesh, is_broken: bool) -> Result<()> {
    if !is_broken {
        return mesh.restart(|parts| parts.operators.get_mut("west"));
    }
    mesh.operators.get_mut("west").context("no operator")?.stop()?;
    mesh.stores["west"].etcdctl(&["del", "cilium/state/services/v1/west/causeway-test/echo-global"]).map(drop)
}

fn disconnect(mesh: &mut Mesh, is_broken: bool) -> Result<()> {
    if !is_broken {
        return mesh.connect("east", "west");
    }
    mesh.disconnect("east", "west")?;
    testbed::wait_until("west is gone", super::WITHIN, || {
        expect(mesh, "clustermesh status", true, &["0/0 remote"]).map(drop)
    })
}
