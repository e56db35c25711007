//! Checkpoints: the whole state at one log index. The log before that index can then be removed.
//!
//! A checkpoint is written under a temporary name while writes go on, synced, and only then named after its index; the
//! directory is synced before an older one is removed. So the newest name is always a whole checkpoint, and if it does
//! not read, it is damaged: an older one would not help, since the log between the two is gone.

mod stream;

use std::io::{BufReader, BufWriter, Write};
use std::path::{Path, PathBuf};

use super::files::{Mode, SharedFiles};
use super::frames::{FrameHeader, FrameReader, FrameWriter, Kind};
use super::{DiskError, Identity};
use stream::{Sink, Source};

const SUFFIX: &str = ".checkpoint";
const UNFINISHED: &str = ".tmp";
/// Buffer size for the file.
const BUFFER_BYTES: usize = 1024 * 1024;

/// A checkpoint that is being written. Dropped before [`CheckpointWriter::finish`], it leaves nothing.
#[derive(Debug)]
pub(crate) struct CheckpointWriter {
    files: SharedFiles,
    dir: PathBuf,
    index: u64,
    unfinished: PathBuf,
    frames: Option<FrameWriter<BufWriter<Sink>>>,
}

/// A checkpoint that is being read.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    frames: FrameReader<BufReader<Source>>,
    path: PathBuf,
    len: u64,
}

// === impl CheckpointWriter ===

impl CheckpointWriter {
    /// Begins the checkpoint of `index`, at which the term was `term`.
    pub(crate) fn create(
        files: SharedFiles,
        dir: &Path,
        identity: Identity,
        index: u64,
        term: u64,
    ) -> Result<Self, DiskError> {
        Self::begin(files, dir, &file_name(index), FrameHeader { identity, index, term })
    }

    /// Begins one that comes from another member. This member may be writing its own of the same index.
    pub(crate) fn receive(
        files: SharedFiles,
        dir: &Path,
        identity: Identity,
        (index, term): (u64, u64),
    ) -> Result<Self, DiskError> {
        Self::begin(files, dir, "received", FrameHeader { identity, index, term })
    }

    fn begin(files: SharedFiles, dir: &Path, name: &str, header: FrameHeader) -> Result<Self, DiskError> {
        let (unfinished, index) = (dir.join(format!("{name}{UNFINISHED}")), header.index);
        match files.remove(&unfinished) {
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                return Err(DiskError::io("remove", &unfinished)(error));
            }
            _ => {}
        }
        let file = files.open(&unfinished, Mode::CreateNew).map_err(DiskError::io("create", &unfinished))?;
        let to = BufWriter::with_capacity(BUFFER_BYTES, Sink::new(file));
        let mut writer = Self { files, dir: dir.to_owned(), index, unfinished, frames: None };
        let frames = FrameWriter::new(to, Kind::Checkpoint, &header);
        writer.frames = Some(frames.map_err(DiskError::io("write", &writer.unfinished))?);
        Ok(writer)
    }

    /// Writes one frame.
    pub(crate) fn write(&mut self, frame: &[u8]) -> Result<(), DiskError> {
        let written = match &mut self.frames {
            Some(frames) => frames.write(frame),
            None => Ok(()),
        };
        written.map_err(DiskError::io("write", &self.unfinished))
    }

    /// Ends the file and syncs it. It does not count before [`finish`](Self::finish).
    pub(crate) fn seal(&mut self) -> Result<(), DiskError> {
        if let Some(frames) = self.frames.take() {
            let mut to = frames.finish().map_err(DiskError::io("write", &self.unfinished))?;
            to.flush().map_err(DiskError::io("write", &self.unfinished))?;
            to.get_mut().sync().map_err(DiskError::io("sync", &self.unfinished))?;
        }
        Ok(())
    }

    /// Completes the checkpoint durably, and removes older ones. Once this returned `Ok`, the log up to its index may
    /// be released.
    pub(crate) fn finish(mut self) -> Result<(), DiskError> {
        self.seal()?;
        let path = self.dir.join(file_name(self.index));
        self.files.rename(&self.unfinished, &path).map_err(DiskError::io("rename", &self.unfinished))?;
        self.files.sync_dir(&self.dir).map_err(DiskError::io("sync", &self.dir))?;
        for older in self.files.list(&self.dir).map_err(DiskError::io("list", &self.dir))? {
            if index_of(&older).is_some_and(|index| index < self.index) {
                let older = self.dir.join(older);
                self.files.remove(&older).map_err(DiskError::io("remove", &older))?;
            }
        }
        Ok(())
    }
}

impl Drop for CheckpointWriter {
    fn drop(&mut self) {
        // After `finish` the temporary name no longer exists. After a failure the disk space is freed; the next start
        // would do the same.
        drop(self.frames.take());
        drop(self.files.remove(&self.unfinished));
    }
}

// === impl Checkpoint ===

impl Checkpoint {
    /// Opens the newest checkpoint in `dir`, if any, and removes unfinished ones.
    ///
    /// # Errors
    /// A damaged or unknown checkpoint is an error, here if its header shows it, otherwise in
    /// [`Checkpoint::next_frame`]. An older checkpoint is never used instead.
    pub(crate) fn latest(files: &SharedFiles, dir: &Path) -> Result<Option<Self>, DiskError> {
        let names = files.list(dir).map_err(DiskError::io("list", dir))?;
        for name in names.iter().filter(|name| name.ends_with(UNFINISHED)) {
            let path = dir.join(name);
            files.remove(&path).map_err(DiskError::io("remove", &path))?;
        }
        // The previous process may have died between renaming a file and syncing the directory, and we rely on what we
        // read.
        files.sync_dir(dir).map_err(DiskError::io("sync", dir))?;
        Self::newest_of(files, dir, &names)
    }

    /// Reads the newest checkpoint to its end, or until another has replaced it. `pace` is told the size of each frame, and may wait.
    ///
    /// # Errors
    /// The first that the next start would have with its frames.
    pub(crate) fn verify(files: &SharedFiles, dir: &Path, pace: &dyn Fn(usize)) -> Result<(), DiskError> {
        let names = files.list(dir).map_err(DiskError::io("list", dir))?;
        let Some(mut checkpoint) = Self::newest_of(files, dir, &names)? else { return Ok(()) };
        // A removed file takes its room for as long as it is open.
        while files.mode(&checkpoint.path).is_ok()
            && let Some(frame) = checkpoint.next_frame()?
        {
            pace(frame.len());
        }
        Ok(())
    }

    fn newest_of(files: &SharedFiles, dir: &Path, names: &[String]) -> Result<Option<Self>, DiskError> {
        let Some(newest) = names.iter().filter_map(|name| index_of(name)).max() else { return Ok(None) };
        let path = dir.join(file_name(newest));
        let file = files.open(&path, Mode::Read).map_err(DiskError::io("open", &path))?;
        let len = file.len().map_err(DiskError::io("examine", &path))?;
        let from = BufReader::with_capacity(BUFFER_BYTES, Source::new(file));
        let frames = FrameReader::new(from, Kind::Checkpoint, &path)?;
        if frames.header().index != newest {
            let what = format!("its header says that it is of index {:x}: it was renamed", frames.header().index);
            return Err(DiskError::damaged(&path, 0, what));
        }
        Ok(Some(Self { frames, path, len }))
    }

    /// The next frame; `None` only after the file was verified to be complete.
    pub(crate) fn next_frame(&mut self) -> Result<Option<Vec<u8>>, DiskError> {
        let frame = self.frames.next_frame()?;
        if frame.is_none() && self.frames.offset() != self.len {
            return Err(DiskError::damaged(&self.path, self.frames.offset(), "something lies behind its trailer"));
        }
        Ok(frame)
    }

    /// The last index that it contains.
    pub(crate) fn index(&self) -> u64 {
        self.frames.header().index
    }

    /// The owner of the state.
    pub(crate) fn identity(&self) -> Identity {
        self.frames.header().identity
    }

    /// The path.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

fn file_name(index: u64) -> String {
    format!("{index:016x}{SUFFIX}")
}

pub(super) fn index_of(name: &str) -> Option<u64> {
    let digits = name.strip_suffix(SUFFIX).filter(|digits| digits.len() == 16)?;
    u64::from_str_radix(digits, 16).ok()
}
