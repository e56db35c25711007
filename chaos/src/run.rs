//! What a scenario may use while it runs: the mesh, the probes, and the log of what it does.

mod hurry;
mod nodes;

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::TimeLimit;
use testbed::demo::{Demo, dump};

use crate::checks::{Affected, Check, ExpectedLoss, Traffic};
use crate::consistency;
use crate::figures::Figures;
use crate::probes::Probes;
use crate::timeline::{EntryKind, Timeline};

/// How long after a repair the kernels may differ from the stores.
const CONVERGE: Duration = Duration::from_secs(5);

/// One scenario that is under way.
pub(crate) struct Run {
    pub(crate) demo: Demo,
    pub(crate) probes: Probes,
    pub(crate) traffic: Traffic,
    pub(crate) figures: Figures,
    pub(crate) timeline: Timeline,
    /// Checks of the scenario's own.
    pub(crate) checks: Vec<Check>,
    /// Full counts and times.
    long: bool,
    /// Started by the last repair.
    repaired: Option<TimeLimit>,
    /// How many signs there are that the fault was real.
    evidence: usize,
}

// === impl Run ===

impl Run {
    pub(crate) fn new(demo: Demo, long: bool) -> Self {
        Self {
            demo,
            probes: Probes::default(),
            traffic: Traffic::default(),
            figures: Figures::default(),
            timeline: Timeline::new(),
            checks: Vec::new(),
            long,
            repaired: None,
            evidence: 0,
        }
    }

    /// Logs that something is about to be broken.
    pub(crate) fn inject(&mut self, what: impl Into<String>) {
        self.timeline.add(EntryKind::Inject, what);
    }

    /// Logs a sign that it is broken. A scenario without any fails: its fault was not tried.
    pub(crate) fn evidence(&mut self, what: impl Into<String>) {
        self.evidence += 1;
        self.timeline.add(EntryKind::Evidence, what);
    }

    /// Logs a line of a process's status.
    pub(crate) fn log_status(&mut self, line: impl Into<String>) {
        self.timeline.add(EntryKind::Said, line);
    }

    /// Logs a repair. The mesh must converge within 5 s of the last one.
    pub(crate) fn repaired(&mut self, what: impl Into<String>) {
        self.timeline.add(EntryKind::Heal, what);
        self.repaired = Some(TimeLimit::new(CONVERGE));
    }

    /// Adds a check of the scenario's own, which has passed.
    pub(crate) fn passed(&mut self, name: &str, detail: impl Into<String>) {
        let detail = detail.into();
        self.timeline.add(EntryKind::Check, format!("{name}: {detail}"));
        self.checks.push(Check::new(name, Ok(detail)));
    }

    /// From now on losses on these paths are no failure: the fault means them.
    pub(crate) fn expect_loss(&mut self, affected: Affected) {
        self.traffic.expected_losses.push(ExpectedLoss { affected, from: Instant::now(), until: None });
    }

    /// After `grace`, losses are failures again. It covers packets sent before the repair, and the time in which neighbours are
    /// resolved again.
    pub(crate) fn end_expected_loss(&mut self, grace: Duration) {
        for expected in &mut self.traffic.expected_losses {
            expected.until.get_or_insert(Instant::now() + grace);
        }
    }

    /// How often the scenario repeats something: `full` with `--long`, else `short`, which the report names.
    pub(crate) fn count(&mut self, short: u64, full: u64, what: &str) -> u64 {
        if self.long {
            return full;
        }
        self.figures.shortened = Some(format!("ran {short} of {full} {what}"));
        short
    }

    /// As [`count`](Self::count), in seconds.
    pub(crate) fn time(&mut self, short: Duration, full: Duration) -> Duration {
        Duration::from_secs(self.count(short.as_secs(), full.as_secs(), "seconds"))
    }

    /// Fails for a scenario that has shown no sign of its fault.
    pub(crate) fn fault_was_real(&self) -> Check {
        let result = match self.evidence {
            0 => Err("there is no evidence of the fault, so nothing was tested".to_owned()),
            count => Ok(format!("{count} observations")),
        };
        Check::new("the fault took effect", result)
    }

    /// The time since the last repair.
    pub(crate) fn since_repair(&self) -> Option<TimeLimit> {
        self.repaired
    }

    /// Waits until the eBPF maps match the stores, within 5 s of the last repair, and adds that as a check.
    pub(crate) fn converge(&mut self, what: &str) -> Result<()> {
        let repaired = self.repaired.context("nothing was repaired")?;
        let detail = self.converged(repaired)?;
        self.checks.push(Check::new(what, Ok(detail)));
        Ok(())
    }

    /// Waits until the eBPF maps match the stores; says what was compared and how long it took.
    pub(crate) fn converged(&mut self, repaired: TimeLimit) -> Result<String> {
        let compared = repaired.wait("the eBPF maps match the stores", || consistency::check(&self.demo))?;
        let took = repaired.elapsed().as_secs_f64();
        self.figures.converged_s = Some(took);
        let text = format!("{compared}, {took:.1} s after the repair");
        self.timeline.add(EntryKind::Check, format!("converged: {text}"));
        Ok(text)
    }

    /// The rows of every node's eBPF maps, with the node's name in front.
    pub(crate) fn maps(&self) -> Result<BTreeSet<String>> {
        let mut rows = BTreeSet::new();
        for node in self.demo.mesh.plan.clusters.iter().flat_map(|cluster| &cluster.nodes) {
            rows.extend(dump::all(&self.demo.mesh, node)?.into_iter().map(|row| format!("{} {row}", node.name)));
        }
        Ok(rows)
    }

    /// Fails when [`maps`](Self::maps) has other rows now.
    pub(crate) fn maps_are_as(&self, before: &BTreeSet<String>) -> Result<String> {
        let now = self.maps()?;
        let gone: Vec<_> = before.difference(&now).take(3).collect();
        let new: Vec<_> = now.difference(before).take(3).collect();
        ensure!(gone.is_empty() && new.is_empty(), "gone: {gone:?}, new: {new:?}");
        Ok(format!("{} rows", now.len()))
    }
}
