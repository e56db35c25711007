//! `causeway clustermesh connect`: connects this cluster to another one.
//!
//! It checks everything first. Then it writes the client configuration into this cluster's store, from which the agents
//! of all hosts read it, also of hosts that join later.

mod connection_test;

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow, bail};
use api::ClusterMesh;
use bootstrap::Layout;
use cli_support::client::Socket;
use cli_support::output::{print, visible};
use cli_support::timeout;
use clustermesh::SharedRemote;
use kvstore::{Backend, Etcd};
use model::{ClusterId, ClusterName, ClusterOptions};
use tokio::time::timeout as within;

pub(super) use self::connection_test::test_connection;
use super::access_file::{AccessFile, MAX_BYTES, Remote};
use super::host::{cluster_options, member};
use super::kubernetes;
use super::status::{ask, wait};

/// Timeout for the response of a store. The API server looks for new users every two seconds.
pub(super) const ANSWERS: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
#[group(id = "connect")]
pub(super) struct Args {
    /// On plain hosts: file that `causeway clustermesh access` printed in the other cluster; - reads standard input
    #[arg(required_unless_present = "destination_context")]
    #[arg(conflicts_with_all = ["destination_context", "connection_mode", "dry_run", "helm_release_name"])]
    pub(super) file: Option<PathBuf>,
    /// Do not check that the other cluster is reachable, and wait for no agent and no API server
    #[arg(long)]
    pub(super) no_check: bool,
    /// How long to wait for agents and API servers [default: 60s; on Kubernetes 5m]
    #[arg(long, alias = "wait-duration", value_parser = timeout)]
    pub(super) timeout: Option<Duration>,
    #[command(flatten)]
    pub(super) kubernetes: kubernetes::Connect,
}

pub(super) async fn run(layout: &Layout, socket: &Socket, path: &Path, args: &Args) -> Result<()> {
    let own = member(layout)?.own;
    let source = path.display();
    let text = read(path, MAX_BYTES).with_context(|| format!("read {source}"))?;
    let unusable = || format!("{source} cannot be used");
    let file = AccessFile::parse(&text).with_context(unusable)?;
    let connected = match ask(socket).await {
        Ok(mesh) => remotes(&mesh),
        Err(_) if args.no_check => Vec::new(),
        Err(error) => {
            return Err(error.context("ask which clusters are connected (--no-check connects without the agent)"));
        }
    };
    let remote = file.check(&own, &connected, SystemTime::now()).with_context(unusable)?;
    if let Some(theirs) = file.options.as_ref().filter(|_| !args.no_check) {
        let ours = cluster_options(layout, socket, &own.name).await?;
        compare_options((&own.name, &ours), (&remote.name, &theirs.parse().with_context(unusable)?))?;
    }
    let shared = SharedRemote {
        endpoints: file.endpoints,
        authority: file.authority,
        certificate: file.certificate,
        key: file.key,
    };
    if !args.no_check {
        test_connection(layout, &shared, &remote.name, remote.id).await?;
    }
    share(layout, &own.name, &remote.name, &shared).await?;
    if !args.no_check {
        wait_until_read(socket, &remote.name, args.timeout.unwrap_or(Duration::from_secs(60))).await?;
    }
    print(&format!(
        "Cluster {own} reads {remote}, on every host and on those that join later.\n\
         If {remote} does not read {own} yet: run `causeway clustermesh access {remote} > FILE` on the first host of {own}, \
         and `causeway clustermesh connect FILE` on a host of {remote}.\n",
        remote = remote.name,
        own = own.name
    ))
}

fn compare_options(
    (own, ours): (&ClusterName, &ClusterOptions),
    (other, theirs): (&ClusterName, &ClusterOptions),
) -> Result<()> {
    let Some(conflict) = ours.conflict(theirs, [own, other]) else { return Ok(()) };
    bail!(
        "nothing was changed: {own} uses {}, but {other} uses {}: {}. If {other} has changed since it printed this file, \
         have it print a new one",
        conflict.ours,
        conflict.theirs,
        conflict.advice()
    )
}

/// Tells all hosts how to read another cluster.
pub(super) async fn share(layout: &Layout, own: &ClusterName, name: &ClusterName, remote: &SharedRemote) -> Result<()> {
    let (store, key) = (own_store(layout)?, wire::own::mesh_key(own, name));
    let put = within(ANSWERS, store.put(key.into(), remote.encode().into(), None)).await;
    put.context("this cluster's store does not answer")?.map(drop).map_err(|error| anyhow!(error.full()))
}

/// Waits until this host's agent has read another cluster.
pub(super) async fn wait_until_read(socket: &Socket, name: &ClusterName, limit: Duration) -> Result<()> {
    let waited = wait(socket, limit, |mesh| missing(mesh, name)).await;
    waited.with_context(|| format!("cluster {name} is connected, but this host is not synchronized with it yet"))
}

/// Connects to this cluster's store.
pub(super) fn own_store(layout: &Layout) -> Result<Etcd> {
    Ok(Etcd::connect(&kvstore::load_config(&layout.store_client())?, false)?)
}

/// Reads one byte more than the limit, so that the parser can tell that the file is too long.
pub(super) fn read(path: &Path, limit: u64) -> io::Result<String> {
    let source: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(fs::File::open(path)?),
    };
    let mut bytes = Vec::new();
    source.take(limit + 1).read_to_end(&mut bytes)?;
    runtime::text_of(bytes)
}

/// The clusters to which the agent is already connected.
fn remotes(mesh: &ClusterMesh) -> Vec<Remote> {
    let remote = |cluster: &api::RemoteCluster| {
        let id = ClusterId::try_new(cluster.config.cluster_id).unwrap_or(ClusterId::NONE);
        Some(Remote { name: cluster.name.parse().ok()?, id })
    };
    mesh.clusters.iter().filter_map(remote).collect()
}

/// Why the agent is not synchronized with a cluster yet.
fn missing(mesh: &ClusterMesh, name: &ClusterName) -> Option<String> {
    match mesh.clusters.iter().find(|cluster| cluster.name == name.as_str()) {
        Some(cluster) if cluster.ready => None,
        Some(cluster) => Some(visible(&cluster.status)),
        None => Some(
            "the agent does not know it: agent.yaml needs `clustermesh-config: /etc/causeway/mesh`, and the agent's \
             log says \
             whether it could write there"
                .to_owned(),
        ),
    }
}

#[cfg(test)]
mod tests;
