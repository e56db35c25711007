//! `causeway clustermesh disconnect`: this cluster no longer reads another one, and the other one no longer reads this.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail};
use api::ClusterMesh;
use bootstrap::{Layout, Membership};
use cli_support::client::Socket;
use cli_support::output::print;
use cli_support::retry;
use kvstore::{Backend, Etcd, Range};
use model::ClusterName;
use peering::Pki;
use tokio::time::timeout as within;

use super::connect::{ANSWERS, own_store};
use super::host::member;
use super::kubernetes::{Destinations, Helm};
use super::status::{ask, wait};

/// How long another host waits for the API server to confirm. A cluster need not have one.
const CONFIRMATION: Duration = Duration::from_secs(3);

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
    let Membership { own, is_first, .. } = member(layout)?;
    let (store, pki, own) = (own_store(layout)?, Pki::of(layout), &own.name);
    // Before the store is asked: access must end even while that is down.
    let had_access = match (args.keep_access, is_first) {
        (true, true) => pki.lock().and_then(|_turn| pki.stop_waiting_for(name)).map(|_| false)?,
        (true, false) => false,
        (false, true) => pki.revoke(name, SystemTime::now())?,
        (false, false) => revoke_from_afar(&store, own, name).await?,
    };
    if had_access {
        print(&format!(
            "Cluster {name} can no longer read {own}. It keeps what it knows until it runs `disconnect`.\n"
        ))?;
    }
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
    print(&format!("Cluster {own} no longer reads {name}.\n"))?;
    if !had_access && (args.keep_access || !is_first) {
        let revoke = format!("`causeway clustermesh access --revoke {name}` on the first host of {own}");
        print(&format!("{name} may still read {own}: {revoke} ends that.\n"))?;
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

/// Asks the API server on the first host to end a cluster's access. Returns whether it says that it has.
async fn revoke_from_afar(store: &Etcd, own: &ClusterName, name: &ClusterName) -> Result<bool> {
    let key = format!("{}{name}", wire::own::mesh_revocations_prefix(own));
    let put = within(ANSWERS, store.put(key.clone().into(), Vec::new().into(), None)).await;
    put.context("this cluster's store does not answer")?.map_err(|error| anyhow!(error.full()))?;
    let answer = async || {
        anyhow::Ok(store.range(Range::key(key.clone())).await?.kvs.pop().map(|kv| kv.value).unwrap_or_default())
    };
    retry::until(CONFIRMATION, answer, |answer| answer.is_empty().then(String::new)).await.ok();
    let is_revoked = answer().await? == wire::own::MESH_REVOKED;
    // Also if nobody has answered: it must not end an access that is given later.
    store.delete(key.into()).await.map_err(|error| anyhow!(error.full()))?;
    Ok(is_revoked)
}
