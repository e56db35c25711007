//! Runs every scenario of `causeway chaos` from the command line, as an operator would, on a demo that keeps running.

mod on_hosts;

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testbed::Binaries;

/// Scenarios that run only with `--long`: those that `chaos run all` leaves out, and those that take a minute on a busy machine.
const LONG: [&str; 11] = [
    "bgp-link-cut",
    "bgp-router-restart",
    "clock-jumped",
    "envoy-killed",
    "lease-outlived",
    "mesh-cut-one-way",
    "operator-doubled",
    "operator-gone",
    "remote-store-wiped",
    "remote-unreachable",
    "store-refilled",
];

#[test]
fn nothing_is_lost_when_something_dies() {
    on_a_demo("chaos", scenario);
}

/// API servers and mirrors only have copies, so their failures must not affect packets and policies.
#[test]
#[ignore = "needs --long: it takes ten minutes beside other tests"]
fn nothing_is_lost_with_what_clusters_show() {
    on_a_demo("chaos of API servers", |dir| {
        demo(dir, &["--keep", "--clusters", "3", "--only", "4"])?;
        let listed: Vec<Value> = serde_json::from_str(&chaos(dir, &["list", "-o", "json"])?)?;
        let own = listed.iter().filter(|row| row["mesh"] != "any").filter_map(|row| row["name"].as_str());
        // Also run the general scenarios that need a cluster without pods, or one that can be removed.
        let others = ["agent-upgraded", "cluster-removed"];
        chaos(dir, &["run", "teeth"]).context("the name that a scenario had in 0.2.0")?;
        let words: Vec<&str> = ["run", "-o", "json"].into_iter().chain(own).chain(others).collect();
        ensure!(words.len() >= 9, "{words:?}");
        let run = chaos(dir, &words);
        let report: Value = serde_json::from_str(&std::fs::read_to_string(dir.join("chaos/report.json"))?)?;
        let failing: Vec<String> = report["scenarios"].as_array().into_iter().flatten().flat_map(failing).collect();
        ensure!(failing.is_empty(), "{}", failing.join("\n"));
        run.map(drop)
    });
}

#[test]
#[ignore = "needs --long: the whole demo once more"]
fn with_wireguard_the_demo_holds_and_the_underlay_shows_nothing() {
    on_a_demo("encrypted demo", |dir| demo(dir, &["--enable-wireguard"]).map(drop));
}

fn on_a_demo(test: &str, run: impl FnOnce(&Path) -> Result<()>) {
    let Some(_machine) = crate::lock_machine(test) else { return };
    let folder = tempfile::tempdir().expect("a folder for the demo");
    let result = run(folder.path());
    let down = demo(folder.path(), &["--down"]);
    result.unwrap_or_else(|error| panic!("{error:#}"));
    down.expect("the demo is taken down");
}

fn scenario(dir: &Path) -> Result<()> {
    ensure!(chaos(dir, &["run", "all"]).is_err(), "there is nothing to break yet");
    let long = std::env::var("CAUSEWAY_TEST_LONG").is_ok_and(|value| value == "1");
    // Proof 10 turns Hubble on. In a debug build, recording the probes' drops takes a third of a core.
    demo(dir, &["--keep", "--only", if long { "1,10" } else { "1" }])?;
    let unknown = chaos(dir, &["run", "everything"]).err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(unknown.contains("there is no scenario"), "{unknown}");
    let mut listed: Vec<Value> = serde_json::from_str(&chaos(dir, &["list", "-o", "json"])?)?;
    listed.retain(|row| row["mesh"] == "any" && (long || !LONG.iter().any(|name| row["name"] == *name)));
    let names = listed.iter().filter_map(|row| row["name"].as_str()).collect();
    let words = [vec!["run", "-o", "json"], if long { vec!["all", "--long"] } else { names }].concat();
    println!("ran {} scenarios{}", listed.len(), if long { "" } else { "; the others need --long" });
    let run = chaos(dir, &words);
    let report: Value = serde_json::from_str(&std::fs::read_to_string(dir.join("chaos/report.json"))?)?;
    println!("{}", chaos(dir, &["report"])?);
    let ran = report["scenarios"].as_array().context("a report has scenarios")?;
    let left_out = report["left_out"].as_array().context("a report says what it left out")?;
    ensure!(
        ran.len() == listed.len() && ran.len() + if long { 0 } else { LONG.len() } >= 34,
        "{} of {} scenarios ran",
        ran.len(),
        listed.len()
    );
    let shortened = ran.iter().filter_map(|scenario| scenario["shortened"].as_str()).count();
    ensure!((shortened == 0 && left_out.is_empty()) == long, "{shortened} were shortened, {left_out:?} left out");
    let failing: Vec<String> = ran.iter().flat_map(failing).collect();
    ensure!(failing.is_empty(), "{}", failing.join("\n"));
    run?;
    for scenario in ran {
        let kinds: Vec<_> = scenario["timeline"].as_array().into_iter().flatten().map(|entry| &entry["kind"]).collect();
        ensure!(kinds.iter().any(|kind| *kind == "inject"), "{} broke nothing", scenario["name"]);
    }
    let html = chaos(dir, &["report", "--format", "html"])?;
    ensure!(html.contains("<svg") && html.contains("agent-killed"), "the page has no timeline");
    Ok(())
}

/// Returns one line per failed check of a scenario.
fn failing(scenario: &Value) -> Vec<String> {
    let checks = scenario["checks"].as_array().into_iter().flatten().filter(|check| check["passed"] != true);
    checks.map(|check| format!("{}: {}: {}", scenario["name"], check["name"], check["detail"])).collect()
}

fn chaos(dir: &Path, words: &[&str]) -> Result<String> {
    let mut command = Command::new(Binaries::beside_us()?.causeway);
    command.arg("chaos").args(words).env("CAUSEWAY_DEMO_DIR", dir);
    run(command)
}

fn demo(dir: &Path, words: &[&str]) -> Result<String> {
    let mut command = Command::new(Binaries::beside_us()?.causeway.with_file_name("testbed"));
    command.arg("demo").arg("--dir").arg(dir).args(words);
    let plan = crate::plan(dir, 1);
    command.args([format!("--store={}", plan.store), format!("--store-members={}", plan.store_members)]);
    run(command)
}

fn run(mut command: Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().context("start a command")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    ensure!(output.status.success(), "{command:?}: {}{text}", String::from_utf8_lossy(&output.stderr));
    Ok(text)
}
