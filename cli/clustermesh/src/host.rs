//! Reads the cluster configuration of this host, for the commands of a mesh.

use anyhow::{Context, Result, ensure};
use bootstrap::{Layout, Membership, membership};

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
