//! One run of tests on this machine: builds what they need, runs them, and judges the result.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::process::Command;

use anyhow::{Result, ensure};

use super::accounts::{Accounts, Build};
use super::binaries::{self, Binary};
use super::costs::Suite;
use super::jobs::{Choice, Job};
use super::needs::{self, Need};
use super::pool::Pool;
use super::progress::{self, Progress};
use super::schedule::Room;
use super::totals::Totals;
use super::{census, warmth};
use crate::{kubernetes, peers, released, repo, setup, web};

/// Each job may have a mesh of a dozen processes, so memory sets a limit too.
const JOBS_PER_CORE: usize = 4;

pub(super) struct Session<'a> {
    pub(super) choice: Choice<'a>,
    /// What needs root or minutes is skipped.
    pub(super) is_quick: bool,
    pub(super) is_recording: bool,
    pub(super) most_jobs: Option<NonZero<usize>>,
    /// Only this step runs.
    pub(super) step: Option<&'a str>,
    /// The run proves nothing unless a step runs.
    pub(super) wants_steps: bool,
}

impl Session<'_> {
    pub(super) fn run(&self) -> Result<()> {
        setup::run(setup::Purpose::Test)?;
        let accounts = Accounts::open(self.is_recording)?;
        let mut totals = Totals::default();
        let progress = self.choice.is_long().then(|| Progress::open(self.options())).transpose()?;

        let is_cold = !warmth::has_built(&repo::target());
        let build = |name, command, is_in_background| {
            binaries::read(&accounts.build(Build { name, suite: Suite::Test, command, is_cold, is_in_background })?)
        };
        let build_all = |is_in_background| build("build: test binaries", binaries::build_all(), is_in_background);
        let mut built = build("build: programs and integration tests", binaries::build_first(), false)?;
        let is_whole = self.choice.filter.is_none() && self.choice.job_names.is_empty() && !self.is_about_steps();
        if is_whole && self.choice.suite == Some(Suite::Test) {
            // Integration tests wait much, and leave the compiler time for the other tests.
            let first = self.jobs(built.iter().filter(|binary| binary.is_of_integration_tests()));
            self.run_jobs(&accounts, &mut totals, None, first, || {
                built = build_all(true)?;
                Ok(self.jobs(built.iter().filter(|binary| !binary.is_of_integration_tests())))
            })?;
        } else {
            // Only integration tests have steps.
            if self.is_about_steps() {
                built.retain(Binary::is_of_integration_tests);
            } else {
                built = build_all(false)?;
            }
            let mut jobs = self.jobs(&built);
            if let Some(progress) = &progress {
                jobs.retain(|job| !has_passed_before(job, progress, &mut totals));
            }
            self.prepare(&mut jobs)?;
            // Long tests measure time, so nothing is built beside them.
            let (later, first): (Vec<Job>, _) =
                jobs.into_iter().partition(|job| job.needs.contains(&Need::Go) && !self.choice.is_long());
            self.run_jobs(&accounts, &mut totals, progress.as_ref(), first, || {
                if !later.is_empty() {
                    self.build_go_programs(&accounts)?;
                }
                Ok(later)
            })?;
        }

        for binary in &built {
            totals.add_output(&binary.name, &self.choice.left_out(binary)?);
        }
        accounts.print();
        print_inherited();
        totals.print();
        // In CI, missing Go has already ended this run.
        let may_lack_go = !self.choice.is_long() && peers::check_go().is_err();
        totals.check(|skip| self.is_quick || (may_lack_go && skip.ends_with("with Go)")))?;
        self.step.map_or(Ok(()), |step| totals.check_step(step))?;
        ensure!(!self.wants_steps || totals.has_steps(), "the chosen tests have no steps");
        // Such a run builds only some of the tests, and runs them in another form than their rows describe.
        if !self.is_about_steps() {
            check_needs(&built)?;
            census::check(repo::root(), &built)?;
            accounts.check(self.choice.suite.filter(|suite| is_whole && *suite != Suite::Long))?;
        }
        progress.map_or(Ok(()), Progress::forget)
    }

    fn is_about_steps(&self) -> bool {
        self.step.is_some() || self.wants_steps
    }

    /// What makes this run another one than a second on the same sources.
    fn options(&self) -> String {
        let Choice { filter, job_names, variables, .. } = &self.choice;
        // `--jobs 1` is how a failed job is tried again.
        let variables: Vec<_> = variables.iter().filter(|(name, _)| *name != "RUST_TEST_THREADS").collect();
        format!("{filter:?} {job_names:?} {variables:?} {}", self.is_recording)
    }

    fn jobs<'b>(&self, binaries: impl IntoIterator<Item = &'b Binary>) -> Vec<Job> {
        binaries.into_iter().flat_map(|binary| self.choice.jobs(binary)).collect()
    }

    /// Installs and builds what these jobs need, except the Go programs of CI.
    fn prepare(&self, jobs: &mut [Job]) -> Result<()> {
        let mut needs: BTreeSet<Need> = jobs.iter().flat_map(|job| job.needs.iter().copied()).collect();
        // No run on a clean checkout shows an incomplete entry of a long test, so those get all the common programs.
        if self.choice.is_long() && needs.iter().any(|need| need.is_peer()) {
            needs.extend([Need::Go, Need::Kubernetes]);
        }
        for need in needs {
            let variable = match (need, self.choice.is_long(), self.is_quick) {
                (Need::Kubernetes, _, false) => kubernetes::install().map(|()| None)?,
                (Need::Go, true, _) => peers::build().map(|_| None)?,
                (Need::SlowGo, true, _) => peers::build_slow().map(|_| None)?,
                (Need::Release, true, false) => repo::build_release().map(|()| None)?,
                (Need::Released, true, false) => Some(("CAUSEWAY_TEST_RELEASED", released::build_packages()?.into())),
                (Need::Nodes, true, false) => kubernetes::install_for_upgrades().map(|()| None)?,
                (Need::Kernels, true, false) => Some(("CAUSEWAY_TEST_KERNELS", setup::fetch_kernels()?.into())),
                (Need::Browser, true, _) => Some(("PATH", web::install_browser()?)),
                _ => None,
            };
            for job in jobs.iter_mut().filter(|job| job.needs.contains(&need)) {
                job.command.envs(variable.clone());
            }
        }
        Ok(())
    }

    fn build_go_programs(&self, accounts: &Accounts) -> Result<()> {
        let mut command = Command::new(repo::target().join("debug/xtask"));
        command.arg("peers");
        let is_cold = self.is_recording && peers::check_go().is_ok() && !peers::binary("interop-cilium").exists();
        // Go's own cache is outside of the checkout, and may be full.
        let empty_cache = tempfile::tempdir_in(repo::target())?;
        command.envs(is_cold.then(|| ("GOCACHE", empty_cache.path())));
        let name = "build: Go programs";
        accounts.build(Build { name, suite: Suite::Peers, command, is_cold, is_in_background: true })?;
        Ok(())
    }

    fn run_jobs(
        &self,
        accounts: &Accounts,
        totals: &mut Totals,
        progress: Option<&Progress>,
        first: Vec<Job>,
        prepare: impl FnOnce() -> Result<Vec<Job>> + Send,
    ) -> Result<()> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let room = Room { cores: cores as f64, jobs: self.most_jobs.map_or(cores * JOBS_PER_CORE, usize::from) };
        // A row says little about a run that starts a mesh for each step.
        let limit = |job: &Job| accounts.limit(job).filter(|_| !self.wants_steps);
        let pool = Pool { room, meter: accounts.meter(), demand: &|job| accounts.demand(job), limit: &limit };
        pool.run(first, prepare, |ended| {
            println!("=== {}: {} s\n{}", ended.job.name, ended.time.as_secs(), ended.output);
            totals.add(&ended);
            if let Some(progress) = progress.filter(|_| Totals::is_clean(&ended)) {
                progress.note_passed(&ended.job.name, &ended.output)?;
            }
            accounts.add(&ended)
        })
    }
}

/// Names only, because the values may be secrets.
fn print_inherited() {
    let names = std::env::vars_os().map(|(name, _)| name.to_string_lossy().into_owned());
    for name in names.filter(|name| progress::is_read_by_tests(name)) {
        println!("the environment sets {name}, which may change what the tests prove");
    }
}

fn has_passed_before(job: &Job, progress: &Progress, totals: &mut Totals) -> bool {
    let Some(output) = progress.passed(&job.name) else { return false };
    println!("=== {}: has passed in an earlier run on these sources", job.name);
    totals.add_output(&job.name, &output);
    true
}

/// After a test is renamed, an entry that still has the old name would put it into the wrong suite.
fn check_needs(binaries: &[Binary]) -> Result<()> {
    let names = binaries.iter().flat_map(|binary| binary.tests.iter().map(|test| binary.full_name(test)));
    let names: Vec<String> = names.collect();
    let unused: Vec<&str> = needs::unused(&names).collect();
    ensure!(unused.is_empty(), "xtask/src/test/needs.rs has entries that name no test: {}", unused.join(", "));
    Ok(())
}
