//! `causeway clustermesh connect`: connects this cluster to another one.
//!
//! It checks everything first. Then it writes the client configuration into this cluster's store, from which the agents
//! of all hosts read it, also of hosts that join later.

mod connection_test;

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, anyhow};
use api::ClusterMesh;
use bootstrap::Layout;
use clustermesh::SharedRemote;
use kvstore::{Backend, Etcd};
use model::{ClusterId, ClusterName};
use tokio::time::timeout as within;

use self::connection_test::test_connection;
use super::access_file::{AccessFile, MAX_BYTES, Remote};
use super::host::member;
use super::status::{ask, wait};
use crate::client::Socket;
use crate::commands::troubleshoot::timeout;
use crate::output::{print, visible};

/// Timeout for the response of a store. The API server looks for new users every two seconds.
pub(super) const ANSWERS: Duration = Duration::from_secs(10);

#[derive(clap::Args)]
pub(super) struct Args {
    /// File that `causeway clustermesh access` printed in the other cluster; - reads standard input
    file: PathBuf,
    /// Do not check that the other cluster is reachable, and do not wait for this host's agent
    #[arg(long)]
    no_check: bool,
    /// How long to wait until the agent has synchronized with the other cluster
    #[arg(long, default_value = "60s", value_parser = timeout)]
    timeout: Duration,
}

pub(super) async fn run(layout: &Layout, socket: &Socket, args: &Args) -> Result<()> {
    let own = member(layout)?.own;
    let source = args.file.display();
    let text = read(&args.file).with_context(|| format!("read {source}"))?;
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
    let shared = SharedRemote {
        endpoints: file.endpoints,
        authority: file.authority,
        certificate: file.certificate,
        key: file.key,
    };
    if !args.no_check {
        let asked = test_connection(layout, &shared, &remote).await;
        asked.with_context(|| {
            let endpoints = shared.endpoints.join(", ");
            format!(
                "nothing was changed: cannot read cluster {} at {endpoints} (--no-check connects anyway)",
                remote.name
            )
        })?;
    }
    let store = own_store(layout)?;
    let key = wire::own::mesh_key(&own.name, &remote.name);
    let put = within(ANSWERS, store.put(key.into(), shared.encode().into(), None)).await;
    put.context("this cluster's store does not answer").and_then(|put| put.map_err(|error| anyhow!(error.full())))?;
    if !args.no_check {
        let waited = wait(socket, args.timeout, |mesh| missing(mesh, &remote.name)).await;
        waited.with_context(|| {
            format!("cluster {} is connected, but this host is not synchronized with it yet", remote.name)
        })?;
    }
    print(&format!(
        "Cluster {own} reads {remote}, on every host and on those that join later.\n\
         If {remote} does not read {own} yet: run `causeway clustermesh access {remote} > FILE` on the first host of {own}, \
         and `causeway clustermesh connect FILE` on a host of {remote}.\n",
        remote = remote.name,
        own = own.name
    ))
}

/// Connects to this cluster's store.
pub(super) fn own_store(layout: &Layout) -> Result<Etcd> {
    Ok(Etcd::connect(&kvstore::load_config(&layout.store_client())?, false)?)
}

/// Reads one byte more than the limit, so that the parser can tell that the file is too long.
fn read(path: &Path) -> io::Result<String> {
    let source: Box<dyn Read> = match path.to_str() {
        Some("-") => Box::new(io::stdin()),
        _ => Box::new(fs::File::open(path)?),
    };
    let mut bytes = Vec::new();
    source.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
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
