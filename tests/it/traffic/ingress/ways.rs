//! The ways of clients to an Ingress and from there to backends, and the policies on both.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::{PORT, header};
use testbed::wait_until;

use super::{
    Cluster, Objects, Policy, addresses, allow, expect, gets, ingress, ingress_ip, object, serve, service, spec, until,
};
use crate::traffic::drops::Reason;
use crate::traffic::peer;

const RULES: [&str; 3] = ["- Prefix /near near", "- Prefix /far far", "- Prefix /other other"];

/// cilium/cilium#29235 is the backend on the same node.
pub(crate) fn from_everywhere(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes, outside, .. } = cluster;
    let file = Objects::new(cluster, "ways", &[ingress("ways", &RULES, &[])])?;
    let at = addresses(cluster, "demo/cilium-ingress-ways", ipv6, 3)?;
    let (balancer, node_port) = at.balancer.zip(at.node_port).context("it has all")?;
    let ways = [
        (client, at.cluster_ip),
        (client, balancer),
        (outside, balancer),
        (outside, node_port),
        (&nodes[0], at.cluster_ip),
    ];
    for (from, to) in ways.into_iter().chain([(far, node_port), (&nodes[1], node_port)]) {
        for name in ["near", "far"] {
            let answer = gets(from, to, &format!("GET /{name}"), name)?;
            let seen = answer.ends().map(|(_, address)| address);
            ensure!(seen == Some(ingress_ip(cluster, "east-1", false)?), "from {} to {to}: {answer:?}", from.netns);
            let said = header(&answer.body[answer.body.find("GET").unwrap_or(0)..], "x-forwarded-for");
            let keeps_address = [&client.netns, &outside.netns].contains(&&from.netns);
            ensure!(
                !keeps_address || said == Some(&from.ip(ipv6).to_string()),
                "from {} to {to}: {answer:?}",
                from.netns
            );
            ensure!(
                expect(&mut until(from, to, "GET /", 404)?, &format!("GET /{name}/bytes/300000"), 200)?.body.len()
                    == 300_000
            );
        }
    }
    // Backends that are no pods, and one that has only this family.
    let _servers = [serve(outside, "outside")?, serve(&nodes[0], "east-1")?, serve(&nodes[1], "east-2")?];
    for (peer, name) in [(outside, "outside"), (&nodes[0], "east-1"), (&nodes[1], "east-2"), (far, "far")] {
        file.change(&[ingress("ways", &RULES, &[]), service("other", &Value::Null), slice(peer.at(ipv6, PORT))])?;
        gets(client, at.cluster_ip, "GET /other", name)?;
    }
    Ok(())
}

fn slice(backend: std::net::SocketAddr) -> Value {
    json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": if backend.is_ipv6() { "IPv6" } else { "IPv4" },
        "metadata": {"namespace": "demo", "name": "other", "labels": {"kubernetes.io/service-name": "other"}},
        "endpoints": [{"addresses": [backend.ip()]}], "ports": [{"name": "http", "port": backend.port()}],
    })
}

pub(crate) fn policy_sees_two_hops(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, outside, .. } = cluster;
    let _node = serve(&nodes[0], "east-1")?;
    let objects = [
        ingress("hops", &RULES, &[("request-timeout", "300ms")]),
        service("other", &Value::Null),
        slice(nodes[0].at(ipv6, PORT)),
    ];
    let _file = Objects::new(cluster, "hops", &objects)?;
    let at = addresses(cluster, "demo/cilium-ingress-hops", ipv6, 3)?;
    let balancer = at.balancer.context("it has one")?;
    let port = |port: u16| json!([{"ports": [{"port": port.to_string(), "protocol": "TCP"}]}]);
    let mut of_ingress = allow(&json!([{"path": "/(near|far)"}]));
    of_ingress["fromEntities"] = json!(["ingress"]);
    let to_ingress = json!({"toEntities": ["ingress"], "toPorts": port(80)});
    let policy = Policy::new(
        cluster,
        &[spec("tier=web", "ingress", &[of_ingress]), spec("app=client", "egress", &[to_ingress])],
    )?;
    for name in ["near", "far"] {
        gets(client, at.cluster_ip, &format!("GET /{name}/admin"), "403")?;
        gets(client, at.cluster_ip, &format!("GET /{name}"), name)?;
    }
    client.is_dropped(near.at(ipv6, PORT), Reason::Policy)?;
    policy.change(&[spec("app=client", "egress", &[json!({"toEntities": ["world"]})])])?;
    wait_until("the client's own policy keeps it out", SETTLE, || client.is_dropped(at.cluster_ip, Reason::Policy))?;
    drop(policy);
    gets(client, at.cluster_ip, "GET /other", "east-1")?;

    let from_outside =
        json!({"fromCIDR": [format!("{}/{}", outside.ip(ipv6), if ipv6 { 128 } else { 32 })], "toPorts": port(80)});
    let mut to_far = allow(&json!([{"path": "/far"}]));
    to_far["toEndpoints"] = json!([{"matchLabels": {"app": "far"}}]);
    let spec = json!({"endpointSelector": {"matchLabels": {"reserved:ingress": ""}}, "ingress": [from_outside], "egress": [to_far]});
    let rules = Objects::new(
        cluster,
        "hops-policy",
        &[object("cilium.io/v2", "CiliumClusterwideNetworkPolicy", "hops", spec)],
    )?;
    wait_until("the Ingress keeps pods out", SETTLE, || client.is_dropped(at.cluster_ip, Reason::Policy))?;
    wait_until("also those of other nodes", SETTLE, || far.is_dropped(at.cluster_ip, Reason::Policy))?;
    outside.is_dropped(at.node_port.context("it has one")?, Reason::Policy)?;
    for (path, wanted) in [("/far", "far"), ("/far/admin", "403"), ("/near", "504"), ("/other", "503")] {
        gets(outside, balancer, &format!("GET {path}"), wanted)?;
    }
    drop(rules);
    gets(client, at.cluster_ip, "GET /other", "east-1").map(drop)
}

/// Every server of the node listens at the ingress address, too.
pub(crate) fn nothing_else_is_reached_at_the_ingress_address(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes, .. } = cluster;
    let _file = Objects::new(cluster, "closed", &[ingress("closed", &RULES, &[])])?;
    gets(client, addresses(cluster, "demo/cilium-ingress-closed", ipv6, 1)?.cluster_ip, "GET /near", "near")?;
    let rows = cluster.causeway("statedb show service-listeners")?;
    let row = rows.lines().find(|row| row.contains("cilium-ingress-closed")).context(rows.clone())?;
    let (ip, listener) =
        (ingress_ip(cluster, "east-1", ipv6)?, row.split_whitespace().nth(3).context(rows.clone())?.parse()?);
    gets(&nodes[0], (ip, listener).into(), "GET /near", "near").context("control")?;
    for from in [client, far] {
        from.is_dropped((ip, listener).into(), Reason::NoLocalPod)
            .and_then(|()| from.is_dropped((ip, peer::PORT).into(), Reason::NoLocalPod))?;
    }
    Ok(())
}

/// It is the last step: it kills the agents.
pub(crate) fn outlive_agents_and_changes(cluster: &mut Cluster) -> Result<()> {
    let objects = |to: &str, more: usize| {
        let own = ingress("lasting", &[&format!("- Prefix /public {to}")], &[("loadbalancer-mode", "shared")]);
        let others = (0..more).map(|at| {
            ingress(&format!("other-{at}"), &[&format!("h{at} Prefix / far:http")], &[("loadbalancer-mode", "shared")])
        });
        others.chain([own]).collect::<Vec<_>>()
    };
    std::mem::forget(Objects::new(cluster, "lasting", &objects("near", 0))?);
    let to = addresses(cluster, "kube-system/cilium-ingress", false, 3)?.balancer.context("it has one")?;
    gets(&cluster.outside, to, "GET /public", "near")?;
    let outside = cluster.outside.netns.clone();
    testbed::http::loses_nothing(&outside, to, 404, || {
        // cilium/cilium#30070.
        for (backend, more) in [("far", 20), ("near:http", 3), ("far", 0)] {
            std::mem::forget(Objects::new(cluster, "lasting", &objects(backend, more))?);
            gets(&cluster.outside, to, "GET /public", backend.split(':').next().unwrap_or_default())?;
        }
        cluster.mesh.agents.get_mut("east-1").context("the node has an agent")?.kill()?;
        cluster.mesh.restart(|parts| parts.agents.get_mut("east-1"))?;
        std::mem::forget(Objects::new(cluster, "lasting", &objects("near", 0))?);
        gets(&cluster.outside, to, "GET /public", "near").map(drop)
    })
    .map(drop)
}
