//! Creates and connects every part of the agent.

mod authentication;
mod bgp;
mod encryption;
mod envoy;
mod hubble;
mod kernel;
mod local_api;
mod pods;
mod startup;

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use model::Node;
use netlink::Netlink;
use runtime::{AdminPages, Process};
use statedb::Database;
use tokio::sync::{Notify, watch};

use self::kernel::Kernel;
use self::pods::Pods;
use self::startup::Startup;
use crate::cluster_pools::ClusterPools;
use crate::database::{Readers, Tables};
use crate::underlay_change::Underlay;
use crate::{
    Args, alarms, controllers, disk_space, dns_proxy, kubernetes, local_addresses, node_events, node_health,
    nodes_behind, option_conflicts, preflight, propagation, readiness, refused_policies, shared_ranges, snapshots,
    store,
};

/// What every step of the assembly works with.
#[derive(Clone, Copy)]
struct Base<'a> {
    process: &'a Process,
    args: &'a Args,
    own: &'a Node,
    database: &'a Database,
    tables: &'a Tables,
}

/// A running agent. While this value lives, no other agent can use its directories.
pub(crate) struct Agent {
    tables: Readers,
    saved: PathBuf,
    names: dns::Names,
    pub(crate) underlay: Underlay,
    /// Notified when the agent must start over to use the pod ranges that it has saved.
    pub(crate) other_ranges: Arc<Notify>,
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
pub(crate) async fn assemble(process: &Process, given: &Args) -> Result<Agent> {
    let Process { tasks, readiness: ready, registry } = process;
    let mut netlink = Netlink::open().context("reach the kernel's routing tables")?;
    let Startup { args, own, layout, ranges, are_ranges_saved, objects, cni_file, mut held } =
        Startup::check(tasks, given, &mut netlink).await?;
    let database = Database::default();
    let tables = Tables::new(&database);
    let base @ Base { args, own, tables, .. } =
        Base { process, args: &args, own: &own, database: &database, tables: &tables };
    let saved = snapshots::folder(args);
    startup::fill_tables(base, &held, &saved)?;

    // A table without a source counts as complete, and some tasks start before the objects are read.
    let early = (tables.pods.write.announce("start"), tables.node_objects.write.announce("start"));

    // The kernel, and the state that an earlier run left in it.
    let underlay = Underlay::read(args, &mut netlink)?;
    let (kernel, datapath) = Kernel::start(base, &mut netlink)?;
    held.take("--bpf-root", &args.bpf_root)?;
    let dns_listeners = dns_proxy::listen(args);
    let pools = ClusterPools::restore(args, own, kernel.config.encryption.is_some());
    let encryption = encryption::prepare(base, &kernel.config, &pools)?;
    let traffic = kernel::attach_traffic(base, given.devices.clone(), &datapath)?;
    ::encryption::remove_other(kernel.config.encryption, &args.state_dir)?;
    let keys = encryption.as_ref().map(::encryption::Encryption::published);
    let (pods, hand_out) = Pods::restore(base, &kernel.config, ranges, keys.clone(), &mut netlink)?;

    // The sources of the tables.
    tasks.spawn("node-events", node_events::count(tables.nodes.read.clone(), registry.clone()));
    let store = store::start(process, args, layout, own, tables, keys).await?;
    let client = || Arc::clone(&store.client) as Arc<dyn kvstore::Backend>;
    pools.follow(tasks, client());
    let handed_out = hand_out.subscribe();
    let (permit, other_ranges) = pods.follow_ranges(base, &store, hand_out, are_ranges_saved);
    let prober = node_health::start(tasks, args, own, tables, client(), &kernel.config, registry);
    snapshots::save(tasks, &saved, &tables.readers());
    if let Some(connection) = objects.connection() {
        let lacks_host_ports = cni_file.as_ref().is_some_and(|file| !file.has_host_ports());
        write_to_kubernetes(base, connection, &kernel.config, lacks_host_ports);
    }
    let (names, dns_cache) = dns_proxy::restore_cache(process, args, tables);
    let addresses = local_addresses::follow(tasks, args, own, tables);
    let (proxy, requests, envoy) = envoy::prepare(base, &objects, &addresses)?;
    controllers::start(tasks, args, own, tables, objects.clone(), addresses, proxy);
    early.0.done();
    early.1.done();
    tasks.spawn("dns-cache", dns_cache);
    envoy.into_iter().for_each(|driver| tasks.spawn("envoy", driver));

    // What follows the tables.
    encryption.iter().for_each(|it| it.follow(tasks, tables.nodes.read.clone(), tables.alarms.write.clone()));
    authentication::start(base);
    let egress = traffic.egress_revision();
    traffic.follow_tables(tasks, Arc::clone(&store.cluster.backend));
    kernel.journal.listen(Arc::new(propagation::Arrivals(store.propagation.clone())));
    let (status, events) = kernel.drive(base, datapath, egress)?;
    let queries = dns_proxy::start(process, args, tables, dns_listeners, names.clone(), status.clone());
    hubble::start(base, &events, &queries, &requests, &names, &store);
    tasks.spawn("arrivals", propagation::identities(tables.readers(), status.clone(), store.propagation.clone()));
    readiness::start(
        tasks,
        ready,
        &tables.readers(),
        objects.clone(),
        Arc::clone(&store.client),
        store.standing.clone(),
        status.clone(),
    );
    let bgp = bgp::start(base, objects, handed_out, status.clone());
    raise_alarms(base, status.clone());

    // What others can ask.
    let parts = local_api::Parts {
        layout,
        kernel,
        status,
        events,
        pods,
        permit,
        store,
        names: names.clone(),
        prober,
        bgp,
        encryption,
    };
    local_api::serve(base, parts, netlink)?;
    if let Some(file) = cni_file {
        tasks.spawn("cni-configuration", file.keep(ready.clone(), tables.alarms.write.clone()));
    }
    process.serve_admin(args.agent_health_addr, AdminPages::default()).await?;
    if let Some(address) = args.prometheus_serve_addr {
        process.serve_admin(address, AdminPages::default()).await?;
    }
    tracing::info!(node = %own.name, cluster = %own.cluster, id = %own.cluster_id, "agent started");
    Ok(Agent { tables: tables.readers(), saved, names, underlay, other_ranges, _held: held })
}

fn write_to_kubernetes(base: Base<'_>, connection: k8s::Connection, config: &datapath::Config, lacks_host_ports: bool) {
    let lacks = kubernetes::Lacks {
        host_ports: lacks_host_ports,
        masquerading: !config.masquerade.ipv4 && !config.masquerade.ipv6,
        host_services: !config.replaces_kube_proxy,
    };
    let (options, own, tables) = (base.args.kubernetes.clone(), base.own.clone(), base.tables.readers());
    let inputs =
        kubernetes::Inputs { connection, options, own, tables, alarms: base.tables.alarms.write.clone(), lacks };
    kubernetes::start(&base.process.tasks, base.database, inputs);
}

/// Starts the tasks that only look for what is wrong.
fn raise_alarms(base: Base<'_>, datapath_status: watch::Receiver<datapath::Status>) {
    let Base { process: Process { tasks, .. }, args, own, tables, .. } = base;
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
    tasks.spawn("flow-map-alarms", alarms::crowded_maps(datapath_status.clone(), tables.alarms.write.clone()));
    tasks.spawn("datapath-alarms", alarms::policy_overflows(datapath_status, tables.alarms.write.clone()));
    let behind = nodes_behind::Inputs {
        cluster: own.cluster.clone(),
        nodes: tables.nodes.read.clone(),
        applied: tables.applied_objects.read.clone(),
        alarms: tables.alarms.write.clone(),
    };
    tasks.spawn("nodes-behind", nodes_behind::run(behind));
    let shared = shared_ranges::run(own.cluster.clone(), tables.nodes.read.clone(), tables.alarms.write.clone());
    tasks.spawn("shared-ranges", shared);
    let conflicts = option_conflicts::Inputs {
        own: own.clone(),
        nodes: tables.nodes.read.clone(),
        alarms: tables.alarms.write.clone(),
    };
    tasks.spawn("option-conflicts", option_conflicts::run(conflicts));
    let directories = [args.state_dir.clone(), args.lib_dir.clone()];
    tasks.spawn("disk-alarm", disk_space::watch(directories, tables.alarms.write.clone()));
}
