//! `traffic`: pods, Services and single packets, with an earlier release as one of the sides.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use super::binary;
use super::record::Figure;
use crate::{kubernetes, repo};

/// 0.2.0.
const RELEASE: &str = "4dcf82e";

pub(super) fn run() -> Result<Vec<Figure>> {
    kubernetes::install()?;
    let folder = repo::target().join("released").join(RELEASE);
    build(&folder).with_context(|| format!("build commit {RELEASE}, which needs the repository's history"))?;
    let mut figures = binary::run_with("traffic", &[("CAUSEWAY_BENCH_RELEASE", folder.join("build/release"))])?;
    let object = folder.join("source/ebpf/objects/causeway.o");
    figures.extend(binary::run_with("packet", &[("CAUSEWAY_BENCH_RELEASE_OBJECT", object)])?);
    Ok(figures)
}

/// The files have the commit's time, so a second build finds nothing to do.
fn build(folder: &Path) -> Result<()> {
    let (source, archive) = (folder.join("source"), folder.join("source.tar"));
    fs::create_dir_all(&source)?;
    repo::run(Command::new("git").current_dir(repo::root()).args(["archive", RELEASE, "--output"]).arg(&archive))?;
    repo::run(Command::new("tar").current_dir(&source).arg("-xf").arg(&archive))?;
    let mut cargo = repo::cargo();
    cargo
        .current_dir(&source)
        .env("CARGO_TARGET_DIR", folder.join("build"))
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false");
    repo::run(cargo.args(["build", "--locked", "--release", "--bin=causeway", "--bin=causeway-cni"]))
}
