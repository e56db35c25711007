//! Restores the endpoints of an earlier run whose interfaces still exist.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, Result};
use netlink::Netlink;
use tables::Endpoint;

use crate::api_server::delete_queue;

/// Returns the endpoints to keep. An endpoint is removed, and its addresses released, if its interface is gone or if
/// CNI queued its delete while no agent ran.
pub(crate) fn endpoints(
    folder: &Path,
    delete_queue: &Path,
    ipam: &mut ipam::Ipam,
    netlink: &mut Netlink,
) -> Result<Vec<Endpoint>> {
    let (rows, bad) = endpoint::disk::load(folder).context("restore endpoints")?;
    for error in bad {
        let cause = std::error::Error::source(&error).map(ToString::to_string);
        tracing::error!(
            %error, cause,
            "cannot restore an endpoint: its pod keeps its last datapath state until it is deleted"
        );
    }
    // The queue's files stay for `deletes::run`, because CNI may add more until the agent answers.
    let queued: BTreeSet<String> = delete_queue::read(delete_queue).into_iter().map(|(_, id)| id).collect();
    let mut kept = Vec::new();
    for row in rows {
        let there = has_interface(&row, netlink).context("look for the interfaces of pods")?;
        let attachment = format!("cni-attachment-id:{}:{}", row.container_id, row.container_ifname);
        if there && !queued.contains(&attachment) {
            kept.push(row);
            continue;
        }
        let pod = format!("{}/{}", row.namespace, row.pod_name);
        tracing::info!(endpoint = %row.id, pod, interface = %row.host_ifname, "removed an endpoint whose pod is gone");
        if let Err(error) = endpoint::disk::remove(folder, row.id) {
            tracing::warn!(%error, "cannot delete the file of an endpoint that is gone");
        }
        for ip in row.ips() {
            ipam.release(ip).with_context(|| format!("give {ip} back"))?;
        }
    }
    Ok(kept)
}

/// Whether the endpoint's interface exists, and is not a later one of the same name.
pub(crate) fn has_interface(row: &Endpoint, netlink: &mut Netlink) -> netlink::Result<bool> {
    Ok(netlink.find_link(&row.host_ifname)?.is_some_and(|link| link.index == row.host_ifindex))
}
