//! The options that lead packets past the tunnel's device and the host's stack, and the others of docs/fast-paths.md.

mod big_tcp;
mod host_routing;
mod offloads;
mod pod_sockets;
mod tunnel;
pub(super) mod xdp;

use anyhow::{Context, Result};

use super::cluster::{Cluster, OWN_CGROUP};
use super::peer::Peer;
use super::{EDGE, balancing, devices, dns, fragments, from_cilium, http, outside, strict_network, underlay};
use crate::steps::Steps;

const ENCAPSULATION: &str = "--enable-bpf-encapsulation";
const HOST_ROUTING: &str = "--enable-host-legacy-routing=false";
const BIG_TCP: [&str; 2] = ["--enable-ipv4-big-tcp", "--enable-ipv6-big-tcp"];

#[test]
fn the_tunnel_and_masquerading_need_no_stack() {
    let flags = [
        EDGE[0],
        EDGE[2],
        EDGE[3],
        OWN_CGROUP,
        ENCAPSULATION,
        HOST_ROUTING,
        "--tunnel-notrack",
        "--bpf-lb-sock",
        BIG_TCP[0],
    ];
    Steps::on(|| Cluster::with_sites(2, 1, &flags))
        .step("a notice", |cluster| cluster.shows("status --verbose", "--enable-ipv4-big-tcp has no effect, because"))
        // It also sends from pods' addresses, which the strict network drops.
        .in_both_families("masquerading", outside::masquerading)
        .stage("a strict network", |cluster| {
            cluster.write_ip_masq_file("nonMasqueradeCIDRs: [198.51.100.0/24]")?;
            strict_network::enforce(cluster)
        })
        .in_both_families("packets of Cilium", from_cilium::packets_arrive_with_their_identity)
        .in_both_families("large datagrams", fragments::large_datagrams)
        .in_both_families("node ports", outside::node_ports)
        .in_both_families("netfilter and masquerading", host_routing::netfilter_sees_nothing_of_masqueraded_flows)
        .in_both_families("rules and devices", host_routing::follows_rules_to_any_device)
        .in_both_families("a VPN", devices::without_ethernet)
        .in_both_families("sockets of pods", pod_sockets::get_backends_unless_the_client_matters)
        .in_both_families("a new MAC address", tunnel::follows_a_neighbour)
        .in_both_families("offloads", offloads::on_veth)
        .in_both_families("the same bytes", tunnel::has_the_bytes_of_the_device)
        .in_both_families("no tracking", tunnel::is_not_tracked)
        .run();
}

#[test]
fn native_routing_needs_no_stack_and_has_big_tcp() {
    let more = ["--routing-mode=native", "--auto-direct-node-routes", HOST_ROUTING];
    Steps::on(|| Cluster::start(&[&EDGE[..5], &more, &BIG_TCP].concat()))
        .in_both_families("pods", underlay::native)
        .in_both_families("netfilter and pods", host_routing::netfilter_sees_nothing_between_pods)
        .in_both_families("BIG TCP", big_tcp::arrives_whole)
        .in_both_families("DSR", balancing::direct_return)
        .in_both_families("DNS proxy", dns::is_transparent)
        .in_both_families("HTTP rules", http::ways::between_pods)
        .run();
}

#[test]
fn xdp_forwards_between_cards_and_the_tunnel_has_big_tcp_if_it_can() {
    Steps::on(|| Cluster::with_sites(2, 1, &[&EDGE[..], &BIG_TCP, &["--devices=eth0,site+"]].concat()))
        .stage("devices for XDP", balancing::prepare_for_xdp)
        .in_both_families("two cards", xdp::forwards_between_cards)
        .in_both_families("BIG TCP", big_tcp::leaves_whole)
        .run();
}

#[test]
#[ignore = "needs --guest: virtio cards"]
fn in_guest_offloads_work_with_our_own_headers() {
    for protocol in ["--tunnel-protocol=vxlan", "--tunnel-protocol=geneve"] {
        Steps::on(|| Cluster::start(&[ENCAPSULATION, protocol]))
            .in_both_families("veth", offloads::on_veth)
            .in_both_families("virtio", offloads::on_virtio)
            .in_both_families("the same bytes", tunnel::has_the_bytes_of_the_device)
            .run();
    }
}

/// Does `work` while a host has a rule of nftables at a hook, and returns how many packets that has matched.
fn matched(host: &Peer, hook: &str, rule: &str, work: impl FnOnce() -> Result<()>) -> Result<u64> {
    host.run(&format!("nft 'table inet probe {{ chain probe {{ type filter hook {hook} priority 0; {rule}; }}; }}'"))?;
    let (done, listed) = (work(), host.run("nft list table inet probe; nft delete table inet probe")?);
    done?;
    Ok(listed
        .split_whitespace()
        .skip_while(|word| *word != "packets")
        .nth(1)
        .context("the rule has a counter")?
        .parse()?)
}

pub(super) fn is_older_than(version: [u32; 2]) -> bool {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").expect("the kernel has a version");
    release.split(['.', '-']).map_while(|part| part.parse::<u32>().ok()).lt(version)
}
