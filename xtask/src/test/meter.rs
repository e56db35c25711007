//! Measures commands by a cgroup each. Unlike `wait4`, it also counts processes that nobody waits for.

use std::fs::{self, File};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::repo;

/// The name of a run's cgroup; the id of its process follows.
const PREFIX: &str = "causeway-tests-";
/// Tells a test's time limits where to read how long it has waited for a CPU.
const PRESSURE_VARIABLE: &str = "CAUSEWAY_TEST_PRESSURE";

/// The cgroup of a run. Dropping it ends all processes in it.
pub(super) struct Meter {
    folder: PathBuf,
    count: AtomicUsize,
    /// Tells other runs that this one is alive.
    _lock: File,
    /// Ends the processes if the runner is killed, which closes its input.
    watcher: Child,
}

/// Tests are kept apart from builds, because only their waiting for a CPU matters.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Test,
    Build,
}

/// The cgroup of one command. Dropping it ends what the command has left behind.
pub(super) struct Account {
    folder: PathBuf,
    opened: Instant,
}

/// What a command has used.
#[derive(Clone, Copy, Debug)]
pub(super) struct Usage {
    pub(super) cpu: Duration,
    /// The time in which it neither had a CPU nor waited for one.
    pub(super) idle: Duration,
}

// === impl Meter ===

impl Meter {
    /// Creates the cgroup below our own, and removes those of interrupted runs.
    pub(super) fn create() -> Result<Self> {
        let parent = own_cgroup()?;
        for cgroup in children(&parent) {
            let name = cgroup.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with(PREFIX) && lock(&cgroup).is_ok() {
                remove(&cgroup);
            }
        }
        let folder = parent.join(format!("{PREFIX}{}", std::process::id()));
        fs::create_dir(&folder).with_context(|| format!("create {}", folder.display()))?;
        Ok(Self { _lock: lock(&folder)?, watcher: watch(&folder)?, folder, count: AtomicUsize::new(0) })
    }

    pub(super) fn open(&self, kind: Kind) -> Result<Account> {
        let folder = self.folder_of(kind).join(self.count.fetch_add(1, Ordering::Relaxed).to_string());
        // The command runs one level deeper, because simulated hosts get cgroups beside that of their test.
        fs::create_dir_all(folder.join("job")).with_context(|| format!("create {}", folder.display()))?;
        Ok(Account { folder, opened: Instant::now() })
    }

    /// For how long, so far, a task of some test has waited for a CPU.
    pub(super) fn stall_of_tests(&self) -> Duration {
        stall(&self.folder_of(Kind::Test), "some")
    }

    fn folder_of(&self, kind: Kind) -> PathBuf {
        self.folder.join(match kind {
            Kind::Test => "tests",
            Kind::Build => "builds",
        })
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        self.watcher.kill().and_then(|()| self.watcher.wait()).ok();
        remove(&self.folder);
    }
}

// === impl Account ===

impl Account {
    /// The same command, charged to this account.
    pub(super) fn charge(&self, command: &Command) -> Command {
        let mut shell = Command::new("setpriv");
        // It also ends when the runner is killed.
        shell.args(["--pdeathsig", "TERM", "sh"]);
        shell.args(["-ec", r#"echo 0 >"$0/job/cgroup.procs"; exec "$@""#]).arg(&self.folder);
        repo::wrap(shell.env(PRESSURE_VARIABLE, self.folder.join("cpu.pressure")), command);
        shell
    }

    /// For how long, so far, all its tasks that could run have waited for a CPU.
    pub(super) fn queued(&self) -> Duration {
        stall(&self.folder, "full")
    }

    pub(super) fn close(self) -> Result<Usage> {
        let stat = fs::read_to_string(self.folder.join("cpu.stat")).context("read the CPU time of a cgroup")?;
        let micros = stat.lines().find_map(|line| line.strip_prefix("usage_usec ")).context("it has no CPU time")?;
        let cpu = Duration::from_micros(micros.parse()?);
        // The kernel also counts a probe that waits for a CPU while its test only sleeps, which delays nothing.
        let queued = self.queued().min(cpu / 2);
        Ok(Usage { cpu, idle: self.opened.elapsed().saturating_sub(cpu + queued) })
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        remove(&self.folder);
    }
}

/// Starts a process that empties and removes the cgroup when its input ends. In a group of its own, it outlives Ctrl-C.
fn watch(cgroup: &Path) -> Result<Child> {
    let script = r#"read -r _; echo 1 >"$0/cgroup.kill"; sleep 1; find "$0" -depth -type d -delete"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script]).arg(cgroup).process_group(0);
    shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
    shell.spawn().context("start the watcher of the cgroup")
}

fn lock(cgroup: &Path) -> Result<File> {
    let folder = File::open(cgroup)?;
    folder.try_lock()?;
    Ok(folder)
}

fn own_cgroup() -> Result<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mounts")?;
    let mount = mounts.lines().find_map(|line| line.split_once(" cgroup2 ")?.0.split(' ').nth(1));
    let memberships = fs::read_to_string("/proc/self/cgroup")?;
    let own = memberships.lines().find_map(|line| line.strip_prefix("0::/"));
    let (mount, own) = mount.zip(own).context("cgroup v2 is not mounted")?;
    Ok(Path::new(mount).join(own))
}

/// For how long `some` of a cgroup's tasks, or all that could run (`full`), have waited for a CPU. Zero where the kernel
/// does not say.
fn stall(cgroup: &Path, which: &str) -> Duration {
    let text = fs::read_to_string(cgroup.join("cpu.pressure")).unwrap_or_default();
    let total = text.lines().find_map(|line| line.strip_prefix(which)?.rsplit_once("total=")?.1.parse().ok());
    Duration::from_micros(total.unwrap_or(0))
}

fn children(cgroup: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(cgroup).into_iter().flatten().flatten();
    entries.map(|entry| entry.path()).filter(|path| path.is_dir()).collect()
}

/// Kills its processes, and removes it with its children. What stays is removed by the next run.
fn remove(cgroup: &Path) {
    fs::write(cgroup.join("cgroup.kill"), "1").ok();
    children(cgroup).iter().for_each(|child| remove(child));
    for _ in 0..100 {
        if fs::remove_dir(cgroup).is_ok() || !cgroup.exists() {
            return;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_that_nobody_waits_for_is_counted_and_then_ended() {
        let meter = match Meter::create() {
            Ok(meter) => meter,
            Err(error) => return println!("SKIP the meter: {error:#}"),
        };
        let account = meter.open(Kind::Test).unwrap();
        let cgroup = account.folder.clone();
        // The orphan spins for ever. Its parent ends once it has used 200 ms.
        let script =
            r#"sh -c 'while :; do :; done' & until [ "$(cut -d' ' -f14 /proc/$!/stat)" -ge 20 ]; do sleep 0.1; done"#;
        repo::run(&mut account.charge(Command::new("sh").args(["-c", script]))).unwrap();
        let usage = account.close().unwrap();
        assert!(usage.cpu >= Duration::from_millis(200), "{usage:?}");
        assert!(!cgroup.exists(), "a process is left");
    }
}
