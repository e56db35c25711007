//! `causeway status`: fits on one screen, whatever the size of the cluster and the number of alarms.

mod alarms;
mod sections;
mod short;

use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::{ClusterHealth, Healthz, State, Status, paths};

use self::short::shorten;
use super::health;
use super::troubleshoot::timeout;
use crate::output::{Form, Tone, paint, print, visible};
use crate::retry;
use crate::view::View;

/// Target number of lines for the whole output: a large terminal.
const SCREEN: usize = 48;

/// Length limit for the description of a state.
const REASON: usize = 280;

/// Fails if the agent is degraded.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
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
    /// Wait until the agent runs and is healthy
    #[arg(long)]
    wait: bool,
    /// Timeout for --wait
    #[arg(long, visible_alias = "wait-duration", default_value = "5m", value_parser = timeout)]
    timeout: Duration,
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    if args.wait {
        let ask = async || args.view.socket.get::<Healthz>(paths::HEALTHZ).await;
        let ill = |health: &Healthz| (health.cilium.state != State::Ok).then(|| visible(&health.cilium.msg));
        // The status below tells more than the timeout.
        if let Err(error) = retry::until(args.timeout, ask, ill).await {
            eprintln!("error: {error:#}");
        }
    }
    args.view
        .show(async || {
            let health: Healthz = args.view.socket.get(paths::HEALTHZ).await?;
            let degraded = health.cilium.state != State::Ok;
            match (args.brief, args.view.output.output) {
                (true, _) if degraded => print(&brief(&health))?,
                (true, _) => print("OK\n")?,
                (false, Form::Table) => {
                    let nodes = nodes(&args).await?;
                    print(&text(&health, args.verbose, &nodes))?;
                }
                (false, _) => args.view.output.value(&health)?,
            }
            Ok(if degraded { ExitCode::FAILURE } else { ExitCode::SUCCESS })
        })
        .await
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
        false => alarms::block(health, SCREEN.saturating_sub(short::rows(&text))),
    };
    text
}

#[cfg(test)]
mod tests;
