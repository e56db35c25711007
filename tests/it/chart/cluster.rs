//! The chart and the commands of its containers with a real API server. There is no kubelet, so the test runs the commands,
//! with the rights that the chart gives them.

mod admission;
mod agents;
mod certificates;
mod definitions;
mod lookups;
mod released;
mod removal;
mod store;
mod way_back;

use anyhow::{Context, Result};
use serde_json::{Value, json};
use testbed::kubernetes::{CHART, KubeApiServer};
use testbed::{Binaries, Mesh, Plan};

const APPS: &str = "/apis/apps/v1/namespaces/kube-system";
const CORE: &str = "/api/v1/namespaces/kube-system";
const NODES: &str = "/api/v1/nodes";

struct Cluster<'a> {
    mesh: &'a Mesh,
    api: &'a KubeApiServer,
}

#[test]
fn a_release_goes_through_its_life() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let with_pools = |plan: &mut Plan| {
        plan.kubernetes = true;
        plan.agent_flags = vec!["--ipam=cluster-pool".to_owned()];
        plan.operator_flags =
            ["--cluster-pool-ipv4-cidr=10.96.0.0/16", "--cluster-pool-ipv6-cidr=fd88::/104"].map(str::to_owned).into();
    };
    crate::on_mesh(folder.path(), 1, with_pools)
        .step("ranges", agents::no_node_has_the_range_of_a_service)
        .stage_mut("a new name", agents::pods_outlive_a_new_name_and_id)
        .stage("upgrade", in_cluster(store::a_pinned_store_is_set_free))
        .stage("members", in_cluster(store::it_grows_and_keeps_its_data_through_losses))
        .stage("API servers", in_cluster(lookups::auto_finds_an_address_that_lasts))
        .stage("pool", in_cluster(lookups::the_default_pool_avoids_services_and_nodes_and_then_stays))
        .step("CRDs", in_cluster(definitions::cilium_can_take_them_back))
        .stage("template", in_cluster(lookups::a_rendering_without_a_cluster_is_whole))
        .stage("removal", in_cluster(removal::only_an_uninstall_cleans_and_the_authority_stays))
        .stage("namespaces", in_cluster(removal::an_install_can_follow_an_uninstall_at_once))
        .stage("WireGuard", in_cluster(removal::the_fallback_of_wireguard_stays_as_long_as_the_datapath))
        .stage("methods", in_cluster(certificates::authorities_stay_when_the_method_changes))
        .stage("a missing Secret", in_cluster(certificates::a_secret_that_goes_later_is_replaced))
        .stage("from the Job", in_cluster(certificates::helm_takes_them_from_the_job_of_0_3))
        .stage("from the issuer", in_cluster(certificates::the_way_back_takes_them_from_the_issuer))
        .stage("from cert-manager", in_cluster(certificates::other_methods_go_on_with_the_authority_of_cert_manager))
        .stage("rotation", in_cluster(way_back::a_retired_authority_does_not_come_back))
        .stage("unread values", in_cluster(way_back::the_chart_of_0_2_loses_only_what_is_named))
        .stage("a failed upgrade", in_cluster(way_back::a_failed_upgrade_is_named_and_keeps_the_defaults))
        .stage("without Helm", in_cluster(way_back::without_helm_the_values_keep_the_authorities))
        .stage("after Helm", in_cluster(way_back::what_was_applied_after_helm_stays))
        .stage("releases", in_cluster(released::an_upgrade_keeps_options_and_authorities))
        .stage("pods of 0.2.0", in_cluster(released::pods_of_0_2_can_read_their_files_after_an_upgrade))
        .stage("failed upgrades", in_cluster(certificates::no_way_out_of_a_failed_move_loses_one))
        .stage("rollback", in_cluster(released::the_store_can_start_after_a_rollback))
        .stage("defaults", in_cluster(released::defaults_stay_until_they_are_moved))
        .stage("admission", in_cluster(admission::no_pod_does_more_than_its_job))
        .stage_mut("traces", |mesh| {
            // It would write its Lease again.
            mesh.operators.get_mut("east").context("no operator")?.stop()?;
            in_cluster(removal::no_label_and_no_lease_stays)(mesh)
        })
        .run();
}

fn in_cluster(step: fn(&Cluster) -> Result<()>) -> impl Fn(&Mesh) -> Result<()> {
    move |mesh| step(&Cluster { mesh, api: &mesh.kubernetes["east"] })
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

    /// Creates a pod of this account on a node, and returns the path of a kubeconfig with its token.
    fn as_pod(&self, account: &str, node: &str, labels: &Value) -> Result<String> {
        let name = format!("{account}-on-{node}");
        let spec =
            json!({"nodeName": node, "serviceAccountName": account, "containers": [{"name": "main", "image": "none"}]});
        if self.api.get(&format!("{CORE}/pods/{name}")).is_err() {
            let pod = json!({"metadata": {"name": name, "labels": labels}, "spec": spec});
            self.api.request("POST", &format!("{CORE}/pods"), Some(&pod.to_string()))?;
        }
        self.api.log_in_pod(account, &name)?;
        Ok(self.api.kubeconfig(&name))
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
