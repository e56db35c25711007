//! Connects the agent to its own cluster's store, and to those of remote clusters.

mod foreign_writes;
mod identities;
mod kept_objects;
mod probe;

use std::sync::Arc;

use anyhow::Result;
use kvstore::{Client, Quorum};
use model::{ClusterIdLayout, Node};
use reflector::{Cluster, ClusterStore, Reports};
use runtime::{Process, Tasks};
use statedb::reconciler;
use tables::Export;
use tokio::sync::watch;

use crate::database::Tables;
use crate::registration::Standing;
use crate::{Args, exports, mesh_view, own_node, registration, snapshots, stale_addresses, store_access};

/// The store's connections and counters, as the status shows them.
pub(crate) struct Store {
    pub(crate) client: Arc<Client>,
    pub(crate) endpoints: Vec<String>,
    pub(crate) cluster: ClusterStore,
    pub(crate) probed: probe::Probed,
    pub(crate) quorum: Arc<Quorum>,
    /// Checks of the store's quorum that may fail in a row before the store counts as failed.
    pub(crate) max_quorum_errors: u32,
    pub(crate) propagation: reflector::Propagation,
    pub(crate) exports: reconciler::Handle<Export>,
    pub(crate) standing: watch::Receiver<Standing>,
}

/// Starts every task that uses a store. It does not wait until a store answers.
pub(crate) async fn start(
    process: &Process,
    args: &Args,
    layout: ClusterIdLayout,
    own: &Node,
    tables: &Tables,
    keys: own_node::Keys,
) -> Result<Store> {
    let Process { tasks, registry, .. } = process;
    let options = kvstore::Options::parse(&args.kvstore_opt)?;
    let config = options.etcd_config()?;
    let certificates = clustermesh::CertificateFiles::of_store(&options).with_remotes(args.clustermesh_config.clone());
    certificates.watch(tasks, registry, tables.alarms.write.clone());
    let endpoints = config.endpoints.clone();
    let client = options.connect().await?;
    reflector::observe_store(&client, "cilium", registry);
    tasks.spawn("kvstore-strangers", store_access::follow(config, client.clone(), tables.alarms.write.clone()));
    let probed = probe::Probed::default();
    tasks.spawn("kvstore-probe", probe::run(Arc::clone(&client), Arc::clone(&probed)));

    let reports = Reports {
        rejected: tables.rejected.write.clone(),
        alarms: tables.alarms.write.clone(),
        metrics: reflector::Metrics::new(registry),
        freshness: reflector::Freshness::default(),
    };
    reflector::observe_alarms(tables.alarms.read.clone(), registry);
    tasks.spawn("store-positions", reflector::keep_positions(&snapshots::folder(args), reports.freshness.clone()));
    let place = Cluster { layout, ..args.own.of_store(args.kvstore_lease_ttl) };
    let mut cluster = ClusterStore::open(tasks, Arc::clone(&client) as _, place, &reports);
    registration::inherit_lease(&cluster.leases, own, &registration::id(&args.lib_dir)?);
    let quorum = check_quorum(tasks, &cluster, tables);

    // The agent owns no prefix, so it deletes no unknown keys: its own keys are deleted with their lease.
    let exporter = cluster.exporter(tables.exports.read.clone(), Vec::new());
    let exports = reflector::Exporter::handle();
    tasks.spawn("foreign-writes", foreign_writes::run(exporter.foreign_writes(), tables.alarms.write.clone()));
    tasks.spawn("export", exporter.clone().run(exports.clone()));
    let standing = publish_own(tasks, args, own, tables, &cluster, keys)?;

    // The imports tell the exporter when somebody else changes or deletes this agent's keys.
    cluster.import.exporter = Some(exporter);
    cluster.import_heartbeat();
    cluster.import_nodes(Some(own.name.clone()), tables.nodes.write.clone());
    identities::import(tasks, args, tables, &cluster);
    cluster.import_service_addresses(tables.service_addresses.write.clone());
    if args.traffic.kube_proxy_replacement && !args.api_server.is_enabled() {
        tasks.spawn(
            "import-service-exposures",
            cluster.import.clone().service_exposures(tables.service_exposures.write.clone()),
        );
    }
    if !args.api_server.is_enabled() {
        cluster.import_applied_objects(tables.applied_objects.write.clone());
        let kept = kept_objects::Inputs {
            store: Arc::clone(&cluster.backend),
            cluster: own.cluster.clone(),
            node: own.name.clone(),
            applied: tables.applied_objects.read.clone(),
            kept: tables.kept_objects.read.clone(),
            exports: tables.exports.write.clone(),
            alarms: tables.alarms.write.clone(),
        };
        tasks.spawn("kept-objects", kept_objects::run(kept));
    }
    cluster.import_ips(tables.ips.write.clone());

    let reservation = identity_allocator::ReservationInputs {
        identities: tables.identities.read.clone(),
        alarms: tables.alarms.read.clone(),
        store_unknown: reflector::store_unknown_alarm::<reflector::IdentityDecode>(&args.own.name),
        store: Arc::clone(&cluster.backend),
        cluster: args.own.name.clone(),
        range: layout.allocation_range(args.own.id),
    };
    tasks.spawn("identity-reservation", identity_allocator::run_reservation(reservation));
    let allocator = identity_allocator::Inputs {
        requests: tables.requests.read.clone(),
        identities: tables.identities.read.clone(),
        grants: tables.grants.write.clone(),
        store: Arc::clone(&cluster.backend),
        leases: Arc::clone(&cluster.leases),
        cluster: args.own.name.clone(),
        range: layout.allocation_range(args.own.id),
        node_ip: args.node_ip()?,
        file: args.lib_dir.join("identities-held.snap"),
    };
    tasks.spawn("identity-allocator", identity_allocator::run(allocator));
    join_mesh(tasks, args, options, tables, &cluster, &reports);
    let propagation = reports.metrics.propagation;
    let max_quorum_errors = args.kvstore_max_consecutive_quorum_errors;
    Ok(Store { client, endpoints, cluster, probed, quorum, max_quorum_errors, propagation, exports, standing })
}

/// Registers the node, and then publishes it and its endpoints.
fn publish_own(
    tasks: &Tasks,
    args: &Args,
    own: &Node,
    tables: &Tables,
    cluster: &ClusterStore,
    keys: own_node::Keys,
) -> Result<watch::Receiver<Standing>> {
    let exports = tables.exports.write.clone();
    let (sender, standing) = watch::channel(Standing::Unknown);
    let registration = registration::Inputs {
        store: Arc::clone(&cluster.backend),
        leases: Arc::clone(&cluster.leases),
        nodes: tables.nodes.read.clone(),
        exports: exports.clone(),
        alarms: tables.alarms.write.clone(),
        own: own.clone(),
        id: registration::id(&args.lib_dir)?,
        take_over: args.take_over,
        standing: sender,
    };
    tasks.spawn("registration", registration::run(registration));
    let endpoints =
        exports::run(tables.endpoints.read.clone(), exports.clone(), own.name.clone(), args.node_ip()?, keys);
    let node = own_node::publish(own.clone(), tables.node_objects.read.clone(), tables.nodes.read.clone(), exports);
    let leftovers = stale_addresses::run(stale_addresses::Inputs {
        store: Arc::clone(&cluster.backend),
        ips: tables.ips.read.clone(),
        endpoints: tables.endpoints.read.clone(),
        exports: tables.exports.read.clone(),
        alarms: tables.alarms.read.clone(),
        cluster: own.cluster.clone(),
        node: own.name.clone(),
    });
    let view = mesh_view::publish(
        own.cluster.clone(),
        own.name.clone(),
        tables.readers(),
        tables.exports.write.clone(),
        cluster.freshness.clone(),
    );
    let registered = registration::registered(standing.clone());
    tasks.spawn("export-own", async move {
        // Publish nothing before this machine is registered as the node.
        registered.await;
        tokio::join!(node, endpoints, leftovers, view);
    });
    Ok(standing)
}

/// Starts the tasks that read remote clusters.
fn join_mesh(
    tasks: &Tasks,
    args: &Args,
    options: kvstore::Options,
    tables: &Tables,
    cluster: &ClusterStore,
    reports: &Reports,
) {
    if let Some(directory) = args.clustermesh_config.clone() {
        let (store, alarms) = (Arc::clone(&cluster.backend), tables.alarms.write.clone());
        tasks.spawn("clustermesh-shared", clustermesh::follow_shared(store, args.own.name.clone(), directory, alarms));
    }
    let mesh = clustermesh::run(
        tasks.clone(),
        args.clustermesh_config.clone(),
        clustermesh::Options {
            own: args.own.clone(),
            connect: clustermesh::etcd_connector(options),
            lease_ttl: args.kvstore_lease_ttl,
            freshness: reports.freshness.clone(),
            metrics: reports.metrics.clone(),
            service_mode: args.clustermesh_service_v2,
            trust: args.clustermesh_trust,
            guards: args.guards,
            withdrawal: args.withdrawal,
        },
        clustermesh::Tables {
            nodes: tables.nodes.write.clone(),
            ips: tables.ips.write.clone(),
            identities: tables.identities.write.clone(),
            global_services: tables.global_services.write.clone(),
            remote_slices: tables.remote_slices.write.clone(),
            frontends: Some(tables.frontends.read.clone()),
            remote_clusters: tables.remote_clusters.write.clone(),
            rejected: tables.rejected.write.clone(),
            alarms: tables.alarms.write.clone(),
        },
    );
    tasks.spawn("clustermesh", mesh);
}

/// Starts the regular check that the store can still commit writes.
fn check_quorum(tasks: &Tasks, cluster: &ClusterStore, tables: &Tables) -> Arc<Quorum> {
    let quorum = Arc::new(Quorum::default());
    let (nodes, name) = (tables.nodes.read.clone(), cluster.cluster().name.clone());
    let count = move || nodes.snapshot().count("cluster", name.as_str());
    let path = || wire::lock::quorum_check_path(rand::random());
    tasks.spawn("kvstore-quorum", Arc::clone(&quorum).run(Arc::clone(&cluster.locks), path, count));
    quorum
}
