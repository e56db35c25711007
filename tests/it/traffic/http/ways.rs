//! The ways of a connection to Envoy, and from there to its server.

use std::collections::BTreeSet;
use std::io::Read;
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};
use testbed::demo::SETTLE;
use testbed::http::{Client, PORT, Server};
use testbed::wait_until;

use super::old_ports::with_envoys_port;
use super::{Cluster, Peer, Policy, allow, allow_at, expect, from, serve, spec, until};
use crate::traffic::drops::Reason;
use crate::traffic::peer::ANSWER;

pub(super) fn paths(pattern: &str) -> Value {
    allow(&json!([{"path": pattern}]))
}

/// Large enough for many segments of full size.
pub(super) fn works(client: &mut Client, path: &str, seen_as: Option<&Peer>, ipv6: bool) -> Result<()> {
    let answer = expect(client, &format!("GET {path}"), 200)?;
    let seen = answer.ends().map(|(_, address)| address);
    ensure!(seen_as.is_none_or(|peer| seen == Some(peer.ip(ipv6))), "the server sees {seen:?}");
    ensure!(expect(client, &format!("GET {path}/bytes/300000"), 200)?.body.len() == 300_000);
    Ok(())
}

pub(crate) fn between_pods(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, .. } = cluster;
    let _servers = [serve(near, "near")?, serve(far, "far")?, serve(&nodes[0], "node")?];
    // Without the client's identity the servers would drop what Envoy passes on.
    let known = json!({"fromEndpoints": [{"matchLabels": {"app": "client"}}]});
    let egress = spec("app=client", "egress", &[paths("/(both|out).*")]);
    let policy = Policy::new(cluster, &[egress.clone(), spec("tier=web", "ingress", &[known])])?;
    for server in [near, far, &nodes[0]] {
        let mut connection = until(client, server.at(ipv6, PORT), "GET /in", 403).context("egress")?;
        works(&mut connection, "/out", Some(client), ipv6).with_context(|| format!("egress to {}", server.netns))?;
    }
    let mut of_nodes = paths("/node.*");
    of_nodes["fromEntities"] = json!(["remote-node"]);
    let ingress = spec("tier=web", "ingress", &[from("client", paths("/(both|in).*")), of_nodes]);
    policy.change(&[egress, ingress.clone()])?;
    for server in [near, far] {
        let mut connection = until(client, server.at(ipv6, PORT), "GET /out", 403).context("both")?;
        expect(&mut connection, "GET /in", 403)?;
        works(&mut connection, "/both", Some(client), ipv6).with_context(|| format!("both, to {}", server.netns))?;
    }
    policy.change(&[ingress])?;
    for server in [near, far] {
        let mut connection = until(client, server.at(ipv6, PORT), "GET /in", 200).context("ingress")?;
        expect(&mut connection, "GET /out", 403)?;
        works(&mut connection, "/in", Some(client), ipv6).with_context(|| format!("ingress of {}", server.netns))?;
    }
    near.is_dropped(far.at(ipv6, PORT), Reason::Policy).context("a peer without a rule")?;
    let mut connection = until(&nodes[0], far.at(ipv6, PORT), "GET /in", 403).context("from another node")?;
    works(&mut connection, "/node", None, ipv6).context("from another node")?;
    // cilium/cilium#47769: the kubelet's probes.
    policy.change(&[spec("tier=web", "ingress", &[paths("/public")])])?;
    until(far, near.at(ipv6, PORT), "GET /public", 200)?;
    works(&mut until(&nodes[0], near.at(ipv6, PORT), "GET /healthz", 200)?, "/healthz", None, ipv6)
        .context("from the own node")
}

/// By kube-proxy or by us, as the cluster has it.
pub(crate) fn through_services(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, outside, .. } = cluster;
    let _servers = [serve(near, "near")?, serve(far, "far")?];
    let ingress = spec("tier=web", "ingress", &[paths("/(public|out).*")]);
    let egress = spec("app=client", "egress", &[paths("/(public|in).*")]);
    let _policy = Policy::new(cluster, &[ingress, egress])?;
    // The client's rule may come into force after the server's, and it resets the connections that are open by then.
    until(client, near.at(ipv6, PORT), "GET /out", 403).context("egress")?;
    for (pod, policy) in [(near, "Local"), (near, "Cluster"), (far, "Cluster")] {
        let service = cluster.service(ipv6, "", &json!({"type": "NodePort", "externalTrafficPolicy": policy}))?;
        cluster.set_backend(&service, pod.at(ipv6, PORT))?;
        let node_port = nodes[0].at(ipv6, service.node_port);
        let keeps_address = (policy == "Local").then_some(outside);
        for (from, to, seen_as) in [(client, service.cluster_ip, Some(client)), (outside, node_port, keeps_address)] {
            let way = || format!("from {} to {to}, {policy}, served by {}", from.netns, pod.netns);
            let mut connection = until(from, to, "GET /in", 403).with_context(way)?;
            works(&mut connection, "/public", seen_as, ipv6).with_context(way)?;
        }
    }
    Ok(())
}

/// cilium/cilium#2666.
pub(crate) fn to_the_outside(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, outside, nodes, .. } = cluster;
    let _server = serve(outside, "outside")?;
    let mut element = paths("/public.*");
    element["toCIDR"] = json!([format!("{}/{}", outside.ip(ipv6), if ipv6 { 128 } else { 32 })]);
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[element])])?;
    works(&mut until(client, outside.at(ipv6, PORT), "GET /admin", 403)?, "/public", Some(&nodes[0]), ipv6)
}

pub(super) fn connect_from(client: &Peer, port: u16, to: SocketAddr) -> Result<Client> {
    let socket = client.enter(|| Socket::new(Domain::for_address(to), Type::STREAM, None))?;
    socket.set_reuse_address(true)?;
    socket.bind(&client.at(to.is_ipv6(), port).into())?;
    socket.connect_timeout(&to.into(), ANSWER).with_context(|| format!("from port {port} to {to}"))?;
    Client::new(socket.into())
}

/// Envoy connects with the client's address, so it may take the client's very port; and it may have closed first.
pub(crate) fn ports_are_used_again(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, .. } = cluster;
    let _servers = [serve(near, "near")?, serve(far, "far")?];
    for (at, (label, direction)) in [("app=client", "egress"), ("tier=web", "ingress")].into_iter().enumerate() {
        let _policy = Policy::new(cluster, &[spec(label, direction, &[paths("/public.*")])])?;
        for (index, server) in [near, far].into_iter().enumerate() {
            let (to, port) = (server.at(ipv6, PORT), 25_000 + 10 * (2 * at + index) as u16);
            until(client, to, "GET /admin", 403)?;
            for round in 0..3 {
                let mut connection = connect_from(client, port, to).context("after Envoy has closed")?;
                expect(&mut connection, "GET /public\nconnection: close", 200)
                    .with_context(|| format!("{direction}, to {to}, round {round}; {}", last_flows(cluster, to)))?;
                ensure!(connection.0.read(&mut [0])? == 0, "Envoy does not close");
            }
            let same = || works(&mut connect_from(client, port + 1, to)?, "/public", Some(client), ipv6);
            with_envoys_port(cluster, port + 1, same)
                .with_context(|| format!("{direction} with the client's port, to {to}"))?;
        }
    }
    Ok(())
}

/// What each node has seen last of a server's port.
fn last_flows(cluster: &Cluster, server: SocketAddr) -> String {
    let of_node = |name| {
        let node = cluster.mesh.node(name)?;
        let socket = format!("unix://{}", node.socket.with_file_name("hubble.sock").display());
        cluster
            .mesh
            .causeway(node, &["hubble", "observe", "--server", &socket, "--ip", &server.ip().to_string(), "--last=30"])
    };
    let flows = ["east-1", "east-2"]
        .map(|name| format!("{name}:\n{}", of_node(name).unwrap_or_else(|error| error.to_string())));
    flows.concat()
}

pub(crate) fn nobody_reaches_a_listener(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, nodes, outside, .. } = cluster;
    let _server = serve(near, "near")?;
    let policy = Policy::new(cluster, &[spec("app=near", "ingress", &[paths("/public")])])?;
    until(client, near.at(false, PORT), "GET /admin", 403)?;
    let rows = cluster.causeway("statedb show policy-listeners")?;
    let port: u16 = rows.lines().nth(1).and_then(|row| row.split(' ').next()?.parse().ok()).context(rows.clone())?;
    let is_closed =
        |from: &Peer, to| Client::connect(&from.netns, to).and_then(|mut it| it.ask("GET /public")).is_err();
    for ipv6 in [false, true] {
        [client, outside, &nodes[0]].iter().try_for_each(|from| from.gets_no_answer(nodes[0].at(ipv6, port)))?;
    }
    nodes[0].run("nft delete chain inet causeway_proxy input")?;
    ensure!(is_closed(outside, nodes[0].at(false, port)), "without nftables the listener answers");
    // A pod's own port may be that of a listener with other rules.
    let _other = Server::start(&near.netns, "near", port)?;
    let others = allow_at(port, &json!({"rules": {"http": [{"path": "/other"}]}}));
    policy.change(&[spec("app=near", "ingress", &[paths("/public"), others])])?;
    expect(&mut until(client, near.at(false, port), "GET /other", 200)?, "GET /public", 403).map(drop)
}

/// Regression: Envoy kept each of them until the server closed it, and ran out of files.
pub(crate) fn the_servers_connection_ends_with_the_clients(cluster: &Cluster) -> Result<()> {
    let Cluster { client, near, .. } = cluster;
    let (_server, to) = (serve(near, "near")?, near.at(false, PORT));
    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[paths("/public.*")])])?;
    let mut staying = until(client, to, "GET /admin", 403)?;
    let open = || -> Result<BTreeSet<String>> {
        let lines = near.run(&format!("ss -Htn state established sport {PORT}"))?;
        Ok(lines.lines().filter_map(|line| line.split_whitespace().last()).map(str::to_owned).collect())
    };
    // A new rule resets earlier connections only at their client, and `until` may have made one.
    let earlier = open()?;
    expect(&mut staying, "GET /public", 200)?;
    ensure!(!open()?.is_subset(&earlier), "control: the server has no new connection");
    for _ in 0..3 {
        expect(&mut Client::connect(&client.netns, to)?, "GET /public", 200)?;
    }
    wait_until("the server has no connection of Envoy", SETTLE, || {
        let open = open()?;
        ensure!(open.is_subset(&earlier), "{open:?}");
        Ok(())
    })?;
    expect(&mut staying, "GET /public", 200).map(drop)
}
