//! Creates and connects every part of the agent.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result};
use datapath::events::{EventReader, Events, MonitorLevel};
use model::{ClusterIdLayout, NumericIdentity};
use netlink::Netlink;
use parking_lot::Mutex;
use prometheus::Registry;
use runtime::{AdminPages, Process, Tasks};
use statedb::Database;
use tables::NodeRow;
use tokio::sync::watch;

use crate::api_server::{self, Shared};
use crate::database::Tables;
use crate::endpoint_history::History;
use crate::metrics::StatusMetrics;
use crate::propagation::{self, Arrivals};
use crate::underlay_change::Underlay;
use crate::{
    Args, alarms, cni_configuration, controllers, defaults, disk_space, dns_proxy, examination, exports, kubernetes,
    missing_features, monitor, node, node_events, node_health, own_node, pod_mtu, pod_ranges, preflight, range_check,
    readiness, refused_policies, restore, snapshots, status, store, traffic,
};

/// A running agent. While this value lives, no other agent can use its directories.
pub(crate) struct Agent {
    tables: Tables,
    saved: PathBuf,
    names: dns::Names,
    pub(crate) underlay: Underlay,
    _held: preflight::Held,
}

// === impl Agent ===

impl Agent {
    /// Saves the state that the next agent starts from. Call it after the tasks have ended.
    pub(crate) fn end(self) {
        snapshots::save_all(&self.saved, &self.tables);
        self.names.save();
    }
}

/// Starts every part. They run until the process's tasks stop.
pub(crate) async fn assemble(process: &Process, args: &Args) -> Result<Agent> {
    let Process { tasks, readiness: ready, registry } = process;
    let layout = preflight::layout(args)?;
    let mut netlink = Netlink::open().context("reach the kernel's routing tables")?;
    let given_devices = args.devices.clone();
    let args = &defaults::complete(args, &mut netlink)?;
    let mut held = preflight::check(args, &mut netlink)?;
    // One of these files may have the address of the store.
    args.k8s_files.start(tasks, &args.api_server).await?;
    // After the checks: an agent that cannot start must not get ranges from the operator.
    let (args, handed_out) = pod_ranges::resolve(args, &mut netlink).await?;
    let args = &args;
    let own = node::own(args)?;
    range_check::check(args, &mut netlink)?;
    let manifests =
        k8s::Manifests { directory: args.k8s_manifests.clone(), copies: Some(args.lib_dir.join("manifests")) };
    let objects = k8s::Source::open(&args.api_server, manifests, k8s::WatchedKind::of_agent(&own.name)).await?;
    let cni_file = cni_configuration::File::of(args)?;
    let database = Database::default();
    let tables = Tables::new(&database);

    // Rows that are known without a store.
    tables.nodes.write.upsert(NodeRow { node: Arc::new(own.clone()) });
    for identity in exports::reserved_identities(&args.own.name, &args.fixed_identity_mapping) {
        tables.identities.write.upsert(identity);
    }
    for alarm in missing_features::alarms(args)? {
        tables.alarms.write.upsert(alarm);
    }
    let saved = args.lib_dir.join("snapshots");
    snapshots::restore(&saved, &tables);

    // The kernel, and the state that an earlier run left in it.
    let underlay = Underlay::read(args, &mut netlink)?;
    let config = datapath_config(args, &own, &mut netlink)?;
    let cni_config = cni_config(args, &config);
    let datapath = datapath::Datapath::start(config.clone()).context("start the datapath")?;
    let attachment = datapath.attachment().to_string();
    held.take("--bpf-root", &args.bpf_root)?;
    if let Some((name, id)) = &held.former {
        let key = wire::own::former_key(&own.cluster, name, *id, own.name.as_str()).into();
        tables.exports.write.upsert(tables::Export { key, value: [].into(), leased: true });
    }
    let dns_listeners = dns_proxy::listen(args);
    let uplinks = traffic::start(tasks, args, given_devices, &datapath, &tables)?;
    let ranges = args.ipv4_range.into_iter().chain(args.ipv6_range);
    let mut ipam = ipam::Ipam::open(ranges, &args.state_dir.join("ipam.json"))?;
    let files = args.state_dir.join("endpoints");
    let delete_queue = args.socket_path.with_file_name("deleteQueue");
    let rows = restore::endpoints(&files, &delete_queue, &mut ipam, &mut netlink)?;
    tracing::info!(endpoints = rows.len(), "restored the endpoints of the last run");

    pod_mtu::update(&rows, &config, &mut netlink);
    let endpoints = controllers::endpoints(tasks, args, &tables, files, rows);
    let ipam = Arc::new(Mutex::new(ipam));
    let (hand_out, handed_out) = watch::channel(handed_out);
    let own_node = own_node::Inputs {
        base: own.clone(),
        ranges: handed_out,
        objects: tables.node_objects.read.clone(),
        nodes: tables.nodes.write.clone(),
        health_endpoint: args.node_health.has_endpoint(),
        ipam: Arc::clone(&ipam),
        alarms: tables.alarms.write.clone(),
    };
    tasks.spawn("own-node", own_node::run(own_node));
    tasks.spawn("node-events", node_events::count(tables.nodes.read.clone(), registry.clone()));
    let store = store::start(process, args, layout, &own, &tables).await?;
    if pod_ranges::of_pools(args) {
        let follow = pod_ranges::Inputs {
            store: Arc::clone(&store.client) as Arc<dyn kvstore::Backend>,
            cluster: own.cluster.clone(),
            node: own.name.clone(),
            file: pod_ranges::path(args),
            pre_allocation: args.ipam_multi_pool_pre_allocation.clone(),
            ipam: Arc::clone(&ipam),
            exports: tables.exports.write.clone(),
            ranges: hand_out,
        };
        tasks.spawn("pod-ranges", pod_ranges::run(follow));
    }
    let prober = node_health::start(
        tasks,
        args,
        &own,
        &tables,
        Arc::clone(&store.client) as Arc<dyn kvstore::Backend>,
        &config,
        registry,
    );
    snapshots::save(tasks, &saved, &tables);
    if let Some(connection) = objects.connection() {
        let lacks = kubernetes::Lacks {
            host_ports: cni_file.as_ref().is_some_and(|file| !file.has_host_ports()),
            masquerading: !config.masquerade.ipv4 && !config.masquerade.ipv6,
            host_services: !config.replaces_kube_proxy,
        };
        let (options, own, tables) = (args.kubernetes.clone(), own.clone(), tables.clone());
        kubernetes::start(tasks, &database, kubernetes::Inputs { connection, options, own, tables, lacks });
    }
    let names = dns_proxy::start_cache(process, args, &tables);
    controllers::start(tasks, args, &own, &tables, objects);
    traffic::follow_tables(tasks, args, &own, &tables, Arc::clone(&store.cluster.backend), uplinks);
    let journal = datapath::Journal::default();
    journal.listen(Arc::new(Arrivals(store.propagation.clone())));
    let (datapath_status, events) = drive_datapath(tasks, args, &tables, datapath, journal.clone(), registry)?;
    dns_proxy::start(process, args, &tables, dns_listeners, names.clone(), datapath_status.clone());
    let arriving = propagation::identities(tables.clone(), datapath_status.clone(), store.propagation.clone());
    tasks.spawn("arrivals", arriving);
    readiness::start(tasks, ready, &tables, Arc::clone(&store.client), datapath_status.clone());
    raise_alarms(tasks, args, &own, &tables, datapath_status.clone());

    let monitor_socket = args.socket_path.with_file_name(api::paths::MONITOR_SOCKET);
    let history = History::default();
    tasks.spawn("history", history.clone().follow(tables.clone()));
    let sources = monitor::Sources {
        packets: events,
        history: history.clone(),
        identities: tables.identities.read.clone(),
        endpoints: tables.endpoints.read.clone(),
    };
    tasks.spawn("monitor", monitor::serve(bind(&monitor_socket)?, sources));
    let health = status::Health {
        node: format!("{}/{}", own.cluster, own.name),
        cluster: own.cluster.clone(),
        identity_range: range_text(layout, args),
        probes: args.node_health.frequency(),
        attachment,
        readiness: ready.clone(),
        datapath: datapath_status,
        store,
        tables: tables.clone(),
        tasks: tasks.clone(),
        ipam: Arc::clone(&ipam),
        maps: status::MapUses::new(&args.bpf_root),
    };
    let health = Arc::new(health);
    registry.register(Box::new(StatusMetrics { health: Arc::clone(&health), journal: journal.clone() }))?;
    let agent = Agent { tables: tables.clone(), saved, names: names.clone(), underlay, _held: held };
    let shared = Shared {
        config: cni_config,
        options: args.by_name()?,
        policy: controllers::policy_options(args),
        host: args.enable_host_firewall.then(|| controllers::host(&own, &tables)),
        journal,
        registry: registry.clone(),
        history,
        bpf_root: args.bpf_root.clone(),
        delete_queue,
        database,
        ipam,
        of_pools: pod_ranges::of_pools(args),
        endpoints,
        names,
        tables,
        health,
        prober,
    };
    let shared = Arc::new(shared);
    tasks.spawn("api", api_server::serve(bind(&args.socket_path)?, Arc::clone(&shared)));
    let requests = examination::Inputs {
        store: Arc::clone(&shared.health.store.client) as _,
        cluster: own.cluster.clone(),
        node: own.name.clone(),
        nodes: shared.tables.nodes.read.clone(),
    };
    tasks.spawn("examination", examination::answer(requests, args.socket_path.clone()));
    tasks.spawn("endpoint-gc", api_server::endpoint_gc::run(Arc::clone(&shared), netlink));
    // After the API's socket is served: from now on CNI queues a delete only if the agent answers too slowly.
    tasks.spawn("noted-deletes", api_server::deletes::run(shared));
    if let Some(file) = cni_file {
        tasks.spawn("cni-configuration", file.keep(ready.clone(), agent.tables.alarms.write.clone()));
    }
    process.serve_admin(args.agent_health_addr, AdminPages::default()).await?;
    if let Some(address) = args.prometheus_serve_addr {
        process.serve_admin(address, AdminPages::default()).await?;
    }
    tracing::info!(node = %own.name, cluster = %own.cluster, id = %own.cluster_id, "agent started");
    Ok(agent)
}

/// Starts the tasks that only look for what is wrong.
fn raise_alarms(
    tasks: &Tasks,
    args: &Args,
    own: &model::Node,
    tables: &Tables,
    datapath_status: watch::Receiver<datapath::Status>,
) {
    let twins = alarms::identity_twins(tables.identities.read.clone(), tables.alarms.write.clone());
    tasks.spawn("identity-alarms", twins);
    let unlabelled = alarms::endpoints_without_labels(tables.endpoints.read.clone(), tables.alarms.write.clone());
    tasks.spawn("endpoint-alarms", unlabelled);
    let refusals = refused_policies::Inputs {
        policies: tables.refused_policies.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        rules: tables.rules.read.clone(),
        alarms: tables.alarms.write.clone(),
        options: controllers::policy_options(args),
        host: args.enable_host_firewall.then(|| controllers::host(own, tables)),
    };
    tasks.spawn("policy-alarms", refused_policies::run(refusals));
    tasks.spawn("datapath-alarms", alarms::policy_overflows(datapath_status, tables.alarms.write.clone()));
    let directories = [args.state_dir.clone(), args.lib_dir.clone()];
    tasks.spawn("disk-alarm", disk_space::watch(directories, tables.alarms.write.clone()));
}

fn datapath_config(args: &Args, own: &model::Node, netlink: &mut Netlink) -> Result<datapath::Config> {
    let mut config = datapath::Config::new(&args.bpf_root);
    config.router_ipv4 = own.cilium_internal_ipv4();
    config.router_ipv6 = own.cilium_internal_ipv6();
    config.pod_cidrs = own.pod_cidrs().collect();
    config.device_mtu = node::underlay(args, netlink)?.mtu;
    config.tunnel_port = args.tunnel_port;
    config.enable_tcx = args.enable_tcx;
    args.traffic.apply(&mut config);
    config.ipv6_underlay = args.has_ipv6_underlay();
    config.host_firewall = args.enable_host_firewall;
    config.aggregates = controllers::policy_options(args).aggregates;
    config.audit = args.policy_audit_mode;
    config.policy_max = args.bpf_policy_map_max;
    config.ipcache_max = controllers::ipcache_sizes(args).addresses.try_into()?;
    Ok(config)
}

/// Starts the task that writes the tables to the kernel, and those that read packet events and counters from it.
fn drive_datapath(
    tasks: &Tasks,
    args: &Args,
    tables: &Tables,
    datapath: datapath::Datapath,
    journal: datapath::Journal,
    registry: &Registry,
) -> Result<(watch::Receiver<datapath::Status>, Events)> {
    let (sender, status) = watch::channel(datapath::Status::default());
    let inputs = datapath::driver::Inputs {
        datapath,
        tables: datapath::Tables {
            endpoints: tables.endpoints.read.clone(),
            ipcache: tables.ipcache.read.clone(),
            policy: tables.policy_map.read.clone(),
            progress: tables.progress.read.clone(),
            frontends: tables.frontends.read.clone(),
        },
        nodes: tables.nodes.read.clone(),
        realized: tables.realized.write.clone(),
        journal,
    };
    tasks.spawn("datapath", datapath::driver::run(inputs, sender));
    let events = Events::default();
    events.set_level(match args.monitor_aggregation.as_str() {
        "none" => MonitorLevel::None,
        "low" => MonitorLevel::Low,
        "maximum" => MonitorLevel::Maximum,
        _ => MonitorLevel::Medium,
    });
    tasks.spawn("datapath-events", EventReader::open(&args.bpf_root, events.clone())?.run());
    registry.register(Box::new(datapath::PacketMetrics::new(&args.bpf_root)?))?;
    Ok((status, events))
}

fn bind(path: &Path) -> Result<tokio::net::UnixListener> {
    api_server::bind(path).with_context(|| format!("listen on {}", path.display()))
}

fn cni_config(args: &Args, config: &datapath::Config) -> api::Config {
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
        datapath_mode: "veth".to_owned(),
    }
}

fn range_text(layout: ClusterIdLayout, args: &Args) -> String {
    let range = layout.allocation_range(args.own.id);
    format!("min {}, max {}", NumericIdentity::new(*range.start()), NumericIdentity::new(*range.end()))
}
