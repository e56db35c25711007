//! Connects the BGP speaker to the tables, to Secrets and to the status of the node's CiliumBGPNodeConfig.

use model::PodRange;
use tokio::sync::watch;

use super::Base;
use crate::{kubernetes, pod_ranges};

/// `ranges` are those that were handed out to the node.
pub(super) fn start(
    base: Base<'_>,
    objects: k8s::Source,
    ranges: watch::Receiver<Vec<PodRange>>,
    datapath: watch::Receiver<datapath::Status>,
) -> Option<bgp::State> {
    let Base { process, args, own, database, tables } = base;
    let config = bgp::Config {
        options: args.bgp.clone(),
        own: own.clone(),
        replaces_kube_proxy: args.traffic.kube_proxy_replacement,
        state_dir: args.state_dir.clone(),
    };
    let ((wanted_secrets, wanted), (secrets_writer, secrets)) = (watch::channel([].into()), statedb::table());
    let inputs = bgp::Inputs {
        objects: tables.traffic_objects.read.clone(),
        pools: tables.ip_pools.read.clone(),
        nodes: tables.nodes.read.clone(),
        node_objects: tables.node_objects.read.clone(),
        services: tables.services.read.clone(),
        frontends: tables.frontends.read.clone(),
        devices: tables.devices.read.clone(),
        addresses: tables.device_addresses.read.clone(),
        routes: tables.routes.read.clone(),
        pool_ranges: if pod_ranges::of_pools(args) { ranges } else { watch::channel(Vec::new()).1 },
        datapath,
        secrets,
        wanted_secrets,
        alarms: tables.alarms.write.clone(),
    };
    let state = bgp::start(process, database, config, inputs)?;
    if let Some(connection) = objects.connection().filter(|_| args.bgp.enable_bgp_control_plane_status_report) {
        let status = kubernetes::BgpStatus {
            node: own.name.clone(),
            state: state.clone(),
            objects: tables.traffic_objects.read.clone(),
        };
        process.tasks.spawn("k8s-bgp-status", status.run(connection, tables.alarms.write.clone()));
    }
    process.tasks.spawn("bgp-secrets", k8s::follow_secrets(objects, wanted, secrets_writer));
    Some(state)
}
