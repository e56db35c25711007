//! The pods of both clusters, and the ways between them. Only west has node ports, an egress gateway and Envoy's paths.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;

use anyhow::Result;
use serde_json::json;
use testbed::http;
use testbed::kubernetes::{Cluster, Stage, workload};

use crate::traffic::peer::{PORT, Peer};
use crate::upgrade::probes::Kind::{Forbidden, Http, OnlyTcp, Plain, Translated};
use crate::upgrade::probes::Path;
use crate::upgrade::release::{Release, V0_2};

/// Each with the number of its node.
const PODS: [(&str, usize); 7] =
    [("client", 0), ("near", 0), ("stranger", 0), ("far", 1), ("db", 1), ("plain", 1), ("web", 1)];

/// The pods and hosts of a cluster. Each has a server, as long as this lives.
pub(super) struct Peers {
    name: String,
    client: Arc<Peer>,
    near: Arc<Peer>,
    stranger: Arc<Peer>,
    far: Arc<Peer>,
    db: Arc<Peer>,
    plain: Arc<Peer>,
    web: Arc<Peer>,
    nodes: [Arc<Peer>; 2],
    /// The host of the control plane, which has no route to pods.
    outside: Arc<Peer>,
    _http: http::Server,
}

/// Creates the pods, Services and policies of both clusters.
pub(super) fn create_objects(stage: &Stage, release: Release) -> Result<()> {
    for cluster in stage.clusters() {
        cluster.apply(include_str!("all.yaml"))?;
        PODS.into_iter().try_for_each(|(name, node)| add_pod(cluster, name, node))?;
    }
    // The nodes have no default route, and the test's sockets are in no cgroup of theirs.
    stage.west.nodes[0].shell(&format!("ip route add 10.96.0.0/16 via {}", stage.west.plan.store_ip))?;
    stage.west.apply(include_str!("west.yaml").replace("PARTNER", &stage.east.plan.store_ip.to_string()))?;
    if release != V0_2 {
        stage.west.apply(include_str!("west-0.3.yaml"))?;
    }
    Ok(())
}

/// The pod only sleeps, so its ports are free for the test's servers.
fn add_pod(cluster: &Cluster, name: &str, node: usize) -> Result<()> {
    let mut pod = workload::pod_on(cluster, node, name);
    pod["spec"]["containers"][0]["command"] = json!(["busybox", "sleep", "9999999"]);
    cluster.apply(pod)
}

pub(super) fn between(east: &Peers, west: &Peers, release: Release) -> Result<Vec<Path>> {
    let mut paths = east.common_paths(west)?;
    paths.extend(west.common_paths(east)?);
    let [first, second] = &west.nodes;
    paths.extend([
        Path::new("west: a Service from a node", first, "10.96.0.2:80".parse()?, Translated),
        Path::new("west: a node port of another node", &west.near, second.at(false, 30081), Translated),
        Path::new("west: a node port from outside", &west.outside, first.at(false, 30081), Translated),
        Path::new("west: an egress gateway", &west.client, east.outside.at(false, PORT), Translated),
    ]);
    if release != V0_2 {
        paths.extend([
            Path::new("west: an HTTP rule", &west.client, west.web.at(false, http::PORT), Http(403)),
            Path::new("west: an Ingress", &west.outside, first.at(false, 30080), Http(404)),
            Path::new("west: a Gateway", &west.stranger, "203.0.113.9:80".parse()?, Translated),
        ]);
    }
    Ok(paths)
}

impl Peers {
    pub(super) fn start(cluster: &Cluster) -> Result<Self> {
        let pod = |name| {
            let pod = cluster.pods(name, 1)?.remove(0);
            anyhow::Ok(Arc::new(Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)])?))
        };
        let node = |index: usize| {
            let plan = &cluster.nodes[index].plan;
            anyhow::Ok(Arc::new(Peer::start("node", &plan.netns, [plan.ipv4.into(), plan.ipv6.into()])?))
        };
        let plan = &cluster.plan;
        let outside = Peer::start("outside", &plan.store_netns, [plan.store_ip.into(), Ipv6Addr::UNSPECIFIED.into()])?;
        let web = pod("web")?;
        Ok(Self {
            name: plan.name.clone(),
            client: pod("client")?,
            near: pod("near")?,
            stranger: pod("stranger")?,
            far: pod("far")?,
            db: pod("db")?,
            plain: pod("plain")?,
            _http: http::Server::start(&web.netns, "web", http::PORT)?,
            web,
            nodes: [node(0)?, node(1)?],
            outside: Arc::new(outside),
        })
    }

    /// Starts a pod with new labels, which needs the store, and lets it reach pods on other nodes of both clusters.
    pub(super) fn try_new_pod(&self, cluster: &Cluster, other: &Self, name: &'static str) -> Result<()> {
        add_pod(cluster, name, 0)?;
        let pod = cluster.pods(name, 1)?.remove(0);
        let peer = Peer::start(name, &pod.netns, [pod.ip(false), pod.ip(true)])?;
        for far in [&self.far, &other.far] {
            let to = far.at(false, PORT);
            testbed::wait_until(&format!("{name} reaches {to}"), testbed::kubernetes::SETTLE, || peer.connect(to))?;
        }
        peer.gets_no_answer(self.db.at(false, PORT))?;
        cluster.kubectl(&format!("delete pod {name} --wait=false")).map(drop)
    }

    fn common_paths(&self, other: &Self) -> Result<Vec<Path>> {
        let path =
            |name: &str, from, to: SocketAddr, kind| Path::new(&format!("{}: {name}", self.name), from, to, kind);
        let client = &self.client;
        Ok(vec![
            path("a pod of the same node", client, self.near.at(false, PORT), Plain),
            path("a pod that policy allows", client, self.db.at(false, PORT), Plain),
            path("a pod of another cluster by IPv6", client, other.far.at(true, PORT), Plain),
            // Not to a backend: the earlier releases give a translation the port of a node's own connection to it.
            path("a node to a pod", &self.nodes[0], self.plain.at(false, PORT), Plain),
            path("a Service", client, "10.96.0.2:80".parse()?, Plain),
            path("a Service by IPv6", client, "[fd96::2]:80".parse()?, Plain),
            path("a global Service", client, "10.96.0.3:80".parse()?, Plain),
            path("another node", client, self.nodes[1].at(false, PORT), OnlyTcp),
            path("the outside", client, self.outside.at(false, PORT), Translated),
            path("a stranger to the database", &self.stranger, self.db.at(false, PORT), Forbidden),
            path("another cluster to the database", &other.stranger, self.db.at(true, PORT), Forbidden),
        ])
    }
}
