//! The write-ahead log: raft's entries and hard state, in segments. All waiting records are written with one write and
//! one sync.
//!
//! ```text
//!  segment   = header (one sector) | batch | batch | ... | zeros up to the capacity
//!  batch     = header {magic, crc, number, length, records} | record | record | ... | zeros up to a sector
//!  record    = crc | length | entry {kind, index, term, data} or vote {term, vote, commit}
//! ```
//! - A batch is what one [`Wal::sync`] wrote. It begins at a sector, so that no sector that was synced is ever written
//!   again, and the next one is written only after its sync succeeded: at most one batch is in flight, the last.
//! - Batches are numbered through the life of the log, and a record's crc starts from the number of its batch and its
//!   place in it: bytes of another batch, place or segment never pass for this one's.
//! - A segment is full of synced zeros before its name says that it is in use. A sector that a crash lost is therefore a
//!   sector of zeros, and `replay/tail.rs` can tell what a lost sync leaves from what only damage leaves.
//! - A segment's header says where the one before it ended and which batch comes next: a log that lost its tail, or a
//!   segment in its middle, does not read as a shorter log. Nor does one that lost its newest segment, by [`newest`].
//!
//! Deliberately absent: compression and an index. Entries are read once, at the start; later only their checksums are.

mod active;
mod batch;
mod housekeeping;
mod needed;
mod newest;
mod options;
mod record;
mod replay;
mod segment;
mod verify;

use std::path::{Path, PathBuf};

pub(crate) use needed::NeededSegments;
pub(crate) use options::{Prepare, WalOptions};
pub(crate) use replay::Replay;

use super::files::{SECTOR, SharedFiles};
use super::{DiskError, Identity};
use active::Active;
use batch::Batch;
use housekeeping::{Housekeeping, Spare};
use needed::Extent;
use segment::{Header, SegmentName};

/// An entry of raft's log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LogEntry {
    /// The index.
    pub(crate) index: u64,
    /// The term of the leader that appended it.
    pub(crate) term: u64,
    /// Entry type, chosen by the caller: an ordinary entry or a configuration change.
    pub(crate) kind: u8,
    /// Payload, not interpreted here.
    pub(crate) data: Vec<u8>,
}

/// Raft's hard state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Vote {
    /// The latest term seen.
    pub(crate) term: u64,
    /// The member that got the vote in this term; 0 for none.
    pub(crate) vote: u64,
    /// The commit index.
    pub(crate) commit: u64,
}

/// The log of one member, open for appending.
#[derive(Debug)]
pub(crate) struct Wal {
    files: SharedFiles,
    dir: PathBuf,
    options: WalOptions,
    /// Older segments, oldest first.
    sealed: Vec<Sealed>,
    active: Active,
    needed: NeededSegments,
    batch: Batch,
    housekeeping: Housekeeping,
    /// The last vote that was synced; a new segment begins with it.
    vote: Option<Vote>,
    /// The vote in the current batch.
    next_vote: Option<Vote>,
    poisoned: bool,
}

/// A segment that takes no more batches.
#[derive(Debug)]
struct Sealed {
    path: PathBuf,
    /// The largest index of an entry in it; 0 if none.
    last_index: u64,
}

// === impl Wal ===

impl Wal {
    /// An empty log in `dir`, which is there and holds none.
    pub(crate) fn create(
        files: SharedFiles,
        dir: &Path,
        identity: Identity,
        options: WalOptions,
    ) -> Result<Self, DiskError> {
        let options = options.aligned();
        let header = Header::first(identity, options.segment_bytes);
        let mut housekeeping = Housekeeping::new(&files, dir, &options);
        housekeeping.sweep()?;
        let active = Active::begin(&files, dir, housekeeping.take(header.capacity)?, header)?;
        newest::note(&files, dir, header.sequence)?;
        let batch = Batch::new(header.identity, header.first_batch);
        let dir = dir.to_owned();
        Ok(Self {
            files,
            dir,
            options,
            sealed: Vec::new(),
            needed: NeededSegments::new(extent(&active, 0)),
            active,
            batch,
            housekeeping,
            vote: None,
            next_vote: None,
            poisoned: false,
        })
    }

    /// Reads the log in `dir`, syncs what it read, and opens it for appending. Entries up to `after_index` are in a
    /// checkpoint and are skipped.
    ///
    /// # Errors
    /// Damage, an unknown version, a gap after `after_index`, or the file system's.
    pub(crate) fn open(
        files: SharedFiles,
        dir: &Path,
        after_index: u64,
        options: WalOptions,
    ) -> Result<(Self, Replay), DiskError> {
        let options = options.aligned();
        let housekeeping = Housekeeping::new(&files, dir, &options);
        housekeeping.sweep()?;
        let mut read = replay::read(&files, dir, after_index)?;
        newest::check(&files, dir, Some(read.header.sequence))?;
        let file = read.make_durable(&files, dir)?;
        let active = Active { file, path: read.path, header: read.header, end: read.end, last_index: read.last_index };
        let mut wal = Self {
            files,
            dir: dir.to_owned(),
            options,
            needed: NeededSegments::new(extent(&active, read.sealed.len())),
            sealed: read.sealed.into_iter().map(|(path, last_index)| Sealed { path, last_index }).collect(),
            active,
            batch: Batch::new(read.replay.identity, read.next_batch),
            housekeeping,
            vote: read.replay.vote,
            next_vote: None,
            poisoned: false,
        };
        wal.run_housekeeping();
        Ok((wal, read.replay))
    }

    /// Reads the log in `dir` without changing it. Nothing may append at the same time, because an incomplete batch
    /// would count as torn.
    #[cfg(test)]
    pub(crate) fn inspect(files: &SharedFiles, dir: &Path, after_index: u64) -> Result<Replay, DiskError> {
        Ok(replay::read(files, dir, after_index)?.replay)
    }

    /// Whether `dir` has a log.
    pub(crate) fn exists(files: &SharedFiles, dir: &Path) -> Result<bool, DiskError> {
        let names = files.list(dir).map_err(DiskError::io("list", dir))?;
        Ok(names.iter().any(|name| Self::is_segment(name)))
    }

    /// For a `dir` without a log.
    ///
    /// # Errors
    /// When it has had one.
    pub(super) fn check_never_existed(files: &SharedFiles, dir: &Path) -> Result<(), DiskError> {
        newest::check(files, dir, None)
    }

    pub(super) fn is_segment(name: &str) -> bool {
        SegmentName::parse(name).is_some()
    }

    /// The owner of a log that is not open.
    pub(crate) fn identity_in(files: &SharedFiles, dir: &Path) -> Result<Identity, DiskError> {
        replay::identity(files, dir)
    }

    /// Buffers entries (index, term, kind, data in pieces). An index that the log has already replaces it and all after
    /// it, as raft does. The caller syncs long before 4 GiB are buffered: its queue is bounded.
    pub(crate) fn append_entries<'a, D: AsRef<[&'a [u8]]>>(
        &mut self,
        entries: impl Iterator<Item = (u64, u64, u8, D)>,
    ) {
        for (index, term, kind, data) in entries {
            self.batch.push_entry(index, term, kind, data.as_ref());
        }
    }

    /// Buffers a vote.
    pub(crate) fn set_vote(&mut self, vote: Vote) {
        self.batch.push_vote(vote);
        self.next_vote = Some(vote);
    }

    /// Makes everything buffered durable, or nothing of it. With nothing buffered it does nothing.
    ///
    /// # Errors
    /// Whatever fails here fails for good: what the disk holds is unknown, and every later call is
    /// [`DiskError::Poisoned`]. The process must stop.
    pub(crate) fn sync(&mut self) -> Result<(), DiskError> {
        self.guarded(Self::sync_batch)
    }

    /// Makes sure that what is buffered fits into the active segment, also with a vote.
    ///
    /// # Errors
    /// As [`Wal::sync`], except that the log stays as it was if the disk has no room for a segment.
    pub(crate) fn make_room(&mut self) -> Result<(), DiskError> {
        let needed = self.batch.padded_len() + SECTOR as u64;
        if self.poisoned || self.active.end + needed <= self.active.header.capacity {
            return Ok(());
        }
        let spare = self.housekeeping.take(self.capacity_for(needed))?;
        self.guarded(|wal| wal.roll(needed, spare))
    }

    /// Begins a new segment, so that the active one can be released.
    ///
    /// # Errors
    /// As [`Wal::make_room`].
    pub(crate) fn seal(&mut self) -> Result<(), DiskError> {
        let spare = self.housekeeping.take(self.options.segment_bytes)?;
        self.guarded(|wal| wal.roll(0, spare))
    }

    /// Whether the next segment is ready.
    pub(crate) fn has_spare(&mut self) -> bool {
        self.housekeeping.has_spare()
    }

    /// Begins to prepare the next segment, however full the active one is.
    pub(crate) fn prepare_spare(&mut self) {
        self.housekeeping.prepare();
    }

    /// Removes the segments whose entries are all at or before `index`. Call it only once a checkpoint of that index
    /// and its directory are synced. A thread removes the files; a failure is reported by
    /// [`Wal::take_housekeeping_failure`] and only costs disk space.
    ///
    /// # Errors
    /// [`DiskError::Poisoned`].
    pub(crate) fn release(&mut self, index: u64) -> Result<(), DiskError> {
        self.guarded(|wal| {
            let free = wal.sealed.iter().take_while(|segment| segment.last_index <= index).count();
            wal.needed.set(extent(&wal.active, wal.sealed.len() - free));
            wal.housekeeping.release(wal.sealed.drain(..free).map(|segment| segment.path));
            Ok(())
        })
    }

    /// The cluster and member that the log belongs to.
    pub(crate) fn identity(&self) -> Identity {
        self.active.header.identity
    }

    pub(crate) fn needed_segments(&self) -> NeededSegments {
        self.needed.clone()
    }

    /// Number of segments in use.
    pub(crate) fn segments(&self) -> usize {
        self.sealed.len() + 1
    }

    /// About the size of the segments that are full.
    pub(crate) fn sealed_bytes(&self) -> u64 {
        self.sealed.len() as u64 * self.options.segment_bytes
    }

    /// The latest failure to prepare the next segment or to remove old ones, such as a full disk. It is reported while
    /// the active segment still has space, so that the caller can refuse writes before the log must stop.
    pub(crate) fn take_housekeeping_failure(&mut self) -> Option<DiskError> {
        self.housekeeping.take_failure()
    }

    fn guarded(&mut self, act: impl FnOnce(&mut Self) -> Result<(), DiskError>) -> Result<(), DiskError> {
        if self.poisoned {
            return Err(DiskError::Poisoned { path: self.dir.clone() });
        }
        let result = act(self);
        self.poisoned = result.is_err();
        result
    }

    fn sync_batch(&mut self) -> Result<(), DiskError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let needed = self.batch.padded_len();
        if self.active.end + needed > self.active.header.capacity {
            let spare = self.housekeeping.take(self.capacity_for(needed))?;
            self.roll(needed, spare)?;
        }
        self.needed.set(Extent { zeros_from: self.active.end + needed, ..extent(&self.active, self.sealed.len()) });
        let Active { file, path, header, end, last_index } = &mut self.active;
        let bytes = self.batch.seal(header.seed());
        file.write_at(bytes, *end).map_err(DiskError::io("write", path))?;
        if self.options.sync {
            file.sync_data().map_err(DiskError::io("sync", path))?;
        }
        *end += needed;
        *last_index = (*last_index).max(self.batch.last_index());
        self.needed.set(extent(&self.active, self.sealed.len()));
        self.vote = self.next_vote.take().or(self.vote);
        self.batch.begin_next();
        self.run_housekeeping();
        Ok(())
    }

    /// Starts the next segment, with space for a batch of `needed` bytes. All earlier batches are synced, which the
    /// next header states.
    fn roll(&mut self, needed: u64, spare: Spare) -> Result<(), DiskError> {
        let header =
            self.active.header.next(self.capacity_for(needed), self.batch.number(), self.active.end, self.vote);
        let next = Active::begin(&self.files, &self.dir, spare, header)?;
        let full = std::mem::replace(&mut self.active, next);
        self.sealed.push(Sealed { path: full.path, last_index: full.last_index });
        self.needed.set(extent(&self.active, self.sealed.len()));
        newest::note(&self.files, &self.dir, self.active.header.sequence)
    }

    fn capacity_for(&self, needed: u64) -> u64 {
        self.options.segment_bytes.max(SECTOR as u64 + needed)
    }

    /// The next segment is prepared when the current one is half full, so a small log never needs the space of two.
    fn run_housekeeping(&mut self) {
        self.housekeeping.tidy();
        let (used, capacity) = (self.active.end, self.active.header.capacity);
        if used * 2 >= capacity {
            self.housekeeping.prepare();
        }
        // A full disk must be detected while there is still space: the last quarter of the segment is reserved for
        // requests that free space.
        if used * 4 >= capacity * 3 {
            self.housekeeping.join();
        }
    }
}

/// That of the active segment and of so many before it.
fn extent(active: &Active, sealed: usize) -> Extent {
    let sequences = active.header.sequence - sealed as u64..=active.header.sequence;
    Extent { sequences, whole_until: active.end, zeros_from: active.end }
}
