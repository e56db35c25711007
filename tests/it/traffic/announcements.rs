//! A Service that names neither address nor node port gets both, and its address is found on the local network.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::PORT;
use super::site::Link;

pub(super) fn an_address_from_a_pool_moves_when_its_node_dies(cluster: &mut Cluster) -> Result<()> {
    let addresses: [SocketAddr; 2] = ["192.168.240.201:80".parse()?, "[fd00:240::201]:80".parse()?];
    let spec = json!({
        "type": "LoadBalancer", "ipFamilyPolicy": "RequireDualStack", "externalTrafficPolicy": "Local",
        "selector": {"tier": "web"}, "ports": [{"port": 80, "targetPort": PORT}],
    });
    cluster.apply("v1", "Service", &spec)?;
    cluster.shows("status --verbose", "no CiliumLoadBalancerIPPool has a free")?;
    let blocks = json!([{"cidr": "192.168.240.200/29"}, {"start": "fd00:240::201", "stop": "fd00:240::209"}]);
    cluster.apply("cilium.io/v2", "CiliumLoadBalancerIPPool", &json!({"allowFirstLastIPs": "No", "blocks": blocks}))?;
    cluster.shows("service list", &addresses[1].to_string())?;
    cluster.outside.connect(cluster.nodes[0].at(false, 32_767)).context("the assigned node port")?;
    let health = format!("curl -fsS --noproxy '*' http://{}", cluster.nodes[0].at(false, 32_766));
    wait_until("the assigned health check port answers", SETTLE, || cluster.outside.run(&health))?;
    cluster.outside.gets_no_answer(addresses[0]).context("control: nobody announces it yet")?;

    let policy =
        |nodes| json!({"loadBalancerIPs": true, "interfaces": ["^eth[0-9]"], "nodeSelector": {"matchLabels": nodes}});
    let announce =
        |cluster: &Cluster, nodes| cluster.apply("cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", &policy(nodes));
    let answers = |cluster: &Cluster, pod: &str| {
        addresses.iter().try_for_each(|to| {
            wait_until(&format!("{pod} answers at {to}"), SETTLE * 3, || {
                cluster.outside.gets_an_answer(*to)?;
                ensure!(cluster.outside.connect(*to)?.server == pod);
                Ok(())
            })
        })
    };
    announce(cluster, json!({"kubernetes.io/hostname": "east-2"}))?;
    answers(cluster, "far")?;
    announce(cluster, json!({}))?;

    cluster.mesh.network.set_store_blackhole(cluster.mesh.cluster("east")?, true)?;
    cluster.restart_agent("east-2")?;
    for to in addresses {
        // The first node only asks here: its pods and sockets would be served without that.
        let ask = format!("ip neigh replace {0} dev eth0 use; ip neigh show {0} | grep lladdr", to.ip());
        cluster.nodes[0].run("ip neigh flush dev eth0")?;
        wait_until("a restarted agent answers without its store", SETTLE * 4, || cluster.nodes[0].run(&ask))?;
    }
    cluster.mesh.network.set_store_blackhole(cluster.mesh.cluster("east")?, false)?;

    // The client still has the neighbour entries of the second node, whose kernel still serves.
    cluster.mesh.agents.get_mut("east-2").context("the node has an agent")?.kill()?;
    answers(cluster, "near")?;
    // By then it has fallen silent. Nobody else answers once the first node is cut off.
    cluster.mesh.network.set_port(&cluster.mesh.node("east-1")?.uplink, false)?;
    wait_until("a node without its agent falls silent", SETTLE, || {
        cluster.outside.run("ip neigh flush dev eth0")?;
        addresses.iter().try_for_each(|to| cluster.outside.gets_no_answer(*to))
    })
}

/// At a card that has no address. The agent's lease is the default.
pub(super) fn go_on_without_the_agent(cluster: &mut Cluster) -> Result<()> {
    let (node, site) = (&cluster.nodes[0], &cluster.sites[0]);
    let wire = site.connect(node, Link::Card, false)?;
    let addresses = [false, true].map(|ipv6| SocketAddr::new(wire.ip(ipv6, 200), 80));
    node.run(&format!(
        "ip address flush dev {0} scope global; ip route add 172.20.1.0/24 dev {0}; ip route add fd20:1::/64 dev {0}",
        wire.device
    ))?;
    for to in addresses {
        cluster.service(to.is_ipv6(), "app=near", &json!({"externalIPs": [to.ip()]}))?;
    }
    let announce = |interface: &str| {
        let spec = json!({"externalIPs": true, "interfaces": [interface]});
        cluster.apply("cilium.io/v2alpha1", "CiliumL2AnnouncementPolicy", &spec)
    };
    announce("^nowhere$")?;
    cluster.shows("status --verbose", "no node announces 172.20.1.200")?;
    announce("^site")?;
    let answers = |cluster: &Cluster| {
        cluster.sites[0].router.run("ip neigh flush all")?;
        addresses.iter().try_for_each(|to| cluster.sites[0].router.connect(*to)?.echo())
    };
    wait_until("the addresses are announced", SETTLE * 2, || answers(cluster))?;
    cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.kill()?;
    answers(cluster).context("without the agent")?;
    cluster.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
    answers(cluster).context("while the agent starts")?;
    cluster.mesh.wait_ready(&cluster.mesh.node("east-1")?.clone())?;
    cluster.delete("CiliumL2AnnouncementPolicy")?;
    wait_until("the node falls silent", SETTLE, || {
        cluster.sites[0].router.run("ip neigh flush all")?;
        addresses.iter().try_for_each(|to| cluster.sites[0].router.gets_no_answer(*to))
    })
}
