//! Services beside the real kube-proxy, in its iptables mode.

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::kubernetes::program;
use testbed::wait_until;

use super::cluster::{Cluster, Service};
use super::peer::{PORT, Peer};

/// Only that of the second node knows the pods' range. A plain `kubeadm init` does not tell it, and it then masquerades less.
pub(super) fn start(cluster: &mut Cluster) -> Result<()> {
    let kubeconfig = format!("--kubeconfig={}", cluster.mesh.kubernetes["east"].kubeconfig("admin"));
    for (node, range) in
        cluster.mesh.cluster("east")?.nodes.clone().iter().zip([None, Some("--cluster-cidr=10.1.0.0/16,fd10:1::/32")])
    {
        let mut words = vec![
            program("kube-proxy")?,
            kubeconfig.clone(),
            format!("--hostname-override={}", node.name),
            "--iptables-min-sync-period=0".to_owned(),
            // That limit is the whole machine's.
            "--conntrack-max-per-core=0".to_owned(),
        ];
        words.extend(range.map(str::to_owned));
        let process =
            cluster.mesh.spawn("kube-proxy", &node.netns, &node.log.with_file_name("kube-proxy.log"), &words)?;
        cluster.mesh.stand_ins.insert(format!("kube-proxy of {}", node.name), process);
    }
    // A node needs a route to a cluster IP before netfilter sees its packet.
    let (outside, nodes) = (&cluster.outside, &cluster.nodes);
    let routes =
        format!("ip route add default via {}; ip route add default via {}", outside.ip(false), outside.ip(true));
    nodes.iter().try_for_each(|node| node.run(&routes).map(drop))
}

/// As the Service `kubernetes` is.
pub(super) fn backends_on_nodes(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let service = serve(cluster, ipv6, &cluster.nodes[1], &json!({"type": "NodePort"}))?;
    let ports = cluster.nodes.each_ref().map(|node| node.at(ipv6, service.node_port));
    ports.iter().chain([&service.cluster_ip]).try_for_each(|to| cluster.client.connect(*to)?.echo())
}

/// As the API server calls a webhook.
pub(super) fn nodes_reach_cluster_ips(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { nodes: [first, second], near, far, .. } = cluster;
    for (name, node, backend) in [("east-1", first, far), ("east-2", second, near)] {
        let to = serve(cluster, ipv6, backend, &json!({}))?.cluster_ip;
        wait_until("a large datagram teaches the node the MTU", SETTLE, || node.exchange(to))?;
        let (seen, router) = (node.connect(to)?.seen_as, cluster.router(name, ipv6)?);
        ensure!(seen == router, "the pod sees {seen}, to which a node of Cilium's would answer beside the tunnel");
        let seen = node.connect_from(0, backend.at(ipv6, PORT))?.seen_as;
        ensure!(seen == node.ip(ipv6), "the pod sees {seen}, not the address that the socket is bound to");
    }
    Ok(())
}

/// As a pod calls its own ingress controller.
pub(super) fn traffic_policy_local(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, .. } = cluster;
    let spec = json!({"type": "LoadBalancer", "externalTrafficPolicy": "Local"});
    let service = serve(cluster, ipv6, near, &spec)?;
    let seen = far.exchange(service.balancer)?.seen_as;
    ensure!(seen == far.ip(ipv6), "the backend sees {seen}, not the pod");
    // kube-proxy sends it on without masquerading.
    far.exchange(nodes[1].at(ipv6, service.node_port)).context("the node port of the pod's own node")?;
    far.connect(nodes[0].at(ipv6, service.node_port))?.echo().context("that of the backend's node")?;
    client.connect(service.balancer)?.echo()
}

/// Adds a Service with one backend, and waits until both kube-proxies have it.
fn serve(cluster: &Cluster, ipv6: bool, backend: &Peer, spec: &serde_json::Value) -> Result<Service> {
    let (service, backend) = (cluster.service(ipv6, "", spec)?, backend.at(ipv6, PORT));
    cluster.set_backend(&service, backend)?;
    let rule = format!("demo/{}:udp -> {backend}", service.name);
    let save = if ipv6 { "ip6tables-save" } else { "iptables-save" };
    for node in &cluster.nodes {
        wait_until("kube-proxy has the backend", SETTLE * 4, || node.run(&format!("{save} | grep -F '{rule}'")))?;
    }
    Ok(service)
}
