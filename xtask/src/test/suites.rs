//! `cargo xtask test --all`: every suite in turn. One that has passed runs again only when the sources have changed.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::Path;
use std::time::Instant;

use anyhow::{Result, ensure};

use crate::repo;

/// The name of each suite, and its arguments of `cargo xtask`. The first includes interop and the older kernels.
const SUITES: [(&str, &[&str]); 10] = [
    ("long", &["test", "--long"]),
    // Some other tests block the tunnel with netfilter, which the fast paths skip.
    ("fast-traffic", &["test", "--fast-paths=all", "traffic::"]),
    ("fast-chaos", &["test", "--fast-paths=all", "chaos::"]),
    ("no-fast-paths", &["test", "--fast-paths=none"]),
    ("guest", &["test", "--guest"]),
    ("mutants", &["mutants"]),
    ("kubernetes", &["test", "--kubernetes", "--long"]),
    ("random-faults", &["test", "--random-faults"]),
    ("gateway", &["test", "--gateway"]),
    ("e2e", &["test", "--e2e", "--long"]),
];

pub(super) fn run() -> Result<()> {
    let mut sources = DefaultHasher::new();
    for file in repo::files(repo::root())? {
        (fs::read(&file)?, file).hash(&mut sources);
    }
    let folder = repo::target().join(format!("suites/{:016x}", sources.finish()));
    let (summary, failed) = resume(&folder, |arguments| repo::run(repo::cargo().arg("xtask").args(arguments)))?;
    print!("{summary}");
    ensure!(failed.is_empty(), "these suites failed: {}", failed.join(", "));
    Ok(())
}

/// The folder has a file for each suite that has passed, with its time in seconds. Returns a line for each suite, and
/// the names of those that have failed.
fn resume(folder: &Path, mut run: impl FnMut(&[&str]) -> Result<()>) -> Result<(String, Vec<&'static str>)> {
    fs::create_dir_all(folder)?;
    let (mut summary, mut failed) = (String::new(), Vec::new());
    for (name, arguments) in SUITES {
        let (file, started) = (folder.join(name), Instant::now());
        let has_passed = file.exists() || run(arguments).is_ok();
        let seconds = fs::read_to_string(&file).unwrap_or_else(|_| started.elapsed().as_secs().to_string());
        if has_passed {
            fs::write(file, &seconds)?;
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
    fn a_second_run_repeats_only_what_has_failed() {
        let (folder, mut ran) = (tempfile::tempdir().unwrap(), Vec::new());
        let first = resume(folder.path(), |arguments| {
            ensure!(arguments != ["mutants"]);
            Ok(())
        });
        assert_eq!(first.unwrap().1, ["mutants"]);
        let note = |arguments: &[&str]| {
            ran.push(arguments.join(" "));
            Ok(())
        };
        resume(folder.path(), note).unwrap();
        assert_eq!(ran, ["mutants"]);
    }
}
