//! The first host has another address, and so has the store.
//!
//! ```text
//!   first host:  up --address NEW ──> the store's certificate, and the address in the files of options
//!   other host:  join NEW TOKEN   ──> store-client.yaml, if the store answers only there
//! ```
//! Files are edited, not written anew, so that what their owner has added stays.

use std::net::{IpAddr, Ipv4Addr};
use std::path::Path;
use std::time::Duration;

use anyhow::{Result, bail};
use kvstore::{Backend, Cause, Etcd, EtcdConfig, Range};
use model::NodeName;
use netlink::Netlink;

use crate::first_host::{Writer, host_of, store_certificate};
use crate::servers::{INITIAL_CLUSTER, OwnMember, authority, issue_member, note_move};
use crate::{Address, Layout, files};

/// How long the store has to answer at an address.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
pub(crate) struct Move {
    pub(crate) old: Ipv4Addr,
    pub(crate) new: Ipv4Addr,
}

/// Fails, with the way forward, if this host no longer has the address of its store.
///
/// # Errors
///
/// Also when a file or the host's addresses cannot be read.
pub fn check_store_address(layout: &Layout) -> Result<()> {
    let Some(lost) = lost_address(layout)? else { return Ok(()) };
    if crate::may_have_other_servers(layout) {
        bail!(
            "this server's member is at {lost}, which this host no longer has: give the host that address again, or run `causeway join \
             ADDRESS TOKEN --server` with another server. Without one, run `causeway recover --address NEW`"
        );
    }
    bail!(
        "the cluster's store is at {lost}, which this host no longer has: give the host that address again, or move the \
         store with `causeway up --address NEW`"
    )
}

/// The address at which this host's own store is offered, if the host does not have it.
///
/// # Errors
///
/// When a file or the host's addresses cannot be read.
pub fn lost_address(layout: &Layout) -> Result<Option<Ipv4Addr>> {
    let options = files::read(&layout.store())?.unwrap_or_default();
    let url = options.lines().find_map(|line| line.strip_prefix("advertise-client-urls:"));
    let address = url.and_then(|url| host_of(url).parse::<Ipv4Addr>().ok());
    // With an address that a router forwards, the store listens on another one.
    let listens = |address: &Ipv4Addr| options.matches(&format!("//{address}:")).count() > 1;
    let Some(address) = address.filter(listens) else { return Ok(None) };
    let is_here = Netlink::open()?.addresses(None)?.iter().any(|(_, net)| net.addr() == IpAddr::V4(address));
    Ok((!is_here).then_some(address))
}

/// Issues a server's certificates for its new address, and replaces the address in its files.
pub(crate) fn move_store(
    writer: &mut Writer<'_>,
    layout: &Layout,
    node: &NodeName,
    Move { old, new }: Move,
) -> Result<()> {
    let networks: Vec<_> = Netlink::open()?.addresses(None)?.into_iter().map(|(_, net)| net).collect();
    writer.replace_pair("store", &store_certificate(&authority(layout, "ca")?, new, node, &networks)?)?;
    if crate::may_have_other_servers(layout) {
        // Former members listen to a recovered one only under the name by which they know it.
        issue_member(writer, layout, new, OwnMember::read(layout)?.name.as_ref().unwrap_or(node))?;
    }
    note_move(&layout.pki(), Move { old, new })?;
    for path in [layout.cluster(), layout.process("agent")] {
        replace(&path, &format!("ipv4-node: {old}\n"), &format!("ipv4-node: {new}\n"))?;
    }
    for path in [layout.store_admin(), layout.store_client()] {
        replace(&path, &format!("//{old}:"), &format!("//{new}:"))?;
    }
    // The store's own file is last, so that a run that was cut short can be repeated.
    let options = files::read(&layout.store())?.unwrap_or_default();
    files::write_options(&layout.store(), &moved_options(&options, Move { old, new }))
}

/// The new address may be that of a member that the store had when this one joined. No store starts with one URL for both.
fn moved_options(options: &str, Move { old, new }: Move) -> String {
    let (old, new) = (format!("//{old}:"), format!("//{new}:"));
    let without_predecessor = |line: &str| match line.strip_prefix(INITIAL_CLUSTER) {
        Some(list) if list.contains(&new) => {
            let members = list.trim().trim_matches(['"', '\'']).split(',').filter(|member| !member.contains(&new));
            format!("{INITIAL_CLUSTER} \"{}\"\n", Vec::from_iter(members).join(","))
        }
        _ => line.to_owned(),
    };
    options.split_inclusive('\n').map(without_predecessor).collect::<String>().replace(&old, &new)
}

/// What a host that has joined would give up for another store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnStore {
    /// It does not answer, or has no leader.
    IsDown,
    /// It has a leader.
    Works,
}

/// `None` unless the store on `server` answers with a certificate of the cluster, and is not the one that this host uses.
///
/// # Errors
///
/// When `store-client.yaml` cannot be read.
pub async fn compare_stores(layout: &Layout, server: &Address) -> Result<Option<OwnStore>> {
    let config = kvstore::load_config(&layout.store_client())?;
    if config.endpoints.len() != 1 {
        return Ok(None);
    }
    let moved = only_at_host(&config, server);
    let (own, given) = tokio::join!(store_id(&config), store_id(&moved));
    let state = if own.is_some() { OwnStore::Works } else { OwnStore::IsDown };
    // A store that does not know this host gives it no ID.
    let is_other = if given.is_some() { given != own } else { own.is_some() && is_unknown_at(layout, server).await? };
    Ok(is_other.then_some(state))
}

/// Points a host that has joined at the store on `server`, after [`compare_stores`].
///
/// # Errors
///
/// When `store-client.yaml` cannot be read or written.
pub fn follow_store(layout: &Layout, server: &Address) -> Result<()> {
    let config = kvstore::load_config(&layout.store_client())?;
    let [endpoint] = &config.endpoints[..] else { return Ok(()) };
    // It may name the given store as one that this host has left, and must not go back to.
    config.members_file.iter().try_for_each(|file| files::remove(file))?;
    replace(&layout.store_client(), &format!("//{}:", host_of(endpoint)), &format!("//{}:", server.host))
}

/// Whether the store on `server` has no user for this host, as after a restore from before it joined.
pub(crate) async fn is_unknown_at(layout: &Layout, server: &Address) -> Result<bool> {
    let store = Etcd::connect(&only_at_host(&kvstore::load_config(&layout.store_client())?, server), false)?;
    let read = tokio::time::timeout(TIMEOUT, store.range(Range::key(wire::heartbeat::KEY))).await;
    Ok(matches!(read, Ok(Err(kvstore::Error { cause: Cause::PermissionDenied(_) | Cause::Unauthenticated(_), .. }))))
}

/// It has no file of members, or it would replace the list that this host's other clients use.
fn only_at_host(config: &EtcdConfig, server: &Address) -> EtcdConfig {
    let at_server = |url: &String| url.replace(&format!("//{}:", host_of(url)), &format!("//{}:", server.host));
    let endpoints = config.endpoints.iter().take(1).map(at_server).collect();
    EtcdConfig { endpoints, auto_sync_interval: None, members_file: None, ..config.clone() }
}

/// `None` if the store does not answer.
async fn store_id(config: &EtcdConfig) -> Option<u64> {
    let store = Etcd::connect(config, false).ok()?;
    Some(tokio::time::timeout(TIMEOUT, store.status()).await.ok()?.ok()?.header.cluster_id)
}

fn replace(path: &Path, old: &str, new: &str) -> Result<()> {
    let Some(text) = files::read(path)?.filter(|text| text.contains(old)) else { return Ok(()) };
    files::write_options(path, &text.replace(old, new))
}
