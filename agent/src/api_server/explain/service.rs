//! Says how a client reaches a Service at this node, or why it does not.

use std::net::IpAddr;

use model::Backend;
use tables::{Frontend, FrontendKind};

/// Who connects. An address may be unknown.
#[derive(Clone, Copy)]
pub(super) enum Client {
    /// A process of this node.
    Node,
    Pod(Option<IpAddr>),
    Outside(Option<IpAddr>),
}

/// The backends that a client gets, and how.
pub(super) fn reach(frontend: &Frontend, client: Client) -> Result<(&[Backend], String), String> {
    let fail = |why: &str| Err(format!("service {} at {} {why}", frontend.service, frontend.addr));
    let sources = &frontend.source_ranges;
    let is_admitted = match client {
        Client::Node => !sources.excludes_node,
        Client::Pod(_) if sources.spares_pods => true,
        Client::Pod(ip) | Client::Outside(ip) => ip.map_or(sources.ranges.is_empty(), |ip| sources.admit(ip)),
    };
    if !is_admitted {
        let ranges: Vec<_> = sources.ranges.iter().map(ToString::to_string).collect();
        return fail(&format!("admits only its loadBalancerSourceRanges {}", ranges.join(", ")));
    }
    let (backends, selection, replies) = match (client, &frontend.outside) {
        (Client::Pod(_) | Client::Outside(_), _) if frontend.addr.ip.is_loopback() => {
            return fail("is served only to the node's own processes");
        }
        (Client::Node | Client::Pod(_), _) => (&frontend.backends, "at random", ""),
        (Client::Outside(_), None) if frontend.kind == FrontendKind::ClusterIp => {
            return fail("is a cluster IP, which the outside cannot reach: use a node port or load balancer");
        }
        (Client::Outside(_), None) => (&frontend.backends, "by kube-proxy", ""),
        (Client::Outside(_), Some(outside)) => {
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
    Ok((backends, format!("{}: one of {} chosen {selection}{affinity}{replies}", frontend.type_name(), backends.len())))
}
