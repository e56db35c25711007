//! Traffic that does not stay between pods: services for the outside and for the node's own processes, and the ways out.

mod alarm;
pub mod device_list;
mod direct_routes;
mod egress_gateway;
mod health_check;
mod ip_masq_file;
mod l2_announcements;
mod network;
mod options;
mod pod_cidr_rules;
mod pod_sockets;
mod proxy_health;
mod sockets;
mod unserved;
mod uplinks;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use datapath::{Datapath, Uplink, kernel::Pinned};
use kvstore::{Backend, Leases};
use model::{Defaults, NewDefault, Node};
use runtime::Tasks;
use statedb::{Reader, Writer};
use tables::{
    Alarm, Endpoint, Frontend, Identity, IpClaim, NodeObject, NodeRow, PolicyRule, ServiceExposure, ServiceRow,
    TrafficObject,
};
use tokio::sync::watch;

use self::alarm::repeat;
pub use self::network::{Network, NetworkWatch, NetworkWriters};
pub use self::options::TrafficOptions;
pub use self::uplinks::is_routable;

/// What this crate needs to know of its agent.
#[derive(Clone)]
pub struct Config {
    pub options: TrafficOptions,
    pub own: Node,
    /// `--devices`, as it was given.
    pub devices: Option<String>,
    /// Whether every kind of device is served, and without that option every device; otherwise they are chosen as in 0.2.0.
    pub serves_all_devices: bool,
    pub defaults: Defaults,
    pub has_ipv6_underlay: bool,
    pub has_host_firewall: bool,
    pub has_kubernetes: bool,
    pub has_bgp: bool,
    /// Whether routes into WireGuard hide the way back from the reverse path filters of the devices.
    pub has_asymmetric_routes: bool,
    pub bpf_root: PathBuf,
    pub state_dir: PathBuf,
}

/// The tables that it reads. It writes nothing but alarms.
#[derive(Clone)]
pub struct Tables {
    pub network: Network,
    pub nodes: Reader<NodeRow>,
    pub node_objects: Reader<NodeObject>,
    pub identities: Reader<Identity>,
    pub ips: Reader<IpClaim>,
    pub endpoints: Reader<Endpoint>,
    pub services: Reader<ServiceRow>,
    pub service_exposures: Reader<ServiceExposure>,
    pub frontends: Reader<Frontend>,
    pub rules: Reader<PolicyRule>,
    pub traffic_objects: Reader<TrafficObject>,
    pub alarms: Writer<Alarm>,
}

/// The programs are attached, and the tables are not followed yet.
pub struct Traffic {
    config: Config,
    tables: Tables,
    /// The devices in use.
    uplinks: watch::Receiver<Vec<Uplink>>,
    /// The revision of the endpoints whose ways to egress gateways are in the kernel.
    egress_revision: watch::Sender<u64>,
}

// === impl Traffic ===

impl Traffic {
    /// Attaches the programs that the options ask for.
    pub fn attach(tasks: &Tasks, config: Config, tables: Tables, datapath: &Datapath) -> Self {
        let (in_use, uplinks) = watch::channel(Vec::new());
        if let Some(kernel) = datapath.uplinks() {
            uplinks::Uplinks::new(kernel, tables.network.clone(), &config, in_use).start(tasks, tables.alarms.clone());
        }
        if let Some(kernel) = datapath.socket_lb() {
            let serves_pods = datapath.config().balances_pod_sockets;
            if serves_pods {
                let cgroup = config.options.cgroup_root.clone();
                tasks.spawn("pod-sockets", pod_sockets::run(kernel.clone(), cgroup, tables.clone()));
            }
            let mut sockets = sockets::Sockets::new(kernel, &config.options, serves_pods, tables.frontends.clone());
            repeat(tasks, "socket-lb", tables.alarms.clone(), move || sockets.update());
        }
        Self { config, tables, uplinks, egress_revision: watch::Sender::new(0) }
    }

    /// With egress gateways: the revision of the endpoints up to which a pod's first packet would take its gateway.
    pub fn egress_revision(&self) -> Option<watch::Receiver<u64>> {
        self.config.options.routing.enable_egress_gateway.then(|| self.egress_revision.subscribe())
    }

    /// Starts the tasks that read tables. Call it when all sources have announced themselves, or empty tables count as
    /// complete.
    pub fn follow_tables(self, tasks: &Tasks, store: Arc<dyn Backend>) {
        let Self { config, tables, uplinks, egress_revision } = self;
        let Config { options: options @ TrafficOptions { routing, announcements, .. }, own, .. } = &config;
        tasks.spawn("unserved-traffic", unserved::run(tables.clone(), config.clone()));
        tasks.spawn("pod-cidr-rules", pod_cidr_rules::run(tables.clone()));
        if options.kube_proxy_replacement && options.enable_health_check_nodeport {
            tasks.spawn("health-check-node-ports", health_check::run(tables.clone()));
        }
        if let Some(address) =
            options.kube_proxy_replacement_healthz_bind_address.filter(|_| options.kube_proxy_replacement)
        {
            tasks.spawn("kube-proxy-healthz", proxy_health::run(address, tables.clone()));
        }
        if routing.has_direct_routes() {
            let (nodes, own, skips) = (tables.nodes.clone(), own.clone(), routing.direct_routing_skip_unreachable);
            repeat(tasks, "direct-routes", tables.alarms.clone(), move || {
                direct_routes::update(&nodes.snapshot(), &own, skips)
            });
        }
        if routing.enable_egress_gateway {
            let (tables, own, uplinks) = (tables.clone(), own.clone(), uplinks.clone());
            let inputs = egress_gateway::Inputs {
                tables,
                own,
                ipv6_underlay: config.has_ipv6_underlay,
                has_failover: config.defaults.have(NewDefault::GatewayFailover),
                uplinks,
                revision: egress_revision,
            };
            tasks.spawn("egress-gateway", egress_gateway::run(inputs, Pinned::new(&config.bpf_root)));
        }
        if announcements.enable_l2_announcements {
            let duration = announcements.l2_announcements_lease_duration.max(Duration::from_secs(2));
            let leases = Leases::new(Arc::clone(&store), duration);
            tasks.spawn("announcement-leases", Arc::clone(&leases).keep_alive());
            let election = l2_announcements::Election::new(store, leases, &own.cluster, own.name.clone());
            let host = policy::Host { name: own.name.clone(), objects: tables.node_objects.clone() };
            let file = config.state_dir.join("announced.snap");
            let pause = announcements.l2_announcements_retry_period.max(Duration::from_millis(100));
            let inputs = l2_announcements::Inputs {
                tables,
                host,
                uplinks,
                pause,
                lease: duration,
                file,
                bpf_root: config.bpf_root.clone(),
            };
            tasks.spawn("l2-announcements", l2_announcements::run(inputs, election));
        }
    }
}
