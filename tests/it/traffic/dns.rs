//! Tests the DNS proxy with real packets: here the ways of a query, in the modules what policy makes of it.

pub(super) mod messages;
pub(super) mod names;

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::dns::{self, REFUSED, Server, Transport};
use testbed::wait_until;

use super::cluster::Cluster;
use super::peer::{ANSWER, PORT, Peer};
use crate::traffic::drops::Reason;

const TRANSPORTS: [Transport; 2] = [Transport::Udp, Transport::Tcp];
/// A query without an answer after this time counts as dropped.
const SILENCE: Duration = Duration::from_millis(200);
/// Rules allow `*.ok.test`. The answer for the second name needs fragments.
const ALLOWED: [&str; 2] = ["www.ok.test", "large.ok.test"];
const FORBIDDEN: &str = "www.other.test";

/// Each server sees the query as it would without the proxy, and the pod the answer.
pub(super) fn is_transparent(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, near, far, nodes, outside, .. } = cluster;
    let service = cluster.service(ipv6, "", &json!({}))?;
    cluster.set_backend(&service, far.at(ipv6, 53))?;
    let direct = [near, far, &nodes[0], &nodes[1], outside].map(|peer| (peer, peer.at(ipv6, 53)));
    // The servers' own policy holds only if the query has the pod's identity.
    let ingress = json!([{"fromEndpoints": [{"matchLabels": {"app": "client"}}]}]);
    let spec = json!({"endpointSelector": {"matchLabels": {"tier": "web"}}, "ingress": ingress});
    cluster.mesh.manifests("east")?.policy("demo", "servers", &spec)?;
    wait_until("the servers' policy applies", SETTLE, || near.is_dropped(far.at(ipv6, PORT), Reason::Policy))?;
    let result = with_route_to_pods(cluster, ipv6, || {
        direct
            .into_iter()
            .chain([(far, service.cluster_ip)])
            .try_for_each(|(peer, at)| check_server(cluster, peer, at))?;
        // A server that does not allow the pod gets nothing, also when the proxy is on its node.
        let spec = json!({"endpointSelector": {"matchLabels": {"tier": "web"}}, "ingress": [{"fromEntities": ["host", "remote-node"]}]});
        cluster.mesh.manifests("east")?.policy("demo", "servers", &spec)?;
        [near, far].into_iter().try_for_each(|peer| is_closed(client, peer, ipv6))
    });
    cluster.mesh.manifests("east")?.remove_policy("demo", "servers")?;
    wait_until("the pods are open again", SETTLE, || {
        near.connect(far.at(ipv6, PORT)).and(far.connect(near.at(ipv6, PORT)))
    })?;
    result.and(unrestrict(cluster, ipv6))
}

/// Queries take the pod's egress gateway, and the node's firewall judges them as the pod's.
pub(super) fn passes_gateways_and_firewalls(cluster: &Cluster, ipv6: bool) -> Result<()> {
    let Cluster { client, far, nodes, outside, .. } = cluster;
    let gateway = json!({"nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "east-2"}}, "interface": "eth0"});
    let selectors = json!([{"podSelector": {"matchLabels": {"app": "client"}}}]);
    let spec = json!({"selectors": selectors, "destinationCIDRs": ["0.0.0.0/0", "::/0"], "egressGateway": gateway});
    cluster.apply("cilium.io/v2", "CiliumEgressGatewayPolicy", &spec)?;
    let firewall = |app: &str| {
        let spec = json!({
            "nodeSelector": {"matchLabels": {"kubernetes.io/hostname": "east-1"}},
            "ingress": [{"fromEndpoints": [{"matchLabels": {"app": app}}]}],
            "egress": [{"toPorts": [{"ports": [{"port": "2379"}]}]}],
        });
        cluster.apply("cilium.io/v2", "CiliumClusterwideNetworkPolicy", &spec)
    };
    firewall("client")?;
    wait_until("gateway and firewall apply", SETTLE * 2, || {
        client.gets_an_answer(outside.at(ipv6, PORT))?;
        ensure!(client.connect(outside.at(ipv6, PORT))?.seen_as == nodes[1].ip(ipv6));
        outside.is_dropped(nodes[0].at(ipv6, PORT), Reason::Policy)
    })?;
    [outside, far, &nodes[0]].into_iter().try_for_each(|peer| check_server(cluster, peer, peer.at(ipv6, 53)))?;
    firewall("near")?;
    is_closed(client, &nodes[0], ipv6)?;
    ["CiliumEgressGatewayPolicy", "CiliumClusterwideNetworkPolicy"].iter().try_for_each(|kind| cluster.delete(kind))?;
    wait_until("the node is open again", SETTLE, || outside.connect(nodes[0].at(ipv6, PORT)))?;
    unrestrict(cluster, ipv6)
}

fn check_server(cluster: &Cluster, peer: &Peer, at: SocketAddr) -> Result<()> {
    let (client, ipv6) = (&cluster.client, at.is_ipv6());
    let server = serve(peer, &[])?;
    let others = json!({"toEntities": ["all"], "toPorts": [{"ports": [{"port": PORT.to_string()}]}]});
    restrict(cluster, at, "*.ok.test", &[others])?;
    let seen_as = client.connect(peer.at(ipv6, PORT))?.seen_as;
    // As without the proxy, a server outside learns the path's MTU by losing its first large answer.
    dns::ask(&client.netns, at, Transport::Udp, &dns::query(1, ALLOWED[1], false), SILENCE).ok();
    for (transport, name) in TRANSPORTS.into_iter().flat_map(|transport| ALLOWED.map(|name| (transport, name))) {
        server.take();
        let query = dns::query(rand::random(), name, false);
        let answer = dns::ask(&client.netns, at, transport, &query, ANSWER).context(name)?;
        ensure!(resolve(client, at, transport, FORBIDDEN)?.0 == REFUSED, "{at} over {transport:?} does not refuse");
        let seen: Vec<_> = server.take().into_iter().map(|it| (it.client.ip(), it.query, it.answer)).collect();
        ensure!(
            seen == [(seen_as, query, answer)],
            "{at} over {transport:?} should see {seen_as}, and saw {seen:02x?}"
        );
    }
    Ok(())
}

fn is_closed(client: &Peer, peer: &Peer, ipv6: bool) -> Result<()> {
    let server = serve(peer, &[])?;
    wait_until("the server's policy applies", SETTLE, || client.is_dropped(peer.at(ipv6, PORT), Reason::Policy))?;
    let query = dns::query(1, ALLOWED[0], false);
    let is_answered = |transport| dns::ask(&client.netns, peer.at(ipv6, 53), transport, &query, SILENCE).is_ok();
    ensure!(!TRANSPORTS.into_iter().any(is_answered) && server.take().is_empty(), "{} got a query", peer.netns);
    Ok(())
}

/// A server in a namespace, with `more` names.
fn serve(peer: &Peer, more: &[(String, IpAddr)]) -> Result<Server> {
    let large = (0..200).map(|last| (ALLOWED[1].to_owned(), IpAddr::from([192, 0, 2, last])));
    let small = [ALLOWED[0], FORBIDDEN].map(|name| (name.to_owned(), IpAddr::from([192, 0, 2, 1])));
    Server::start(&peer.netns, &[peer.ip(false), peer.ip(true)], large.chain(small).chain(more.to_vec()).collect())
}

/// Gives the client a DNS rule for every server, and `more` rules. Waits until its queries to `at` pass the proxy.
fn restrict(cluster: &Cluster, at: SocketAddr, pattern: &str, more: &[Value]) -> Result<()> {
    let egress = [&[json!({"toEntities": ["all"], "toPorts": dns::ports_with_rule(pattern)})], more].concat();
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": egress});
    cluster.mesh.manifests("east")?.policy("demo", "client", &spec)?;
    let query = dns::query(1, FORBIDDEN, false);
    wait_until(&format!("the DNS rule {pattern} applies at {at}"), SETTLE, || {
        let (code, _) = dns::read_answer(&dns::ask(&cluster.client.netns, at, Transport::Udp, &query, SILENCE)?)?;
        ensure!((code == 0) == (pattern == "*"), "{FORBIDDEN} has the code {code}");
        Ok(())
    })
}

/// Waits until the client's rule is gone. Otherwise the next step could take it for its own, and then lose a connection by its end.
fn unrestrict(cluster: &Cluster, ipv6: bool) -> Result<()> {
    cluster.mesh.manifests("east")?.remove_policy("demo", "client")?;
    let closed_port = cluster.far.at(ipv6, 9);
    wait_until("the client's policy is gone", SETTLE, || {
        ensure!(cluster.client.failure(closed_port, SILENCE)? == Some(ErrorKind::ConnectionRefused));
        Ok(())
    })
}

fn resolve(client: &Peer, at: SocketAddr, transport: Transport, name: &str) -> Result<(u8, Vec<IpAddr>)> {
    dns::read_answer(&dns::ask(&client.netns, at, transport, &dns::query(1, name, at.is_ipv6()), ANSWER)?)
}

/// The host outside can answer the client meanwhile, even if nothing masquerades.
fn with_route_to_pods(cluster: &Cluster, ipv6: bool, work: impl FnOnce() -> Result<()>) -> Result<()> {
    let route = format!("{} via {}", cluster.client.ip(ipv6), cluster.nodes[0].ip(ipv6));
    cluster.outside.run(&format!("ip route add {route}"))?;
    let result = work();
    cluster.outside.run(&format!("ip route delete {route}")).and(result)
}
