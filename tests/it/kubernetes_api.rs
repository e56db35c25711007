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

use anyhow::{Context, Result};
use testbed::{Mesh, Plan};

type Step = (&'static str, fn(&mut Mesh) -> Result<()>);

/// The steps share one cluster, because its start takes longer than most of them.
fn run(kubernetes: bool, steps: &[Step]) {
    run_on(1, kubernetes, steps);
}

fn run_on(clusters: u32, kubernetes: bool, steps: &[Step]) {
    let Some(_machine) = crate::lock_machine("kubernetes_api") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let cni = format!("--write-cni-conf-when-ready={}/cni.conflist", folder.path().display());
    let flags = ["--ipam=kubernetes", "--annotate-k8s-node", &cni].into_iter().filter(|_| kubernetes);
    let plan =
        Plan { kubernetes, agent_flags: flags.map(str::to_owned).collect(), ..crate::plan(folder.path(), clusters) };
    run_with(plan, steps);
}

fn run_with(plan: Plan, steps: &[Step]) {
    let mut mesh = crate::mesh(plan).expect("the mesh comes up");
    for (name, step) in steps {
        let began = std::time::Instant::now();
        step(&mut mesh).context(*name).unwrap_or_else(|error| panic!("{error:#}"));
        println!("{name}: {:.1?}", began.elapsed());
    }
}

#[test]
fn objects_of_a_directory_take_effect() {
    run(false, &[("objects", source::objects_take_effect)]);
}

#[test]
fn agents_follow_a_kubernetes_api_server_and_outlive_it() {
    run(
        true,
        &[
            ("ranges", source::nodes_have_the_ranges_of_their_objects),
            ("objects", source::objects_take_effect),
            ("outage", source::an_outage_changes_nothing),
            ("restore", source::a_restored_api_server_deletes_nothing_and_is_followed),
        ],
    );
}

#[test]
fn kubernetes_gets_status_events_and_objects_with_the_rights_of_the_chart() {
    run(
        true,
        &[
            ("pods", writes::pods_get_objects),
            ("nodes", writes::a_node_is_opened_when_its_agent_is_ready),
            ("pools", pools::services_get_addresses_and_foreign_ones_stay),
            ("verdicts", writes::authors_learn_what_became_of_their_objects),
            ("schemas", release::nonsense_is_no_policy),
            ("certificates", release::certificates_outlive_upgrades),
            ("warnings", writes::lost_and_unmanaged_pods_are_found),
            ("stale objects", writes::ciliums_objects_follow_what_is_true),
            ("optional kinds", rights::install_optional_kinds),
            ("identities", identities::existing_objects_keep_their_numbers),
            ("mesh", rights::watch_files_of_the_mesh),
            ("rights", rights::each_right_is_used_and_none_is_missing),
            ("redirects", rights::a_policy_without_effect_raises_an_alarm),
            ("deleted node", writes::a_deleted_node_is_gone_once_its_agent_is),
        ],
    );
}

#[test]
fn two_clusters_share_services_and_are_managed_by_commands() {
    run_on(
        2,
        true,
        &[
            ("imports", multi_cluster::an_export_is_reached_through_an_import_in_every_cluster),
            ("conflicts", multi_cluster::a_conflict_is_told_to_both_and_ends_with_its_export),
            ("headless", multi_cluster::headless_services_get_the_names_of_remote_pods),
            ("CoreDNS", coredns::coredns_is_set_up_for_imports),
            ("unexport", multi_cluster::a_lost_cluster_keeps_its_objects_and_an_ended_export_leaves_none),
            ("refusals", clustermesh::clusters_that_do_not_fit_are_refused),
            ("values", clustermesh::enable_and_connect_write_values_that_arrive_at_once),
            ("policies", clustermesh::policies_that_name_no_cluster_are_listed),
            ("status", laptop::status_and_bugtool_show_a_cluster),
            ("proxy", laptop::a_proxy_is_used_where_kubectl_would_use_it),
            ("install", laptop::install_finds_values_and_upgrade_keeps_them),
        ],
    );
}

#[test]
fn the_operator_serves_ingresses_with_the_rights_of_the_chart() {
    let Some(_machine) = crate::lock_machine("kubernetes_api") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let flags = ["--enable-ingress-controller", "--loadbalancer-l7=envoy"].map(str::to_owned).to_vec();
    let helm_values = "ingressController.enabled=true,loadBalancer.l7.backend=envoy,kubeProxyReplacement=true,k8sServiceHost=localhost,k8sServicePort=6443".to_owned();
    run_with(
        Plan {
            kubernetes: true,
            agent_flags: flags.clone(),
            operator_flags: flags,
            helm_values,
            ..crate::plan(folder.path(), 2)
        },
        &[
            ("BookInfo", ingress::bookinfo_is_served_by_two_clusters),
            ("Secrets", ingress::secrets_are_copied_while_they_are_needed),
            ("mistakes", ingress::authors_learn_of_their_mistakes),
            ("host network", ingress::nodes_listen_themselves),
        ],
    );
}

fn run_gateways(clusters: u32, steps: &[Step]) {
    let Some(_machine) = crate::lock_machine("kubernetes_api") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let flags = ["--enable-gateway-api", "--gateway-api-secrets-namespace=gateway-secrets"].map(str::to_owned).to_vec();
    let agent_flags = [&flags[..], &["--clustermesh-failover-after=10s".to_owned()]].concat();
    let helm_values = "gatewayAPI.enabled=true,gatewayAPI.secretsNamespace.name=gateway-secrets".to_owned();
    let plan = Plan {
        kubernetes: true,
        agent_flags,
        operator_flags: flags,
        helm_values,
        ..crate::plan(folder.path(), clusters)
    };
    run_with(plan, &[&[("definitions", gateways::definitions_are_missed_and_picked_up as _)], steps].concat());
}

#[test]
#[ignore = "needs --long: it takes five minutes beside other tests"]
fn the_operator_serves_gateways_with_the_rights_of_the_chart() {
    run_gateways(
        2,
        &[
            ("canary", gateways::a_canary_moves_to_another_cluster_which_dies),
            ("import", gateways::an_import_is_a_backend),
            ("status", gateways::status_follows_the_objects_and_spares_other_controllers),
            ("host network", gateways::nodes_listen_themselves),
        ],
    );
}

#[test]
#[ignore = "needs --long: it writes a thousand routes"]
fn many_routes_on_many_gateways() {
    run_gateways(1, &[("many routes", many_routes::change_without_a_failed_request)]);
}

#[test]
fn bgp_objects_get_their_status_with_the_rights_of_the_chart() {
    let Some(_machine) = crate::lock_machine("kubernetes_api") else { return };
    let folder = tempfile::tempdir().expect("a temporary folder");
    let flags = |more: &[&str]| {
        more.iter().chain(&["--enable-bgp-control-plane", "--ipam=multi-pool"]).map(ToString::to_string).collect()
    };
    run_with(
        Plan {
            kubernetes: true,
            agent_flags: flags(&[]),
            operator_flags: flags(&[
                "--bgp-router-id-allocation-mode=ip-pool",
                "--bgp-router-id-allocation-ip-pool=10.255.0.0/24",
                "--cluster-pool-ipv4-cidr=10.1.0.0/16",
            ]),
            helm_values: "bgpControlPlane.enabled=true".to_owned(),
            ..crate::plan(folder.path(), 1)
        },
        &[("sessions", bgp::nodes_peer_and_report), ("mistakes", bgp::mistakes_are_told_and_end_no_session)],
    );
}
