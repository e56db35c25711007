//! Where the time of a run went.

use std::time::{Duration, Instant};

/// How many of the slowest jobs are shown.
const SHOWN: usize = 10;

pub(super) struct Times {
    stage_began: Instant,
    stages: Vec<(Duration, &'static str)>,
    jobs: Vec<(Duration, String)>,
}

impl Times {
    pub(super) fn start() -> Self {
        Self { stage_began: Instant::now(), stages: Vec::new(), jobs: Vec::new() }
    }

    pub(super) fn end_stage(&mut self, name: &'static str) {
        self.stages.push((std::mem::replace(&mut self.stage_began, Instant::now()).elapsed(), name));
    }

    pub(super) fn add_job(&mut self, name: String, time: Duration) {
        self.jobs.push((time, name));
    }

    pub(super) fn print(mut self) {
        let line = |time: &Duration, name: &str| println!("{:6} s  {name}", time.as_secs());
        self.jobs.sort();
        println!("slowest:");
        self.jobs.iter().rev().take(SHOWN).for_each(|(time, name)| line(time, name));
        println!("test: {} s", self.stages.iter().map(|(time, _)| time).sum::<Duration>().as_secs());
        self.stages.iter().for_each(|(time, name)| line(time, name));
    }
}
