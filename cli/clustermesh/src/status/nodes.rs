//! The table of every node's view.
//!
//! Scripts search the lines above it for `ready` and `not-ready`, which are about this node. So the table has neither.

use std::collections::BTreeSet;

use api::{AgentState, LATE_SECS, MeshViews, NodeView};
use cli_support::output::{columns, visible, width};

use super::span;

const HEAD: [&str; 8] = ["NODE", "AGENT", "CLUSTER", "CONNECTED", "COMPLETE", "LATE", "SINCE", "PROBLEM"];
/// Rows that are shown without `--all-nodes`.
const SHOWN: usize = 30;

/// The table, with its heading; nothing if no node has a remote cluster. `now` is a Unix time in seconds.
pub(super) fn text(views: &MeshViews, is_whole: bool, now: u64) -> String {
    let clusters = clusters(views);
    let heading = match &views.nodes_error {
        Some(error) => format!("\nNodes:         the views of other nodes are not known: {}\n", visible(error)),
        None if clusters.is_empty() => return String::new(),
        None => {
            let well = views.nodes.iter().filter(|node| problem(node, &clusters).is_none()).count();
            format!("\nNodes:         {well}/{} are up to date with every remote cluster\n", views.nodes.len())
        }
    };
    let mut nodes: Vec<_> = views.nodes.iter().collect();
    nodes.sort_by_cached_key(|node| problem(node, &clusters).is_none());
    let rows: Vec<_> = nodes.into_iter().flat_map(|node| rows(node, &clusters, now)).collect();
    let shown = if is_whole { rows.len() } else { rows.len().min(SHOWN) };
    let rest = match rows.len() - shown {
        0 => String::new(),
        more => format!("and {more} more rows: causeway clustermesh status --all-nodes\n"),
    };
    let table = if shown == 0 { String::new() } else { columns(&HEAD, rows.into_iter().take(shown), width()) };
    heading + &table + &rest
}

/// The first node that is not up to date with every remote cluster, with the reason.
pub(super) fn unready(views: &MeshViews) -> Option<String> {
    let clusters = clusters(views);
    let of_node = |node: &NodeView| Some(format!("node {}: {}", node.name, problem(node, &clusters)?));
    let unknown = views.nodes_error.as_ref().map(|error| format!("the views of other nodes are not known: {error}"));
    unknown.or_else(|| views.nodes.iter().find_map(of_node)).map(|text| visible(&text))
}

/// The remote clusters that any node lists.
fn clusters(views: &MeshViews) -> BTreeSet<&str> {
    let listed = views.nodes.iter().flat_map(|node| &node.view).flat_map(|view| &view.clusters);
    listed.map(|cluster| cluster.name.as_str()).collect()
}

/// The clusters that other nodes have and this one lacks; none if its list is cut short.
fn lacking<'a>(node: &NodeView, clusters: &BTreeSet<&'a str>) -> Vec<&'a str> {
    let Some(view) = node.view.as_ref().filter(|view| view.clusters.len() == view.configured) else {
        return Vec::new();
    };
    clusters.iter().copied().filter(|name| view.clusters.iter().all(|cluster| cluster.name != *name)).collect()
}

fn problem(node: &NodeView, clusters: &BTreeSet<&str>) -> Option<String> {
    if matches!(node.agent, AgentState::Stopped | AgentState::Unreachable) {
        return Some(format!("its agent is {}", agent(node)));
    }
    let Some(view) = &node.view else { return Some("it has published no view".to_owned()) };
    match view.clusters.iter().find(|cluster| !cluster.is_well()) {
        Some(cluster) if cluster.is_ready() => Some(format!("cluster {} is late", cluster.name)),
        Some(cluster) => Some(format!("cluster {}: {}", cluster.name, cluster.problem)),
        None => lacking(node, clusters).first().map(|name| format!("cluster {name} is not configured")),
    }
}

fn agent(node: &NodeView) -> &'static str {
    match node.agent {
        AgentState::Running => "running",
        AgentState::Stopped => "stopped",
        AgentState::Unreachable => "unreachable",
        AgentState::Unknown => "unknown",
    }
}

fn rows(node: &NodeView, clusters: &BTreeSet<&str>, now: u64) -> Vec<Vec<String>> {
    let row =
        |cells: [&str; 6]| [node.name.as_str(), agent(node)].into_iter().chain(cells).map(str::to_owned).collect();
    let remark = |cluster: &str, text: &str| row([cluster, "-", "-", "-", "-", text]);
    let Some(view) = &node.view else { return vec![remark("-", "it has published no view")] };
    let yes = |is: bool| if is { "yes" } else { "no" };
    let listed = view.clusters.iter().map(|cluster| {
        let late = match cluster.last_heard {
            Some(heard) => span(now.saturating_sub(heard)),
            None if cluster.is_ready() => format!("< {LATE_SECS} s"),
            None => "-".to_owned(),
        };
        let since = format!("{} ago", span(now.saturating_sub(cluster.since)));
        row([&cluster.name, yes(cluster.connected), yes(cluster.complete), &late, &since, &cluster.problem])
    });
    let mut rows: Vec<_> =
        listed.chain(lacking(node, clusters).iter().map(|name| remark(name, "not configured"))).collect();
    if view.configured > view.clusters.len() {
        let counts = format!("{} of all {} are connected and complete", view.ready, view.configured);
        rows.push(remark(&format!("{} more", view.configured - view.clusters.len()), &counts));
    }
    rows
}

#[cfg(test)]
mod tests;
