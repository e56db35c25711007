//! Tests Services of every kind and the ways out of a cluster, with real sockets and in both families.

mod announcements;
mod authentication;
mod balancing;
mod bgp;
mod cluster;
mod devices;
mod dns;
mod egress_gateway;
mod encryption;
mod fast_paths;
mod fragments;
mod from_cilium;
mod host_firewall;
mod http;
mod ingress;
mod kernel_features;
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

use self::cluster::Cluster;

/// The second argument says whether to use IPv6.
type Check = (&'static str, fn(&Cluster, bool) -> Result<()>);
type Step = (&'static str, fn(&Cluster) -> Result<()>);

#[test]
fn beside_kube_proxy_pods_get_what_services_promise() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cluster = Cluster::start(&[]).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("large datagrams", fragments::large_datagrams),
            ("fragments in any order", fragments::in_any_order),
            ("early fragments", fragments::early_ones_arrive_once_or_never),
            ("fragments on two CPUs", fragments::on_two_cpus),
            ("packets of Cilium", from_cilium::packets_arrive_with_their_identity),
            ("refusals", pods::refusals),
            ("translations in the monitor", pods::monitor),
            ("affinity and internal traffic policy", pods::selection),
            ("one port for two services", pods::one_port_for_two_services),
            ("node ports of kube-proxy", outside::through_netfilter),
        ],
    );
    underlay::mtu_follows(&cluster, 50)
        .and_then(|()| underlay::address_changes(&cluster, false))
        .expect("the underlay changes");
}

#[test]
fn beside_the_real_kube_proxy_both_directions_of_every_flow_take_one_way() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cgroup = testbed::Cgroup::enter().expect("a cgroup for this test");
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let flags = ["--enable-host-port", "--enable-ipv4-masquerade", "--enable-ipv6-masquerade", &root];
    let mut cluster = Cluster::start_with(true, &flags).expect("the cluster comes up");
    kube_proxy::start(&mut cluster).and_then(|()| strict_network::enforce(&cluster)).expect("the nodes are set up");
    check(
        &cluster,
        &[
            ("pods to other nodes", strict_network::pods_reach_nodes_masqueraded),
            ("backends on nodes", kube_proxy::backends_on_nodes),
            ("nodes to cluster IPs", kube_proxy::nodes_reach_cluster_ips),
            ("the traffic policy Local", kube_proxy::traffic_policy_local),
            ("host ports", outside::host_ports),
            ("HTTP rules behind Services", http::ways::through_services),
        ],
    );
}

#[test]
fn policies_follow_services_groups_nodes_and_the_api_server() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cluster = Cluster::start(&["--envoy-program=/nonexistent"]).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("kinds of policies", policy::kinds_add_up_and_deny_wins),
            ("an ipBlock of pods", policy::an_ip_block_of_pods_is_named),
            ("references", policy::references_follow_their_objects),
            ("kube-apiserver", policy::the_api_server_is_where_its_endpoints_are),
            ("fromNodes", policy::nodes_are_selected_by_labels),
            ("named ports", policy::named_ports_are_those_of_each_pod),
        ],
    );
    strict_network::enforce(&cluster).expect("the nodes are set up");
    check(&cluster, &[("pods to other nodes", strict_network::pods_reach_nodes_through_the_tunnel)]);
    policy::http_rules_close_their_port(&cluster).unwrap_or_else(|error| panic!("HTTP rules: {error:#}"));
}

#[test]
fn a_node_needs_neither_kube_proxy_nor_iptables() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cgroup = testbed::Cgroup::enter().expect("a cgroup for this test");
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let healthz = "--kube-proxy-replacement-healthz-bind-address=0.0.0.0:10256";
    let flags = ["--kube-proxy-replacement", "--enable-ipv4-masquerade", "--enable-ipv6-masquerade", healthz, &root];
    let mut cluster = Cluster::start(&flags).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("node ports", outside::node_ports),
            ("backends on the host's network", outside::host_backends),
            ("load balancers", outside::load_balancers),
            ("host ports", outside::host_ports),
            ("masquerading", outside::masquerading),
            ("pods to other nodes", strict_network::pods_reach_nodes_masqueraded),
            ("the node's own processes", node::sockets),
            ("sockets that are bound", node::bound_sockets_keep_their_address),
            ("further addresses and the health port", outside::further_addresses),
            ("HTTP rules behind Services", http::ways::through_services),
            ("HTTP rules to the outside", http::ways::to_the_outside),
        ],
    );
    node::new_device(&cluster).unwrap_or_else(|error| panic!("a new device: {error:#}"));
    node::restarts(&mut cluster).unwrap_or_else(|error| panic!("restarts: {error:#}"));
}

#[test]
fn the_dns_proxy_serves_pods() {
    let Some(_machine) = crate::lock_machine("DNS") else { return };
    let cluster = Cluster::start(&[]).expect("the cluster comes up");
    let checks: [Check; 3] = [
        ("servers everywhere", dns::is_transparent),
        ("unreadable messages", dns::messages::unreadable),
        ("many at once", dns::messages::many_at_once),
    ];
    check(&cluster, &checks);
}

#[test]
fn names_open_their_addresses_and_outlive_the_agent() {
    let Some(_machine) = crate::lock_machine("DNS") else { return };
    let mut cluster = Cluster::start(&dns::names::FLAGS).expect("the cluster comes up");
    let server = dns::names::prepare(&cluster).expect("the hosts outside come up");
    check(&cluster, &[("toFQDNs", dns::names::answers_open_their_addresses)]);
    dns::names::with_glibc_and_dnsmasq(&mut cluster).unwrap_or_else(|error| panic!("glibc: {error:#}"));
    dns::names::outlive_the_agent(&mut cluster, &server).unwrap_or_else(|error| panic!("restart: {error:#}"));
    dns::names::a_taken_port_is_an_alarm_until_it_is_free(&mut cluster).unwrap_or_else(|error| panic!("{error:#}"));
    if std::env::var_os("CAUSEWAY_TEST_LONG").is_some() {
        dns::names::expire_unless_in_use(&cluster).unwrap_or_else(|error| panic!("expiry: {error:#}"));
    }
}

#[test]
fn envoy_applies_http_rules_and_changes_nothing_else() {
    let Some(_machine) = crate::lock_machine("HTTP") else { return };
    let cluster = Cluster::start(&http::FLAGS).expect("the cluster comes up");
    run(
        &cluster,
        &[
            ("the union of rules", http::rules::add_up),
            ("random rules", http::random::get_the_same_verdicts),
            ("headers", http::rules::headers_are_changed),
            ("open connections", http::rules::hold_for_open_connections),
            ("a refused rule", http::rules::a_refused_one_closes_only_its_listener),
            ("protocols", http::protocols::pass),
            ("gRPC", http::protocols::grpc_streams),
            ("TLS", http::tls::is_named_ended_and_begun),
            ("own ports", http::ways::nobody_reaches_a_listener),
            ("Hubble and metrics", http::seen::in_flows_and_metrics),
        ],
    );
    check(&cluster, &[("between pods", http::ways::between_pods), ("reused ports", http::ways::ports_are_used_again)]);
}

#[test]
fn no_forbidden_request_is_answered_while_envoy_agents_and_rules_come_and_go() {
    let Some(_machine) = crate::lock_machine("HTTP") else { return };
    let mut cluster = Cluster::start(&[]).expect("the cluster comes up");
    http::outages::survive(&mut cluster).unwrap_or_else(|error| panic!("{error:#}"));
}

#[test]
fn envoy_serves_ingresses_and_configurations() {
    let Some(_machine) = crate::lock_machine("Ingress") else { return };
    let cgroup = testbed::Cgroup::enter().expect("a cgroup for this test");
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let flags =
        ["--kube-proxy-replacement", "--enable-ipv4-masquerade", "--enable-ipv6-masquerade", "--enable-hubble", &root];
    let mut cluster = Cluster::start(&[&flags[..], &ingress::FLAGS].concat()).expect("the cluster comes up");
    let _servers = ingress::prepare(&cluster).expect("the backends come up");
    check(
        &cluster,
        &[
            ("ways", ingress::ways::from_everywhere),
            ("policy", ingress::ways::policy_sees_two_hops),
            ("the ingress address", ingress::ways::nothing_else_is_reached_at_the_ingress_address),
            ("balancing by request", ingress::balancing::keeps_the_source_and_its_policy),
        ],
    );
    run(
        &cluster,
        &[
            ("hosts and paths", ingress::routes::hosts_and_paths),
            ("shared", ingress::routes::shared_ones_add_up_and_a_mistake_stays_with_its_own),
            ("TLS", ingress::tls::is_ended_or_passed_on),
            ("gRPC", ingress::balancing::spreads_the_calls_of_one_grpc_connection),
            ("configurations", ingress::configs::take_their_services_and_harm_no_other),
            ("a rule's listener", ingress::configs::get_the_connections_of_a_rule),
        ],
    );
    ingress::ways::outlive_agents_and_changes(&mut cluster).unwrap_or_else(|error| panic!("outages: {error:#}"));
}

#[test]
fn envoy_serves_gateways_and_routes_between_pods() {
    use self::ingress::gateways;
    let Some(_machine) = crate::lock_machine("Gateway API") else { return };
    let cgroup = testbed::Cgroup::enter().expect("a cgroup for this test");
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let cluster =
        Cluster::start(&["--kube-proxy-replacement", "--enable-gateway-api", &root]).expect("the cluster comes up");
    let _servers = ingress::prepare(&cluster).expect("the backends come up");
    run(
        &cluster,
        &[
            ("the manual", gateways::the_example_of_the_manual_works),
            ("routes", gateways::requests_go_where_the_specification_says),
            ("TLS", gateways::listeners_for_tls_do_not_disturb_each_other),
            ("parameters", gateways::a_class_has_parameters),
            ("mistakes", gateways::mistakes_and_changes_cost_no_other_route_a_request),
        ],
    );
    check(
        &cluster,
        &[
            ("TCP and UDP", gateways::streams_and_datagrams_follow_their_backends),
            ("between pods", gateways::a_service_as_parent_keeps_the_source_and_its_policy),
        ],
    );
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
const AT_THE_EDGE: [Check; 4] = [
    ("DSR", balancing::direct_return),
    ("XDP", balancing::xdp),
    ("XDP selects backends", fast_paths::xdp::selects_backends),
    ("the node's processes, per packet", node::per_packet),
];

#[test]
fn nodes_are_load_balancers_gateways_and_their_own_firewalls() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let more = [
        "--bpf-lb-algorithm-annotation",
        "--enable-egress-gateway",
        "--enable-host-firewall",
        "--enable-l2-announcements",
        "--l2-announcements-lease-duration=3s",
        "--l2-announcements-retry-period=200ms",
    ];
    let mut cluster = Cluster::start(&[EDGE, more].concat()).expect("the cluster comes up");
    balancing::prepare_for_xdp(&cluster).expect("ethtool works");
    let checks: [Check; 7] = [
        ("pods to other nodes", strict_network::pods_reach_nodes_through_the_tunnel),
        ("node ports through the tunnel", strict_network::pods_reach_node_ports),
        ("Maglev", balancing::maglev),
        ("egress gateway", egress_gateway::selected_pods_get_its_address),
        ("host firewall", host_firewall::only_allowed_peers_pass),
        ("DNS proxy", dns::passes_gateways_and_firewalls),
        ("HTTP rules", http::ways::between_pods),
    ];
    check(&cluster, &[&AT_THE_EDGE[..], &checks].concat());
    announcements::an_address_from_a_pool_moves_when_its_node_dies(&mut cluster).expect("announcements");
}

#[test]
fn native_routing_needs_no_tunnel() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cluster =
        Cluster::start(&[&EDGE[..], &["--routing-mode=native", "--auto-direct-node-routes"], &ingress::FLAGS].concat())
            .expect("the cluster comes up");
    balancing::prepare_for_xdp(&cluster).expect("ethtool works");
    check(
        &cluster,
        &[("pods", underlay::native), ("DNS proxy", dns::is_transparent), ("HTTP rules", http::ways::between_pods)],
    );
    check(&cluster, &AT_THE_EDGE);
    let _servers = ingress::prepare(&cluster).expect("the backends come up");
    check(
        &cluster,
        &[
            ("Ingress", ingress::ways::from_everywhere),
            ("by request", ingress::balancing::keeps_the_source_and_its_policy),
        ],
    );
    if fast_paths::is_older_than([5, 18]) {
        println!("SKIP XDP with jumbo frames: before Linux 5.18 a veth pair with XDP refuses such an MTU");
    } else {
        check(&cluster, &[("XDP with jumbo frames", balancing::xdp_with_jumbo_frames)]);
    }
}

#[test]
fn the_tunnel_runs_over_ipv6() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cluster =
        Cluster::start(&["--underlay-protocol=ipv6", "--policy-deny-response=icmp"]).expect("the cluster comes up");
    check(&cluster, &[("pods", underlay::over_ipv6), ("denied connections", policy::denied_connections_are_refused)]);
    underlay::address_changes(&cluster, true).expect("the node gets another address");
}

#[test]
fn every_device_and_address_of_a_node_is_served() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let more = ["--enable-host-firewall", "--enable-l2-announcements", "--l2-announcements-retry-period=200ms"];
    let mut cluster = Cluster::with_sites(2, 1, &[&EDGE[..4], &more].concat()).expect("the cluster comes up");
    announcements::go_on_without_the_agent(&mut cluster).unwrap_or_else(|error| panic!("announcements: {error:#}"));
    check(
        &cluster,
        &[
            ("macvlan", devices::a_guest_is_not_the_node),
            ("a VPN", devices::without_ethernet),
            ("a new address", devices::the_source_changes),
            ("host ports at floating addresses", devices::host_ports_make_way_for_load_balancers),
            ("host firewall", host_firewall::covers_every_way_in),
            ("routing loops", devices::a_load_balancers_address_never_loops),
            ("too many addresses", devices::addresses_that_are_left_out_are_named),
        ],
    );
    devices::options_narrow_it_down(&mut cluster).unwrap_or_else(|error| panic!("options: {error:#}"));
}

#[test]
fn connections_live_as_long_as_their_ends_want() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let more = ["--bpf-lb-algorithm-annotation", "--enable-egress-gateway"];
    let flags = [&EDGE[..5], &more, &long_connections::FLAGS].concat();
    let mut cluster = Cluster::with_sites(3, 1, &flags).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("backends that are not ready", long_connections::a_backend_that_is_not_ready_keeps_them),
            ("half-closed", long_connections::a_half_closed_one_keeps_its_backend),
            ("DSR's replies", balancing::direct_replies_have_the_address_that_the_client_knows),
            ("DSR and path MTU", balancing::path_mtu_is_learnt_through_any_node),
            ("egress gateway at a second card", egress_gateway::leaves_through_a_second_card),
            ("a flood of datagrams", long_connections::datagrams_do_not_evict_them),
        ],
    );
    egress_gateway::another_node_takes_over(&mut cluster).unwrap_or_else(|error| panic!("failover: {error:#}"));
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

fn check(cluster: &Cluster, checks: &[Check]) {
    let run = |(name, check): &Check| {
        println!("checking: {name}");
        [4, 6].map(|family| check(cluster, family == 6).with_context(|| format!("{name}, IPv{family}")))
    };
    let failures: Vec<String> =
        checks.iter().flat_map(run).filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Runs checks for which the family does not matter.
fn run(cluster: &Cluster, steps: &[Step]) {
    let results = steps.iter().map(|(name, step)| step(cluster).context(*name));
    let failures: Vec<String> = results.filter_map(Result::err).map(|error| format!("{error:#}")).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
