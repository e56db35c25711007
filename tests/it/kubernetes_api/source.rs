//! What agents read.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::{Mesh, TimeLimit, server, wait_until};

use super::objects::{self, PODS, POLICIES, SERVICES, WITHIN, api, apply, causeway, policy_for, shows, start_pod};

const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices";
const SERVICE_IP: &str = "10.96.0.80";
/// Time limit for the start of an agent whose API server answers.
const START: Duration = Duration::from_secs(20);

pub(super) fn nodes_have_the_ranges_of_their_objects(mesh: &mut Mesh) -> Result<()> {
    for (index, node) in mesh.cluster("east")?.nodes.iter().enumerate() {
        shows(&node.range4.to_string(), || causeway(mesh, index, "config"))?;
    }
    // With cluster-pool, the operator gives a node what its CiliumNode has, and others something else.
    let object = json!({
        "apiVersion": "cilium.io/v2", "kind": "CiliumNode", "metadata": {"name": "old"},
        "spec": {"ipam": {"podCIDRs": ["10.1.0.0/24"]}},
    });
    apply(mesh, "/apis/cilium.io/v2/ciliumnodes", object)?;
    let operator = &mesh.cluster("east")?.nodes[0].netns;
    for (table, text) in [("node-objects", "10.1.0.0/24"), ("nodes", "east-1"), ("nodes", "east-2")] {
        shows(text, || testbed::http::get(operator, ([127, 0, 0, 1], 9234).into(), &format!("/v1/statedb/{table}")))?;
    }
    for (node, range) in [("new", "10.1.3.0/24"), ("old", "10.1.0.0/24")] {
        mesh.stores["east"].etcdctl(&["put", &format!("causeway/v1/east/ipam/requests/{node}"), "cluster-pool"])?;
        shows(range, || mesh.stores["east"].etcdctl(&["get", &format!("causeway/v1/east/ipam/nodes/{node}")]))?;
    }
    Ok(())
}

/// The same for both sources.
pub(super) fn objects_take_effect(mesh: &mut Mesh) -> Result<()> {
    objects::create_namespace(mesh)?;
    start_pod(mesh, 0, "web", "web")?;
    start_pod(mesh, 1, "client", "client")?;
    mesh.serve("web")?;
    let mut service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"},
        "spec": {"clusterIP": SERVICE_IP, "ports": [{"port": 80, "targetPort": 8080}]},
    });
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "web-1", "labels": {"kubernetes.io/service-name": "web"}},
        "endpoints": [{"addresses": [mesh.pod("web")?.ipv4], "conditions": {"ready": true}}],
        "ports": [{"name": "", "port": 8080, "protocol": "TCP"}],
    });
    apply(mesh, SERVICES, service.clone())?;
    if mesh.plan.kubernetes {
        // The API server answers with `null` for the time of this condition.
        service["status"] = json!({"conditions": [{"type": "X", "status": "True", "reason": "R", "message": "m"}]});
        service["spec"].take();
        api(mesh).apply_status(SERVICES, &service)?;
        shows("null", || api(mesh).get(&format!("{SERVICES}/web")))?;
    }
    apply(mesh, SLICES, slice)?;
    answers(mesh, true).context("a Service with an EndpointSlice")?;
    let alarms = causeway(mesh, 1, "statedb show alarms")?;
    ensure!(!alarms.lines().any(|line| line.contains("Service") && !line.starts_with("k8s/Node/")), "{alarms}");

    apply(mesh, POLICIES, policy_for("friend"))?;
    answers(mesh, false).context("a policy for others alone")?;
    apply(mesh, POLICIES, objects::invalid_policy())?;
    ensure!(shows("combining", || causeway(mesh, 0, "policy refused"))?.contains("shop/web"), "the policy is named");
    answers(mesh, false).context("its last valid version stays in force")?;
    objects::delete(mesh, POLICIES, "web")?;
    answers(mesh, true).context("the policy is deleted")
}

pub(super) fn an_outage_changes_nothing(mesh: &mut Mesh) -> Result<()> {
    let node = mesh.cluster("east")?.nodes[0].clone();
    let restart_agent = |mesh: &mut Mesh| {
        mesh.agents.get_mut(&node.name).context("an agent")?.kill()?;
        mesh.restart(|parts| parts.agents.get_mut(&node.name))
    };
    let key = format!("cilium/state/nodes/v1/east/{}", node.name);
    let record = |mesh: &Mesh| mesh.stores["east"].etcdctl(&["get", &key]);
    let metadata = json!({"name": node.name, "labels": {"role": "egress-gateway"}});
    api(mesh).apply("/api/v1/nodes", &json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata}))?;
    shows("egress-gateway", || record(mesh))?;
    without_api_server(mesh, |mesh| {
        restart_agent(mesh)?;
        shows(&key, || causeway(mesh, 0, "statedb show exports"))?;
        shows("k8s/api-server/ServiceImport", || causeway(mesh, 0, "statedb show alarms"))?;
        let published = record(mesh)?;
        ensure!(published.contains("egress-gateway"), "the node has lost its label: {published}");
        answers(mesh, true).context("the API server is down")
    })?;
    mesh.wait_ready(&node)?;
    apply(mesh, POLICIES, policy_for("friend"))?;
    answers(mesh, false).context("a policy after the API server's return")?;
    // Also the alarm about a kind that this API server does not have ends with the outage.
    wait_until("the agent is healthy again", WITHIN, || causeway(mesh, 0, "status --brief"))?;

    // Kinds without a CustomResourceDefinition keep no agent waiting: this API server has only some of them.
    restart_agent(mesh)?;
    let limit = TimeLimit::new(START);
    mesh.wait_ready(&node)?;
    ensure!(!limit.is_over(), "an agent took {} s until it was ready", limit.elapsed().as_secs());

    // Another pod of the same name has its own labels.
    mesh.remove_pod("client")?;
    objects::delete(mesh, PODS, "client")?;
    start_pod(mesh, 1, "client", "friend")?;
    answers(mesh, true).context("the new pod is a friend")
}

/// Such an agent refused new sandboxes, and its kernel no longer learnt the addresses of other nodes' pods.
pub(super) fn an_agent_that_restarts_in_an_outage_goes_on(mesh: &mut Mesh) -> Result<()> {
    let nodes = mesh.cluster("east")?.nodes.clone();
    start_pod(mesh, 1, "intruder", "intruder")?;
    let target = SocketAddr::new(SERVICE_IP.parse()?, 80);
    let intrude = |mesh: &Mesh| server::ask(mesh.pod("intruder")?, target, Duration::from_secs(1));
    for node in &nodes {
        mesh.agents.get_mut(&node.name).context("an agent")?.kill()?;
    }
    objects::delete(mesh, POLICIES, "web")?;
    without_api_server(mesh, |mesh| {
        for node in &nodes {
            mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
        }
        shows("client", || causeway(mesh, 1, "statedb show pods"))?;
        let spec = mesh.pod("client")?.spec.clone();
        let old_ip = mesh.pod("client")?.ipv4;
        mesh.remove_pod("client")?;
        mesh.add_pod("east", 1, spec)?;
        ensure!(mesh.pod("client")?.ipv4 != old_ip, "the new sandbox has the old address");
        answers(mesh, true).context("a new sandbox of a known pod")?;
        ensure!(intrude(mesh).is_err(), "the last known policy is not in force");
        ensure!(causeway(mesh, 0, "status --brief").is_err(), "the status is good without an API server");
        Ok(())
    })?;
    nodes.iter().try_for_each(|node| mesh.wait_ready(node))?;
    wait_until("the policy that was deleted meanwhile ends", WITHIN, || intrude(mesh))?;
    apply(mesh, POLICIES, policy_for("friend")).map(drop)
}

/// A watch from a revision in the future is accepted, and stays silent.
pub(super) fn a_restored_api_server_deletes_nothing_and_is_followed(mesh: &mut Mesh) -> Result<()> {
    objects::delete(mesh, POLICIES, "web")?;
    let backup = mesh.plan.dir.join("backup.db");
    mesh.stores["east"].save(&mesh.binaries, &backup)?;
    // More revisions than the restored store reaches during this test.
    for _ in 0..300 {
        mesh.stores["east"].etcdctl(&["put", "filler", "x"])?;
    }
    apply(mesh, POLICIES, policy_for("nobody"))?;
    answers(mesh, false)?;
    without_api_server(mesh, |mesh| {
        mesh.stores.get_mut("east").context("a store")?.process.kill()?;
        mesh.store("east")?.0.restore(&testbed::Binaries::beside_us()?, &backup)?;
        mesh.restart(|parts| parts.stores.get_mut("east").map(|store| &mut store.process))
    })?;
    ensure!(api(mesh).get(&format!("{POLICIES}/web")).is_err(), "the backup has no policy");
    shows("lacks 1 CiliumNetworkPolicy", || causeway(mesh, 0, "statedb show alarms"))?;
    answers(mesh, false).context("the policy that the backup lacks stays in force")?;
    apply(mesh, POLICIES, policy_for("friend"))?;
    answers(mesh, true).context("a policy after the restore")
}

fn without_api_server(mesh: &mut Mesh, meanwhile: impl FnOnce(&mut Mesh) -> Result<()>) -> Result<()> {
    mesh.kubernetes.get_mut("east").context("an API server")?.process.kill()?;
    meanwhile(mesh)?;
    mesh.restart(|parts| parts.kubernetes.get_mut("east").map(|server| &mut server.process))?;
    mesh.kubernetes.get_mut("east").context("an API server")?.wait()
}

/// Waits until the client is answered, or no longer is.
fn answers(mesh: &Mesh, expected: bool) -> Result<()> {
    let (client, target) = (mesh.pod("client")?, SocketAddr::new(SERVICE_IP.parse()?, 80));
    wait_until("the client's connections", WITHIN, || {
        let answer = server::ask(client, target, Duration::from_secs(1));
        ensure!(answer.is_ok() == expected, "{target}: {answer:?}");
        Ok(())
    })
}
