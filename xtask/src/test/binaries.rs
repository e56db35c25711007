//! The test binaries that cargo builds, and the tests in them.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use crate::repo;

const AS_JSON: &str = "--message-format=json-render-diagnostics";

/// A test binary.
pub(super) struct Binary {
    /// The folder of its crate, and the name of its target.
    pub(super) name: String,
    pub(super) path: PathBuf,
    /// Cargo runs it there.
    pub(super) folder: PathBuf,
    pub(super) tests: Vec<Test>,
}

pub(super) struct Test {
    pub(super) name: String,
    pub(super) is_ignored: bool,
}

/// Builds the programs that tests start, and the tests of `tests/it/` with the few other test targets of that name.
pub(super) fn build_first() -> Command {
    let mut cargo = repo::cargo_for_binaries();
    cargo.args(["--test", "it", AS_JSON]);
    cargo
}

/// Builds all test binaries.
pub(super) fn build_all() -> Command {
    let mut cargo = repo::cargo();
    cargo.args(["test", "--quiet", "--no-run", AS_JSON]).args(repo::WHOLE_WORKSPACE).args(repo::TEST_FEATURES);
    cargo
}

/// The test binaries that one of these commands has printed.
pub(super) fn read(messages: &str) -> Result<Vec<Binary>> {
    let messages = messages.lines().filter_map(|line| serde_json::from_str(line).ok());
    let mut binaries: Vec<Binary> = messages.filter_map(|message| Binary::of(&message)).collect();
    binaries.sort_by(|a, b| a.name.cmp(&b.name));
    for binary in &mut binaries {
        let ignored = binary.list(&["--ignored"])?;
        binary.tests =
            binary.list(&[])?.into_iter().map(|name| Test { is_ignored: ignored.contains(&name), name }).collect();
    }
    Ok(binaries)
}

impl Binary {
    fn of(message: &Value) -> Option<Self> {
        let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?.into();
        let folder = PathBuf::from(message["manifest_path"].as_str()?).parent()?.to_owned();
        let place = folder.strip_prefix(repo::root()).ok()?.display();
        let target = &message["target"];
        let name = format!("{place} ({} {})", target["kind"][0].as_str()?, target["name"].as_str()?);
        Some(Self { name, path, folder, tests: Vec::new() })
    }

    fn list(&self, more: &[&str]) -> Result<Vec<String>> {
        let listed = repo::output(Command::new(&self.path).args(["--list", "--format=terse"]).args(more));
        let listed = listed.with_context(|| format!("list the tests of {}", self.name))?;
        Ok(listed.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// Whether it is `tests/it/`. Another target of that crate is a test binary like any other.
    pub(super) fn is_of_integration_tests(&self) -> bool {
        self.name == "tests (test it)"
    }

    /// A name that no other test has.
    pub(super) fn full_name(&self, test: &Test) -> String {
        if self.is_of_integration_tests() { test.name.clone() } else { format!("{} {}", self.name, test.name) }
    }
}
