//! Traffic that does not stay between pods: services for the outside and for the node's own processes, and the ways out.

mod alarm;
mod announcements;
mod direct_routes;
mod egress_gateway;
mod health_check;
mod ip_masq_file;
mod options;
mod proxy_health;
mod sockets;
mod unserved;
mod uplinks;

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use datapath::{Datapath, kernel::Pinned};
use kvstore::{Backend, Leases};
use model::Node;
use netlink::Underlay;
use runtime::Tasks;
use tokio::sync::watch;

pub(crate) use options::TrafficOptions;

use self::alarm::repeat;
use crate::database::Tables;
use crate::{Args, controllers};

/// Attaches the programs that the options ask for. `devices` is that option as it was given. Returns the devices in use.
pub(crate) fn start(
    tasks: &Tasks,
    args: &Args,
    devices: Option<String>,
    datapath: &Datapath,
    tables: &Tables,
) -> Result<watch::Receiver<Vec<Underlay>>> {
    let (options, alarms) = (&args.traffic, &tables.alarms.write);
    let (in_use, receiver) = watch::channel(Vec::new());
    if let Some(kernel) = datapath.uplinks() {
        let devices = uplinks::Devices { list: devices, node_ip: args.node_ip()?, in_use };
        let mut uplinks = uplinks::Uplinks::new(kernel, devices, options.clone());
        repeat(tasks, "uplinks", alarms.clone(), move || uplinks.update());
    }
    if let Some(kernel) = datapath.socket_lb() {
        let mut sockets = sockets::Sockets::new(kernel, options, tables.frontends.read.clone());
        repeat(tasks, "socket-lb", alarms.clone(), move || sockets.update());
    }
    Ok(receiver)
}

/// Starts the tasks that read tables. Call it when all sources have announced themselves, or empty tables count as complete.
pub(crate) fn follow_tables(
    tasks: &Tasks,
    args: &Args,
    own: &Node,
    tables: &Tables,
    store: Arc<dyn Backend>,
    uplinks: watch::Receiver<Vec<Underlay>>,
) {
    let options @ TrafficOptions { routing, announcements, .. } = &args.traffic;
    tasks.spawn("unserved-traffic", unserved::run(tables.clone(), args.clone()));
    if options.kube_proxy_replacement && options.enable_health_check_nodeport {
        tasks.spawn("health-check-node-ports", health_check::run(tables.clone()));
    }
    if let Some(address) =
        options.kube_proxy_replacement_healthz_bind_address.filter(|_| options.kube_proxy_replacement)
    {
        tasks.spawn("kube-proxy-healthz", proxy_health::run(address, tables.clone()));
    }
    if routing.has_direct_routes() {
        let (nodes, own, skips) = (tables.nodes.read.clone(), own.clone(), routing.direct_routing_skip_unreachable);
        repeat(tasks, "direct-routes", tables.alarms.write.clone(), move || {
            direct_routes::update(&nodes.snapshot(), &own, skips)
        });
    }
    if routing.enable_egress_gateway {
        let (tables, own, uplinks) = (tables.clone(), own.clone(), uplinks.clone());
        let inputs = egress_gateway::Inputs { tables, own, ipv6_underlay: args.has_ipv6_underlay(), uplinks };
        tasks.spawn("egress-gateway", egress_gateway::run(inputs, Pinned::new(&args.bpf_root)));
    }
    if announcements.enable_l2_announcements {
        let leases =
            Leases::new(Arc::clone(&store), announcements.l2_announcements_lease_duration.max(Duration::from_secs(2)));
        tasks.spawn("announcement-leases", Arc::clone(&leases).keep_alive());
        let election = announcements::Election::new(store, leases, own);
        let file = args.state_dir.join("announced.snap");
        let pause = announcements.l2_announcements_retry_period.max(Duration::from_millis(100));
        let inputs = announcements::Inputs {
            tables: tables.clone(),
            host: controllers::host(own, tables),
            uplinks,
            pause,
            file,
        };
        tasks.spawn("l2-announcements", announcements::run(inputs, election));
    }
}
