//! The cgroup that a host sees as its root, so that nothing is attached to the machine's own.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};
use testbed::wait_until;

/// The group of the host's first process. `host.sh` makes it, and [`SYSTEM`] for all others.
const INIT: &str = "init";
pub(super) const SYSTEM: &str = "system";

pub(super) struct Cgroup(PathBuf);

impl Cgroup {
    pub(super) fn create(name: &str) -> Result<Self> {
        let mounts = fs::read_to_string("/proc/mounts")?;
        let root = mounts.lines().find_map(|line| line.split_once(" cgroup2 ")?.0.split(' ').nth(1));
        let root = root.context("the machine has no cgroup v2")?;
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let own = own.lines().find_map(|line| line.strip_prefix("0::")).unwrap_or_default();
        // A cgroup with processes cannot give controllers to its children.
        let parent = own.rsplit_once('/').map_or("", |(parent, _)| parent);
        let path = PathBuf::from(format!("{root}{parent}/causeway-{name}"));
        fs::create_dir(&path).with_context(|| format!("make {}", path.display()))?;
        Ok(Self(path))
    }

    /// A command that runs in this cgroup, or in one of its children.
    pub(super) fn command(&self, child: &str, program: &str) -> Command {
        let mut command = Command::new("sh");
        command.args(["-ec", r#"echo 0 >"$0/cgroup.procs"; exec "$@""#]).arg(self.0.join(child)).arg(program);
        command
    }

    /// Kills all processes of the host but the first.
    pub(super) fn kill_others(&self) -> Result<()> {
        for child in children(&self.0).filter(|child| !child.ends_with(INIT)) {
            fs::write(child.join("cgroup.kill"), "1")?;
            remove(&child)?;
        }
        Ok(fs::create_dir(self.0.join(SYSTEM))?)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        remove(&self.0).ok();
    }
}

fn children(cgroup: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(cgroup).into_iter().flatten().flatten().map(|entry| entry.path()).filter(|path| path.is_dir())
}

fn remove(cgroup: &Path) -> Result<()> {
    children(cgroup).try_for_each(|child| remove(&child))?;
    wait_until("the processes of a cgroup have ended", Duration::from_secs(20), || Ok(fs::remove_dir(cgroup)?))
}
