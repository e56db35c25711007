//! Runs jobs side by side, and collects the output of each.

use std::io::{Read, Seek};
use std::num::NonZero;
use std::process::{ExitStatus, Stdio};
use std::sync::{Mutex, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use super::jobs::{Job, Lane};
use super::times::Times;

/// A job that has ended.
pub(super) struct Ended {
    pub(super) name: String,
    pub(super) status: ExitStatus,
    pub(super) output: String,
    pub(super) time: Duration,
}

/// `width` is how many jobs of [`Lane::Waiting`] run at once.
pub(super) fn run(
    jobs: Vec<Job>,
    width: Option<NonZero<usize>>,
    times: &mut Times,
    mut report: impl FnMut(&Ended),
) -> Result<()> {
    let width = width.map_or_else(|| std::thread::available_parallelism().map_or(1, usize::from) + 1, usize::from);
    let (alone, shared): (Vec<_>, Vec<_>) = jobs.into_iter().partition(|job| job.lane == Lane::Alone);
    let (waiting, computing) = shared.into_iter().partition(|job| job.lane == Lane::Waiting);
    for (stage, queues) in
        [("side by side", vec![(waiting, width), (computing, 1)]), ("tests that run alone", vec![(alone, 1)])]
    {
        work_off(queues, |ended| {
            report(&ended);
            times.add_job(ended.name, ended.time);
        })?;
        times.end_stage(stage);
    }
    Ok(())
}

/// Each queue has its own number of workers.
fn work_off(queues: Vec<(Vec<Job>, usize)>, mut report: impl FnMut(Ended)) -> Result<()> {
    let queues: Vec<_> = queues.into_iter().map(|(jobs, workers)| (Mutex::new(jobs.into_iter()), workers)).collect();
    let (sender, ended) = mpsc::channel();
    std::thread::scope(|scope| {
        for queue in queues.iter().flat_map(|(queue, workers)| std::iter::repeat_n(queue, *workers)) {
            let (sender, next) = (sender.clone(), || queue.lock().ok()?.next());
            scope.spawn(move || std::iter::from_fn(next).try_for_each(|job| sender.send(run_one(job)).ok()));
        }
        drop(sender);
        ended.into_iter().try_for_each(|ended| ended.map(&mut report))
    })
}

fn run_one(Job { name, mut command, .. }: Job) -> Result<Ended> {
    // A pipe would stay open for as long as any process lives that the job has left behind.
    let mut file = tempfile::tempfile().context("create a file for the output of a test")?;
    command.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?);
    let started = Instant::now();
    let status = command.status().with_context(|| format!("start {name}"))?;
    let mut output = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut output))?;
    Ok(Ended { name, status, output: String::from_utf8_lossy(&output).into_owned(), time: started.elapsed() })
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn waiting_jobs_meet_and_one_that_runs_alone_comes_after_them() {
        let folder = tempfile::tempdir().unwrap();
        let job = |lane, script: &str| {
            let mut command = Command::new("timeout");
            command.current_dir(&folder).args(["60", "sh", "-c", script]);
            Job { name: script.to_owned(), command, lane }
        };
        let meet = |own, other| format!("touch {own}; until [ -e {other} ]; do sleep 0.1; done; touch {own}.end");
        let jobs = vec![
            job(Lane::Alone, "[ -e a.end -a -e b.end ]"),
            job(Lane::Waiting, &meet("a", "b")),
            job(Lane::Waiting, &meet("b", "a")),
        ];
        let mut codes = Vec::new();
        run(jobs, NonZero::new(2), &mut Times::start(), |ended| codes.push(ended.status.code())).unwrap();
        assert_eq!(codes, [Some(0); 3]);
    }
}
