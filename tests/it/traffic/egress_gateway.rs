//! Selected pods reach the outside through a gateway node.

use std::net::IpAddr;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::{PORT, Peer};

const KIND: &str = "CiliumEgressGatewayPolicy";

pub(super) fn selected_pods_get_its_address(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, outside, .. } = cluster;
    let (to, egress_ip) = (outside.at(ipv6, PORT), if ipv6 { "fd00:240::77" } else { "192.168.240.77" });
    let apply = |node: &str, mut gateway: Value, excluded: &[String]| {
        gateway["nodeSelector"] = json!({"matchLabels": {"kubernetes.io/hostname": node}});
        let selector = json!({
            "podSelector": {"matchLabels": {"tier": "web"}},
            "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "demo"}},
        });
        let all = ["0.0.0.0/0", "::/0"];
        let spec = json!({"selectors": [selector], "destinationCIDRs": all, "excludedCIDRs": excluded, "egressGateway": gateway});
        cluster.apply("cilium.io/v2", KIND, &spec)
    };
    let is_seen = |pod: &Peer, ip: IpAddr| {
        wait_until(&format!("{} is seen as {ip}", pod.netns), SETTLE * 2, || {
            ensure!(pod.is_dropped(to).is_err() && pod.connect(to)?.seen_as == ip);
            pod.exchange(to).map(drop)
        })
    };
    apply("east-1", json!({"egressIP": egress_ip}), &[])?;
    cluster.shows("status --verbose", "no device of this node has its egressIP")?;
    wait_until("nothing leaves with another address", SETTLE, || far.is_dropped(to).and(near.is_dropped(to)))?;
    nodes[0].run(&format!("ip address add {egress_ip} dev eth0 nodad preferred_lft 0"))?;
    is_seen(far, egress_ip.parse()?)?;
    is_seen(near, egress_ip.parse()?)?;
    nodes[0].run(&format!("ip address flush dev eth0 to {egress_ip}"))?;

    apply("east-2", json!({"interface": "eth0"}), &[])?;
    is_seen(near, nodes[1].ip(ipv6))?;
    is_seen(client, nodes[0].ip(ipv6))?;
    cluster.shows("bpf egress list", &format!("gateway {}", nodes[1].ip(false)))?;
    ensure!(near.connect(nodes[1].at(ipv6, PORT))?.seen_as == near.ip(ipv6), "traffic within the cluster is diverted");
    outside.connect(cluster.service(ipv6, "app=near", &json!({"type": "LoadBalancer"}))?.balancer)?.echo()?;

    apply("nowhere", json!({}), &[])?;
    wait_until("without a gateway nothing leaves", SETTLE, || near.is_dropped(to))?;
    apply("nowhere", json!({}), &[format!("{}/24", to.ip())])?;
    is_seen(near, nodes[0].ip(ipv6))?;
    cluster.delete(KIND)
}
