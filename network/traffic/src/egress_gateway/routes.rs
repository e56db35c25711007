//! Computes the routes of this node's pods, and of the other pods whose gateway it is.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::Result;
use datapath::egress::{Route, Routes};
use model::{AddressKind, EgressPolicy, Gateway, IpFamily, Labels, Node, NodeName};
use statedb::Snapshot;
use tables::{Identity, TrafficSpec};

use super::LostIdentities;
use crate::Tables;

/// The nodes of this cluster with their labels, sorted by name.
type Nodes<'a> = [(&'a Node, Labels)];

type Identities<'a> = (&'a Snapshot<Identity>, &'a LostIdentities);

/// Of the nodes that a gateway selects, only so many can take its place, because each must know all of its pods.
const CANDIDATES: usize = 8;

pub(super) struct ThisNode<'a> {
    pub(super) own: &'a Node,
    pub(super) ipv6_underlay: bool,
    /// How packets leave it.
    pub(super) exit: &'a dyn Fn(&Gateway, IpFamily) -> Result<Route>,
    /// Those of [`Computed::candidates`] that do not answer.
    pub(super) dead: &'a BTreeSet<IpAddr>,
}

#[derive(Default)]
pub(super) struct Computed {
    pub(super) routes: Routes,
    /// Why some packets are dropped.
    pub(super) problem: Option<String>,
    /// The router addresses of the nodes between which there is a choice. An answer from there shows that a datapath works.
    pub(super) candidates: BTreeSet<IpAddr>,
}

/// The ways to one gateway of a policy.
#[derive(Clone, Copy)]
struct Ways {
    of_local_pods: Route,
    /// `None` unless other nodes may choose this one.
    of_other_pods: Option<Route>,
}

/// Of two policies with the same pod and range, the first by name counts.
pub(super) fn compute(tables: &Tables, identities: Identities<'_>, this: &ThisNode<'_>) -> Computed {
    let (objects, rows) = (tables.traffic_objects.snapshot(), tables.nodes.snapshot());
    let of_cluster = rows.range(|(cluster, _)| cluster.cmp(&this.own.cluster));
    let nodes: Vec<_> = of_cluster.map(|row| (&*row.node, Labels::of_object(&row.node.labels))).collect();
    let Computed { mut routes, mut problem, mut candidates } = Computed::default();
    for object in objects.iter() {
        let TrafficSpec::Egress(policy) = &object.spec else { continue };
        let mut fail = |why: String| {
            problem = Some(format!("{} {}: the packets of its pods are dropped: {why}", object.kind, object.name));
            Route::Drop
        };
        for family in
            IpFamily::ALL.into_iter().filter(|family| policy.destinations.iter().any(|range| range.family() == *family))
        {
            let ways = |gateway| this.ways(gateway, family, &nodes, &mut candidates, &mut fail);
            let mut ways: Vec<Ways> = policy.gateways.iter().filter_map(ways).collect();
            if ways.is_empty() {
                let of_local_pods = fail("no node has the labels of its gateway".to_owned());
                ways.push(Ways { of_local_pods, of_other_pods: None });
            }
            let of = |pod: IpAddr| ways[last_bits(pod) % ways.len()];
            let local = local_pods(tables, policy, &nodes, &this.own.name).into_iter();
            let mut pods: Vec<_> = local.map(|pod| (pod, of(pod).of_local_pods)).collect();
            if ways.iter().any(|ways| ways.of_other_pods.is_some()) {
                let others = published_pods(tables, identities, policy, &nodes, this.own).into_iter();
                pods.extend(others.filter_map(|pod| Some((pod, of(pod).of_other_pods?))));
            }
            for (pod, way) in pods.into_iter().filter(|(pod, _)| IpFamily::of(*pod) == family) {
                let excluded = policy.excluded.iter().map(|range| (range, Route::Excluded));
                for (range, way) in excluded.chain(policy.destinations.iter().map(|range| (range, way))) {
                    if range.family() == family {
                        routes.entry((pod, *range)).or_insert(way);
                    }
                }
            }
        }
    }
    Computed { routes, problem, candidates }
}

impl ThisNode<'_> {
    /// The gateway is the first node by name that answers, or if none does, the first.
    fn ways(
        &self,
        gateway: &Gateway,
        family: IpFamily,
        nodes: &Nodes<'_>,
        candidates: &mut BTreeSet<IpAddr>,
        fail: &mut impl FnMut(String) -> Route,
    ) -> Option<Ways> {
        let selected = nodes.iter().filter(|(_, labels)| gateway.nodes.matches(labels)).map(|(node, _)| *node);
        let selected: Vec<&Node> = selected.take(CANDIDATES).collect();
        let is_own = |node: &Node| node.name == self.own.name;
        let exit = selected.iter().any(|node| is_own(node)).then(|| (self.exit)(gateway, family));
        let router = |node: &Node| node.ips(AddressKind::CiliumInternalIp).find(|ip| IpFamily::of(*ip) == family);
        if selected.len() > 1 {
            candidates.extend(selected.iter().filter(|node| !is_own(node)).filter_map(|node| router(node)));
        }
        let works = |(place, node): &(usize, &&Node)| match is_own(node) {
            // Other nodes cannot know that it lacks its address, so the first one is chosen all the same.
            true => *place == 0 || matches!(exit, Some(Ok(_))),
            false => router(node).is_none_or(|ip| !self.dead.contains(&ip)),
        };
        let chosen = selected.iter().enumerate().find(works).map(|(_, node)| node).or(selected.first())?;
        let of_local_pods = match &exit {
            Some(Ok(route)) if is_own(chosen) => *route,
            Some(Err(error)) if is_own(chosen) => fail(format!("{error:#}")),
            _ => Route::Via(chosen.tunnel_ip_preferring(self.ipv6_underlay)?),
        };
        Some(Ways { of_local_pods, of_other_pods: exit.and_then(Result::ok) })
    }
}

fn local_pods(tables: &Tables, policy: &EgressPolicy, nodes: &Nodes<'_>, own: &NodeName) -> Vec<IpAddr> {
    let endpoints = tables.endpoints.snapshot();
    let selected = endpoints.iter().filter(|pod| selects(policy, &pod.labels, nodes, |node| node.name == *own));
    selected.flat_map(|pod| pod.ips()).collect()
}

fn published_pods(
    tables: &Tables,
    (known, lost): Identities<'_>,
    policy: &EgressPolicy,
    nodes: &Nodes<'_>,
    own: &Node,
) -> Vec<IpAddr> {
    let (identities, ips) = (known.by("cluster", own.cluster.as_str()).chain(lost.iter()), tables.ips.snapshot());
    let mut pods = Vec::new();
    for identity in identities.filter(|it| selects(policy, &it.labels, nodes, |_| true)) {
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
