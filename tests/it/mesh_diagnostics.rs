//! `clustermesh status`, `doctor` and `connectivity test` pass on a whole mesh, and name each planted fault.
//!
//! Without `--long` a few faults are planted for each command, and a few of the connectivity tests run.

mod connectivity;
mod connectivity_faults;
mod data_path;
mod installed;
mod status;
mod stores;

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::{Mesh, Plan, run, wait_until};

/// Time limit for a change to show.
const WITHIN: Duration = Duration::from_secs(60);

#[test]
fn a_whole_mesh_passes_and_each_planted_fault_is_named() {
    let folder = tempfile::tempdir().expect("a folder for the mesh");
    let is_mended = |fault: fn(&Mesh) -> Result<()>| move |mesh: &mut Mesh| fault(mesh).and_then(|()| is_healthy(mesh));
    crate::on_mesh(folder.path(), 2, |_| {})
        .stage("a whole mesh", |mesh| status::every_node_is_listed(mesh).and_then(|()| is_healthy(mesh)))
        .step("doctor: a firewall", data_path::firewall)
        .step_mut("doctor: a small MTU", is_mended(data_path::mtu))
        .step_mut("doctor: no forwarding", is_mended(data_path::forwarding))
        // --long: the doctor finds a policy that blocks its probes.
        .long_step("doctor: a policy", is_mended(data_path::pod))
        // --long: the doctor finds replies that take another way.
        .long_step("doctor: only handshakes pass", is_mended(data_path::pod_to_node))
        // --long: the doctor finds a strict rp_filter.
        .long_step("doctor: rp_filter", is_mended(data_path::rp_filter))
        // --long: the doctor finds a node that is cut off.
        .long_step("doctor: a lost node", is_mended(data_path::node))
        .step_mut("connectivity test", connectivity::briefly)
        .step_mut("connectivity test: faults", |mesh| connectivity_faults::find(mesh, connectivity_faults::FEW))
        // --long: the connectivity test fails for nine more faults.
        .long_step("connectivity test: more faults", |mesh| connectivity_faults::find(mesh, connectivity_faults::MORE))
        .destructive_step("a stopped agent and a lost store", status::a_stopped_agent_keeps_its_view)
        .run();
}

#[test]
fn the_doctor_names_the_layer_at_which_a_store_fails() {
    let folder = tempfile::tempdir().expect("a folder for the mesh");
    let with_third_store = |plan: &mut Plan| {
        let mut north = Plan::new(&plan.run_id, folder.path(), 3).clusters.remove(2);
        north.nodes.clear();
        plan.clusters.push(north);
        plan.api_servers = true;
    };
    crate::on_mesh(folder.path(), 2, with_third_store)
        .stage("a whole mesh", is_healthy)
        .step("the connection", stores::connection)
        // --long: the doctor finds an API server that hangs.
        .long_step("a paused API server", stores::paused)
        // --long: the doctor finds what is wrong in a store's content, and waits for its heartbeat to age.
        .long_step("the content", stores::content)
        .run();
}

#[test]
#[ignore = "needs --long: a mesh of its own for one fault"]
fn the_doctor_names_the_closed_port_of_a_tunnel_without_its_device() {
    let folder = tempfile::tempdir().expect("a folder for the mesh");
    let with_encapsulation = |plan: &mut Plan| plan.agent_flags.push("--enable-bpf-encapsulation".to_owned());
    crate::on_mesh(folder.path(), 2, with_encapsulation)
        .step_mut("a firewall", data_path::firewall_that_tcp_skips)
        .run();
}

#[test]
#[ignore = "needs --long: it takes minutes"]
fn every_connectivity_test_passes_across_nodes_and_clusters() {
    let folder = tempfile::tempdir().expect("a folder for the mesh");
    // Without a cgroup, so that the agents leave the sockets of this machine alone.
    let flags = ["--kube-proxy-replacement", "--cgroup-root=/nonexistent", "--enable-host-firewall"];
    let with_features = |plan: &mut Plan| plan.agent_flags.extend(flags.map(str::to_owned));
    crate::on_mesh(folder.path(), 2, with_features).step_mut("all tests", connectivity::completely).run();
}

#[test]
#[ignore = "needs --long: it takes minutes"]
fn installed_hosts_are_examined_with_the_rights_that_they_have() {
    let Some(_machine) = crate::lock_machine("installed diagnostics") else { return };
    installed::check().unwrap_or_else(|error| panic!("{error:#}"));
}

/// Runs a command on a node. Returns whether it succeeded, and what it printed.
fn causeway(mesh: &Mesh, node: &str, words: &str) -> Result<(bool, String)> {
    Ok(match mesh.causeway(mesh.node(node)?, &words.split(' ').collect::<Vec<_>>()) {
        Ok(text) => (true, text),
        Err(error) => (false, error.to_string().split_once('\n').context("it did not start")?.1.to_owned()),
    })
}

/// Runs a command on east-1 that must succeed, or must fail, and print these texts.
fn expect(mesh: &Mesh, words: &str, is_success: bool, parts: &[&str]) -> Result<String> {
    let (succeeded, text) = causeway(mesh, "east-1", words)?;
    ensure!(succeeded == is_success, "`{words}` {}:\n{text}", if succeeded { "succeeds" } else { "fails" });
    has(&text, parts).map(|()| text)
}

/// Blanks between words do not count, so that a part may span the columns of a table.
fn has(text: &str, parts: &[&str]) -> Result<()> {
    let plain = text.split_whitespace().collect::<Vec<_>>().join(" ");
    parts
        .iter()
        .try_for_each(|part| plain.contains(part).then_some(()).with_context(|| format!("no {part:?} in:\n{text}")))
}

fn shell(mesh: &Mesh, node: &str, script: &str) -> Result<String> {
    run(&mesh.node(node)?.netns, &["sh", "-ec", script])
}

/// Makes the firewall of a node drop some packets, until [`unblock`].
fn block(mesh: &Mesh, node: &str, hook: &str, packets: &str) -> Result<()> {
    let chain = format!("chain {hook} {{ type filter hook {hook} priority 0; {packets} drop; }};");
    shell(mesh, node, &format!("nft 'table inet planted {{ {chain} }}'")).map(drop)
}

fn unblock(mesh: &Mesh, node: &str) -> Result<()> {
    shell(mesh, node, "nft delete table inet planted").map(drop)
}

/// Sets the MTU of the network's port for east-2. The node does not notice.
fn set_port_mtu(mesh: &Mesh, mtu: u32) -> Result<()> {
    run(&mesh.plan.underlay, &["ip", "link", "set", &mesh.node("east-2")?.uplink, "mtu", &mtu.to_string()]).map(drop)
}

fn is_healthy(mesh: &Mesh) -> Result<()> {
    wait_until("the doctor finds nothing", WITHIN, || {
        expect(mesh, "doctor", true, &["nodes asked: 2, paths probed: 6, errors: 0"]).map(drop)
    })
}

/// Waits until the doctor fails with an error at a layer towards a cluster, whose message has a text. Returns it.
fn finds(mesh: &Mesh, layer: &str, to: &str, text: &str) -> Result<Value> {
    let finding = wait_until(&format!("the doctor finds {layer}"), WITHIN, || {
        let report: Value = serde_json::from_str(&expect(mesh, "doctor -o json --timeout=25s", false, &[])?)?;
        let is_it = |finding: &&Value| {
            let has_text = finding["message"].as_str().is_some_and(|message| message.contains(text));
            has_text && finding["severity"] == "error" && finding["layer"] == layer && finding["to"] == to
        };
        report["findings"].as_array().into_iter().flatten().find(is_it).cloned().with_context(|| format!("{report:#}"))
    })?;
    println!("{finding}");
    Ok(finding)
}

/// Runs the command of a finding on a node.
fn fix(mesh: &Mesh, node: &str, finding: &Value) -> Result<()> {
    shell(mesh, node, finding["fix"].as_str().context("it has no fix")?).map(drop)
}
