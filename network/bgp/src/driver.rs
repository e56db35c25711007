//! The task that follows the tables: it makes the plan, keeps the advertised routes, and tells the speaker.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::future::select_all;
use model::{AddressKind, Labels, Node, PodRange, Prefix, SecretName, keys};
use runtime::Process;
use statedb::{Changes, Database, Reader, Row, Writer};
use tables::{
    Alarm, Device, DeviceAddress, Frontend, HostRoute, IpPool, NodeObject, NodeRow, Secret, ServiceRow, TrafficObject,
};
use tokio::sync::watch;

use crate::advertised::{self, Advertised, Here, Services};
use crate::neighbors::Neighbors;
use crate::plan::{Facts, Plan};
use crate::rows::AdvertisedRoute;
use crate::saved::{self, Saved};
use crate::speaker::Speaker;
use crate::{Options, State, bfd, import, session};

/// How long the tables get to be complete, before sessions begin with the routes of the last run.
const PATIENCE: Duration = Duration::from_secs(3);
/// How often the state is saved if it has changed, and what has failed is tried again.
const TICK: Duration = Duration::from_secs(2);

/// What this crate needs to know of its agent.
pub struct Config {
    pub options: Options,
    pub own: Node,
    pub replaces_kube_proxy: bool,
    pub state_dir: PathBuf,
}

/// What it reads. Every table must have its source by now.
pub struct Inputs {
    pub objects: Reader<TrafficObject>,
    pub pools: Reader<IpPool>,
    pub nodes: Reader<NodeRow>,
    pub node_objects: Reader<NodeObject>,
    pub services: Reader<ServiceRow>,
    pub frontends: Reader<Frontend>,
    pub devices: Reader<Device>,
    pub addresses: Reader<DeviceAddress>,
    pub routes: Reader<HostRoute>,
    /// The node's ranges that come from CiliumPodIPPools.
    pub pool_ranges: watch::Receiver<Vec<PodRange>>,
    pub datapath: watch::Receiver<datapath::Status>,
    /// Has the Secrets of `wanted_secrets`.
    pub secrets: Reader<Secret>,
    pub wanted_secrets: watch::Sender<BTreeSet<SecretName>>,
    pub alarms: Writer<Alarm>,
}

struct Driver {
    config: Config,
    inputs: Inputs,
    state: State,
    table: Writer<AdvertisedRoute>,
    advertised: Advertised,
    speaker: Speaker,
    neighbors: Neighbors,
    filters: watch::Sender<Option<import::Filters>>,
    changes: (Changes<ServiceRow>, Changes<Frontend>),
    /// `None` until the tables are complete.
    plan: Option<Plan>,
    /// The problems at the last tick, and the alarms that are on.
    problems: BTreeSet<String>,
    raised: BTreeSet<std::sync::Arc<str>>,
}

/// Starts the tasks. Without the option there are none, and routes that an earlier agent has learnt are removed.
pub fn start(process: &Process, database: &Database, config: Config, inputs: Inputs) -> Option<State> {
    if !config.options.enable_bgp_control_plane {
        if std::fs::remove_file(config.file()).is_ok()
            && let Err(error) = netlink::Netlink::open().and_then(|mut netlink| netlink.delete_learned_routes())
        {
            tracing::warn!(%error, "cannot delete the routes that were learnt by BGP");
        }
        return None;
    }
    let ((peer_writer, peers), (table, advertised)) = (database.table(), database.table());
    let ((received_writer, received), (imported_writer, imported)) = (database.table(), database.table());
    let state = State { peers, advertised, received, imported };

    let ((wanted_bfd, wanted), (statuses, bfd)) = (watch::channel(BTreeMap::new()), watch::channel(BTreeMap::new()));
    let of_bfd =
        bfd::Inputs { wanted, statuses, alarms: inputs.alarms.clone(), file: config.state_dir.join("bfd.json") };
    process.tasks.spawn_draining("bfd", async { _ = tokio::task::spawn_blocking(|| bfd::run(of_bfd)).await });

    let filters = watch::Sender::new(None);
    let of_import = import::Inputs {
        filters: filters.subscribe(),
        peers: state.peers.clone(),
        received: state.received.clone(),
        addresses: inputs.addresses.clone(),
        nodes: inputs.nodes.clone(),
        imported: imported_writer,
    };
    process.tasks.spawn("bgp-import", import::run(of_import));

    let shared = session::Shared {
        advertised: state.advertised.clone(),
        received: received_writer,
        peers: peer_writer,
        addresses: inputs.addresses.clone(),
        node_ips: config.own.ips(AddressKind::InternalIp).collect(),
        bfd,
    };
    let driver = Driver {
        state: state.clone(),
        advertised: Advertised::new(table.clone()),
        table,
        speaker: Speaker::new(shared, wanted_bfd),
        neighbors: Neighbors::new(),
        filters,
        changes: (inputs.services.changes(), inputs.frontends.changes()),
        plan: None,
        problems: BTreeSet::new(),
        raised: BTreeSet::new(),
        config,
        inputs,
    };
    process.tasks.spawn_draining("bgp", driver.run(process.tasks.stopping().cancelled_owned()));
    Some(state)
}

impl Config {
    fn file(&self) -> PathBuf {
        self.state_dir.join("bgp.json")
    }
}

impl Driver {
    async fn run(mut self, stop: impl Future<Output = ()>) {
        let Inputs { objects, pools, nodes, node_objects, devices, addresses, routes, secrets, .. } = &self.inputs;
        let mut watches = [
            objects.watch(),
            pools.watch(),
            nodes.watch(),
            node_objects.watch(),
            devices.watch(),
            addresses.watch(),
            routes.watch(),
            secrets.watch(),
        ];
        let (mut found, mut stop) = (self.neighbors.found.subscribe(), std::pin::pin!(stop));
        let (mut resume_at, mut tick_at, mut last_saved) = (Some(runtime::now() + PATIENCE), runtime::now(), None);
        loop {
            let now = runtime::now();
            if self.plan.is_some() || self.is_complete() {
                resume_at = None;
                self.update().await;
            } else if resume_at.take_if(|at| *at <= now).is_some() {
                self.resume().await;
            }
            if now >= tick_at {
                tick_at = now + TICK;
                self.raise_alarms();
                self.save(&mut last_saved);
            }
            let is_running = self.plan.is_some();
            tokio::select! {
                () = &mut stop => break,
                () = self.changes.0.wait(), if is_running => {}
                () = self.changes.1.wait(), if is_running => {}
                _ = select_all(watches.iter_mut().map(|watch| Box::pin(watch.changed()))) => {}
                Ok(()) = found.changed() => {}
                Ok(()) = self.inputs.datapath.changed() => {}
                () = runtime::sleep_until(Some(resume_at.map_or(tick_at, |at: Instant| at.min(tick_at)))) => {}
            }
        }
        self.save(&mut last_saved);
        self.speaker.shut_down().await;
    }

    /// A session that began earlier would tell its router that some routes are all.
    fn is_complete(&self) -> bool {
        let (inputs, kernel) = (&self.inputs, self.inputs.datapath.borrow());
        let frontends = inputs.frontends.snapshot();
        inputs.objects.snapshot().is_initialised()
            && inputs.node_objects.snapshot().is_initialised()
            && inputs.pools.snapshot().is_initialised()
            && inputs.secrets.snapshot().is_initialised()
            && frontends.is_initialised()
            && kernel.frontends_revision >= frontends.revision()
            && (kernel.pruned || kernel.policy_revision > 0)
    }

    async fn resume(&mut self) {
        let Some(saved) = saved::read::<Saved>(&self.config.file()) else { return };
        tracing::info!("BGP goes on with the routes of the last run until objects and Services are known");
        self.table.write(|txn| saved.routes().for_each(|route| _ = txn.upsert(route)));
        let peers = saved.peers.into_iter().map(|wanted| (wanted.peer.id.clone(), Ok(wanted))).collect();
        if let Err(why) = self.speaker.apply(&peers).await {
            tracing::warn!("{why}");
        }
    }

    async fn update(&mut self) {
        let (Config { own, options, .. }, inputs) = (&self.config, &self.inputs);
        let nodes = inputs.nodes.snapshot();
        let node = nodes.get(&(own.cluster.clone(), own.name.clone())).map_or(own, |row| &row.node);
        let facts = Facts {
            node,
            labels: labels(own, &inputs.node_objects),
            objects: inputs.objects.snapshot(),
            devices: inputs.devices.snapshot(),
            addresses: inputs.addresses.snapshot(),
            routes: inputs.routes.snapshot(),
            secrets: inputs.secrets.snapshot(),
            secrets_namespace: &options.bgp_secrets_namespace,
            neighbors: self.neighbors.found.borrow().clone(),
        };
        let mut plan = Plan::new(&facts, self.plan.as_ref().and_then(|plan| plan.holder.as_deref()));
        inputs.wanted_secrets.send_if_modified(|known| std::mem::replace(known, plan.secrets.clone()) != *known);
        self.neighbors.search(&plan.searched);

        let here = Here {
            node: node.name.to_string(),
            ranges: node.pod_cidrs().chain(node.addresses.iter().map(|address| Prefix::host(address.ip))).collect(),
            replaces_kube_proxy: self.config.replaces_kube_proxy,
            needs_backends: !options.enable_no_service_endpoints_routable,
            has_legacy_origin: options.enable_bgp_legacy_origin_attribute,
        };
        let in_kernel = inputs.datapath.borrow().frontends_revision;
        let ((of_services, services), (of_frontends, frontends)) =
            (self.changes.0.drain_with_snapshot(), self.changes.1.drain_with_snapshot());
        let changed = of_services
            .iter()
            .map(|it| it.row().key())
            .chain(of_frontends.iter().map(|it| it.row().service.clone()))
            .collect();
        // The first time, `is_complete` has just found them all there. What is missing now, routers would drop.
        let in_kernel = if self.plan.is_none() { u64::MAX } else { in_kernel };
        let of_node =
            advertised::of_node(&plan.entries, &facts, &inputs.pool_ranges.borrow(), &inputs.pools.snapshot());
        self.advertised.update(&plan.entries, &here, of_node, Services { changed, services, frontends, in_kernel });
        if let Some(name) = self.advertised.unserved.first() {
            let why = format!(
                "the cluster IP of Service {name} is not advertised, because the node serves none to the outside: set --bpf-lb-external-clusterip"
            );
            plan.problems.insert("cluster-ips".to_owned(), why);
        }

        plan.problems.extend(self.speaker.apply(&plan.peers).await.err().map(|why| ("listen".to_owned(), why)));
        self.filters.send_if_modified(|known| known.replace(plan.imports.clone()) != *known);
        self.plan = Some(plan);
    }

    /// An alarm needs two ticks in a row, because a session takes a moment to come up.
    fn raise_alarms(&mut self) {
        let mut problems = self.plan.as_ref().map(|plan| plan.problems.clone()).unwrap_or_default();
        let routes = self.state.advertised.snapshot();
        for row in self.state.peers.snapshot().iter() {
            let unusable = self.plan.as_ref().and_then(|plan| plan.peers.get(&row.id)?.as_ref().err());
            let state = if row.peer.is_some() { "keeps its earlier settings" } else { "has no session" };
            let problem = unusable.map(|it| format!("{state}: {}", it.why)).or_else(|| row.problem(&routes));
            problems
                .extend(problem.map(|problem| (format!("peer/{}", row.id), format!("BGP peer {} {problem}", row.id))));
        }
        let before = std::mem::replace(&mut self.problems, problems.keys().cloned().collect());
        let lasting = problems.into_iter().filter(|(name, _)| before.contains(name));
        let alarms = lasting.map(|(name, message)| Alarm::notice(format!("bgp/{name}"), message)).collect();
        tables::replace_alarms(&self.inputs.alarms, &mut self.raised, alarms);
    }

    fn save(&self, last: &mut Option<(u64, Vec<crate::plan::Wanted>)>) {
        let routes = self.state.advertised.snapshot();
        let now = (routes.revision(), self.speaker.wanted().cloned().collect());
        if self.plan.is_some() && last.replace(now) != *last {
            saved::write(&self.config.file(), &Saved::new(self.speaker.wanted(), &routes));
        }
    }
}

/// A host without a Node object has the two labels that every kubelet sets, and that most selectors ask for.
fn labels(own: &Node, objects: &Reader<NodeObject>) -> Labels {
    let mut labels = BTreeMap::from([
        (keys::HOSTNAME.to_owned(), own.name.to_string()),
        ("kubernetes.io/os".to_owned(), "linux".to_owned()),
    ]);
    labels.extend(objects.snapshot().range(|(name, _)| name.cmp(&own.name)).flat_map(|object| object.labels.clone()));
    Labels::of_object(&labels)
}
