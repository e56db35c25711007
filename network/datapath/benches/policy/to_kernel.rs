//! From files of policies to the kernel's maps, through the agent's own parts on one thread: the reader of manifests,
//! the policy task and the reconciler.

use std::fs;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::{Duration, Instant};

use datapath::{Reconciler, dump, kernel::Pinned};
use k8s::Follower;
use model::{Direction, PortProto, Protocol, Source};
use netlink::Netlink;
use runtime::Changed;
use statedb::{Reader, table};
use tables::{Identity, Origin, PolicyRule};

use crate::cluster::Intent;
use crate::fixture::{self, Node};
use crate::shape::{IDENTITIES, Shape, aggregates, id, ports};
use crate::{cpu_time, figure};

pub(crate) fn run() {
    on_agent(Shape { policies: 10_000, local: 100, namespaces: 20, broad: false }, |agent| {
        let (wall, cpu) = timed(|| {
            agent.manifests.read_all();
            agent.settle();
        });
        assert!(
            (0..10_000).step_by(37).all(|policy| agent.allows(policy, ports(policy)[0]) && !agent.allows(policy, 80))
        );
        figure("10,000 policies at the start, files to kernel", wall.as_secs_f64(), "s", None);
        figure("10,000 policies at the start, files to kernel, CPU", cpu.as_secs_f64(), "s", None);
    });
    let narrow = Shape { policies: 1000, local: 20, namespaces: 1, broad: false };
    let mut narrow_cpu = Duration::ZERO;
    on_agent(narrow, |agent| {
        let each = (0..1000).map(|policy| (policy, [80, 0], (policy, 80), true));
        narrow_cpu = changes("a narrow rule", agent, each.collect());
    });
    on_agent(Shape { broad: true, ..narrow }, |agent| {
        // Policy 0 lets in tier 0, which has identity 700. It opens another port for 13,000 identities, and closes it again.
        let [port, broad_port] = ports(0);
        let there_and_back = [(0, [port, 80], (700, 80), true), (0, [port, broad_port], (700, 80), false)];
        let ratio = changes("a broad rule", agent, there_and_back.repeat(50)).div_duration_f64(narrow_cpu);
        let name = "CPU for a rule with 13,000 identities over one with 65, p50";
        println!("{}", serde_json::json!({"name": name, "value": ratio.round(), "unit": "x", "aim": 20}));
    });
}

/// A policy and its new ports; then an identity and a port, and whether the kernel must allow them afterwards.
type Change = (usize, [u16; 2], (usize, u16), bool);

/// Returns the median CPU time.
fn changes(name: &str, agent: &mut Agent, changes: Vec<Change>) -> Duration {
    agent.manifests.read_all();
    agent.settle();
    let change = |(policy, ports, (peer, port), allowed): Change| {
        assert_ne!(agent.allows(peer, port), allowed);
        let file = agent.manifests.put(policy, ports);
        let times = timed(|| {
            agent.manifests.follower.look(&Changed::Files([file].into()));
            agent.settle();
        });
        assert_eq!(agent.allows(peer, port), allowed);
        times
    };
    let (mut wall, mut cpu): (Vec<Duration>, Vec<Duration>) = changes.into_iter().map(change).unzip();
    for (times, unit) in [(&mut wall, "ms"), (&mut cpu, "ms of CPU")] {
        times.sort();
        for percent in [50, 99] {
            let name = format!("one of 1,000 policies changed, {name}, file to kernel, p{percent}");
            figure(&name, times[times.len() * percent / 100 - 1].as_secs_f64() * 1e3, unit, None);
        }
    }
    cpu[cpu.len() / 2 - 1]
}

/// Wall-clock and CPU time.
fn timed(work: impl FnOnce()) -> (Duration, Duration) {
    let (wall, cpu) = (Instant::now(), cpu_time());
    work();
    (wall.elapsed(), cpu_time() - cpu)
}

/// A directory with a file for each policy.
pub(crate) struct Manifests {
    shape: Shape,
    folder: tempfile::TempDir,
    follower: Follower,
    pub(crate) rules: Reader<PolicyRule>,
}

impl Manifests {
    pub(crate) fn write(shape: Shape) -> Self {
        let (folder, (writer, rules)) = (tempfile::tempdir().unwrap(), table());
        let tables = k8s::Tables {
            nodes: table().0,
            pods: table().0,
            namespaces: table().0,
            ip_pools: table().0,
            traffic_objects: table().0,
            routing_objects: table().0,
            services: table().0,
            backends: table().0,
            rules: writer,
            refused_policies: table().0,
            verdicts: None,
            mesh_objects: table().0,
            alarms: table().0,
        };
        let follower = Follower::new(folder.path().to_owned(), None, k8s::ParseOptions::new("east"), tables);
        let manifests = Self { shape, folder, follower, rules };
        (0..shape.policies).for_each(|policy| drop(manifests.put(policy, ports(policy))));
        manifests
    }

    pub(crate) fn read_all(&mut self) {
        self.follower.look(&Changed::Anything);
        assert_eq!(self.rules.snapshot().len(), self.shape.policies);
    }

    fn put(&self, policy: usize, ports: [u16; 2]) -> PathBuf {
        let file = self.folder.path().join(format!("p{policy}.json"));
        fs::write(&file, self.shape.policy(policy, ports).to_string()).unwrap();
        file
    }
}

/// Knows every identity and has its endpoints, and has not run yet.
struct Agent {
    manifests: Manifests,
    intent: Intent,
    runtime: tokio::runtime::Runtime,
    policy: Pin<Box<dyn Future<Output = ()>>>,
    reconciler: Reconciler<Pinned>,
}

fn on_agent(shape: Shape, body: impl FnOnce(&mut Agent) + Send) {
    let configure = |config: &mut datapath::Config| (config.aggregates, config.policy_max) = (aggregates(), 32_768);
    fixture::on_node_with("bench", configure, |node: &mut Node| {
        let (manifests, intent, (identities, known)) = (Manifests::write(shape), Intent::new(), table());
        identities.write(|txn| {
            for (id, labels) in (0..IDENTITIES).map(|number| shape.identity(number)) {
                let origin = Origin::new(Source::Local, "east".parse().unwrap());
                txn.upsert(Identity { id, labels, origin, create_revision: 0 });
            }
        });
        let mut netlink = Netlink::open().unwrap();
        for number in 0..shape.local {
            let mut pod = fixture::pod(&mut netlink, 200 + number as u16, id(number).get(), 100 + number as u8);
            pod.labels = shape.identity(number).1;
            intent.endpoints.upsert(pod);
        }
        let inputs = policy::Inputs {
            rules: manifests.rules.clone(),
            identities: known,
            endpoints: intent.tables.endpoints.clone(),
            ipcache: intent.tables.ipcache.clone(),
            ips: table().1,
            map: intent.policy.clone(),
            progress: intent.progress.clone(),
            selectors: table().0,
            mesh_sync: Duration::ZERO,
            proxy: None,
            host: None,
            has_ingress: false,
        };
        let policy = Box::pin(policy::run(inputs, policy::Options::new("east", aggregates())));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let reconciler = Reconciler::new(node.datapath.kernel(), &intent.tables, intent.realized.clone());
        body(&mut Agent { manifests, intent, runtime, policy, reconciler });
    });
}

impl Agent {
    /// Returns when the kernel has the rows of the rules that were read.
    fn settle(&mut self) {
        let read = self.manifests.rules.snapshot().revision();
        let computed = self.intent.tables.progress.wait_for(|rows| rows.iter().any(|progress| progress.rules >= read));
        self.runtime.block_on(async {
            tokio::select! {
                () = &mut self.policy => unreachable!("the task never ends"),
                _ = computed => {}
            }
        });
        self.reconciler.round().unwrap();
    }

    /// Whether the kernel lets an identity reach the subject of the policy with the same number.
    fn allows(&mut self, policy: usize, port: u16) -> bool {
        let (set, port) = (id(policy % self.manifests.shape.local).get(), PortProto::new(port, Protocol::Tcp));
        let verdict =
            dump::verdict(self.reconciler.kernel(), set, Direction::Ingress, id(policy).get(), aggregates(), port);
        verdict.unwrap().unwrap()
    }
}
