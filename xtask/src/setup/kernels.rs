//! Fetches Debian's kernels for the tests that run in an emulator.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::debian;
use super::packages::{self, Purpose, install};
use crate::arch::Arch;
use crate::repo;

/// Debian 11 has Linux 5.10, Debian 12 has 6.1; neither has tcx. The backports of Debian 12 have 6.12.
const SUITES: [&str; 3] = ["bullseye", "bookworm", "bookworm-backports"];

/// Fetches missing kernels, and installs the programs that boot them. Returns the folder,
/// with a subfolder for each suite.
pub(crate) fn fetch() -> Result<PathBuf> {
    let missing = packages::missing(Purpose::Machines)?;
    if !missing.is_empty() {
        install(&missing)?;
    }
    let folder = repo::target().join("kernels");
    for suite in SUITES {
        // Mirrors keep a suite only for some years. Tests with the other kernels alone are still useful.
        if let Err(error) = unpack(suite, Arch::Amd64, &folder.join(suite)) {
            println!("older kernels: none of Debian {suite}: {error:#}");
        }
    }
    Ok(folder)
}

/// Takes the kernel for virtual machines, which has a third of the size of the normal one.
pub(crate) fn unpack(suite: &str, arch: Arch, tree: &Path) -> Result<()> {
    let package = format!("linux-image-cloud-{arch}");
    debian::unpack(tree, &[suite], arch, |archive| {
        let kernel = archive.depends(&package)?.into_iter().find(|name| name.starts_with("linux-image-"));
        Ok(vec![kernel.with_context(|| format!("{package} depends on no kernel"))?])
    })
}
