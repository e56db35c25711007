//! The options that lead packets past the tunnel's device and the host's stack, and the others of docs/fast-paths.md.

mod big_tcp;
mod host_routing;
mod offloads;
mod pod_sockets;
mod tunnel;
pub(super) mod xdp;

use anyhow::{Context, Result};

use super::cluster::Cluster;
use super::peer::Peer;
use super::{EDGE, balancing, check, devices, dns, fragments, from_cilium, http, outside, strict_network, underlay};

const ENCAPSULATION: &str = "--enable-bpf-encapsulation";
const HOST_ROUTING: &str = "--enable-host-legacy-routing=false";
const BIG_TCP: [&str; 2] = ["--enable-ipv4-big-tcp", "--enable-ipv6-big-tcp"];

#[test]
fn the_tunnel_and_masquerading_need_no_stack() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let cgroup = testbed::Cgroup::enter().expect("a cgroup for this test");
    let root = format!("--cgroup-root={}", cgroup.path().display());
    let flags = [
        EDGE[0],
        EDGE[2],
        EDGE[3],
        &root,
        ENCAPSULATION,
        HOST_ROUTING,
        "--tunnel-notrack",
        "--bpf-lb-sock",
        BIG_TCP[0],
    ];
    let cluster = Cluster::with_sites(2, 1, &flags).expect("the cluster comes up");
    cluster.shows("status --verbose", "--enable-ipv4-big-tcp has no effect, because").expect("a notice");
    // It also sends from pods' addresses, which the strict network drops.
    check(&cluster, &[("masquerading", outside::masquerading)]);
    cluster.write_ip_masq_file("nonMasqueradeCIDRs: [198.51.100.0/24]").expect("the site is no longer exempt");
    strict_network::enforce(&cluster).expect("the nodes are set up");
    check(
        &cluster,
        &[
            ("packets of Cilium", from_cilium::packets_arrive_with_their_identity),
            ("large datagrams", fragments::large_datagrams),
            ("node ports", outside::node_ports),
            ("netfilter and masquerading", host_routing::netfilter_sees_nothing_of_masqueraded_flows),
            ("rules and devices", host_routing::follows_rules_to_any_device),
            ("a VPN", devices::without_ethernet),
            ("sockets of pods", pod_sockets::get_backends_unless_the_client_matters),
            ("a new MAC address", tunnel::follows_a_neighbour),
            ("offloads", offloads::on_veth),
            ("the same bytes", tunnel::has_the_bytes_of_the_device),
            ("no tracking", tunnel::is_not_tracked),
        ],
    );
}

#[test]
fn native_routing_needs_no_stack_and_has_big_tcp() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let more = ["--routing-mode=native", "--auto-direct-node-routes", HOST_ROUTING];
    let cluster = Cluster::start(&[&EDGE[..5], &more, &BIG_TCP].concat()).expect("the cluster comes up");
    check(
        &cluster,
        &[
            ("pods", underlay::native),
            ("netfilter and pods", host_routing::netfilter_sees_nothing_between_pods),
            ("BIG TCP", big_tcp::arrives_whole),
            ("DSR", balancing::direct_return),
            ("DNS proxy", dns::is_transparent),
            ("HTTP rules", http::ways::between_pods),
        ],
    );
}

#[test]
fn xdp_forwards_between_cards_and_the_tunnel_has_big_tcp_if_it_can() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    let flags = [&EDGE[..], &BIG_TCP, &["--devices=eth0,site+"]].concat();
    let cluster = Cluster::with_sites(2, 1, &flags).expect("the cluster comes up");
    balancing::prepare_for_xdp(&cluster).expect("ethtool works");
    check(&cluster, &[("two cards", xdp::forwards_between_cards), ("BIG TCP", big_tcp::leaves_whole)]);
}

#[test]
#[ignore = "needs --guest: virtio cards"]
fn in_guest_offloads_work_with_our_own_headers() {
    let Some(_machine) = crate::lock_machine("traffic") else { return };
    for protocol in ["--tunnel-protocol=vxlan", "--tunnel-protocol=geneve"] {
        let cluster = Cluster::start(&[ENCAPSULATION, protocol]).expect("the cluster comes up");
        check(
            &cluster,
            &[
                ("veth", offloads::on_veth),
                ("virtio", offloads::on_virtio),
                ("the same bytes", tunnel::has_the_bytes_of_the_device),
            ],
        );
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
