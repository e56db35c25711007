//! Runs jobs side by side as [`schedule`] decides, and collects the output of each.

use std::io::{Read, Seek};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::jobs::Job;
use super::meter::{Account, Kind, Meter, Usage};
use super::schedule::{self, Demand, Room};

/// A job starts with a burst of work. The next one waits this long, so that the burst shows in the stall.
const SETTLE: Duration = Duration::from_secs(1);
/// After this long without news, the running jobs are named.
const QUIET: Duration = Duration::from_secs(300);
/// How often a job is asked whether it has ended.
const POLL: Duration = Duration::from_millis(20);

pub(super) struct Pool<'a> {
    pub(super) room: Room,
    pub(super) meter: Option<&'a Meter>,
    pub(super) demand: &'a dyn Fn(&Job) -> Demand,
    /// After how long a job counts as hung, if that can be told.
    pub(super) limit: &'a dyn Fn(&Job) -> Option<Duration>,
}

/// A job that has ended.
pub(super) struct Ended {
    pub(super) job: Job,
    pub(super) status: ExitStatus,
    pub(super) output: String,
    pub(super) time: Duration,
    /// It was ended at its limit.
    pub(super) is_overdue: bool,
    pub(super) usage: Option<Usage>,
}

enum Event {
    Ended { name: String, result: Result<Box<Ended>> },
    Prepared(Result<Vec<Job>>),
}

/// The share of the time in which tests have lately waited for a CPU.
struct Stall {
    share: f64,
    total: Duration,
    read_at: Instant,
}

// === impl Pool ===

impl Pool<'_> {
    /// Runs the jobs. Meanwhile `prepare` builds what further jobs need, and returns those.
    ///
    /// After an error no job starts, and those that run are waited for and reported.
    pub(super) fn run(
        &self,
        mut waiting: Vec<Job>,
        prepare: impl FnOnce() -> Result<Vec<Job>> + Send,
        mut report: impl FnMut(Ended) -> Result<()>,
    ) -> Result<()> {
        let meter = self.meter;
        let (sender, events) = mpsc::channel();
        std::thread::scope(|scope| {
            let prepared = sender.clone();
            scope.spawn(move || prepared.send(Event::Prepared(prepare())).ok());
            let mut is_preparing = true;
            let mut running: Vec<(String, Demand)> = Vec::new();
            let mut stall = Stall { share: 0.0, total: Duration::ZERO, read_at: Instant::now() };
            let mut last_news = Instant::now();
            let mut outcome = Ok(());
            while is_preparing || !waiting.is_empty() || !running.is_empty() {
                stall.update(meter.map_or(Duration::ZERO, Meter::stall_of_tests));
                let wanted: Vec<Demand> = waiting.iter().map(self.demand).collect();
                let taken: Vec<Demand> = running.iter().map(|(_, demand)| *demand).collect();
                let mut pause = SETTLE;
                if let Some(index) = schedule::next(&wanted, &taken, self.room, stall.share) {
                    let job = waiting.remove(index);
                    running.push((job.name.clone(), wanted[index]));
                    pause = SETTLE.min(Duration::from_secs_f64(wanted[index].seconds.min(60.0) / 10.0));
                    let sender = sender.clone();
                    let limit = (self.limit)(&job);
                    scope.spawn(move || {
                        let name = job.name.clone();
                        sender.send(Event::Ended { name, result: run_one(job, meter, limit).map(Box::new) }).ok();
                    });
                }
                match events.recv_timeout(pause) {
                    Ok(Event::Ended { name, result }) => {
                        running.retain(|(other, _)| *other != name);
                        last_news = Instant::now();
                        outcome = outcome.and(result.and_then(|ended| report(*ended)));
                    }
                    Ok(Event::Prepared(jobs)) => {
                        is_preparing = false;
                        outcome = outcome.and(jobs.map(|jobs| waiting.extend(jobs)));
                    }
                    Err(RecvTimeoutError::Timeout) if last_news.elapsed() > QUIET => {
                        let names = running.iter().map(|(name, _)| name.as_str());
                        let names: Vec<&str> = names.chain(is_preparing.then_some("a build")).collect();
                        println!("still running: {}", names.join(", "));
                        last_news = Instant::now();
                    }
                    Err(_) => {}
                }
                if outcome.is_err() {
                    waiting.clear();
                }
            }
            outcome
        })
    }
}

// === impl Stall ===

impl Stall {
    fn update(&mut self, total: Duration) {
        let elapsed = self.read_at.elapsed();
        if elapsed >= SETTLE / 2 {
            self.share = total.saturating_sub(self.total).div_duration_f64(elapsed);
            self.total = total;
            self.read_at = Instant::now();
        }
    }
}

pub(super) fn run_one(mut job: Job, meter: Option<&Meter>, limit: Option<Duration>) -> Result<Ended> {
    // A pipe would stay open for as long as any process lives that the job has left behind.
    let mut file = tempfile::tempfile().context("create a file for the output of a test")?;
    let account = meter.map(|meter| meter.open(Kind::Test)).transpose()?;
    if let Some(account) = &account {
        job.command = account.charge(&job.command);
    }
    job.command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?);
    let started = Instant::now();
    let mut child = job.command.spawn().with_context(|| format!("start {}", job.name))?;
    let is_overdue = !ends_within(&mut child, account.as_ref(), limit.unwrap_or(Duration::MAX))?;
    if is_overdue {
        child.kill()?;
    }
    let status = child.wait()?;
    let time = started.elapsed();
    let usage = account.map(|account| account.close()).transpose()?;
    let mut output = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut output))?;
    Ok(Ended { job, status, output: String::from_utf8_lossy(&output).into_owned(), time, is_overdue, usage })
}

/// The time in which the job waits for a CPU does not count, so a busy machine makes no job hang.
fn ends_within(child: &mut Child, account: Option<&Account>, limit: Duration) -> Result<bool> {
    let started = Instant::now();
    let queued = || account.map_or(Duration::ZERO, Account::queued);
    while child.try_wait()?.is_none() {
        if started.elapsed().checked_sub(limit).is_some_and(|excess| excess > queued()) {
            return Ok(false);
        }
        std::thread::sleep(POLL);
    }
    Ok(true)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use anyhow::bail;

    use super::super::calibration::Unit;
    use super::super::costs::Cost;
    use super::*;

    /// Returns the exit codes of the jobs that were reported, and the result of the run.
    fn run(jobs: Vec<Job>, prepare: impl FnOnce() -> Result<Vec<Job>> + Send) -> (Vec<Option<i32>>, Result<()>) {
        let cost = Cost { cpu: 0.1, idle_secs: 1.0 };
        let demand = |job: &Job| Demand::new(Some(cost), Unit(Duration::from_secs(1)), job.is_alone);
        let mut codes = Vec::new();
        let pool = Pool { room: Room { cores: 1.0, jobs: 4 }, meter: None, demand: &demand, limit: &|_| None };
        let result = pool.run(jobs, prepare, |ended| {
            codes.push(ended.status.code());
            Ok(())
        });
        (codes, result)
    }

    #[test]
    fn a_job_that_is_prepared_later_meets_one_that_runs() {
        let folder = tempfile::tempdir().unwrap();
        let meet = |own: &str, other: &str| {
            let mut command = Command::new("timeout");
            let script = format!("touch {own}; until [ -e {other} ]; do sleep 0.1; done");
            command.current_dir(&folder).args(["60", "sh", "-c", &script]);
            Job::of_command(own, command)
        };
        let later = meet("b", "a");
        let (codes, result) = run(vec![meet("a", "b")], || Ok(vec![later]));
        result.unwrap();
        assert_eq!(codes, [Some(0); 2]);
    }

    #[test]
    fn a_job_that_hangs_is_ended_and_keeps_its_output() {
        let mut command = Command::new("sh");
        command.args(["-c", "echo begun; exec sleep 600"]);
        let ended = run_one(Job::of_command("hangs", command), None, Some(Duration::from_secs(2))).unwrap();
        assert!(ended.is_overdue);
        assert_eq!(ended.output, "begun\n");
    }

    #[test]
    fn a_build_that_fails_ends_the_run_and_the_running_job_is_still_reported() {
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 1; exit 3"]);
        let (codes, result) = run(vec![Job::of_command("runs", command)], || bail!("it does not compile"));
        assert_eq!(result.unwrap_err().to_string(), "it does not compile");
        assert_eq!(codes, [Some(3)]);
    }
}
