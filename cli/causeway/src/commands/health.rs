//! `causeway health`: shows which nodes this one can reach, in the format of `cilium-health status`.

use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::{ClusterHealth, Connectivity, HealthSummary, NodeHealth, PathHealth, paths};
use cli_support::output::{Form, Tone, paint, print, visible};
use cli_support::view::View;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    view: View,
    #[command(subcommand)]
    command: Command,
}

#[derive(clap::Subcommand)]
enum Command {
    /// Show the result of the last probe of each node
    Status {
        /// Print one line per node
        #[arg(long)]
        succinct: bool,
    },
}

pub(crate) async fn run(args: Args) -> Result<ExitCode> {
    let Command::Status { succinct } = args.command;
    args.view
        .show(async || {
            let health: ClusterHealth = args.view.socket.get(paths::CLUSTER_HEALTH).await?;
            match args.view.output.output {
                Form::Table if succinct => print(&lines(&health.nodes, &health.local.name))?,
                Form::Table => {
                    let (time, interval) = (visible(&health.timestamp), visible(&health.probe_interval));
                    print(&format!("Probe time:   {time}   (each node every {interval})\nNodes:\n"))?;
                    print(&details(&health))?;
                }
                _ => args.view.output.value(&health)?,
            }
            Ok(ExitCode::SUCCESS)
        })
        .await
}

/// How many unreachable nodes `causeway status` names.
const SHOWN: usize = 5;

/// The line in `causeway status`, with the first unreachable nodes.
pub(super) fn summary(health: &HealthSummary, own: &str) -> String {
    let HealthSummary { reachable, unknown, total, timestamp, unreachable } = health;
    let tone = if unreachable.is_empty() { Tone::Good } else { Tone::Bad };
    let mut text = paint(tone, &format!("{reachable}/{total} reachable"));
    if *unknown > 0 {
        text += &format!(", {unknown} not known yet");
    }
    if !timestamp.is_empty() {
        text += &format!("   ({})", visible(timestamp));
    }
    let shown = &unreachable[..unreachable.len().min(SHOWN)];
    let down = if shown.is_empty() { String::new() } else { lines(shown, own) };
    let more = total.saturating_sub(reachable + unknown + shown.len());
    let more = if more > 0 { format!("  ... and {more} more: causeway status --all-health\n") } else { String::new() };
    format!("Cluster health: {text}\n{down}{more}")
}

/// One line per node.
pub(super) fn lines(nodes: &[NodeHealth], own: &str) -> String {
    let reach = |path: &PathHealth| match path.reach.as_str() {
        "unreachable" => paint(Tone::Bad, "unreachable"),
        other => visible(other),
    };
    let width = nodes.iter().map(|node| title(node, own).chars().count()).max().unwrap_or_default().max(4);
    let mut text = format!("  {:<width$}  {:<15}  {:<11}  Endpoint\n", "Name", "IP", "Node");
    for node in nodes {
        let host = &node.host.primary_address;
        let endpoint = node.health_endpoint.as_ref().map(|endpoint| reach(&endpoint.primary_address));
        let (name, ip, endpoint) = (title(node, own), visible(&host.ip), endpoint.unwrap_or_else(|| "-".to_owned()));
        // Colour codes do not count for the width.
        let gap = " ".repeat(11_usize.saturating_sub(host.reach.len()));
        writeln!(text, "  {name:<width$}  {ip:<15}  {}{gap}  {endpoint}", reach(host)).ok();
    }
    text
}

/// All probe results of each node.
pub(super) fn details(health: &ClusterHealth) -> String {
    let mut text = String::new();
    for node in &health.nodes {
        writeln!(text, "  {}:", title(node, &health.local.name)).ok();
        let endpoint = node.health_endpoint.as_ref().map(|endpoint| ("Endpoint", &endpoint.primary_address));
        for (what, path) in [("Host", &node.host.primary_address)].into_iter().chain(endpoint) {
            writeln!(text, "    {what} connectivity to {}:", visible(&path.ip)).ok();
            for (what, answer) in [("ICMP to stack", &path.icmp), ("HTTP to agent", &path.http)] {
                writeln!(text, "      {what}:   {}", shown(answer.as_ref())).ok();
            }
        }
    }
    text
}

fn shown(answer: Option<&Connectivity>) -> String {
    match answer {
        None => "not probed yet".to_owned(),
        Some(answer) if answer.status.is_empty() => format!("OK, RTT={:.3?}", Duration::from_nanos(answer.latency)),
        Some(answer) => paint(Tone::Bad, &visible(&answer.status)),
    }
}

fn title(node: &NodeHealth, own: &str) -> String {
    let name = visible(&node.name);
    if node.name == own { format!("{name} (localhost)") } else { name }
}

#[cfg(test)]
mod tests {
    use api::{HostHealth, SelfName};

    use super::*;

    fn path(ip: &str, reach: &str) -> HostHealth {
        let answer = match reach {
            "reachable" => Connectivity { latency: 1_500_000, status: String::new() },
            _ => Connectivity { latency: 0, status: "Connection timed out".to_owned() },
        };
        let (icmp, http) = (Some(answer.clone()), Some(answer));
        HostHealth { primary_address: PathHealth { ip: ip.to_owned(), reach: reach.to_owned(), icmp, http } }
    }

    fn node(name: &str, host: &str, endpoint: &str) -> NodeHealth {
        let health_endpoint = Some(path("10.0.2.254", endpoint));
        NodeHealth { name: name.to_owned(), host: path("192.0.2.2", host), health_endpoint }
    }

    #[test]
    fn the_status_names_nodes_that_are_down() {
        let mut health = HealthSummary {
            reachable: 3,
            unknown: 0,
            total: 4,
            timestamp: "2026-04-01T12:00:00Z".to_owned(),
            unreachable: vec![node("east/b", "reachable", "unreachable")],
        };
        let expected = "Cluster health: 3/4 reachable   (2026-04-01T12:00:00Z)\n  Name    IP               Node         Endpoint\n  \
                        east/b  192.0.2.2        reachable    unreachable\n";
        assert_eq!(summary(&health, "east/a"), expected);
        (health.total, health.unknown) = (9, 1);
        let text = summary(&health, "east/a");
        assert!(text.contains("3/9 reachable, 1 not known yet") && text.contains("and 4 more"), "{text}");
    }

    #[test]
    fn details_are_those_of_cilium_health() {
        let nodes = vec![node("east/a", "reachable", "unreachable")];
        let (timestamp, probe_interval) = (String::new(), String::new());
        let health = ClusterHealth { local: SelfName { name: "east/a".to_owned() }, nodes, timestamp, probe_interval };
        let expected = "  east/a (localhost):\n    Host connectivity to 192.0.2.2:\n      ICMP to stack:   OK, RTT=1.500ms\n      \
                        HTTP to agent:   OK, RTT=1.500ms\n    Endpoint connectivity to 10.0.2.254:\n      ICMP to stack:   \
                        Connection timed out\n      HTTP to agent:   Connection timed out\n";
        assert_eq!(details(&health), expected);
    }
}
