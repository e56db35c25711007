//! Gives the encryption what it must know of the node.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result};
use encryption::Encryption;
use tokio::sync::watch;

use super::Base;
use crate::cluster_pools::ClusterPools;

/// Between two looks at the client files.
const LOOK: Duration = Duration::from_secs(5);

pub(super) fn prepare(base: Base<'_>, datapath: &datapath::Config, pools: &ClusterPools) -> Result<Option<Encryption>> {
    let Base { args, own, .. } = base;
    if datapath.encryption.is_none() {
        return Ok(None);
    }
    let config = encryption::Config {
        options: args.encryption.clone(),
        own: own.clone(),
        datapath: datapath.clone(),
        pools: pools.subscribe(),
        defaults: args.defaults(),
        store_ports: follow_store_ports(base)?,
        state_dir: args.state_dir.clone(),
        lib_dir: args.lib_dir.clone(),
    };
    Encryption::prepare(config).context("set up encryption")
}

fn follow_store_ports(Base { process, args, .. }: Base<'_>) -> Result<watch::Receiver<BTreeSet<u16>>> {
    let own = kvstore::Options::parse(&args.kvstore_opt)?;
    let remotes = args.clustermesh_config.clone();
    let (sender, receiver) = watch::channel(store_ports(&own, remotes.as_deref()));
    process.tasks.spawn("store-ports", async move {
        loop {
            runtime::sleep(LOOK).await;
            let ports = store_ports(&own, remotes.as_deref());
            sender.send_if_modified(|known| std::mem::replace(known, ports) != *known);
        }
    });
    Ok(receiver)
}

/// Files that cannot be read have alarms of their own.
fn store_ports(own: &kvstore::Options, remotes: Option<&Path>) -> BTreeSet<u16> {
    let files = remotes.and_then(|directory| clustermesh::client_files(directory).ok()).unwrap_or_default();
    let remotes = files.iter().filter_map(|(_, path)| kvstore::load_config(path).ok());
    let endpoints = remotes.chain(own.etcd_config().ok()).flat_map(|config| config.endpoints);
    endpoints.filter_map(|endpoint| endpoint.trim_end_matches('/').rsplit_once(':')?.1.parse().ok()).collect()
}
