//! The sections of `causeway status` that grow with the cluster. Each shows the most important entries, and counts the
//! rest.

use std::cmp::Reverse;
use std::fmt::Write;

use api::{ClusterMesh, Controller, Healthz, IpamStatus, MapUse, RejectedCount, RemoteCluster};
use cli_support::abridge::{first, shorten};
use cli_support::output::{Tone, paint, visible};

/// How many lines of a kind are shown.
const SHOWN: usize = 3;

/// Length limit for all errors of a kind together.
const ERRORS: usize = 240;

/// Maps that are at least this full are shown without --verbose.
const NOTEWORTHY: f64 = 0.5;

const VERBOSE: &str = "causeway status --verbose";

/// The pod CIDRs, on one line.
pub(super) fn ipam(pools: &[IpamStatus], verbose: bool) -> String {
    let shown = if verbose { pools.len() } else { SHOWN.min(pools.len()) };
    let show = |pool: &IpamStatus| format!("{}/{} allocated from {}", pool.used, pool.total, pool.cidr);
    let mut parts: Vec<String> = pools[..shown].iter().map(show).collect();
    if shown < pools.len() {
        let used: usize = pools.iter().map(|pool| pool.used).sum();
        parts.push(format!("{} more ranges, {used} addresses in use in all: {VERBOSE}", pools.len() - shown));
    }
    parts.join(", ")
}

/// A single remote cluster with all details; several with one line each, those that are not ready first.
pub(super) fn mesh(mesh: &ClusterMesh, verbose: bool) -> String {
    if verbose {
        return clustermesh_commands::block(mesh);
    }
    if let [cluster] = &mesh.clusters[..] {
        let cluster = RemoteCluster { status: shorten(&cluster.status, ERRORS), ..cluster.clone() };
        return clustermesh_commands::block(&ClusterMesh { clusters: vec![cluster], ..mesh.clone() });
    }
    let ready = mesh.clusters.iter().filter(|cluster| cluster.ready).count();
    let (total, services) = (mesh.clusters.len(), mesh.num_global_services);
    let mut clusters: Vec<&RemoteCluster> = mesh.clusters.iter().collect();
    clusters.sort_by_key(|cluster| cluster.ready);
    let each = share(total - ready);
    let show = |cluster: &&RemoteCluster| match cluster.ready {
        true => format!(
            "{}: {}, {} nodes, {} endpoints, {} services",
            cluster.name,
            paint(Tone::Good, "ready"),
            cluster.num_nodes,
            cluster.num_endpoints,
            cluster.num_shared_services
        ),
        false => {
            let status = shorten(&visible(&cluster.status), each);
            format!("{}: {}: {status}", cluster.name, paint(Tone::Bad, "not-ready"))
        }
    };
    let lines = clusters.iter().map(show).collect();
    format!("ClusterMesh:   {ready}/{total} remote clusters ready, {services} global services\n")
        + &first(lines, SHOWN, "clusters", "causeway clustermesh status")
}

/// Those that wait or have failed; all if `verbose`.
pub(super) fn controllers(health: &Healthz, verbose: bool) -> String {
    let healthy = health.controllers.iter().filter(|controller| controller.failing == 0).count();
    let head =
        format!("Controllers:   {healthy}/{} healthy, {} tasks running\n", health.controllers.len(), health.tasks);
    let each = share(health.controllers.len() - healthy);
    let show = |controller: &&Controller| {
        let counts = format!("{} waiting, {} failing", controller.backlog, controller.failing);
        let error = controller.last_error.as_deref().map(visible);
        let error = error.map(|error| if verbose { error } else { shorten(&error, each) });
        let tone = if controller.failing > 0 { Tone::Bad } else { Tone::Good };
        format!(
            "{}: {}{}",
            controller.name,
            paint(tone, &counts),
            error.map(|error| format!(": {error}")).unwrap_or_default()
        )
    };
    let mut shown: Vec<&Controller> =
        health.controllers.iter().filter(|controller| verbose || controller.failing + controller.backlog > 0).collect();
    if !verbose {
        shown.sort_by_key(|controller| controller.failing == 0);
    }
    head + &first(shown.iter().map(show).collect(), limit(verbose), "controllers", VERBOSE)
}

/// The fullest map, and those that are at least half full; all if `verbose`.
pub(super) fn maps(maps: &[MapUse], verbose: bool) -> String {
    let mut fullest: Vec<&MapUse> = maps.iter().collect();
    fullest.sort_by(|a, b| b.pressure().total_cmp(&a.pressure()));
    let Some(first_of_all) = fullest.first() else { return "BPF maps:      not readable\n".to_owned() };
    let show =
        |map: &MapUse| format!("{} {:.1} % ({} of {})", map.name, map.pressure() * 100.0, map.entries, map.capacity);
    let head = format!("BPF maps:      {}, fullest {}\n", maps.len(), show(first_of_all));
    let lines: Vec<String> = match verbose {
        true => maps.iter().map(show).collect(),
        false => fullest.into_iter().filter(|map| map.pressure() >= NOTEWORTHY).map(show).collect(),
    };
    head + &first(lines, limit(verbose), "maps that are half full", VERBOSE)
}

/// Tells how old the data of a cluster may be, and which part of it is not used.
pub(super) fn sources(health: &Healthz, verbose: bool) -> String {
    let mut text = String::new();
    let stalest = health.staleness.iter().max_by(|a, b| a.seconds.total_cmp(&b.seconds));
    if let (Some(stalest), false) = (stalest, verbose) {
        let (count, seconds, source) = (health.staleness.len(), stalest.seconds, &stalest.source);
        // Writing to a string does not fail.
        writeln!(text, "Staleness:     {count} sources, at most {seconds:.0} s ({source})").ok();
    }
    for source in health.staleness.iter().filter(|_| verbose) {
        writeln!(text, "Staleness:     {}: {:.0} s", source.source, source.seconds).ok();
    }
    writeln!(text, "Global Identity Range: {}", health.identity_range).ok();
    text + &rejected(&health.rejected, verbose)
}

/// Invalid keys by the cluster whose store has them, the largest number first.
fn rejected(counts: &[RejectedCount], verbose: bool) -> String {
    let mut counts: Vec<&RejectedCount> = counts.iter().collect();
    counts.sort_by_key(|count| Reverse(count.keys));
    let shown = limit(verbose).min(counts.len());
    let mut text = String::new();
    for RejectedCount { cluster, keys } in &counts[..shown] {
        writeln!(text, "Rejected keys: {cluster}: {keys} (causeway statedb show rejected)").ok();
    }
    if shown < counts.len() {
        let keys: usize = counts[shown..].iter().map(|count| count.keys).sum();
        writeln!(text, "{:<15}{keys} more of {} clusters: {VERBOSE}", "", counts.len() - shown).ok();
    }
    text
}

/// The length limit for each of this many errors.
fn share(errors: usize) -> usize {
    ERRORS / errors.clamp(1, SHOWN)
}

fn limit(verbose: bool) -> usize {
    if verbose { usize::MAX } else { SHOWN }
}
