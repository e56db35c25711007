//! Policies with a `nodeSelector` protect the node, and not what it forwards.

use anyhow::Result;
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::PORT;

const KIND: &str = "CiliumClusterwideNetworkPolicy";

pub(super) fn only_allowed_peers_pass(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes: [node, other], outside, .. } = cluster;
    let [to_far, to_near] =
        ["app=far", "app=near"].map(|label| cluster.service(ipv6, label, &json!({"type": "NodePort"})));
    let (to_far, to_near, own) = (to_far?, to_near?, node.at(ipv6, PORT));
    let router = (cluster.router("east-1", ipv6)?, PORT).into();
    far.connect(router)?;
    let spec = json!({
        "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "east-1"}},
        "ingress": [{"fromEndpoints": [{"matchLabels": {"app": "client"}}]}],
        "egress": [{"toEndpoints": [{"matchLabels": {"app": "far"}}]}, {"toPorts": [{"ports": [{"port": "2379"}]}]}],
    });
    cluster.apply("cilium.io/v2", KIND, &spec)?;
    wait_until("the policy applies", SETTLE, || outside.is_dropped(own))?;
    let denied = [
        (near, own),
        (far, own),
        (other, own),
        (far, router),
        (node, outside.at(ipv6, PORT)),
        (node, near.at(ipv6, PORT)),
        (node, to_near.cluster_ip),
    ];
    denied.iter().try_for_each(|(from, to)| from.is_dropped(*to))?;
    node.run("ip neigh flush dev eth0")?;
    let allowed = [
        (client, own),
        (node, far.at(ipv6, PORT)),
        (node, to_far.cluster_ip),
        (outside, other.at(ipv6, PORT)),
        (outside, node.at(ipv6, to_far.node_port)),
        (near, outside.at(ipv6, PORT)),
        (far, near.at(ipv6, PORT)),
    ];
    allowed.iter().try_for_each(|(from, to)| from.connect(*to)?.echo())?;
    cluster.explains(outside, own, "default deny")?;
    cluster.delete(KIND)?;
    wait_until("the node is open again", SETTLE, || outside.connect(own)).map(drop)
}
