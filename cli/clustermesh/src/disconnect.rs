//! `causeway clustermesh disconnect`: this cluster no longer reads another one, and the other one no longer reads this.

use anyhow::{Context, Result, anyhow, bail};
use api::ClusterMesh;
use bootstrap::Layout;
use cli_support::client::Socket;
use cli_support::output::print;
use kvstore::{Backend, Etcd, Range};
use model::ClusterName;
use peering::Pki;
use tokio::time::timeout as within;

use super::api_server;
use super::connect::{ANSWERS, own_store};
use super::host::member;
use super::kubernetes::{Destinations, Helm};
use super::revocation::{self, Revocation};
use super::status::{ask, wait};

#[derive(clap::Args)]
#[group(id = "disconnect")]
pub(super) struct Args {
    /// Name of the other cluster. On Kubernetes only this cluster is changed then, which also works if the other is gone
    #[arg(required_unless_present = "destination_context", conflicts_with_all = ["destination_context", "connection_mode"])]
    pub(super) cluster: Option<ClusterName>,
    /// On plain hosts: let the other cluster go on reading this one
    #[arg(long, conflicts_with_all = ["destination_context", "dry_run"])]
    pub(super) keep_access: bool,
    #[command(flatten)]
    pub(super) destinations: Destinations,
    #[command(flatten)]
    pub(super) helm: Helm,
}

pub(super) async fn run(layout: &Layout, socket: &Socket, name: &ClusterName, args: &Args) -> Result<()> {
    let own = &member(layout)?.own.name;
    let revocation = if args.keep_access {
        stop_waiting(layout, name)?;
        None
    } else {
        Some(revocation::revoke(layout, own, name).await?)
    };
    let had_access = revocation == Some(Revocation::Ended);
    if had_access {
        print(&format!(
            "Cluster {name} can no longer read {own}. It keeps what it knows until it runs `disconnect`.\n"
        ))?;
    }
    let stopped = stop_reading(layout, socket, name, had_access).await;
    revocation.iter().try_for_each(|revocation| revocation.check(own, name))?;
    stopped?;
    if matches!(revocation, None | Some(Revocation::Unconfirmed)) {
        let revoke = format!("`causeway clustermesh access --revoke {name}` on the host of its API server");
        print(&format!("{name} may still read {own}: {revoke} ends that.\n"))?;
    }
    Ok(())
}

async fn stop_reading(layout: &Layout, socket: &Socket, name: &ClusterName, had_access: bool) -> Result<()> {
    let own = &member(layout)?.own.name;
    let store = own_store(layout)?;
    let connected = connected(&store, own).await?;
    if !connected.iter().any(|there| there == name.as_str()) {
        let client = layout.config.join("mesh").join(name.as_str());
        if had_access && !client.exists() {
            return Ok(());
        }
        let connected = if connected.is_empty() { "no cluster".to_owned() } else { connected.join(", ") };
        bail!(
            "cluster {name} was not connected by `connect`, which connected {connected}; if somebody wrote {}, remove that \
             file on every host",
            client.display()
        );
    }
    // Hosts that are down now see the empty value when they return. They would not notice a deleted key.
    let key = wire::own::mesh_key(own, name);
    store.put(key.into(), Vec::new().into(), None).await.map_err(|error| anyhow!(error.full()))?;
    let gone = |mesh: &ClusterMesh| {
        let there = mesh.clusters.iter().any(|cluster| cluster.name == name.as_str());
        there.then(|| format!("the agent of this host still reads {name}"))
    };
    if ask(socket).await.is_ok() {
        wait(socket, ANSWERS, gone).await?;
    }
    print(&format!("Cluster {own} no longer reads {name}.\n"))
}

/// Gives up fetching a certificate that would connect the cluster again.
fn stop_waiting(layout: &Layout, name: &ClusterName) -> Result<()> {
    if api_server::urls(layout)?.is_some() {
        let pki = Pki::of(layout);
        let _turn = pki.lock()?;
        pki.stop_waiting_for(name)?;
    }
    Ok(())
}

/// The clusters that the store tells all hosts to read.
async fn connected(store: &Etcd, own: &ClusterName) -> Result<Vec<String>> {
    let prefix = wire::own::mesh_prefix(own);
    let listed = within(ANSWERS, store.range(Range::prefix(prefix.clone()))).await;
    let listed = listed.context("this cluster's store does not answer")?.map_err(|error| anyhow!(error.full()))?;
    let connected = listed.kvs.iter().filter(|kv| !kv.value.is_empty());
    Ok(connected.map(|kv| String::from_utf8_lossy(&kv.key[prefix.len()..]).into_owned()).collect())
}
