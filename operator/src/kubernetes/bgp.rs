//! Keeps a CiliumBGPNodeConfig for each node that a CiliumBGPClusterConfig selects, and the conditions of the objects.
//!
//! A CiliumBGPNodeConfig that no configuration owns was written by hand, and is left alone.

mod plan;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use clap::ArgAction::Set;
use ipnet::Ipv4Net;
use k8s::write::{Write, object};
use k8s::{Connection, WatchedKind};
use serde_json::{Value, json};
use statedb::{Reader, Snapshot, Writer};
use tables::{Alarm, TrafficObject};
use tokio::sync::watch;

/// Shortest time between two rounds, each of which looks at all nodes.
const INTERVAL: Duration = Duration::from_millis(500);
const ALARM: &str = "bgp/router-ids";

/// What to write for BGP
#[derive(Debug, Clone, clap::Args)]
pub struct BgpOptions {
    /// With a Kubernetes API server: write a CiliumBGPNodeConfig for each node that a CiliumBGPClusterConfig selects
    #[arg(long, default_value_t = false, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bgp_control_plane: bool,
    /// Namespace of the Secrets with the passwords of BGP sessions
    #[arg(long, default_value = "kube-system", value_name = "NAMESPACE")]
    pub bgp_secrets_namespace: String,
    /// With a Kubernetes API server: write the state of BGP into the status of its objects
    #[arg(long, default_value_t = true, num_args = 0..=1, default_missing_value = "true", action = Set)]
    pub enable_bgp_control_plane_status_report: bool,
    /// With a Kubernetes API server, where router IDs come from: default (the node's IPv4 address, or its name), or ip-pool
    #[arg(long, default_value = "default", value_parser = ["default", "ip-pool"])]
    pub bgp_router_id_allocation_mode: String,
    /// With the mode ip-pool: the IPv4 range of router IDs
    #[arg(long, value_name = "CIDR", required_if_eq("bgp_router_id_allocation_mode", "ip-pool"))]
    pub bgp_router_id_allocation_ip_pool: Option<Ipv4Net>,
}

impl BgpOptions {
    pub(crate) fn router_ids(&self) -> Option<Ipv4Net> {
        self.bgp_router_id_allocation_ip_pool.filter(|_| self.bgp_router_id_allocation_mode == "ip-pool")
    }
}

/// Keeps the writes that are due in a table. Runs until the future is dropped.
pub(super) async fn run(
    connection: &Connection,
    options: &BgpOptions,
    objects: &Reader<TrafficObject>,
    alarms: &Writer<Alarm>,
    writes: Writer<Write>,
) {
    let ((writer, observed), (secret_writer, secrets)) = (statedb::table(), statedb::table());
    let (wanted_secrets, wanted) = watch::channel(BTreeSet::new());
    let observe = k8s::observe(connection.clone(), WatchedKind::written_for_bgp(), reduce, writer);
    let follow = async {
        objects.wait_for(Snapshot::is_initialised).await;
        observed.wait_for(Snapshot::is_initialised).await;
        let (mut changes, mut given, mut of_secrets) = (observed.changes(), objects.watch(), secrets.watch());
        loop {
            let (changed, there) = changes.drain_with_snapshot();
            let plan = plan::Plan::new(options, &objects.snapshot(), &there, &secrets.snapshot(), runtime::wall());
            wanted_secrets.send_if_modified(|known| std::mem::replace(known, plan.secrets) != *known);
            match plan.without_router_id.first() {
                Some(node) => drop(alarms.upsert(Alarm::notice(
                    ALARM,
                    format!("no router ID is left for node {node}: widen --bgp-router-id-allocation-ip-pool"),
                ))),
                None => drop(alarms.delete(&ALARM.into())),
            }
            // An equal write is sent again if its object has changed since.
            for path in changed.iter().map(|change| &change.row().subject) {
                writes.delete(&path.as_str().into());
                writes.delete(&format!("{path}/status").into());
            }
            let paths: BTreeSet<Arc<str>> = plan.writes.iter().map(|write| Arc::clone(&write.path)).collect();
            writes.write(|txn| {
                txn.retain(|write| paths.contains(&write.path));
                plan.writes.into_iter().for_each(|write| _ = txn.upsert(write));
            });
            runtime::sleep(INTERVAL).await;
            tokio::select! {
                () = changes.wait() => {}
                () = given.changed() => {}
                () = of_secrets.changed() => {}
            }
        }
    };
    tokio::select! {
        () = observe => {}
        () = k8s::follow_secrets_at(connection.clone(), wanted, secret_writer) => {}
        () = follow => {}
    }
}

/// Of a Node, only its labels are kept.
fn reduce(kind: &'static str, object: &mut Value) -> Option<String> {
    object["metadata"].as_object_mut()?.remove("managedFields");
    let path = object::path(object);
    if kind == "Node" {
        *object = json!({"labels": object["metadata"]["labels"].take()});
    }
    Some(path)
}
