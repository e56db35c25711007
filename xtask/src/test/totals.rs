//! Counts the tests of all jobs. One that has not done its job never counts as passed.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};

use super::pool::Ended;

/// How many lines to keep of a panic's report.
const REPORT: usize = 12;
/// How many characters to keep of each line.
const WIDTH: usize = 800;

#[derive(Default)]
pub(super) struct Totals {
    passed: usize,
    failed: usize,
    /// How many tests have printed SKIP, and those lines.
    skipped: usize,
    skips: Vec<String>,
    /// The tests with `#[ignore]`, each with its reason.
    left_out: Vec<String>,
    /// How many steps on a running mesh have passed, and the names of those that `--step` has passed over.
    steps: usize,
    other_steps: BTreeSet<String>,
    /// The waits that have met their time limit only because the machine was busy.
    late: Vec<String>,
    /// The jobs that have failed, each with the first lines of its panics.
    reports: Vec<String>,
}

impl Totals {
    pub(super) fn add(&mut self, ended: &Ended) {
        let failed = self.add_output(&ended.job.name, &ended.output);
        if let Some(failure) = failure(ended) {
            // A binary may die before it prints its totals.
            self.failed += failed.max(1);
            self.reports.push(format!("{}: {failure}", ended.job.name));
            self.reports.extend(panics(&ended.output).map(|line| format!("  {line}")));
        }
    }

    /// Counts all in a job's output but its failures, whose number it returns.
    pub(super) fn add_output(&mut self, job: &str, output: &str) -> usize {
        let mut skipped = BTreeSet::new();
        let mut test = job;
        for line in output.lines() {
            if let Some(heading) = line.strip_prefix("---- ").and_then(|rest| rest.strip_suffix(" stdout ----")) {
                test = heading;
            } else if let Some(skip) = skip_in(line) {
                skipped.insert(test);
                self.skips.push(skip.to_owned());
            } else if let Some(wait) = line.strip_prefix("LATE ") {
                self.late.push(format!("{test}: {wait}"));
            } else if let Some((step, outcome)) = step_in(line) {
                self.steps += usize::from(outcome.starts_with("ok"));
                self.left_out
                    .extend(outcome.strip_prefix("ignored").map(|why| format!("step {step:?} of {test}{why}")));
                self.other_steps.extend((outcome == "not chosen").then(|| step.to_owned()));
            } else if let Some((test, why)) =
                line.strip_prefix("test ").and_then(|rest| rest.split_once(" ... ignored"))
            {
                self.left_out.push(format!("{test}{why}"));
            }
        }
        self.passed += count(output, "passed").saturating_sub(skipped.len());
        self.skipped += skipped.len();
        count(output, "failed")
    }

    /// Whether every test of the job has run and passed.
    pub(super) fn is_clean(ended: &Ended) -> bool {
        failure(ended).is_none() && ended.output.lines().all(|line| skip_in(line).is_none())
    }

    /// How many tests and steps of the job have passed.
    pub(super) fn size(ended: &Ended) -> usize {
        let mut totals = Self::default();
        totals.add_output(&ended.job.name, &ended.output);
        totals.passed + totals.steps
    }

    pub(super) fn print(&self) {
        let Self { passed, failed, skipped, skips, left_out, steps, late, reports, .. } = self;
        late.iter().for_each(|wait| println!("late on a busy machine: {wait}"));
        skips.iter().for_each(|skip| println!("{skip}"));
        left_out.iter().for_each(|test| println!("left out: {test}"));
        println!("{passed} passed with {steps} steps, {failed} failed, {skipped} skipped, {} left out", left_out.len());
        if *failed > 0 {
            // Thousands of lines may follow a failure, so its report is repeated at the end.
            println!("why tests failed:");
            reports.iter().for_each(|line| println!("  {line}"));
        }
    }

    pub(super) fn has_steps(&self) -> bool {
        self.steps > 0
    }

    /// Fails unless a step has run.
    pub(super) fn check_step(&self, name: &str) -> Result<()> {
        let others: Vec<&str> = self.other_steps.iter().map(String::as_str).collect();
        ensure!(self.has_steps(), "the chosen tests have no step {name:?}; their steps are: {}", others.join("; "));
        Ok(())
    }

    /// A skip fails the run unless it is excused.
    pub(super) fn check(&self, is_excused: impl Fn(&str) -> bool) -> Result<()> {
        let Self { passed, failed, skips, .. } = self;
        ensure!(*failed == 0, "{failed} tests failed");
        ensure!(skips.iter().all(|skip| is_excused(skip)), "tests were skipped although this is a full run as root");
        ensure!(*passed > 0, "no test ran");
        Ok(())
    }
}

/// Why a job has failed. Its exit status does not suffice: a test can end the process with 0 before the others have run.
fn failure(ended: &Ended) -> Option<String> {
    let passed = count(&ended.output, "passed");
    if ended.is_overdue {
        Some(format!("it hangs, and was ended after {} s", ended.time.as_secs()))
    } else if !ended.status.success() {
        Some(ended.status.to_string())
    } else if passed != ended.job.tests {
        Some(format!("it ended with status 0, but reports {passed} of its {} tests as passed", ended.job.tests))
    } else {
        None
    }
}

/// The report of a skip, which may follow what a test has printed without a newline.
fn skip_in(line: &str) -> Option<&str> {
    let start = if line.starts_with("SKIP") { 0 } else { line.find("SKIP ")? };
    Some(&line[start..])
}

/// The name and the outcome of a step, which may follow what the step has printed without a newline.
fn step_in(line: &str) -> Option<(&str, &str)> {
    let (before, outcome) = line.rsplit_once(" ... ")?;
    let (_, name) = before.split_once("step ").filter(|_| !line.starts_with("test "))?;
    Some((name, outcome))
}

/// The number before a word in the last line such as `test result: ok. 3 passed; 0 failed`.
fn count(output: &str, word: &str) -> usize {
    let result = output.lines().rev().find_map(|line| line.strip_prefix("test result: ")).unwrap_or_default();
    let number = |part: &str| part.strip_suffix(word)?.split_whitespace().last()?.parse().ok();
    result.split(';').find_map(number).unwrap_or(0)
}

/// The first lines of each panic, and of each error of the compiler.
fn panics(output: &str) -> impl Iterator<Item = String> {
    let mut open = 0_usize;
    let is_kept = move |line: &&str| {
        open = match *line {
            "" | "stack backtrace:" => 0,
            _ if line.starts_with("error") || (line.starts_with("thread '") && line.contains(" panicked at ")) => {
                REPORT
            }
            _ => open.saturating_sub(1),
        };
        open > 0
    };
    output.lines().filter(is_kept).map(|line| line.chars().take(WIDTH).collect())
}

#[cfg(test)]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, ExitStatus};
    use std::time::Duration;

    use super::super::jobs::Job;
    use super::*;

    const ONE_PASSED: &str = "test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out";

    /// Of jobs that have this many tests, each with its exit code and its output.
    fn totals(tests: usize, jobs: &[(i32, &[&str])]) -> Totals {
        let mut totals = Totals::default();
        for (code, lines) in jobs {
            totals.add(&Ended {
                job: Job { tests, ..Job::of_command("job", Command::new("true")) },
                status: ExitStatus::from_raw(code << 8),
                output: lines.join("\n"),
                time: Duration::ZERO,
                is_overdue: false,
                usage: None,
            });
        }
        totals
    }

    #[test]
    fn a_test_that_skips_or_is_left_out_has_not_passed() {
        let output = [
            "test older ... ignored, needs --long",
            "---- netlink stdout ----",
            "SKIP netlink: needs root",
            "SKIP: and a kernel",
            "test result: ok. 3 passed; 0 failed; 1 ignored; 0 measured; 0 filtered out; finished in 0.00s",
        ];
        let run = || totals(3, &[(0, &output)]);
        assert_eq!((run().passed, run().skipped), (2, 1));
        assert_eq!(run().left_out, ["older, needs --long"]);
        assert!(run().check(|_| true).is_ok() && run().check(|_| false).is_err());
    }

    #[test]
    fn a_skip_counts_wherever_it_begins_in_a_line() {
        let skipped = totals(1, &[(0, &["waiting ... SKIP netlink: needs root", ONE_PASSED])]);
        assert_eq!(skipped.passed, 0);
        assert_eq!(skipped.skips, ["SKIP netlink: needs root"]);
        let of_go = totals(1, &[(0, &["    --- SKIP: TestOfAnotherProject (0.00s)", ONE_PASSED])]);
        assert_eq!(of_go.passed, 1);
    }

    #[test]
    fn a_binary_that_ends_with_0_before_all_its_tests_have_passed_has_failed() {
        assert_eq!(totals(1, &[(0, &[ONE_PASSED])]).failed, 0);
        assert_eq!(totals(2, &[(0, &[ONE_PASSED])]).failed, 1);
        let early = totals(2, &[(0, &["test first ... FAILED"])]);
        assert_eq!(early.reports, ["job: it ended with status 0, but reports 0 of its 2 tests as passed"]);
    }

    #[test]
    fn failures_add_up_and_a_job_that_dies_is_one() {
        let output = [
            "thread 'chaos' (7) panicked at it/chaos.rs:16:34:",
            "agent-killed did not pass",
            "stack backtrace:",
            "   0: a frame",
            "test result: FAILED. 2 passed; 4 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s",
        ];
        let totals = totals(6, &[(101, &output), (1, &[])]);
        assert_eq!((totals.passed, totals.failed), (2, 5));
        assert_eq!(totals.reports[2..], ["  agent-killed did not pass", "job: exit status: 1"]);
        assert!(totals.check(|_| true).is_err());
    }

    #[test]
    fn a_step_that_no_test_has_is_an_error_that_names_the_others() {
        let error = totals(1, &[(0, &["step refusals ... not chosen", ONE_PASSED])]).check_step("refusal").unwrap_err();
        assert!(error.to_string().ends_with("their steps are: refusals"), "{error}");
        totals(1, &[(0, &["step refusals ... ok, 1.0 s", ONE_PASSED])]).check_step("refusals").unwrap();
        totals(1, &[(0, &["waiting...step refusals ... ok, 1.0 s", ONE_PASSED])]).check_step("refusals").unwrap();
    }
}
