//! The directory with one client configuration per remote cluster, and beside it, in `<cluster>.cidrs`, the ranges that are
//! pinned to the cluster: one a line, `#` begins a remark.
//!
//! A file that cannot be used changes nothing and is reported. `removal_detector` decides what a missing file means.

pub(crate) mod removal_detector;

mod file_error;

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use kvstore::{EtcdConfig, parse_config};
use model::{ClusterName, Prefix};

use self::file_error::FileError;

/// Cilium takes every file with this text for a client file.
const MARK: &str = "endpoints:";

/// Certificates are in the same directory, some without a file extension. They contain this text.
const PEM: &str = "-----BEGIN ";

/// What the file with a cluster's ranges is called after its name.
const CIDRS: &str = ".cidrs";

/// Larger files are refused; client files have some hundred bytes.
const MAX_BYTES: u64 = 1 << 20;

/// One remote cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RemoteFile {
    /// Where its store is: another one means another connection.
    pub config: EtcdConfig,
    /// Ranges that are pinned to the cluster.
    pub cidrs: Vec<Prefix>,
}

/// What the directory says, as far as it can be read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Directory {
    /// Usable files.
    pub remotes: BTreeMap<ClusterName, RemoteFile>,
    /// Files that are there but not usable: the cluster keeps the file that it had.
    pub keep: Vec<ClusterName>,
    /// What is wrong, by file name.
    pub problems: BTreeMap<String, String>,
    /// Device and inode: another directory may have taken its place.
    pub place: (u64, u64),
}

// === impl Directory ===

impl Directory {
    /// Reads it. Hidden files and directories are left out, and so are certificates.
    ///
    /// # Errors
    ///
    /// When the directory cannot be listed: then nothing has changed.
    pub fn read(path: &Path, own: &ClusterName) -> io::Result<Self> {
        let metadata = fs::metadata(path)?;
        let mut found = Self { place: (metadata.dev(), metadata.ino()), ..Self::default() };
        for (name, path) in files(path)? {
            found.add(&name, own, &path, read(&path));
        }
        Ok(found)
    }

    fn add(&mut self, name: &str, own: &ClusterName, path: &Path, text: Result<Option<String>, FileError>) {
        let cluster = ClusterName::try_new(name);
        let mut problem = |what: String| drop(self.problems.insert(name.to_owned(), what));
        let text = match text {
            Ok(Some(text)) => text,
            Ok(None) => return,
            Err(what) => {
                // A certificate that only others may read is none of our business.
                if let Ok(cluster) = cluster {
                    problem(what.to_string());
                    self.keep.push(cluster);
                }
                return;
            }
        };
        if !is_client_file(name, &text) {
            return;
        }
        let cluster = match cluster {
            Ok(cluster) if cluster == *own => {
                return problem(format!("{} is our own cluster: remove the file", path.display()));
            }
            Ok(cluster) if cluster.as_str() == ClusterName::DEFAULT => {
                return problem(format!("{}: the name \"default\" is reserved", path.display()));
            }
            Ok(cluster) => cluster,
            Err(error) => return problem(format!("{}: {error}", path.display())),
        };
        let config = parse_config(path, &text)
            .map_err(|error| FileError::Config { path: path.to_owned(), error: Box::new(error) });
        match config.and_then(|config| Ok((config, read_cidrs(&path.with_file_name(format!("{name}{CIDRS}")))?))) {
            Ok((config, cidrs)) => drop(self.remotes.insert(cluster, RemoteFile { config, cidrs })),
            Err(what) => {
                problem(what.to_string());
                self.keep.push(cluster);
            }
        }
    }
}

/// Files of a directory that are meant to be client configurations of remote clusters, usable or not, by name.
///
/// # Errors
///
/// When the directory cannot be listed.
pub fn client_files(directory: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = files(directory)?;
    found.retain(|(name, path)| match read(path) {
        Ok(text) => text.is_some_and(|text| is_client_file(name, &text)),
        Err(_) => ClusterName::try_new(name).is_ok(),
    });
    Ok(found)
}

/// A file that is named like a cluster counts also without `endpoints:`, so that a misspelt one is reported.
fn is_client_file(name: &str, text: &str) -> bool {
    text.contains(MARK) || ClusterName::try_new(name).is_ok() && !text.contains(PEM)
}

fn files(directory: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory)? {
        let path = entry?.path();
        let name = path.file_name().and_then(|name| name.to_str()).map(str::to_owned);
        found.extend(name.filter(|name| !name.starts_with('.')).map(|name| (name, path)));
    }
    found.sort();
    Ok(found)
}

/// `None` for what is no file, and for what has gone since it was listed.
fn read(path: &Path) -> Result<Option<String>, FileError> {
    let failed = |error: io::Error| match error.kind() {
        // A volume's files are links, which stay while what they lead to is exchanged.
        io::ErrorKind::NotFound if path.is_symlink() => Err(FileError::DanglingLink { path: path.to_owned() }),
        io::ErrorKind::NotFound => Ok(None),
        _ => Err(FileError::Read { path: path.to_owned(), error }),
    };
    let metadata = match fs::metadata(path) {
        Ok(metadata) => metadata,
        Err(error) => return failed(error),
    };
    // To open a pipe would wait for somebody who writes into it.
    if !metadata.is_file() {
        return Ok(None);
    }
    if metadata.len() > MAX_BYTES {
        return Err(FileError::TooLarge { path: path.to_owned(), size: metadata.len() });
    }
    match fs::read(path) {
        // A certificate in DER.
        Ok(bytes) if bytes.starts_with(&[0x30, 0x82]) => Ok(None),
        // What is no text is no client file either, and its name says whether one was meant.
        Ok(bytes) => {
            Ok(Some(runtime::text_of(bytes.clone()).unwrap_or_else(|_| String::from_utf8_lossy(&bytes).into())))
        }
        Err(error) => failed(error),
    }
}

/// No file pins nothing.
fn read_cidrs(path: &Path) -> Result<Vec<Prefix>, FileError> {
    let text = match runtime::read_text(path) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound && !path.is_symlink() => return Ok(Vec::new()),
        Err(error) => return Err(FileError::Read { path: path.to_owned(), error }),
    };
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim()).enumerate();
    let cidr = |(at, line): (usize, &str)| {
        line.parse::<Prefix>().map_err(|error| FileError::Cidr { path: path.to_owned(), line: at + 1, error })
    };
    lines.filter(|(_, line)| !line.is_empty()).map(cidr).collect()
}

#[cfg(test)]
mod tests;
