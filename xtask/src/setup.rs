//! `cargo xtask setup`: installs what is missing, and prints what it did. It takes no time if nothing is missing.
//!
//! The eBPF objects are committed, so the tools that build them are installed only if their sources have changed.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::{Context, Result, bail};

use crate::{ebpf, repo};

pub(crate) mod debian;
pub(crate) mod envoy;
pub(crate) mod kernels;
mod node;
mod packages;

pub(crate) use kernels::fetch as fetch_kernels;
pub(crate) use node::{NO_NODE, find as node};
pub(crate) use packages::{Purpose, install, install_missing};

/// The version of bpf-linker. Its LLVM must be the one that the eBPF compiler uses.
const BPF_LINKER_VERSION: &str = "0.13.0";

/// Installs the packages for a purpose, and rebuilds the eBPF objects if their sources have changed.
pub(crate) fn run(purpose: Purpose) -> Result<()> {
    let started = Instant::now();
    let mut done = Vec::new();
    let missing = packages::missing(purpose)?;
    if !missing.is_empty() {
        install(&missing)?;
        done.push(format!("installed {}", missing.join(" ")));
    }
    if matches!(purpose, Purpose::Demo | Purpose::Test) && envoy::ensure()? {
        done.push("installed Envoy".to_owned());
    }
    if ebpf::is_stale()? {
        build_ebpf()?;
        done.push("built the eBPF programs".to_owned());
    }
    let said = if done.is_empty() { "nothing to do".to_owned() } else { done.join("; ") };
    eprintln!("setup: {said} ({:.1} s)", started.elapsed().as_secs_f64());
    Ok(())
}

/// Installs what is needed to build the eBPF objects, then builds them.
pub(crate) fn build_ebpf() -> Result<()> {
    let missing = packages::missing(Purpose::Ebpf)?;
    if !missing.is_empty() {
        install(&missing)?;
    }
    ensure_bpf_linker()?;
    ebpf::build()
}

fn ensure_bpf_linker() -> Result<()> {
    let binary = repo::tools_bin().join("bpf-linker");
    if binary.exists() && linker_version(&binary).is_some_and(|version| version == BPF_LINKER_VERSION) {
        return Ok(());
    }
    let llvm = "/usr/lib/llvm-22";
    if !Path::new(llvm).exists() {
        bail!("{llvm} is missing: bpf-linker needs Debian's llvm-22-dev (apt-get install llvm-22-dev)");
    }
    eprintln!("setup: building bpf-linker {BPF_LINKER_VERSION} (about two minutes, once)");
    repo::run(
        Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()))
            .args(["install", "bpf-linker", "--quiet", "--version", BPF_LINKER_VERSION, "--locked", "--force"])
            .args(["--no-default-features", "--features", "llvm-22", "--root"])
            .arg(repo::target().join("tools"))
            .env("LLVM_PREFIX", llvm)
            .env_remove("CARGO_TARGET_DIR"),
    )
    .context("build bpf-linker")
}

fn linker_version(binary: &Path) -> Option<String> {
    let printed = repo::output(Command::new(binary).arg("--version")).ok()?;
    printed.split_whitespace().nth(1).map(str::to_owned)
}
