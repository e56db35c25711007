//! Encryption between nodes, judged by a capture on the underlay and by what receivers get.

mod by_hand;
mod keys;
mod life;
mod seen;
pub(super) mod ways;

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::{Cgroup, Mesh, wait_until};

use super::cluster::Cluster;
use super::{Check, check, dns, egress_gateway, fragments, http, outside, strict_network};

/// Turning it on takes twice ten seconds with IPsec.
const CONVERGE: Duration = Duration::from_secs(90);

#[derive(Clone, PartialEq)]
enum Method {
    Wireguard,
    /// With its key file.
    Ipsec(PathBuf),
}

impl Method {
    fn ipsec(folder: &Path) -> Self {
        keys::write_ipsec_key(&folder.join("keys"), 15).expect("a key file");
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
    fn at_the_edge(&self, cgroup: &Cgroup, more: &[&str]) -> Cluster {
        let root = format!("--cgroup-root={}", cgroup.path().display());
        self.cluster(
            &[&["--kube-proxy-replacement", &root, "--enable-ipv4-masquerade", "--enable-ipv6-masquerade"], more]
                .concat(),
        )
    }

    fn cluster(&self, more: &[&str]) -> Cluster {
        let flags = self.flags();
        let cluster = Cluster::start(&[&Vec::from_iter(flags.iter().map(String::as_str)), more].concat());
        let cluster = cluster.expect("the cluster comes up");
        self.prepare(&cluster.mesh).expect("the devices are ready");
        wait_for_states(&cluster.mesh, &["east-1", "east-2"], &["encrypted"]).expect("the nodes encrypt");
        cluster
    }
}

#[test]
fn wireguard_leaves_nothing_to_read_or_forge() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    let cluster = Method::Wireguard.cluster(&[]);
    ways::between_pods_encrypted(&cluster, 1500 - 95 - 50);
    check(&cluster, &[("forged packets", ways::forged_packets_are_dropped)]);
}

#[test]
#[ignore = "needs --long: a mesh of its own, and a minute"]
fn wireguard_is_turned_on_and_rotated_in_a_running_mesh() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    life::run(&Method::Wireguard, folder.path()).unwrap_or_else(|error| panic!("{error:#}"));
}

#[test]
#[ignore = "needs --long: a cluster of its own"]
fn wireguard_covers_every_way_through_the_tunnel() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    through_the_tunnel(&Method::Wireguard, 95);
}

#[test]
#[ignore = "needs --long: a cluster of its own"]
fn wireguard_covers_native_routing_and_nodes() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    let more = ["--routing-mode=native", "--auto-direct-node-routes", "--encrypt-node", "--bpf-lb-mode-annotation"];
    let cgroup = Cgroup::enter().expect("a cgroup for this test");
    let cluster = Method::Wireguard.at_the_edge(&cgroup, &more);
    for node in &cluster.nodes {
        node.run("sysctl -qw net.ipv4.conf.eth0.rp_filter=1").expect("a strict filter");
        let is_loose = || node.run("grep -q 2 /proc/sys/net/ipv4/conf/eth0/rp_filter");
        wait_until("the filter lets WireGuard's packets in", CONVERGE, is_loose).expect("the agent loosens it");
    }
    let checks: [Check; 7] = [
        ("nodes", ways::between_nodes),
        ("node ports", ways::node_ports),
        ("backends on nodes", outside::host_backends),
        ("masquerading", outside::masquerading),
        ("DSR", super::balancing::direct_return),
        ("DNS proxy", dns::is_transparent),
        ("HTTP rules", http::ways::between_pods),
    ];
    ways::all_encrypted(&cluster, 1500 - 95, &checks);
    check(
        &cluster,
        &[("forged packets", ways::forged_packets_are_dropped), ("fragments", ways::encrypted_fragments_pass)],
    );
}

#[test]
#[ignore = "needs --long: a cluster of its own"]
fn wireguard_runs_over_ipv6() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    let cluster = Method::Wireguard.cluster(&["--underlay-protocol=ipv6"]);
    ways::all_encrypted(&cluster, 1500 - 95 - 70, &[]);
    check(&cluster, &[("forged packets", ways::forged_packets_are_dropped)]);
}

#[test]
#[ignore = "needs --long: a cluster of its own"]
fn wireguard_has_a_peer_that_is_set_up_as_cilium_does() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    let mut cluster = Method::Wireguard.cluster(&[]);
    by_hand::wireguard(&mut cluster).unwrap_or_else(|error| panic!("{error:#}"));
}

#[test]
#[ignore = "needs --long: a cluster of its own"]
fn wireguard_faults_are_found_by_the_doctor_and_the_connectivity_test() {
    let Some(_machine) = crate::lock_machine("encryption") else { return };
    seen::faults(&mut Method::Wireguard.cluster(&[])).unwrap_or_else(|error| panic!("{error:#}"));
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
    let Some(_machine) = crate::lock_machine("IPsec") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    through_the_tunnel(&Method::ipsec(folder.path()), 77);
}

#[test]
#[ignore = "needs --guest: a kernel with ESP"]
fn in_guest_ipsec_covers_native_routing() {
    let Some(_machine) = crate::lock_machine("IPsec") else { return };
    let folder = tempfile::tempdir().expect("a folder");
    let more = ["--routing-mode=native", "--auto-direct-node-routes"];
    let cgroup = Cgroup::enter().expect("a cgroup for this test");
    let cluster = Method::ipsec(folder.path()).at_the_edge(&cgroup, &more);
    // With native routing, IPsec covers only what is between pods, and nodes probe each other's pods.
    ways::between_pods_encrypted(&cluster, 1500 - 77);
    check(&cluster, &[("node ports", ways::node_ports), ("forged packets", ways::forged_packets_are_dropped)]);
}

fn through_the_tunnel(method: &Method, overhead: usize) {
    let more = ["--enable-egress-gateway", "--encryption-strict-egress-cidr=10.0.0.0/12,fd10::/28"];
    let cgroup = Cgroup::enter().expect("a cgroup for this test");
    let cluster = method.at_the_edge(&cgroup, &more);
    let checks: [Check; 8] = [
        ("large datagrams", fragments::large_datagrams),
        ("pods to other nodes", strict_network::pods_reach_nodes_through_the_tunnel),
        ("node ports", ways::node_ports),
        ("masquerading", outside::masquerading),
        ("egress gateway", egress_gateway::selected_pods_get_its_address),
        ("DNS proxy", dns::is_transparent),
        ("HTTP rules", http::ways::between_pods),
        ("a proxy to a node", ways::a_proxy_reaches_a_node),
    ];
    ways::all_encrypted(&cluster, 1500 - overhead - 50, &checks);
    check(
        &cluster,
        &[
            ("forged packets", ways::forged_packets_are_dropped),
            ("unknown pods", ways::unknown_pods_get_nothing),
            ("fragments", ways::encrypted_fragments_pass),
        ],
    );
}

fn status(mesh: &Mesh, node: &str) -> Result<Value> {
    Ok(serde_json::from_str(&mesh.causeway(mesh.node(node)?, &["encrypt", "status", "-o", "json"])?)?)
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
    let page =
        testbed::run(&mesh.node(node)?.netns, &["curl", "-fsS", "--noproxy", "*", "http://127.0.0.1:9962/metrics"])?;
    let lines = page.lines().filter(|line| line.starts_with("cilium_drop_count_total") && line.contains(reason));
    lines.map(|line| Ok(line.rsplit(' ').next().context("a sample")?.parse::<f64>()?)).sum()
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
