//! `cargo xtask test --all`: every suite in turn. One that has passed runs again only when the sources have changed.

use std::time::Instant;

use anyhow::{Context, Result, ensure};

use super::progress::Progress;
use crate::{peers, repo};

/// The name of each suite, and its arguments of `cargo xtask`. `--long` includes interop and the older kernels.
const SUITES: [(&str, &[&str]); 13] = [
    ("tidy", &["tidy"]),
    ("long", &["test", "--long"]),
    // Some other tests block the tunnel with netfilter, which the fast paths skip.
    ("fast-traffic", &["test", "--fast-paths=all", "traffic::"]),
    ("fast-chaos", &["test", "--fast-paths=all", "chaos::"]),
    ("no-fast-paths", &["test", "--fast-paths=none"]),
    ("no-fast-paths-peers", &["test", "--peers", "--fast-paths=none"]),
    ("steps-alone", &["test", "--steps-alone"]),
    ("guest", &["test", "--guest"]),
    ("mutants", &["mutants"]),
    ("kubernetes", &["test", "--kubernetes", "--long"]),
    ("random-faults", &["test", "--random-faults"]),
    ("gateway", &["test", "--gateway"]),
    ("e2e", &["test", "--e2e", "--long"]),
];

pub(super) fn run() -> Result<()> {
    // Without these, suites would skip tests and be remembered as passed.
    ensure!(repo::is_root(), "--all needs root");
    peers::check_go().context("--all needs Go")?;
    let run = |arguments: &[&str]| repo::run(repo::cargo().arg("xtask").args(arguments));
    let (summary, failed) = resume(&Progress::open("all")?, run)?;
    print!("{summary}");
    ensure!(failed.is_empty(), "these suites failed: {}", failed.join(", "));
    Ok(())
}

/// Whether one of the suites is `cargo xtask test` with this flag alone.
pub(crate) fn has_flag(flag: &str) -> bool {
    SUITES.iter().any(|(_, arguments)| *arguments == ["test", flag])
}

/// Returns a line for each suite, and the names of those that have failed.
fn resume(progress: &Progress, mut run: impl FnMut(&[&str]) -> Result<()>) -> Result<(String, Vec<&'static str>)> {
    let mut summary = String::new();
    let mut failed = Vec::new();
    for (name, arguments) in SUITES {
        let started = Instant::now();
        // `tidy` also judges the table of costs, whose changes leave the progress as it is.
        let earlier = progress.passed(name).filter(|_| name != "tidy");
        let has_passed = earlier.is_some() || run(arguments).is_ok();
        let seconds = earlier.unwrap_or_else(|| started.elapsed().as_secs().to_string());
        if has_passed {
            progress.note_passed(name, &seconds)?;
        } else {
            failed.push(name);
        }
        let outcome = if has_passed { "passed" } else { "FAILED" };
        summary += &format!("{outcome} {seconds:>6} s  cargo xtask {}\n", arguments.join(" "));
    }
    Ok((summary, failed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_run_repeats_only_tidy_and_what_has_failed() {
        let folder = tempfile::tempdir().unwrap();
        let sources = tempfile::tempdir().unwrap();
        let progress = Progress::below(folder.path(), sources.path(), "all").unwrap();
        let first = resume(&progress, |arguments| {
            ensure!(arguments != ["mutants"]);
            Ok(())
        });
        assert_eq!(first.unwrap().1, ["mutants"]);
        let mut ran = Vec::new();
        let note = |arguments: &[&str]| {
            ran.push(arguments.join(" "));
            Ok(())
        };
        resume(&progress, note).unwrap();
        assert_eq!(ran, ["tidy", "mutants"]);
    }
}
