//! Finds the certificates and keys that a server with a peer port has lost, and makes them again.
//!
//! Connections that are open outlive such a loss, so nothing else shows it before the next restart.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use certificates::Purpose;
use model::NodeName;
use netlink::Netlink;

use super::recovery::noted_peers;
use super::{KEYS, MEMBERS_CA, OwnMember, ServerKit, authority, has_peer_port, issue_member};
use crate::accounts::{ROOT, user};
use crate::first_host::{Writer, store_certificate};
use crate::{Layout, files};

const PAIRS: [&str; 7] = ["ca", MEMBERS_CA, "member", "member-client", "store", ROOT, "client"];

/// One that is missing or empty. Nothing, for a user who may not look.
pub fn lost_key(layout: &Layout) -> Option<PathBuf> {
    files::read(&layout.store()).ok()?.filter(|options| has_peer_port(options))?;
    PAIRS.into_iter().find_map(|name| lost_half(layout, name))
}

/// Takes the authorities from another server's kit, and issues the rest. Returns whether anything was lost.
///
/// # Errors
///
/// When a file cannot be written.
pub fn replace_lost_keys(layout: &Layout, kit: &ServerKit, node: &NodeName, address: Ipv4Addr) -> Result<bool> {
    if lost_key(layout).is_none() {
        return Ok(false);
    }
    let lacks = |name| lost_half(layout, name).is_some();
    if lacks("ca") || lacks(MEMBERS_CA) {
        kit.write(layout, KEYS)?;
    }
    issue_lost(&mut Writer::new(layout), layout, node, address).map(|()| true)
}

/// Issues the lost certificates whose authority this server has.
pub(crate) fn issue_lost(writer: &mut Writer<'_>, layout: &Layout, node: &NodeName, address: Ipv4Addr) -> Result<()> {
    if lost_key(layout).is_none() {
        return Ok(());
    }
    let lacks = |name| lost_half(layout, name).is_some();
    let authority = authority(layout, "ca")?;
    if (lacks("member") || lacks("member-client")) && !lacks(MEMBERS_CA) {
        issue_member(writer, layout, address, OwnMember::read(layout)?.name.as_ref().unwrap_or(node))?;
    }
    if lacks("store") {
        let networks: Vec<_> = Netlink::open()?.addresses(None)?.into_iter().map(|(_, net)| net).collect();
        writer.replace_pair("store", &store_certificate(&authority, address, node, &networks)?)?;
    }
    for (name, user) in [(ROOT, ROOT.to_owned()), ("client", user(node))] {
        if lacks(name) {
            writer.replace_pair(name, &authority.issue(&user, &[], Purpose::Client)?)?;
        }
    }
    Ok(())
}

/// Fails if the members have had an authority that is not whole here. They would refuse what a new one signs.
pub(super) fn check_members_authority(layout: &Layout) -> Result<()> {
    let Some(lost) = lost_half(layout, MEMBERS_CA) else { return Ok(()) };
    let has_certificate = |name| layout.pair(name).0.exists();
    ensure!(
        !has_certificate(MEMBERS_CA) && !has_certificate("member") && noted_peers(&layout.pki())?.lines().count() < 2,
        "nothing is changed: this server has lost {}. Run the command on another server, and `causeway join ADDRESS TOKEN --server` \
         here. If there is no other, remove member* and store-peers from {}",
        lost.display(),
        layout.pki().display()
    );
    Ok(())
}

fn lost_half(layout: &Layout, name: &str) -> Option<PathBuf> {
    <[PathBuf; 2]>::from(layout.pair(name)).into_iter().find(|path| is_lost(path))
}

fn is_lost(path: &Path) -> bool {
    match path.metadata() {
        Ok(file) => file.len() == 0,
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}
