//! A cgroup for the test's own process, so that no program is attached to one that other processes are in.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// This process is in it until it is dropped.
#[derive(Debug)]
pub struct Cgroup(PathBuf);

impl Cgroup {
    /// Creates it below the process's cgroup, and moves there.
    pub fn enter() -> Result<Self> {
        let memberships = fs::read_to_string("/proc/self/cgroup")?;
        let own = memberships.lines().find_map(|line| line.strip_prefix("0::/")).context("there is no cgroup v2")?;
        let mounts = fs::read_to_string("/proc/self/mounts")?;
        let mount = mounts.lines().find_map(|line| line.split_once(" cgroup2 ")?.0.split(' ').nth(1));
        let parent = Path::new(mount.context("cgroup v2 is not mounted")?).join(own);
        let cgroup = Self(parent.join(format!("causeway-test-{:08x}", rand::random::<u32>())));
        fs::create_dir(&cgroup.0)?;
        fs::write(cgroup.0.join("cgroup.procs"), "0")?;
        Ok(cgroup)
    }

    /// Its directory.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        // Other tests may have started processes meanwhile. One that has ended needs no move.
        for process in fs::read_to_string(self.0.join("cgroup.procs")).unwrap_or_default().lines() {
            fs::write(self.0.with_file_name("cgroup.procs"), process).ok();
        }
        fs::remove_dir(&self.0).unwrap_or_else(|error| eprintln!("{} is left: {error}", self.0.display()));
    }
}
