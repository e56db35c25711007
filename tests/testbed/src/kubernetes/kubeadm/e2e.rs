//! Runs the tests of Kubernetes' sig-network with Ginkgo, a part at a time.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::cluster::Cluster;
use super::results::{Outcome, Results};
use super::variant::Variant;
use crate::kubernetes::tools::program;

/// Lines with a part of a name, `left out` or `differs`, and the reason.
const EXCEPTIONS: &str = include_str!("exceptions.txt");
/// An interruption loses at most so many results.
const PART: usize = 48;
/// Most tests wait much more than they compute.
const PROCESSES: usize = 6;

/// The names of all tests.
pub(super) fn list(dir: &Path) -> Result<Vec<String>> {
    let report = dir.join("list.json");
    let mut dry_run = Command::new(program("e2e.test")?);
    dry_run.env_clear().args(["--ginkgo.dry-run", "--ginkgo.label-filter=sig-network", "--kubeconfig=/dev/null"]);
    let output =
        dry_run.arg(format!("--ginkgo.json-report={}", report.display())).output().context("list the tests")?;
    ensure!(output.status.success(), "list the tests: {}", String::from_utf8_lossy(&output.stderr));
    Ok(read(&report)?.into_iter().filter(|(_, spec)| spec["State"] == "passed").map(|(name, _)| name).collect())
}

/// Those of the tests that must still run. One that has failed runs again.
pub(super) fn due(tests: impl Iterator<Item = String>, results: &mut Results) -> Result<Vec<String>> {
    let mut due = Vec::new();
    for test in tests {
        match (results.outcome(&test), exception(&test)) {
            (None | Some(Outcome::Failed), Some((Outcome::LeftOut, why))) => {
                results.note(&test, Outcome::LeftOut, why)?
            }
            (None | Some(Outcome::Failed), _) => due.push(test),
            _ => {}
        }
    }
    Ok(due)
}

/// Takes some tests from `due`, and runs them.
pub(super) fn run_part(
    cluster: &Cluster,
    variant: &Variant,
    due: &mut Vec<String>,
    results: &mut Results,
) -> Result<()> {
    let part: Vec<String> = due.drain(..PART.min(due.len())).collect();
    let registries =
        ["promoterE2eRegistry", "gcRegistry", "buildImageRegistry"].map(|key| format!("{key}: localhost\n"));
    fs::write(cluster.home.join("registries.yaml"), registries.concat())?;
    let report = cluster.home.join("report.json");
    fs::remove_file(&report).ok();
    let mut words = vec![format!("--procs={PROCESSES}"), format!("--output-dir={}", cluster.home.display())];
    words.extend(["--no-color", "--silence-skips", "--timeout=2h", "--json-report=report.json"].map(str::to_owned));
    words.extend(part.iter().map(|test| format!("--focus={}$", escape(test))));
    words.extend([program("e2e.test")?, "--".to_owned(), format!("--kubeconfig={}", cluster.kubeconfig())]);
    words.extend(["--provider=skeleton", "--disable-log-dump", "--dump-logs-on-failure=false"].map(str::to_owned));
    words.push(format!("--num-nodes={}", cluster.nodes.len()));
    let printed = cluster.run("ginkgo", &words.iter().map(String::as_str).collect::<Vec<_>>());
    let log = results.folder.join(format!("{}-{:08x}.log", variant.name, rand::random::<u32>()));
    fs::write(&log, printed.unwrap_or_else(|error| error.to_string()))?;
    let reported = read(&report).with_context(|| format!("Ginkgo has not finished: see {}", log.display()))?;
    for test in &part {
        let spec = reported.iter().find(|(name, _)| name == test).map_or(&Value::Null, |(_, spec)| spec);
        let said = spec["Failure"]["Message"].as_str();
        match (spec["State"].as_str(), said, exception(test)) {
            (Some("passed"), ..) => results.note(test, Outcome::Passed, "")?,
            (Some("skipped"), Some(why), _) if !test.contains("[Conformance]") => {
                results.note(test, Outcome::Skipped, why)?
            }
            (Some("failed"), _, Some((Outcome::Differs, why))) => results.note(test, Outcome::Differs, why)?,
            _ => results.note(test, Outcome::Failed, said.unwrap_or("it did not run"))?,
        }
    }
    Ok(())
}

/// The tests in a report, by name.
fn read(report: &Path) -> Result<Vec<(String, Value)>> {
    let mut suites: Value = serde_json::from_slice(&fs::read(report)?)?;
    let Value::Array(specs) = suites[0]["SpecReports"].take() else { return Ok(Vec::new()) };
    let named = |spec: Value| {
        let texts = spec["ContainerHierarchyTexts"].as_array().into_iter().flatten().chain([&spec["LeafNodeText"]]);
        let name = texts.filter_map(Value::as_str).filter(|text| !text.is_empty()).collect::<Vec<_>>().join(" ");
        (name, spec)
    };
    let mut tests: Vec<_> = specs.into_iter().filter(|spec| spec["LeafNodeType"] == "It").map(named).collect();
    tests.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(tests)
}

/// No test of [Conformance] has one.
fn exception(test: &str) -> Option<(Outcome, &'static str)> {
    let mut lines = EXCEPTIONS.lines().filter(|line| !line.starts_with('#') && !test.contains("[Conformance]"));
    lines.find_map(|line| match line.split(" | ").collect::<Vec<_>>()[..] {
        [part, "left out", why] if test.contains(part) => Some((Outcome::LeftOut, why)),
        [part, "differs", why] if test.contains(part) => Some((Outcome::Differs, why)),
        _ => None,
    })
}

/// A regular expression that matches this text.
fn escape(text: &str) -> String {
    text.chars().flat_map(|c| c.is_ascii_punctuation().then_some('\\').into_iter().chain([c])).collect()
}
