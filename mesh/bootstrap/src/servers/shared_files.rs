//! Keeps the secrets and the list of hosts equal on all servers, through the store.
//!
//! Each server remembers the version that it saw last, so it can tell its own changes from those of others. Versions are
//! numbered, so a store that was restored from an old snapshot is corrected. A server that was itself put back from a copy counts on
//! from an old number, so each version also names its ancestors. Two that do not descend from each other are united.
//!
//! The value is encrypted with a key that only
//! servers have: a snapshot of the store must not be enough to become one.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use etcd_client::{Client, Compare, CompareOp, GetOptions, Txn, TxnOp};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use serde::{Deserialize, Serialize};

use crate::files;
use crate::hosts::{self, Hosts};

/// Files of `pki/`. The last one is this module's own.
pub(super) const NAMES: [&str; 4] = [HOSTS, JOIN_SECRET, super::SECRET, SEEN];
const SHARED: [&str; 3] = [HOSTS, JOIN_SECRET, super::SECRET];
const HOSTS: &str = "hosts";
const JOIN_SECRET: &str = "join-secret";
const SEEN: &str = "shared.json";
/// A server that has missed more versions unites its own with them, which at worst revokes a host once more.
const MAX_LINEAGE: usize = 256;
/// Hosts may read nothing here.
const KEY: &str = "causeway-servers/v1/files";
/// The same, sealed with the key of the cluster's authority: a copy of `/etc/causeway` may be older than that of the members.
/// Release 0.3.0 knows only the first.
const COPY: &str = "causeway-servers/v1/files-copy";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Version {
    number: u64,
    files: BTreeMap<String, String>,
    /// The ID of the store in which it was shared. Release 0.3.0 drops this and all that follows.
    store: Option<u64>,
    /// When each file was last changed, in milliseconds since 1970.
    #[serde(default)]
    changed: BTreeMap<String, u64>,
    /// A random mark for each of the last versions that it descends from, and last for itself.
    #[serde(default)]
    lineage: Vec<u64>,
}

/// For [`KEY`] and for [`COPY`].
struct SealingKeys {
    original: LessSafeKey,
    copy: LessSafeKey,
}

/// Where and when a version is made.
#[derive(Clone, Copy)]
struct Occasion {
    store: u64,
    millis: u64,
    mark: u64,
}

/// Publishes this server's changes, and takes those of the others. An only server does so too, for the copy of its files
/// that is older than the snapshot with which it comes back.
///
/// # Errors
///
/// When the store does not answer, or another server was faster. The next call goes on.
pub(crate) async fn share(pki: &Path, store: &mut Client) -> Result<()> {
    let Some(keys) = SealingKeys::read(pki)? else { return Ok(()) };
    let (seen, local) = hosts::locked(pki, || read(pki))?;
    let found = store.get(KEY, Some(GetOptions::new().with_prefix())).await.context("read what the servers share")?;
    let find = |name: &str| found.kvs().iter().find(|kv| kv.key() == name.as_bytes());
    let original = find(KEY).and_then(|kv| open(&keys.original, kv.value()));
    let copy = find(COPY).and_then(|kv| open(&keys.copy, kv.value()));
    let stored = original.as_ref().or(copy.as_ref()).cloned().unwrap_or_default();
    let occasion = Occasion {
        store: found.header().context("the answer has no header")?.cluster_id(),
        millis: runtime::wall().duration_since(std::time::UNIX_EPOCH)?.as_millis().try_into()?,
        mark: rand::random(),
    };
    let next = merge(&seen, &local, &stored, occasion)?;
    if [original, copy].iter().any(|version| version.as_ref() != Some(&next)) {
        let revision = find(KEY).map_or(0, etcd_client::KeyValue::mod_revision);
        let put = Txn::new().when([Compare::mod_revision(KEY, CompareOp::Equal, revision)]);
        let both =
            [TxnOp::put(KEY, seal(&keys.original, &next)?, None), TxnOp::put(COPY, seal(&keys.copy, &next)?, None)];
        let done = store.txn(put.and_then(both)).await?;
        ensure!(done.succeeded(), "another server has just changed what they share");
    }
    hosts::locked(pki, || {
        // A command has changed a file meanwhile: the next call merges that.
        if read(pki)?.1 == local { write(pki, &seen, &local, &next) } else { Ok(()) }
    })
}

/// The version that was seen last, and this server's files. One that is lost or empty is left out, so it is no change for the others.
fn read(pki: &Path) -> Result<(Version, BTreeMap<String, String>)> {
    let mut local = BTreeMap::new();
    for name in SHARED {
        if let Some(text) = files::read(&pki.join(name))?.filter(|text| !text.trim().is_empty()) {
            local.insert(name.to_owned(), text);
        }
    }
    let seen = files::read(&pki.join(SEEN))?.and_then(|text| serde_json::from_str(&text).ok());
    Ok((seen.unwrap_or_default(), local))
}

/// Writes the files of `next` that differ from this server's, or are lost here.
fn write(pki: &Path, seen: &Version, local: &BTreeMap<String, String>, next: &Version) -> Result<()> {
    for name in SHARED {
        let own = local.get(name).map_or("", String::as_str);
        if let Some(text) = next.files.get(name).filter(|text| *text != own) {
            files::write(&pki.join(name), text, files::PRIVATE)?;
        }
    }
    if next == seen {
        return Ok(());
    }
    files::write(&pki.join(SEEN), &serde_json::to_string(next)?, files::PRIVATE)
}

/// The newer of `seen` and `stored`, with what has changed here since `seen`.
fn merge(seen: &Version, local: &BTreeMap<String, String>, stored: &Version, now: Occasion) -> Result<Version> {
    let newest = &reconciled(seen, stored, now)?;
    let mut next = Version { store: Some(now.store), ..newest.clone() };
    for (name, own) in local.iter().filter(|(name, own)| seen.files.get(*name) != Some(own)) {
        let text = if name == HOSTS {
            let (before, after) = (seen.hosts()?, Hosts::parse(own)?);
            // Only the line of a revoked host may be deleted. A list that lacks others is damaged or old, and takes nothing back.
            let before = if after.has_all_admitted_of(&before) { before } else { Hosts::default() };
            newest.hosts()?.with_changes(&before, &after).text()
        } else {
            own.clone()
        };
        if newest.files.get(name) != Some(&text) {
            next.files.insert(name.clone(), text);
            next.changed.insert(name.clone(), now.millis.max(newest.changed.get(name).map_or(0, |last| last + 1)));
            next.number = newest.number + 1;
        }
    }
    if next.files != newest.files || (next.lineage.is_empty() && !next.files.is_empty()) {
        next.lineage.push(now.mark);
    }
    next.lineage.drain(..next.lineage.len().saturating_sub(MAX_LINEAGE));
    Ok(next)
}

/// The one that descends from the other, or else both united.
fn reconciled(seen: &Version, stored: &Version, now: Occasion) -> Result<Version> {
    let has_missed_a_recovery = seen.store.is_some_and(|id| id != now.store) && stored.store == Some(now.store);
    let newest = match (seen.lineage.last(), stored.lineage.last()) {
        (Some(own), _) if stored.lineage.contains(own) => stored,
        (_, Some(theirs)) if seen.lineage.contains(theirs) => seen,
        (Some(_), Some(_)) => return united(seen, stored, now),
        // One of them is from 0.3.0.
        _ if has_missed_a_recovery => return united(seen, stored, now),
        _ if stored.number >= seen.number => stored,
        _ => seen,
    };
    Ok(newest.clone())
}

/// The later of each secret and the hosts of both. A host that either has revoked stays out.
fn united(before: &Version, after: &Version, now: Occasion) -> Result<Version> {
    let lineage = after.lineage.iter().chain(before.lineage.last()).copied().chain([now.mark]).collect();
    let mut both = Version { number: before.number.max(after.number) + 1, lineage, ..after.clone() };
    for (name, changed) in before.changed.iter().filter(|(name, changed)| Some(*changed) > after.changed.get(*name)) {
        both.files.extend(before.files.get(name).map(|text| (name.clone(), text.clone())));
        both.changed.insert(name.clone(), *changed);
    }
    both.files.insert(HOSTS.to_owned(), after.hosts()?.with_changes(&Hosts::default(), &before.hosts()?).text());
    Ok(both)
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

// === impl SealingKeys ===

impl SealingKeys {
    /// `None` where no host joins, and for an only server with an etcd of the cluster's owner.
    fn read(pki: &Path) -> Result<Option<Self>> {
        let admits_hosts = pki.join(JOIN_SECRET).exists() && !crate::own_etcd::is_used(pki);
        let of_members = files::read(&pki.join(super::MEMBERS_CA).with_extension("key"))?;
        let of_cluster = files::read(&pki.join("ca.key"))?.filter(|_| admits_hosts || of_members.is_some());
        let Some(of_cluster) = of_cluster else { return Ok(None) };
        let derive = |secret: &str| {
            let digest = ring::digest::digest(&ring::digest::SHA256, secret.as_bytes());
            UnboundKey::new(&CHACHA20_POLY1305, digest.as_ref()).map(LessSafeKey::new).map_err(|_| anyhow!("no key"))
        };
        Ok(Some(Self { original: derive(of_members.as_ref().unwrap_or(&of_cluster))?, copy: derive(&of_cluster)? }))
    }
}

// === impl Version ===

impl Version {
    fn hosts(&self) -> Result<Hosts> {
        Hosts::parse(self.files.get(HOSTS).map_or("", String::as_str))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Occasion = Occasion { store: 7, millis: 1_000, mark: 99 };

    fn version(number: u64, hosts: &str, secret: &str) -> Version {
        let hosts = Hosts::parse(hosts).unwrap().text();
        let files = [(HOSTS.to_owned(), hosts), ("join-secret".to_owned(), secret.to_owned())].into();
        Version { number, files, store: Some(NOW.store), ..Version::default() }
    }

    #[test]
    fn changes_of_two_servers_are_both_kept() {
        let (seen, local, stored) = (
            version(4, "a\nb\nc revoked", "old"),
            version(0, "a\nb revoked\nd", "old"),
            version(5, "a\nb\nc revoked\ne", "new"),
        );
        let (merged, expected) =
            (merge(&seen, &local.files, &stored, NOW).unwrap(), version(6, "a\nb revoked\nd\ne", "new"));
        assert_eq!((merged.number, merged.files), (expected.number, expected.files));
    }

    /// Regression: all servers took it for a change, so no token was valid and every host lost its user.
    #[test]
    fn a_lost_file_comes_back_and_changes_nothing_for_the_others() {
        let pki = tempfile::tempdir().unwrap();
        let shared = Version { lineage: vec![1], ..version(4, "a\nb revoked", "secret") };
        std::fs::write(pki.path().join(SEEN), serde_json::to_string(&shared).unwrap()).unwrap();
        std::fs::write(pki.path().join(JOIN_SECRET), "").unwrap();

        let (seen, local) = read(pki.path()).unwrap();
        let next = merge(&seen, &local, &shared, NOW).unwrap();
        assert!(next == shared);
        write(pki.path(), &seen, &local, &next).unwrap();
        assert_eq!(read(pki.path()).unwrap().1, shared.files);
    }

    /// Regression: all servers forgot the revocation, and could no longer revoke the other hosts.
    #[test]
    fn a_list_that_is_cut_short_or_old_takes_nothing_back() {
        let shared = version(4, "a\nb\nc revoked", "secret");
        for (own, expected) in [("", ""), ("a", ""), ("a\nc", ""), ("a\nd", "\nd")] {
            let merged = merge(&shared, &version(0, own, "secret").files, &shared, NOW).unwrap();
            assert_eq!(merged.files, version(0, &format!("a\nb\nc revoked{expected}"), "secret").files, "{own}");
        }
    }

    #[test]
    fn an_old_snapshot_lets_no_revoked_host_in_again() {
        let seen = Version { lineage: vec![1, 2], ..version(4, "a revoked", "new") };
        for lineage in [vec![], vec![1]] {
            assert!(merge(&seen, &seen.files, &Version { lineage, ..version(3, "a", "old") }, NOW).unwrap() == seen);
        }
    }

    /// Regression: the others had been put back from images, so its number was higher, in a store with the same ID.
    #[test]
    fn a_server_that_has_counted_further_undoes_no_revocation_and_no_renewal() {
        let at = |millis, lineage: &[u64], version| Version {
            changed: [("join-secret".to_owned(), millis)].into(),
            lineage: lineage.to_vec(),
            ..version
        };
        let returning = at(500, &[1, 2, 3, 4], version(4, "a\nb", "replaced"));
        let current = at(900, &[1, 5, 6], version(3, "a\nb revoked", "latest"));
        let merged = merge(&returning, &returning.files, &current, NOW).unwrap();
        assert_eq!(merged.files, current.files);
        for seen in [&current, &returning, &merged] {
            assert!(merge(seen, &seen.files, &merged, NOW).unwrap() == merged, "all take it as it is");
        }
    }

    #[test]
    fn a_server_that_returns_after_a_recovery_undoes_no_revocation_and_no_renewal() {
        let renewed = |millis| BTreeMap::from([("join-secret".to_owned(), millis)]);
        let before = Version { store: Some(6), changed: renewed(500), ..version(9, "a\nb revoked\nc", "before") };
        for (millis, secret) in [(100, "before"), (900, "after")] {
            let after = Version { changed: renewed(millis), ..version(4, "a revoked\nb\nd", "after") };
            let merged = merge(&before, &before.files, &after, NOW).unwrap();
            assert_eq!(merged.files, version(0, "a revoked\nb revoked\nc\nd", secret).files);
            assert!(merge(&after, &after.files, &merged, NOW).unwrap() == merged, "the others take it");
        }
    }
}
