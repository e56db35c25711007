//! The operator process: reads the cluster's state, computes exports, and takes part in the election.

use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use clustermesh::Reads;
use kvstore::Backend;
use model::ClusterId;
use prometheus::{IntGauge, Registry};
use reflector::{ClusterStore, Freshness, Metrics, Reports};
use runtime::{AdminPages, Process, Tasks};
use statedb::Database;
use tokio::sync::watch;
use wire::cluster_config::ClusterConfig;

use crate::database::Tables;
use crate::duties::Duties;
use crate::leader::Election;
use crate::{
    Args, Config, cluster_config, cluster_options, kubernetes, namespaces, pod_ranges, private_by_default,
    remote_clusters, service_imports, services, snapshots, unreachable_nodes,
};

/// Runs the process until a signal arrives or a task dies.
///
/// # Errors
///
/// When an option is invalid or an address is already in use.
pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let process = Process::start(&args.log, &[("clusterName", args.own.name.to_string())])?;
    args.own.check()?;
    args.k8s_files.start(&process.tasks, &args.api_server).await?;
    let options = kvstore::Options::parse(&args.kvstore_opt)?;
    let store = options.connect().await.context("connect to the store")?;
    let config = Config::from_args(&args, &options).await?;
    reflector::observe_store(&store, "cilium_operator", &process.registry);
    tell_version(&process.registry)?;
    let database = start(&process, Arc::clone(&store) as Arc<dyn Backend>, config);
    let readiness = process.readiness.clone();
    process.tasks.spawn_finite("bootstrap", async move {
        while !readiness.waiting().is_empty() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        store.end_bootstrap();
    });
    let pages = AdminPages { tables: Some(Arc::new(move |name| database.text(name))), ..AdminPages::default() };
    process.serve_admin(args.operator_api_serve_addr, pages).await?;
    if let Some(address) = args.operator_prometheus_serve_addr {
        process.serve_admin(address, AdminPages::default()).await?;
    }
    Ok(process.until_end().await?)
}

/// Starts the operator's tasks on a store. Returns the database of its tables.
pub fn start(process: &Process, store: Arc<dyn Backend>, config: Config) -> Database {
    let Process { tasks, readiness, registry } = process;
    let database = Database::default();
    let tables = Tables::new(&database);
    config.certificates.clone().watch(tasks, registry, tables.alarms.write.clone());
    let reports = Reports {
        rejected: tables.rejected.write.clone(),
        alarms: tables.alarms.write.clone(),
        metrics: Metrics::new(registry),
        freshness: Freshness::default(),
    };

    // The state of this cluster.
    if let Some(folder) = &config.snapshots {
        snapshots::keep(tasks, folder, &tables, reports.freshness.clone());
    }
    let cluster = ClusterStore::open(tasks, store, config.own.of_store(config.lease_ttl), &reports);
    cluster.import_heartbeat();
    cluster.import_nodes(None, tables.nodes.write.clone());
    cluster.import_ips(tables.ips.write.clone());
    cluster.import_identities(tables.identities.write.clone());
    if config.objects.connection().is_none() {
        cluster.import_applied_objects(tables.applied_objects.write.clone());
    }

    // What other clusters read.
    let global_by_default = agree_on_namespaces(tasks, &config, &cluster, &tables);
    let namespaces = namespaces::Inputs { namespaces: tables.namespaces.read.clone(), global_by_default };
    if let Some(remotes) = config.remotes.clone() {
        let reads = Reads::Operator { exports: config.service_exports, backends: config.kubernetes.is_some() };
        remote_clusters::start(tasks, remotes, reads, &cluster, &database, &tables);
    }
    if config.service_exports {
        service_imports::start(tasks, config.own.name.clone(), &database, &tables, namespaces.clone());
    }
    let ready = readiness.condition("services and their backends");
    tasks.spawn("services", services::follow(&config, &tables, namespaces, ready));

    let options = cluster_options::Inputs {
        store: Arc::clone(&cluster.backend),
        cluster: config.own.name.clone(),
        nodes: tables.nodes.read.clone(),
        exports: tables.exports.write.clone(),
    };
    tasks.spawn("cluster-options", cluster_options::keep(options));
    pod_ranges::export_pools(&config.own.name, &config.pools, &tables.exports.write);

    let counted = unreachable_nodes::Inputs {
        store: Arc::clone(&cluster.backend),
        cluster: config.own.name.clone(),
        nodes: tables.nodes.read.clone(),
        departed: tables.departed.write.clone(),
        exports: tables.exports.write.clone(),
    };
    tasks.spawn("lost-nodes", unreachable_nodes::run(counted));

    if let (Some(connection), Some(options)) = (config.objects.connection(), config.kubernetes.clone()) {
        kubernetes::start(tasks, connection, options, &config, &cluster, &tables);
    }

    // What only the leading operator does.
    let election = Election {
        cluster: cluster.clone(),
        path: wire::own::leader_path(&config.own.name),
        identity: config.identity.clone(),
        leading: watch::Sender::new(false),
        gauge: runtime::metrics::register(registry, leader_gauge()),
    };
    if config.own.id != ClusterId::NONE {
        // Without a mesh, no other cluster may read this one.
        let enforced = cluster_config::run(
            Arc::clone(&cluster.backend),
            config.own.name.clone(),
            told(&config),
            Arc::clone(&cluster.import.health),
            tables.clone(),
            election.leading.subscribe(),
        );
        tasks.spawn("cluster-config", enforced);
    }
    let duties = Duties::new(&cluster, &config, &tables, registry);
    let stop = tasks.stopping().cancelled_owned();
    tasks.spawn_draining("leader", election.run(stop, move || duties.clone().run()));
    database
}

/// Whether namespaces are global by default. On Kubernetes all operators have the same options.
fn agree_on_namespaces(
    tasks: &Tasks,
    config: &Config,
    cluster: &ClusterStore,
    tables: &Tables,
) -> watch::Receiver<Option<bool>> {
    if config.kubernetes.is_some() {
        return watch::channel(Some(config.global_by_default)).1;
    }
    let (global_by_default, agreed) = watch::channel(None);
    let inputs = private_by_default::Inputs {
        store: Arc::clone(&cluster.backend),
        cluster: config.own.name.clone(),
        host: config.host.clone(),
        is_global: config.global_by_default,
        global_by_default,
        alarms: tables.alarms.write.clone(),
    };
    tasks.spawn("private-by-default", private_by_default::keep(inputs));
    agreed
}

/// The configuration that other clusters read.
fn told(config: &Config) -> ClusterConfig {
    ClusterConfig {
        id: config.own.id,
        max_connected_clusters: config.own.layout.max_clusters(),
        service_exports_enabled: Some(config.service_exports),
        ..ClusterConfig::default()
    }
}

fn leader_gauge() -> IntGauge {
    IntGauge::new("cilium_operator_leader", "Whether this operator leads")
        .expect("the name and the help are constants that parse")
}

fn tell_version(registry: &Registry) -> anyhow::Result<()> {
    let version = prometheus::Opts::new("cilium_operator_version", "Version of the operator");
    let version = runtime::metrics::register(registry, prometheus::IntGaugeVec::new(version, &["version", "arch"])?);
    version.with_label_values(&[env!("CARGO_PKG_VERSION"), std::env::consts::ARCH]).set(1);
    Ok(())
}
