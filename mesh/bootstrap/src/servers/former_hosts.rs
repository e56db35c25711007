//! `pki/former-hosts`: the addresses of hosts that may have a member of a store which this one has replaced, a line each.
//!
//! A server that comes back from a copy does not know which hosts have become servers since. If it has another address too, they do
//! not find it. So it calls each host of its data, and each member that a joining host has known, until that host is in its store.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::{Client, GetOptions};
use model::ClusterName;
use wire::own;

use super::STORE_TIMEOUT;
use crate::{files, hosts};

const FILE: &str = "former-hosts";

/// Twice the nodes of the largest cluster. Later addresses are not noted.
const MAX_HOSTS: usize = 10_000;

/// Each look reads all registrations, and a host that is lost for good never ends them.
const LOOK_EVERY: Duration = Duration::from_secs(60);

/// # Errors
///
/// When the file cannot be read or written.
pub fn note_former_hosts(pki: &Path, addresses: &[IpAddr]) -> Result<()> {
    change(pki, |noted| {
        let room = MAX_HOSTS.saturating_sub(noted.len());
        // Members listen only at IPv4 addresses.
        noted.extend(addresses.iter().filter(|address| address.is_ipv4()).take(room));
    })
}

pub(super) fn read(pki: &Path) -> Result<BTreeSet<IpAddr>> {
    let text = files::read(&pki.join(FILE))?.unwrap_or_default();
    Ok(text.lines().filter_map(|line| line.trim().parse().ok()).collect())
}

/// Never returns.
pub(crate) async fn keep_forgetting_former_hosts(pki: PathBuf, cluster: ClusterName, mut store: Client) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        if let Err(error) = forget_those_that_are_back(&pki, &cluster, &mut store).await {
            tracing::debug!(error = format!("{error:#}"), "cannot tell which former hosts are back");
        }
    }
}

async fn forget_those_that_are_back(pki: &Path, cluster: &ClusterName, store: &mut Client) -> Result<()> {
    if read(pki)?.is_empty() {
        return Ok(());
    }
    let listing = store.get(own::nodes_prefix(cluster), Some(GetOptions::new().with_prefix()));
    let listed = tokio::time::timeout(STORE_TIMEOUT, listing).await.context("the store does not answer")??;
    let registrations = listed.kvs().iter().filter_map(|kv| own::decode_registration(kv.value()));
    let back: BTreeSet<IpAddr> = registrations.flat_map(|registration| registration.addresses).collect();
    change(pki, |noted| noted.retain(|address| !back.contains(address)))
}

fn change(pki: &Path, change: impl FnOnce(&mut BTreeSet<IpAddr>)) -> Result<()> {
    hosts::locked(pki, || {
        let before = read(pki)?;
        let mut noted = before.clone();
        change(&mut noted);
        if noted == before {
            return Ok(());
        }
        files::write(
            &pki.join(FILE),
            &noted.iter().map(|address| format!("{address}\n")).collect::<String>(),
            files::PUBLIC,
        )
    })
}
