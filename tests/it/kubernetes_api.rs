//! Agents and operators with a real Kubernetes API server, and the rights that the Helm chart gives them. There is no kubelet
//! and no controller: the tests create every object. `cargo xtask test --kubernetes` has real nodes.

mod bgp;
mod clustermesh;
mod coredns;
mod gateways;
mod identities;
mod ingress;
mod laptop;
mod many_routes;
mod multi_cluster;
mod objects;
mod pools;
mod release;
mod rights;
mod source;
mod writes;

use std::path::Path;

use testbed::{Mesh, Plan};

use crate::steps::Steps;

fn on_kubernetes(folder: &Path, clusters: u32) -> Steps<'_, Mesh> {
    crate::on_mesh(folder, clusters, move |plan| {
        let cni = format!("--write-cni-conf-when-ready={}/cni.conflist", folder.display());
        plan.kubernetes = true;
        plan.agent_flags = owned(&["--ipam=kubernetes", "--annotate-k8s-node", &cni]);
    })
}

fn with_gateways(folder: &Path, clusters: u32) -> Steps<'_, Mesh> {
    let flags = ["--enable-gateway-api", "--gateway-api-secrets-namespace=gateway-secrets"];
    let with_flags = move |plan: &mut Plan| {
        plan.kubernetes = true;
        plan.agent_flags = owned(&[&flags[..], &["--clustermesh-failover-after=10s"]].concat());
        plan.operator_flags = owned(&flags);
        plan.helm_values = "gatewayAPI.enabled=true,gatewayAPI.secretsNamespace.name=gateway-secrets".to_owned();
    };
    crate::on_mesh(folder, clusters, with_flags)
        .stage_mut("definitions", gateways::definitions_are_missed_and_picked_up)
}

fn owned(flags: &[&str]) -> Vec<String> {
    flags.iter().map(ToString::to_string).collect()
}

#[test]
fn objects_of_a_directory_take_effect() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    crate::on_mesh(folder.path(), 1, |_| {}).step_mut("objects", source::objects_take_effect).run();
}

#[test]
fn agents_follow_a_kubernetes_api_server_and_outlive_it() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    on_kubernetes(folder.path(), 1)
        .stage_mut("ranges", source::nodes_have_the_ranges_of_their_objects)
        .stage_mut("objects", source::objects_take_effect)
        .stage_mut("outage", source::an_outage_changes_nothing)
        .stage_mut("restart in an outage", source::an_agent_that_restarts_in_an_outage_goes_on)
        .stage_mut("restore", source::a_restored_api_server_deletes_nothing_and_is_followed)
        .run();
}

#[test]
fn kubernetes_gets_status_events_and_objects_with_the_rights_of_the_chart() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    on_kubernetes(folder.path(), 1)
        .stage_mut("pods", writes::pods_get_objects)
        .stage_mut("nodes", writes::a_node_is_opened_when_its_agent_is_ready)
        .stage_mut("pools", pools::services_get_addresses_and_foreign_ones_stay)
        .stage_mut("verdicts", writes::authors_learn_what_became_of_their_objects)
        .stage_mut("schemas", release::nonsense_is_no_policy)
        .stage_mut("certificates", release::certificates_outlive_upgrades)
        .stage_mut("warnings", writes::lost_and_unmanaged_pods_are_found)
        .stage_mut("stale objects", writes::ciliums_objects_follow_what_is_true)
        .stage_mut("optional kinds", rights::install_optional_kinds)
        .stage_mut("identities", identities::existing_objects_keep_their_numbers)
        .stage_mut("mesh", rights::watch_files_of_the_mesh)
        .stage_mut("rights", rights::each_right_is_used_and_none_is_missing)
        .stage_mut("redirects", rights::a_policy_without_effect_raises_an_alarm)
        .stage_mut("deleted node", writes::a_deleted_node_is_gone_once_its_agent_is)
        .stage_mut("older defaults", writes::verdicts_follow_the_defaults_of_the_agents)
        .run();
}

#[test]
fn two_clusters_share_services_and_are_managed_by_commands() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    on_kubernetes(folder.path(), 2)
        .stage_mut("imports", multi_cluster::an_export_is_reached_through_an_import_in_every_cluster)
        .stage_mut("conflicts", multi_cluster::a_conflict_is_told_to_both_and_ends_with_its_export)
        .stage_mut("headless", multi_cluster::headless_services_get_the_names_of_remote_pods)
        .stage_mut("CoreDNS", coredns::coredns_is_set_up_for_imports)
        .stage_mut("unexport", multi_cluster::a_lost_cluster_keeps_its_objects_and_an_ended_export_leaves_none)
        .stage_mut("refusals", clustermesh::clusters_that_do_not_fit_are_refused)
        .stage_mut("values", clustermesh::enable_and_connect_write_values_that_arrive_at_once)
        .stage_mut("policies", clustermesh::policies_that_name_no_cluster_are_listed)
        .stage_mut("status", laptop::status_and_bugtool_show_a_cluster)
        .stage_mut("proxy", laptop::a_proxy_is_used_where_kubectl_would_use_it)
        .stage_mut("install", laptop::install_finds_values_and_upgrade_keeps_them)
        .run();
}

#[test]
fn the_operator_serves_ingresses_with_the_rights_of_the_chart() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let with_ingresses = |plan: &mut Plan| {
        plan.kubernetes = true;
        plan.agent_flags = owned(&["--enable-ingress-controller", "--loadbalancer-l7=envoy"]);
        plan.operator_flags = plan.agent_flags.clone();
        plan.helm_values = "ingressController.enabled=true,loadBalancer.l7.backend=envoy,kubeProxyReplacement=true,\
                            k8sServiceHost=localhost,k8sServicePort=6443"
            .to_owned();
    };
    crate::on_mesh(folder.path(), 2, with_ingresses)
        .stage_mut("BookInfo", ingress::bookinfo_is_served_by_two_clusters)
        .stage_mut("Secrets", ingress::secrets_are_copied_while_they_are_needed)
        .stage_mut("mistakes", ingress::authors_learn_of_their_mistakes)
        .stage_mut("host network", ingress::nodes_listen_themselves)
        .run();
}

#[test]
fn the_operator_writes_the_status_of_gateways_and_routes() {
    if testbed::kubernetes::gateway_api_definitions().is_err() {
        return println!("SKIP Gateway API: no definitions (cargo xtask test --peers gets them, with Go)");
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    with_gateways(folder.path(), 1)
        .stage_mut("a shop", gateways::a_shop_opens)
        .step_mut("status", gateways::status_follows_the_objects_and_spares_other_controllers)
        .step_mut("objects that cannot be written", gateways::no_route_freezes_its_gateway)
        .run();
}

#[test]
#[ignore = "needs --long: two clusters, and a canary that dies"]
fn the_operator_serves_gateways_with_the_rights_of_the_chart() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    with_gateways(folder.path(), 2)
        .stage_mut("canary", gateways::a_canary_moves_to_another_cluster_which_dies)
        .stage_mut("import", gateways::an_import_is_a_backend)
        .stage_mut("status", gateways::status_follows_the_objects_and_spares_other_controllers)
        .stage_mut("host network", gateways::nodes_listen_themselves)
        .run();
}

#[test]
#[ignore = "needs --long: it writes a thousand routes"]
fn many_routes_on_many_gateways() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    with_gateways(folder.path(), 1).step_mut("many routes", many_routes::change_without_a_failed_request).run();
}

#[test]
fn bgp_objects_get_their_status_with_the_rights_of_the_chart() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let with_bgp = |plan: &mut Plan| {
        let flags = ["--enable-bgp-control-plane", "--ipam=multi-pool"];
        let pools = [
            "--bgp-router-id-allocation-mode=ip-pool",
            "--bgp-router-id-allocation-ip-pool=10.255.0.0/24",
            "--cluster-pool-ipv4-cidr=10.1.0.0/16",
        ];
        plan.kubernetes = true;
        plan.agent_flags = owned(&flags);
        plan.operator_flags = owned(&[&pools[..], &flags].concat());
        plan.helm_values = "bgpControlPlane.enabled=true".to_owned();
    };
    crate::on_mesh(folder.path(), 1, with_bgp)
        .stage_mut("sessions", bgp::nodes_peer_and_report)
        .stage_mut("mistakes", bgp::mistakes_are_told_and_end_no_session)
        .run();
}
