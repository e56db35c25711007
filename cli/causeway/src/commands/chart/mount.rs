//! Mounts a file system of the kernel on a node, for an agent that may not.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cli_support::output::print;
use nix::mount::{MsFlags, mount};
use nix::sys::statfs::{BPF_FS_MAGIC, CGROUP2_SUPER_MAGIC, statfs};

#[derive(clap::Args)]
pub(crate) struct Mount {
    /// Type of the file system
    #[arg(value_parser = ["bpf", "cgroup2"])]
    kind: String,
    /// Where to mount it, unless it is there
    directory: PathBuf,
}

impl Mount {
    pub(super) fn run(&self) -> Result<()> {
        let (kind, at) = (self.kind.as_str(), self.directory.display());
        let magic = if kind == "bpf" { BPF_FS_MAGIC } else { CGROUP2_SUPER_MAGIC };
        if statfs(&self.directory).with_context(|| format!("look at {at}"))?.filesystem_type() == magic {
            return print(&format!("{kind} is already mounted\n"));
        }
        let is_empty = self.directory.read_dir().with_context(|| format!("read {at}"))?.next().is_none();
        // Systems that still use cgroup v1 have v2 below it, where the agent finds it.
        if statfs(&self.directory.join("unified")).is_ok_and(|below| below.filesystem_type() == magic) {
            return print(&format!("{kind} is already mounted at unified/\n"));
        }
        ensure!(is_empty, "{at} is not empty, and a mount would hide its files: check bpf.root and cgroup.hostRoot");
        mount(Some(kind), &self.directory, Some(kind), MsFlags::empty(), None::<&str>)
            .with_context(|| format!("mount {kind} at {at}"))?;
        print(&format!("mounted {kind}\n"))
    }
}
