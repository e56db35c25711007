//! `causeway clustermesh disconnect`.

use anyhow::{Context, Result, anyhow, bail};
use api::ClusterMesh;
use bootstrap::Layout;
use kvstore::{Backend, Range};
use model::ClusterName;
use tokio::time::timeout as within;

use super::connect::{ANSWERS, own_store};
use super::host::member;
use super::status::{ask, wait};
use crate::client::Socket;
use crate::output::print;

#[derive(clap::Args)]
pub(super) struct Args {
    /// Name of the other cluster
    cluster: ClusterName,
}

pub(super) async fn run(layout: &Layout, socket: &Socket, args: &Args) -> Result<()> {
    let own = member(layout)?.own;
    let (store, name) = (own_store(layout)?, &args.cluster);
    let prefix = wire::own::mesh_prefix(&own.name);
    let listed = within(ANSWERS, store.range(Range::prefix(prefix.clone()))).await;
    let listed = listed.context("this cluster's store does not answer")?.map_err(|error| anyhow!(error.full()))?;
    let connected = listed.kvs.iter().filter(|kv| !kv.value.is_empty());
    let connected: Vec<_> = connected.map(|kv| String::from_utf8_lossy(&kv.key[prefix.len()..])).collect();
    if !connected.iter().any(|there| there == name.as_str()) {
        let connected = if connected.is_empty() { "no cluster".to_owned() } else { connected.join(", ") };
        let client = layout.config.join("mesh").join(name.as_str());
        bail!(
            "cluster {name} was not connected by `connect`, which connected {connected}; if somebody wrote {}, remove that \
             file on every host",
            client.display()
        );
    }
    // Hosts that are down now see the empty value when they return. They would not notice a deleted key.
    let key = wire::own::mesh_key(&own.name, name);
    store.put(key.into(), Vec::new().into(), None).await.map_err(|error| anyhow!(error.full()))?;
    let gone = |mesh: &ClusterMesh| {
        let there = mesh.clusters.iter().any(|cluster| cluster.name == name.as_str());
        there.then(|| format!("the agent of this host still reads {name}"))
    };
    if ask(socket).await.is_ok() {
        wait(socket, ANSWERS, gone).await?;
    }
    print(&format!(
        "Cluster {own} no longer reads {name}. {name} may still read {own}: `causeway clustermesh access --revoke {name}` on \
         the first host of {own} ends that.\n",
        own = own.name
    ))
}
