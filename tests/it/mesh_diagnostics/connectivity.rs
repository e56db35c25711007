//! `causeway connectivity test` on a whole mesh: it passes, reports, and leaves nothing behind.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use testbed::{Mesh, PodSpec, Process, run, wait_until};

use super::{WITHIN, block, causeway, expect, has, shell, unblock};

/// With shorter waits than a user has.
pub(super) const TEST: &str = "connectivity test --connect-timeout=500ms --retry-delay=300ms";

/// Starts a command on a node, and waits until it prints a text.
fn start(mesh: &mut Mesh, node: &str, command: &str, text: &str) -> Result<Process> {
    let node = mesh.node(node)?.clone();
    let mut words = vec![mesh.binaries.causeway.display().to_string()];
    words.extend(command.split(' ').map(str::to_owned).chain([format!("--socket-path={}", node.socket.display())]));
    let log = node.log.with_file_name("connectivity.log");
    fs::remove_file(&log).ok();
    let process = mesh.spawn(command, &node.netns, &log, &words)?;
    wait_until(command, WITHIN, || has(&fs::read_to_string(&log)?, &[text]))?;
    Ok(process)
}

/// Starts the echo pod on a node, and waits until east-1 knows its addresses.
pub(super) fn serve(mesh: &mut Mesh, node: &str) -> Result<Process> {
    let process = start(mesh, node, "connectivity serve", "until Ctrl-C")?;
    wait_until("east-1 knows the pod", WITHIN, || {
        let text = expect(mesh, "ip list -o json", true, &[])?;
        ensure!(text.matches("echo-other-node").count() == 2, "{text}");
        Ok(())
    })?;
    Ok(process)
}

/// An agent starts Envoy for its first rule of HTTP. A user's waits cover that, but on a busy machine those of [`TEST`] do not.
fn start_envoy(mesh: &mut Mesh, cluster: &str, node: usize) -> Result<()> {
    const POD: &str = "wants-envoy";
    let manifests = mesh.manifests(cluster)?;
    let port = json!({"ports": [{"port": "80", "protocol": "TCP"}], "rules": {"http": [{"method": "GET"}]}});
    let spec = json!({"endpointSelector": {"matchLabels": {"app": POD}}, "ingress": [{"toPorts": [port]}]});
    manifests.policy("demo", POD, &spec)?;
    mesh.add_pod(cluster, node, PodSpec::new("demo", POD, POD))?;
    let node = &mesh.cluster(cluster)?.nodes[node];
    wait_until("Envoy is connected", WITHIN, || mesh.causeway(node, &["envoy", "status"]))?;
    mesh.remove_pod(POD)?;
    manifests.remove_policy("demo", POD)
}

/// What the test could leave on east-1.
fn inventory(mesh: &Mesh) -> Result<String> {
    let files = format!("ls -A /run/netns {}; ip -o link | cut -d: -f2", mesh.cluster("east")?.manifests.display());
    Ok(shell(mesh, "east-1", &files)? + &causeway(mesh, "east-1", "endpoint list")?.1)
}

pub(super) fn briefly(mesh: &mut Mesh) -> Result<()> {
    mesh.add_pod("east", 0, PodSpec::new("demo", "client", "client"))?;
    start_envoy(mesh, "east", 0)?;
    let before = inventory(mesh)?;
    expect(mesh, "connectivity test --test-namespace=demo", false, &["pod demo/client is not one of the test's"])?;
    let mut served = serve(mesh, "west-1")?;
    let junit = mesh.plan.dir.join("junit.xml");
    let some =
        "^(no-policies|client-egress-knp|to-fqdns|clustermesh-policy-cnp|client-egress-l7|bgp-control-plane|health)$";
    let test = format!("{TEST} --multi-cluster=west --junit-file={}", junit.display());
    let parts =
        ["echo-other-node on west/west-1", "bgp-control-plane: it needs a router", "All 6 tests", "1 tests skipped"];
    println!("{}", expect(mesh, &format!("{test} --test={some}"), true, &parts)?);
    has(&fs::read_to_string(&junit)?, &[r#"tests="7" failures="0" errors="0" skipped="1""#])?;

    // The policy of this test denies everything, and that must not hide the fault.
    block(mesh, "west-1", "input", "udp dport 8472")?;
    let parts = ["FAIL [1/1] all-egress-deny", "client -> echo-other-node", "without any policy, it gets no answer"];
    expect(mesh, &format!("{test} --test=^all-egress-deny$ --ready-timeout=3s"), false, &parts)?;
    has(&fs::read_to_string(&junit)?, &[r#"failures="1""#])?;
    unblock(mesh, "west-1")?;
    served.stop()?;

    let mut interrupted = start(mesh, "east-1", "connectivity test --test=deny", "ok [1/")?;
    expect(mesh, TEST, false, &["another `causeway connectivity test` runs"])?;
    shell(mesh, "east-1", &format!("kill -INT {}", interrupted.pid()))?;
    wait_until("it ends", WITHIN, || {
        ensure!(!interrupted.is_alive(), "it runs");
        has(&fs::read_to_string(interrupted.log())?, &["stopped by SIGINT"])
    })?;
    is_as(mesh, &before)
}

fn is_as(mesh: &Mesh, before: &str) -> Result<()> {
    let after = inventory(mesh)?;
    ensure!(after == before, "there was\n{before}\nand there is\n{after}");
    Ok(())
}

/// The beginnings of the names of tests that need a machine outside, or a feature that is off in [`completely`].
const NOT_ON_THIS_MESH: [&str; 10] = [
    "bgp-control-plane",
    "echo-ingress-auth-always-fail",
    "echo-ingress-mutual-auth-spiffe",
    "egress-gateway",
    "no-ipsec-xfrm-errors",
    "node-to-node-encryption",
    "north-south-loadbalancing",
    "outside-to-ingress-service",
    "pod-to-ingress-service",
    "pod-to-pod-encryption",
];

pub(super) fn completely(mesh: &mut Mesh) -> Result<()> {
    // Without a cgroup the node's processes need some route to a Service's address, and these nodes have no default route.
    let (via4, via6) = mesh.node("east-2").map(|node| (node.ipv4, node.ipv6))?;
    shell(
        mesh,
        "east-1",
        &format!("ip route add 198.19.254.0/24 via {via4}; ip route add 2001:2:0:fe::/64 via {via6}"),
    )?;
    for (cluster, node) in [("east", 0), ("east", 1), ("west", 0)] {
        start_envoy(mesh, cluster, node)?;
    }
    let before = inventory(mesh)?;
    for (node, flags) in [("east-2", ""), ("west-1", " --multi-cluster=west")] {
        let mut served = serve(mesh, node)?;
        let text = expect(mesh, &format!("{TEST}{flags}"), true, &[])?;
        println!("{text}");
        let is_expected = |line: &&str| {
            let lacks_its_feature = NOT_ON_THIS_MESH.iter().any(|name| line.contains(&format!("] {name}")));
            lacks_its_feature || flags.is_empty() && line.ends_with("--multi-cluster")
        };
        let skipped = text.lines().filter(|line| line.contains("it needs"));
        let unexpected: Vec<&str> = skipped.filter(|line| !is_expected(line)).collect();
        ensure!(unexpected.is_empty(), "these should run here: {unexpected:#?}");
        ensure!(!text.contains("note:"), "{text}");
        if flags.is_empty() {
            node_ports_from_outside(mesh)?;
        }
        served.stop()?;
        wait_until("the pod is gone", WITHIN, || {
            ensure!(!expect(mesh, "ip list -o json", true, &[])?.contains("echo-other-node"), "it is known");
            Ok(())
        })?;
    }
    start(mesh, "east-1", "connectivity test --test=deny", "ok [1/")?.kill()?;
    ensure!(inventory(mesh)? != before, "control: a killed run leaves its pods");
    expect(mesh, "connectivity test --cleanup", true, &[])?;
    is_as(mesh, &before)
}

/// The machine of west's store stands for one outside the mesh.
fn node_ports_from_outside(mesh: &mut Mesh) -> Result<()> {
    let (netns, [one, other]) = (mesh.cluster("west")?.store_netns.clone(), ["192.168.240.28", "192.168.240.29"]);
    for ip in [one, other] {
        run(&netns, &["ip", "address", "replace", &format!("{ip}/24"), "dev", "eth0"])?;
    }
    let words = [&mesh.binaries.causeway.display().to_string(), "connectivity", "serve-outside"].map(str::to_owned);
    let log = mesh.plan.dir.join("outside.log");
    let mut server = mesh.spawn("serve-outside", &netns, &log, &words)?;
    let test = format!(
        "{TEST} --test=^north-south-loadbalancing$ --external-echo --external-ip={one} --external-other-ip={other}"
    );
    expect(mesh, &test, true, &["All 1 tests (2 actions)"])?;
    block(mesh, "east-1", "forward", "tcp dport 8080")?;
    expect(mesh, &format!("{test} --ready-timeout=3s"), false, &["to node port 30002", "it gets no answer"])?;
    unblock(mesh, "east-1")?;
    server.stop().map(drop)
}
