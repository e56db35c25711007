//! Debian's packages of other releases and architectures, unpacked below `target/` and never installed.
//!
//! apt uses lists and sources of its own here, so the machine's stay unchanged, and signatures are still checked.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::arch::Arch;
use crate::repo;

const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The packages of some suites, for one architecture.
pub(crate) struct Archive {
    work: PathBuf,
    arch: Arch,
}

/// Unpacks the packages that `choose` names into `tree`, unless that exists.
pub(crate) fn unpack(
    tree: &Path,
    suites: &[&str],
    arch: Arch,
    choose: impl FnOnce(&Archive) -> Result<Vec<String>>,
) -> Result<()> {
    if tree.exists() {
        return Ok(());
    }
    let archive = Archive::open(tree.with_added_extension("new"), suites, arch)?;
    repo::run(archive.apt("apt-get").args(["--quiet=2", "download"]).args(choose(&archive)?))?;
    let root = archive.work.join("root");
    for file in fs::read_dir(&archive.work)?.flatten().map(|entry| entry.path()) {
        if file.extension().is_some_and(|end| end == "deb") {
            repo::run(Command::new("dpkg-deb").arg("--extract").arg(file).arg(&root))?;
        }
    }
    fs::rename(root, tree).with_context(|| format!("move the packages' files to {}", tree.display()))?;
    fs::remove_dir_all(&archive.work).with_context(|| format!("remove {}", archive.work.display()))
}

// === impl Archive ===

impl Archive {
    fn open(work: PathBuf, suites: &[&str], arch: Arch) -> Result<Self> {
        let _ = fs::remove_dir_all(&work);
        for folder in ["lists/partial", "cache/archives/partial"].map(|name| work.join(name)) {
            fs::create_dir_all(&folder).with_context(|| format!("make {}", folder.display()))?;
        }
        let line = |suite: &&str| {
            let archive = if suite.ends_with("-security") { "debian-security" } else { "debian" };
            format!("deb [signed-by={KEYS}] http://deb.debian.org/{archive} {suite} main\n")
        };
        fs::write(work.join("sources.list"), suites.iter().map(line).collect::<String>())
            .context("write apt's sources")?;
        let archive = Self { work, arch };
        repo::run(archive.apt("apt-get").args(["--quiet=2", "update"]))?;
        Ok(archive)
    }

    /// The packages that this one depends on, directly.
    pub(crate) fn depends(&self, package: &str) -> Result<Vec<String>> {
        let printed = repo::output(self.apt("apt-cache").args(["depends", package]))?;
        Ok(printed.lines().filter_map(|line| line.trim().strip_prefix("Depends: ")).map(str::to_owned).collect())
    }

    fn apt(&self, program: &str) -> Command {
        let work = self.work.display();
        let options = [
            format!("Dir::Etc::SourceList={work}/sources.list"),
            "Dir::Etc::SourceParts=/dev/null".to_owned(),
            format!("Dir::State::Lists={work}/lists"),
            "Dir::State::Status=/dev/null".to_owned(),
            format!("Dir::Cache={work}/cache"),
            format!("APT::Architecture={}", self.arch),
            format!("APT::Architectures={}", self.arch),
            // apt's own user could not write to this folder.
            "APT::Sandbox::User=root".to_owned(),
        ];
        let mut command = Command::new(program);
        command.current_dir(&self.work).args(options.iter().flat_map(|option| ["-o", option]));
        command
    }
}
