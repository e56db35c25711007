//! Runs scenarios against a kept demo, one after the other, and checks each.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use testbed::Mesh;
use testbed::demo::Demo;

use crate::checks::Check;
use crate::repair::repair;
use crate::report::{Report, ScenarioReport};
use crate::run::Run;
use crate::scenario::{Expected, Scenario};
use crate::scenarios::SCENARIOS;
use crate::{consistency, positive_controls};

/// How long probes run before a fault: every allowed path must deliver.
const BEFORE: Duration = Duration::from_millis(700);
/// How long they run after the mesh has recovered.
const AFTER: Duration = Duration::from_millis(500);
/// How long agents may report a failure after a repair. They list an emptied store several times, ten seconds apart,
/// which takes 22 s; this is twice as long.
const RECOVERY: Duration = Duration::from_secs(45);

/// What to run, and where.
#[derive(Debug, Clone)]
pub struct Options {
    /// Where the demo's files lie.
    pub demo_dir: PathBuf,
    /// Names of scenarios; empty or `all` for every one.
    pub scenarios: Vec<String>,
    /// Full counts and times, and those of `all` that take long.
    pub long: bool,
}

/// Runs scenarios and reports on each; `progress` gets a line as soon as one has ended.
///
/// # Errors
///
/// When there is no demo, no such scenario, or the demo is broken before anything was done to it.
pub fn run(options: &Options, mut progress: impl FnMut(&str)) -> Result<Report> {
    let mesh = Mesh::attach(&options.demo_dir)?;
    let (chosen, left_out) = choose(&options.scenarios, options.long, &mesh)?;
    let mut demo = Demo { mesh, servers: BTreeMap::new() };
    repair(&mut demo).context("repair what an earlier run left broken")?;
    let controls = positive_controls::set_up(&mut demo)?;
    progress(&format!("control: {controls}"));
    let mut report = Report::new(&demo.mesh.plan.run_id, &format!("demo {}", demo.mesh.plan.run_id));
    for scenario in chosen {
        let mut run = Run::new(demo, options.long);
        let done = run_one(&mut run, scenario);
        demo = run.demo;
        progress(&done.line());
        report.scenarios.push(done);
    }
    for scenario in left_out {
        progress(&scenario.left_out());
        report.left_out.push(scenario);
    }
    let controls = positive_controls::remove(&mut demo)?;
    progress(&format!("control: {controls}"));
    Ok(report)
}

/// The scenarios that run, and those that a run of all leaves out. Those that need API servers are neither when the mesh has
/// none.
fn choose(names: &[String], long: bool, mesh: &Mesh) -> Result<(Vec<&'static Scenario>, Vec<&'static Scenario>)> {
    if names.is_empty() || names == ["all"] {
        let fitting = SCENARIOS.iter().filter(|scenario| mesh.plan.api_servers || !scenario.api_servers);
        let has_next = mesh.binaries.next_version().is_ok();
        let runs = |scenario: &&Scenario| (long || !scenario.only_long) && (has_next || !scenario.next_version);
        return Ok(fitting.partition(runs));
    }
    let find = |name: &String| {
        // Releases 0.1.0 and 0.2.0 have this name.
        let name = if name == "teeth" { "datapath-broken" } else { name };
        let found = SCENARIOS.iter().find(|scenario| scenario.name == name);
        let elsewhere = "`random` and files need --context or --host";
        found.with_context(|| format!("there is no scenario {name:?}: `causeway chaos list` shows them; {elsewhere}"))
    };
    Ok((names.iter().map(find).collect::<Result<_>>()?, Vec::new()))
}

/// Runs a scenario and reports on it, also when it fails in the middle; then everything is repaired.
fn run_one(run: &mut Run, scenario: &Scenario) -> ScenarioReport {
    let started = Instant::now();
    let mut checks = match run_and_check(run, scenario) {
        Ok(checks) => checks,
        Err(error) => {
            let repaired = repair(&mut run.demo).err().map(|error| format!("; then: {error:#}")).unwrap_or_default();
            vec![Check::new("every step of the scenario ran", Err(format!("{error:#}{repaired}")))]
        }
    };
    // A scenario that failed in the middle leaves its probes running.
    match run.probes.stop(|_| true) {
        Ok(logs) => run.traffic.logs.extend(logs),
        Err(error) => checks.push(Check::new("probes ran", Err(format!("{error:#}")))),
    }
    if let Err(error) = run.demo.mesh.save() {
        checks.push(Check::new("the demo's file is written", Err(format!("{error:#}"))));
    }
    checks.append(&mut run.checks);
    run.figures.seconds = started.elapsed().as_secs_f64();
    let remark = if scenario.expected == Expected::ChecksFail { " (passes when every check fails)" } else { "" };
    ScenarioReport::new(
        scenario.name,
        &format!("{}{remark}", scenario.what),
        &run.figures,
        &run.timeline,
        checks,
        &run.traffic,
    )
}

fn run_and_check(run: &mut Run, scenario: &Scenario) -> Result<Vec<Check>> {
    let has_shared_clock = run.demo.mesh.plan.clock.is_some();
    ensure!(!(scenario.next_version && has_shared_clock), "it needs a demo without --scaled-clock");
    testbed::wait_until("the demo is healthy before the fault", RECOVERY, || {
        consistency::check(&run.demo)?;
        agents_are_healthy(&run.demo)
    })?;
    let (maps, keys) = (run.maps()?, consistency::keys(&run.demo)?);
    run.probes.start(&run.demo, |_| true)?;
    std::thread::sleep(BEFORE);
    (scenario.run)(run)?;
    if scenario.expected == Expected::ChecksFail {
        run.traffic.logs.extend(run.probes.stop(|_| true)?);
        return Ok(Vec::new());
    }
    let mut checks = vec![run.fault_was_real()];
    let repaired = run.since_repair().context("the scenario repaired nothing")?;
    checks.push(Check::of("eBPF maps match the stores again", run.converged(repaired)));
    let well = run.wait_for_timer("agents are healthy", RECOVERY, |run| agents_are_healthy(&run.demo));
    let well = well.map(|()| format!("{:.1} s after the repair", repaired.elapsed().as_secs_f64()));
    checks.push(Check::of("agents report that they are healthy again", well));
    std::thread::sleep(AFTER);
    run.traffic.logs.extend(run.probes.stop(|_| true)?);
    checks.extend(run.traffic.checks());
    if scenario.expected == Expected::SameState {
        checks.push(Check::of("every map is as before", run.maps_are_as(&maps)));
        checks.push(Check::of("every key is there", keys_are_there(run, &keys)));
    }
    checks.push(Check::of("no process has exited", processes_run(&mut run.demo)));
    Ok(checks)
}

fn keys_are_there(run: &mut Run, before: &BTreeSet<String>) -> Result<String> {
    let find_lost = |run: &Run| anyhow::Ok(before - &consistency::keys(&run.demo)?);
    let mut lost = find_lost(run)?;
    // The operator writes this key last after a wipe, and may wait longer for that than agents take to be healthy.
    if !lost.is_empty() && lost.iter().all(|key| key.contains(" cilium/cluster-config/")) {
        let is_back = |run: &Run| find_lost(run).and_then(|lost| none_is_gone(&lost, before));
        if run.wait_for_timer("the cluster's configuration is written", RECOVERY, is_back).is_ok() {
            lost.clear();
        }
    }
    run.figures.keys_lost = Some(lost.len());
    none_is_gone(&lost, before)
}

fn none_is_gone(lost: &BTreeSet<String>, before: &BTreeSet<String>) -> Result<String> {
    let some: Vec<&String> = lost.iter().take(3).collect();
    ensure!(lost.is_empty(), "{} of {} are gone: {some:?}", lost.len(), before.len());
    Ok(format!("{} keys", before.len()))
}

/// Fails when a process has ended that no scenario has ended and started again.
fn processes_run(demo: &mut Demo) -> Result<String> {
    let parts = &mut *demo.mesh;
    let stores = parts.stores.values_mut().map(|store| &mut store.process);
    let mesh = parts.api_servers.values_mut().chain(parts.mirrors.values_mut());
    let mut count = 0;
    for process in parts.agents.values_mut().chain(parts.operators.values_mut()).chain(stores).chain(mesh) {
        process.check()?;
        count += 1;
    }
    Ok(format!("{count} processes"))
}

fn agents_are_healthy(demo: &Demo) -> Result<()> {
    for node in demo.mesh.plan.clusters.iter().flat_map(|cluster| &cluster.nodes) {
        let status = node.api("/v1/healthz")?["cilium"].take();
        ensure!(status["state"] == "Ok", "{}: {}", node.name, status["msg"]);
    }
    Ok(())
}
