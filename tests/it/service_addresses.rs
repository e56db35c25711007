//! Most Services are written without a cluster IP. All nodes must serve the same assigned address, and it must survive
//! the restart of any process.

use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::demo::{SETTLE, ask_often};
use testbed::{Mesh, PodSpec, wait_until};

const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec:
  ipFamilyPolicy: PreferDualStack
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
";

/// If an operator is killed, its leader lock ends with its lease, 25 s after the last renewal.
const ANOTHER_LEADS: Duration = Duration::from_secs(60);
/// How long an agent waits for its store before it computes Services without it.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);

#[test]
fn a_service_without_an_address_has_the_same_one_everywhere_and_after_every_restart() {
    let Some(_machine) = crate::lock_machine("service_addresses") else { return };
    let folder = tempfile::tempdir().unwrap();
    let mesh = crate::mesh(crate::plan(folder.path(), 1));
    scenario(&mut mesh.expect("the mesh comes up")).expect("the service keeps its address");
}

fn scenario(mesh: &mut Mesh) -> Result<()> {
    let nodes = mesh.cluster("east")?.nodes.clone();
    let manifests = mesh.manifests("east")?;
    manifests.write("web.yaml", SERVICE)?;
    mesh.add_pod("east", 0, PodSpec::new("shop", "web", "web"))?;
    mesh.add_pod("east", 1, PodSpec::new("shop", "client", "client"))?;
    mesh.serve("web")?;

    let mut given = Vec::new();
    wait_until("both nodes serve the same addresses", SETTLE, || {
        given = served(mesh, &nodes[0].name, "web")?;
        let other = served(mesh, &nodes[1].name, "web")?;
        ensure!(given.len() == 2 && given == other, "{given:?} and {other:?}");
        Ok(())
    })?;
    ensure!(given.iter().any(IpAddr::is_ipv4) && given.iter().any(IpAddr::is_ipv6), "one of each family: {given:?}");
    answers(mesh, &given)?;

    mesh.operators.get_mut("east").context("east has an operator")?.kill()?;
    for node in &nodes {
        mesh.agents.get_mut(&node.name).context("the node has an agent")?.kill()?;
        mesh.restart(|parts| parts.agents.get_mut(&node.name))?;
    }
    for node in &nodes {
        mesh.wait_ready(node)?;
    }
    wait_until("restarted agents serve them without an operator", SETTLE, || keeps(mesh, &given))?;
    mesh.restart(|parts| parts.operators.get_mut("east"))?;
    // The old lock must end before an operator can lead and assign addresses again. This Service shows when it does.
    manifests.write("late.yaml", &SERVICE.replace("name: web", "name: late"))?;
    wait_until("the operator hands out addresses again", ANOTHER_LEADS, || {
        let late = served(mesh, &nodes[0].name, "late")?;
        ensure!(late.len() == 2 && late.iter().all(|ip| !given.contains(ip)), "{late:?}");
        Ok(())
    })?;
    keeps(mesh, &given).context("after the operator's restart")?;

    mesh.store("east")?.0.kill()?;
    mesh.agents.get_mut(&nodes[1].name).context("the node has an agent")?.kill()?;
    mesh.restart(|parts| parts.agents.get_mut(&nodes[1].name))?;
    answers(mesh, &given).context("while the agent waits for its store")?;
    wait_until("the agent serves them without the store", STORE_TIMEOUT + SETTLE, || keeps(mesh, &given))?;
    let (store, ledger) = mesh.store("east")?;
    store.restart(ledger)?;
    mesh.wait_ready(&nodes[1])?;
    keeps(mesh, &given).context("after the store's restart")?;

    manifests.remove("web.yaml")?;
    wait_until("nobody serves the addresses", SETTLE, || {
        let left = [served(mesh, &nodes[0].name, "web")?, served(mesh, &nodes[1].name, "web")?].concat();
        ensure!(left.is_empty(), "{left:?}");
        Ok(())
    })?;
    // Released addresses are reserved for a while, but a Service that names one gets it immediately.
    let heir = given[0].to_string();
    manifests.service("shop", "heir", "web", std::slice::from_ref(&heir), &[])?;
    wait_until("the address is free", SETTLE, || {
        let has = served(mesh, &nodes[1].name, "heir")?;
        ensure!(has == given[..1], "{has:?}");
        Ok(())
    })?;
    answers(mesh, &given[..1])
}

/// Checks that all nodes serve these addresses, and that the pod responds.
fn keeps(mesh: &Mesh, given: &[IpAddr]) -> Result<()> {
    for node in &mesh.cluster("east")?.nodes {
        let now = served(mesh, &node.name, "web")?;
        ensure!(now == given, "{} serves {now:?} instead of {given:?}", node.name);
    }
    answers(mesh, given)
}

fn answers(mesh: &Mesh, ips: &[IpAddr]) -> Result<()> {
    for ip in ips {
        wait_until(&format!("{ip} is answered"), SETTLE, || {
            let names = ask_often(mesh.pod("client")?, *ip, 3)?;
            ensure!(names.keys().eq(["web"]), "{names:?} answer");
            Ok(())
        })?;
    }
    Ok(())
}

/// Returns the addresses of a Service from `causeway service list`.
fn served(mesh: &Mesh, node: &str, name: &str) -> Result<Vec<IpAddr>> {
    let text = mesh.causeway(mesh.node(node)?, &["service", "list", "-o", "json"])?;
    let services: Vec<Value> = serde_json::from_str(&text).with_context(|| text.clone())?;
    let of = services.iter().filter(|service| service["name"] == name);
    let ips = of.map(|service| service["frontend-address"]["ip"].as_str().unwrap_or_default().parse());
    Ok(ips.collect::<Result<_, _>>()?)
}
