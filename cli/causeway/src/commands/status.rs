//! `causeway status`: fits on one screen, whatever the size of the cluster and the number of alarms.

mod alarms;
mod members;
mod sections;

use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Result, ensure};
use api::{ClusterHealth, Healthz, State, Status, paths};
use cli_support::abridge::{REASON, shorten};
use cli_support::output::{Form, Tone, paint, print, visible};
use cli_support::timeout;
use cli_support::view::View;
use cli_support::{kubernetes, retry};
use diagnostics::cluster_status;

use super::health;

/// Target number of lines for the whole output: a large terminal.
const SCREEN: usize = 48;

/// Fails if the agent is degraded, or if the cluster has an error.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(flatten)]
    kubernetes: kubernetes::Options,
    /// Print one line, for probes
    #[arg(long, conflicts_with = "verbose")]
    brief: bool,
    /// Also print the probe results of each node
    #[arg(long, conflicts_with = "brief")]
    all_health: bool,
    /// Print all alarms, controllers, maps, sources and probe results
    #[arg(long, overrides_with = "verbose")]
    #[arg(aliases = ["all-addresses", "all-clusters", "all-controllers", "all-nodes", "all-redirects"])]
    verbose: bool,
    /// Wait until the agent runs and is healthy, or until the cluster has neither errors nor warnings
    #[arg(long)]
    wait: bool,
    /// With --context and --wait: do not wait for warnings to end
    #[arg(long)]
    ignore_warnings: bool,
    /// With --wait: say on standard error what is waited for
    #[arg(long, num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    #[arg(action = clap::ArgAction::Set, value_name = "BOOL")]
    interactive: bool,
    /// Timeout for --wait
    #[arg(long, visible_alias = "wait-duration", default_value = "5m", value_parser = timeout)]
    timeout: Duration,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if args.kubernetes.is_given() {
        return of_cluster(&args).await;
    }
    args.kubernetes.check_host()?;
    ensure!(!args.ignore_warnings, "--ignore-warnings is about a Kubernetes cluster: add --context");
    kubernetes::suggest_context(&args.view.socket);
    if args.wait {
        let began = tokio::time::Instant::now();
        let ill = |health: &Healthz| (health.cilium.state != State::Ok).then(|| visible(&health.cilium.msg));
        let said = std::cell::RefCell::new(None);
        let ask = async || {
            let answer = args.view.socket.get::<Healthz>(paths::HEALTHZ).await;
            let missing = answer.as_ref().map_or_else(|error| Some(format!("cannot {error:#}")), ill);
            if let Some(missing) =
                missing.filter(|it| args.interactive && said.replace(Some(it.clone())).as_ref() != Some(it))
            {
                eprintln!("waiting: {}", shorten(&missing, REASON));
            }
            answer
        };
        // The status below tells more than the timeout.
        if let Err(error) = retry::until(args.timeout, ask, ill).await {
            eprintln!("error: {error:#}");
        }
        while args.brief && began.elapsed() < args.timeout && members::fault(&args).await.is_some() {
            tokio::time::sleep(members::MEMBERS_WITHIN).await;
        }
    }
    args.view
        .show(async || {
            let health: Healthz = args.view.socket.get(paths::HEALTHZ).await?;
            let degraded = health.cilium.state != State::Ok;
            match (args.brief, args.view.output.output) {
                (true, _) => {
                    let fault =
                        if degraded { members::lasting_fault(&args).await } else { members::fault(&args).await };
                    match fault {
                        Some(fault) => {
                            return print(&format!("degraded: {}\n", fault.text)).map(|()| ExitCode::FAILURE);
                        }
                        None if degraded => print(&brief(&health))?,
                        None => print("OK\n")?,
                    }
                }
                (false, Form::Table) => {
                    let nodes = nodes(&args).await?;
                    let members = members::status(&args, health.kvstore.state != State::Failure).await;
                    let members = members.map(|status| format!("{:<15}{}\n", "Store members:", state(&status, true)));
                    print(&(members.unwrap_or_default() + &text(&health, args.verbose, &nodes)))?;
                }
                (false, _) => args.view.output.value(&health)?,
            }
            Ok(if degraded { ExitCode::FAILURE } else { ExitCode::SUCCESS })
        })
        .await
}

async fn of_cluster(args: &Args) -> Result<ExitCode> {
    ensure!(!args.all_health, "--all-health is about one agent: `causeway doctor` has the probes of all nodes");
    let cluster = args.kubernetes.cluster().await?;
    let show = |report: &cluster_status::Report, is_ready: bool| {
        match (args.brief, args.view.output.output) {
            (true, _) if is_ready => print("OK\n")?,
            (true, _) => print(&format!("degraded: {}\n", report.first_problem(false).unwrap_or_default()))?,
            (false, Form::Table) => print(&report.text(args.verbose))?,
            (false, _) => args.view.output.value(report)?,
        }
        Ok(if is_ready { ExitCode::SUCCESS } else { ExitCode::FAILURE })
    };
    let is_due = std::cell::Cell::new(args.wait);
    let round = async || {
        if is_due.replace(false) {
            let Args { timeout: limit, ignore_warnings, interactive: is_interactive, .. } = *args;
            let (report, is_ready) =
                cluster_status::wait(&cluster, &cluster_status::Wait { limit, ignore_warnings, is_interactive })
                    .await?;
            return show(&report, is_ready);
        }
        let report = cluster_status::read(&cluster).await?;
        show(&report, report.first_problem(true).is_none())
    };
    args.view.show(round).await
}

/// The output of --brief. An agent of an earlier version repeats all alarms there, so only the first line counts.
fn brief(health: &Healthz) -> String {
    format!("degraded: {}\n", shorten(&visible(&health.cilium.msg), REASON))
}

/// Which probe results to print.
async fn nodes(args: &Args) -> Result<String> {
    if !args.all_health && !args.verbose {
        return Ok(String::new());
    }
    let health: ClusterHealth = args.view.socket.get(paths::CLUSTER_HEALTH).await?;
    Ok(if args.verbose { health::details(&health) } else { health::lines(&health.nodes, &health.local.name) })
}

/// Everything if `verbose`, else a summary of limited length.
fn state(status: &Status, verbose: bool) -> String {
    let tone = match status.state {
        State::Ok | State::Disabled => Tone::Good,
        State::Warning => Tone::Doubtful,
        State::Failure => Tone::Bad,
    };
    let msg = visible(&status.msg);
    let msg = if verbose { msg } else { shorten(&msg, REASON) };
    format!("{}   {msg}", paint(tone, &format!("{:?}", status.state)))
}

fn text(health: &Healthz, verbose: bool, nodes: &str) -> String {
    let mut text = String::new();
    let mut line = |name: &str, value: &str| {
        // Writing to a string does not fail.
        writeln!(text, "{:<15}{value}", format!("{name}:")).ok();
    };
    line("KVStore", &state(&health.kvstore, verbose));
    line("Causeway", &state(&health.cilium, verbose));
    line("Node", &health.node);
    let versions = &health.versions;
    let store = versions.store.as_deref().unwrap_or("store not known yet");
    line("Versions", &format!("causeway {}, kernel {}, {}", versions.causeway, versions.kernel, visible(store)));
    // An agent of an earlier version does not report it.
    if !health.attachment.is_empty() {
        line("Attachment", &visible(&health.attachment));
    }
    line("IPAM", &sections::ipam(&health.ipam, verbose));
    let cluster = health.cluster_health.as_ref().map(|cluster| {
        // With --all-health all nodes are listed anyway.
        let summary = health::summary(cluster, &health.node);
        if nodes.is_empty() { summary } else { format!("{}\n{nodes}", summary.lines().next().unwrap_or_default()) }
    });
    text += &sections::mesh(&health.cluster_mesh, verbose);
    text += &cluster.unwrap_or_default();
    text += &sections::controllers(health, verbose);
    text += &sections::maps(&health.maps, verbose);
    text += &sections::sources(health, verbose);
    // The alarms come last, right above the prompt, in the remaining space.
    text += &match verbose {
        true => alarms::all(health),
        false => alarms::block(health, SCREEN.saturating_sub(cli_support::abridge::rows(&text))),
    };
    text
}

#[cfg(test)]
mod tests;
