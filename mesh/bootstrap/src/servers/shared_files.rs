//! Keeps the secrets and the list of hosts equal on all servers, through one key of the store.
//!
//! Each server remembers the version that it saw last, so it can tell its own changes from those of others. Versions are
//! numbered, so a store that was restored from an old snapshot is corrected. The value is encrypted with a key that only
//! servers have: a snapshot of the store must not be enough to become one.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use etcd_client::{Client, Compare, CompareOp, Txn, TxnOp};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use crate::files;
use crate::hosts::{self, Hosts};

/// Files of `pki/`. The last one is this module's own.
pub(super) const NAMES: [&str; 4] = [HOSTS, "join-secret", super::SECRET, SEEN];
const HOSTS: &str = "hosts";
const SEEN: &str = "shared.json";
/// Hosts may read nothing here.
const KEY: &str = "causeway-servers/v1/files";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Version {
    number: u64,
    files: BTreeMap<String, String>,
}

/// Publishes this server's changes, and takes those of the others. Does nothing on a server that has none beside it.
///
/// # Errors
///
/// When the store does not answer, or another server was faster. The next call goes on.
pub(crate) async fn share(pki: &Path, store: &mut Client) -> Result<()> {
    let Some(secret) = files::read(&pki.join(super::MEMBERS_CA).with_extension("key"))? else { return Ok(()) };
    let digest = ring::digest::digest(&ring::digest::SHA256, secret.as_bytes());
    let key = LessSafeKey::new(UnboundKey::new(&CHACHA20_POLY1305, digest.as_ref()).map_err(|_| anyhow!("no key"))?);
    let (seen, local) = hosts::locked(pki, || read(pki))?;
    let found = store.get(KEY, None).await.context("read what the servers share")?;
    let stored = found.kvs().first().and_then(|kv| open(&key, kv.value())).unwrap_or_default();
    let next = merge(&seen, &local, &stored)?;
    if next != stored {
        let revision = found.kvs().first().map_or(0, etcd_client::KeyValue::mod_revision);
        let put = Txn::new().when([Compare::mod_revision(KEY, CompareOp::Equal, revision)]);
        let done = store.txn(put.and_then([TxnOp::put(KEY, seal(&key, &next)?, None)])).await?;
        ensure!(done.succeeded(), "another server has just changed what they share");
    }
    hosts::locked(pki, || {
        // A command has changed a file meanwhile: the next call merges that.
        if next == seen || read(pki)?.1 != local {
            return Ok(());
        }
        for (name, text) in next.files.iter().filter(|(name, text)| local.get(*name).is_some_and(|own| own != *text)) {
            files::write(&pki.join(name), text, files::PRIVATE)?;
        }
        files::write(&pki.join(SEEN), &serde_json::to_string(&next)?, files::PRIVATE)
    })
}

fn read(pki: &Path) -> Result<(Version, BTreeMap<String, String>)> {
    let read = |name: &&str| Ok(((*name).to_owned(), files::read(&pki.join(name))?.unwrap_or_default()));
    let mut local: BTreeMap<_, _> = NAMES.iter().map(read).collect::<Result<_>>()?;
    let seen = local.remove(SEEN).and_then(|text| serde_json::from_str(&text).ok());
    Ok((seen.unwrap_or_default(), local))
}

/// The newer of `seen` and `stored`, with what has changed here since `seen`.
fn merge(seen: &Version, local: &BTreeMap<String, String>, stored: &Version) -> Result<Version> {
    let newest = if stored.number >= seen.number { stored } else { seen };
    let mut files = newest.files.clone();
    for (name, own) in local.iter().filter(|(name, own)| seen.files.get(*name) != Some(own)) {
        let hosts = |version: &Version| Hosts::parse(version.files.get(HOSTS).map_or("", String::as_str));
        let text = if name == HOSTS {
            hosts(newest)?.with_changes(&hosts(seen)?, &Hosts::parse(own)?).text()
        } else {
            own.clone()
        };
        files.insert(name.clone(), text);
    }
    Ok(Version { number: newest.number + u64::from(files != newest.files), files })
}

fn seal(key: &LessSafeKey, version: &Version) -> Result<Vec<u8>> {
    let (nonce, mut bytes) = (rand::random::<[u8; NONCE_LEN]>(), serde_json::to_vec(version)?);
    let sealed = key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes);
    sealed.map(|()| [&nonce[..], &bytes].concat()).map_err(|_| anyhow!("what the servers share is too large"))
}

fn open(key: &LessSafeKey, value: &[u8]) -> Option<Version> {
    let (nonce, sealed) = value.split_first_chunk::<NONCE_LEN>()?;
    let mut sealed = sealed.to_vec();
    serde_json::from_slice(key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut sealed).ok()?)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(number: u64, hosts: &str, secret: &str) -> Version {
        let hosts = Hosts::parse(hosts).unwrap().text();
        Version { number, files: [(HOSTS.to_owned(), hosts), ("join-secret".to_owned(), secret.to_owned())].into() }
    }

    #[test]
    fn changes_of_two_servers_are_both_kept() {
        let (seen, local, stored) =
            (version(4, "a\nb\nc", "old"), version(0, "a\nb revoked\nd", "old"), version(5, "a\nb\nc\ne", "new"));
        assert!(merge(&seen, &local.files, &stored).unwrap() == version(6, "a\nb revoked\nd\ne", "new"));
    }

    #[test]
    fn an_old_snapshot_lets_no_revoked_host_in_again() {
        let seen = version(4, "a revoked", "new");
        assert!(merge(&seen, &seen.files, &version(3, "a", "old")).unwrap() == seen);
    }
}
