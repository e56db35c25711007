//! `traffic`: pods, Services and single packets. An earlier release is one of the sides only on request, because it must be built.

use std::path::{Path, PathBuf};

use anyhow::Result;

use super::binary;
use super::record::Figure;
use crate::{kubernetes, released, repo};

pub(super) fn run() -> Result<Vec<Figure>> {
    measure(Vec::new())
}

pub(super) fn against_release() -> Result<Vec<Figure>> {
    let folder = released::folder(released::V0_2);
    build(&folder)?;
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

fn build(folder: &Path) -> Result<()> {
    let source = released::sources(released::V0_2)?;
    let mut cargo = repo::cargo();
    cargo
        .current_dir(&source)
        .env("CARGO_TARGET_DIR", folder.join("build"))
        .env("CARGO_PROFILE_RELEASE_DEBUG", "false");
    repo::run(cargo.args(["build", "--locked", "--release", "--bin=causeway", "--bin=causeway-cni"]))
}
