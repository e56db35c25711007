//! A peer that is none of our agents: the host outside, set up with `wg` and `ip` as a node of Cilium is.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::{Wiretap, wait_until};

use super::super::cluster::Cluster;
use super::super::peer::PORT;
use super::{CONVERGE, status, wait_for_states};

const POD: &str = "10.1.99.2";

pub(super) fn wireguard(cluster: &mut Cluster) -> Result<()> {
    let Cluster { client, outside, nodes: [node, _], mesh, .. } = &*cluster;
    let (ours, theirs, pod) = (node.ip(false), outside.ip(false), client.ip(false));
    let record = mesh.stores["east"].etcdctl(&["get", "--print-value-only", "cilium/state/nodes/v1/east/east-1"])?;
    let record: serde_json::Value = serde_json::from_str(&record)?;
    let entry =
        mesh.stores["east"].etcdctl(&["get", "--print-value-only", &format!("cilium/state/ip/v1/default/{pod}")])?;
    ensure!(record["EncryptionKey"] == 255 && entry.contains(r#""Key":255"#), "{record} {entry}");
    let key = record["WireguardPubKey"].as_str().context("the node has a key")?;
    let folder = tempfile::tempdir()?;
    let public = outside.run(&format!(
        "cd {folder}; wg genkey > key
         ip link add cilium_wg0 type wireguard 2>/dev/null || wireguard-go cilium_wg0 >/dev/null 2>&1
         wg set cilium_wg0 private-key key listen-port 51871 fwmark 0xe00 peer {key} endpoint {ours}:51871 allowed-ips {ours}
         ip link set cilium_wg0 mtu 1405 up
         ip link add tunnel type vxlan external dstport 8472; ip link set tunnel arp off up
         sysctl -qw net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.cilium_wg0.rp_filter=0 net.ipv4.conf.tunnel.rp_filter=0
         ip address add {POD}/32 dev tunnel; ip link set tunnel address {mac}
         ip route add {pod} encap ip id 1000 dst {ours} dev tunnel src {POD} mtu 1355
         ip route add default dev cilium_wg0 src {theirs} table 9; ip rule add ipproto udp dport 8472 table 9
         wg pubkey < key",
        folder = folder.path().display(),
        mac = client.run("ip -br neigh show dev eth0 | awk '/^10/ {print $2; exit}'")?.trim(),
    ))?;
    let record = json!({
        "Name": "cilium", "Cluster": "east", "ClusterID": 1, "IPAddresses": [{"Type": "InternalIP", "IP": theirs}],
        "IPv4AllocCIDR": {"IP": "10.1.99.0", "Mask": "////AA=="}, "EncryptionKey": 255, "WireguardPubKey": public.trim(),
    });
    mesh.stores["east"].etcdctl(&["put", "cilium/state/nodes/v1/east/cilium", &record.to_string()])?;
    let mut plan = mesh.plan.clone();
    let std::net::IpAddr::V4(ipv4) = theirs else { anyhow::bail!("{theirs} is of IPv6") };
    plan.clusters[0].nodes[1].ipv4 = ipv4;
    let wiretap = Wiretap::start(&plan)?;
    wait_until("its pod answers", CONVERGE, || {
        client.connect((POD.parse::<std::net::IpAddr>()?, PORT).into())?.echo()
    })?;
    outside.connect(client.at(false, PORT))?.echo()?;
    wiretap.stop()?.check_encrypted()?;
    wait_until("the agent has seen the handshake", CONVERGE, || {
        let status = status(mesh, "east-1")?;
        ensure!(status["nodes"][0]["key"] == public.trim() && status["nodes"][0]["reason"] == "", "{status}");
        Ok(())
    })?;
    // It has no spare device, so a rotation must not wait for it.
    cluster.causeway("encrypt rotate-key --timeout=60")?;
    outside.run("ip link del cilium_wg0")?;
    mesh.stores["east"].etcdctl(&["del", "cilium/state/nodes/v1/east/cilium"])?;
    wait_for_states(mesh, &["east-1", "east-2"], &["encrypted"])
}
