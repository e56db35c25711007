//! `chaos run` and `chaos repair` on installed clusters, from the command line to the removal of the last pod.

mod program;

use std::collections::BTreeSet;
use std::io::IsTerminal;
use std::process::ExitCode;

use anyhow::{Context, Result, anyhow, ensure};
use chaos::Report;
use cli_support::output::{Output, complaint, print, visible};
use futures_util::future::join_all;

use self::program::{Program, Wish};
use crate::layout::{Layout, NodeId};
use crate::options::{Clusters, RunOptions};
use crate::protocol::Request;
use crate::report;
use crate::runner::{Runner, ended_early};
use crate::site::{Helpers, Hosts, Kubernetes, Site};

/// The arguments of `run`.
#[derive(Clone, Copy)]
struct Given<'a> {
    clusters: &'a Clusters,
    options: &'a RunOptions,
    output: Output,
}

pub(crate) async fn run(
    names: &[String],
    clusters: &Clusters,
    options: &RunOptions,
    output: Output,
) -> Result<ExitCode> {
    let (wishes, given) = (Wish::read(names, options)?, Given { clusters, options, output });
    match clusters.host.is_empty() {
        true => run_on(Kubernetes::open(clusters).await?, wishes, given).await,
        false => run_on(Hosts::new(clusters, &clusters.host), wishes, given).await,
    }
}

pub(crate) async fn repair(clusters: &Clusters) -> Result<()> {
    let show =
        |removed: Vec<String>| removed.iter().try_for_each(|what| print(&format!("removed: {}\n", visible(what))));
    if clusters.host.is_empty() {
        show(repair_on(Kubernetes::open(clusters).await?, clusters).await?)?;
    }
    // Each by itself, so that one that does not answer keeps no fault on the others.
    let mut failures = Vec::new();
    for host in clusters.host.chunks(1) {
        match repair_on(Hosts::new(clusters, host), clusters).await {
            Ok(removed) => show(removed)?,
            Err(error) => failures.push(format!("{error:#}")),
        }
    }
    ensure!(failures.is_empty(), "not every host is repaired, so run this again: {}", failures.join("; "));
    print("nothing of a chaos run is left\n")
}

async fn repair_on(mut site: impl Site, clusters: &Clusters) -> Result<Vec<String>> {
    let (layout, run) = (Layout::new(site.survey().await?)?, new_id());
    let (mut removed, nodes) = site.clear(&layout).await?;
    let mut helpers = Helpers::new();
    let found = async {
        helpers = site.start_helpers(&layout, &run, &nodes).await?;
        begin(&layout, &helpers, clusters, &run, true).await
    };
    let found = found.await;
    let ended = end(&site, helpers).await;
    removed.extend(found?);
    ended.map(|()| removed)
}

async fn run_on(mut site: impl Site, wishes: Vec<Wish>, given: Given<'_>) -> Result<ExitCode> {
    let Given { clusters, options, output } = given;
    let (layout, run) = (Layout::new(site.survey().await?)?, new_id());
    let program = Program::new(&layout, wishes, options)?;
    let nodes: BTreeSet<NodeId> = layout.taking_part().into_iter().chain(program.nodes()).collect();
    program.describe(&layout).iter().for_each(|line| report::progress(output, line));
    let with_pods = layout.names(nodes.iter().copied().filter(|node| layout.has_pods(*node)));
    let (namespace, all) = (clusters.test_namespace(), layout.names(nodes.iter().copied()));
    report::progress(
        output,
        &format!("Probes run in namespace {namespace} on {with_pods}. A helper runs as root on {all}."),
    );
    if !options.yes {
        tokio::task::block_in_place(confirm)?;
    }
    let mut report = Report::new(&run, &layout.clusters.join(" and "));
    let folder = &options.report_dir;
    std::fs::create_dir_all(folder).with_context(|| format!("--report-dir: make {}", folder.display()))?;
    let mut helpers = Helpers::new();
    let work = async {
        helpers = site.start_helpers(&layout, &run, &nodes).await?;
        for what in begin(&layout, &helpers, clusters, &run, false).await? {
            report::progress(output, &format!("removed what an earlier run has left: {what}"));
        }
        let runner = Runner::new(&site, &layout, &helpers, &run, namespace, options);
        tokio::select! {
            lost = runner.watch() => lost,
            done = run_program(&runner, &layout, program, given, &mut report) => done,
        }
    };
    let ended = tokio::select! {
        // The signal handlers are installed first.
        biased;
        signal = runtime::terminated() => Err(anyhow!("stopped by {}", signal?)),
        ended = work => ended,
    };
    let removed =
        end(&site, helpers).await.with_context(|| format!("clean up; `{}` tries again", clusters.command(&["repair"])));
    for error in [ended.err(), removed.err()].into_iter().flatten() {
        eprintln!("error: {}", complaint(format_args!("{error:#}")));
        report.scenarios.push(ended_early(&error));
    }
    report::conclude(&report, folder, output)
}

async fn run_program(
    runner: &Runner<'_, impl Site>,
    layout: &Layout,
    program: Program,
    Given { clusters, options, output }: Given<'_>,
    report: &mut Report,
) -> Result<()> {
    report::progress(output, &format!("control: {}", runner.set_up().await?));
    for planned in program.plans(layout) {
        let (plan, mut words) = planned?;
        words.extend([format!("--rate={}", options.rate), format!("--recovery={:?}", options.recovery)]);
        report::progress(output, &format!("running {}: {}", plan.name, plan.steps.describe()));
        let mut done = runner.run(&plan).await?;
        report::progress(output, &done.line());
        let passed = done.passed;
        if !passed {
            let command = clusters.command(&Vec::from_iter(words.iter().map(String::as_str)));
            report::progress(output, &format!("to repeat it: {command}"));
            done.repeat = Some(command);
        }
        report.scenarios.push(done);
        // A run that is killed later still has a report.
        report::save(report, &options.report_dir)?;
        if !passed && !options.keep_going {
            return Ok(());
        }
    }
    report::progress(output, &format!("control: {}", runner.allow_all().await.context("control, after the faults")?));
    Ok(())
}

/// Returns what the helpers have found of another run.
async fn begin(
    layout: &Layout,
    helpers: &Helpers,
    clusters: &Clusters,
    run: &str,
    ends_other_run: bool,
) -> Result<Vec<String>> {
    let request =
        Request::Begin { run: run.to_owned(), namespace: clusters.test_namespace().to_owned(), ends_other_run };
    let answers = join_all(helpers.values().map(|helper| helper.ask::<Vec<String>>(&request))).await;
    let mut found = Vec::new();
    for (node, answer) in helpers.keys().zip(answers) {
        found.extend(answer?.iter().map(|what| format!("{}: {what}", layout.nodes[*node].name)));
    }
    Ok(found)
}

async fn end(site: &impl Site, helpers: Helpers) -> Result<()> {
    let ended = join_all(helpers.values().map(|helper| helper.ask::<()>(&Request::End))).await;
    drop(helpers);
    site.remove().await.and(ended.into_iter().collect())
}

fn confirm() -> Result<()> {
    ensure!(std::io::stdin().is_terminal(), "nothing was broken: there is no terminal to ask on, so give --yes");
    eprint!("Go on? Type yes: ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).context("read the answer")?;
    ensure!(["yes", "y"].contains(&answer.trim().to_lowercase().as_str()), "nothing was broken");
    Ok(())
}

fn new_id() -> String {
    format!("{:08x}", rand::random::<u32>())
}
