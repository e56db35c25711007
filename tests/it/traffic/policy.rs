//! The forms of policy that depend on more than the rules: on other objects, on nodes, and on the tunnel. What the rules
//! themselves mean is compared with Cilium elsewhere.

use std::net::IpAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::{PORT, Peer};
use crate::traffic::drops::Reason;

const CILIUM: &str = "CiliumNetworkPolicy";
const CLUSTERWIDE: &str = "CiliumClusterwideNetworkPolicy";

/// Waits until the first flows connect and the others are dropped.
fn expect(ipv6: bool, allowed: &[(&Peer, &Peer)], denied: &[(&Peer, &Peer)]) -> Result<()> {
    wait_until("the policy applies", SETTLE, || {
        denied.iter().try_for_each(|(from, to)| from.is_dropped(to.at(ipv6, PORT), Reason::Policy))?;
        allowed.iter().try_for_each(|(from, to)| {
            let failure = from.failure(to.at(ipv6, PORT), SETTLE / 10)?;
            ensure!(failure.is_none(), "from {} to {}: {failure:?}", from.netns, to.netns);
            Ok(())
        })
    })
}

fn of(app: &str, direction: &str, element: &Value) -> Value {
    json!({"endpointSelector": {"matchLabels": {"app": app}}, direction: [element]})
}

fn write(cluster: &Cluster, object: &Value) -> Result<()> {
    cluster
        .mesh
        .manifests("east")?
        .write(&format!("{}.yaml", object["kind"].as_str().unwrap_or_default()), &object.to_string())
}

/// CONTRIBUTING.md shows it as its example of a step.
pub(super) fn an_empty_rule_denies_all(cluster: &Cluster) -> Result<()> {
    let far = cluster.far.at(false, PORT);
    cluster.client.connect(far).context("control")?;
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "far"}}, "ingress": [{}]});
    cluster.apply("cilium.io/v2", "CiliumNetworkPolicy", &spec)?;
    wait_until("the policy applies", SETTLE, || cluster.client.is_dropped(far, Reason::Policy))?;
    cluster.delete("CiliumNetworkPolicy")?;
    wait_until("it is gone", SETTLE, || cluster.client.gets_an_answer(far))
}

pub(super) fn kinds_add_up_and_deny_wins(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes: [node, _], .. } = cluster;
    let range = json!([{"port": PORT - 5, "endPort": PORT + 5}]);
    let from = json!([{"namespaceSelector": {}, "podSelector": {"matchLabels": {"app": "client"}}}]);
    let spec = json!({"podSelector": {"matchLabels": {"app": "far"}}, "ingress": [{"from": from, "ports": range}]});
    cluster.apply("networking.k8s.io/v1", "NetworkPolicy", &spec)?;
    expect(ipv6, &[(client, far)], &[(near, far)]).context("a NetworkPolicy with a range")?;
    // It has the same name as the NetworkPolicy.
    cluster.apply("cilium.io/v2", CILIUM, &of("far", "ingress", &json!({"fromEntities": ["cluster"]})))?;
    expect(ipv6, &[(near, far), (node, far)], &[]).context("the entity cluster")?;
    let deny = json!({"fromEndpoints": [{"matchLabels": {"app": "client"}}]});
    cluster.apply("cilium.io/v2", CLUSTERWIDE, &of("far", "ingressDeny", &deny))?;
    expect(ipv6, &[(near, far)], &[(client, far)]).context("a clusterwide deny rule")?;
    cluster.explains(client, far.at(ipv6, PORT), "a deny rule matches")?;
    ["NetworkPolicy", CILIUM, CLUSTERWIDE].iter().try_for_each(|kind| cluster.delete(kind))?;
    expect(ipv6, &[(client, far)], &[])
}

pub(super) fn references_follow_their_objects(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, outside, nodes: [node, _], .. } = cluster;
    outside.run(&format!("ip route replace {} via {}", client.ip(ipv6), node.ip(ipv6)))?;
    let service = cluster.service(ipv6, "app=far", &json!({}))?;
    let mut spec = of("client", "egress", &json!({"toServices": [{"k8sService": {"serviceName": service.name}}]}));
    spec["egress"].as_array_mut().context("a list")?.push(json!({"toCIDRSet": [{"cidrGroupRef": "test"}]}));
    cluster.apply("cilium.io/v2", CILIUM, &spec)?;
    expect(ipv6, &[(client, far)], &[(client, near), (client, outside)]).context("toServices")?;
    client.connect(service.cluster_ip)?;
    cluster.apply("cilium.io/v2", "CiliumCIDRGroup", &json!({"externalCIDRs": [outside.ip(ipv6)]}))?;
    expect(ipv6, &[(client, outside)], &[]).context("a group that comes after its policy")?;
    cluster.delete("CiliumCIDRGroup")?;
    cluster.delete(&service.name)?;
    expect(ipv6, &[], &[(client, outside), (client, far)]).context("the group and the Service are gone")?;
    cluster.delete(CILIUM)?;
    expect(ipv6, &[(client, near)], &[])
}

pub(super) fn the_api_server_is_where_its_endpoints_are(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, outside, nodes: [node, other], .. } = cluster;
    outside.run(&format!("ip route replace {} via {}", client.ip(ipv6), node.ip(ipv6)))?;
    let mut spec = of("client", "egress", &json!({"toEntities": ["kube-apiserver"]}));
    spec["ingress"] = json!([{"fromEntities": ["kube-apiserver"]}]);
    cluster.apply("cilium.io/v2", CILIUM, &spec)?;
    let move_to = |address: IpAddr| {
        let metadata = json!({"name": "kubernetes", "labels": {"kubernetes.io/service-name": "kubernetes"}});
        write(
            cluster,
            &json!({
                "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, "ports": [{"port": 6443}],
                "addressType": if ipv6 { "IPv6" } else { "IPv4" }, "endpoints": [{"addresses": [address]}],
            }),
        )
    };
    move_to(outside.ip(ipv6))?;
    expect(ipv6, &[(client, outside), (outside, client)], &[(client, node), (other, client)]).context("outside")?;
    move_to(node.ip(ipv6))?;
    expect(ipv6, &[(client, node)], &[(client, outside)]).context("on the pod's node")?;
    move_to(other.ip(ipv6))?;
    expect(ipv6, &[(other, client)], &[(client, node)]).context("on another node, through the tunnel")?;
    [CILIUM, "EndpointSlice"].iter().try_for_each(|kind| cluster.delete(kind))?;
    expect(ipv6, &[(client, node)], &[])
}

pub(super) fn nodes_are_selected_by_labels(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, nodes: [_, other], .. } = cluster;
    let from =
        |name: &str| of("near", "ingress", &json!({"fromNodes": [{"matchLabels": {"kubernetes.io/hostname": name}}]}));
    cluster.apply("cilium.io/v2", CILIUM, &from("east-3"))?;
    expect(ipv6, &[], &[(other, near)])?;
    cluster.apply("cilium.io/v2", CILIUM, &from("east-2"))?;
    expect(ipv6, &[(other, near)], &[(&cluster.far, near)])?;
    cluster.delete(CILIUM)?;
    expect(ipv6, &[(&cluster.far, near)], &[])
}

/// `near` and `far` give the name `web` to different ports.
pub(super) fn named_ports_are_those_of_each_pod(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, .. } = cluster;
    for (name, port) in [("near", PORT + 1), ("far", PORT)] {
        let metadata = json!({"namespace": "demo", "name": name, "labels": {"app": name, "tier": "web"}});
        let spec = json!({"containers": [{"name": "main", "ports": [{"name": "web", "containerPort": port}]}]});
        let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec});
        cluster.mesh.manifests("east")?.write(&format!("pod-demo-{name}.yaml"), &pod.to_string())?;
    }
    let to_ports = json!({"toPorts": [{"ports": [{"port": "web", "protocol": "TCP"}]}]});
    let ingress = json!({"endpointSelector": {"matchLabels": {"tier": "web"}}, "ingress": [to_ports]});
    for spec in [ingress, of("client", "egress", &to_ports)] {
        cluster.apply("cilium.io/v2", CILIUM, &spec)?;
        expect(ipv6, &[(client, far)], &[(client, near)]).with_context(|| spec.to_string())?;
        cluster.delete(CILIUM)?;
        expect(ipv6, &[(client, near)], &[])?;
    }
    Ok(())
}

/// Such a policy was refused, and its pods were open.
pub(super) fn http_rules_close_their_port(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, far, .. } = cluster;
    let http =
        json!({"ports": [{"port": PORT.to_string(), "protocol": "TCP"}], "rules": {"http": [{"method": "GET"}]}});
    let mut spec = of("near", "ingress", &json!({"toPorts": [http]}));
    spec["ingress"].as_array_mut().context("a list")?.push(json!({"fromEndpoints": [{"matchLabels": {"app": "far"}}]}));
    cluster.apply("cilium.io/v2", CILIUM, &spec)?;
    expect(false, &[(far, near)], &[(client, near)])?;
    let missing = "spec.ingress[0].toPorts[0].rules.http: rules for HTTP and TLS need Envoy";
    cluster.shows("status", &format!("{missing}, which this node does not have, so it allows nothing on its ports; on this node it concerns demo/near"))?;
    cluster.shows("policy get", missing)?;
    cluster.shows("policy get", "demo/near")?;
    cluster.explains(client, near.at(false, PORT), missing)?;
    cluster.delete(CILIUM)
}

/// It matches no pod, and nothing said so.
pub(super) fn an_ip_block_of_pods_is_named(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let cidr = format!("{}/{}", cluster.far.ip(ipv6), if ipv6 { 128 } else { 32 });
    let spec =
        json!({"podSelector": {"matchLabels": {"app": "nobody"}}, "egress": [{"to": [{"ipBlock": {"cidr": cidr}}]}]});
    cluster.apply("networking.k8s.io/v1", "NetworkPolicy", &spec)?;
    cluster.shows("status --verbose", "is in a pod range, and matches no pod")?;
    cluster.delete("NetworkPolicy")?;
    wait_until("the warning goes with its policy", SETTLE * 2, || {
        let status = cluster.causeway("status --verbose")?;
        ensure!(!status.contains("is in a pod range"), "{status}");
        Ok(())
    })
}

/// With `--policy-deny-response=icmp`.
pub(super) fn denied_connections_are_refused(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, .. } = cluster;
    let service = cluster.service(ipv6, "app=far", &json!({}))?;
    cluster.apply("cilium.io/v2", CILIUM, &of("client", "egress", &json!({})))?;
    wait_until("the policy applies", SETTLE, || client.is_refused(far.at(ipv6, PORT)))?;
    client.is_refused(service.cluster_ip).context("through a Service")?;
    cluster.delete(CILIUM)?;
    expect(ipv6, &[(client, far)], &[])
}
