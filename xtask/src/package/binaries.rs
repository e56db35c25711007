//! The binaries of a package: a release build for an older glibc, or the existing debug build.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{glibc, plugin};
use crate::arch::Arch;
use crate::{repo, setup};

/// The version in Ubuntu 20.04 and Debian 11, the oldest systems that a release runs on.
const OLDEST_GLIBC: glibc::Version = glibc::Version(2, 31);

/// Zig has a C compiler and the symbols of every glibc, so a build on a new system runs on an old one.
const LINKER: [&str; 2] = ["cargo-zigbuild==0.24.1", "ziglang==0.17.1"];

/// Puts the list of crates into a binary, where vulnerability scanners read it.
const AUDITABLE: &str = "cargo-auditable@0.7.7";

/// The paths of `causeway` and `causeway-cni`.
pub(crate) struct Binaries {
    pub(crate) arch: Arch,
    pub(crate) causeway: PathBuf,
    pub(crate) cni: PathBuf,
}

/// The existing debug build.
pub(crate) fn debug() -> Binaries {
    let folder = repo::target().join("debug");
    Binaries { arch: Arch::HERE, causeway: folder.join("causeway"), cni: folder.join("causeway-cni") }
}

/// Builds the release binaries.
///
/// # Errors
///
/// When a build fails, `causeway` needs a newer glibc than [`OLDEST_GLIBC`], or the plugin needs any.
pub(crate) fn release(arch: Arch) -> Result<Binaries> {
    let target = arch.target();
    let tools = linker()?;
    let install = ["install", "--locked", AUDITABLE, "--root"];
    repo::run(repo::cargo().args(install).arg(repo::target().join("tools")).env_remove("CARGO_TARGET_DIR"))?;
    let path = std::env::var_os("PATH").unwrap_or_default();
    let path =
        std::env::join_paths([tools.join("bin"), repo::tools_bin()].into_iter().chain(std::env::split_paths(&path)))
            .context("add the linker to PATH")?;
    repo::run(
        arch.cargo()?
            .args(["auditable", "zigbuild", "--profile=dist", "--locked", "--package", "causeway", "--bin", "causeway"])
            .args(["--target", &format!("{target}.{OLDEST_GLIBC}")])
            .env("PATH", &path)
            .env("PYTHONPATH", &tools)
            .env("CARGO_ZIGBUILD_CACHE_DIR", tools.join("cache")),
    )?;
    let built = Binaries {
        arch,
        causeway: repo::target().join(target).join("dist/causeway"),
        cni: plugin::build(arch, &path)?,
    };
    let needed = glibc::Needs::of(&built.causeway)?.version;
    ensure!(
        needed <= OLDEST_GLIBC,
        "{} needs glibc {needed}, and would not start on systems with {OLDEST_GLIBC}: see which symbols with \
         `readelf --dyn-syms --wide`",
        built.causeway.display()
    );
    println!("{} ({:.1} MB)", built.causeway.display(), std::fs::metadata(&built.causeway)?.len() as f64 / 1e6);
    plugin::check(arch, &built.cni)?;
    Ok(built)
}

/// Installs the linker below `target/` if it is missing.
fn linker() -> Result<PathBuf> {
    let tools = repo::target().join("tools/zigbuild");
    let stamp = tools.join("versions");
    let wanted = LINKER.join(" ");
    if std::fs::read_to_string(&stamp).is_ok_and(|there| there == wanted) {
        return Ok(tools);
    }
    if repo::output(Command::new("python3").args(["-m", "pip", "--version"])).is_err() {
        setup::install(&["python3-pip"])?;
    }
    eprintln!("package: installing {wanted} into {}", tools.display());
    repo::run(
        Command::new("python3")
            .args(["-m", "pip", "install", "--quiet", "--upgrade", "--disable-pip-version-check", "--target"])
            .arg(&tools)
            .args(LINKER),
    )?;
    std::fs::write(&stamp, wanted).with_context(|| format!("write {}", stamp.display()))?;
    Ok(tools)
}
