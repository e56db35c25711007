//! `cargo xtask mutants`: plants one mistake after the other in a copy of the policy engine, the store or the flow cache, and demands
//! that the test which is named for it fails. The checkout is never changed.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::{peers, repo, setup, test};

mod flow_cache;
mod list;
mod store;

use list::Mutant;

/// Which mistakes are planted.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Only those whose name contains this
    name: Option<String>,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let wanted = |mutant: &&Mutant| args.name.as_ref().is_none_or(|name| mutant.name.contains(name.as_str()));
    let chosen: Vec<&Mutant> = all().filter(wanted).collect();
    let names: Vec<&str> = all().map(|mutant| mutant.name).collect();
    ensure!(!chosen.is_empty(), "there is no such mistake; there are {}", names.join(", "));
    setup::run(setup::Purpose::Test)?;
    peers::build_these(&["interop-cilium"])?;
    let copy = repo::target().join("mutants");
    copy_checkout(&copy)?;
    for tests in chosen.iter().map(|mutant| mutant.tests()).collect::<BTreeSet<_>>() {
        if let Some(failure) = failure(&copy, tests, "")? {
            bail!("a test fails without any planted mistake: {failure}");
        }
    }
    let mut missed = Vec::new();
    for mutant in &chosen {
        let path = copy.join(mutant.file);
        let original = fs::read_to_string(&path).with_context(|| format!("read {}", path.display()))?;
        fs::write(&path, mutant.plant(&original)?)?;
        let failure = failure(&copy, mutant.tests(), mutant.caught_by).with_context(|| format!("try {}", mutant.name));
        fs::write(&path, original)?;
        match failure? {
            Some(failure) => println!("caught {} by {}: {failure}", mutant.name, mutant.caught_by),
            None => missed.push(mutant.name),
        }
    }
    println!("{} of {} mistakes caught", chosen.len() - missed.len(), chosen.len());
    ensure!(missed.is_empty(), "not caught: {}", missed.join(", "));
    Ok(())
}

fn all() -> impl Iterator<Item = &'static Mutant> {
    store::MUTANTS.iter().chain(&list::MUTANTS).chain(&flow_cache::MUTANTS)
}

/// Copies the files that differ, so that a second run builds little. The copy has a build directory of its own, because
/// cargo would take what it builds there for the checkout's.
fn copy_checkout(copy: &Path) -> Result<()> {
    let sources = repo::files(repo::root())?.into_iter().filter(|file| !file.starts_with(repo::target()));
    let mut pairs = vec![(peers::binary("interop-cilium"), copy.join("target/peers/interop-cilium"))];
    for source in sources {
        let target = copy.join(source.strip_prefix(repo::root())?);
        pairs.push((source, target));
    }
    for (source, target) in pairs {
        if source.is_file() && fs::read(&target).ok() != Some(fs::read(&source)?) {
            fs::create_dir_all(target.parent().context("a file has a folder")?)?;
            fs::copy(&source, &target).with_context(|| format!("copy {}", source.display()))?;
        }
    }
    Ok(())
}

/// Runs the tests whose name contains `filter`. Returns the check that a simulation names, or the first line of the first failure.
fn failure(copy: &Path, tests: [&str; 3], filter: &str) -> Result<Option<String>> {
    let mut cargo = repo::cargo();
    cargo.args(["test", "--quiet", "--locked", "--target-dir", "target"]).args(tests).arg(filter);
    cargo.current_dir(copy);
    let output = if repo::is_root() { test::sandboxed(&cargo) } else { cargo }.output().context("start cargo test")?;
    let printed = String::from_utf8_lossy(&output.stdout);
    if output.status.success() {
        return Ok(None);
    }
    let mut report = printed.lines().skip_while(|line| !line.contains(" panicked at "));
    let check = printed.lines().find(|line| line.contains(" fails the check "));
    let reason = check
        .or_else(|| report.nth(1))
        .with_context(|| format!("no test ran: {}", String::from_utf8_lossy(&output.stderr)))?;
    Ok(Some(reason.chars().take(160).collect()))
}

// === impl Mutant ===

impl Mutant {
    /// The arguments of `cargo test` for the tests of its code.
    fn tests(&self) -> [&'static str; 3] {
        if self.file.starts_with("kvstore/") {
            ["--package", "kvstore-server", "--lib"]
        } else if self.file.starts_with("network/datapath/") {
            ["--package=datapath", "--test", "kernel"]
        } else {
            ["--workspace", "--test", "proof"]
        }
    }

    fn plant(&self, source: &str) -> Result<String> {
        let found = source.matches(self.right).count();
        ensure!(
            found == 1,
            "{}: {} has {:?} {found} times; mend its entry in xtask/src/mutants/",
            self.name,
            self.file,
            self.right
        );
        Ok(source.replace(self.right, self.wrong))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_can_still_be_planted_and_names_a_test() {
        let mut tests = repo::files(&repo::root().join("cli/policy-check/tests/proof")).unwrap();
        tests.push(repo::root().join("kvstore/server/src/driver/simulation.rs"));
        tests.push(repo::root().join("network/datapath/tests/kernel/random_changes.rs"));
        let tests: String = tests.iter().map(|file| fs::read_to_string(file).unwrap()).collect();
        for mutant in all() {
            mutant.plant(&fs::read_to_string(repo::root().join(mutant.file)).unwrap()).unwrap();
            assert!(tests.contains(&format!("fn {}(", mutant.caught_by)), "{} names no test", mutant.name);
        }
    }
}
