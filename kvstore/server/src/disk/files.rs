//! The interface to the file system: only what the storage layer needs. Tests replace it by a fake.
//!
//! Guarantees that callers may rely on. The fake gives no others:
//! - bytes written are durable after [`DiskFile::sync_data`] returned `Ok`, not before; each 512-byte sector by itself;
//! - a name (created, renamed, removed) is durable after [`Files::sync_dir`] of its directory returned `Ok`;
//! - a failed sync may have lost data, and the next sync may still succeed.

mod real;

use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::sync::Arc;

pub(crate) use real::RealFiles;

/// The unit that a disk writes atomically. Many disks have larger ones, none smaller.
pub(crate) const SECTOR: usize = 512;

/// A shared file system.
pub(crate) type SharedFiles = Arc<dyn Files>;

/// How to open a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// An existing file, for reading.
    Read,
    /// An existing file, for reading and writing.
    Write,
    /// A new file, which only its owner can read.
    CreateNew,
}

/// A file system.
pub(crate) trait Files: Debug + Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, mode: Mode) -> io::Result<Box<dyn DiskFile>>;
    /// Creates a directory that only its owner can use. Fails with `AlreadyExists` if it exists.
    fn create_dir(&self, path: &Path) -> io::Result<()>;
    /// Names in a directory, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;
    /// Permission bits.
    fn mode(&self, path: &Path) -> io::Result<u32>;
    /// Renames a file atomically, and replaces an existing one.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Removes a file.
    fn remove(&self, path: &Path) -> io::Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Locks this file, and creates it if needed. The lock is held until the result is dropped or the process ends.
    /// Fails with `WouldBlock` while another process has it.
    fn lock(&self, path: &Path) -> io::Result<Box<dyn Lock>>;
}

/// One open file.
pub(crate) trait DiskFile: Debug + Send {
    /// Fills the buffer; returns less only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;
    /// Writes all bytes.
    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()>;
    /// Sets the length to `len`, which is not 0, and fills the file with zeros. Its blocks are allocated, so later
    /// writes need no more space and no metadata changes. Not durable before a sync.
    fn zero_fill(&mut self, len: u64) -> io::Result<()>;
    /// Makes the content and the length durable.
    fn sync_data(&mut self) -> io::Result<()>;
    /// Length in bytes.
    fn len(&self) -> io::Result<u64>;
}

/// A lock that is held.
pub(crate) trait Lock: Debug + Send {}
