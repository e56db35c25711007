//! What the logs of the probes prove. Pure, so that unit tests can show that each check fails.

use std::time::{Duration, Instant};

use serde::Serialize;
use testbed::flow::FlowReport;
use testbed::stream::StreamReport;

use crate::paths::{Path, PathKind};

/// What one path logged.
#[derive(Debug, Clone)]
pub enum ProbeLog {
    /// Datagrams.
    Flow {
        /// On which path.
        path: Path,
        /// What both ends logged.
        report: FlowReport,
    },
    /// A long-lived connection.
    Stream {
        /// On which path.
        path: Path,
        /// What the client saw.
        report: StreamReport,
    },
}

/// Everything that the probes of one scenario logged, and which losses are no failure.
#[derive(Debug, Clone, Default)]
pub struct Traffic {
    /// By path; a path that was stopped and started again has several.
    pub logs: Vec<ProbeLog>,
    /// Losses that the fault itself means.
    pub expected_losses: Vec<ExpectedLoss>,
}

/// A loss that the fault itself means: the packets of a cut link, or of a removed cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ExpectedLoss {
    /// Which paths.
    pub affected: Affected,
    /// From when.
    pub from: Instant,
    /// Until when; `None`: to the end.
    pub until: Option<Instant>,
}

/// The paths on which losses are expected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Affected {
    /// Those between clusters.
    CrossCluster,
}

/// One check and its result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Check {
    /// What is checked.
    pub name: String,
    /// Whether it holds.
    pub passed: bool,
    /// What was seen.
    pub detail: String,
}

// === impl Check ===

impl Check {
    /// A check and its result, with the causes of a failure.
    pub fn of(name: &str, result: anyhow::Result<String>) -> Self {
        Self::new(name, result.map_err(|error| format!("{error:#}")))
    }

    pub(crate) fn new(name: &str, result: Result<String, String>) -> Self {
        let passed = result.is_ok();
        Self { name: name.to_owned(), passed, detail: result.unwrap_or_else(|problem| problem) }
    }
}

// === impl Traffic ===

impl Traffic {
    /// The checks of the traffic.
    pub fn checks(&self) -> Vec<Check> {
        vec![
            Check::new("probes ran", self.ran()),
            Check::new("allowed packets arrive", self.allowed()),
            Check::new("forbidden packets are dropped", self.forbidden()),
            Check::new("connections survive", self.streams()),
        ]
    }

    /// The longest time without an answer on an allowed path, expected or not, and on which.
    pub fn longest_gap(&self) -> (Duration, String) {
        let gaps = self.logs.iter().filter_map(|log| match log {
            ProbeLog::Flow { path, report } if path.allowed => Some((report.longest_gap(), path.name())),
            _ => None,
        });
        gaps.max().unwrap_or_default()
    }

    /// Long-lived connections that broke when no loss was expected.
    pub fn resets(&self) -> usize {
        let broken = self.logs.iter().filter(|log| match log {
            ProbeLog::Stream { path, report } => {
                report.broken.as_ref().is_some_and(|(at, _)| !self.is_expected(path, *at))
            }
            ProbeLog::Flow { .. } => false,
        });
        broken.count()
    }

    fn ran(&self) -> Result<String, String> {
        let mut paths = 0;
        for log in &self.logs {
            if let ProbeLog::Flow { report, .. } = log {
                report.check_sent().map_err(|error| error.to_string())?;
                paths += 1;
            }
        }
        if paths == 0 { Err("no probe ran".to_owned()) } else { Ok(format!("{paths} flows at their rate")) }
    }

    fn allowed(&self) -> Result<String, String> {
        let (mut sent, mut expected, mut problems) = (0, 0, Vec::new());
        for log in &self.logs {
            let ProbeLog::Flow { path, report } = log else { continue };
            if !path.allowed {
                continue;
            }
            sent += report.sent.len();
            let (fine, lost): (Vec<_>, Vec<_>) = report.gaps().partition(|(_, at)| self.is_expected(path, *at));
            expected += fine.len();
            if let Some((first, _)) = lost.first() {
                let reached = lost.iter().filter(|(number, _)| report.received.contains_key(number)).count();
                problems.push(format!(
                    "{}: {} of {} lost (the first is {first}; {reached} arrived and their answers did not)",
                    path.name(),
                    lost.len(),
                    report.sent.len()
                ));
            } else if report.answered.is_empty() {
                problems.push(format!("{}: nothing was ever answered", path.name()));
            }
        }
        match (problems.is_empty(), sent) {
            (true, 0) => Err("nothing was sent".to_owned()),
            (true, _) if expected > 0 => Ok(format!("0 of {sent} lost, but {expected} on the links that were cut")),
            (true, _) => Ok(format!("0 of {sent} lost, answers included")),
            (false, _) => Err(problems.join("; ")),
        }
    }

    fn forbidden(&self) -> Result<String, String> {
        let (mut sent, mut problems) = (0, Vec::new());
        for log in &self.logs {
            let ProbeLog::Flow { path, report } = log else { continue };
            if path.allowed {
                continue;
            }
            sent += report.sent.len();
            if let Some(first) = report.received.keys().next() {
                let (count, of) = (report.received.len(), report.sent.len());
                problems.push(format!("{}: {count} of {of} delivered, the first is {first}", path.name()));
            }
        }
        match (problems.is_empty(), sent) {
            (true, 0) => Err("nothing was sent".to_owned()),
            (true, _) => Ok(format!("0 of {sent} delivered")),
            (false, _) => Err(problems.join("; ")),
        }
    }

    fn streams(&self) -> Result<String, String> {
        let (mut count, mut echoes, mut problems) = (0, 0, Vec::new());
        for log in &self.logs {
            let ProbeLog::Stream { path, report } = log else { continue };
            count += 1;
            echoes += report.echoed;
            match &report.broken {
                Some((at, how)) if !self.is_expected(path, *at) => problems.push(format!("{}: {how}", path.name())),
                None if report.echoed == 0 => problems.push(format!("{}: nothing was echoed", path.name())),
                _ => {}
            }
        }
        match problems.is_empty() {
            true if count == 0 => Err("there was no connection".to_owned()),
            true => Ok(format!("0 of {count} reset, {echoes} echoes")),
            false => Err(problems.join("; ")),
        }
    }

    pub(crate) fn is_expected(&self, path: &Path, at: Instant) -> bool {
        self.expected_losses.iter().any(|loss| {
            let affected = match loss.affected {
                Affected::CrossCluster => path.kind == PathKind::CrossCluster,
            };
            affected && at >= loss.from && loss.until.is_none_or(|until| at <= until)
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn flow(allowed: bool, kind: PathKind, start: Instant, answered: impl Iterator<Item = u64>) -> ProbeLog {
        let at = |number: u64| (number, start + Duration::from_millis(number * 10));
        let path = Path { from: "a", to: "b", ipv6: false, kind, allowed, port: 1 };
        let arrived: BTreeMap<_, _> = answered.map(at).collect();
        let report = FlowReport {
            name: path.name(),
            nominal: 100,
            sent: (0..100).map(at).collect(),
            received: arrived.clone(),
            answered: arrived,
        };
        ProbeLog::Flow { path, report }
    }

    fn stream(echoed: u64, broken: Option<Instant>) -> ProbeLog {
        let path = Path { from: "a", to: "b", ipv6: false, kind: PathKind::CrossCluster, allowed: true, port: 1 };
        let broken = broken.map(|at| (at, "connection reset by peer".to_owned()));
        let longest_gap = Duration::ZERO;
        ProbeLog::Stream { report: StreamReport { name: path.name(), echoed, longest_gap, broken }, path }
    }

    fn failing(logs: Vec<ProbeLog>, expected_losses: Vec<ExpectedLoss>) -> Vec<String> {
        let checks = Traffic { logs, expected_losses }.checks();
        checks.into_iter().filter(|check| !check.passed).map(|check| check.name).collect()
    }

    #[test]
    fn each_check_fails_on_what_it_is_there_for() {
        let start = Instant::now();
        let good = || {
            vec![
                flow(true, PathKind::CrossCluster, start, 0..100),
                flow(false, PathKind::SameNode, start, 0..0),
                stream(9, None),
            ]
        };
        let with = |index: usize, log: ProbeLog| {
            let mut logs = good();
            logs[index] = log;
            failing(logs, vec![])
        };
        assert_eq!(failing(good(), vec![]), [""; 0]);
        assert_eq!(with(0, flow(true, PathKind::SameNode, start, 1..100)), ["allowed packets arrive"]);
        assert_eq!(with(1, flow(false, PathKind::SameNode, start, 7..8)), ["forbidden packets are dropped"]);
        assert_eq!(with(2, stream(9, Some(start))), ["connections survive"]);
        assert_eq!(with(2, stream(0, None)), ["connections survive"]);
        assert_eq!(
            failing(vec![], vec![]),
            ["probes ran", "allowed packets arrive", "forbidden packets are dropped", "connections survive"]
        );
    }

    #[test]
    fn losses_are_expected_on_some_paths_for_some_time_and_deliveries_on_forbidden_paths_never() {
        let start = Instant::now();
        let until = Some(start + Duration::from_millis(200));
        let expected = ExpectedLoss { affected: Affected::CrossCluster, from: start, until };
        let check = |log: ProbeLog, fails: bool| {
            let logs = vec![
                log,
                flow(true, PathKind::SameNode, start, 0..100),
                flow(false, PathKind::SameNode, start, 0..0),
                stream(1, None),
            ];
            assert_eq!(!failing(logs, vec![expected]).is_empty(), fails);
        };
        check(flow(true, PathKind::CrossCluster, start, 20..100), false);
        check(flow(true, PathKind::CrossCluster, start, 22..100), true);
        check(flow(true, PathKind::CrossNode, start, 20..100), true);
        check(flow(false, PathKind::CrossCluster, start, 5..6), true);
    }
}
