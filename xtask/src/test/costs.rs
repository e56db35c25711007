//! `tests/costs.tsv`: what each job costs, and the budget for the jobs of CI.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::{fmt, io};

use anyhow::{Context, Result, bail, ensure};

pub(crate) const FILE: &str = "tests/costs.tsv";

/// The CPU that `.ci/run` of release 0.3.0 takes on a clean checkout with an empty Go cache: 9,204 s on a machine whose
/// unit was 0.85 s meanwhile.
const BUDGET: f64 = 10_848.0;

const HEAD: &str = "\
# Written by `cargo xtask test --record` and `cargo xtask tidy --record`. CONTRIBUTING.md explains the budget.
# cpu: the job's CPU time with that of its children, in units of the fixed work in xtask/src/test/calibration.rs
# idle: the seconds in which it only waits
# size: the number of its tests and steps
# suite\tcpu\tidle\tsize\tjob
";

/// The command that runs a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Suite {
    /// `cargo xtask test`.
    Test,
    /// `cargo xtask tidy`.
    Tidy,
    /// `cargo xtask test --peers`.
    Peers,
    /// `cargo xtask test --long`, which CI does not run.
    Long,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Cost {
    /// In [units](super::calibration::Unit).
    pub(super) cpu: f64,
    pub(super) idle_secs: f64,
}

/// What a job has cost, when it had `size` tests and steps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Row {
    pub(super) cost: Cost,
    pub(super) size: usize,
}

#[derive(Debug, Default, PartialEq)]
pub(crate) struct Costs(BTreeMap<(Suite, String), Row>);

// === impl Suite ===

impl Suite {
    const ALL: [Self; 4] = [Self::Test, Self::Tidy, Self::Peers, Self::Long];

    fn name(self) -> &'static str {
        match self {
            Self::Test => "test",
            Self::Tidy => "tidy",
            Self::Peers => "peers",
            Self::Long => "long",
        }
    }
}

// === impl Cost ===

impl Cost {
    /// Whether this is far more than the recorded cost. Small jobs vary by more than a factor.
    pub(super) fn far_exceeds(self, recorded: Self) -> bool {
        self.cpu > 1.5 * recorded.cpu + 3.0 || self.idle_secs > 2.0 * recorded.idle_secs + 30.0
    }
}

// === impl Row ===

impl Row {
    /// Whether a job of this size must be recorded anew. A large binary may gain a few unit tests before that.
    pub(super) fn is_outgrown_by(self, size: usize) -> bool {
        size > self.size + self.size / 10
    }
}

// === impl Costs ===

impl Costs {
    pub(crate) fn read(root: &Path) -> Result<Self> {
        let file = File::open(root.join(FILE)).with_context(|| format!("open {FILE}"))?;
        file.lock_shared()?;
        Self::read_from(&file)
    }

    /// Changes the table as it is now, and returns it. A run takes hours, in which others may write rows too.
    pub(super) fn change(root: &Path, change: impl FnOnce(&mut Self)) -> Result<Self> {
        let file = File::options().read(true).write(true).open(root.join(FILE));
        let file = file.with_context(|| format!("open {FILE}"))?;
        file.lock()?;
        let mut costs = Self::read_from(&file)?;
        change(&mut costs);
        let text = costs.to_string();
        file.write_all_at(text.as_bytes(), 0).with_context(|| format!("write {FILE}"))?;
        file.set_len(text.len() as u64)?;
        Ok(costs)
    }

    fn read_from(file: &File) -> Result<Self> {
        Self::parse(&io::read_to_string(file).with_context(|| format!("read {FILE}"))?)
    }

    fn parse(text: &str) -> Result<Self> {
        let mut costs = Self::default();
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').lines()) {
            if !line.starts_with('#') && !line.trim().is_empty() {
                costs.parse_row(line).with_context(|| format!("{FILE}:{number}"))?;
            }
        }
        Ok(costs)
    }

    fn parse_row(&mut self, line: &str) -> Result<()> {
        let [suite, cpu, idle, size, job] = line.trim_end().split('\t').collect::<Vec<_>>()[..] else {
            bail!("a row has suite, cpu, idle, size and job, with a tab between them");
        };
        let known = Suite::ALL.into_iter().find(|known| known.name() == suite);
        let suite = known.with_context(|| format!("{suite:?} is no suite: write test, tidy, peers or long"))?;
        let amount = |text: &str| {
            let number = text.parse::<f64>().ok().filter(|number| number.is_finite() && *number >= 0.0);
            number.with_context(|| format!("{text:?} is not a number of 0 or more, such as 1.5"))
        };
        let cost = Cost { cpu: amount(cpu)?, idle_secs: amount(idle)? };
        let size = size.parse().with_context(|| format!("{size:?} is not a number of tests and steps"))?;
        ensure!(self.get(suite, job).is_none(), "{job} has a row already: remove one of them");
        self.set(suite, job, Row { cost, size });
        Ok(())
    }

    pub(super) fn get(&self, suite: Suite, job: &str) -> Option<Row> {
        self.0.get(&(suite, job.to_owned())).copied()
    }

    pub(super) fn set(&mut self, suite: Suite, job: &str, row: Row) {
        self.0.insert((suite, job.to_owned()), row);
    }

    pub(super) fn remove(&mut self, suite: Suite, job: &str) {
        self.0.remove(&(suite, job.to_owned()));
    }

    pub(super) fn jobs(&self, suite: Suite) -> impl Iterator<Item = &str> {
        self.0.keys().filter(move |(of, _)| *of == suite).map(|(_, job)| job.as_str())
    }

    /// How much of the budget the rows of CI take.
    pub(crate) fn use_of_budget(&self) -> String {
        format!("the jobs of CI cost {:.0} units, and the budget is {BUDGET:.0}", self.of_ci())
    }

    /// A complaint if the rows of CI add up to more than the budget.
    pub(crate) fn check_budget(&self) -> Option<String> {
        (self.of_ci() > BUDGET).then(|| format!("{FILE}: {}: make a test cheaper", self.use_of_budget()))
    }

    fn of_ci(&self) -> f64 {
        self.0.iter().filter(|((suite, _), _)| *suite != Suite::Long).map(|(_, row)| row.cost.cpu).sum()
    }
}

impl fmt::Display for Costs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(HEAD)?;
        for ((suite, job), Row { cost, size }) in &self.0 {
            writeln!(f, "{}\t{:.1}\t{:.0}\t{size}\t{job}", suite.name(), cost.cpu, cost.idle_secs)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rows_of_ci_must_fit_into_the_budget_and_long_ones_do_not_count() {
        let third = BUDGET / 3.0 - 1.0;
        let rows = format!(
            "test\t{third}\t0\t1\ta\ntidy\t{third}\t0\t1\tb\npeers\t{third}\t9\t1\tc\nlong\t{BUDGET}\t0\t1\td\n"
        );
        assert_eq!(Costs::parse(&rows).unwrap().check_budget(), None);
        let complaint = Costs::parse(&format!("{rows}test\t4\t0\t1\tone more\n")).unwrap().check_budget();
        assert!(complaint.unwrap().ends_with("make a test cheaper"));
    }

    #[test]
    fn a_table_is_read_as_it_was_written_or_saved_on_windows() {
        let mut costs = Costs::default();
        costs.set(
            Suite::Peers,
            "kvstore/server (test edge)",
            Row { cost: Cost { cpu: 12.5, idle_secs: 3.0 }, size: 80 },
        );
        assert_eq!(Costs::parse(&costs.to_string()).unwrap(), costs);
        assert_eq!(Costs::parse(&format!("\u{feff}{}", costs.to_string().replace('\n', "\r\n"))).unwrap(), costs);
    }

    #[test]
    fn a_change_keeps_the_rows_that_others_have_written_meanwhile() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("tests")).unwrap();
        std::fs::write(root.path().join(FILE), format!("{HEAD}test\t1\t0\t1\ta job that is removed\n")).unwrap();
        let row = Row { cost: Cost { cpu: 1.0, idle_secs: 0.0 }, size: 1 };
        std::thread::scope(|scope| {
            for job in ["a", "b", "c", "d"] {
                let root = root.path();
                scope.spawn(move || Costs::change(root, |costs| costs.set(Suite::Test, job, row)).unwrap());
            }
        });
        Costs::change(root.path(), |costs| costs.remove(Suite::Test, "a job that is removed")).unwrap();
        assert_eq!(Costs::read(root.path()).unwrap().jobs(Suite::Test).collect::<Vec<_>>(), ["a", "b", "c", "d"]);
    }

    #[test]
    fn a_row_that_could_cheat_the_sum_is_refused_with_its_line() {
        for (row, cause) in [
            ("test\t-5\t0\t1\tb", "0 or more"),
            ("test\tNaN\t0\t1\tb", "0 or more"),
            ("test\t1\t0\t1.5\tb", "tests and steps"),
            ("tests\t1\t0\t1\tb", "is no suite"),
            ("test 1 0 1 b", "with a tab"),
            ("test\t0\t0\t1\ta", "has a row already"),
        ] {
            let error = format!("{:#}", Costs::parse(&format!("test\t1\t0\t1\ta\n{row}\n")).unwrap_err());
            assert!(error.starts_with("tests/costs.tsv:2: ") && error.contains(cause), "{error}");
        }
    }
}
