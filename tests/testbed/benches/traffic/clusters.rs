//! Two clusters of Causeway and on request one of an earlier release, each with a client, a server on its node and one on another, all under a policy.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::{Binaries, Cgroup, Mesh, Plan, PodSpec, wait_until};

use crate::load::{self, PORTS};
use crate::peers::FIRST_PORT;

pub(crate) const NAMES: [&str; 3] = ["all fast paths", "the defaults", "the release"];
pub(crate) const FAST: usize = 0;
/// It has the API server, and the bridge of the peers.
pub(crate) const USUAL: usize = 1;
/// It has no Hubble.
pub(crate) const RELEASE: usize = 2;

/// In the order of [`NAMES`].
pub(crate) type Clusters = Vec<Mesh>;

pub(crate) fn start(folder: &Path, cgroup: &Cgroup) -> Result<Clusters> {
    let mut clusters = Vec::new();
    for kind in [FAST, USUAL] {
        clusters.push(one(folder, cgroup, kind, Binaries::beside_us()?)?);
    }
    if let Some(built) = std::env::var_os("CAUSEWAY_BENCH_RELEASE").map(PathBuf::from) {
        let binaries = Binaries { causeway: built.join("causeway"), cni: built.join("causeway-cni") };
        clusters.push(one(folder, cgroup, RELEASE, binaries)?);
    }
    Ok(clusters)
}

/// From the client to the pod `near` or `far`.
pub(crate) fn path(mesh: &Mesh, server: &str) -> Result<load::Path> {
    let server = mesh.pod(server)?;
    let path = load::Path::open(&mesh.pod("client")?.netns, &server.netns, server.ip(false), FIRST_PORT)?;
    wait_until("the pods reach each other", SETTLE, || {
        path.is_open(path.direct[0])?.then_some(()).context("no answer")
    })?;
    Ok(path)
}

fn one(folder: &Path, cgroup: &Cgroup, kind: usize, binaries: Binaries) -> Result<Mesh> {
    let mut plan = Plan::new(&format!("{:03x}{kind}", rand::random_range(..0x1000u16)), folder, 1);
    let root = format!("--cgroup-root={}", cgroup.path().display());
    plan.agent_flags = ["--kube-proxy-replacement", "--enable-ipv4-masquerade", &root].map(str::to_owned).into();
    (plan.kubernetes, plan.hubble) = (kind == USUAL, kind != RELEASE);
    if kind == FAST {
        plan.agent_flags.extend(testbed::fast_paths::all(&plan.agent_flags));
    }
    let mut mesh =
        Mesh::start(plan, binaries, &folder.join(format!("ledger-{kind}.json")), |line| eprintln!("{line}"))?;
    let (pods, ports) =
        (json!([{"podSelector": {}}]), json!([{"port": FIRST_PORT - 1, "endPort": FIRST_PORT + PORTS as u16}]));
    let policy = json!({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"namespace": "default", "name": "pods"},
        "spec": {
            "podSelector": {}, "policyTypes": ["Ingress", "Egress"],
            "ingress": [{"from": pods, "ports": ports}], "egress": [{"to": pods, "ports": ports}],
        },
    });
    if let Some(api) = mesh.kubernetes.get("east") {
        api.request("POST", "/api/v1/namespaces/default/serviceaccounts", Some("metadata: {name: default}"))?;
        api.apply("/apis/networking.k8s.io/v1/namespaces/default/networkpolicies", &policy)?;
    } else {
        mesh.manifests("east")?.namespace("default")?;
        mesh.manifests("east")?.write("policy.yaml", &policy.to_string())?;
    }
    for (name, node) in [("client", 0), ("near", 0), ("far", 1)] {
        if let Some(api) = mesh.kubernetes.get("east") {
            let spec = json!({"nodeName": format!("east-{}", node + 1), "containers": [{"name": "a", "image": "a"}]});
            let pod = json!({"metadata": {"name": name}, "spec": spec}).to_string();
            api.request("POST", "/api/v1/namespaces/default/pods", Some(&pod))?;
        }
        mesh.add_pod("east", node, PodSpec::new("default", name, name))?;
    }
    Ok(mesh)
}
