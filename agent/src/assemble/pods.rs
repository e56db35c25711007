//! The pods of this node, and their addresses.

use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Result;
use ipam::Ipam;
use model::PodRange;
use netlink::Netlink;
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::Base;
use crate::store::Store;
use crate::{controllers, own_node, pod_mtu, pod_ranges, restore};

pub(super) struct Pods {
    pub(super) ipam: Arc<Mutex<Ipam>>,
    pub(super) endpoints: endpoint::Manager,
    pub(super) delete_queue: PathBuf,
}

/// Tells the node's own row of further ranges.
type HandOut = watch::Sender<Vec<PodRange>>;

impl Pods {
    /// Goes on with the endpoints of the last run.
    pub(super) fn restore(
        Base { process, args, own, tables, .. }: Base<'_>,
        config: &datapath::Config,
        handed_out: Vec<PodRange>,
        keys: own_node::Keys,
        netlink: &mut Netlink,
    ) -> Result<(Self, HandOut)> {
        let ranges = args.ipv4_range.into_iter().chain(args.ipv6_range);
        let mut ipam = Ipam::open(ranges, &args.state_dir.join("ipam.json"))?;
        let files = args.state_dir.join("endpoints");
        let delete_queue = args.socket_path.with_file_name("deleteQueue");
        let rows = restore::endpoints(&files, &delete_queue, &mut ipam, netlink)?;
        tracing::info!(endpoints = rows.len(), "restored the endpoints of the last run");
        pod_mtu::update(&rows, config, netlink);
        let endpoints = controllers::endpoints(&process.tasks, args, tables, files, rows);

        let ipam = Arc::new(Mutex::new(ipam));
        let (hand_out, ranges) = watch::channel(handed_out);
        let own_node = own_node::Inputs {
            base: own.clone(),
            ranges,
            keys,
            objects: tables.node_objects.read.clone(),
            last_object: own_node::LastObject::load(&args.lib_dir, own),
            nodes: tables.nodes.write.clone(),
            health_endpoint: args.node_health.has_endpoint(),
            ingress: args.gateway.uses_configs(),
            ipam: Arc::clone(&ipam),
            alarms: tables.alarms.write.clone(),
        };
        process.tasks.spawn("own-node", own_node::run(own_node));
        Ok((Self { ipam, endpoints, delete_queue }, hand_out))
    }

    /// Follows what the operator hands out. Returns what pods ask for an address, and the signal to start over.
    pub(super) fn follow_ranges(
        &self,
        base: Base<'_>,
        store: &Store,
        ranges: HandOut,
        are_saved: bool,
    ) -> (Option<pod_ranges::Permit>, Arc<Notify>) {
        let Base { process, args, own, tables, .. } = base;
        let start_over = Arc::new(Notify::new());
        if !pod_ranges::are_of_operator(args) {
            return (None, start_over);
        }
        let permit = pod_ranges::Permit::new(store.standing.clone(), are_saved);
        let follow = pod_ranges::Inputs {
            store: Arc::clone(&store.client) as _,
            args: args.clone(),
            own: own.clone(),
            permit: permit.clone(),
            ipam: Arc::clone(&self.ipam),
            nodes: tables.nodes.read.clone(),
            endpoints: tables.endpoints.read.clone(),
            exports: tables.exports.write.clone(),
            alarms: tables.alarms.write.clone(),
            ranges,
            start_over: Arc::clone(&start_over),
        };
        process.tasks.spawn("pod-ranges", pod_ranges::run(follow));
        (Some(permit), start_over)
    }
}
