//! Proof 9: the DNS proxy serves pods. A pod reaches an address outside once it has resolved a name that `toFQDNs` allows,
//! and may ask only for the names of its DNS rule.

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use ipnet::IpNet;
use netlink::{Namespace, Netlink, Route};
use serde_json::json;

use super::{ANSWER, Demo, SETTLE, SILENCE};
use crate::dns::{self, REFUSED, Transport};
use crate::server::{self, Server};
use crate::wait_until;

/// Two servers outside of the clusters. Policy lets the client reach the first, and ask for both.
const HOSTS: [(&str, [u8; 4]); 2] = [("api.example.com", [198, 51, 100, 7]), ("ads.example.com", [198, 51, 100, 8])];
/// The DNS server knows it, but no DNS rule allows it.
const FORBIDDEN: &str = "tunnel.example.org";
const LOOPBACK: u32 = 1;

/// The DNS server is a pod on another node.
///
/// # Errors
///
/// When an address is reached too early or too late, or the wrong query reaches the server.
pub fn prove(demo: &mut Demo) -> Result<String> {
    connect_outside(demo, true)?;
    let result = with_outside(demo);
    demo.mesh.manifests("east")?.remove_policy("demo", "by-name")?;
    let observed = result?;
    wait_until("the client is open again", SETTLE, || reach(demo, 1, SILENCE))?;
    connect_outside(demo, false)?;
    Ok(observed)
}

fn with_outside(demo: &mut Demo) -> Result<String> {
    let outside = Server::start_in(&demo.mesh.cluster("east")?.store_netns, "outside")?;
    // It lives until the control after the policy has run.
    demo.servers.insert("outside".to_owned(), outside);
    let (client, resolver) = (demo.pod("client-a")?, demo.pod("echo-b")?);
    let zone = HOSTS.iter().chain(&[(FORBIDDEN, HOSTS[1].1)]).map(|(name, ip)| ((*name).to_owned(), IpAddr::from(*ip)));
    let server = dns::Server::start(&resolver.netns, &[resolver.ip(false), resolver.ip(true)], zone.collect())?;
    let resolve = |name, ipv6, transport| {
        let at = SocketAddr::new(resolver.ip(ipv6), 53);
        dns::read_answer(&dns::ask(&client.netns, at, transport, &dns::query(1, name, false), ANSWER)?)
    };
    ensure!(
        resolve(FORBIDDEN, false, Transport::Udp)?.0 == 0,
        "control: {FORBIDDEN} does not resolve without a policy"
    );
    (0..2).try_for_each(|host| reach(demo, host, ANSWER)).context("control, before the policy")?;

    let egress = json!([
        {"toEndpoints": [{"matchLabels": {"app": "echo"}}], "toPorts": dns::ports_with_rule("*.example.com")},
        {"toFQDNs": [{"matchName": HOSTS[0].0}]},
    ]);
    let spec = json!({"endpointSelector": {"matchLabels": {"app": "client"}}, "egress": egress});
    demo.mesh.manifests("east")?.policy("demo", "by-name", &spec)?;
    wait_until("an address is closed until its name is resolved", SETTLE, || {
        ensure!(reach(demo, 0, SILENCE).is_err(), "it is answered");
        Ok(())
    })?;
    server.take();
    for (ipv6, transport) in [false, true].into_iter().flat_map(|ipv6| [(ipv6, Transport::Udp), (ipv6, Transport::Tcp)])
    {
        for (name, ip) in HOSTS {
            ensure!(resolve(name, ipv6, transport)? == (0, vec![ip.into()]), "{name} has another answer");
        }
        reach(demo, 0, ANSWER).context("after the answer")?;
        ensure!(resolve(FORBIDDEN, ipv6, transport)?.0 == REFUSED, "{FORBIDDEN} is not refused");
        let seen: Vec<_> = server.take().iter().map(|exchange| exchange.client.ip()).collect();
        ensure!(
            seen == [client.ip(ipv6); 2],
            "the server should have two queries of the pod, and has those of {seen:?}"
        );
    }
    ensure!(reach(demo, 1, SILENCE).is_err(), "{} is reached, although toFQDNs does not name it", HOSTS[1].0);
    let node = demo.node_of("client-a")?;
    let cached = demo.mesh.causeway(node, &["fqdn", "cache", "list"])?;
    ensure!(cached.contains(HOSTS[0].0), "`fqdn cache list` lacks the name: {cached}");
    demo.mesh.causeway(node, &["fqdn", "cache", "clean", "--force"])?;
    Ok(format!(
        "{} opens with its answer, {} stays closed, {FORBIDDEN} is refused; UDP and TCP",
        HOSTS[0].0, HOSTS[1].0
    ))
}

fn reach(demo: &Demo, host: usize, within: std::time::Duration) -> Result<()> {
    server::ask(demo.pod("client-a")?, SocketAddr::new(HOSTS[host].1.into(), server::PORT), within).map(drop)
}

/// Gives the host of east's store the servers' addresses, with routes to and from the client's node; or takes them away.
fn connect_outside(demo: &mut Demo, is_wanted: bool) -> Result<()> {
    demo.servers.remove("outside");
    let (cluster, node) = (demo.mesh.cluster("east")?, demo.node_of("client-a")?);
    let open = |netns: &str| -> Result<_> {
        let mut netlink = Namespace::open(netns)?.enter(Netlink::open)??;
        let link = netlink.link("eth0")?.index;
        Ok((netlink, link))
    };
    let ((mut outside, outside_link), (mut inside, inside_link)) = (open(&cluster.store_netns)?, open(&node.netns)?);
    for address in HOSTS.map(|(_, ip)| IpNet::from(IpAddr::from(ip))) {
        if is_wanted {
            outside.ensure_address(LOOPBACK, address)?;
            outside.ensure_route(&Route::via(node.range4, outside_link, node.ipv4.into()))?;
            inside.ensure_route(&Route::via(address, inside_link, cluster.store_ip.into()))?;
        } else {
            outside.delete_address_if_exists(LOOPBACK, address)?;
            outside.delete_route_if_exists(node.range4, outside_link)?;
            inside.delete_route_if_exists(address, inside_link)?;
        }
    }
    Ok(())
}
