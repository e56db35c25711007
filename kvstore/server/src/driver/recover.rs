//! Recovers the core from a data directory: loads the state from the checkpoint, and gives raft the log after it.

use std::{collections::BTreeSet, path::Path, sync::Arc, time::Instant};

use raft::eraftpb::{Entry, HardState};

use super::Checkpoints;
use crate::{
    core::{
        Core, Limits, Options, apply_alone,
        checkpoint::{self, CheckpointError, Checkpointer},
        members::Members,
        raft_log::{LogEnd, RaftLog},
        state::State,
    },
    disk::{self, CheckpointWriter, DataDir, DiskError, Identity, SharedFiles, Wal, WalOptions},
    identity::random_id,
    snapshot::{Changes, FIRST},
};

/// A recovered member, ready to run.
pub(crate) struct Recovered {
    pub(crate) core: Core,
    pub(crate) wal: Wal,
    pub(super) checkpoints: Checkpoints,
}

/// Says whether a member with this state may become a cluster of its own.
pub(crate) type MayStandAlone<'a> = &'a dyn Fn(&State) -> Result<(), RecoverError>;

/// How the member is to run.
pub(crate) struct Setup<'a> {
    pub(crate) wal: WalOptions,
    pub(crate) limits: Limits,
    pub(crate) options: Options,
    /// Removes all other members.
    pub(crate) force_new_cluster: Option<MayStandAlone<'a>>,
    pub(crate) seed: u64,
}

/// What an empty data directory becomes.
pub(crate) struct NewMember {
    pub(crate) identity: Identity,
    /// Without a list the member is alone.
    pub(crate) members: Members,
}

/// What the data directory of a member says, with all of its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredMember {
    /// That of its cluster, after those which that has replaced.
    pub cluster_ids: Vec<u64>,
    pub revision: i64,
    pub log_end: LogEnd,
    /// Their names. One that has never started has an empty one.
    pub other_members: Vec<String>,
    /// Those of all members.
    pub peer_urls: Vec<String>,
    pub is_removed: bool,
    /// It would lead without any other member.
    pub is_only_voter: bool,
    /// A snapshot has been restored here, and no member has run on it.
    pub is_just_restored: bool,
}

/// Why a data directory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum RecoverError {
    #[error(transparent)]
    Disk(Box<dyn std::error::Error + Send + Sync>),
    /// A store runs on the directory.
    #[error("{0}")]
    Locked(String),
    #[error("{path}: {source}")]
    Checkpoint { path: String, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("the log does not continue what is stored: {0}")]
    Raft(String),
    #[error("cannot join the cluster: {0}")]
    Join(String),
    #[error("{0}")]
    Retired(String),
    #[error("--force-new-cluster needs the data of a member, and this directory has none: choose another member")]
    NothingToKeep,
    #[error(
        "--force-new-cluster is refused, and nothing is changed: member {member:x} has a leader or a majority, so the cluster works \
         without this one. Start it without that flag, or stop the other members first to give up their writes"
    )]
    StillWorks { member: u64 },
    #[error(
        "--force-new-cluster is refused, and nothing is changed: member {member:x} has later writes than this one. Give the flag to \
         that one, or stop it first to give up those writes"
    )]
    LaterWrites { member: u64 },
    #[error("cannot change the data: {0}")]
    Changes(Box<dyn std::error::Error + Send + Sync>),
    #[error("the other members cannot be asked")]
    Ask(#[source] std::io::Error),
}

impl RecoverError {
    /// Whether the files themselves are at fault, and not a disk that is full or fails for a while.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Disk(error) => {
                matches!(
                    error.downcast_ref(),
                    Some(DiskError::Damaged { .. } | DiskError::LostEnd { .. } | DiskError::LostLog { .. })
                )
            }
            Self::Checkpoint { .. } | Self::Raft(_) => true,
            _ => false,
        }
    }

    /// Whether no member can start on this data, whatever is at fault. Room on a full disk would mend it.
    pub fn is_unreadable(&self) -> bool {
        match self {
            Self::Disk(error) => !matches!(
                error.downcast_ref(),
                Some(DiskError::Io { source, .. }) if source.kind() == std::io::ErrorKind::StorageFull
            ),
            _ => self.is_damage(),
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum FrameError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Contents(#[from] CheckpointError),
}

/// What the directory holds.
struct Stored {
    state: State,
    hard_state: HardState,
    entries: Vec<Entry>,
    wal: Wal,
}

/// Opens the data directory, or creates in it the member that `fresh` returns. Applies what is known to be committed.
///
/// # Errors
/// When the directory is locked, damaged, or cannot be used.
pub(crate) fn recover(
    now: Instant,
    (files, path): (SharedFiles, &Path),
    setup: Setup<'_>,
    fresh: impl FnOnce() -> Result<NewMember, RecoverError>,
) -> Result<Recovered, RecoverError> {
    let dir = DataDir::open(files, path).map_err(of_disk)?;
    if let Some(reason) = dir.retirement().map_err(of_disk)?.filter(|_| setup.force_new_cluster.is_none()) {
        return Err(RecoverError::Retired(reason));
    }
    let mut stored = match dir.recover(setup.wal).map_err(of_disk)? {
        disk::Recovered::Fresh if setup.force_new_cluster.is_some() => return Err(RecoverError::NothingToKeep),
        disk::Recovered::Fresh => create(&dir, fresh()?, setup.wal).map_err(of_disk)?,
        disk::Recovered::Existing(existing) => read(now, *existing)?,
    };
    if let Some(check) = setup.force_new_cluster {
        apply_whole_log(now, &mut stored)?;
        stand_alone(&dir, &mut stored, &[], check)?;
    }
    let Stored { state, hard_state, entries, wal } = stored;
    let (last, members) = (state.applied, state.members.conf_state(state.member));
    let log = RaftLog::new(members, hard_state, (last, state.applied_term), entries);
    let core = Core::new(state, log, setup.limits, setup.options, setup.seed);
    let mut core = core.map_err(|error| RecoverError::Raft(error.to_string()))?;
    core.advance(now);
    Ok(Recovered { checkpoints: Checkpoints::new(dir, wal.identity(), last), core, wal })
}

/// Removes all other members from the data of a member that does not run. It does not ask them. It also takes the place of the
/// clusters in `replaced`, such as one that an earlier recovery has made elsewhere, or the original of which this is a copy. A member
/// that has always been alone and replaces nothing stays as it is, without the `changes`.
///
/// # Errors
/// When the directory is locked or damaged, or has no member.
pub fn force_new_cluster(data_dir: &Path, replaced: &[u64], changes: &Changes) -> Result<(), RecoverError> {
    let (dir, mut stored) = open_stopped(data_dir)?;
    if !stored.state.members.has_list() && replaced.is_empty() {
        return Ok(());
    }
    changes.apply(&mut stored.state).map_err(|failure| RecoverError::Changes(Box::new(failure)))?;
    stand_alone(&dir, &mut stored, replaced, &|_| Ok(()))
}

/// Reads the data of a member that does not run.
///
/// # Errors
/// As [`force_new_cluster`].
pub fn inspect(data_dir: &Path) -> Result<StoredMember, RecoverError> {
    let (_dir, Stored { state, .. }) = open_stopped(data_dir)?;
    let others = state.members.rows.iter().filter(|member| member.id != state.member);
    Ok(StoredMember {
        cluster_ids: state.former_clusters.iter().copied().chain([state.cluster]).collect(),
        revision: state.store.revision(),
        log_end: LogEnd { term: state.applied_term, index: state.applied },
        other_members: others.map(|member| member.name.clone()).collect(),
        peer_urls: state.members.rows.iter().flat_map(|member| member.peer_urls.clone()).collect(),
        is_only_voter: state.members.voters().all(|voter| voter == state.member),
        is_removed: state.members.removed.contains(&state.member),
        // The first entry of any other log is empty.
        is_just_restored: (state.applied, state.applied_term) == FIRST && state.store.revision() > 1,
    })
}

/// The state of a member that does not run, with all of its log.
pub(crate) fn stored_state(data_dir: &Path) -> Result<State, RecoverError> {
    // Opening would make a data directory of any other.
    if !data_dir.join("wal").is_dir() {
        return Err(RecoverError::NothingToKeep);
    }
    open_stopped(data_dir).map(|(_, stored)| stored.state)
}

/// Whether a directory has the data of a member that may run. That member may be running.
///
/// # Errors
/// When the directory cannot be read.
pub fn has_member(data_dir: &Path) -> Result<bool, RecoverError> {
    DataDir::has_member(&(Arc::new(disk::RealFiles) as SharedFiles), data_dir).map_err(of_disk)
}

/// The ID of the member in a directory. Unlike [`inspect`], this takes no time.
///
/// # Errors
/// When the directory has no log, or a damaged one.
pub fn stored_member_id(data_dir: &Path) -> Result<u64, RecoverError> {
    let identity = Wal::identity_in(&(Arc::new(disk::RealFiles) as SharedFiles), &data_dir.join("wal"));
    Ok(identity.map_err(of_disk)?.member_id)
}

/// Whether a directory has the data of a member that must never run again.
pub fn is_retired(data_dir: &Path) -> bool {
    data_dir.join(disk::RETIRED).exists()
}

/// Whether its member has stopped with acknowledged writes that the others have forgotten. Nobody has agreed to lose those.
pub fn has_writes_that_others_lack(data_dir: &Path) -> bool {
    is_retired(data_dir) && data_dir.join(disk::HAS_OWN_WRITES).exists()
}

/// Writes a checkpoint at once. `identity` is that of the log.
pub(crate) fn save(dir: &DataDir, identity: Identity, state: &State) -> Result<(), DiskError> {
    let mut writer =
        CheckpointWriter::create(dir.files().clone(), dir.checkpoints(), identity, state.applied, state.applied_term)?;
    let mut frames = Checkpointer::new(state);
    while let Some(frame) = frames.next(state) {
        writer.write(&frame)?;
    }
    writer.finish()
}

fn create(dir: &DataDir, NewMember { identity, members }: NewMember, options: WalOptions) -> Result<Stored, DiskError> {
    let state = State { members, ..State::new(identity.cluster_id, identity.member_id) };
    // Before the log: a log without this checkpoint is that of a member that is alone.
    if state.members.has_list() {
        save(dir, identity, &state)?;
    }
    let wal = dir.create_wal(identity, options)?;
    Ok(Stored { state, hard_state: HardState::default(), entries: Vec::new(), wal })
}

fn read(now: Instant, existing: disk::Existing) -> Result<Stored, RecoverError> {
    let disk::Existing { checkpoint, wal, replay } = existing;
    let Identity { cluster_id, member_id } = replay.identity;
    let state = match checkpoint {
        // One that came from the leader has that one's ID inside.
        Some(checkpoint) => State { member: member_id, ..load(now, checkpoint)? },
        None => State::new(cluster_id, member_id),
    };
    if let Some((path, offset)) = &replay.truncated {
        tracing::info!(path = %path.display(), offset, "removed an incomplete write from the end of the log");
    }
    let disk::Vote { term, vote, commit } = replay.vote.unwrap_or_default();
    // Checked here, because raft would panic.
    let end = replay.entries.last().map_or(state.applied, |entry| entry.index);
    if commit > end {
        let rule = format!("it says that entry {commit} is committed, but ends at {end}: entries are missing");
        return Err(RecoverError::Raft(rule));
    }
    let entries = replay.entries.into_iter().map(|entry| Entry {
        entry_type: i32::from(entry.kind),
        term: entry.term,
        index: entry.index,
        data: entry.data,
        ..Entry::default()
    });
    Ok(Stored { state, hard_state: HardState { term, vote, commit }, entries: entries.collect(), wal })
}

fn open_stopped(data_dir: &Path) -> Result<(DataDir, Stored), RecoverError> {
    let (now, dir) = (Instant::now(), DataDir::open(Arc::new(disk::RealFiles), data_dir).map_err(of_disk)?);
    let disk::Recovered::Existing(existing) = dir.recover(WalOptions::default()).map_err(of_disk)? else {
        return Err(RecoverError::NothingToKeep);
    };
    let mut stored = read(now, *existing)?;
    apply_whole_log(now, &mut stored)?;
    Ok((dir, stored))
}

/// A member that is left alone cannot know which of the last writes were acknowledged.
fn apply_whole_log(now: Instant, stored: &mut Stored) -> Result<(), RecoverError> {
    for entry in stored.entries.drain(..) {
        apply_alone(now, &mut stored.state, &entry).map_err(|halt| RecoverError::Raft(halt.to_string()))?;
    }
    if stored.state.members.is_joining { Err(RecoverError::NothingToKeep) } else { Ok(()) }
}

/// Makes this member a cluster of its own. Its whole log must be applied.
///
/// If it had others or replaces a cluster, it gets a new ID, so that they and the clients can tell. The files keep their first identity, because
/// only the checkpoint can be replaced at one stroke.
fn stand_alone(
    dir: &DataDir,
    stored: &mut Stored,
    replaced: &[u64],
    check: MayStandAlone<'_>,
) -> Result<(), RecoverError> {
    let state = &mut stored.state;
    check(state)?;
    let removed = state.members.rows.iter().filter(|member| member.id != state.member).count();
    let is_new = |id: &u64| *id != state.cluster && !state.former_clusters.contains(id);
    let replaces_itself = replaced.contains(&state.cluster);
    let replaced: BTreeSet<u64> = replaced.iter().copied().filter(is_new).collect();
    if removed > 0 || replaces_itself || !replaced.is_empty() {
        if state.members.has_list() {
            state.members.keep_only(state.member);
        }
        state.former_clusters.extend(replaced);
        state.former_clusters.push(std::mem::replace(&mut state.cluster, random_id()));
    }
    state.alarms.retain(|(_, member)| !state.members.removed.contains(member));
    state.move_to(state.applied + 1, stored.hard_state.term.max(state.applied_term) + 1, None);
    save(dir, stored.wal.identity(), state).and_then(|()| dir.end_retirement()).map_err(of_disk)?;
    tracing::warn!(removed, "this member is now the only one; remove --force-new-cluster before you add others");
    Ok(())
}

fn load(now: Instant, mut checkpoint: disk::Checkpoint) -> Result<State, RecoverError> {
    let path = checkpoint.path().display().to_string();
    let frames =
        std::iter::from_fn(|| checkpoint.next_frame().transpose().map(|frame| frame.map_err(FrameError::from)));
    checkpoint::load::<FrameError>(now, frames)
        .map_err(|error| RecoverError::Checkpoint { path, source: Box::new(error) })
}

fn of_disk(error: DiskError) -> RecoverError {
    match error {
        DiskError::Locked { .. } => RecoverError::Locked(error.to_string()),
        _ => RecoverError::Disk(Box::new(error)),
    }
}
