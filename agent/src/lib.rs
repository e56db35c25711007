//! The agent of a node. This crate only connects the parts: tables hold the state, controllers read and write tables,
//! and drivers connect tables to the store, the kernel and the local API.
//!
//! ```text
//!   etcd ──reflector──> nodes ips identities ──ipcache, policy, loadbalancer──> datapath ──> kernel
//!   remote etcd ──clustermesh──> the same tables, by cluster
//!   CNI, CLI ──local API──> endpoint, ipam                exports ──reflector──> etcd
//!   manifests ──k8s──> pods namespaces services rules
//! ```
//! Stopping the agent removes nothing: programs and maps in the kernel keep working.

mod alarms;
mod api_server;
mod args;
mod assemble;
mod cluster_pools;
mod cni_configuration;
mod controllers;
mod database;
mod defaults;
pub mod disk_space;
mod dns_proxy;
mod endpoint_history;
mod examination;
mod exports;
mod fast_paths;
mod kubernetes;
mod local_addresses;
mod mesh_view;
mod metrics;
mod missing_features;
mod monitor;
mod node;
mod node_events;
mod node_health;
mod nodes_behind;
mod option_conflicts;
mod optional_features;
mod own_node;
mod partial_policies;
mod pod_mtu;
mod pod_ranges;
pub mod preflight;
mod prepared_for_downgrade;
mod propagation;
mod range_check;
mod readiness;
mod refused_policies;
mod registration;
mod remembered_defaults;
mod restore;
mod service_dns;
mod shared_ranges;
pub mod simulated_nodes;
mod snapshots;
mod spare_addresses;
mod stale_addresses;
mod status;
mod store;
mod store_access;
mod sysctls;
mod underlay_change;

use std::process::ExitCode;

use runtime::Process;

pub use args::{Args, pins};
pub use cni_configuration::restore_cni_configurations;
pub use missing_features::meaning_in_cilium;
pub use pod_ranges::PreAllocation;

/// Runs the agent until it is told to stop or one of its tasks dies.
///
/// # Errors
///
/// When it cannot start. The message says what failed, where, and how to fix it.
pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let ids = [("clusterName", args.own.name.to_string()), ("nodeName", args.node()?.to_string())];
    let process = Process::start(&args.log, &ids)?;
    if args.remount_sysctls {
        sysctls::remount()?;
    }
    let agent = assemble::assemble(&process, &args).await?;
    // The kernel keeps forwarding packets after the agent has ended.
    let mut change = None;
    let changed = async {
        let (found, why) = tokio::select! {
            found = agent.underlay.changed() => (found, "the node's address or MTU has changed, so the agent starts over"),
            () = agent.other_ranges.notified() => {
                (underlay_change::Change::default(), "the node has other pod ranges, so the agent starts over")
            }
        };
        change = Some(found);
        why
    };
    let code = process.until_end_or(changed).await?;
    agent.end();
    change.map_or(Ok(code), |change| Err(change.start_over()))
}
