//! Ingresses, Gateways, CiliumEnvoyConfigs and balancing by request, from a directory and with a real Envoy.

pub(super) mod balancing;
pub(super) mod configs;
pub(super) mod gateways;
pub(super) mod routes;
pub(super) mod tls;
pub(super) mod ways;

use std::net::{IpAddr, SocketAddr};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::demo::SETTLE;
use testbed::http::{Answer, Client, PORT};
use testbed::wait_until;

use super::cluster::Cluster;
use super::http::{Policy, allow, expect, serve, spec, until};
use super::peer::Peer;

pub(super) const FLAGS: [&str; 2] = ["--enable-ingress-controller", "--loadbalancer-l7=envoy"];

/// A file of objects. It goes when this is dropped.
struct Objects<'a>(&'a Cluster, String);

/// The addresses of a Service in one family.
struct Addresses {
    cluster_ip: SocketAddr,
    balancer: Option<SocketAddr>,
    /// At the first node.
    node_port: Option<SocketAddr>,
}

impl<'a> Objects<'a> {
    fn new(cluster: &'a Cluster, file: &str, objects: &[Value]) -> Result<Self> {
        let file = Self(cluster, format!("{file}.json"));
        file.change(objects).map(|()| file)
    }

    fn change(&self, objects: &[Value]) -> Result<()> {
        self.0
            .mesh
            .manifests("east")?
            .write(&self.1, &json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string())
    }
}

impl Drop for Objects<'_> {
    fn drop(&mut self) {
        if let Err(error) = self.0.mesh.manifests("east").and_then(|manifests| manifests.remove(&self.1)) {
            println!("cannot remove {}: {error:#}", self.1);
        }
    }
}

/// Adds a pool for load balancers, and the Services `near` and `far`.
pub(super) fn prepare(cluster: &mut Cluster) -> Result<()> {
    let blocks = json!({"blocks": [{"cidr": "203.0.113.128/25"}, {"cidr": "2001:db8::100/120"}]});
    cluster.apply("cilium.io/v2", "CiliumLoadBalancerIPPool", &blocks)?;
    std::mem::forget(Objects::new(
        cluster,
        "backends",
        &["near", "far"].map(|name| service(name, &json!({"app": name}))),
    )?);
    cluster.servers = vec![serve(&cluster.near, "near")?, serve(&cluster.far, "far")?];
    Ok(())
}

fn object(version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": version, "kind": kind, "metadata": {"namespace": "demo", "name": name}, "spec": spec})
}

/// Its port `http` is 80.
fn service(name: &str, selector: &Value) -> Value {
    let ports = json!([{"name": "http", "port": 80, "targetPort": PORT}, {"name": "tls", "port": 443, "targetPort": super::http::tls::PORT}]);
    object("v1", "Service", name, json!({"selector": selector, "ports": ports, "ipFamilyPolicy": "RequireDualStack"}))
}

/// Each rule is `HOST TYPE PATH SERVICE`, with `-` for all hosts. Annotations are below `ingress.cilium.io/`.
fn ingress(name: &str, rules: &[&str], annotations: &[(&str, &str)]) -> Value {
    let rule = |line: &&str| {
        let words: Vec<_> = line.split(' ').collect();
        let path = json!({"pathType": words[1], "path": words[2], "backend": backend(words[3])});
        json!({"host": Some(words[0]).filter(|host| *host != "-"), "http": {"paths": [path]}})
    };
    let spec = json!({"ingressClassName": "cilium", "rules": Vec::from_iter(rules.iter().map(rule))});
    let mut ingress = object("networking.k8s.io/v1", "Ingress", name, spec);
    for (key, value) in annotations {
        ingress["metadata"]["annotations"][format!("ingress.cilium.io/{key}")] = (*value).into();
    }
    ingress
}

/// `NAME` for its port 80, or `NAME:PORT` for one with a name.
fn backend(text: &str) -> Value {
    let (name, port) =
        text.split_once(':').map_or((text, json!({"number": 80})), |(name, port)| (name, json!({"name": port})));
    json!({"service": {"name": name, "port": port}})
}

/// Waits until the first node has so many kinds of addresses for the port 80 of a Service.
fn addresses(cluster: &Cluster, service: &str, ipv6: bool, kinds: usize) -> Result<Addresses> {
    wait_until(&format!("{service} has its addresses"), SETTLE * 2, || {
        let rows = cluster.causeway("statedb show frontends")?;
        let of_service = rows.lines().filter(|row| row.split_whitespace().nth(1) == Some(service));
        let all = of_service.filter_map(|row| row.split('/').next()?.parse::<SocketAddr>().ok());
        let all: Vec<_> = all.filter(|at| at.is_ipv6() == ipv6 && at.port() != 443).collect();
        let is_balancer = |at: &SocketAddr| ["203.", "2001:"].iter().any(|pool| at.ip().to_string().starts_with(pool));
        let at_node = all.iter().copied().filter(|at| at.ip() == cluster.nodes[0].ip(ipv6));
        let found = Addresses {
            cluster_ip: all.iter().copied().find(|at| at.port() == 80 && !is_balancer(at)).context(rows.clone())?,
            balancer: all.iter().copied().find(is_balancer),
            // Those for HTTP and HTTPS lead to the same listener.
            node_port: at_node.max(),
        };
        ensure!(1 + found.balancer.iter().chain(&found.node_port).count() >= kinds, "{rows}");
        Ok(found)
    })
}

/// That of a node's Envoy: the third from the end of its range.
fn ingress_ip(cluster: &Cluster, node: &str, ipv6: bool) -> Result<IpAddr> {
    let plan = cluster.mesh.node(node)?;
    Ok(match if ipv6 { plan.range6 } else { plan.range4 }.broadcast() {
        IpAddr::V4(last) => std::net::Ipv4Addr::from_bits(last.to_bits() - 2).into(),
        IpAddr::V6(last) => std::net::Ipv6Addr::from_bits(last.to_bits() - 2).into(),
    })
}

/// Waits until a request on a new connection is answered by this server, or by Envoy with this status.
fn gets(from: &Peer, to: SocketAddr, request: &str, wanted: &str) -> Result<Answer> {
    wait_until(&format!("{request:?} from {} to {to} gets {wanted}", from.netns), SETTLE * 2, || {
        let answer =
            Client::new(from.enter(|| std::net::TcpStream::connect_timeout(&to, SETTLE / 5))?)?.ask(request)?;
        let server = answer.ends().filter(|_| answer.status == 200).map(|(name, _)| name.to_owned());
        ensure!(server.unwrap_or(answer.status.to_string()) == wanted, "{answer:?}");
        Ok(answer)
    })
}
