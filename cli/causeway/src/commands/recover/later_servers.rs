//! Finds the hosts that have become servers since this one's files were copied. Its data names them as hosts.

use std::net::IpAddr;
use std::path::Path;

use anyhow::{Result, bail};
use bootstrap::{Answering, Layout};
use kvstore_server::snapshot;
use model::ClusterName;
use wire::own;

use super::Source;

#[derive(Default)]
pub(super) struct LaterServers {
    pub(super) members: Vec<Answering>,
    /// Hosts that may have a member which does not run now, and that would not find this server.
    pub(super) to_call: Vec<IpAddr>,
}

/// Fails if they run, and this server is a copy that has moved and never knew others: they have later writes, and may have removed its
/// member, after which they do not stop for it.
pub(super) async fn later_servers(
    layout: &Layout,
    cluster: &ClusterName,
    source: &Source,
    data: &Path,
) -> Result<LaterServers> {
    let has_moved = bootstrap::lost_address(layout)?.is_some();
    let prefix = own::nodes_prefix(cluster);
    let hosts = match source {
        Source::Snapshot(file) => snapshot::keys(file, &prefix)?,
        // Data that cannot be read names nobody.
        Source::OwnData | Source::Nothing if has_moved => snapshot::keys_of_stopped(data, &prefix).unwrap_or_default(),
        Source::OwnData | Source::Nothing => return Ok(LaterServers::default()),
    };
    let registrations = hosts.by_name.values().filter_map(|value| own::decode_registration(value));
    let addresses: Vec<IpAddr> = registrations.flat_map(|registration| registration.addresses).collect();
    let mut members = bootstrap::ask_hosts(layout, &addresses).await?;
    members.retain(|member| !member.is_own);
    if let Some(Answering { host, .. }) = members.first()
        && has_moved
        && !bootstrap::may_have_other_servers(layout)
    {
        bail!(
            "nothing is changed: the store runs on {host}, which has become a server since this one's files were copied, and could \
             go on as a second one. Recover there if it needs that; here, run `causeway leave --force` and `causeway join {host} \
             TOKEN --server`. To give that store up, first run `systemctl disable --now causeway-store` on all its servers"
        );
    }
    Ok(LaterServers { members, to_call: if has_moved { addresses } else { Vec::new() } })
}
