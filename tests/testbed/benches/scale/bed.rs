//! Brings up the cluster: store, operator, two real nodes with a pod each, and the simulated nodes on a third host.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testbed::{Binaries, Ipcache, Mesh, Plan, PodSpec, StoreKind, wait_until};
use tokio::runtime::Runtime;

use crate::churn::Churn;
use crate::content::{self, CLUSTER, NODES, PODS, Pod, SERVICES};
use crate::node::{Node, Shared};

/// The real node that is measured. The other one is the far end of its packets.
pub(crate) const REAL: &str = "east-1";
/// The one port that policy opens.
pub(crate) const OPEN_PORT: u16 = 7000;
const WITHIN: Duration = Duration::from_secs(300);

pub(crate) struct Bed {
    _churn: Churn,
    pub(crate) nodes: Vec<Node>,
    pub(crate) shared: Shared,
    /// Its threads are on the host of the simulated nodes.
    pub(crate) runtime: Runtime,
    pub(crate) mesh: Mesh,
    /// What the store is called in the results.
    name: String,
    dir: PathBuf,
}

impl Bed {
    pub(crate) fn start(kind: StoreKind) -> Result<Self> {
        let dir = std::env::temp_dir().join(format!("causeway-bench-{}", std::process::id()));
        std::fs::create_dir_all(&dir)?;
        let mut plan = Plan::of_one_cluster(&format!("{:04x}", rand::random::<u16>()), &dir, 3);
        let host = plan.clusters[0].nodes.pop().context("there are three")?;
        (plan.store, plan.store_members) = (kind, 3);
        // Simulated nodes answer no probes.
        plan.agent_flags.push("--enable-health-checking=false".to_owned());
        plan.agent_flags.push("--bpf-lb-map-max=131072".to_owned());
        let mut mesh = Mesh::start(plan, Binaries::beside_us()?, &dir.join("ledger.json"), |line| eprintln!("{line}"))?;
        mesh.add_host(CLUSTER, &host)?;
        add_objects(&mesh)?;
        let name = match kind {
            StoreKind::Embedded => "Causeway".to_owned(),
            StoreKind::Etcd => testbed::run(&host.netns, &["etcd", "--version"])?.lines().take(1).collect::<String>(),
        };
        let runtime = netlink::Namespace::open(&host.netns)?.enter(Runtime::new)??;
        let shared = Shared::new(mesh.stores[CLUSTER].endpoints());
        let (began, mut nodes) = (Instant::now(), Vec::new());
        for first in (0..NODES).step_by(100) {
            let _entered = runtime.enter();
            nodes.extend((first..first + 100).map(|number| Node::start(number, &shared)).collect::<Result<Vec<_>>>()?);
            wait_until("a hundred more nodes have written their keys", WITHIN, || {
                nodes.iter().skip(first as usize).all(Node::has_written).then_some(()).context("they have not")
            })?;
        }
        let kernel = Ipcache::open(&mesh.node(REAL)?.bpf_root)?;
        wait_until("the kernel has every pod", WITHIN, || has_all(&kernel, (0..NODES * PODS).map(Pod::at)))?;
        wait_until("the agent serves every Service", WITHIN, || {
            let sets: Vec<Value> =
                serde_json::from_str(&mesh.causeway(mesh.node(REAL)?, &["service", "list", "-o", "json"])?)?;
            let backends = sets.iter().map(|set| set.to_string().matches("8080").count()).filter(|count| *count >= 5);
            ensure!(
                backends.count() == SERVICES as usize,
                "of {} Services, the first is {:?}",
                sets.len(),
                sets.first()
            );
            Ok(())
        })?;
        // Only now, or their identities might get numbers that the simulated nodes use.
        for (node, app) in ["server", "client"].into_iter().enumerate() {
            mesh.add_pod(CLUSTER, node, PodSpec::new("demo", app, app))?;
        }
        eprintln!("{NODES} nodes are up after {:.0?}", began.elapsed());
        // The leases of the nodes' first locks end meanwhile.
        std::thread::sleep(kvstore::LOCK_LEASE_TTL);
        let exports = nodes.iter().map(|node| node.exports.clone()).collect();
        let churn = Churn::start(exports, kernel, Arc::clone(&shared.progress));
        Ok(Self { _churn: churn, nodes, shared, runtime, mesh, name: name.replace(" Version:", ""), dir })
    }

    /// Aims are for our store only.
    pub(crate) fn figure(&self, row: &str, what: &str, value: f64, unit: &str, aim: Option<f64>) {
        let aim = aim.filter(|_| self.mesh.plan.store == StoreKind::Embedded);
        crate::figure(&format!("{}, {row}: {what}", self.name), value, unit, aim);
    }

    pub(crate) fn stop(self) -> Result<()> {
        let Self { _churn: churn, nodes, runtime, mesh, dir, .. } = self;
        drop((churn, nodes, runtime));
        mesh.down()?;
        std::fs::remove_dir_all(dir).ok();
        Ok(())
    }
}

pub(crate) fn has_all(kernel: &Ipcache, mut pods: impl Iterator<Item = Pod>) -> Result<()> {
    let missing = pods.find(|pod| kernel.identity(pod.ip()) != Some(pod.identity().get()));
    ensure!(missing.is_none(), "the kernel lacks {missing:?}");
    Ok(())
}

fn add_objects(mesh: &Mesh) -> Result<()> {
    let manifests = mesh.manifests(CLUSTER)?;
    for first in (0..SERVICES).step_by(100) {
        let documents: Vec<_> = (first..first + 100).map(|number| content::service(number).to_string()).collect();
        manifests.write(&format!("services-{first}.yaml"), &documents.join("\n---\n"))?;
    }
    let from =
        json!([{"matchLabels": {"app": "client"}}, {"matchLabels": {"k8s:io.kubernetes.pod.namespace": "team-0"}}]);
    let ports = json!([{"ports": [{"port": OPEN_PORT.to_string(), "protocol": "UDP"}]}]);
    let rule = json!({"endpointSelector": {"matchLabels": {"app": "server"}}, "ingress": [{"fromEndpoints": from, "toPorts": ports}]});
    manifests.policy("demo", "server", &rule)?;
    Ok(())
}
