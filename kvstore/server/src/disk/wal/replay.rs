//! Reads the log at the start: every segment in order, and every byte is checked.

mod assembly;
mod tail;

use std::path::{Path, PathBuf};

use super::batch::{self, BatchHeader};
use super::record::{self, Record};
use super::segment::{Header, SegmentName};
use super::{LogEntry, Vote};
use crate::disk::files::{DiskFile, Mode, SECTOR, SharedFiles};
use crate::disk::{DiskError, Identity};
use assembly::LogAssembler;

/// The content of the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Replay {
    /// The owner of the log.
    pub(crate) identity: Identity,
    /// The last vote.
    pub(crate) vote: Option<Vote>,
    /// The entries after the index that was asked for, without a gap.
    pub(crate) entries: Vec<LogEntry>,
    /// Where an unfinished write was found and removed: path and offset.
    pub(crate) truncated: Option<(PathBuf, u64)>,
}

/// [`Replay`], and the state that is needed to continue the log.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) replay: Replay,
    /// Segments before the last: path and the largest index in it.
    pub(super) sealed: Vec<(PathBuf, u64)>,
    /// The last segment.
    pub(super) path: PathBuf,
    pub(super) header: Header,
    /// The end of its last batch.
    pub(super) end: u64,
    pub(super) last_index: u64,
    pub(super) next_batch: u64,
    /// Offset and bytes that must be written again and synced before the log is used: see [`Read::make_durable`].
    unsettled: (u64, Vec<u8>),
}

/// A segment that was found.
#[derive(Debug)]
pub(super) struct SegmentFile {
    pub(super) path: PathBuf,
    pub(super) file: Box<dyn DiskFile>,
    pub(super) header: Header,
}

/// Result of reading a segment.
#[derive(Debug)]
struct Scanned {
    /// The offset of the last valid batch.
    last_batch: usize,
    end: usize,
    next_batch: u64,
    last_index: u64,
    /// Why the batch at `end` is invalid; `None` if the segment is full.
    flaw: Option<String>,
}

/// The owner of the log in `dir`, from the headers alone.
pub(super) fn identity(files: &SharedFiles, dir: &Path) -> Result<Identity, DiskError> {
    let last = find(files, dir)?.pop().ok_or_else(|| DiskError::damaged(dir, 0, "it holds no segment of the log"))?;
    Ok(last.header.identity)
}

/// Reads the log in `dir`.
pub(super) fn read(files: &SharedFiles, dir: &Path, after_index: u64) -> Result<Read, DiskError> {
    let mut segments = find(files, dir)?;
    let mut log = LogAssembler::new(after_index);
    let mut sealed = Vec::new();
    let mut bytes = Vec::new();
    for pair in segments.windows(2) {
        let [found, next] = pair else { continue };
        found.load(&mut bytes)?;
        let limit = next.header.previous_end as usize;
        let range = bytes.get(..limit).ok_or_else(|| {
            DiskError::damaged(
                &next.path,
                0,
                format!("it says that {} ends at {limit}, beyond its length", found.path.display()),
            )
        })?;
        let scanned = scan(found, range, &mut log)?;
        if let Some(flaw) = scanned.flaw {
            return Err(DiskError::damaged(&found.path, scanned.end as u64, flaw));
        }
        if scanned.next_batch != next.header.first_batch {
            let what = format!("it begins with batch {}, not {}", next.header.first_batch, scanned.next_batch);
            return Err(DiskError::damaged(&next.path, 0, what));
        }
        sealed.push((found.path.clone(), scanned.last_index));
    }
    let last = segments.pop().ok_or_else(|| DiskError::damaged(dir, 0, "it holds no segment of the log"))?;
    last.load(&mut bytes)?;
    let Scanned { last_batch, end, next_batch, last_index, flaw } = scan(&last, &bytes, &mut log)?;
    let torn = match flaw {
        Some(flaw) => tail::judge(&bytes, end, next_batch, &last.header)
            .map_err(|(offset, why)| DiskError::damaged(&last.path, offset as u64, format!("{flaw}, and {why}")))?,
        None => None,
    };
    let truncated = torn.is_some().then(|| (last.path.clone(), end as u64));
    let LogAssembler { vote, entries, .. } = log;
    let replay = Replay { identity: last.header.identity, vote, entries, truncated };
    let mut unsettled = bytes[last_batch..end].to_vec();
    unsettled.resize(torn.map_or(end, |torn| torn.end) - last_batch, 0);
    let unsettled = (last_batch as u64, unsettled);
    let (path, header, end) = (last.path, last.header, end as u64);
    Ok(Read { replay, sealed, path, header, end, last_index, next_batch, unsettled })
}

/// The segments of one log, in order, without a gap.
fn find(files: &SharedFiles, dir: &Path) -> Result<Vec<SegmentFile>, DiskError> {
    let mut names: Vec<_> = files
        .list(dir)
        .map_err(DiskError::io("list", dir))?
        .iter()
        .filter_map(|name| SegmentName::parse(name))
        .collect();
    names.sort();
    let mut segments: Vec<SegmentFile> = Vec::with_capacity(names.len());
    for name in names {
        let found = SegmentFile::open(files, dir.join(name.to_string()))?;
        if found.header.sequence != name.sequence {
            let what = format!("its header says that it is segment {:x}: it was renamed", found.header.sequence);
            return Err(DiskError::damaged(&found.path, 0, what));
        }
        if let Some(before) = segments.last() {
            if before.header.identity != found.header.identity {
                return Err(DiskError::OtherIdentity {
                    path: found.path,
                    found: found.header.identity,
                    beside: before.path.clone(),
                    expected: before.header.identity,
                });
            }
            if before.header.sequence + 1 != found.header.sequence {
                let what = format!("the segment before it is missing: {} comes first", before.path.display());
                return Err(DiskError::damaged(&found.path, 0, what));
            }
        }
        segments.push(found);
    }
    Ok(segments)
}

/// Reads batch after batch from `bytes`, which is the segment up to its known end.
fn scan(found: &SegmentFile, bytes: &[u8], log: &mut LogAssembler) -> Result<Scanned, DiskError> {
    let segment_seed = found.header.seed();
    let identity_seed = batch::identity_seed(found.header.identity);
    let mut scanned =
        Scanned { last_batch: SECTOR, end: SECTOR, next_batch: found.header.first_batch, last_index: 0, flaw: None };
    let mut records = Vec::new();
    if let Some(vote) = found.header.vote {
        log.vote(vote);
    }
    while scanned.end < bytes.len() {
        let number = scanned.next_batch;
        match read_batch(&bytes[scanned.end..], segment_seed, identity_seed, number, &mut records) {
            Ok(len) => {
                for record in records.drain(..) {
                    if let Record::Entry { index, .. } = record {
                        scanned.last_index = scanned.last_index.max(index);
                    }
                    log.take(record).map_err(|what| DiskError::damaged(&found.path, scanned.end as u64, what))?;
                }
                scanned.last_batch = scanned.end;
                scanned.end += len;
                scanned.next_batch += 1;
            }
            Err(flaw) => {
                scanned.flaw = Some(format!("batch {number} {flaw}"));
                break;
            }
        }
    }
    Ok(scanned)
}

/// Reads the records of the batch at the start of `bytes`, all or none. Returns the padded length of the batch.
pub(super) fn read_batch<'a>(
    bytes: &'a [u8],
    segment_seed: u32,
    identity_seed: u32,
    number: u64,
    records: &mut Vec<Record<'a>>,
) -> Result<usize, &'static str> {
    records.clear();
    let header = BatchHeader::read(bytes, segment_seed).ok_or("has no valid header")?;
    if header.number != number {
        return Err("is not the one that lies here");
    }
    let room = batch::padded(header.len);
    let padding = bytes.get(header.len..room).ok_or("leads out of its segment")?;
    let seed = batch::record_seed(identity_seed, number);
    let mut place = batch::HEADER;
    while place < header.len {
        let (record, next) = record::read(&bytes[..header.len], place, seed)
            .map_err(|_| "holds a record that does not match its checksum")?;
        records.push(record);
        place = next;
    }
    if records.len() != header.records as usize {
        return Err("does not hold as many records as its header says");
    }
    if padding.iter().any(|byte| *byte != 0) {
        return Err("is not followed by zeros up to the sector");
    }
    Ok(room)
}

// === impl Read ===

impl Read {
    /// Syncs what was read, and opens the segment for writing.
    ///
    /// The last batch may exist only in the page cache: the previous process may have died, or its sync may have
    /// failed, and pages of a failed sync are not written by later ones. So the batch is written again, and what is
    /// torn behind it is overwritten with zeros, because it could mix with a later batch of the same number.
    pub(super) fn make_durable(&mut self, files: &SharedFiles, dir: &Path) -> Result<Box<dyn DiskFile>, DiskError> {
        let mut file = files.open(&self.path, Mode::Write).map_err(DiskError::io("open", &self.path))?;
        let (offset, bytes) = std::mem::take(&mut self.unsettled);
        file.write_at(&bytes, offset).map_err(DiskError::io("write", &self.path))?;
        file.sync_data().map_err(DiskError::io("sync", &self.path))?;
        files.sync_dir(dir).map_err(DiskError::io("sync", dir))?;
        Ok(file)
    }
}

// === impl SegmentFile ===

impl SegmentFile {
    pub(super) fn open(files: &SharedFiles, path: PathBuf) -> Result<Self, DiskError> {
        let file = files.open(&path, Mode::Read).map_err(DiskError::io("open", &path))?;
        let len = file.len().map_err(DiskError::io("examine", &path))?;
        let mut sector = [0; SECTOR];
        let read = file.read_at(&mut sector, 0).map_err(DiskError::io("read", &path))?;
        if read < SECTOR {
            return Err(DiskError::damaged(&path, read as u64, "the segment ends within its header"));
        }
        let header = Header::decode(&sector, &path, len)?;
        Ok(Self { path, file, header })
    }

    /// Fills `bytes` with the whole segment.
    fn load(&self, bytes: &mut Vec<u8>) -> Result<(), DiskError> {
        bytes.resize(self.header.capacity as usize, 0);
        let read = self.file.read_at(bytes, 0).map_err(DiskError::io("read", &self.path))?;
        if read < bytes.len() {
            return Err(DiskError::damaged(&self.path, read as u64, "the file ends while it is read"));
        }
        Ok(())
    }
}
