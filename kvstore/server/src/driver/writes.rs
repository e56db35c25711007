//! Puts a write of the core on the disk.

use crate::{
    core::{Core, consensus::LogWrite},
    disk::{CheckpointWriter, DiskError, Vote, Wal},
};

/// Copies the entries out of the core. Needs no disk.
pub(super) fn stage(wal: &mut Wal, core: &Core, write: &LogWrite) {
    let indices = write.entries.clone().into_iter().flatten();
    append(wal, indices.filter_map(|index| core.entry(index)));
}

/// Makes the write durable. `snapshot` is the file of the state that the write installs.
///
/// # Errors
/// When the disk fails. The process must end then.
pub(super) fn persist(wal: &mut Wal, write: &LogWrite, snapshot: Option<CheckpointWriter>) -> Result<(), DiskError> {
    if let Some((install, snapshot)) = write.install.as_ref().zip(snapshot) {
        append(wal, install.cut.iter());
        wal.sync()?;
        snapshot.finish()?;
        wal.release(install.index)?;
    }
    if let Some(&raft::eraftpb::HardState { term, vote, commit }) = write.hard_state.as_ref() {
        wal.set_vote(Vote { term, vote, commit });
    }
    wal.sync()
}

fn append<'a>(wal: &mut Wal, entries: impl Iterator<Item = &'a raft::eraftpb::Entry>) {
    wal.append_entries(entries.map(|entry| (entry.index, entry.term, entry.entry_type as u8, [&entry.data[..]])));
}
