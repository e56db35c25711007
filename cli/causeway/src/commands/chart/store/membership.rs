//! Makes the store's list of members equal to the record.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use bootstrap::Promotion;
use etcd_client::{GetOptions, MemberAddOptions, ResponseHeader};
use kvstore::{Address, EtcdConfig, HostAlias};

use super::record::{Member, Members, Role};

/// Longer than an election, and than the look at each learner.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn url(address: IpAddr, port: u16) -> String {
    format!("https://{}", SocketAddr::new(address, port))
}

fn port_of(url: &str) -> Option<u16> {
    url.rsplit_once(':')?.1.parse().ok()
}

/// Removes, adds and promotes members, and notes in `members` what they are now. `client` is the file of a user who may do that.
pub(super) async fn update(
    client: &EtcdConfig,
    peer_port: u16,
    promotion: Promotion,
    members: &mut Members,
) -> Result<()> {
    tokio::time::timeout(TIMEOUT, change(client, peer_port, promotion, members))
        .await
        .context("the store does not answer")?
}

async fn change(client: &EtcdConfig, peer_port: u16, promotion: Promotion, members: &mut Members) -> Result<()> {
    let mut store = kvstore::etcd_client(&at_serving(client, members)?).await?;
    // After a linearizable read this member's list is current.
    store.get("health", Some(GetOptions::new().with_count_only())).await.context("read from the store")?;
    let list = store.member_list().await.context("list the members")?;
    let mut running = members.values_mut().filter(|member| member.is_voter());
    if let ([alone], Some(only), None) = (list.members(), running.next(), running.next()) {
        only.id = Some(alone.id());
        // After a change of `store.peerPort`, new members would call it at the former port.
        if let Some(url) = only.address.map(|address| url(address, peer_port))
            && !alone.peer_urls().contains(&url)
        {
            store.member_update(alone.id(), [url]).await.context("change the address of the only member")?;
        }
    }
    members.retain(|_, member| member.id.is_none_or(|id| list.members().iter().any(|listed| listed.id() == id)));
    ensure!(members.values().any(|member| member.id.is_some()), "the store has none of the recorded members");
    for listed in list.members().iter().filter(|listed| members.values().all(|member| member.id != Some(listed.id()))) {
        store.member_remove(listed.id()).await.with_context(|| format!("remove member {:x}", listed.id()))?;
        tracing::info!(node = listed.name(), "removed a member of the store");
    }
    for (node, member) in members.iter_mut().filter(|(_, member)| member.id.is_none()) {
        let Some(address) = member.address else { continue };
        let added = store.member_add([url(address, peer_port)], Some(MemberAddOptions::new().with_is_learner())).await;
        member.id = added.with_context(|| format!("add a member on {node}"))?.member().map(etcd_client::Member::id);
        tracing::info!(node, "added a member to the store");
    }
    let reach = |learner: &etcd_client::Member| {
        at(client, members.values().filter(|it| it.id == Some(learner.id())).filter_map(|it| it.address).collect())
    };
    // What was added above must be recorded in any case.
    if let Err(error) = bootstrap::promote_learners(&mut store, promotion, reach).await {
        tracing::warn!("cannot promote a member yet: {error:#}");
    }
    let list = store.member_list().await.context("list the members")?;
    let store_id = list.header().map(ResponseHeader::cluster_id);
    // A member gets its name when it has caught up.
    for listed in list.members().iter().filter(|listed| !listed.name().is_empty()) {
        let role = if listed.is_learner() { Role::Learner } else { Role::Voter };
        for member in members.values_mut().filter(|it| it.id == Some(listed.id())) {
            member.role = Some(role);
            member.store_id = store_id;
            member.replaces.clear();
            member.peer_port = listed.peer_urls().first().and_then(|url| port_of(url));
        }
    }
    Ok(())
}

/// The client file, for those of the members that serve clients.
pub(super) fn at_serving(client: &EtcdConfig, members: &Members) -> Result<EtcdConfig> {
    let addresses: Vec<_> = members.values().filter_map(Member::serving_address).collect();
    ensure!(!addresses.is_empty(), "no member runs yet");
    Ok(at(client, addresses))
}

/// The client file, for the members at these addresses.
pub(super) fn at(client: &EtcdConfig, ips: Vec<IpAddr>) -> EtcdConfig {
    let alias = client.endpoints.first().and_then(|endpoint| match Address::of(endpoint) {
        Address::Tcp { host, .. } => Some(HostAlias { hostname: host, ips }),
        Address::Unix(_) => None,
    });
    EtcdConfig { address_file: None, cilium_host_aliases: alias.into_iter().collect(), ..client.clone() }
}
