//! The report of a run: as lines, as a table, as JSON, and as one HTML page.

mod html;
mod picture;
mod table;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Serialize, Serializer};

use crate::checks::{Check, ProbeLog, Traffic};
use crate::figures::Figures;
use crate::scenario::Scenario;
use crate::timeline::{Entry, Span, Timeline};

/// Losses closer together than this are one gap in the picture.
const JOIN: f64 = 0.1;

/// A run.
#[derive(Debug, Clone, Serialize)]
pub struct Report {
    /// The id of the demo, or of the run on installed clusters.
    pub run_id: String,
    /// What was broken: the demo, or the names of the clusters.
    pub target: String,
    /// When the run began, RFC 3339.
    pub started: String,
    /// Each scenario, in order.
    pub scenarios: Vec<ScenarioReport>,
    /// Those that a run of all left out; in JSON their names.
    #[serde(serialize_with = "names")]
    pub left_out: Vec<&'static Scenario>,
}

/// One scenario.
#[derive(Debug, Clone, Serialize)]
pub struct ScenarioReport {
    /// Its name.
    pub name: String,
    /// What was broken.
    pub what: String,
    /// Whether every check passed.
    pub passed: bool,
    /// What was counted.
    #[serde(flatten)]
    pub figures: Figures,
    /// The longest time without an answer on an allowed path, expected or not, in milliseconds.
    pub longest_gap_ms: f64,
    /// And on which path.
    pub longest_gap_on: String,
    /// Long-lived connections that broke and should not have.
    pub resets: usize,
    /// What was checked.
    pub checks: Vec<Check>,
    /// What happened.
    pub timeline: Vec<Entry>,
    /// What each path saw.
    pub paths: Vec<PathReport>,
    /// Faults and alarms.
    pub spans: Vec<Span>,
    /// The command that runs it again, if it has failed on installed clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub repeat: Option<String>,
}

/// One path of one scenario.
#[derive(Debug, Clone, Serialize)]
pub struct PathReport {
    /// Its name.
    pub name: String,
    /// Whether policy allows it.
    pub allowed: bool,
    /// Datagrams sent, arrived, answered.
    pub sent: usize,
    /// Datagrams that arrived.
    pub received: usize,
    /// Datagrams whose answer came back.
    pub answered: usize,
    /// Datagrams without an answer that were not expected to be lost.
    pub lost: usize,
    /// From when to when it was under traffic, in seconds since the scenario began.
    pub from: f64,
    /// And until when.
    pub until: f64,
    /// When datagrams were lost on an allowed path, or delivered on a forbidden one.
    pub marks: Vec<(f64, f64)>,
    /// Those that the fault does not excuse.
    pub failures: Vec<(f64, f64)>,
}

// === impl Report ===

impl Report {
    /// A run that begins now.
    pub fn new(run_id: &str, target: &str) -> Self {
        Self {
            run_id: run_id.to_owned(),
            target: target.to_owned(),
            started: jiff::Timestamp::now().to_string(),
            scenarios: Vec::new(),
            left_out: Vec::new(),
        }
    }

    /// Whether every scenario passed.
    pub fn passed(&self) -> bool {
        self.scenarios.iter().all(|scenario| scenario.passed)
    }

    /// As lines.
    pub fn text(&self) -> String {
        let mut lines = vec![format!("chaos run of {} against {}", self.started, self.target)];
        for scenario in &self.scenarios {
            lines.push(String::new());
            lines.push(scenario.line());
            lines.push(format!("    {}", scenario.what));
            lines.extend(scenario.repeat.iter().map(|command| format!("    to repeat it: {command}")));
            for check in &scenario.checks {
                let verdict = if check.passed { "holds " } else { "FAILED" };
                lines.push(format!("    {verdict}  {}: {}", check.name, check.detail));
            }
            for entry in &scenario.timeline {
                lines.push(format!(
                    "    {:7.2} s  {:<9}{}",
                    entry.at,
                    format!("{:?}", entry.kind).to_lowercase(),
                    entry.text
                ));
            }
        }
        let failed = self.scenarios.iter().filter(|scenario| !scenario.passed).count();
        lines.push(String::new());
        lines.extend(self.left_out.iter().map(|scenario| scenario.left_out()));
        lines.push(format!("{} scenarios, {failed} failed", self.scenarios.len()));
        lines.join("\n") + "\n"
    }

    /// As JSON.
    ///
    /// # Errors
    ///
    /// Never in practice: it holds text and numbers.
    pub fn json(&self) -> Result<String> {
        Ok(serde_json::to_string_pretty(self).context("write JSON")? + "\n")
    }

    /// Writes all forms into a folder.
    ///
    /// # Errors
    ///
    /// When they cannot be written.
    pub fn save(&self, folder: &Path) -> Result<()> {
        fs::create_dir_all(folder).with_context(|| format!("make {}", folder.display()))?;
        for (name, text) in [
            ("report.txt", self.text()),
            ("report.table", self.table()),
            ("report.json", self.json()?),
            ("report.html", self.html()),
        ] {
            let file = folder.join(name);
            fs::write(&file, text).with_context(|| format!("write {}", file.display()))?;
        }
        Ok(())
    }
}

// === impl ScenarioReport ===

impl ScenarioReport {
    /// Sums up a scenario that has ended.
    pub fn new(
        name: &str,
        what: &str,
        figures: &Figures,
        timeline: &Timeline,
        checks: Vec<Check>,
        traffic: &Traffic,
    ) -> Self {
        let (gap, longest_gap_on) = traffic.longest_gap();
        let flows = traffic.logs.iter().filter_map(|log| match log {
            ProbeLog::Flow { path, report } => Some((path, report)),
            ProbeLog::Stream { .. } => None,
        });
        let paths = flows.map(|(path, report)| {
            let at = |time| timeline.seconds(time);
            let times: Vec<f64> = match path.allowed {
                true => report.gaps().map(|(_, time)| at(time)).collect(),
                false => report.received.values().map(|time| at(*time)).collect(),
            };
            let unexpected = report.gaps().filter(|(_, at)| !traffic.is_expected(path, *at));
            let unexpected: Vec<f64> = unexpected.map(|(_, time)| at(time)).collect();
            PathReport {
                name: path.name(),
                allowed: path.allowed,
                sent: report.sent.len(),
                received: report.received.len(),
                answered: report.answered.len(),
                lost: unexpected.len(),
                from: report.sent.values().next().map_or(0.0, |time| at(*time)),
                until: report.sent.values().next_back().map_or(0.0, |time| at(*time)),
                marks: join(&times),
                failures: join(if path.allowed { &unexpected } else { &times }),
            }
        });
        let passed = !checks.is_empty() && checks.iter().all(|check| check.passed);
        Self {
            name: name.to_owned(),
            what: what.to_owned(),
            passed,
            figures: figures.clone(),
            longest_gap_ms: gap.as_secs_f64() * 1e3,
            longest_gap_on,
            resets: traffic.resets(),
            checks,
            timeline: timeline.entries.clone(),
            paths: paths.collect(),
            spans: timeline.spans(),
            repeat: None,
        }
    }

    /// In one line.
    pub fn line(&self) -> String {
        let verdict = if self.passed { "holds " } else { "FAILED" };
        let told: Vec<String> = match self.passed {
            true => {
                let short = ["allowed packets arrive", "forbidden packets are dropped", "connections survive"];
                let checks = self.checks.iter().filter(|check| short.contains(&check.name.as_str()));
                let converged = self.checks.iter().filter(|check| check.name == "eBPF maps match the stores again");
                let mut told: Vec<String> = checks.map(|check| check.detail.clone()).collect();
                told.extend(converged.map(|check| check.detail.clone()));
                told.push(format!("longest gap {:.0} ms", self.longest_gap_ms));
                told
            }
            false => {
                let failed = self.checks.iter().filter(|check| !check.passed);
                failed.map(|check| format!("{}: {}", check.name, check.detail)).collect()
            }
        };
        let ran = self.figures.shortened.as_ref().map(|ran| format!("{ran}; ")).unwrap_or_default();
        format!("{verdict} {} ({:.1} s): {ran}{}", self.name, self.figures.seconds, told.join("; "))
    }
}

fn names<S: Serializer>(scenarios: &[&Scenario], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(scenarios.iter().map(|scenario| scenario.name))
}

/// Moments as intervals.
fn join(times: &[f64]) -> Vec<(f64, f64)> {
    let mut joined: Vec<(f64, f64)> = Vec::new();
    for time in times {
        match joined.last_mut() {
            Some((_, until)) if time - *until <= JOIN => *until = *time,
            _ => joined.push((*time, *time)),
        }
    }
    joined
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::Expected;

    const OUTLIVED: Scenario =
        Scenario::new("lease-outlived", "a lease ends", 60, |_| Ok(()), Expected::SameState).only_long();

    #[test]
    fn moments_that_are_close_are_one_mark() {
        assert_eq!(join(&[1.0, 1.05, 1.1, 3.0]), [(1.0, 1.1), (3.0, 3.0)]);
        assert!(join(&[]).is_empty());
    }

    #[test]
    fn a_report_names_what_failed_in_every_form_and_escapes_it() {
        let failed = Check::new("allowed packets arrive", Err("a <b> lost 3".to_owned()));
        let timeline = Timeline::new();
        let traffic = Traffic::default();
        let mut report = Report::new("0a1b", "demo 0a1b");
        let row = ScenarioReport::new(
            "agent-killed",
            "agents are killed",
            &Figures::default(),
            &timeline,
            vec![failed],
            &traffic,
        );
        report.scenarios.push(row);
        report.left_out.push(&OUTLIVED);
        assert!(!report.passed());
        assert!(report.text().contains("\nran 0 of 1 lease-outlived: it needs --long\n"), "{}", report.text());
        assert!(report.table().contains("lease-outlived"), "{}", report.table());
        assert!(report.text().contains("FAILED  allowed packets arrive: a <b> lost 3"), "{}", report.text());
        assert!(report.text().ends_with("1 scenarios, 1 failed\n"));
        let json = report.json().unwrap();
        assert!(
            json.contains("\"passed\": false") && json.contains("\"left_out\": [\n    \"lease-outlived\"\n  ]"),
            "{json}"
        );
        let html = report.html();
        assert!(html.contains("a &lt;b&gt; lost 3") && !html.contains("<b> lost"));
        let folder = tempfile::tempdir().unwrap();
        report.save(folder.path()).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 4);
    }

    #[test]
    fn a_shortened_count_is_named_in_line_text_and_table() {
        let (timeline, traffic) = (Timeline::new(), Traffic::default());
        let figures = Figures { shortened: Some("ran 20 of 100 kills".to_owned()), ..Figures::default() };
        let mut report = Report::new("0a1b", "demo 0a1b");
        let row = ScenarioReport::new("agent-killed", "agents are killed", &figures, &timeline, vec![], &traffic);
        assert!(row.line().contains("ran 20 of 100 kills; "), "{}", row.line());
        report.scenarios.push(row);
        assert!(report.text().contains("ran 20 of 100 kills"), "{}", report.text());
        assert!(report.table().contains("20 of 100 kills"), "{}", report.table());
    }

    #[test]
    fn a_scenario_without_checks_has_not_passed() {
        let (timeline, traffic) = (Timeline::new(), Traffic::default());
        assert!(
            !ScenarioReport::new("agent-killed", "agents are killed", &Figures::default(), &timeline, vec![], &traffic)
                .passed
        );
    }
}
