//! `traffic`: pods, Services and single packets. An earlier release is one of the sides only on request, because it must be built.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};

use super::binary;
use super::record::Figure;
use crate::{kubernetes, repo};

/// 0.2.0.
const RELEASE: &str = "4dcf82e";

pub(super) fn run() -> Result<Vec<Figure>> {
    measure(Vec::new())
}

pub(super) fn against_release() -> Result<Vec<Figure>> {
    let folder = repo::target().join("released").join(RELEASE);
    build(&folder).with_context(|| format!("build commit {RELEASE}, which needs the repository's history"))?;
    measure(vec![
        ("CAUSEWAY_BENCH_RELEASE", folder.join("build/release")),
        ("CAUSEWAY_BENCH_RELEASE_OBJECT", folder.join("source/ebpf/objects/causeway.o")),
    ])
}

fn measure(mut variables: Vec<(&str, PathBuf)>) -> Result<Vec<Figure>> {
    kubernetes::install()?;
    let mut figures = binary::run_with("traffic", &variables)?;
    variables.push(("CAUSEWAY_BENCH_LARGE_NODES", "1".into()));
    figures.extend(binary::run_with("packet", &variables)?);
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
