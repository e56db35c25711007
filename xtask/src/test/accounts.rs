//! Measures the jobs of one run, compares them with their rows in `tests/costs.tsv`, and records them on request.

use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::calibration::Calibration;
use super::costs::{self, Cost, Costs, Row, Suite};
use super::jobs::Job;
use super::meter::{Kind, Meter, Usage};
use super::pool::Ended;
use super::schedule::Demand;
use super::totals::Totals;
use crate::repo;

/// How many of the most expensive jobs are shown.
const SHOWN: usize = 10;
/// A build that takes less than this share of its row has probably had a cache, such as sccache or another `target/`.
const LEAST_OF_COLD_BUILD: f64 = 0.8;
/// A job hangs if it takes this many times as long as its row says, and [`GRACE`] more.
const MOST_OF_ROW: u32 = 5;
const GRACE: Duration = Duration::from_secs(600);

pub(crate) struct Accounts {
    calibration: Calibration,
    /// There is none without the right to create cgroups.
    meter: Option<Meter>,
    is_recording: bool,
    began: Instant,
    book: Mutex<Book>,
}

/// A build, or a linter. Its row is what it costs on a clean checkout.
pub(crate) struct Build {
    pub(crate) name: &'static str,
    pub(crate) suite: Suite,
    pub(crate) command: Command,
    /// Nothing of it has been built before.
    pub(crate) is_cold: bool,
    /// It gets only the CPU time that tests leave.
    pub(crate) is_in_background: bool,
}

struct Book {
    costs: Costs,
    entries: Vec<Entry>,
}

struct Entry {
    name: String,
    suite: Suite,
    time: Duration,
    cost: Option<Cost>,
    /// The number of its tests and steps that have passed.
    size: usize,
    /// Its row when the run began.
    recorded: Option<Row>,
}

// === impl Accounts ===

impl Accounts {
    pub(crate) fn open(is_recording: bool) -> Result<Self> {
        let began = Instant::now();
        let costs = Costs::read(repo::root())?;
        let meter = match Meter::create() {
            Ok(meter) => Some(meter),
            Err(error) if is_recording => return Err(error.context("--record needs root, and cgroup v2")),
            Err(error) => {
                eprintln!("costs are not measured: {error:#}");
                None
            }
        };
        let book = Mutex::new(Book { costs, entries: Vec::new() });
        Ok(Self { calibration: Calibration::start()?, meter, is_recording, began, book })
    }

    pub(super) fn meter(&self) -> Option<&Meter> {
        self.meter.as_ref()
    }

    pub(super) fn demand(&self, job: &Job) -> Demand {
        // A long job without a row is most like its short form.
        let costs = &self.book().costs;
        let row = [job.suite, Suite::Test, Suite::Peers].into_iter().find_map(|suite| costs.get(suite, &job.name));
        Demand::new(row.map(|row| row.cost), self.calibration.lately(), job.is_alone)
    }

    /// After how long the job counts as hung. Without a row of its own that cannot be told.
    pub(super) fn limit(&self, job: &Job) -> Option<Duration> {
        self.book().costs.get(job.suite, &job.name)?;
        Some(Duration::from_secs_f64(self.demand(job).seconds) * MOST_OF_ROW + GRACE)
    }

    /// Runs a build, and returns its standard output.
    pub(crate) fn build(&self, build: Build) -> Result<String> {
        let mut command = build.command;
        if build.is_in_background {
            let mut idle = Command::new("chrt");
            repo::wrap(idle.args(["--idle", "0"]), &command);
            command = idle;
        }
        let account = self.meter().map(|meter| meter.open(Kind::Build)).transpose()?;
        if let Some(account) = &account {
            command = account.charge(&command);
        }
        let began = Instant::now();
        let output = command.stderr(Stdio::inherit()).output()?;
        ensure!(output.status.success(), "{}: {}", build.name, output.status);
        let usage = account.map(|account| account.close()).transpose()?;
        // A build waits for nothing but a CPU, and for that on purpose if it is in the background.
        let usage = usage.map(|usage| Usage { idle: Duration::ZERO, ..usage });
        let entry = self.entry(build.name, build.suite, began.elapsed(), usage);
        let is_suspect = self.is_recording && build.is_cold && entry.is_too_cheap_for_a_cold_build();
        if is_suspect {
            let name = build.name;
            println!("not recorded: {name} took far less than its row; if no cache has helped, remove the row first");
        }
        self.enter(entry, build.is_cold && !is_suspect)?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// A job that has failed or skipped costs less than its row should say.
    pub(super) fn add(&self, ended: &Ended) -> Result<()> {
        let Ended { job, time, usage, .. } = ended;
        let entry = Entry { size: Totals::size(ended), ..self.entry(&job.name, job.suite, *time, *usage) };
        self.enter(entry, Totals::is_clean(ended))
    }

    /// That of a job which has just ended.
    fn entry(&self, name: &str, suite: Suite, time: Duration, usage: Option<Usage>) -> Entry {
        let unit = self.calibration.since(Instant::now() - time);
        let cost = usage.map(|usage| Cost { cpu: unit.count(usage.cpu), idle_secs: usage.idle.as_secs_f64() });
        let recorded = self.book().costs.get(suite, name);
        Entry { name: name.to_owned(), suite, time, cost, size: 0, recorded }
    }

    /// Only a run that `is_typical` is recorded.
    fn enter(&self, entry: Entry, is_typical: bool) -> Result<()> {
        let mut book = self.book();
        if let Some(cost) = entry.cost.filter(|_| self.is_recording && is_typical) {
            let row = Row { cost, size: entry.size };
            book.costs = Costs::change(repo::root(), |costs| costs.set(entry.suite, &entry.name, row))?;
        }
        book.entries.push(entry);
        Ok(())
    }

    /// Prints where the time went, and the jobs that took far more than their rows.
    pub(crate) fn print(&self) {
        let mut book = self.book();
        let cpu = |entry: &Entry| entry.cost.map_or(0.0, |cost| cost.cpu);
        book.entries.sort_by(|a, b| cpu(b).total_cmp(&cpu(a)).then(b.time.cmp(&a.time)));
        println!("  units  seconds");
        for entry in book.entries.iter().take(SHOWN) {
            println!("{:7.0} {:8}  {}", cpu(entry), entry.time.as_secs(), entry.name);
        }
        let total: f64 = book.entries.iter().map(cpu).sum();
        let unit = self.calibration.since(self.began).seconds(1.0);
        println!("{total:7.0} {:8}  in all; a unit is {unit:.2} s of CPU here", self.began.elapsed().as_secs());
        for Entry { name, cost, recorded, .. } in &book.entries {
            let recorded = recorded.map(|row| row.cost);
            if let Some((cost, row)) = cost.zip(recorded).filter(|(cost, row)| cost.far_exceeds(*row)) {
                let show = |cost: Cost| format!("{:.0} units and {:.0} s idle", cost.cpu, cost.idle_secs);
                println!("far more than its row: {name} took {}, not {}", show(cost), show(row));
            }
        }
        println!("{}", book.costs.use_of_budget());
    }

    /// Fails if a job of CI has no row or has outgrown it, or if the rows exceed the budget. If all of a suite has run,
    /// also if one of its rows has no job.
    pub(crate) fn check(&self, whole_suite: Option<Suite>) -> Result<()> {
        let mut book = self.book();
        let mut complaints = Vec::new();
        for Entry { name, suite, size, .. } in book.entries.iter().filter(|entry| entry.suite != Suite::Long) {
            match book.costs.get(*suite, name) {
                None => {
                    let is_build = name.starts_with("build") || *suite == Suite::Tidy;
                    let place = if is_build { ", without target/" } else { "" };
                    complaints.push(format!("{name} has no row in {}: run it with --record{place}", costs::FILE));
                }
                Some(row) if row.is_outgrown_by(*size) => complaints.push(format!(
                    "{name} has {size} tests and steps, and its row in {} is of {}: run it with --record",
                    costs::FILE,
                    row.size
                )),
                Some(_) => {}
            }
        }
        if let Some(suite) = whole_suite {
            let has_run = |job: &&str| book.entries.iter().any(|entry| entry.suite == suite && entry.name == *job);
            let stale: Vec<String> = book.costs.jobs(suite).filter(|job| !has_run(job)).map(str::to_owned).collect();
            for job in stale {
                if self.is_recording {
                    book.costs = Costs::change(repo::root(), |costs| costs.remove(suite, &job))?;
                } else {
                    complaints.push(format!("{job} is no job any more: remove its row from {}", costs::FILE));
                }
            }
        }
        complaints.extend(book.costs.check_budget());
        ensure!(complaints.is_empty(), "costs:\n  {}", complaints.join("\n  "));
        Ok(())
    }

    fn book(&self) -> MutexGuard<'_, Book> {
        self.book.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

// === impl Entry ===

impl Entry {
    fn is_too_cheap_for_a_cold_build(&self) -> bool {
        self.cost.zip(self.recorded).is_some_and(|(cost, row)| cost.cpu < LEAST_OF_COLD_BUILD * row.cost.cpu)
    }
}

#[cfg(test)]
mod tests {
    use std::process::ExitStatus;

    use super::*;

    fn accounts(costs: Costs) -> Accounts {
        Accounts {
            calibration: Calibration::steady(),
            meter: None,
            is_recording: false,
            began: Instant::now(),
            book: Mutex::new(Book { costs, entries: Vec::new() }),
        }
    }

    /// Each row and each job is a name with a size.
    fn check(rows: &[(&str, usize)], jobs: &[(&str, usize)], whole_suite: Option<Suite>) -> String {
        let mut costs = Costs::default();
        for &(job, size) in rows {
            costs.set(Suite::Test, job, Row { cost: Cost { cpu: 1.0, idle_secs: 0.0 }, size });
        }
        let accounts = accounts(costs);
        for &(job, size) in jobs {
            let entry = Entry { size, ..accounts.entry(job, Suite::Test, Duration::ZERO, None) };
            accounts.enter(entry, true).unwrap();
        }
        accounts.check(whole_suite).err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_job_that_skips_is_not_recorded() {
        let mut accounts = accounts(Costs::default());
        accounts.is_recording = true;
        let ended = Ended {
            job: Job::of_command("job", Command::new("true")),
            status: ExitStatus::default(),
            output: "SKIP: needs Go\ntest result: ok. 1 passed; 0 failed\n".to_owned(),
            time: Duration::ZERO,
            is_overdue: false,
            usage: Some(Usage { cpu: Duration::ZERO, idle: Duration::ZERO }),
        };
        accounts.add(&ended).unwrap();
        assert_eq!(accounts.book().costs, Costs::default());
    }

    #[test]
    fn each_job_needs_a_row_and_each_row_a_job() {
        assert_eq!(check(&[("a", 1)], &[("a", 1)], Some(Suite::Test)), "");
        assert!(check(&[("a", 1)], &[("a", 1), ("new", 1)], None).contains("new has no row"));
        assert!(check(&[("a", 1), ("old", 1)], &[("a", 1)], Some(Suite::Test)).contains("old is no job any more"));
        assert_eq!(check(&[("a", 1), ("filtered away", 1)], &[("a", 1)], None), "");
    }

    #[test]
    fn a_new_step_must_be_recorded_and_a_few_more_unit_tests_need_not() {
        assert!(check(&[("mesh", 6)], &[("mesh", 7)], None).contains("mesh has 7 tests and steps"));
        assert_eq!(check(&[("lib", 50)], &[("lib", 55)], None), "");
        assert!(check(&[("lib", 50)], &[("lib", 56)], None).contains("is of 50: run it with --record"));
    }

    #[test]
    fn a_build_that_a_cache_has_helped_keeps_its_row() {
        let mut costs = Costs::default();
        costs.set(Suite::Test, "build", Row { cost: Cost { cpu: 1000.0, idle_secs: 0.0 }, size: 0 });
        let accounts = accounts(costs);
        let is_too_cheap = |name, secs| {
            let usage = Usage { cpu: Duration::from_secs(secs), idle: Duration::ZERO };
            accounts.entry(name, Suite::Test, Duration::ZERO, Some(usage)).is_too_cheap_for_a_cold_build()
        };
        assert!(is_too_cheap("build", 300));
        assert!(!is_too_cheap("build", 900));
        assert!(!is_too_cheap("a build without a row", 300));
    }
}
