//! Tests Services of every kind and the ways out of a cluster, with real sockets and in both families.

mod announcements;
mod authentication;
mod balancing;
mod bgp;
mod cluster;
mod defaults;
mod devices;
mod dns;
pub(crate) mod drops;
mod egress_gateway;
pub(crate) mod encryption;
mod fast_paths;
mod fragments;
mod from_cilium;
mod host_firewall;
mod http;
mod ingress;
pub(crate) mod kernel_features;
mod kube_proxy;
mod local_redirects;
mod long_connections;
mod model;
mod node;
mod outside;
mod packets;
pub(crate) mod peer;
mod pods;
mod policy;
mod site;
mod strict_network;
mod underlay;

use anyhow::{Context, Result};

use self::cluster::{Cluster, OWN_CGROUP};
use crate::steps::Steps;

#[test]
fn beside_kube_proxy_pods_get_what_services_promise() {
    Steps::on(|| Cluster::start(&[]))
        .in_both_families("large datagrams", fragments::large_datagrams)
        .in_both_families("fragments in any order", fragments::in_any_order)
        .in_both_families("early fragments", fragments::early_ones_arrive_once_or_never)
        .in_both_families("fragments on two CPUs", fragments::on_two_cpus)
        .in_both_families("packets of Cilium", from_cilium::packets_arrive_with_their_identity)
        .in_both_families("refusals", pods::refusals)
        .in_both_families("translations in the monitor", pods::monitor)
        .in_both_families("affinity and internal traffic policy", pods::selection)
        .in_both_families("one port for two services", pods::one_port_for_two_services)
        .in_both_families("node ports of kube-proxy", outside::through_netfilter)
        .step("silence is no drop", drops::the_silence_of_a_firewall_is_none)
        .step("another MTU", |cluster| underlay::mtu_follows(cluster, 50))
        .destructive_step("another address", |cluster| underlay::address_changes(cluster, false))
        .run();
}

#[test]
fn beside_the_real_kube_proxy_both_directions_of_every_flow_take_one_way() {
    let flags = ["--enable-host-port", "--enable-ipv4-masquerade", "--enable-ipv6-masquerade", OWN_CGROUP];
    Steps::on(|| Cluster::start_with(true, &flags))
        .stage_mut("kube-proxy", kube_proxy::start)
        .stage("a strict network", strict_network::enforce)
        .in_both_families("pods to other nodes", strict_network::pods_reach_nodes_masqueraded)
        .in_both_families("backends on nodes", kube_proxy::backends_on_nodes)
        .in_both_families("nodes to cluster IPs", kube_proxy::nodes_reach_cluster_ips)
        .in_both_families("the traffic policy Local", kube_proxy::traffic_policy_local)
        .in_both_families("host ports", outside::host_ports)
        .in_both_families("HTTP rules behind Services", http::ways::through_services)
        .run();
}

#[test]
fn policies_follow_services_groups_nodes_and_the_api_server() {
    Steps::on(|| Cluster::start(&["--envoy-program=/nonexistent"]))
        .step("an empty rule", policy::an_empty_rule_denies_all)
        .in_both_families("kinds of policies", policy::kinds_add_up_and_deny_wins)
        .in_both_families("an ipBlock of pods", policy::an_ip_block_of_pods_is_named)
        .in_both_families("references", policy::references_follow_their_objects)
        .in_both_families("kube-apiserver", policy::the_api_server_is_where_its_endpoints_are)
        .in_both_families("fromNodes", policy::nodes_are_selected_by_labels)
        .in_both_families("named ports", policy::named_ports_are_those_of_each_pod)
        .stage("a strict network", strict_network::enforce)
        .in_both_families("pods to other nodes", strict_network::pods_reach_nodes_through_the_tunnel)
        .step("HTTP rules without Envoy", policy::http_rules_close_their_port)
        .run();
}

#[test]
fn a_node_needs_neither_kube_proxy_nor_iptables() {
    let healthz = "--kube-proxy-replacement-healthz-bind-address=0.0.0.0:10256";
    let flags =
        ["--kube-proxy-replacement", "--enable-ipv4-masquerade", "--enable-ipv6-masquerade", healthz, OWN_CGROUP];
    Steps::on(|| Cluster::start(&flags))
        .in_both_families("node ports", outside::node_ports)
        .in_both_families("backends on the host's network", outside::host_backends)
        .in_both_families("load balancers", outside::load_balancers)
        .in_both_families("annotations that restrict", outside::annotations_restrict_services)
        .in_both_families("host ports", outside::host_ports)
        .in_both_families("masquerading", outside::masquerading)
        .in_both_families("the node's own ports", outside::a_translation_leaves_the_node_its_own_ports)
        .in_both_families("pods to other nodes", strict_network::pods_reach_nodes_masqueraded)
        .in_both_families("the node's own processes", node::sockets)
        .in_both_families("sockets that are bound", node::bound_sockets_keep_their_address)
        .in_both_families("further addresses and the health port", outside::further_addresses)
        .in_both_families("HTTP rules behind Services", http::ways::through_services)
        .in_both_families("HTTP rules to the outside", http::ways::to_the_outside)
        .step_mut("old ports and a narrow link", http::old_ports::learn_the_path_mtu)
        .step("a new device", node::new_device)
        .step_mut("the defaults of 0.2.0", defaults::those_of_0_2_keep_its_ways)
        .destructive_step("restarts", node::restarts)
        .run();
}

#[test]
fn the_dns_proxy_serves_pods() {
    Steps::on(|| Cluster::start(&[]))
        .in_both_families("servers everywhere", dns::is_transparent)
        .in_both_families("unreadable messages", dns::messages::unreadable)
        .in_both_families("many at once", dns::messages::many_at_once)
        .run();
}

#[test]
fn names_open_their_addresses_and_outlive_the_agent() {
    use self::dns::names;
    let with_name_server = || {
        let cluster = Cluster::start(&names::FLAGS)?;
        let server = names::prepare(&cluster)?;
        Ok((server, cluster))
    };
    Steps::on(with_name_server)
        .step("toFQDNs", |(_, cluster)| both_families(|ipv6| names::answers_open_their_addresses(cluster, ipv6)))
        .step_mut("glibc", |(_, cluster)| names::with_glibc_and_dnsmasq(cluster))
        // It also adds the routes by which the host outside answers.
        .stage_mut("a restart", |(server, cluster)| names::outlive_the_agent(cluster, server))
        .step_mut("a port that is taken", |(_, cluster)| names::a_taken_port_is_an_alarm_until_it_is_free(cluster))
        // --long: the step "expiry", which waits two minutes.
        .long_step("expiry", |(_, cluster)| names::expire_unless_in_use(cluster))
        .run();
}

#[test]
fn envoy_applies_http_rules_and_changes_nothing_else() {
    Steps::on(|| Cluster::start(&http::FLAGS))
        .step("the union of rules", http::rules::add_up)
        .step("random rules", http::random::get_the_same_verdicts)
        .step("headers", http::rules::headers_are_changed)
        .step("open connections", http::rules::hold_for_open_connections)
        .step("a refused rule", http::rules::a_refused_one_closes_only_its_listener)
        .step("Hubble and metrics", http::seen::in_flows_and_metrics)
        // Its thousands of connections make flows long after it, which push others out of Hubble's memory.
        .step("protocols", http::protocols::pass)
        .step("gRPC", http::protocols::grpc_streams)
        .step("TLS", http::tls::is_named_ended_and_begun)
        .step("own ports", http::ways::nobody_reaches_a_listener)
        .step("clients that have gone", http::ways::the_servers_connection_ends_with_the_clients)
        .in_both_families("between pods", http::ways::between_pods)
        .in_both_families("reused ports", http::ways::ports_are_used_again)
        .in_both_families("ports from before the rule", http::old_ports::are_used_again)
        .run();
}

#[test]
fn no_forbidden_request_is_answered_while_envoy_agents_and_rules_come_and_go() {
    Steps::on(|| Cluster::start(&[])).destructive_step("outages", http::outages::survive).run();
}

#[test]
fn envoy_serves_ingresses_and_configurations() {
    let flags = [
        "--kube-proxy-replacement",
        "--enable-ipv4-masquerade",
        "--enable-ipv6-masquerade",
        "--enable-hubble",
        "--proxy-prometheus-port=9964",
        OWN_CGROUP,
    ];
    Steps::on(|| Cluster::start(&[&flags[..], &ingress::FLAGS].concat()))
        .stage_mut("backends", ingress::prepare)
        .in_both_families("ways", ingress::ways::from_everywhere)
        .in_both_families("policy", ingress::ways::policy_sees_two_hops)
        .in_both_families("the ingress address", ingress::ways::nothing_else_is_reached_at_the_ingress_address)
        .in_both_families("balancing by request", ingress::balancing::keeps_the_source_and_its_policy)
        .in_both_families("ports from before the rule", http::old_ports::are_used_again_at_backends)
        .step("hosts and paths", ingress::routes::hosts_and_paths)
        .step("shared", ingress::routes::shared_ones_add_up_and_a_mistake_stays_with_its_own)
        .step("TLS", ingress::tls::is_ended_or_passed_on)
        .step("tenants' TLS", ingress::tls::of_one_namespace_harms_no_other)
        .step("gRPC", ingress::balancing::spreads_the_calls_of_one_grpc_connection)
        .step("configurations", ingress::configs::take_their_services_and_harm_no_other)
        .step("refused clusters", ingress::configs::with_refused_clusters_hold_no_change_back)
        .step("refused routes", ingress::configs::that_are_shared_lose_only_refused_routes)
        .step("calls for authorisation", ingress::configs::ask_for_authorisation_as_their_client)
        .step("calls by gRPC", ingress::configs::call_by_grpc_as_their_client)
        .step("limits", ingress::configs::of_a_namespace_are_limited)
        .step_mut("limits of backends", ingress::configs::and_their_backends_are_limited)
        .step("limits of rules", ingress::configs::and_rules_of_a_namespace_are_limited)
        .step("limits of TLS in rules", ingress::tls::that_rules_begin_is_limited)
        .step("the host's network", ingress::configs::on_the_hosts_network_warn_of_the_policy_that_they_pass)
        .step("keys for JWT", ingress::configs::wait_for_no_keys)
        .step("a rule's listener", ingress::configs::get_the_connections_of_a_rule)
        .step("a rule's listener and other peers", ingress::configs::of_a_rule_meet_the_http_rules_for_other_peers)
        .step("statistics by headers", ingress::configs::name_no_statistics_by_headers)
        .step("a loop", ingress::configs::lead_envoy_not_to_itself)
        .step("a crash", ingress::configs::that_make_envoy_crash_are_withheld)
        .destructive_step("outages", ingress::ways::outlive_agents_and_changes)
        .run();
}

#[test]
fn envoy_serves_gateways_and_routes_between_pods() {
    use self::ingress::gateways;
    Steps::on(|| Cluster::start(&["--kube-proxy-replacement", "--enable-gateway-api", OWN_CGROUP]))
        .stage_mut("backends", ingress::prepare)
        .step("the manual", gateways::the_example_of_the_manual_works)
        .step("routes", gateways::requests_go_where_the_specification_says)
        .step("TLS", gateways::listeners_for_tls_do_not_disturb_each_other)
        .step("a bad Secret beside a good one", ingress::tls::that_envoy_refuses_is_not_blamed_on_another_listener)
        .step("parameters", gateways::a_class_has_parameters)
        .step("mistakes", gateways::mistakes_and_changes_cost_no_other_route_a_request)
        .in_both_families("TCP and UDP", gateways::streams_and_datagrams_follow_their_backends)
        .in_both_families("between pods", gateways::a_service_as_parent_keeps_the_source_and_its_policy)
        .in_both_families("mirrors", gateways::a_mirror_meets_the_policy_of_its_client)
        .step("a tenant's GRPCRoute", gateways::a_first_grpc_route_cuts_no_connection)
        .run();
}

/// The cgroup is missing on purpose.
const EDGE: [&str; 6] = [
    "--kube-proxy-replacement",
    "--cgroup-root=/nonexistent",
    "--enable-ipv4-masquerade",
    "--enable-ipv6-masquerade",
    "--bpf-lb-mode-annotation",
    "--bpf-lb-acceleration=native",
];

/// The steps for every cluster with the flags [`EDGE`].
fn at_the_edge(steps: Steps<'_, Cluster>) -> Steps<'_, Cluster> {
    steps
        .stage("devices for XDP", balancing::prepare_for_xdp)
        .in_both_families("DSR", balancing::direct_return)
        .in_both_families("XDP", balancing::xdp)
        .in_both_families("XDP selects backends", fast_paths::xdp::selects_backends)
        .in_both_families("the node's processes, per packet", node::per_packet)
}

#[test]
fn nodes_are_load_balancers_gateways_and_their_own_firewalls() {
    let more = [
        "--bpf-lb-algorithm-annotation",
        "--enable-egress-gateway",
        "--enable-host-firewall",
        "--enable-l2-announcements",
        "--l2-announcements-lease-duration=3s",
        "--l2-announcements-retry-period=200ms",
    ];
    at_the_edge(Steps::on(|| Cluster::start(&[EDGE, more].concat())))
        .in_both_families("pods to other nodes", strict_network::pods_reach_nodes_through_the_tunnel)
        .in_both_families("node ports through the tunnel", strict_network::pods_reach_node_ports)
        .in_both_families("Maglev", balancing::maglev)
        .in_both_families("egress gateway", egress_gateway::selected_pods_get_its_address)
        .in_both_families("open flows and gateways", egress_gateway::connections_keep_their_way_and_datagrams_follow)
        .in_both_families("host firewall", host_firewall::only_allowed_peers_pass)
        .in_both_families("DNS proxy", dns::passes_gateways_and_firewalls)
        .in_both_families("HTTP rules", http::ways::between_pods)
        .destructive_step("announcements", announcements::an_address_from_a_pool_moves_when_its_node_dies)
        .run();
}

#[test]
fn native_routing_needs_no_tunnel() {
    let flags = [&EDGE[..], &["--routing-mode=native", "--auto-direct-node-routes"], &ingress::FLAGS].concat();
    let with_jumbo_frames = |cluster: &Cluster, ipv6| {
        if fast_paths::is_older_than([5, 18]) {
            println!("SKIP XDP with jumbo frames: before Linux 5.18 a veth pair with XDP refuses such an MTU");
            return Ok(());
        }
        balancing::xdp_with_jumbo_frames(cluster, ipv6)
    };
    at_the_edge(Steps::on(|| Cluster::start(&flags)))
        .in_both_families("pods", underlay::native)
        .in_both_families("DNS proxy", dns::is_transparent)
        .in_both_families("HTTP rules", http::ways::between_pods)
        .stage_mut("backends", ingress::prepare)
        .in_both_families("Ingress", ingress::ways::from_everywhere)
        .in_both_families("by request", ingress::balancing::keeps_the_source_and_its_policy)
        .in_both_families("XDP with jumbo frames", with_jumbo_frames)
        .run();
}

#[test]
fn the_tunnel_runs_over_ipv6() {
    Steps::on(|| Cluster::start(&["--underlay-protocol=ipv6", "--policy-deny-response=icmp"]))
        .in_both_families("pods", underlay::over_ipv6)
        .in_both_families("denied connections", policy::denied_connections_are_refused)
        .destructive_step("another address", |cluster| underlay::address_changes(cluster, true))
        .run();
}

#[test]
fn every_device_and_address_of_a_node_is_served() {
    let more = ["--enable-host-firewall", "--enable-l2-announcements", "--l2-announcements-retry-period=200ms"];
    Steps::on(|| Cluster::with_sites(2, 1, &[&EDGE[..4], &more].concat()))
        .step_mut("announcements", announcements::go_on_without_the_agent)
        .in_both_families("macvlan", devices::a_guest_is_not_the_node)
        .in_both_families("a VPN", devices::without_ethernet)
        .in_both_families("a new address", devices::the_source_changes)
        .in_both_families("host ports at floating addresses", devices::host_ports_make_way_for_load_balancers)
        .in_both_families("host firewall", host_firewall::covers_every_way_in)
        .in_both_families("routing loops", devices::a_load_balancers_address_never_loops)
        .in_both_families("a machine with an external IP", devices::a_machine_behind_the_node_keeps_its_other_ports)
        .in_both_families("too many addresses", devices::addresses_that_are_left_out_are_named)
        .step_mut("the defaults of 0.2.0", defaults::those_of_0_2_keep_its_devices_and_its_address)
        .destructive_step("options", devices::options_narrow_it_down)
        .run();
}

#[test]
fn connections_live_as_long_as_their_ends_want() {
    let more = ["--bpf-lb-algorithm-annotation", "--enable-egress-gateway"];
    Steps::on(|| Cluster::with_sites(3, 1, &[&EDGE[..5], &more, &long_connections::FLAGS].concat()))
        .in_both_families("backends that are not ready", long_connections::a_backend_that_is_not_ready_keeps_them)
        .in_both_families("half-closed", long_connections::a_half_closed_one_keeps_its_backend)
        .in_both_families("DSR's replies", balancing::direct_replies_have_the_address_that_the_client_knows)
        .in_both_families("DSR and path MTU", balancing::path_mtu_is_learnt_through_any_node)
        .in_both_families("egress gateway at a second card", egress_gateway::leaves_through_a_second_card)
        .in_both_families("a flood of datagrams", long_connections::datagrams_do_not_evict_them)
        .destructive_step("failover", egress_gateway::another_node_takes_over)
        .run();
}

#[test]
fn random_networks_carry_what_the_model_says() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    model::judge(7..13).unwrap_or_else(|error| panic!("{error:#}"));
}

/// `CAUSEWAY_TEST_SEEDS=FIRST..END` tries others.
#[test]
#[ignore = "needs --long: 300 networks on 30 clusters"]
fn many_random_networks_carry_what_the_model_says() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let seeds = std::env::var("CAUSEWAY_TEST_SEEDS").unwrap_or_else(|_| "0..300".to_owned());
    let ends = seeds.split_once("..").and_then(|(first, end)| Some(first.parse().ok()?..end.parse().ok()?));
    model::judge(ends.expect("the seeds are FIRST..END")).unwrap_or_else(|error| panic!("{error:#}"));
}

/// Runs a check over IPv4, and then over IPv6. Its argument says which.
fn both_families(check: impl Fn(bool) -> Result<()>) -> Result<()> {
    check(false).context("IPv4")?;
    check(true).context("IPv6")
}
