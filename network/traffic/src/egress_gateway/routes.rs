//! Computes the routes of this node's pods, and of the other pods whose gateway it is.

use std::net::IpAddr;

use anyhow::Result;
use datapath::egress::{Route, Routes};
use model::{EgressPolicy, Gateway, IpFamily, Labels, Node, NodeName};
use tables::TrafficSpec;

use crate::Tables;

/// The nodes of this cluster with their labels, sorted by name.
type Nodes<'a> = [(&'a Node, Labels)];

/// Also returns why some packets are dropped. Of two policies with the same pod and range, the first by name counts.
pub(super) fn compute(
    tables: &Tables,
    own: &Node,
    ipv6_underlay: bool,
    exit: &dyn Fn(&Gateway, IpFamily) -> Result<Route>,
) -> (Routes, Option<String>) {
    let (objects, rows) = (tables.traffic_objects.snapshot(), tables.nodes.snapshot());
    let of_cluster = rows.range(|(cluster, _)| cluster.cmp(&own.cluster));
    let nodes: Vec<_> = of_cluster.map(|row| (&*row.node, Labels::of_object(&row.node.labels))).collect();
    let (mut routes, mut problem) = (Routes::new(), None);
    for object in objects.iter() {
        let TrafficSpec::Egress(policy) = &object.spec else { continue };
        let mut fail = |why: String| {
            problem = Some(format!("{} {}: the packets of its pods are dropped: {why}", object.kind, object.name));
            Route::Drop
        };
        for family in
            IpFamily::ALL.into_iter().filter(|family| policy.destinations.iter().any(|range| range.family() == *family))
        {
            let way = |gateway: &Gateway| {
                let (node, _) = nodes.iter().find(|(_, labels)| gateway.nodes.matches(labels))?;
                match node.name == own.name {
                    true => Some(exit(gateway, family).unwrap_or_else(|error| fail(format!("{error:#}")))),
                    false => node.tunnel_ip_preferring(ipv6_underlay).map(Route::Via),
                }
            };
            let mut ways: Vec<Route> = policy.gateways.iter().filter_map(way).collect();
            if ways.is_empty() {
                ways.push(fail("no node has the labels of its gateway".to_owned()));
            }
            let mut pods = local_pods(tables, policy, &nodes, &own.name);
            if ways.iter().any(|way| matches!(way, Route::Here { .. })) {
                pods.extend(published_pods(tables, policy, &nodes, own));
            }
            for pod in pods.into_iter().filter(|pod| IpFamily::of(*pod) == family) {
                let way = ways[last_bits(pod) % ways.len()];
                let excluded = policy.excluded.iter().map(|range| (range, Route::Excluded));
                for (range, way) in excluded.chain(policy.destinations.iter().map(|range| (range, way))) {
                    if range.family() == family {
                        routes.entry((pod, *range)).or_insert(way);
                    }
                }
            }
        }
    }
    (routes, problem)
}

fn local_pods(tables: &Tables, policy: &EgressPolicy, nodes: &Nodes<'_>, own: &NodeName) -> Vec<IpAddr> {
    let endpoints = tables.endpoints.snapshot();
    let selected = endpoints.iter().filter(|pod| selects(policy, &pod.labels, nodes, |node| node.name == *own));
    selected.flat_map(|pod| pod.ips()).collect()
}

fn published_pods(tables: &Tables, policy: &EgressPolicy, nodes: &Nodes<'_>, own: &Node) -> Vec<IpAddr> {
    let (identities, ips) = (tables.identities.snapshot(), tables.ips.snapshot());
    let mut pods = Vec::new();
    for identity in
        identities.by("cluster", own.cluster.as_str()).filter(|it| selects(policy, &it.labels, nodes, |_| true))
    {
        for entry in ips.by("identity", identity.id.get()).map(|row| &row.entry) {
            let hosts = |node: &Node| node.addresses.iter().any(|address| Some(address.ip) == entry.host_ip);
            pods.extend((!hosts(own) && selects(policy, &identity.labels, nodes, hosts)).then(|| entry.prefix.addr()));
        }
    }
    pods
}

fn selects(policy: &EgressPolicy, pod: &Labels, nodes: &Nodes<'_>, hosts: impl Fn(&Node) -> bool) -> bool {
    let mut sources = policy.sources.iter().filter(|source| source.pods.matches(pod));
    sources.any(|source| {
        source.nodes.is_all() || nodes.iter().any(|(node, labels)| hosts(node) && source.nodes.matches(labels))
    })
}

/// Spreads pods over gateways, in the same way on every node.
fn last_bits(ip: IpAddr) -> usize {
    usize::from(match ip {
        IpAddr::V4(ip) => ip.to_bits() as u16,
        IpAddr::V6(ip) => ip.to_bits() as u16,
    })
}
