//! Proof 10: one relay shows the flows of both clusters, and names the policy behind a drop.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Demo, SETTLE};
use crate::cilium_hubble::CiliumRelay;
use crate::wait_until;

const POLICY: &str = "only-clients";

/// A client and an intruder of east call a pod of west, whose policy takes only clients.
///
/// # Errors
///
/// When the relay lacks a flow, or tells another verdict than the traffic has shown.
pub fn prove(demo: &mut Demo) -> Result<String> {
    let manifests = demo.mesh.manifests("west")?;
    let clients = json!({"matchLabels": {"app": "client", "io.cilium.k8s.policy.cluster": "east"}});
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "echo"}}, "ingress": [{"fromEndpoints": [clients]}]});
    demo.expect("intruder-a", "echo-w", false, true).context("control, before the policy")?;
    manifests.policy("demo", POLICY, &spec)?;
    demo.expect("intruder-a", "echo-w", false, false)?;
    demo.expect("client-a", "echo-w", false, true)?;
    has_both_calls("the relay", |filters| {
        let command = format!("hubble observe -o json {filters}");
        demo.mesh.causeway(demo.mesh.relay_node(), &command.split(' ').collect::<Vec<_>>())
    })?;
    let cilium = if CiliumRelay::is_built() {
        let relay = demo.mesh.start_cilium_relay()?;
        has_both_calls("Cilium's relay", |filters| relay.observe(filters))?;
        "; Cilium's hubble and hubble-relay show the same"
    } else {
        ""
    };
    manifests.remove_policy("demo", POLICY)?;
    demo.expect("intruder-a", "echo-w", false, true).context("control, after the policy")?;
    Ok(format!(
        "nodes of east and west tell of client-a's call to echo-w; intruder-a is dropped by demo/{POLICY}{cilium}"
    ))
}

fn has_both_calls(relay: &str, observe: impl Fn(&str) -> Result<String>) -> Result<()> {
    wait_until(&format!("{relay} has the flows of both clusters"), SETTLE, || {
        is_seen_in_both_clusters(&observe("--from-pod demo/client-a --to-pod demo/echo-w --verdict FORWARDED")?)?;
        is_denied_in_west(&observe("--from-pod demo/intruder-a --to-pod demo/echo-w --verdict DROPPED")?, POLICY)
    })
}

/// Takes what `observe -o json` has printed.
pub(crate) fn is_seen_in_both_clusters(printed: &str) -> Result<()> {
    for cluster in ["east/", "west/"] {
        ensure!(flows(printed, cluster).next().is_some(), "no node of {cluster} tells of it: {printed}");
    }
    Ok(())
}

/// Takes what `observe -o json` has printed.
pub(crate) fn is_denied_in_west(printed: &str, policy: &str) -> Result<()> {
    let is_it = |flow: Value| {
        flow["verdict"] == "DROPPED"
            && flow["source"]["cluster_name"] == "east"
            && flow["ingress_denied_by"][0]["name"] == policy
    };
    ensure!(flows(printed, "west/").any(is_it), "no drop in west names the policy {policy}: {printed}");
    Ok(())
}

/// The flows of the nodes whose names begin so.
fn flows(printed: &str, nodes: &str) -> impl Iterator<Item = Value> {
    let all = printed.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    all.map(|mut line| line["flow"].take())
        .filter(move |flow| flow["node_name"].as_str().is_some_and(|name| name.starts_with(nodes)))
}
