//! The stores that this server's member has been in.
//!
//! The data of an earlier one comes back with a disk that was missing, or with a copy. That data cannot know that it was replaced,
//! and an only server has no other member that would tell it.

use std::path::Path;

use anyhow::{Context, Result};
use etcd_client::Client;

use super::OwnMember;
use crate::{Layout, files};

/// The file in `pki/` with their IDs, a line each. The present one is last.
const OWN_STORES: &str = "own-stores";

/// The IDs of the stores that must not start from `data_dir`. None, unless that is the data directory of this server.
///
/// # Errors
///
/// When the list of a server cannot be read.
pub fn replaced_stores(layout: &Layout, data_dir: &Path) -> Result<Vec<u64>> {
    // Whoever cannot read the server's options starts a store of their own.
    let Ok(own) = OwnMember::read(layout) else { return Ok(Vec::new()) };
    if own.data_dir.as_deref().unwrap_or(&layout.store_data) != data_dir {
        return Ok(Vec::new());
    }
    let mut ids = read(&layout.pki())?;
    ids.pop();
    Ok(ids)
}

/// Notes that an administrator has chosen the last of these stores, in place of all others.
///
/// # Errors
///
/// When the file cannot be read or written.
pub fn choose_store(pki: &Path, chosen: &[u64]) -> Result<()> {
    let mut ids = read(pki)?;
    ids.retain(|id| !chosen.contains(id));
    write(pki, &[&ids[..], chosen].concat())
}

/// Notes a store that no command has, such as an empty one. `seen` is the ID that any member has told.
pub(super) async fn note_own_store(
    pki: &Path,
    seen: u64,
    own_member: impl AsyncFnOnce() -> Result<Client>,
) -> Result<()> {
    if read(pki)?.contains(&seen) {
        return Ok(());
    }
    let status = own_member().await?.status().await?;
    let own = status.header().context("the answer has no header")?.cluster_id();
    let ids = read(pki)?;
    if ids.contains(&own) { Ok(()) } else { write(pki, &[&ids[..], &[own]].concat()) }
}

fn read(pki: &Path) -> Result<Vec<u64>> {
    read_ids(&pki.join(OWN_STORES))
}

fn write(pki: &Path, ids: &[u64]) -> Result<()> {
    write_ids(&pki.join(OWN_STORES), ids)
}

pub(super) fn read_ids(file: &Path) -> Result<Vec<u64>> {
    let text = files::read(file)?.unwrap_or_default();
    Ok(text
        .trim_start_matches('\u{feff}')
        .lines()
        .filter_map(|line| u64::from_str_radix(line.trim(), 16).ok())
        .collect())
}

pub(super) fn write_ids(file: &Path, ids: &[u64]) -> Result<()> {
    let text: String = ids.iter().map(|id| format!("{id:x}\n")).collect();
    files::write(file, &text, files::PUBLIC)
}
