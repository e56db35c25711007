//! The results of the tests, printed as they come.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use cli_support::output::{Tone, paint, print, visible};

/// Failures that are printed for a test without `--verbose`.
const SHOWN: usize = 8;

pub(super) struct Results {
    pub(super) done: Vec<TestResult>,
    total: usize,
    is_verbose: bool,
}

pub(super) struct TestResult {
    pub(super) name: String,
    pub(super) took: Duration,
    pub(super) verdict: Verdict,
}

pub(super) enum Verdict {
    Ran(Vec<Check>),
    /// With the reason.
    Skipped(String),
}

/// One action, and what was wrong with it.
pub(super) struct Check {
    pub(super) what: String,
    pub(super) failure: Option<String>,
}

// === impl Results ===

impl Results {
    pub(super) fn new(total: usize, is_verbose: bool) -> Self {
        Self { done: Vec::new(), total, is_verbose }
    }

    pub(super) fn add(&mut self, result: TestResult) -> Result<()> {
        let head = format!("[{}/{}] {}", self.done.len() + 1, self.total, result.name);
        let (failures, seconds) = (result.failures(), result.took.as_secs_f64());
        let mut text = match &result.verdict {
            Verdict::Skipped(reason) => format!("{} {head}: {reason}\n", paint(Tone::Doubtful, "skip")),
            Verdict::Ran(checks) if failures.is_empty() => {
                format!("{}   {head}: {} actions, {seconds:.1} s\n", paint(Tone::Good, "ok"), checks.len())
            }
            Verdict::Ran(checks) => {
                format!("{} {head}: {} of {} actions\n", paint(Tone::Bad, "FAIL"), failures.len(), checks.len())
            }
        };
        let shown = if self.is_verbose { failures.len() } else { failures.len().min(SHOWN) };
        text.extend(failures[..shown].iter().map(|failure| format!("       {}\n", visible(failure))));
        if shown < failures.len() {
            text += &format!("       and {} more: --verbose prints all\n", failures.len() - shown);
        }
        let passed = result.checks().iter().filter(|check| self.is_verbose && check.failure.is_none());
        text.extend(passed.map(|check| format!("       {}: as expected\n", visible(&check.what))));
        self.done.push(result);
        print(&text)
    }

    /// Prints the summary. A run in which nothing was tested is an error.
    pub(super) fn conclude(&self) -> Result<ExitCode> {
        let ran = self.done.iter().filter(|result| matches!(result.verdict, Verdict::Ran(_))).count();
        ensure!(ran > 0, "every selected test was skipped");
        let actions: usize = self.done.iter().map(|result| result.checks().len()).sum();
        let failed: Vec<_> =
            self.done.iter().filter(|result| !result.failures().is_empty()).map(|result| &*result.name).collect();
        let skipped = self.done.len() - ran;
        if failed.is_empty() {
            print(&format!("\nAll {ran} tests ({actions} actions) successful, {skipped} tests skipped\n"))?;
            return Ok(ExitCode::SUCCESS);
        }
        print(&format!("\n{}/{ran} tests failed, {skipped} tests skipped: {}\n", failed.len(), failed.join(", ")))?;
        Ok(ExitCode::FAILURE)
    }
}

// === impl TestResult ===

impl TestResult {
    fn checks(&self) -> &[Check] {
        match &self.verdict {
            Verdict::Ran(checks) => checks,
            Verdict::Skipped(_) => &[],
        }
    }

    pub(super) fn failures(&self) -> Vec<String> {
        self.checks().iter().filter_map(|check| Some(format!("{}: {}", check.what, check.failure.as_ref()?))).collect()
    }
}
