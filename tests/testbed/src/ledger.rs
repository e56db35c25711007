//! The list of everything that a run makes. Each entry is on disk before the thing is made, so that all of it can be
//! removed however the run ends.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use netlink::Namespace;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

use crate::TimeLimit;

/// What a run has made.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ledger {
    /// The run.
    pub run_id: String,
    /// Network namespaces by name.
    pub namespaces: Vec<String>,
    /// The process that made the run, pid and start time.
    pub owner: (i32, u64),
    /// Processes: pid and the start time that the kernel gives it, so that a reused pid is left alone.
    pub processes: Vec<(i32, u64)>,
    /// Directories of pins.
    pub pins: Vec<PathBuf>,
    /// Mounts made for the run.
    pub mounts: Vec<PathBuf>,
    /// The machine's start in which it ran, as the kernel names it: pids and start times begin anew with the next.
    #[serde(default)]
    pub boot: String,
    #[serde(skip)]
    file: PathBuf,
}

/// What was found and removed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leftovers {
    /// Processes that were still there.
    pub processes: usize,
    /// Namespaces.
    pub namespaces: usize,
    /// Entries of bpffs.
    pub pins: usize,
}

// === impl Ledger ===

impl Ledger {
    /// An empty ledger of a run, at `file`.
    ///
    /// # Errors
    ///
    /// When the file cannot be written.
    pub fn create(run_id: &str, file: &Path) -> Result<Self> {
        let own = i32::try_from(std::process::id()).context("a pid fits")?;
        let owner = (own, start_time(own).unwrap_or_default());
        let ledger = Self { run_id: run_id.to_owned(), owner, boot: boot()?, file: file.to_owned(), ..Self::default() };
        ledger.save()?;
        Ok(ledger)
    }

    /// The ledger at `file`; `None` when there is none.
    ///
    /// # Errors
    ///
    /// When the file is there and is no ledger.
    pub fn open(file: &Path) -> Result<Option<Self>> {
        let bytes = match fs::read(file) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            bytes => bytes.with_context(|| format!("read {}", file.display()))?,
        };
        let mut ledger: Self =
            serde_json::from_slice(&bytes).with_context(|| format!("{} is no ledger of a run", file.display()))?;
        ledger.file = file.to_owned();
        Ok(Some(ledger))
    }

    /// Whether the process that made the run is still at it.
    pub fn owner_runs(&self) -> bool {
        self.runs(self.owner)
    }

    /// Whether a process that it lists is still there, and no other with its pid.
    fn runs(&self, (pid, start): (i32, u64)) -> bool {
        // A ledger of before this field was known is of this start: a demo does not outlive its machine's.
        let same_boot = self.boot.is_empty() || boot().is_ok_and(|boot| boot == self.boot);
        same_boot && start_time(pid) == Some(start)
    }

    /// Notes a namespace that is about to be made.
    pub(crate) fn namespace(&mut self, name: &str) -> Result<()> {
        self.namespaces.push(name.to_owned());
        self.save()
    }

    /// Notes a directory of pins that is about to be made.
    pub(crate) fn pins(&mut self, path: &Path) -> Result<()> {
        self.pins.push(path.to_owned());
        self.save()
    }

    /// Mounts bpffs where agents pin, unless it is there: what an agent mounted would outlive the run.
    pub(crate) fn ensure_bpffs(&mut self, path: &Path) -> Result<()> {
        let mounts = fs::read_to_string("/proc/mounts").context("list mounts")?;
        let there = |line: &str| line.split(' ').nth(1).is_some_and(|mounted| Path::new(mounted) == path);
        if mounts.lines().any(there) {
            return Ok(());
        }
        self.mounts.push(path.to_owned());
        self.save()?;
        mount(Some("bpf"), path, Some("bpf"), MsFlags::empty(), None::<&str>)
            .with_context(|| format!("mount bpffs at {}", path.display()))
    }

    /// Notes a process that was just started; when the kernel says it started.
    pub(crate) fn process(&mut self, pid: i32) -> Result<u64> {
        let start = start_time(pid).with_context(|| format!("process {pid} ended at once"))?;
        self.processes.push((pid, start));
        self.save()?;
        Ok(start)
    }

    /// Reads what other processes have added: those that work on a kept run share its ledger.
    pub(crate) fn reread(&mut self) -> Result<()> {
        if let Some(fresh) = Self::open(&self.file)? {
            *self = fresh;
        }
        Ok(())
    }

    fn save(&self) -> Result<()> {
        if let Some(folder) = self.file.parent() {
            fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
        }
        let temporary = self.file.with_extension("tmp");
        fs::write(&temporary, serde_json::to_vec_pretty(self)?)
            .and_then(|()| fs::rename(&temporary, &self.file))
            .with_context(|| format!("write {}", self.file.display()))
    }
}

/// Removes everything in the ledger, what [`Mesh::keep`](crate::Mesh::keep) wrote beside it, and then the ledger. What is gone already is as wanted.
///
/// # Errors
///
/// When something cannot be removed; the ledger then stays, and a repetition goes on.
pub fn take_down(ledger: &Ledger) -> Result<Leftovers> {
    let mut found = Leftovers::default();
    let alive = |process: &(i32, u64)| ledger.runs(*process);
    let mut running: Vec<_> = ledger.processes.iter().copied().filter(alive).collect();
    found.processes = running.len();
    for signal in [Signal::SIGTERM, Signal::SIGKILL] {
        for (pid, _) in &running {
            // It may have ended between the look and the signal.
            kill(Pid::from_raw(*pid), signal).ok();
        }
        let limit = TimeLimit::new(Duration::from_secs(5));
        while !running.is_empty() && !limit.is_over() {
            std::thread::sleep(Duration::from_millis(20));
            reap();
            running.retain(alive);
        }
    }
    for namespace in &ledger.namespaces {
        for pid in ["envoy", "wireguard-go"].into_iter().flat_map(|program| crate::processes_of(program, namespace)) {
            kill(Pid::from_raw(pid), Signal::SIGKILL).ok();
        }
        found.namespaces += usize::from(Namespace::delete_if_exists(namespace)?);
    }
    for pins in &ledger.pins {
        found.pins += remove_tree(pins)?;
    }
    ledger.mounts.iter().try_for_each(|mounted| unmount_unused(mounted))?;
    for description in crate::mesh::describe::DESCRIPTIONS {
        fs::remove_file(ledger.file.with_file_name(description)).ok();
    }
    match fs::remove_file(&ledger.file) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("remove {}", ledger.file.display()))
        }
        _ => Ok(found),
    }
}

/// Unmounts a bpffs of ours, unless others have pinned something there since: it would be lost.
fn unmount_unused(mounted: &Path) -> Result<()> {
    if fs::read_dir(mounted).is_ok_and(|mut entries| entries.next().is_some()) {
        return Ok(());
    }
    match umount2(mounted, MntFlags::MNT_DETACH) {
        Ok(()) | Err(nix::Error::EINVAL | nix::Error::ENOENT) => Ok(()),
        Err(error) => Err(error).with_context(|| format!("unmount {}", mounted.display())),
    }
}

/// Removes a tree of pins, deepest first; how many entries there were. A symbolic link goes, not what it leads to.
fn remove_tree(path: &Path) -> Result<usize> {
    let mut count = 0;
    let Ok(found) = fs::symlink_metadata(path) else { return Ok(0) };
    if found.is_dir() {
        for entry in fs::read_dir(path).with_context(|| format!("list {}", path.display()))? {
            count += remove_tree(&entry?.path())?;
        }
        fs::remove_dir(path).with_context(|| format!("remove {}", path.display()))?;
    } else {
        fs::remove_file(path).with_context(|| format!("remove {}", path.display()))?;
    }
    Ok(count + 1)
}

/// Collects children of ours that have ended, so that they do not count as alive.
fn reap() {
    use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
    while let Ok(status) = waitpid(None, Some(WaitPidFlag::WNOHANG)) {
        if status == WaitStatus::StillAlive {
            break;
        }
    }
}

/// The machine's start, by the number that the kernel gave it.
fn boot() -> Result<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").context("read the kernel's boot id")?;
    Ok(id.trim_end().to_owned())
}

/// Field 22 of /proc/PID/stat: when the process started; `None` when it is gone or a zombie.
pub(crate) fn start_time(pid: i32) -> Option<u64> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let fields: Vec<&str> = stat.rsplit_once(") ")?.1.split(' ').collect();
    if *fields.first()? == "Z" {
        return None;
    }
    fields.get(19)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ledger_survives_its_writer_and_a_reused_pid_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("ledger.json");
        let mut ledger = Ledger::create("abcd", &file).unwrap();
        let own = i32::try_from(std::process::id()).unwrap();
        ledger.process(own).unwrap();
        assert_eq!(Ledger::open(&file).unwrap().as_ref(), Some(&ledger));
        ledger.processes[0].1 += 1;
        fs::write(folder.path().join("bed.json"), "{}").unwrap();
        assert_eq!(take_down(&ledger).unwrap(), Leftovers::default(), "this test would be dead");
        assert_eq!(Ledger::open(&file).unwrap(), None);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0, "nothing describes what is gone");
    }

    #[test]
    fn processes_of_before_a_reboot_are_not_ours_even_with_the_same_pid_and_time() {
        let folder = tempfile::tempdir().unwrap();
        let mut ledger = Ledger::create("abcd", &folder.path().join("ledger.json")).unwrap();
        ledger.process(i32::try_from(std::process::id()).unwrap()).unwrap();
        assert!(ledger.owner_runs());
        ledger.boot = "another".to_owned();
        assert!(!ledger.owner_runs());
        assert_eq!(take_down(&ledger).unwrap(), Leftovers::default(), "this test would be dead");
    }

    #[test]
    fn a_mount_of_ours_stays_while_others_have_something_on_it() {
        if !nix::unistd::geteuid().is_root() || std::env::var("CAUSEWAY_TEST_QUICK").is_ok_and(|value| value == "1") {
            println!("SKIP a mount of ours: it needs root");
            return;
        }
        // Mounts of this thread's own.
        std::thread::spawn(|| {
            nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNS).unwrap();
            mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>).unwrap();
            let folder = tempfile::tempdir().unwrap();
            mount(Some("tmpfs"), folder.path(), Some("tmpfs"), MsFlags::empty(), None::<&str>).unwrap();
            let pin = folder.path().join("foreign");
            fs::write(&pin, "").unwrap();
            unmount_unused(folder.path()).unwrap();
            assert!(pin.exists(), "what others had is gone");
            fs::remove_file(&pin).unwrap();
            unmount_unused(folder.path()).unwrap();
            assert_eq!(umount2(folder.path(), MntFlags::empty()), Err(nix::Error::EINVAL), "it is still mounted");
        })
        .join()
        .unwrap();
    }

    #[test]
    fn what_a_link_among_our_pins_leads_to_stays() {
        let folder = tempfile::tempdir().unwrap();
        let (ours, foreign) = (folder.path().join("ours"), folder.path().join("foreign"));
        for made in [&ours, &foreign] {
            fs::create_dir(made).unwrap();
            fs::write(made.join("pin"), "").unwrap();
        }
        std::os::unix::fs::symlink(&foreign, ours.join("link")).unwrap();
        assert_eq!(remove_tree(&ours).unwrap(), 3);
        assert!(!ours.exists() && foreign.join("pin").exists());
    }
}
