//! Checks and locks the agent's directories: writable, with free space, of this cluster, and not used by another agent.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};
use nix::unistd::{AccessFlags, access};
use serde::{Deserialize, Serialize};

use crate::disk_space::{self, MIN_FREE};

/// Longest wait for a lock. A killed agent holds it until its last thread has ended, and may be restarted before that.
const LINGER: Duration = Duration::from_secs(1);

/// Name of the file that says which cluster's data a directory holds.
const OWNER: &str = "owner.json";

/// Locked directories. No other agent gets them while this value lives.
#[derive(Debug)]
pub(crate) struct Held {
    locks: Vec<Flock<File>>,
    /// The name and id of the cluster whose they were before, if that was another.
    pub(crate) former: Option<(String, u32)>,
}

/// The cluster that a directory belongs to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) struct Owner {
    #[serde(rename = "cluster-name")]
    pub(super) cluster: String,
    #[serde(rename = "cluster-id")]
    pub(super) id: u32,
}

/// What a directory has about the cluster under its former name and id: imported rows, and identity numbers.
const OF_CLUSTER: [&str; 2] = ["snapshots", "identities-held.snap"];

/// Checks that a directory can be used, whether it exists or not. Changes nothing. Without an `owner` it may be of any cluster.
pub(super) fn check(option: &str, path: &Path, owner: Option<&Owner>) -> Result<()> {
    let at = path.display();
    ensure!(path.is_absolute(), "{option} {at} is not absolute: it would depend on where the agent is started");
    let mut there = path;
    let metadata = loop {
        match fs::metadata(there) {
            Ok(metadata) => break metadata,
            Err(error) if error.kind() == ErrorKind::NotFound => there = there.parent().unwrap_or(Path::new("/")),
            Err(error) if error.kind() == ErrorKind::NotADirectory => there = there.parent().unwrap_or(Path::new("/")),
            Err(error) => return Err(error).with_context(|| format!("{option} {at}: look at {}", there.display())),
        }
    };
    ensure!(metadata.is_dir(), "{option} {at}: {} is not a directory", there.display());
    runtime::Folder::State.check(path).with_context(|| format!("{option} {at}"))?;
    if let Some(running) = holder(there).filter(|_| there == path) {
        bail!("{option} {at} is in use by another agent ({running}): stop it, or give each its own directories");
    }
    access(there, AccessFlags::W_OK | AccessFlags::X_OK).with_context(|| {
        format!("{option} {at}: {} is not writable for uid {}", there.display(), nix::unistd::geteuid())
    })?;
    let free = disk_space::free(there).with_context(|| format!("{option} {at}: look for free space"))?;
    ensure!(
        free >= MIN_FREE,
        "{option} {at}: {free} bytes are free on {}, and an agent needs at least {MIN_FREE}: make room",
        there.display()
    );
    match (read_owner(path)?, owner) {
        (Some(found), Some(owner)) if found != *owner => bail!(
            "{option} {at} belongs to cluster {} (id {}), and this is {} (id {}): set another directory, or remove \
             this one to start without its state; if the cluster itself has changed, give --allow-cluster-change",
            found.cluster,
            found.id,
            owner.cluster,
            owner.id
        ),
        _ => Ok(()),
    }
}

/// Checks that no other user can replace the agent's socket.
pub(super) fn check_socket(socket: &Path) -> Result<()> {
    let Some(folder) = socket.parent() else { return Ok(()) };
    runtime::Folder::Sockets.check(folder).with_context(|| format!("--socket-path {}", socket.display()))
}

/// Checks that no agent has locked a directory. For directories that another part creates.
pub(super) fn not_held(option: &str, path: &Path) -> Result<()> {
    match holder(path) {
        None => Ok(()),
        Some(running) => {
            bail!("{option} {} is in use by another agent ({running}): stop it, or give each its own", path.display())
        }
    }
}

/// Fails if an agent answers at the socket.
pub(super) fn not_running(socket: &Path) -> Result<()> {
    let Some(stream) = linger(|| UnixStream::connect(socket).ok()) else { return Ok(()) };
    let peer = nix::sys::socket::getsockopt(&stream, nix::sys::socket::sockopt::PeerCredentials);
    let pid = peer.map_or_else(|_| "unknown".to_owned(), |peer| peer.pid().to_string());
    bail!(
        "--socket-path {} is in use by another agent (pid {pid}): stop it, or give each its own socket",
        socket.display()
    )
}

impl Held {
    /// Locks a directory that was created after the first checks.
    pub(crate) fn take(&mut self, option: &str, path: &Path) -> Result<()> {
        let file = File::open(path).with_context(|| format!("{option}: open {}", path.display()))?;
        match Flock::lock(file, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => self.locks.push(lock),
            Err(_) => not_held(option, path)?,
        }
        Ok(())
    }
}

/// Creates and locks the directories, and writes whose they are. It drops what they have about another cluster.
pub(super) fn take(places: &[(&str, &PathBuf)], owner: &Owner) -> Result<Held> {
    let (mut locks, mut former) = (Vec::new(), None);
    let mut taken = HashSet::new();
    for (option, path) in places {
        let at = path.display();
        runtime::Folder::State.make(path).with_context(|| format!("{option} {at}"))?;
        let file = File::open(path).with_context(|| format!("{option}: open {at}"))?;
        let metadata = file.metadata().with_context(|| format!("{option}: look at {at}"))?;
        // Both options may name the same directory.
        if taken.insert((metadata.dev(), metadata.ino())) {
            let lock = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, errno)| {
                let running = holder(path).unwrap_or_else(|| errno.to_string());
                anyhow::anyhow!("{option} {at} is in use by another agent ({running}): stop it, or give each its own")
            })?;
            locks.push(lock);
        }
        let before = read_owner(path)?;
        if before.as_ref() != Some(owner) {
            if let Some(Owner { cluster, id }) = before {
                tracing::warn!(directory = %at, cluster, id, "the cluster had another name or id: pods get new identities");
                for stale in OF_CLUSTER.map(|name| path.join(name)).iter().filter(|stale| stale.exists()) {
                    let removed = if stale.is_dir() { fs::remove_dir_all(stale) } else { fs::remove_file(stale) };
                    removed.with_context(|| format!("{option}: remove {}", stale.display()))?;
                }
                former = Some((cluster, id));
            }
            let write = || atomic_file::write(&path.join(OWNER), serde_json::to_vec(owner)?, atomic_file::PUBLIC);
            write().with_context(|| format!("{option}: write {}", path.join(OWNER).display()))?;
        }
    }
    Ok(Held { locks, former })
}

fn read_owner(path: &Path) -> Result<Option<Owner>> {
    let file = path.join(OWNER);
    match fs::read(&file) {
        Ok(bytes) => serde_json::from_slice(&bytes).map(Some).with_context(|| {
            format!(
                "{} does not name the directory's cluster: remove the file if the directory belongs to this cluster",
                file.display()
            )
        }),
        Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => Ok(None),
        Err(error) => Err(error).with_context(|| format!("read {}", file.display())),
    }
}

/// Returns the process that holds a directory's lock, if it keeps it for longer than [`LINGER`].
fn holder(path: &Path) -> Option<String> {
    linger(|| lock_of(path))
}

/// Returns what `look` finds, if it still finds it after [`LINGER`].
fn linger<T>(mut look: impl FnMut() -> Option<T>) -> Option<T> {
    let until = Instant::now() + LINGER;
    loop {
        let found = look()?;
        if Instant::now() >= until {
            return Some(found);
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Returns the process that holds a directory's lock. `/proc/locks` only names it: on overlayfs, another file may have the same
/// numbers there.
fn lock_of(path: &Path) -> Option<String> {
    let refused = Flock::lock(File::open(path).ok()?, FlockArg::LockSharedNonblock).err()?;
    (refused.1 == Errno::EWOULDBLOCK).then(|| listed_holder(path).unwrap_or_else(|| "pid unknown".to_owned()))
}

fn listed_holder(path: &Path) -> Option<String> {
    let metadata = fs::metadata(path).ok()?;
    let (device, inode) = (metadata.dev(), metadata.ino());
    let wanted = format!("{:02x}:{:02x}:{inode}", nix::sys::stat::major(device), nix::sys::stat::minor(device));
    // The file is not a snapshot: a line is skipped if any other lock is released between two reads.
    (0..3).find_map(|_| {
        let locks = fs::read_to_string("/proc/locks").ok()?;
        locks.lines().find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let held = fields.contains(&wanted.as_str()) && fields.contains(&"FLOCK") && !fields.contains(&"->");
            held.then(|| format!("pid {}", fields.get(4).copied().unwrap_or("unknown")))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(id: u32) -> Owner {
        Owner { cluster: "east".to_owned(), id }
    }

    #[test]
    fn a_directory_is_taken_once_and_by_one_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a/b");
        let check =
            |path: &Path, id: u32| check("--state-dir", path, Some(&owner(id))).map_err(|error| format!("{error:#}"));
        check(&path, 1).unwrap();
        assert!(!folder.path().join("a").exists(), "a check makes nothing");
        let held = take(&[("--state-dir", &path), ("--lib-dir", &path)], &owner(1)).unwrap();
        let error = check(&path, 1).unwrap_err();
        assert!(error.contains(&format!("another agent (pid {})", std::process::id())), "{error}");
        drop(held);
        check(&path, 1).unwrap();
        let error = check(&path, 2).unwrap_err();
        assert!(error.contains("belongs to cluster east (id 1), and this is east (id 2)"), "{error}");
        fs::write(path.join(OWNER), "{").unwrap();
        assert!(check(&path, 1).unwrap_err().contains("owner.json does not name"));
        let file = folder.path().join("file");
        fs::write(&file, "").unwrap();
        assert!(check(&file, 1).unwrap_err().contains("is not a directory"));
        assert!(check(&file.join("below"), 1).unwrap_err().contains("file is not a directory"));
        assert!(check(Path::new("state"), 1).unwrap_err().contains("not absolute"));
        let shared = folder.path().join("shared");
        fs::create_dir(&shared).unwrap();
        fs::set_permissions(&shared, std::os::unix::fs::PermissionsExt::from_mode(0o1777)).unwrap();
        check(&shared, 1).unwrap();
        std::os::unix::fs::symlink("/etc/passwd", shared.join("planted")).unwrap();
        assert!(check(&shared, 1).unwrap_err().contains("others may write in"));
        check_socket(&shared.join("causeway.sock")).unwrap();
    }
}
