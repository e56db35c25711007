//! Runs a mesh with the binaries of a release, and saves all data that it leaves on disks and in kernels.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::{Binaries, Mesh, Pod, run, wait_until};

use super::super::maps::Maps;
use super::super::{archive, offered, programs};
use super::{GONE, PODS, QUEUED, SERVICE, answers, own_keys, plan, pod, show_api_server};

/// Files that are only useful during the run: logs, sockets and short-lived certificates.
const LEFT_OUT: [&str; 4] = ["*.log", "*.sock", "remotes", "clustermesh"];

/// Writes `mesh.tar.gz`, `sandboxes.json` and `programs.o.gz`, and for each node or cluster `maps-*.txt`,
/// `answers-*.txt` and `keys-*.txt`.
pub(in super::super) fn write(binaries: &Binaries, into: &Path) -> Result<()> {
    let folder = tempfile::tempdir()?;
    let mut plan = plan(folder.path())?;
    // The operator needs two rounds to release a number, so make them short.
    plan.operator_flags.push("--identity-gc-interval=1s".to_owned());
    let dir = plan.dir.clone();
    let mut mesh = Mesh::start(plan, binaries.clone(), &folder.path().join("ledger.json"), |line| println!("{line}"))?;
    fill(&mut mesh)?;
    show_api_server(&mut mesh)?;
    offered::write_served(&mesh, into)?;

    let sandboxes = mesh.pods.values().map(|pod| sandbox(&mesh, pod)).collect::<Result<Vec<_>>>()?;
    fs::write(into.join("sandboxes.json"), serde_json::to_string_pretty(&sandboxes)? + "\n")?;
    let queued = [mesh.pod(QUEUED)?.ipv4.to_string(), mesh.pod(QUEUED)?.ipv6.to_string()];
    for cluster in mesh.plan.clusters.clone() {
        for node in &cluster.nodes {
            let told = answers(&mesh, node)?;
            let lasts =
                told.into_iter().filter(|line| !queued.iter().any(|ip| line.split([' ', '/']).any(|word| word == ip)));
            fs::write(into.join(format!("answers-{}.txt", node.name)), lasts.collect::<Vec<_>>().join("\n") + "\n")?;
            fs::write(into.join(format!("maps-{}.txt", node.name)), Maps::dump(&node.bpf_root.join("maps")))?;
        }
        let keys = own_keys(&mesh, &cluster.name)?;
        let text: String = keys.iter().map(|(key, value)| format!("{key} = {value}\n")).collect();
        fs::write(into.join(format!("keys-{}.txt", cluster.name)), text)?;
    }

    // Agents save all their data when they are stopped regularly.
    for agent in mesh.agents.values_mut() {
        agent.stop()?;
    }
    mesh.remove_pod(QUEUED).context("a delete without an agent")?;
    for process in mesh.operators.values_mut() {
        process.stop()?;
    }
    for store in mesh.stores.values_mut() {
        store.process.stop()?;
    }
    fs::write(dir.join("programs.o"), programs::object(&binaries.causeway))?;
    let names: Vec<String> = mesh.plan.clusters.iter().map(|cluster| cluster.name.clone()).collect();
    let parts: Vec<&str> = names.iter().map(String::as_str).chain(["programs.o"]).collect();
    archive::pack_without(&dir, &parts, &LEFT_OUT, &into.join("mesh.tar.gz"));
    Ok(())
}

/// Creates pods, a policy with labels and CIDRs, a Service of both clusters, and a released identity number.
fn fill(mesh: &mut Mesh) -> Result<()> {
    let policy = json!({
        "endpointSelector": {"matchLabels": {"app": "echo"}},
        "ingress": [{"fromEndpoints": [{"matchLabels": {"app": "client"}}]}, {"fromCIDR": ["198.51.100.0/24"]}],
    });
    for (cluster, node, name, app) in PODS {
        mesh.add_pod(cluster, node, pod(name, app)).with_context(|| format!("make pod {name}"))?;
    }
    for cluster in ["east", "west"] {
        mesh.manifests(cluster)?.policy("demo", "echo", &policy)?;
        mesh.add_service(cluster, "echo", "echo", &[SERVICE.to_owned()], &[("service.cilium.io/global", "true")])?;
    }
    let gone = mesh.pod(GONE)?.ipv4.to_string();
    mesh.remove_pod(GONE)?;
    wait_until("the operator frees the number of a pod that is gone", SETTLE * 2, || {
        ensure!(own_keys(mesh, "east")?.iter().any(|(key, _)| key.contains("/identity/freed/")));
        Ok(())
    })?;
    let nodes: Vec<_> = mesh.plan.clusters.iter().flat_map(|cluster| cluster.nodes.clone()).collect();
    wait_until("every kernel knows every pod, both backends and the range", SETTLE * 2, || {
        for node in &nodes {
            let told = answers(mesh, node)?;
            let knows = |start: &str| told.iter().any(|line| line.starts_with(start));
            for pod in mesh.pods.values() {
                ensure!(knows(&format!("ipcache {}/32", pod.ipv4)), "{} does not know {}", node.name, pod.spec.name);
            }
            ensure!(!knows(&format!("ipcache {gone}/32")), "{} still knows {gone}", node.name);
            let backends = ["echo", "far"].map(|name| mesh.pods[name].ipv4.to_string());
            let service = told.iter().find(|line| line.contains(&format!("{SERVICE}:")));
            let service = service.with_context(|| format!("{} has no Service", node.name))?;
            ensure!(backends.iter().all(|ip| service.contains(ip)), "{}: {service}", node.name);
        }
        let told = answers(mesh, &nodes[1])?;
        ensure!(told.iter().any(|line| line.starts_with("cidr-identity ")), "east-2 has no number for the range");
        Ok(())
    })
}

/// Returns everything that is needed to create the links of a pod again.
fn sandbox(mesh: &Mesh, pod: &Pod) -> Result<Value> {
    let node = mesh.node(&pod.node)?;
    let ip = |netns: &str, words: &[&str]| -> Result<Value> {
        let text = run(netns, &[&["ip", "-json"], words].concat())?;
        Ok(serde_json::from_str(&text)?)
    };
    let inside = &ip(&pod.netns, &["link", "show", "dev", "eth0"])?[0];
    let links = ip(&node.netns, &["link", "show"])?;
    let host = links.as_array().into_iter().flatten().find(|link| link["ifindex"] == inside["link_index"]);
    let host = host.with_context(|| format!("{} has no link on its node", pod.spec.name))?;
    let gateway = |family: &str| -> Result<Value> {
        Ok(ip(&pod.netns, &[family, "route", "show", "default"])?[0]["gateway"].clone())
    };
    Ok(json!({
        "pod": pod,
        "mac": inside["address"], "mtu": inside["mtu"], "gateways": [gateway("-4")?, gateway("-6")?],
        "host": {"name": host["ifname"], "index": host["ifindex"], "mac": host["address"]},
    }))
}
