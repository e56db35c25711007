//! `causeway clustermesh troubleshoot`: runs `causeway troubleshoot clustermesh` where the connections are made.

use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, Result};
use cli_support::kubernetes::{AGENT, Options};
use cli_support::output::{Form, Output, print, visible_lines};
use cli_support::timeout;
use diagnostics::troubleshoot;
use model::ClusterName;
use serde_json::{Map, Value};

use super::kubernetes::Installation;

/// Time limit for the command in one pod, whatever the number of its clusters.
const LIMIT: Duration = Duration::from_secs(300);

#[derive(clap::Args)]
#[group(id = "troubleshoot")]
pub(super) struct Args {
    /// Names of the clusters to check; all by default
    names: Vec<ClusterName>,
    /// On Kubernetes: the node whose agent is asked [default: the first one]
    #[arg(long)]
    node: Option<String>,
    /// Timeout for each step
    #[arg(long, default_value = "5s", value_parser = timeout)]
    timeout: Duration,
}

pub(super) async fn run(output: Output, place: &Options, args: &Args) -> Result<ExitCode> {
    let names: Vec<String> = args.names.iter().map(ToString::to_string).collect();
    if !place.is_given() && args.node.is_none() {
        let directory = bootstrap::Layout::default().config.join("mesh");
        return troubleshoot::show(output, &troubleshoot::mesh(&names, &directory, args.timeout).await?);
    }
    let installation = Installation::read(place.cluster().await?).await?;
    let agents = installation.cluster.agents().await?;
    let agent = agents.into_iter().find(|pod| args.node.as_ref().is_none_or(|node| pod.node == *node));
    let agent =
        agent.context("no agent runs on that node: `kubectl get pods -l k8s-app=causeway -o wide` lists them")?;
    // With a mirror, agents read this cluster's own store, and only the mirror connects to others.
    let mirrors = installation.mirrors().await?.into_iter().flatten().map(|pod| (pod, "kvstoremesh"));
    let is_text = output.output == Form::Table;
    let flags =
        [format!("--timeout={}ms", args.timeout.as_millis()), format!("-o={}", if is_text { "table" } else { "json" })];
    let words =
        ["causeway", "troubleshoot", "clustermesh"].into_iter().chain(flags.iter().chain(&names).map(String::as_str));
    let (command, mut reports, mut is_good) = (words.collect::<Vec<_>>(), Map::new(), true);
    for (pod, container) in mirrors.chain([(agent, AGENT)]) {
        let printed = installation.cluster.exec(&pod, container, &command, LIMIT).await?;
        is_good &= printed.is_success;
        if is_text {
            let said = visible_lines(&(printed.stdout + &printed.stderr));
            print(&format!("From pod {}, container {container}, on node {}:\n\n{said}\n", pod.name, pod.node))?;
        } else {
            reports.insert(pod.name, printed.json::<Value>()?);
        }
    }
    if !is_text {
        output.value(&reports)?;
    }
    Ok(if is_good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
