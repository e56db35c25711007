//! What has been run on a variant so far: a line for each test, in `results/VERSION/VARIANT.tsv`.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use crate::kubernetes::tools::target;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Outcome {
    Passed,
    Failed,
    /// It fails, and `exceptions.txt` says why.
    Differs,
    /// The test itself has found that the cluster lacks something.
    Skipped,
    /// `exceptions.txt` says why it cannot run.
    LeftOut,
}

const OUTCOMES: [(Outcome, &str); 5] = [
    (Outcome::Passed, "passed"),
    (Outcome::Failed, "failed"),
    (Outcome::Differs, "differ"),
    (Outcome::Skipped, "skipped"),
    (Outcome::LeftOut, "left out"),
];

pub(super) struct Results {
    /// It also takes the logs of the tests.
    pub(super) folder: PathBuf,
    file: File,
    outcomes: BTreeMap<String, Outcome>,
}

/// A digest of the image, the chart and the tests, which `cargo xtask` writes.
pub(super) fn version() -> Result<String> {
    fs::read_to_string(target()?.join("kubernetes/images/version")).context("`cargo xtask test --e2e` makes the images")
}

impl Results {
    /// A later line replaces an earlier one.
    pub(super) fn open(dir: &Path, variant: &str) -> Result<Self> {
        let folder = dir.join("results").join(version()?);
        fs::create_dir_all(&folder)?;
        let path = folder.join(format!("{variant}.tsv"));
        let file = File::options().create(true).append(true).open(&path)?;
        let read = |line: &str| {
            let mut fields = line.split('\t');
            let (word, test) = (fields.next()?, fields.next()?);
            Some((test.to_owned(), OUTCOMES.iter().find(|(_, known)| *known == word)?.0))
        };
        Ok(Self { folder, file, outcomes: fs::read_to_string(path)?.lines().filter_map(read).collect() })
    }

    pub(super) fn note(&mut self, test: &str, outcome: Outcome, why: &str) -> Result<()> {
        let word = OUTCOMES.iter().find(|(known, _)| *known == outcome).map_or("", |(_, word)| word);
        let why: String = why.split_whitespace().collect::<Vec<_>>().join(" ").chars().take(300).collect();
        self.outcomes.insert(test.to_owned(), outcome);
        Ok(writeln!(self.file, "{word}\t{test}\t{why}")?)
    }

    pub(super) fn has_passed(&self, test: &str) -> bool {
        self.outcome(test) == Some(Outcome::Passed)
    }

    pub(super) fn outcome(&self, test: &str) -> Option<Outcome> {
        self.outcomes.get(test).copied()
    }

    pub(super) fn failed(&self) -> impl Iterator<Item = &str> {
        self.outcomes.iter().filter(|(_, outcome)| **outcome == Outcome::Failed).map(|(test, _)| test.as_str())
    }

    /// Our own proofs are not counted.
    pub(super) fn totals(&self) -> String {
        let tests = || self.outcomes.iter().filter(|(test, _)| test.starts_with('[')).map(|(_, outcome)| outcome);
        let count =
            |(outcome, word): (Outcome, &str)| format!("{} {word}", tests().filter(|it| **it == outcome).count());
        format!("of Kubernetes' tests {}", OUTCOMES.map(count).join(", "))
    }
}
