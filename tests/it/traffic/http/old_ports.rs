//! Envoy connects with a pod's address, from a port that the node chooses. The pod may use that port before or after a rule.

use std::io::{self, ErrorKind, Write};
use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use serde_json::json;
use testbed::demo::SETTLE;
use testbed::dns::{self, Transport};
use testbed::http::{Client, PORT};
use testbed::wait_until;

use super::ways::{connect_from, paths, works};
use super::{Cluster, Peer, Policy, expect, serve, spec, until};

pub(crate) fn are_used_again(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { near, far, nodes, .. } = cluster;
    let _servers = [serve(near, "near")?, serve(far, "far")?, serve(&nodes[0], "node")?];
    are_used_again_at(cluster, ipv6, &[near, far, &nodes[0]])
}

/// For a cluster whose pods serve already.
pub(crate) fn are_used_again_at_backends(cluster: &Cluster, ipv6: bool) -> Result<()> {
    are_used_again_at(cluster, ipv6, &[&cluster.near, &cluster.far])
}

/// The server's answers are Envoy's, and Envoy's reset of the old connection is the pod's.
fn are_used_again_at(cluster: &Cluster, ipv6: bool, servers: &[&Peer]) -> Result<()> {
    let client = &cluster.client;
    let (closed_port, idle_port) = (25_100, 25_101);
    let mut idle = Vec::new();
    for server in servers {
        let to = server.at(ipv6, PORT);
        expect(&mut connect_from(client, closed_port, to)?, "GET /admin", 200)?;
        let mut connection = connect_from(client, idle_port, to)?;
        expect(&mut connection, "GET /admin", 200)?;
        idle.push((to, connection));
    }

    let _policy = Policy::new(cluster, &[spec("app=client", "egress", &[paths("/public.*")])])?;
    for (to, mut old) in idle {
        until(client, to, "GET /admin", 403)?;
        let mut open = Vec::new();
        for port in [closed_port, idle_port] {
            let mut connection = Client::connect(&client.netns, to)?;
            let request = || works(&mut connection, "/public", Some(client), ipv6);
            with_envoys_port(cluster, port, request).with_context(|| format!("from port {port} to {to}"))?;
            open.push(connection);
        }
        let failure = old.ask("GET /admin").err().context("the old connection passes the rule")?;
        let kind = failure.downcast_ref::<io::Error>().map(io::Error::kind);
        ensure!(kind == Some(ErrorKind::ConnectionReset), "the old connection to {to} is not reset: {failure:#}");
    }
    Ok(())
}

/// A router's "too big" reaches whichever of the two has the port now.
pub(crate) fn learn_the_path_mtu(cluster: &mut Cluster) -> Result<()> {
    let netns = cluster.mesh.sandbox("narrow")?;
    let server = Peer::start("narrow", &netns, ["198.51.100.9".parse()?, "fd18:9::9".parse()?])?;
    let _server = serve(&server, "narrow")?;
    put_behind_a_narrow_link(cluster, &server)?;
    let result = crate::traffic::both_families(|ipv6| {
        upload_from_old_ports(cluster, server.at(ipv6, PORT))?;
        upload_when_the_server_gets_another_identity(cluster, server.at(ipv6, PORT))?;
        download_to_an_old_port(cluster, &server, ipv6)
    });
    cluster.nodes[0].run("ip route del 198.51.100.0/24; ip route del fd18:9::/64")?;
    cluster.outside.run("ip link del narrow; sysctl -qw net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0")?;
    result
}

/// The server's end keeps its MTU, so it asks for segments that do not fit.
fn put_behind_a_narrow_link(cluster: &Cluster, server: &Peer) -> Result<()> {
    let Cluster { outside, nodes, .. } = cluster;
    outside.run(&format!(
        "ip link add name narrow type veth peer name eth0 netns {}
         sysctl -qw net.ipv6.conf.narrow.accept_dad=0 net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1
         ip address add 198.51.100.1/24 dev narrow; ip address add fd18:9::1/64 dev narrow nodad
         ip link set narrow mtu 1300 up",
        server.netns
    ))?;
    server.run(
        "sysctl -qw net.ipv6.conf.eth0.accept_dad=0
         ip address add 198.51.100.9/24 dev eth0; ip address add fd18:9::9/64 dev eth0 nodad; ip link set eth0 up
         ip route add default via 198.51.100.1; ip route add default via fd18:9::1",
    )?;
    let [via4, via6] = [false, true].map(|ipv6| outside.ip(ipv6));
    nodes[0].run(&format!("ip route add 198.51.100.0/24 via {via4}; ip route add fd18:9::/64 via {via6}")).map(drop)
}

fn upload_from_old_ports(cluster: &Cluster, to: SocketAddr) -> Result<()> {
    let Cluster { client, nodes, .. } = cluster;
    let (pods_port, envoys_port) = (25_110, 25_111);
    until(client, to, "GET /admin", 200)?;
    expect(&mut connect_from(client, pods_port, to)?, "GET /admin", 200)?;

    let mut element = paths("/public.*");
    element["toEntities"] = json!(["world"]);
    let policy = Policy::new(cluster, &[spec("app=client", "egress", &[element])])?;
    let connection = until(client, to, "GET /admin", 403)?;
    with_envoys_port(cluster, pods_port, || upload(cluster, connection))
        .context("Envoy's upload from the pod's old port")?;

    // Envoy closes first when its client gives up, and so leaves a socket in TIME_WAIT.
    let has_socket = |state: &str| {
        wait_until(&format!("Envoy's connection is in the state {state}"), SETTLE, || {
            let sockets = nodes[0].run(&format!("ss -Htn state {state} sport {envoys_port} dst {to}"))?;
            ensure!(!sockets.trim().is_empty());
            Ok(())
        })
    };
    let mut impatient = Client::connect(&client.netns, to)?;
    with_envoys_port(cluster, envoys_port, || {
        impatient
            .0
            .get_mut()
            .write_all(b"GET /public HTTP/1.1\r\nhost: web\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n")?;
        has_socket("established")
    })?;
    drop(impatient);
    has_socket("time-wait")?;
    drop(policy);
    upload(cluster, connect_from(client, envoys_port, to)?).context("the pod's upload from Envoy's old port")
}

/// A further address of a name changes no policy.
fn upload_when_the_server_gets_another_identity(cluster: &Cluster, to: SocketAddr) -> Result<()> {
    let Cluster { client, outside, .. } = cluster;
    let (port, ipv6) = (25_112, to.is_ipv6());
    let zone = [("first.test".to_owned(), outside.ip(ipv6)), ("second.test".to_owned(), to.ip())];
    let _names = dns::Server::start(&outside.netns, &[outside.ip(false)], zone.into())?;
    let resolve = |name| {
        dns::ask(&client.netns, outside.at(false, 53), Transport::Udp, &dns::query(1, name, ipv6), SETTLE).map(drop)
    };
    let mut by_name = paths("/public.*");
    by_name["toFQDNs"] = json!([{"matchPattern": "*.test"}]);
    let names = json!({"toEntities": ["world"], "toPorts": dns::ports_with_rule("*")});
    let _policy =
        Policy::new(cluster, &[spec("app=client", "egress", &[by_name, names, json!({"toEntities": ["world"]})])])?;
    wait_until("the first name has its rule", SETTLE, || {
        resolve("first.test")?;
        ensure!(cluster.causeway("bpf policy list")?.contains(&format!("{PORT}/TCP")));
        Ok(())
    })?;
    expect(&mut connect_from(client, port, to)?, "GET /admin", 200)?;
    resolve("second.test")?;
    wait_until("requests go through Envoy", SETTLE, || {
        ensure!(expect(&mut Client::connect(&client.netns, to)?, "GET /", 200)?.body.contains("x-forwarded-proto"));
        Ok(())
    })?;
    let connection = Client::connect(&client.netns, to)?;
    with_envoys_port(cluster, port, || upload(cluster, connection)).context("Envoy's upload to a new identity")
}

/// Under a rule for ingress, Envoy answers with the pod's address.
fn download_to_an_old_port(cluster: &Cluster, client: &Peer, ipv6: bool) -> Result<()> {
    let Cluster { near, nodes, outside, .. } = cluster;
    let (_server, port, to) = (serve(near, "near")?, 25_113, near.at(ipv6, PORT));
    outside.run(&format!("ip route replace {} via {}", to.ip(), nodes[0].ip(ipv6)))?;
    let mut old = connect_from(client, port, to)?;
    expect(&mut old, "GET /admin", 200)?;
    let _policy = Policy::new(cluster, &[spec("app=near", "ingress", &[paths("/public.*")])])?;
    until(client, to, "GET /admin", 403)?;
    ensure!(old.ask("GET /admin").is_err(), "the old connection passes the rule");
    drop(old);
    nodes[0].run("ip route flush cache; ip -6 route flush cache")?;
    expect(&mut connect_from(client, port, to)?, "GET /public/bytes/30000", 200).context("Envoy's answer")?;
    outside.run(&format!("ip route del {}", to.ip())).map(drop)
}

fn upload(cluster: &Cluster, mut connection: Client) -> Result<()> {
    for sender in [&cluster.client, &cluster.nodes[0]] {
        sender.run("ip route flush cache; ip -6 route flush cache")?;
    }
    expect(&mut connection, &format!("GET /public\nfiller: {}", "x".repeat(6000)), 200).map(drop)
}

/// Leaves the nodes only this port for their connections while `check` runs.
pub(super) fn with_envoys_port(cluster: &Cluster, port: u16, check: impl FnOnce() -> Result<()>) -> Result<()> {
    let set_range = |range: &str| {
        let command = format!("sysctl -qw net.ipv4.ip_local_port_range='{range}'");
        cluster.nodes.iter().try_for_each(|node| node.run(&command).map(drop))
    };
    set_range(&format!("{port} {port}"))?;
    let result = check();
    set_range("32768 60999").and(result)
}
