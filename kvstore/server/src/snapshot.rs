//! Snapshot files without a running store: shows what one contains, restores a new member from it, and saves that of a stopped
//! member. Formats: etcd's database, written by etcd or by us, and the frames of our earlier releases.

mod changes;
mod source;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::ControlFlow,
    path::{Path, PathBuf},
    sync::Arc,
};

use crate::{
    core::{Failure, span::Span, state::State},
    disk::{DataDir, DiskError, Hashing, Identity, RealFiles, Recovered, Vote, WalOptions},
    driver::{RecoverError, save, stored_state},
    etcd_file,
    identity::identity,
    pb::etcdserverpb::Member,
};
pub use changes::Changes;
use source::{Checksum, Source};

/// Index and term at which a restored member's log starts. The restored member shares no log with the lost one.
pub(crate) const FIRST: (u64, u64) = (1, 1);

/// Contents of a snapshot. For an etcd database these are the values that `etcdutl snapshot status` prints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Summary {
    /// CRC-32C of the stored data.
    pub hash: u32,
    pub revision: i64,
    /// For snapshots of earlier releases this includes deleted keys whose history still exists.
    pub total_keys: u64,
    pub total_bytes: u64,
    /// `None` for etcd databases, which do not contain it.
    pub cluster_id: Option<u64>,
}

/// Some keys of a store.
#[derive(Debug, Clone, Default)]
pub struct Keys {
    pub revision: i64,
    pub by_name: BTreeMap<String, Vec<u8>>,
}

/// Options of a restore.
#[derive(Debug, Clone, Default)]
pub struct Restore {
    pub data_dir: PathBuf,
    /// The restored cluster always gets a new ID; with a token it is derived from the token.
    pub initial_cluster_token: Option<String>,
    pub initial_advertise_peer_urls: Vec<String>,
    /// Added to the revision, so that clients that saw later revisions than the snapshot's never see them reused.
    pub bump_revision: i64,
    /// Cancels watches that start before the restored revision, so that clients list again.
    pub mark_compacted: bool,
    /// Accepts a database whose checksum is missing or wrong.
    pub skip_hash_check: bool,
    /// The IDs of clusters whose members stop when they find the restored one in the place of one of theirs. The snapshot may name more.
    pub former_clusters: Vec<u64>,
    pub changes: Changes,
}

/// Why a snapshot cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Disk(Box<dyn std::error::Error + Send + Sync>),
    #[error("{path}: {source}")]
    Contents { path: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("{0} holds a member already: restore into a directory that is empty or not there")]
    Taken(PathBuf),
    #[error("revision {revision} of the snapshot cannot be raised by {by}")]
    Bump { revision: i64, by: i64 },
    #[error("{0} has no data of a member: give the directory that has `wal`")]
    NoMember(PathBuf),
    #[error("a member runs on {0}: leave out --data-dir, or stop it")]
    Running(PathBuf),
}

/// Verifies the whole snapshot and returns its summary.
///
/// # Errors
/// When the snapshot is incomplete, damaged, or has an unknown format version.
pub fn summary(path: &Path) -> Result<Summary, SnapshotError> {
    Source::open(path, Checksum::IfThere)?.summary(path)
}

/// The snapshot's keys that begin with one of the prefixes.
///
/// # Errors
/// As [`summary`].
pub fn keys(path: &Path, prefixes: &[String]) -> Result<Keys, SnapshotError> {
    let (state, _) = Source::open(path, Checksum::IfThere)?.state(path)?;
    Ok(keys_of(&state, prefixes))
}

/// The same for a member that does not run.
///
/// # Errors
/// When the directory is in use, damaged or without a member.
pub fn keys_of_stopped(data_dir: &Path, prefixes: &[String]) -> Result<Keys, RecoverError> {
    stored_state(data_dir).map(|state| keys_of(&state, prefixes))
}

fn keys_of(state: &State, prefixes: &[String]) -> Keys {
    let mut keys = Keys { revision: state.store.revision(), ..Keys::default() };
    for prefix in prefixes {
        each_key(state, prefix, |key, value, _| {
            keys.by_name.insert(String::from_utf8_lossy(key).into_owned(), value.to_vec());
        });
    }
    keys
}

/// `visit` gets the key, its value and its lease.
fn each_key(state: &State, prefix: &str, mut visit: impl FnMut(&[u8], &[u8], i64)) {
    let from_prefix = Span::new(bytes::Bytes::copy_from_slice(prefix.as_bytes()), bytes::Bytes::from_static(b"\0"));
    state.store.each(&from_prefix, state.store.revision(), |kv| {
        let key = kv.key.joined();
        if !key.starts_with(prefix.as_bytes()) {
            return ControlFlow::Break(());
        }
        visit(&key, kv.value, kv.lease);
        ControlFlow::Continue(())
    });
}

/// Writes a snapshot of a member that does not run, which may have stopped for good. It has all of that member's log, and so perhaps
/// writes that were never acknowledged.
///
/// # Errors
/// When the directory is in use, damaged or without a member, or the snapshot cannot be written.
pub fn save_stopped(data_dir: &Path, to: impl io::Write) -> Result<(), SnapshotError> {
    let state = stored_state(data_dir).map_err(|error| match error {
        RecoverError::NothingToKeep => SnapshotError::NoMember(data_dir.to_owned()),
        RecoverError::Locked(_) => SnapshotError::Running(data_dir.to_owned()),
        error => SnapshotError::Disk(Box::new(error)),
    })?;
    let own = state.members.rows.iter().find(|member| member.id == state.member);
    let name = own.map_or("default", |own| &own.name).to_owned();
    let member = Member { id: state.member, name, ..Member::default() };
    let write = || {
        let (mut to, digest) = etcd_file::write(&state, &member, Hashing::new(io::BufWriter::new(to)))?.finish();
        io::Write::write_all(&mut to, &digest)?;
        io::Write::flush(&mut to)
    };
    write().map_err(|error| SnapshotError::Disk(Box::new(error)))
}

/// Creates the data directory of a new cluster with the snapshot's contents. Nothing is written before the whole
/// snapshot is verified.
///
/// # Errors
/// When the snapshot is incomplete or damaged, the data directory is in use, or the disk fails.
pub fn restore(path: &Path, to: &Restore) -> Result<Summary, SnapshotError> {
    let checksum = if to.skip_hash_check { Checksum::Ignored } else { Checksum::Needed };
    let (mut state, found) = Source::open(path, checksum)?.state(path)?;
    // Alarms belong to members that no longer exist.
    state.alarms.clear();
    to.changes.apply(&mut state).map_err(|failure| refused(path, failure))?;
    let old = state.store.revision();
    if to.bump_revision < 0 || !state.store.bump(to.bump_revision, to.mark_compacted) {
        return Err(SnapshotError::Bump { revision: old, by: to.bump_revision });
    }
    create_member(&mut state, to)?;
    Ok(Summary { revision: state.store.revision(), cluster_id: Some(state.cluster), ..found })
}

/// Creates the data directory of a new cluster with only the keys that its changes add, for one that has lost all its data.
///
/// # Errors
/// When the data directory is in use, or the disk fails.
pub fn restore_empty(to: &Restore) -> Result<(), SnapshotError> {
    let mut state = State::new(0, 0);
    to.changes.apply(&mut state).map_err(|failure| refused(&to.data_dir, failure))?;
    create_member(&mut state, to)
}

fn create_member(state: &mut State, to: &Restore) -> Result<(), SnapshotError> {
    let Identity { cluster_id, member_id } =
        identity(to.initial_cluster_token.as_deref(), &to.initial_advertise_peer_urls);
    let replaced = state.former_clusters.iter().chain(&to.former_clusters).chain([&state.cluster]);
    // With a token, the new ID may be an earlier one.
    let replaced: BTreeSet<u64> = replaced.copied().filter(|id| ![0, cluster_id].contains(id)).collect();
    state.former_clusters = replaced.into_iter().collect();
    (state.cluster, state.member) = (cluster_id, member_id);
    (state.applied, state.applied_term) = FIRST;

    if to.data_dir.read_dir().is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(SnapshotError::Taken(to.data_dir.clone()));
    }
    let dir = DataDir::open(Arc::new(RealFiles), &to.data_dir).map_err(of_disk)?;
    if !matches!(dir.recover(WalOptions::default()).map_err(of_disk)?, Recovered::Fresh) {
        return Err(SnapshotError::Taken(to.data_dir.clone()));
    }
    let new = Identity { cluster_id, member_id };
    // The WAL is created last: if the restore dies before that, the directory has a checkpoint without a WAL, and no
    // store starts on it.
    save(&dir, new, state).map_err(of_disk)?;
    let mut wal = dir.create_wal(new, WalOptions::default()).map_err(of_disk)?;
    wal.set_vote(Vote { term: FIRST.1, vote: 0, commit: FIRST.0 });
    wal.sync().map_err(of_disk)
}

fn refused(path: &Path, failure: Failure) -> SnapshotError {
    SnapshotError::Contents { path: path.to_owned(), source: Box::new(failure) }
}

fn of_disk(error: DiskError) -> SnapshotError {
    SnapshotError::Disk(Box::new(error))
}
