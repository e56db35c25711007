//! Serves what the CNI plugin, the commands and other nodes ask of an agent.

use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result};
use datapath::events::Events;
use model::{ClusterIdLayout, NumericIdentity};
use netlink::Netlink;
use runtime::Process;
use tokio::sync::watch;

use super::Base;
use super::kernel::Kernel;
use super::pods::Pods;
use crate::api_server::{self, Shared};
use crate::endpoint_history::History;
use crate::metrics::StatusMetrics;
use crate::store::Store;
use crate::{Args, controllers, examination, monitor, node, pod_ranges, service_dns, status};

/// The running parts that the answers come from.
pub(super) struct Parts {
    pub(super) layout: ClusterIdLayout,
    pub(super) kernel: Kernel,
    pub(super) status: watch::Receiver<datapath::Status>,
    pub(super) events: Events,
    pub(super) pods: Pods,
    pub(super) permit: Option<pod_ranges::Permit>,
    pub(super) store: Store,
    pub(super) names: dns::Names,
    pub(super) prober: examination::Prober,
    pub(super) bgp: Option<bgp::State>,
    pub(super) encryption: Option<encryption::Encryption>,
}

pub(super) fn serve(base: Base<'_>, parts: Parts, netlink: Netlink) -> Result<()> {
    let Base { process: Process { tasks, readiness, registry }, args, own, database, tables } = base;
    let Parts { layout, kernel, status, events, pods, permit, store, names, prober, bgp, encryption } = parts;
    let history = serve_monitor(base, events)?;
    let health = Arc::new(status::Health {
        node: format!("{}/{}", own.cluster, own.name),
        cluster: own.cluster.clone(),
        identity_range: range_text(layout, args),
        probes: args.node_health.frequency(),
        attachment: kernel.attachment,
        readiness: readiness.clone(),
        datapath: status,
        store,
        tables: tables.readers(),
        tasks: tasks.clone(),
        ipam: Arc::clone(&pods.ipam),
        maps: status::MapUses::new(&args.bpf_root),
    });
    registry.register(Box::new(StatusMetrics {
        health: Arc::clone(&health),
        journal: kernel.journal.clone(),
        bgp: bgp.clone(),
        encryption: encryption.clone(),
    }))?;
    let shared = Arc::new(Shared {
        config: cni_config(args, &kernel.config, kernel.congestion_control, service_dns::start(tasks, args, tables)?),
        options: args.by_name()?,
        origins: args.origins.clone(),
        defaults: args.defaults(),
        policy: controllers::policy_options(args),
        host: args.enable_host_firewall.then(|| controllers::host(own, tables)),
        journal: kernel.journal,
        registry: registry.clone(),
        history,
        bpf_root: args.bpf_root.clone(),
        delete_queue: pods.delete_queue,
        database: database.clone(),
        ipam: pods.ipam,
        permit,
        of_pools: pod_ranges::of_pools(args),
        endpoints: pods.endpoints,
        names,
        tables: tables.readers(),
        health,
        prober,
        bgp,
        encryption,
    });
    tasks.spawn("api", api_server::serve(bind(&args.socket_path)?, Arc::clone(&shared)));
    let requests = examination::Inputs {
        store: Arc::clone(&shared.health.store.client) as _,
        cluster: own.cluster.clone(),
        node: own.name.clone(),
        nodes: tables.nodes.read.clone(),
    };
    tasks.spawn("examination", examination::answer(requests, args.socket_path.clone()));
    tasks.spawn("endpoint-gc", api_server::endpoint_gc::run(Arc::clone(&shared), netlink));
    // After the API's socket is served: from now on CNI queues a delete only if the agent answers too slowly.
    tasks.spawn("noted-deletes", api_server::deletes::run(shared));
    Ok(())
}

fn serve_monitor(Base { process, args, tables, .. }: Base<'_>, packets: Events) -> Result<History> {
    let history = History::default();
    process.tasks.spawn("history", history.clone().follow(tables.readers()));
    let sources = monitor::Sources {
        packets,
        history: history.clone(),
        identities: tables.identities.read.clone(),
        endpoints: tables.endpoints.read.clone(),
    };
    let socket = bind(&args.socket_path.with_file_name(api::paths::MONITOR_SOCKET))?;
    process.tasks.spawn("monitor", monitor::serve(socket, sources));
    Ok(history)
}

fn bind(path: &Path) -> Result<tokio::net::UnixListener> {
    api_server::bind(path).with_context(|| format!("listen on {}", path.display()))
}

fn cni_config(
    args: &Args,
    config: &datapath::Config,
    congestion_control: Option<String>,
    dns: Option<api::Dns>,
) -> api::Config {
    let family = |range: Option<model::Prefix>| {
        range.map(|range| api::FamilyAddress {
            enabled: true,
            ip: node::router(range).to_string(),
            alloc_range: range.to_string(),
        })
    };
    api::Config {
        addressing: api::Addressing { ipv4: family(args.ipv4_range), ipv6: family(args.ipv6_range) },
        device_mtu: config.device_mtu,
        route_mtu: config.route_mtu(),
        datapath_mode: if config.netkit { "netkit-l2" } else { "veth" }.to_owned(),
        bandwidth_manager: config.bandwidth_manager,
        mutual_authentication: args.policy.mesh_auth_mutual_enabled,
        congestion_control,
        gso_ipv4_max_size: config.big_tcp.ipv4,
        gso_ipv6_max_size: config.big_tcp.ipv6,
        dns,
        envoy: args.policy.enable_l7_proxy && args.envoy.provider().is_some(),
    }
}

fn range_text(layout: ClusterIdLayout, args: &Args) -> String {
    let range = layout.allocation_range(args.own.id);
    format!("min {}, max {}", NumericIdentity::new(*range.start()), NumericIdentity::new(*range.end()))
}
