//! The chart and the commands of its containers with a real API server. There is no kubelet, so the test runs the commands,
//! with the rights that the chart gives them.

mod removal;

use anyhow::{Context, Result};
use serde_json::Value;
use testbed::Mesh;
use testbed::kubernetes::{CHART, KubeApiServer};

const APPS: &str = "/apis/apps/v1/namespaces/kube-system";
const CORE: &str = "/api/v1/namespaces/kube-system";

type Step = (&'static str, fn(&Cluster) -> Result<()>);

struct Cluster<'a> {
    mesh: &'a Mesh,
    api: &'a KubeApiServer,
}

#[test]
fn a_release_goes_through_its_life() {
    let Some(_machine) = crate::lock_machine("chart") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let plan = testbed::Plan { kubernetes: true, ..crate::plan(folder.path(), 1) };
    let mesh = crate::mesh(plan).expect("the mesh comes up");
    let cluster = Cluster { mesh: &mesh, api: &mesh.kubernetes["east"] };
    let steps: &[Step] = &[
        ("removal", removal::only_an_uninstall_cleans_and_the_authority_stays),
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

    /// Runs `causeway chart` as a service account, on the first node.
    fn run(&self, account: &str, words: &[&str]) -> Result<String> {
        let kubeconfig = format!("--k8s-kubeconfig-path={}", self.api.kubeconfig(account));
        self.mesh.causeway(&self.mesh.cluster("east")?.nodes[0], &[&["chart"], words, &[&kubeconfig]].concat())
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
