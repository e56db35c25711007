//! Builds the eBPF programs. They are a workspace of their own, for a target that stable Rust does not ship.
//!
//! The objects are committed in `ebpf/objects/` with a hash of their sources. So only developers who change the
//! programs need LLVM and the compiler for BPF.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

use crate::repo;

/// BTF for maps and programs. CPU version 3 has 32-bit jumps (Linux 5.1). It also has atomic operations that return the
/// old value (Linux 5.12), but our oldest kernel lacks them: a test in `datapath` fails if the objects contain one.
///
/// Without the two limits, even a few words are cleared or moved by a loop over bytes.
const FLAGS: &str = "-C link-arg=--btf -C debuginfo=2 -C target-cpu=v3 \
    -C link-arg=--llvm-args=--max-store-memset=32 -C link-arg=--llvm-args=--max-store-memmove=8";

const HASH: &str = "sources.hash";

/// The versions that `datapath` can embed: the product, and one with another map layout to test upgrades.
const VERSIONS: [(&str, &[&str]); 2] = [("causeway.o", &[]), ("causeway-next.o", &["--features", "next-layout"])];

/// Whether the committed objects were built from other sources than the current ones.
pub(crate) fn is_stale() -> Result<bool> {
    let recorded = fs::read_to_string(objects().join(HASH)).unwrap_or_default();
    let there = VERSIONS.iter().all(|(name, _)| objects().join(name).exists());
    Ok(!there || recorded.trim() != source_hash(&repo::root().join("ebpf"))?)
}

/// Compiles the programs, strips debug information except for BTF, and records the hash of the sources.
pub(crate) fn build() -> Result<()> {
    let sources = repo::root().join("ebpf");
    let hash = source_hash(&sources)?;
    let toolchain = Toolchain::find()?;
    let out = repo::target().join("ebpf/build");
    let path = format!("{}:{}", repo::tools_bin().display(), std::env::var("PATH").unwrap_or_default());
    for (name, features) in VERSIONS {
        let mut cargo = toolchain.cargo();
        cargo
            .current_dir(sources.join("programs"))
            .args(["build", "--quiet", "--release", "--locked", "-Z", "build-std=core"])
            .args(["--target", "bpfel-unknown-none"])
            .args(features)
            .env("CARGO_TARGET_DIR", &out)
            .env("CARGO_TARGET_BPFEL_UNKNOWN_NONE_RUSTFLAGS", FLAGS)
            .env("PATH", &path)
            .env_remove("RUSTFLAGS")
            .env_remove("CARGO_ENCODED_RUSTFLAGS");
        repo::run(&mut cargo).with_context(|| format!("build the eBPF programs of {name}"))?;
        let built = out.join("bpfel-unknown-none/release/causeway");
        fs::create_dir_all(objects()).context("make the folder of the eBPF objects")?;
        repo::run(Command::new("llvm-strip-22").arg("--strip-debug").arg("-o").arg(objects().join(name)).arg(&built))?;
    }
    fs::write(objects().join(HASH), format!("{hash}\n")).context("record the hash of the eBPF sources")
}

/// The committed folder with the objects and the hash of their sources.
fn objects() -> PathBuf {
    repo::root().join("ebpf/objects")
}

/// FNV-1a over every Rust source and manifest below `dir`, in path order.
fn source_hash(dir: &Path) -> Result<String> {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut add = |bytes: &[u8]| {
        for byte in bytes.iter().chain(&[0]) {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x0000_0100_0000_01b3);
        }
    };
    for file in repo::files(dir)? {
        let name = file.file_name().unwrap_or_default().to_string_lossy();
        if !name.ends_with(".rs") && !name.starts_with("Cargo.") {
            continue;
        }
        let relative = file.strip_prefix(dir).expect("listed below dir");
        add(relative.as_os_str().as_encoded_bytes());
        add(&fs::read(&file).with_context(|| format!("read {}", file.display()))?);
    }
    Ok(format!("{hash:016x}"))
}

/// The compiler for the BPF target.
enum Toolchain {
    /// Debian's rustc-web with rust-web-src.
    Debian,
    /// A rustup nightly with component rust-src.
    Nightly,
}

impl Toolchain {
    fn find() -> Result<Self> {
        let debian = |entry: std::io::Result<fs::DirEntry>| {
            entry.is_ok_and(|entry| entry.path().join("library/core/Cargo.toml").exists())
        };
        if Path::new("/usr/bin/rustc").exists() && fs::read_dir("/usr/src").is_ok_and(|mut list| list.any(debian)) {
            return Ok(Self::Debian);
        }
        let mut components = Command::new("rustup");
        components.args(["component", "list", "--toolchain", "nightly", "--installed"]);
        if repo::output(&mut components).is_ok_and(|list| list.lines().any(|line| line == "rust-src")) {
            return Ok(Self::Nightly);
        }
        bail!("no compiler for the BPF target: install rustc-web and rust-web-src, or a nightly with rust-src");
    }

    fn cargo(&self) -> Command {
        match self {
            Self::Debian => {
                let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
                cargo.env("RUSTC", "/usr/bin/rustc").env("RUSTC_BOOTSTRAP", "1").env_remove("RUSTUP_TOOLCHAIN");
                cargo
            }
            Self::Nightly => {
                let mut cargo = Command::new("cargo");
                cargo.arg("+nightly").env_remove("RUSTUP_TOOLCHAIN").env_remove("CARGO");
                cargo
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hash_changes_with_name_content_and_order() {
        let write = |files: &[(&str, &str)]| {
            let dir = tempfile::tempdir().unwrap();
            for (name, text) in files {
                fs::write(dir.path().join(name), text).unwrap();
            }
            source_hash(dir.path()).unwrap()
        };
        let base = write(&[("a.rs", "x"), ("b.rs", "y")]);
        assert_eq!(base, write(&[("b.rs", "y"), ("a.rs", "x")]));
        assert_ne!(base, write(&[("a.rs", "xy"), ("b.rs", "")]));
        assert_ne!(base, write(&[("c.rs", "x"), ("b.rs", "y")]));
        assert_eq!(base, write(&[("a.rs", "x"), ("b.rs", "y"), ("notes.txt", "z")]));
    }
}
