//! What an operator writes to a Kubernetes API server, while it holds the Lease there.
//!
//! This election is separate from the one in the store: heartbeat and pod ranges must go on while the API server is down.

mod bgp;
mod deleted_nodes;
mod identities;
mod multi_cluster;
mod routing;

use std::sync::Arc;

use k8s::write::{self, NodeStatusOptions};
use k8s::{Connection, IdentityMode, Lease};
use reflector::ClusterStore;
use runtime::Tasks;

pub use self::bgp::BgpOptions;
use crate::database::Tables;
use crate::{Config, exposure};

const LEASE: &str = "causeway-operator";

/// What to write to a Kubernetes API server
#[derive(Debug, Clone, clap::Args)]
pub struct KubernetesOptions {
    /// Namespace of the agents' pods, and of the Lease by which operators decide who writes to Kubernetes
    #[arg(long, default_value = "kube-system")]
    pub k8s_namespace: String,
    /// With a Kubernetes API server: whether identities are also CiliumIdentity objects; the same as for the agents
    #[arg(long, value_enum, default_value = "kvstore")]
    pub identity_allocation_mode: IdentityMode,
    /// With a Kubernetes API server: who gives addresses to load balancers without a class: lbipam (the pools), or none
    #[arg(long, default_value = "lbipam", value_parser = ["lbipam", "none"])]
    pub default_lb_service_ipam: String,
    /// What to write to Nodes
    #[command(flatten)]
    pub nodes: NodeStatusOptions,
    /// What to write for BGP
    #[command(flatten)]
    pub bgp: BgpOptions,
}

/// Starts the task that takes part in the election.
pub(crate) fn start(
    tasks: &Tasks,
    connection: Connection,
    options: KubernetesOptions,
    config: &Config,
    cluster: &ClusterStore,
    tables: &Tables,
) {
    // In a container every process has the same id.
    let identity = format!("{}-{:08x}", config.identity, rand::random::<u32>());
    let lease = Lease::new(connection.clone(), &options.k8s_namespace, LEASE, identity);
    let own = cluster.cluster();
    let identities = identities::Sync {
        mode: options.identity_allocation_mode,
        connection: connection.clone(),
        store: Arc::clone(&cluster.backend),
        cluster: own.name.clone(),
        range: own.layout.allocation_range(own.id),
        identities: tables.identities.read.clone(),
        objects: tables.mesh_objects.read.clone(),
        alarms: tables.alarms.write.clone(),
    };
    let mesh = multi_cluster::Options {
        cluster: own.name.clone(),
        imports: config.service_exports,
        global_slices: config.global_slices,
        global_by_default: config.global_by_default,
    };
    let (verdicts, alarms) = (tables.verdicts.read.clone(), tables.alarms.write.clone());
    let (tables, gateway) = (tables.clone(), config.gateway.clone());
    let stop = tasks.stopping().cancelled_owned();
    tasks.spawn_draining("kubernetes-leader", async move {
        let lead = || async {
            // Nodes have a queue of their own, so that a webhook for policies that hangs keeps no node tainted.
            let (node_writer, node_writes) = statedb::table();
            let (balancer_writer, balancer_writes) = statedb::table();
            let (mesh_writer, mesh_writes) = statedb::table();
            let (route_writer, route_writes) = statedb::table();
            let (bgp_writer, bgp_writes) = statedb::table();
            tokio::select! {
                () = bgp::run(&connection, &options.bgp, &tables.traffic_objects.read, &alarms, bgp_writer), if options.bgp.enable_bgp_control_plane => {}
                () = write::reconcile("bgp", connection.clone(), bgp_writes, alarms.clone()) => {}
                () = routing::run(&connection, &gateway, &options.k8s_namespace, &tables, route_writer), if gateway.uses_configs() => {}
                () = write::reconcile("gateway-api", connection.clone(), route_writes, alarms.clone()) => {}
                () = multi_cluster::run(connection.clone(), &mesh, &tables, mesh_writer), if mesh.imports || mesh.global_slices => {}
                () = write::reconcile("mesh-services", connection.clone(), mesh_writes, alarms.clone()) => {}
                () = deleted_nodes::run(connection.clone(), &*identities.store, &identities.cluster) => {}
                () = exposure::status::run(&tables, options.default_lb_service_ipam == "lbipam", balancer_writer) => {}
                () = write::reconcile("load-balancers", connection.clone(), balancer_writes, alarms.clone()) => {}
                () = write::reconcile("verdicts", connection.clone(), verdicts.clone(), alarms.clone()) => {}
                () = write::follow_nodes(connection.clone(), &options.k8s_namespace, &options.nodes, node_writer) => {}
                () = write::reconcile("nodes", connection.clone(), node_writes, alarms.clone()) => {}
                () = identities.run(), if identities.mode.writes_objects() => {}
            }
        };
        lease.run(stop, lead).await;
    });
}
