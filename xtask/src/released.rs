//! Builds earlier releases from their commits, below `target/released/`. That needs the repository's history.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use crate::repo;

pub(crate) const V0_2: &str = "4dcf82e";
const V0_3: &str = "1741278b";

/// The images that their charts name. 0.2.0 has called itself 0.1.0.
pub(crate) const IMAGES: [(&str, &str); 2] = [(V0_2, "localhost/causeway:0.1.0"), (V0_3, "localhost/causeway:0.3.0")];

const BINARIES: [&str; 2] = ["causeway", "causeway-cni"];

pub(crate) fn folder(commit: &str) -> PathBuf {
    repo::target().join("released").join(commit)
}

/// Unpacks the sources of a commit. The files have the commit's time, so a second build finds nothing to do.
pub(crate) fn sources(commit: &str) -> Result<PathBuf> {
    let sources = folder(commit).join("source");
    let archive = folder(commit).join("source.tar");
    fs::create_dir_all(&sources).with_context(|| format!("make {}", sources.display()))?;
    let mut git = Command::new("git");
    git.current_dir(repo::root()).args(["archive", commit, "--output"]).arg(&archive);
    repo::run(&mut git).with_context(|| format!("find commit {commit}, which needs the repository's history"))?;
    repo::run(Command::new("tar").current_dir(&sources).arg("-xf").arg(&archive))?;
    Ok(sources)
}

/// Gives each release a folder `COMMIT/debug` with its binaries and its package, unless it has one. Returns the folder above them.
pub(crate) fn build_packages() -> Result<PathBuf> {
    let all = repo::target().join("released");
    // The releases share their dependencies.
    let build = all.join("build");
    for commit in [V0_2, V0_3].into_iter().filter(|commit| !folder(commit).join("debug").exists()) {
        eprintln!("building release {commit}, once");
        build_package(commit, &build).with_context(|| format!("build release {commit}"))?;
    }
    if build.exists() {
        fs::remove_dir_all(&build).with_context(|| format!("remove {}", build.display()))?;
    }
    Ok(all)
}

/// The release's own task makes the package.
fn build_package(commit: &str, build: &Path) -> Result<()> {
    let sources = sources(commit)?;
    let unfinished = folder(commit).join("unfinished");
    let mut cargo = repo::cargo();
    cargo.current_dir(&sources).env("CARGO_TARGET_DIR", build).env("CARGO_INCREMENTAL", "0");
    cargo.envs([("CARGO_PROFILE_DEV_DEBUG", "false"), ("CARGO_PROFILE_DEV_DEBUG_ASSERTIONS", "false")]);
    cargo.args(["build", "--locked", "--workspace", "--bin=xtask"]).args(BINARIES.map(|name| format!("--bin={name}")));
    repo::run(&mut cargo)?;
    let mut package = Command::new(build.join("debug/xtask"));
    repo::run(package.env("CARGO_TARGET_DIR", build).args(["package", "--debug", "--output"]).arg(&unfinished))?;
    for name in BINARIES {
        fs::copy(build.join("debug").join(name), unfinished.join(name)).with_context(|| format!("copy {name}"))?;
    }
    Ok(fs::rename(&unfinished, folder(commit).join("debug"))?)
}
