//! Finds the hosts that have become servers since this one's files were copied. Its data names them as hosts, or as members.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use anyhow::{Result, bail};
use bootstrap::{Answering, Layout};
use kvstore_server::snapshot;
use model::ClusterName;
use wire::own;

use super::Source;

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
    answering: &[Answering],
) -> Result<LaterServers> {
    let has_moved = bootstrap::lost_address(layout)?.is_some();
    let prefix = [own::nodes_prefix(cluster)];
    let hosts = match source {
        Source::Snapshot(file) => snapshot::keys(file, &prefix)?,
        // Data that cannot be read names nobody.
        Source::OwnData | Source::Nothing if has_moved => snapshot::keys_of_stopped(data, &prefix).unwrap_or_default(),
        Source::OwnData | Source::Nothing => snapshot::Keys::default(),
    };
    let registrations = hosts.by_name.values().filter_map(|value| own::decode_registration(value));
    let mut addresses: Vec<IpAddr> = registrations.flat_map(|registration| registration.addresses).collect();
    // The recovery stops the members that the data names, whatever the files know of them.
    addresses.extend(answering.iter().flat_map(|member| member.member_hosts.clone()));
    let stored = tokio::task::block_in_place(|| kvstore_server::inspect(data)).map(|stored| stored.peer_urls);
    let address_of = |url: &String| url.split_once("://")?.1.parse::<SocketAddr>().ok();
    addresses.extend(stored.unwrap_or_default().iter().filter_map(address_of).map(|address| address.ip()));
    addresses.sort_unstable();
    addresses.dedup();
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
