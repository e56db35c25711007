//! Fetches older kernels for `cargo xtask test --long`: Debian's packages, unpacked below
//! `target/` and never installed.
//!
//! apt uses lists and sources of its own here, so the machine's stay unchanged, and signatures are still checked.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::packages::{self, Purpose, install};
use crate::repo;

/// Debian 11 has Linux 5.10, Debian 12 has 6.1; neither has tcx. The backports of Debian 12 have 6.12.
const SUITES: [&str; 3] = ["bullseye", "bookworm", "bookworm-backports"];
const MIRROR: &str = "http://deb.debian.org/debian";
const KEYS: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";
/// The kernel for virtual machines. It has a third of the size of the normal one.
const PACKAGE: &str = "linux-image-cloud-amd64";

/// Fetches missing kernels, and installs the programs that boot them. Returns the folder,
/// with a subfolder for each suite.
pub(crate) fn fetch() -> Result<PathBuf> {
    let missing = packages::missing(Purpose::Machines)?;
    if !missing.is_empty() {
        install(&missing)?;
    }
    let folder = repo::target().join("kernels");
    for suite in SUITES {
        let tree = folder.join(suite);
        if tree.exists() {
            continue;
        }
        // Mirrors keep a suite only for some years. Tests with the other kernels alone are still useful.
        if let Err(error) = unpack(suite, &folder.join(format!("{suite}.new")), &tree) {
            println!("older kernels: none of Debian {suite}: {error:#}");
        }
    }
    Ok(folder)
}

fn unpack(suite: &str, work: &Path, tree: &Path) -> Result<()> {
    let _ = fs::remove_dir_all(work);
    for folder in ["lists/partial", "cache/archives/partial", "root"] {
        fs::create_dir_all(work.join(folder)).with_context(|| format!("make {}", work.join(folder).display()))?;
    }
    let sources = work.join("sources.list");
    fs::write(&sources, format!("deb [signed-by={KEYS}] {MIRROR} {suite} main\n"))
        .with_context(|| format!("write {}", sources.display()))?;
    let apt = |program: &str, words: &[&str]| {
        let mut command = Command::new(program);
        let place = |option: &str, path: &Path| format!("{option}={}", path.display());
        command.current_dir(work).args([
            "-o".to_owned(),
            place("Dir::Etc::SourceList", &sources),
            "-o".to_owned(),
            place("Dir::Etc::SourceParts", Path::new("/dev/null")),
            "-o".to_owned(),
            place("Dir::State::Lists", &work.join("lists")),
            "-o".to_owned(),
            place("Dir::Cache", &work.join("cache")),
            // apt's own user could not write to this folder.
            "-o".to_owned(),
            "APT::Sandbox::User=root".to_owned(),
        ]);
        command.args(words);
        command
    };
    repo::run(&mut apt("apt-get", &["--quiet=2", "update"]))?;
    let depends = repo::output(&mut apt("apt-cache", &["depends", PACKAGE]))?;
    let kernel = depends.lines().find_map(|line| line.trim().strip_prefix("Depends: linux-image-"));
    let kernel = format!("linux-image-{}", kernel.with_context(|| format!("{PACKAGE} depends on no kernel"))?);
    repo::run(&mut apt("apt-get", &["--quiet=2", "download", &kernel]))?;
    let files = fs::read_dir(work).with_context(|| format!("read {}", work.display()))?;
    let package =
        files.flatten().map(|entry| entry.path()).find(|path| path.extension().is_some_and(|end| end == "deb"));
    let package = package.with_context(|| format!("apt-get downloaded no {kernel}"))?;
    repo::run(Command::new("dpkg-deb").arg("--extract").arg(package).arg(work.join("root")))?;
    ensure!(work.join("root/boot").exists(), "{kernel} has no /boot");
    fs::rename(work.join("root"), tree).with_context(|| format!("move the kernel to {}", tree.display()))?;
    fs::remove_dir_all(work).with_context(|| format!("remove {}", work.display()))
}
