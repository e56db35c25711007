//! Encryption between nodes, judged by a capture on the underlay and by what receivers get.

mod addresses;
mod by_hand;
mod faults;
mod forgery;
mod keys;
mod leaks;
mod life;
mod seen;
pub(super) mod ways;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::{Mesh, Metrics, processes_of, wait_until};

pub(crate) use self::keys::write_ipsec_key;
use super::cluster::{Cluster, OWN_CGROUP};
use super::{balancing, dns, egress_gateway, fragments, http, outside, strict_network};
use crate::steps::Steps;

/// Turning it on takes twice ten seconds with IPsec.
pub(crate) const CONVERGE: Duration = Duration::from_secs(90);

#[derive(Clone, PartialEq)]
enum Method {
    Wireguard,
    /// With its key file.
    Ipsec(PathBuf),
}

impl Method {
    fn ipsec(folder: &Path) -> Self {
        write_ipsec_key(&folder.join("keys"), 15).expect("a key file");
        Self::Ipsec(folder.join("keys"))
    }

    fn flags(&self) -> Vec<String> {
        match self {
            Self::Wireguard => vec!["--enable-wireguard".to_owned()],
            Self::Ipsec(file) => vec!["--enable-ipsec".to_owned(), format!("--ipsec-key-file={}", file.display())],
        }
    }

    /// Over veth, sender, capture and receiver share a packet's pages, and IPsec decrypts within them. A wire would copy.
    fn prepare(&self, mesh: &Mesh) -> Result<()> {
        let mut nodes = mesh.plan.clusters.iter().flat_map(|it| &it.nodes).filter(|_| *self != Self::Wireguard);
        nodes.try_for_each(|node| testbed::run(&node.netns, &["ethtool", "-K", "eth0", "sg", "off"]).map(drop))
    }

    /// A cluster whose nodes need neither kube-proxy nor iptables.
    fn at_the_edge(&self, more: &[&str]) -> Result<Cluster> {
        let edge = ["--kube-proxy-replacement", OWN_CGROUP, "--enable-ipv4-masquerade", "--enable-ipv6-masquerade"];
        self.cluster(&[&edge, more].concat())
    }

    fn cluster(&self, more: &[&str]) -> Result<Cluster> {
        let flags = self.flags();
        let cluster = Cluster::start(&[&Vec::from_iter(flags.iter().map(String::as_str)), more].concat())?;
        self.prepare(&cluster.mesh)?;
        wait_for_states(&cluster.mesh, &["east-1", "east-2"], &["encrypted"])?;
        Ok(cluster)
    }
}

#[test]
fn wireguard_leaves_nothing_to_read_or_forge() {
    Steps::on(|| Method::Wireguard.cluster(&[]))
        .step("pods", |cluster| ways::all_encrypted(cluster, 1500 - 95 - 50))
        .in_both_families("forged packets", forgery::forged_packets_are_dropped)
        .step("a deleted rule", faults::a_deleted_rule_comes_back)
        .step("an uplink that fails", faults::peers_return_from_an_uplink_that_fails)
        .step("a key that cannot be saved", keys::a_rotation_that_cannot_save_fails)
        .step_mut("a clone", faults::a_clone_is_never_reached_in_the_clear)
        .step_mut("clear destinations", addresses::only_an_option_opens_a_further_address_to_clear_packets)
        .step("priority", the_program_goes_before_other_work)
        .step_mut("a peer that is set up as Cilium does", by_hand::wireguard)
        .destructive_step("the doctor and the connectivity test", seen::faults)
        .run();
}

#[test]
fn wireguard_is_turned_on_and_rotated_in_a_running_mesh() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    life::run(&Method::Wireguard, folder.path()).unwrap_or_else(|error| panic!("{error:#}"));
}

#[test]
fn strict_mode_has_no_clear_phase() {
    Steps::on(|| Cluster::start(&[]))
        .stage_mut("a closed port", faults::strict_mode_meets_a_closed_port)
        .stage_mut("a lease that ends", faults::a_node_that_has_gone_stays_closed)
        .run();
}

#[test]
fn wireguard_follows_its_options_during_an_outage() {
    Steps::on(|| Cluster::start(&["--enable-ipv4-masquerade"]))
        .stage_mut("a blocked node in the beginning", faults::a_blocked_node_is_not_clear_in_the_beginning)
        .stage_mut("an exception and a range that are removed", faults::options_apply_though_a_cluster_cannot_be_read)
        .run();
}

#[test]
fn wireguard_covers_every_way_through_the_tunnel() {
    through_the_tunnel(&Method::Wireguard, 95);
}

#[test]
fn wireguard_covers_native_routing_and_nodes() {
    let more = ["--routing-mode=native", "--auto-direct-node-routes", "--encrypt-node", "--bpf-lb-mode-annotation"];
    Steps::on(|| Method::Wireguard.at_the_edge(&more))
        .stage("a strict filter", |cluster| {
            cluster.nodes.iter().try_for_each(|node| {
                node.run("sysctl -qw net.ipv4.conf.eth0.rp_filter=1")?;
                let is_loose = || node.run("grep -q 2 /proc/sys/net/ipv4/conf/eth0/rp_filter").map(drop);
                wait_until("the filter lets WireGuard's packets in", CONVERGE, is_loose)
            })
        })
        .step("pods", |cluster| ways::all_encrypted(cluster, 1500 - 95))
        .in_both_families("nodes", ways::between_nodes)
        .in_both_families("node ports", ways::node_ports)
        .in_both_families("a node's error", ways::an_error_passes_a_node_port)
        .in_both_families("backends on nodes", outside::host_backends)
        .in_both_families("masquerading", outside::masquerading)
        .in_both_families("DSR", balancing::direct_return)
        .in_both_families("DNS proxy", dns::is_transparent)
        .in_both_families("HTTP rules", http::ways::between_pods)
        .in_both_families("forged packets", forgery::forged_packets_are_dropped)
        .in_both_families("fragments", ways::encrypted_fragments_pass)
        .step("an external address", addresses::an_external_address_is_covered)
        .step("forged for a load balancer", forgery::a_load_balancer_takes_no_forged_packet)
        .step("a floating address", addresses::a_floating_address_is_covered)
        .step("a second subnet", addresses::a_second_subnet_keeps_its_source)
        .in_both_families("others' masquerading", addresses::masquerading_by_others_gets_a_known_source)
        .step("a clear source port", forgery::a_clear_source_port_opens_nothing)
        .in_both_families("fragments that are dropped", leaks::no_fragment_of_a_dropped_datagram_leaves)
        .step("a filter for ARP", addresses::arp_is_answered_with_its_filter_on)
        .step("a translated clear port", ways::a_translated_clear_port_is_reached_encrypted)
        .in_both_families("sockets and lost routes", faults::a_socket_of_a_node_follows_routes_that_come_back)
        .step("a node as a router", faults::a_node_passes_on_the_wireguard_of_others)
        .step("a VPN", faults::a_vpn_that_may_loop_is_named)
        .destructive_step("the ports of stores", ways::stores_are_reached_without_a_key)
        .run();
}

#[test]
fn wireguard_covers_gateways_with_native_routing() {
    let more =
        ["--routing-mode=native", "--auto-direct-node-routes", "--enable-egress-gateway", "--enable-host-firewall"];
    Steps::on(|| Method::Wireguard.at_the_edge(&more))
        .in_both_families("replies", leaks::the_replies_of_a_gateway_are_covered)
        .step("a lost route", leaks::a_node_sends_nothing_for_its_pods_to_a_router)
        .step("the host firewall", addresses::the_host_firewall_admits_wireguard_from_any_address)
        .destructive_step("a lost address", addresses::ipv4_outlives_the_nodes_address_of_ipv6)
        .run();
}

#[test]
fn wireguard_runs_over_ipv6() {
    Steps::on(|| Method::Wireguard.cluster(&["--underlay-protocol=ipv6"]))
        .step("pods", |cluster| ways::all_encrypted(cluster, 1500 - 95 - 70))
        .in_both_families("forged packets", forgery::forged_packets_are_dropped)
        .run();
}

#[test]
#[ignore = "needs --guest: a kernel with ESP"]
fn in_guest_ipsec_is_turned_on_and_rotated_in_a_running_mesh() {
    let Some(_machine) = crate::lock_machine("IPsec") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    life::run(&Method::ipsec(folder.path()), folder.path()).unwrap_or_else(|error| panic!("{error:#}"));
}

#[test]
#[ignore = "needs --guest: a kernel with ESP"]
fn in_guest_ipsec_covers_every_way_through_the_tunnel() {
    let folder = tempfile::tempdir().expect("a folder");
    through_the_tunnel(&Method::ipsec(folder.path()), 77);
}

#[test]
#[ignore = "needs --guest: a kernel with ESP"]
fn in_guest_ipsec_covers_native_routing() {
    let folder = tempfile::tempdir().expect("a folder");
    let method = Method::ipsec(folder.path());
    let file = folder.path().join("keys");
    Steps::on(|| {
        method.at_the_edge(&["--routing-mode=native", "--auto-direct-node-routes", "--ipsec-key-rotation-duration=2s"])
    })
    // With native routing, IPsec covers only what is between pods, and nodes probe each other's pods.
    .step("pods", |cluster| ways::between_pods_encrypted(cluster, 1500 - 77))
    .in_both_families("node ports", ways::node_ports)
    .in_both_families("forged packets", forgery::forged_packets_are_dropped)
    .step_mut("lost states", faults::lost_states_get_new_keys)
    .step("a rotation that is taken back", |cluster| faults::a_secret_that_returns_gets_new_keys(cluster, &file))
    .destructive_step("two secrets", |cluster| faults::one_id_with_two_secrets_is_named(cluster, &file))
    .run();
}

fn through_the_tunnel(method: &Method, overhead: usize) {
    Steps::on(|| {
        method.at_the_edge(&["--enable-egress-gateway", "--encryption-strict-egress-cidr=10.0.0.0/12,fd10::/28"])
    })
    .step("pods", |cluster| ways::all_encrypted(cluster, 1500 - overhead - 50))
    .in_both_families("large datagrams", fragments::large_datagrams)
    .in_both_families("pods to other nodes", strict_network::pods_reach_nodes_through_the_tunnel)
    .in_both_families("node ports", ways::node_ports)
    .in_both_families("masquerading", outside::masquerading)
    .in_both_families("egress gateway", egress_gateway::selected_pods_get_its_address)
    .in_both_families("DNS proxy", dns::is_transparent)
    .in_both_families("HTTP rules", http::ways::between_pods)
    .in_both_families("a proxy to a node", ways::a_proxy_reaches_a_node)
    .in_both_families("forged packets", forgery::forged_packets_are_dropped)
    .in_both_families("unknown pods", leaks::unknown_pods_get_nothing)
    .in_both_families("fragments", ways::encrypted_fragments_pass)
    .in_both_families("backends on nodes", ways::connections_to_backends_on_nodes_are_covered)
    .in_both_families("UDP on a node", addresses::a_server_of_udp_on_a_node_answers_from_the_asked_address)
    .step("an external address that has moved", addresses::an_external_address_is_covered_at_its_holder)
    .step("an early flow", addresses::an_early_flow_takes_the_tunnel_once_its_node_is_known)
    .step("a floating backend", addresses::a_backend_at_a_floating_address_is_covered)
    .step("UDP by its device", addresses::a_server_of_udp_answers_through_the_device_that_was_asked)
    .in_both_families("errors", leaks::errors_quote_only_headers)
    .in_both_families("forged for another node", forgery::no_node_passes_on_a_packet_with_a_nodes_address)
    .step("an external address", addresses::an_external_address_is_covered)
    .step("a floating address", addresses::a_floating_address_is_covered)
    .run();
}

fn the_program_goes_before_other_work(cluster: &Cluster) -> Result<()> {
    let node = &cluster.nodes[0];
    let programs = processes_of("wireguard-go", &node.netns);
    let kernel_devices = node.run("ip -oneline link show type wireguard")?;
    ensure!(!programs.is_empty() || !kernel_devices.is_empty(), "neither the kernel nor a program has a device");
    for program in programs {
        let threads = node.run(&format!("ps -L -o nice= -p {program}"))?;
        let is_raised = |nice: &str| nice.parse().is_ok_and(|nice: i32| nice <= -10);
        ensure!(threads.split_whitespace().all(is_raised), "the nice values of its threads are {threads:?}");
    }
    Ok(())
}

fn status(mesh: &Mesh, node: &str) -> Result<Value> {
    mesh.node(node)?.api("/v1/encryption")
}

/// Waits until each of the `nodes` shows the others in these states, in the order of their names.
fn wait_for_states(mesh: &Mesh, nodes: &[&str], wanted: &[&str]) -> Result<()> {
    nodes.iter().try_for_each(|node| {
        wait_until(&format!("{node} shows {wanted:?}"), CONVERGE, || {
            let status = status(mesh, node)?;
            let states: Vec<_> = status["nodes"].as_array().into_iter().flatten().map(|it| &it["state"]).collect();
            ensure!(states == wanted, "{}", status["nodes"]);
            Ok(())
        })
    })
}

/// How many packets a node has dropped because they were in the clear.
fn dropped(mesh: &Mesh, node: &str) -> Result<f64> {
    drops(mesh, node, "unencrypted")
}

pub(super) fn drops(mesh: &Mesh, node: &str, reason: &str) -> Result<f64> {
    Metrics::of_agent(mesh.node(node)?)?.counted("cilium_drop_count_total", reason)
}

/// Stops an agent, and starts it with more flags.
fn restart_with(mesh: &mut Mesh, node: &str, flags: &[String]) -> Result<()> {
    let agent = mesh.agents.get_mut(node).context("the node has an agent")?;
    let words = [agent.command_line(), flags].concat();
    agent.stop()?;
    mesh.restart_agent_as(node, words)?;
    mesh.wait_ready(&mesh.node(node)?.clone())
}

fn host(ip: IpAddr) -> ipnet::IpNet {
    ip.into()
}
