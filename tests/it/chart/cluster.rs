//! The chart and the commands of its containers with a real API server. There is no kubelet, so the test runs the commands,
//! with the rights that the chart gives them.

mod agents;
mod definitions;
mod lookups;
mod released;
mod removal;
mod store;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use testbed::kubernetes::{CHART, KubeApiServer};
use testbed::{Binaries, Mesh};

const APPS: &str = "/apis/apps/v1/namespaces/kube-system";
const CORE: &str = "/api/v1/namespaces/kube-system";
const NODES: &str = "/api/v1/nodes";

type Step = (&'static str, fn(&Cluster) -> Result<()>);

struct Cluster<'a> {
    mesh: &'a Mesh,
    api: &'a KubeApiServer,
}

#[test]
fn a_release_goes_through_its_life() {
    let Some(_machine) = crate::lock_machine("chart") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let flags = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
    let plan = testbed::Plan {
        kubernetes: true,
        agent_flags: flags(&["--ipam=cluster-pool"]),
        operator_flags: flags(&["--cluster-pool-ipv4-cidr=10.96.0.0/16", "--cluster-pool-ipv6-cidr=fd88::/104"]),
        ..crate::plan(folder.path(), 1)
    };
    let mut mesh = crate::mesh(plan).expect("the mesh comes up");
    agents::no_node_has_the_range_of_a_service(&mesh).unwrap_or_else(|error| panic!("{error:#}"));
    agents::pods_outlive_a_new_name_and_id(&mut mesh).unwrap_or_else(|error| panic!("{error:#}"));
    let cluster = Cluster { mesh: &mesh, api: &mesh.kubernetes["east"] };
    let steps: &[Step] = &[
        ("upgrade", store::a_pinned_store_is_set_free),
        ("members", store::it_grows_and_keeps_its_data_through_losses),
        ("API servers", lookups::auto_finds_an_address_that_lasts),
        ("pool", lookups::the_default_pool_avoids_services_and_nodes_and_then_stays),
        ("CRDs", definitions::cilium_can_take_them_back),
        ("template", lookups::a_rendering_without_a_cluster_is_whole),
        ("removal", removal::only_an_uninstall_cleans_and_the_authority_stays),
        ("releases", released::an_upgrade_keeps_options_and_authorities),
    ];
    for (name, step) in steps {
        step(&cluster).context(*name).unwrap_or_else(|error| panic!("{error:#}"));
    }
}

impl Cluster<'_> {
    /// Installs or upgrades the release, with these values alone.
    fn install(&self, values: &str) -> Result<()> {
        self.api.helm(&["upgrade", "--install", "causeway", CHART, "--reset-values", "--set", values]).map(drop)
    }

    /// Runs `causeway chart` as a service account, beside the API server.
    fn run(&self, account: &str, words: &[&str]) -> Result<String> {
        let kubeconfig = format!("--k8s-kubeconfig-path={}", self.api.kubeconfig(account));
        let causeway = Binaries::beside_us()?.causeway.display().to_string();
        testbed::run(&self.mesh.cluster("east")?.store_netns, &[&[&causeway, "chart"], words, &[&kubeconfig]].concat())
    }

    /// A container of a Deployment, by its position.
    fn container(&self, deployment: &str, index: usize) -> Result<Value> {
        Ok(self.api.get(&format!("{APPS}/deployments/{deployment}"))?["spec"]["template"]["spec"]["containers"][index]
            .take())
    }

    /// Creates or changes a Node.
    fn node(&self, name: &str, address: &str) -> Result<()> {
        let metadata = json!({"name": name, "labels": {"kubernetes.io/os": "linux"}});
        let status = json!({"addresses": [{"type": "InternalIP", "address": address}]});
        let node = json!({"apiVersion": "v1", "kind": "Node", "metadata": metadata, "status": status});
        self.api.apply(NODES, &node)?;
        self.api.apply_status(NODES, &node).map(drop)
    }

    /// Creates objects as `kubectl apply` does.
    fn apply(&self, objects: &[Value]) -> Result<()> {
        for object in objects {
            let version = object["apiVersion"].as_str().context("an object has a version")?;
            let kind = object["kind"].as_str().context("an object has a kind")?.to_lowercase();
            let root = if version == "v1" { "api" } else { "apis" };
            let namespace = object["metadata"]["namespace"].as_str().map(|name| format!("namespaces/{name}/"));
            self.api.apply(&format!("/{root}/{version}/{}{kind}s", namespace.unwrap_or_default()), object)?;
        }
        Ok(())
    }
}
