//! Says how a client reaches a Service at this node, or why it does not.

use std::net::IpAddr;

use model::Backend;
use tables::Frontend;

/// The backends that a client gets, and how. `outsider` is a client outside of the cluster, with its address if that is known.
pub(super) fn reach(frontend: &Frontend, outsider: Option<Option<IpAddr>>) -> Result<(&[Backend], String), String> {
    let fail = |why: &str| Err(format!("service {} at {} {why}", frontend.service, frontend.addr));
    let (backends, selection, replies) = match (outsider, &frontend.outside) {
        (None, _) => (&frontend.backends, "at random", ""),
        (Some(_), None) => {
            return fail("is a cluster IP, which the outside cannot reach: use a node port or load balancer");
        }
        (Some(client), Some(outside)) => {
            let ranges = &outside.source_ranges;
            if !ranges.is_empty() && !client.is_some_and(|ip| ranges.iter().any(|range| range.contains(ip))) {
                let ranges: Vec<_> = ranges.iter().map(ToString::to_string).collect();
                return fail(&format!("admits only its loadBalancerSourceRanges {}", ranges.join(", ")));
            }
            if frontend.has_backends_only_elsewhere() {
                return fail(
                    "has externalTrafficPolicy: Local and no backend on this node: packets from outside are dropped",
                );
            }
            let replies = match outside.returns_directly {
                true => ", other nodes reply directly",
                false => ", other nodes reply through this one",
            };
            (&outside.backends, if outside.maglev.is_some() { "by Maglev" } else { "at random" }, replies)
        }
    };
    if backends.is_empty() {
        return fail("has no backends for this node: connections to it fail");
    }
    let affinity = frontend.affinity_secs.map(|secs| format!(" and kept for {secs} s")).unwrap_or_default();
    Ok((
        backends,
        format!("{}: one of {} chosen {selection}{affinity}{replies}", frontend.kind.as_str(), backends.len()),
    ))
}
