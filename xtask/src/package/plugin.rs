//! The CNI plugin of packages and images. It is linked statically, because it runs on the node, and Talos and k3d have no glibc.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::arch::Arch;
use crate::repo;

/// Flags of rustc. They link this machine's glibc, which runs on every kernel that Causeway supports.
const STATIC: [&str; 2] = ["-C", "target-feature=+crt-static"];

/// Builds it, and returns its path. It has a folder of its own, because `causeway` has another linker: in one folder, each
/// build would replace the libraries of the other.
pub(super) fn build(arch: Arch, path: &OsStr) -> Result<PathBuf> {
    let target = arch.target();
    let folder = repo::target().join("plugin");
    repo::run(
        arch.cargo()?
            .args([
                "auditable",
                "rustc",
                "--profile=dist",
                "--locked",
                "--package",
                "causeway-cni",
                "--bin",
                "causeway-cni",
            ])
            .arg("--target-dir")
            .arg(&folder)
            .args(["--target", &target, "--", "-C", &format!("linker={}", arch.tool("gcc"))])
            .args(STATIC)
            .env("PATH", path),
    )?;
    Ok(folder.join(target).join("dist/causeway-cni"))
}

/// Fails unless the plugin answers VERSION in a root directory that has no other file.
pub(super) fn check(arch: Arch, plugin: &Path) -> Result<()> {
    let root = repo::target().join(format!("empty-root-{}", std::process::id()));
    fs::create_dir_all(&root).with_context(|| format!("make {}", root.display()))?;
    fs::copy(plugin, root.join("plugin")).with_context(|| format!("copy {}", plugin.display()))?;
    let mut start = arch.command(&root.join("plugin"));
    // This is the root directory of a program in the emulator.
    start.env("QEMU_LD_PREFIX", &root);
    if arch == Arch::HERE {
        start = Command::new("unshare");
        // A user namespace gives other users than root the right to change the root directory.
        start.args((!repo::is_root()).then_some("--map-root-user")).arg("--root").arg(&root).arg("/plugin");
    }
    let mut ask = Command::new("sh");
    repo::wrap(ask.args(["-c", r#"echo '{"cniVersion": "1.0.0"}' | CNI_COMMAND=VERSION "$@""#, "sh"]), &start);
    let answer = ask.output().context("start sh")?;
    fs::remove_dir_all(&root).with_context(|| format!("remove {}", root.display()))?;
    ensure!(
        String::from_utf8_lossy(&answer.stdout).contains("supportedVersions"),
        "{} does not run on a node without libraries: {}",
        plugin.display(),
        String::from_utf8_lossy(&answer.stderr)
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A release build takes minutes, so this is a small program. Each build of a package checks the real one.
    #[test]
    fn only_a_static_program_runs_in_an_empty_root() {
        let folder = tempfile::tempdir().unwrap();
        let (source, program) = (folder.path().join("plugin.rs"), folder.path().join("plugin"));
        fs::write(&source, r#"fn main() { println!("supportedVersions") }"#).unwrap();
        let built_with = |flags: &[&str]| {
            repo::run(Command::new("rustc").arg(&source).arg("-o").arg(&program).args(flags)).unwrap();
            check(Arch::HERE, &program)
        };
        built_with(&STATIC).unwrap();
        assert!(built_with(&[]).unwrap_err().to_string().contains("without libraries"));
    }
}
