//! `cargo xtask test --guest`: the integration tests that need modules which this machine's kernel may lack, on Debian's kernels.

use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::jobs;
use crate::{repo, setup};

/// In the names of the tests that run nowhere else.
pub(super) const ONLY_THERE: &str = "::in_guest_";
/// These run with a program in place of the kernel's WireGuard elsewhere.
const ALSO_THERE: &str = "encryption::wireguard_";
/// The oldest kernel and the newest.
const SUITES: [&str; 2] = ["bookworm-backports", "bullseye"];

/// Each test has a machine of its own, so that it finds nothing of the one before.
pub(super) fn run(filter: Option<&str>) -> Result<()> {
    setup::run(setup::Purpose::Test)?;
    let kernels = setup::fetch_kernels()?;
    repo::build_binaries()?;
    let binary =
        jobs::build()?.into_iter().find(jobs::Binary::is_of_integration_tests).context("find the integration tests")?;
    let listed = repo::output(Command::new(&binary.path).args(["--list", "--format=terse"]).args(filter))?;
    let tests = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    let tests: Vec<_> = tests.filter(|test| test.contains(ONLY_THERE) || test.contains(ALSO_THERE)).collect();
    ensure!(!tests.is_empty(), "no test for a guest has that name");
    let mut failed = Vec::new();
    for (suite, test) in SUITES.into_iter().flat_map(|suite| tests.iter().map(move |test| (suite, test))) {
        let script = format!(
            "cd {:?} && CI=true CAUSEWAY_TEST_EMULATED=1 {:?} --include-ignored --nocapture --exact {test}",
            repo::root().join("tests"),
            binary.path
        );
        let mut guest = Command::new(repo::root().join("xtask/src/test/guest.sh"));
        if repo::run(guest.arg(kernels.join(suite)).arg(script)).is_err() {
            failed.push(format!("{test} on {suite}"));
        }
    }
    println!("{} passed, {} failed", SUITES.len() * tests.len() - failed.len(), failed.len());
    ensure!(failed.is_empty(), "failed: {}", failed.join(", "));
    Ok(())
}
