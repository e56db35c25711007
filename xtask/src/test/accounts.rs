//! Measures the jobs of one run, compares them with their rows in `tests/costs.tsv`, and records them on request.

use std::process::{Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::calibration::Calibration;
use super::costs::{self, Cost, Costs, Suite};
use super::jobs::Job;
use super::meter::{Kind, Meter, Usage};
use super::pool::Ended;
use super::schedule::Demand;
use super::totals::Totals;
use crate::repo;

/// How many of the most expensive jobs are shown.
const SHOWN: usize = 10;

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
    /// Its row when the run began.
    recorded: Option<Cost>,
}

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
        let cost = [job.suite, Suite::Test, Suite::Peers].into_iter().find_map(|suite| costs.get(suite, &job.name));
        Demand::new(cost, self.calibration.lately(), job.is_alone)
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
        self.enter(build.name, build.suite, began.elapsed(), usage, build.is_cold)?;
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// A job that has failed or skipped, or that a filter has thinned out, costs less than its row should say.
    pub(super) fn add(&self, ended: &Ended) -> Result<()> {
        let Ended { job, time, usage, .. } = ended;
        self.enter(&job.name, job.suite, *time, *usage, Totals::is_clean(ended) && job.is_whole)
    }

    /// Only a run that `is_typical` is recorded.
    fn enter(&self, name: &str, suite: Suite, time: Duration, usage: Option<Usage>, is_typical: bool) -> Result<()> {
        let unit = self.calibration.since(Instant::now() - time);
        let cost = usage.map(|usage| Cost { cpu: unit.count(usage.cpu), idle_secs: usage.idle.as_secs_f64() });
        let mut book = self.book();
        let recorded = book.costs.get(suite, name);
        book.entries.push(Entry { name: name.to_owned(), suite, time, cost, recorded });
        if let Some(cost) = cost.filter(|_| self.is_recording && is_typical) {
            book.costs.set(suite, name, cost);
            book.costs.write(repo::root())?;
        }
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
            if let Some((cost, row)) = cost.zip(*recorded).filter(|(cost, row)| cost.far_exceeds(*row)) {
                let show = |cost: Cost| format!("{:.0} units and {:.0} s idle", cost.cpu, cost.idle_secs);
                println!("far more than its row: {name} took {}, not {}", show(cost), show(row));
            }
        }
        println!("{}", book.costs.use_of_budget());
    }

    /// Fails if a job of CI has no row, or the rows exceed the budget. If all of a suite has run, also if one of its rows
    /// has no job.
    pub(crate) fn check(&self, whole_suite: Option<Suite>) -> Result<()> {
        let mut book = self.book();
        let mut complaints = Vec::new();
        for Entry { name, suite, .. } in book.entries.iter().filter(|entry| entry.suite != Suite::Long) {
            if book.costs.get(*suite, name).is_none() {
                let place = if name.starts_with("build") || *suite == Suite::Tidy { ", without target/" } else { "" };
                complaints.push(format!("{name} has no row in {}: run it with --record{place}", costs::FILE));
            }
        }
        if let Some(suite) = whole_suite {
            let has_run = |job: &&str| book.entries.iter().any(|entry| entry.suite == suite && entry.name == *job);
            let stale: Vec<String> = book.costs.jobs(suite).filter(|job| !has_run(job)).map(str::to_owned).collect();
            for job in stale {
                if self.is_recording {
                    book.costs.remove(suite, &job);
                    book.costs.write(repo::root())?;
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

    fn check(rows: &[&str], jobs: &[&str], whole_suite: Option<Suite>) -> String {
        let mut costs = Costs::default();
        rows.iter().for_each(|job| costs.set(Suite::Test, job, Cost { cpu: 1.0, idle_secs: 0.0 }));
        let accounts = accounts(costs);
        jobs.iter().for_each(|job| accounts.enter(job, Suite::Test, Duration::ZERO, None, true).unwrap());
        accounts.check(whole_suite).err().map(|error| error.to_string()).unwrap_or_default()
    }

    #[test]
    fn a_job_that_skips_is_not_recorded() {
        let mut accounts = accounts(Costs::default());
        accounts.is_recording = true;
        let ended = Ended {
            job: Job::of_command("job", Command::new("true")),
            status: ExitStatus::default(),
            output: "SKIP: needs Go\n".to_owned(),
            time: Duration::ZERO,
            usage: Some(Usage { cpu: Duration::ZERO, idle: Duration::ZERO }),
        };
        accounts.add(&ended).unwrap();
        assert_eq!(accounts.book().costs, Costs::default());
    }

    #[test]
    fn each_job_needs_a_row_and_each_row_a_job() {
        assert_eq!(check(&["a"], &["a"], Some(Suite::Test)), "");
        assert!(check(&["a"], &["a", "new"], None).contains("new has no row"));
        assert!(check(&["a", "old"], &["a"], Some(Suite::Test)).contains("old is no job any more"));
        assert_eq!(check(&["a", "filtered away"], &["a"], None), "");
    }
}
