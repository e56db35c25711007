//! Reads the cluster configuration of this host, for the commands of a mesh.

use anyhow::{Context, Result, ensure};
use api::paths;
use bootstrap::{Layout, Membership, membership};
use cli_support::client::Socket;
use model::{ClusterName, ClusterOptions};

use super::connect::{ANSWERS, own_store};

/// The cluster of this host, if the cluster was created on it.
pub(super) fn first_host(layout: &Layout) -> Result<Membership> {
    let member = member(layout)?;
    let key = layout.pair("ca").1;
    ensure!(
        member.is_first,
        "this host has no {}: run the command on the first host of cluster {}, where `causeway up` ran",
        key.display(),
        member.own.name
    );
    Ok(member)
}

/// The cluster of this host.
pub(super) fn member(layout: &Layout) -> Result<Membership> {
    let member = membership(layout)?;
    member.context(
        "this host is in no cluster yet: run `causeway up`, or `causeway join` as the first host printed it; for \
         Kubernetes give --context",
    )
}

/// The options that all nodes of this host's cluster share.
pub(super) async fn cluster_options(layout: &Layout, socket: &Socket, own: &ClusterName) -> Result<ClusterOptions> {
    let agent = socket.get(paths::OPTIONS).await.context("ask the agent for its options")?;
    let store = own_store(layout)?;
    let shared = tokio::time::timeout(ANSWERS, bootstrap::cluster_options(&store, own, &agent));
    shared.await.context("this cluster's store does not answer")?
}
