//! The demo: two meshed clusters with pods, and a proof from live traffic for each promise. `proofs` lists them.
//!
//! A proof that cannot fail is worth nothing. Every denied packet has its positive control in the same run, counts come
//! from numbers logged at both ends, and witnesses are not ours: etcdctl for the store, a raw socket for the wire, the
//! pinned maps for the kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

use crate::server::{self, Server};
use crate::{Binaries, Mesh, Plan, Pod, PodSpec, wait_until};

pub mod chaos;
pub mod cluster_policy;
pub mod dns;
pub mod dump;
pub mod explain;
pub mod global_service;
pub mod http;
pub mod hubble;
pub mod latency;
pub mod outage;
pub mod policy;
pub mod proofs;
pub mod service;
pub mod talk;

/// How long a change may take until traffic shows it.
pub const SETTLE: Duration = Duration::from_secs(10);
/// How long new clusters may take to connect to each other.
const MESHED: Duration = Duration::from_secs(90);
/// A connection without an answer after this time counts as blocked.
const SILENCE: Duration = Duration::from_millis(700);
/// How long an expected answer may take on a busy machine.
const ANSWER: Duration = Duration::from_secs(10);

/// The pods of the demo: cluster, node, name, label `app`.
pub const PODS: [(&str, usize, &str, &str); 11] = [
    ("east", 0, "client-a", "client"),
    ("east", 0, "intruder-a", "intruder"),
    ("east", 0, "web-a", "web"),
    ("east", 1, "echo-b", "echo"),
    ("east", 1, "intruder-b", "intruder"),
    ("east", 1, "web-b", "web"),
    ("east", 1, "web-c", "web"),
    ("west", 0, "client-w", "client"),
    ("west", 0, "web-w", "web"),
    ("west", 1, "echo-w", "echo"),
    ("west", 1, "web-x", "web"),
];

/// A mesh with its pods and a server in each.
pub struct Demo {
    /// The mesh.
    pub mesh: Mesh,
    /// A server in each pod, by name.
    pub servers: BTreeMap<String, Server>,
}

// === impl Demo ===

impl Demo {
    /// Brings up the mesh and its pods.
    ///
    /// # Errors
    ///
    /// When a part does not come up.
    pub fn start(plan: Plan, binaries: Binaries, ledger: &Path, mut progress: impl FnMut(&str)) -> Result<Self> {
        let mut mesh = Mesh::start(plan, binaries, ledger, &mut progress)?;
        let mut servers = BTreeMap::new();
        for (cluster, node, name, app) in PODS {
            mesh.add_pod(cluster, node, PodSpec::new("demo", name, app)).with_context(|| format!("make pod {name}"))?;
            servers.insert(name.to_owned(), Server::start(mesh.pod(name)?)?);
        }
        progress(&format!("{} pods joined through CNI", PODS.len()));
        let demo = Self { mesh, servers };
        demo.wait_for_mesh()?;
        Ok(demo)
    }

    /// Waits until every node with pods reports its remote clusters as ready and has all pods in its kernel. Neither a ready
    /// agent nor a finished CNI ADD waits for other nodes.
    fn wait_for_mesh(&self) -> Result<()> {
        let nodes: BTreeSet<&str> = self.mesh.pods.values().map(|pod| pod.node.as_str()).collect();
        nodes.into_iter().try_for_each(|name| {
            let node = self.mesh.node(name)?;
            wait_until(&format!("{name} knows the whole mesh"), MESHED, || {
                let known = node.api("/v1/ip")?.to_string();
                for address in self.mesh.pods.values().flat_map(|pod| [pod.ip(false), pod.ip(true)]) {
                    ensure!(known.contains(&format!("\"{address}/")), "its ipcache lacks {address}");
                }
                node.wait_for_kernel("ipcache")?;
                self.mesh.causeway(node, &["clustermesh", "status"])?;
                Ok(())
            })
        })
    }

    /// A pod by name.
    ///
    /// # Errors
    ///
    /// When there is none.
    pub fn pod(&self, name: &str) -> Result<&Pod> {
        self.mesh.pod(name)
    }

    /// The agent's node of a pod.
    ///
    /// # Errors
    ///
    /// When there is no such pod.
    pub fn node_of(&self, pod: &str) -> Result<&crate::NodePlan> {
        self.mesh.node(&self.pod(pod)?.node)
    }

    /// Whether a TCP connection between two pods is answered, once.
    ///
    /// # Errors
    ///
    /// When there is no such pod.
    pub fn reaches(&self, from: &str, to: &str, ipv6: bool) -> Result<bool> {
        self.reaches_within(from, to, ipv6, SILENCE)
    }

    fn reaches_within(&self, from: &str, to: &str, ipv6: bool, within: Duration) -> Result<bool> {
        let target = SocketAddr::new(self.pod(to)?.ip(ipv6), server::PORT);
        Ok(server::ask(self.pod(from)?, target, within).is_ok_and(|name| name == to))
    }

    /// Waits until a connection is answered, or is not.
    ///
    /// # Errors
    ///
    /// When it does not come to that in time.
    pub fn expect(&self, from: &str, to: &str, ipv6: bool, wanted: bool) -> Result<()> {
        let (family, what) = (if ipv6 { 6 } else { 4 }, if wanted { "reaches" } else { "is kept from" });
        // One that is to be answered is tried anew soon, as its first packet may have met the rule of before; on a busy
        // machine the answer needs more time.
        let mut within = if wanted { SILENCE / 6 } else { SILENCE };
        wait_until(&format!("{from} {what} {to} over IPv{family}"), SETTLE, || {
            match self.reaches_within(from, to, ipv6, within)? {
                found if found == wanted => Ok(()),
                true => bail!("it is answered"),
                false => {
                    within = (within * 2).min(ANSWER);
                    bail!("no answer")
                }
            }
        })
    }

    /// What the store of the pod's cluster holds about its address, told by etcdctl: the identity.
    ///
    /// # Errors
    ///
    /// When etcdctl fails or the key is not there.
    pub fn identity_in_etcd(&self, pod: &str, ipv6: bool) -> Result<u32> {
        let pod = self.pod(pod)?;
        let cluster = pod.node.split('-').next().unwrap_or_default();
        let store = self.mesh.stores.get(cluster).with_context(|| format!("no store of {cluster}"))?;
        let key = format!("cilium/state/ip/v1/default/{}", pod.ip(ipv6));
        let value = store.etcdctl(&["get", "--print-value-only", &key])?;
        let value: serde_json::Value =
            serde_json::from_str(value.trim()).with_context(|| format!("{key} is {value:?}"))?;
        let id = value["ID"].as_u64().and_then(|id| u32::try_from(id).ok());
        id.with_context(|| format!("{key} has no ID"))
    }
}

/// Asks a service many times; how often each pod answered.
///
/// # Errors
///
/// When a connection is not answered.
pub fn ask_often(from: &Pod, ip: IpAddr, times: u32) -> Result<BTreeMap<String, u32>> {
    let mut answers = BTreeMap::new();
    for time in 0..times {
        let target = SocketAddr::new(ip, 80);
        let name =
            server::ask(from, target, ANSWER).with_context(|| format!("connection {time} of {times} to {target}"))?;
        *answers.entry(name).or_default() += 1;
    }
    Ok(answers)
}

/// The median and the 99th percentile.
pub fn percentiles(mut samples: Vec<Duration>) -> (Duration, Duration) {
    samples.sort_unstable();
    let at = |share: usize| samples.get((samples.len() * share / 100).min(samples.len().saturating_sub(1)));
    (at(50).copied().unwrap_or_default(), at(99).copied().unwrap_or_default())
}
