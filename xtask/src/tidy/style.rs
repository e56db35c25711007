//! Checks formatting, and runs clippy with warnings as errors.

use std::path::Path;
use std::process::Command;

use crate::repo;

/// A complaint if rustfmt would change something.
pub(super) fn check_formatting(manifest: &Path, all: bool) -> Option<String> {
    let mut fmt = repo::cargo();
    fmt.args(["fmt", "--check", "--manifest-path"]).arg(manifest);
    if all {
        fmt.arg("--all");
    }
    repo::run(&mut fmt).err().map(|error| format!("formatting: {error}: run cargo fmt"))
}

/// A complaint if gofmt would change a program of the peers. Nothing is checked where Go is missing.
pub(super) fn check_go(root: &Path) -> Option<String> {
    let output = Command::new("gofmt").arg("-l").arg(root.join("tests/interop")).output().ok()?;
    let files = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    (!files.is_empty()).then(|| format!("formatting: run gofmt -w: {}", files.trim_end()))
}

/// A command that fails if clippy has a warning.
pub(super) fn clippy(manifest: &Path, scope: &[&str]) -> Command {
    let mut clippy = repo::cargo();
    clippy.args(["clippy", "--quiet", "--manifest-path"]).arg(manifest).args(scope).args(["--", "-D", "warnings"]);
    clippy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fixture_that_breaks_formatting_and_clippy_is_rejected() {
        let fixture = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/style");
        let copy = tempfile::tempdir().unwrap();
        std::fs::create_dir(copy.path().join("src")).unwrap();
        for name in ["Cargo.toml", "src/lib.rs"] {
            std::fs::copy(fixture.join(name), copy.path().join(name)).unwrap();
        }
        let manifest = copy.path().join("Cargo.toml");
        assert!(check_formatting(&manifest, false).is_some_and(|complaint| complaint.contains("run cargo fmt")));
        let target = copy.path().join("target").display().to_string();
        let check_clippy = || repo::run(&mut clippy(&manifest, &["--target-dir", &target]));
        assert!(check_clippy().is_err());
        // Without the bad code, both checks pass. So they did not fail because of the set-up.
        std::fs::write(copy.path().join("src/lib.rs"), "//! Fine.\n").unwrap();
        assert_eq!(check_formatting(&manifest, false), None);
        check_clippy().unwrap();
    }
}
