//! Runs every scenario of `causeway chaos` from the command line, as an operator would, on demos that keep running. Each
//! scenario is a step.

mod on_hosts;

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use testbed::{Binaries, StoreKind};

use crate::steps::Steps;

/// These replace programs and maps, where a mistake lasts milliseconds. So their probes send 100 datagrams a second.
const DATAPATH: &[&str] =
    &["agent-killed", "agent-without-store", "agent-upgraded", "machine-restarted", "envoy-killed", "datapath-broken"];

/// For the other scenarios. A mistake there removes rows until a process has read a store again, which takes longer than the
/// 50 ms between two datagrams; and the maps are compared besides.
const SLOW_PROBES: &str = "--probe-rate=20";

const SCALED: &str = "--scaled-clock";

/// In real time: they wait for timeouts of the network. `store-killed` covers back-offs in real time, and `store-wiped` holds.
const OWN_STORE: &[&str] = &[
    "store-killed",
    "store-paused",
    "store-slow",
    "store-blackholed",
    "store-half-open",
    "store-flapping",
    "store-wiped",
    "watch-compacted",
    "requests-limited",
    "leases-revoked",
    "lease-revoked",
];

/// In real time too, or with clocks of their own. `operator-doubled` covers leases in real time.
const LINKS_AND_CLOCKS: &[&str] = &[
    "mesh-cut",
    "mesh-cut-one-way",
    "cluster-removed",
    "operator-doubled",
    "operator-killed",
    "operator-gone",
    "clock-jumped",
    "remote-unreachable",
    "bgp-router-restart",
    "bgp-link-cut",
];

/// On the scaled clock.
const TIMERS: &[&str] = &[
    "agent-stopped",
    "heartbeat-lost",
    "lease-outlived",
    "store-restored",
    "store-refilled",
    "remote-store-killed",
    "remote-store-wiped",
];

/// Likewise, with three clusters.
const API_SERVERS: &[&str] = &[
    "apiserver-restarted",
    "own-apiserver-restarted",
    "mirror-killed",
    "apiserver-gone",
    "apiserver-lying",
    "apiserver-balanced",
    "cluster-renumbered",
];

/// A demo that was started with `--keep`. Dropping it takes it down.
struct KeptDemo(tempfile::TempDir);

#[test]
fn nothing_is_lost_when_agents_and_machines_die() {
    scenarios(&["--only=1"], DATAPATH).step("the command line", the_command_line_works).run();
}

#[test]
fn nothing_is_lost_when_the_own_store_fails() {
    scenarios(&["--only=1", SLOW_PROBES], OWN_STORE).run();
}

#[test]
fn nothing_is_lost_when_links_operators_and_clocks_fail() {
    scenarios(&["--only=1", SLOW_PROBES], LINKS_AND_CLOCKS).run();
}

#[test]
fn nothing_is_lost_when_leases_and_holds_run_out() {
    scenarios(&["--only=1", SLOW_PROBES, SCALED], TIMERS).run();
}

/// API servers and mirrors only have copies, so their failures must not affect packets and policies.
#[test]
fn nothing_is_lost_when_api_servers_and_mirrors_fail() {
    scenarios(&["--only=4", "--clusters=3", SLOW_PROBES, SCALED], API_SERVERS).run();
}

#[test]
fn every_scenario_is_a_step_of_one_of_those_tests() {
    let listed: Vec<Value> =
        serde_json::from_str(&chaos(Path::new("/nonexistent"), &["list", "-o", "json"]).unwrap()).unwrap();
    let mut listed: Vec<&str> = listed.iter().filter_map(|row| row["name"].as_str()).collect();
    let mut steps = [DATAPATH, OWN_STORE, LINKS_AND_CLOCKS, TIMERS, API_SERVERS].concat();
    listed.sort_unstable();
    steps.sort_unstable();
    assert_eq!(steps, listed);
}

#[test]
#[ignore = "needs --long: all scenarios in a row, in real time, with full counts, 100 datagrams a second and Hubble"]
fn nothing_is_lost_when_something_dies() {
    // Proof 10 turns Hubble on.
    Steps::on(|| KeptDemo::start(&["--only=1,10"]))
        .step("all", |demo| {
            let report = demo.holds(&["all", "--long"])?;
            let ran = report["scenarios"].as_array().context("a report has scenarios")?;
            let expected = [DATAPATH, OWN_STORE, LINKS_AND_CLOCKS, TIMERS].concat().len();
            ensure!(
                ran.len() == expected,
                "{} of {expected} scenarios ran; left out: {}",
                ran.len(),
                report["left_out"]
            );
            ensure!(ran.iter().all(|scenario| scenario["shortened"].is_null()), "some were shortened");
            Ok(())
        })
        .run();
}

#[test]
#[ignore = "needs --long: the scenarios of API servers in real time, with 100 datagrams a second"]
fn nothing_is_lost_with_what_clusters_show() {
    // The general scenarios that need a cluster without pods, or one that can be removed.
    scenarios(&["--only=4", "--clusters=3"], API_SERVERS)
        .step("agent-upgraded", |demo| demo.holds(&["agent-upgraded"]).map(drop))
        .step("cluster-removed", |demo| demo.holds(&["cluster-removed"]).map(drop))
        .run();
}

#[test]
#[ignore = "needs --long: the whole demo once more"]
fn with_wireguard_the_demo_holds_and_the_underlay_shows_nothing() {
    let Some(_machine) = crate::lock_machine("encrypted demo") else { return };
    KeptDemo::start(&["--enable-wireguard"]).unwrap_or_else(|error| panic!("{error:#}"));
}

fn scenarios(flags: &'static [&'static str], names: &'static [&'static str]) -> Steps<'static, KeptDemo> {
    let steps = Steps::on(|| KeptDemo::start(flags));
    names.iter().fold(steps, |steps, name| steps.step(name, |demo| demo.holds(&[name]).map(drop)))
}

fn the_command_line_works(demo: &KeptDemo) -> Result<()> {
    let dir = demo.0.path();
    let empty = tempfile::tempdir()?;
    ensure!(chaos(empty.path(), &["run", "all"]).is_err(), "there is nothing to break");
    let unknown = chaos(dir, &["run", "everything"]).err().map(|error| error.to_string()).unwrap_or_default();
    ensure!(unknown.contains("there is no scenario"), "{unknown}");
    // `teeth` is the name that `datapath-broken` had in 0.2.0.
    let report = demo.holds(&["teeth", "lease-revoked"])?;
    ensure!(report["scenarios"][1]["name"] == "lease-revoked", "{report}");
    let html = chaos(dir, &["report", "--format", "html"])?;
    ensure!(html.contains("<svg") && html.contains("datapath-broken"), "the page has no timeline");
    ensure!(chaos(dir, &["report"])?.contains("lease-revoked"), "the text lacks a scenario");
    Ok(())
}

impl KeptDemo {
    fn start(flags: &[&str]) -> Result<Self> {
        let kept = Self(tempfile::tempdir()?);
        let plan = crate::plan(kept.0.path(), 1);
        let mut flags: Vec<String> = flags.iter().map(ToString::to_string).collect();
        if plan.store != StoreKind::Embedded || plan.store_members > 1 {
            // Their leases do not follow the scaled clock.
            flags.retain(|flag| flag != SCALED);
            flags.extend([format!("--store={}", plan.store), format!("--store-members={}", plan.store_members)]);
        }
        run(kept.command()?.arg("--keep").args(flags))?;
        Ok(kept)
    }

    fn command(&self) -> Result<Command> {
        let mut command = Command::new(Binaries::beside_us()?.causeway.with_file_name("testbed"));
        command.arg("demo").arg("--dir").arg(self.0.path());
        Ok(command)
    }

    /// Runs scenarios, each of which must break something and pass. Returns the report.
    fn holds(&self, words: &[&str]) -> Result<Value> {
        let file = self.0.path().join("chaos/report.json");
        std::fs::remove_file(&file).ok();
        let ran = chaos(self.0.path(), &[&["run", "-o", "json"], words].concat());
        let Ok(text) = std::fs::read_to_string(file) else { return ran.and_then(|_| bail!("there is no report")) };
        let report: Value = serde_json::from_str(&text)?;
        let scenarios = report["scenarios"].as_array().context("a report has scenarios")?;
        let failing: Vec<String> = scenarios.iter().flat_map(failing).collect();
        ensure!(failing.is_empty(), "{}", failing.join("\n"));
        ran?;
        ensure!(!scenarios.is_empty(), "no scenario ran");
        for scenario in scenarios {
            let mut timeline = scenario["timeline"].as_array().into_iter().flatten();
            ensure!(timeline.any(|entry| entry["kind"] == "inject"), "{} broke nothing", scenario["name"]);
        }
        Ok(report)
    }
}

impl Drop for KeptDemo {
    fn drop(&mut self) {
        let down = self.command().and_then(|mut command| run(command.arg("--down")));
        assert!(down.is_ok() || std::thread::panicking(), "the demo is not taken down: {down:?}");
    }
}

/// Returns one line per failed check of a scenario.
fn failing(scenario: &Value) -> Vec<String> {
    let checks = scenario["checks"].as_array().into_iter().flatten().filter(|check| check["passed"] != true);
    checks.map(|check| format!("{}: {}: {}", scenario["name"], check["name"], check["detail"])).collect()
}

fn chaos(dir: &Path, words: &[&str]) -> Result<String> {
    let mut command = Command::new(Binaries::beside_us()?.causeway);
    command.arg("chaos").args(words).env("CAUSEWAY_DEMO_DIR", dir);
    run(&mut command)
}

fn run(command: &mut Command) -> Result<String> {
    let output = command.stdin(Stdio::null()).output().context("start a command")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {errors}{text}");
    // The totals of the run name these waits.
    errors.lines().filter(|line| line.starts_with("LATE ")).for_each(|line| println!("{line}"));
    Ok(text)
}
