//! Finds the first layer that fails between this node and a store. A new connection shows the lower layers, and the
//! state of the agent's own connection the upper ones.

use std::collections::BTreeSet;

use api::{Finding, LATE_SECS, Layer, RemoteCluster};

use super::fixes::Platform;
use super::{error, warning};
use crate::troubleshoot::{MEMBERS, NO_LEADER, Report};

/// The beginning of the status of a cluster whose ID or size of mesh does not fit ours.
const REFUSED: &str = "cluster configuration refused";

/// Findings about the cluster's own store.
pub(super) fn own(cluster: &str, report: &Report, heartbeat_age: Option<f64>, platform: &Platform) -> Vec<Finding> {
    let late = || {
        heartbeat_age.filter(|age| *age > LATE_SECS as f64)?;
        Some((Layer::Staleness, format!("the operator has written no heartbeat for more than {LATE_SECS} s")))
    };
    let mut found = findings(cluster, report.cause().or_else(late), Some(report), |layer| platform.own_store(layer));
    let is_of_members = |message: &str| message.starts_with(MEMBERS) || message.contains(NO_LEADER);
    for finding in found.iter_mut().filter(|finding| is_of_members(&finding.message)) {
        finding.fix = platform.store_member(&finding.message);
    }
    found
}

/// Findings about the remote clusters of an agent or a mirror.
pub(super) fn remotes(own: &str, reports: &[Report], states: &[RemoteCluster], platform: &Platform) -> Vec<Finding> {
    let names = reports.iter().map(|report| &report.name).chain(states.iter().map(|state| &state.name));
    let of_cluster = |name: &String| {
        let report = reports.iter().find(|report| report.name == *name);
        let state = states.iter().find(|state| state.name == *name);
        let cause = report.and_then(Report::cause).or_else(|| cause(state?));
        // A mirror has nothing of a cluster that it cannot read, so the cause may be one step further.
        let is_mirrored = state.is_some_and(|state| state.config.kvstoremesh);
        let is_refused = cause.as_ref().is_some_and(|(_, message)| message.starts_with(REFUSED));
        let fix = |layer| match layer {
            _ if is_refused => platform.renumber(name),
            Layer::Canaries | Layer::Staleness if is_mirrored => platform.mirror(),
            _ => platform.remote_store(layer, own, name),
        };
        findings(name, cause, report, fix)
    };
    names.collect::<BTreeSet<_>>().into_iter().flat_map(of_cluster).collect()
}

fn findings(
    to: &str,
    cause: Option<(Layer, String)>,
    report: Option<&Report>,
    fix: impl Fn(Layer) -> String,
) -> Vec<Finding> {
    match cause {
        Some((layer, message)) => vec![error(layer, to, message, fix(layer))],
        None => report
            .into_iter()
            .flat_map(Report::doubts)
            .map(|(layer, text)| warning(layer, to, text, fix(layer)))
            .collect(),
    }
}

/// What is wrong with a cluster to which a new connection works.
fn cause(state: &RemoteCluster) -> Option<(Layer, String)> {
    let synced = state.synced;
    let lists = [
        ("nodes", Some(synced.nodes)),
        ("addresses", Some(synced.endpoints)),
        ("identities", Some(synced.identities)),
        ("services", Some(synced.services)),
        ("endpoint slices", synced.endpoint_slices),
        ("service exports", synced.service_exports),
    ];
    let missing: Vec<_> = lists.iter().filter(|(_, is_read)| *is_read == Some(false)).map(|(name, _)| *name).collect();
    // Without the exact age, which differs from node to node: equal findings are merged.
    let late = (
        Layer::Staleness,
        format!("its store answers, but has had no heartbeat or change for more than {LATE_SECS} s"),
    );
    let is_late = state.staleness.is_some_and(|age| age > LATE_SECS as f64);
    Some(match &state.status {
        status if status.starts_with(REFUSED) => (Layer::Configuration, status.clone()),
        status if status.starts_with("no heartbeat") => late,
        status if !state.connected || !state.config.retrieved => {
            (Layer::Store, format!("a new connection works, but the running one does not yet: {status}"))
        }
        _ if !missing.is_empty() => (Layer::Canaries, format!("its lists are not complete: {}", missing.join(", "))),
        _ if is_late => late,
        _ => return None,
    })
}
