//! The data directory of one member.
//!
//! ```text
//!  data-dir/            used by one server at a time
//!    lock               held while it is
//!    wal/               segments                   0700, since keys and values of every tenant lie in them
//!    checkpoints/       checkpoints                0700
//!    retired            only if the member must never run again; says why
//! ```
//! The identity has no separate file: every segment and checkpoint contains it, and they must agree. It is that of the
//! first start: a recovery gives the cluster another ID, which is in the checkpoint's contents.

use std::io;
use std::path::{Path, PathBuf};

use super::files::{Lock, Mode, SharedFiles};
use super::{Checkpoint, DiskError, Identity, Replay, Wal, WalOptions};

/// The subdirectory in which etcd stores its data.
const ETCD_DIRECTORY: &str = "member";
pub(crate) const RETIRED: &str = "retired";

/// Beside that file, if the member has writes that the others have forgotten. It is empty, so a full disk takes it.
pub(crate) const HAS_OWN_WRITES: &str = "has-own-writes";

/// A data directory that this process has locked.
#[derive(Debug)]
pub(crate) struct DataDir {
    files: SharedFiles,
    wal: PathBuf,
    checkpoints: PathBuf,
    path: PathBuf,
    _lock: Box<dyn Lock>,
}

/// The content of the directory.
#[derive(Debug)]
pub(crate) enum Recovered {
    /// The directory is empty: the member is new. Call [`DataDir::create_wal`] next.
    Fresh,
    /// A member's state: the frames of the checkpoint, then the entries of the log.
    Existing(Box<Existing>),
}

/// A member's state.
#[derive(Debug)]
pub(crate) struct Existing {
    /// The state up to an index; `None` while the log holds everything.
    pub(crate) checkpoint: Option<Checkpoint>,
    /// The log, open for appending.
    pub(crate) wal: Wal,
    /// What it holds after the checkpoint.
    pub(crate) replay: Replay,
}

// === impl DataDir ===

impl DataDir {
    /// Creates the directory if it does not exist, and locks it.
    pub(crate) fn open(files: SharedFiles, path: &Path) -> Result<Self, DiskError> {
        create(&files, path)?;
        sync_above(&files, path)?;
        let names = files.list(path).map_err(DiskError::io("list", path))?;
        let ours = names.iter().any(|name| name == "lock");
        if !ours && names.iter().any(|name| name == ETCD_DIRECTORY) {
            return Err(DiskError::NotUsable {
                path: path.to_owned(),
                rule:
                    "it holds `member/`, the data of an etcd server, which is not read; choose another --data-dir, and \
                       copy the keys with a client"
                        .into(),
            });
        }
        let lock_path = path.join("lock");
        let lock = files.lock(&lock_path).map_err(|error| match error.kind() {
            io::ErrorKind::WouldBlock => DiskError::Locked { path: lock_path.clone() },
            _ => DiskError::io("lock", &lock_path)(error),
        })?;
        let (wal, checkpoints) = (path.join("wal"), path.join("checkpoints"));
        for inner in [&wal, &checkpoints] {
            create(&files, inner)?;
            let mode = files.mode(inner).map_err(DiskError::io("examine", inner))?;
            if mode & 0o007 != 0 {
                return Err(DiskError::NotUsable {
                    path: inner.clone(),
                    rule: format!(
                        "its permissions are {mode:04o}, and what is stored in it is not for everyone to read; run \
                         `chmod 700 {}`",
                        inner.display()
                    ),
                });
            }
        }
        files.sync_dir(path).map_err(DiskError::io("sync", path))?;
        Ok(Self { files, wal, checkpoints, path: path.to_owned(), _lock: lock })
    }

    /// Whether there is a log, and its member has not retired. Needs no lock.
    pub(crate) fn has_member(files: &SharedFiles, path: &Path) -> Result<bool, DiskError> {
        let names = match files.list(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(false),
            names => names.map_err(DiskError::io("list", path))?,
        };
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        Ok(has("wal") && !has(RETIRED) && Wal::exists(files, &path.join("wal"))?)
    }

    /// Reads the content.
    ///
    /// # Errors
    /// Damage, unknown versions, files of different members, or a checkpoint without its log.
    pub(crate) fn recover(&self, options: WalOptions) -> Result<Recovered, DiskError> {
        let checkpoint = Checkpoint::latest(&self.files, &self.checkpoints)?;
        if !Wal::exists(&self.files, &self.wal)? {
            if checkpoint.as_ref().is_none_or(|checkpoint| checkpoint.index() == 0) {
                Wal::check_never_existed(&self.files, &self.wal)?;
            }
            return match checkpoint {
                None => Ok(Recovered::Fresh),
                // The first start ended after it had noted the other members.
                Some(checkpoint) if checkpoint.index() == 0 => {
                    self.files.remove(checkpoint.path()).map_err(DiskError::io("remove", checkpoint.path()))?;
                    self.files.sync_dir(&self.checkpoints).map_err(DiskError::io("sync", &self.checkpoints))?;
                    Ok(Recovered::Fresh)
                }
                Some(checkpoint) => {
                    Err(DiskError::LostLog { checkpoint: checkpoint.path().to_owned(), wal: self.wal.clone() })
                }
            };
        }
        let after_index = checkpoint.as_ref().map_or(0, Checkpoint::index);
        let (wal, replay) = Wal::open(self.files.clone(), &self.wal, after_index, options)?;
        if let Some(checkpoint) = checkpoint.as_ref().filter(|checkpoint| checkpoint.identity() != replay.identity) {
            return Err(DiskError::OtherIdentity {
                path: checkpoint.path().to_owned(),
                found: checkpoint.identity(),
                beside: self.wal.clone(),
                expected: replay.identity,
            });
        }
        Ok(Recovered::Existing(Box::new(Existing { checkpoint, wal, replay })))
    }

    /// Notes that the member must never run again.
    pub(crate) fn retire(&self, reason: &str) -> Result<(), DiskError> {
        let path = self.path.join(RETIRED);
        let mut file = self.files.open(&path, Mode::CreateNew).map_err(DiskError::io("create", &path))?;
        let written = file.write_at(reason.as_bytes(), 0).and_then(|()| file.sync_data());
        written.and_then(|()| self.files.sync_dir(&self.path)).map_err(DiskError::io("write", &path))
    }

    /// Comes before [`retire`](Self::retire), so that no crash leaves that alone.
    pub(crate) fn note_own_writes(&self) -> Result<(), DiskError> {
        let path = self.path.join(HAS_OWN_WRITES);
        match self.files.open(&path, Mode::CreateNew) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(DiskError::io("create", &path)(error)),
            _ => self.files.sync_dir(&self.path).map_err(DiskError::io("write", &path)),
        }
    }

    /// The reason that was given to [`retire`](Self::retire).
    pub(crate) fn retirement(&self) -> Result<Option<String>, DiskError> {
        let (path, mut reason) = (self.path.join(RETIRED), [0; 1024]);
        match self.files.open(&path, Mode::Read).and_then(|file| file.read_at(&mut reason, 0)) {
            Ok(0) => {
                Ok(Some(format!("{}: this member has stopped for good, and had no room to note why", path.display())))
            }
            Ok(read) => Ok(Some(format!("{}: {}", path.display(), String::from_utf8_lossy(&reason[..read])))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DiskError::io("read", &path)(error)),
        }
    }

    pub(crate) fn end_retirement(&self) -> Result<(), DiskError> {
        [RETIRED, HAS_OWN_WRITES].into_iter().try_for_each(|name| {
            let path = self.path.join(name);
            match self.files.remove(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(DiskError::io("remove", &path)(error)),
                _ => Ok(()),
            }
        })
    }

    /// Creates the log of a new member.
    pub(crate) fn create_wal(&self, identity: Identity, options: WalOptions) -> Result<Wal, DiskError> {
        Wal::create(self.files.clone(), &self.wal, identity, options)
    }

    /// The file system with the directory.
    pub(crate) fn files(&self) -> &SharedFiles {
        &self.files
    }

    /// The directory for checkpoints.
    pub(crate) fn checkpoints(&self) -> &Path {
        &self.checkpoints
    }
}

/// Creates a directory and those above it.
fn create(files: &SharedFiles, path: &Path) -> Result<(), DiskError> {
    let created = match (files.create_dir(path), path.parent()) {
        (Err(error), Some(above)) if error.kind() == io::ErrorKind::NotFound => {
            create(files, above)?;
            files.create_dir(path)
        }
        (created, _) => created,
    };
    match created {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(DiskError::io("create", path)(error)),
        _ => Ok(()),
    }
}

/// Syncs a directory and all above it: a process that was killed may have created any of them without a sync. Errors
/// for directories that we may not read, or that do not support syncs, are ignored: we did not create anything there.
fn sync_above(files: &SharedFiles, path: &Path) -> Result<(), DiskError> {
    let foreign = [io::ErrorKind::PermissionDenied, io::ErrorKind::InvalidInput, io::ErrorKind::ReadOnlyFilesystem];
    for above in path.ancestors().skip(1) {
        match files.sync_dir(above) {
            Ok(()) => {}
            Err(error) if foreign.contains(&error.kind()) => {}
            Err(error) => return Err(DiskError::io("sync", above)(error)),
        }
    }
    Ok(())
}
