//! The folders of this repository, and functions that run commands in it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail, ensure};

/// The workspace root: the parent of this crate's folder.
pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask lies in the workspace root")
}

/// Fails if cargo has started a build of xtask from another checkout. It builds nothing anew when only the folder has
/// changed, and xtask and the tests would work on the files of the folder in which they were compiled.
pub(crate) fn check_checkout() -> Result<()> {
    let is_started_by_cargo = std::env::var("CARGO_PKG_NAME").is_ok_and(|name| name == env!("CARGO_PKG_NAME"));
    let crate_folder = std::env::var_os("CARGO_MANIFEST_DIR").filter(|_| is_started_by_cargo).map(PathBuf::from);
    crate_folder.as_deref().and_then(Path::parent).map_or(Ok(()), check_is_root)
}

fn check_is_root(checkout: &Path) -> Result<()> {
    ensure!(
        checkout.canonicalize().ok() == root().canonicalize().ok(),
        "the build directory has the crates of {}, not of {}: run `cargo clean --workspace`, which keeps the dependencies",
        root().display(),
        checkout.display()
    );
    Ok(())
}

/// The build directory, as cargo sees it.
pub(crate) fn target() -> PathBuf {
    std::env::var_os("CARGO_TARGET_DIR").map_or_else(|| root().join("target"), PathBuf::from)
}

/// The folder for tools that we build, such as bpf-linker. It is in the build directory, so
/// nothing outside the checkout changes.
pub(crate) fn tools_bin() -> PathBuf {
    target().join("tools/bin")
}

/// A cargo command in the workspace root. It uses the same cargo that runs this program.
pub(crate) fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    // These describe xtask itself. The build script of ring watches them, so with them this cargo and one that a person
    // starts would each rebuild the other's work.
    let is_ours = |name: &String| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_");
    for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()).filter(is_ours) {
        command.env_remove(name);
    }
    command
}

/// Runs `command`, with its folder and its variables, as the last arguments of `wrapper`.
pub(crate) fn wrap(wrapper: &mut Command, command: &Command) {
    wrapper.arg(command.get_program()).args(command.get_args());
    if let Some(dir) = command.get_current_dir() {
        wrapper.current_dir(dir);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => wrapper.env(name, value),
            None => wrapper.env_remove(name),
        };
    }
}

/// Always builds the whole workspace. All crates then use their dependencies with the same features, so each
/// dependency is built only once.
pub(crate) const WHOLE_WORKSPACE: [&str; 2] = ["--locked", "--workspace"];
/// They add `causeway-next`, a version to upgrade to whose clock can be scaled, and change no other binary.
pub(crate) const TEST_FEATURES: [&str; 2] = ["--features", "causeway/next-layout,causeway/chaos"];

/// It is not quiet: a first build takes minutes.
fn cargo_build() -> Command {
    let mut command = cargo();
    command.arg("build").args(WHOLE_WORKSPACE);
    command
}

/// The command of [`build_binaries`].
pub(crate) fn cargo_for_binaries() -> Command {
    let mut command = cargo_build();
    // An example turns on the features of dev-dependencies. Without them `cargo test` would build nearly everything again.
    command.args(TEST_FEATURES).args(["--bins", "--example", "simulated_nodes"]);
    command
}

/// Builds all binaries that tests start.
pub(crate) fn build_binaries() -> Result<()> {
    run(&mut cargo_for_binaries())
}

/// Builds the product with optimisations, for tests that measure time and for benchmarks.
pub(crate) fn build_release() -> Result<()> {
    // The smallest benchmark turns on the features of dev-dependencies, so that `cargo bench` builds no library again.
    let binaries = ["--bin=causeway", "--bin=causeway-cni", "--bin=testbed"];
    run(cargo_build().arg("--release").args(binaries).args(["--bench", "memory"]))
}

/// `cargo bench` for one bench target, with the libraries of [`build_release`].
pub(crate) fn cargo_bench(name: &str) -> Command {
    let mut command = cargo();
    command.args(["bench", "--locked", "--workspace", "--bench", name]).stderr(std::process::Stdio::inherit());
    command
}

/// Builds these binaries. In a fresh checkout they use the system's allocator, because building jemalloc takes half a
/// minute. They use jemalloc once a build of everything has built it.
pub(crate) fn build(binaries: &[&str]) -> Result<()> {
    let plain: &[&str] = if has_jemalloc() { &[] } else { &["--no-default-features"] };
    // With the example's features it is a part of the tests' build, and neither builds a crate again after the other.
    let as_for_tests = ["--example", "simulated_nodes"];
    run(cargo_build()
        .args(plain)
        .args(TEST_FEATURES)
        .args(as_for_tests)
        .args(binaries.iter().flat_map(|name| ["--bin", name])))
}

/// Whether an earlier build has built jemalloc.
fn has_jemalloc() -> bool {
    entries(&target().join("debug/build/tikv-jemalloc-sys")).any(|unit| unit.join("out/lib").exists())
}

/// What is in a folder; nothing if that is missing.
pub(crate) fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Runs a command and waits for it. A non-zero exit code is an error that names the command.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let shown = show(command);
    let status = command.status().with_context(|| format!("start {shown}"))?;
    if !status.success() {
        bail!("{shown}: {status}");
    }
    Ok(())
}

/// Runs a command and returns what it printed on standard output.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let shown = show(command);
    let output = command.output().with_context(|| format!("start {shown}"))?;
    if !output.status.success() {
        bail!("{shown}: {}\n{}", output.status, String::from_utf8_lossy(&output.stderr).trim_end());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

fn show(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Whether this process may create namespaces and load programs.
pub(crate) fn is_root() -> bool {
    // The owner of /proc/self is the effective user. Reading it needs no further crate.
    use std::os::unix::fs::MetadataExt;
    std::fs::metadata("/proc/self").is_ok_and(|meta| meta.uid() == 0)
}

/// Every file below `dir`, sorted by path, without build output, version control and nested checkouts.
pub(crate) fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    let mut pending = vec![dir.to_path_buf()];
    while let Some(dir) = pending.pop() {
        for entry in std::fs::read_dir(&dir).with_context(|| format!("read {}", dir.display()))? {
            let path = entry?.path();
            let name = path.file_name().unwrap_or_default();
            if path.is_dir() {
                if name != "target" && name != ".git" && name != "node_modules" && !path.join(".git").exists() {
                    pending.push(path);
                }
            } else {
                found.push(path);
            }
        }
    }
    found.sort();
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_build_of_another_checkout_is_refused_and_a_link_to_this_one_is_not() {
        let other = tempfile::tempdir().unwrap();
        assert!(check_is_root(other.path()).unwrap_err().to_string().contains("cargo clean --workspace"));
        let link = other.path().join("link");
        std::os::unix::fs::symlink(root(), &link).unwrap();
        check_is_root(&link).unwrap();
    }
}
