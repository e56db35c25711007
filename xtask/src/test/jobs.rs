//! Divides the tests into jobs: one for each integration test, and one for each other test binary.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};
use serde_json::Value;

use super::sandboxed;
use crate::{repo, tidy};

/// Integration tests that need the whole machine: they measure time or memory, or count what the kernel has.
const ALONE: [&str; 3] = ["hostile::a_hundred", "leftovers::", "reconnects::"];

/// The test of Hubble's page that measures time too, and the name of the job of its binary.
const IN_CHROMIUM: &str = "browser::the_page_works_in_chromium";
pub(super) const BROWSER: &str = "hubble/web (test web, with Chromium)";

/// These take longest, so they begin first. Each run prints the slowest tests.
const LONGEST: [&str; 9] = [
    "chaos::nothing_is_lost_when",
    "chaos::",
    "kubernetes_api::",
    "chart::cluster::",
    "traffic::",
    "mesh::",
    "hubble::",
    "installed::",
    "node_health::",
];

const CARGO_TEST: [&str; 4] = ["test", "--quiet", "--workspace", "--locked"];

/// A test binary.
pub(super) struct Binary {
    /// The folder of its crate, and the name of its target.
    name: String,
    pub(super) path: PathBuf,
    /// Cargo runs it there.
    folder: PathBuf,
}

/// Which tests run, and how.
pub(super) struct Choice<'a> {
    pub(super) filter: Option<&'a str>,
    pub(super) is_long: bool,
    pub(super) is_sandboxed: bool,
    pub(super) variables: Vec<(&'static str, OsString)>,
}

pub(super) struct Job {
    pub(super) name: String,
    pub(super) command: Command,
    pub(super) lane: Lane,
}

/// What may run beside a job.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Lane {
    /// It mostly waits for other processes, so several such jobs run at once.
    Waiting,
    /// It keeps the cores busy, so only one such job runs, beside those that wait.
    Computing,
    Alone,
}

/// Builds the test binaries.
pub(super) fn build() -> Result<Vec<Binary>> {
    let mut cargo = repo::cargo();
    cargo.args(CARGO_TEST).args(["--no-run", "--message-format=json-render-diagnostics"]);
    let messages = repo::output(&mut cargo)?;
    let binary = |message: Value| {
        let path = message["executable"].as_str().filter(|_| message["profile"]["test"] == true)?.into();
        let folder = PathBuf::from(message["manifest_path"].as_str()?).parent()?.to_owned();
        let (place, target) = (folder.strip_prefix(repo::root()).ok()?, message["target"]["name"].as_str()?);
        let name = format!("{} ({} {target})", place.display(), message["target"]["kind"][0].as_str()?);
        Some(Binary { name, path, folder })
    };
    let mut binaries: Vec<_> = messages.lines().filter_map(|line| binary(serde_json::from_str(line).ok()?)).collect();
    binaries.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(binaries)
}

impl Binary {
    pub(super) fn is_of_integration_tests(&self) -> bool {
        self.folder == repo::root().join("tests")
    }
}

// === impl Choice ===

impl Choice<'_> {
    /// The jobs, in the order in which they should begin.
    pub(super) fn jobs(&self, binaries: &[Binary]) -> Result<Vec<Job>> {
        let mut jobs = Vec::new();
        for binary in binaries {
            let listed = repo::output(Command::new(&binary.path).args(["--list", "--format=terse"]).args(self.filter));
            let listed = listed.with_context(|| format!("list the tests of {}", binary.name))?;
            let mut tests: Vec<&str> = listed.lines().filter_map(|line| line.strip_suffix(": test")).collect();
            if binary.is_of_integration_tests() {
                tests.retain(|test| !test.contains(super::guest::ONLY_THERE));
                tests.sort_by_key(|test| LONGEST.iter().position(|it| test.starts_with(it)).unwrap_or(usize::MAX));
                jobs.extend(tests.into_iter().map(|test| {
                    let lane = if ALONE.iter().any(|it| test.starts_with(it)) { Lane::Alone } else { Lane::Waiting };
                    Job { name: test.to_owned(), command: self.command(binary, ["--exact", test]), lane }
                }));
            } else if self.is_long && tests.contains(&IN_CHROMIUM) {
                let mut command = self.command(binary, self.filter);
                command.env("RUST_TEST_THREADS", "1");
                jobs.push(Job { name: BROWSER.to_owned(), command, lane: Lane::Alone });
            } else if !tests.is_empty() {
                let command = self.command(binary, self.filter);
                jobs.push(Job { name: binary.name.clone(), command, lane: Lane::Computing });
            }
        }
        if self.filter.is_none() {
            let mut doc_tests = repo::cargo();
            doc_tests.args(CARGO_TEST).arg("--doc");
            for (name, command) in [("clippy", tidy::clippy()), ("doc tests", doc_tests)] {
                jobs.push(Job { name: name.to_owned(), command: at_low_priority(&command), lane: Lane::Computing });
            }
        }
        Ok(jobs)
    }

    fn command<'a>(&self, binary: &Binary, tests: impl IntoIterator<Item = &'a str>) -> Command {
        let mut command = Command::new(&binary.path);
        // Tests report a skip on standard output, which is shown for passed tests only with --show-output.
        command.current_dir(&binary.folder).arg("--show-output").args(tests);
        command.args(self.is_long.then_some("--include-ignored"));
        let mut command = if self.is_sandboxed { sandboxed(&command) } else { command };
        command.env_remove("CAUSEWAY_TEST_QUICK").env_remove("CAUSEWAY_TEST_LONG").envs(self.variables.clone());
        command
    }
}

fn at_low_priority(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    repo::wrap(nice.args(["-n", "19"]), command);
    nice
}
