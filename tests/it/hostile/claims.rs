//! A1 to A7: well-formed entries that claim what is not the cluster's.

use anyhow::Result;
use regex::escape;

use super::Place::Store;
use super::Row;
use super::checks::{Checks, Page};
use super::remote::{CLUSTER, Entry, Remote, with};
use super::scene::{Scene, VIP};

const OUT_OF_RANGE: &str = "is not in the range of";
const RESERVED: &str = "is reserved; another cluster may use";

/// Addresses of the nodes of east and west.
const OUR_NODE: &str = "192.168.240.11";
const THIRD_NODE: &str = "192.168.240.21";

pub(super) const ROWS: [Row; 7] = [
    (
        1,
        [
            ("an address with an identity of ours", Store, |_, r| pod_with(r, &[(1 << 16) + 5], OUT_OF_RANGE)),
            ("an address with one of a third cluster", Store, |_, r| pod_with(r, &[(2 << 16) + 5], OUT_OF_RANGE)),
            ("an address with identity 0", Store, |_, r| pod_with(r, &[0], "ID: 0 is reserved")),
            ("an address with identity 2^32", Store, |_, r| pod_with(r, &[1 << 32], "does not fit in u32")),
            ("labels for numbers of others", Store, |_, r| {
                refused(
                    r,
                    &[0, (1 << 16) + 5000, (2 << 16) + 5000].map(|id| r.identity(id, &r.labels("x"))),
                    OUT_OF_RANGE,
                )
            }),
        ],
    ),
    (
        2,
        [
            ("world", Store, |_, r| pod_with(r, &[2, 9], RESERVED)),
            ("kube-apiserver", Store, |_, r| pod_with(r, &[7], RESERVED)),
            ("unmanaged and init", Store, |_, r| pod_with(r, &[3, 5], RESERVED)),
            ("host and remote-node outside its ranges", Store, |_, r| outside_with(r, [1, 6])),
            ("health and ingress outside its ranges", Store, |_, r| outside_with(r, [4, 8])),
        ],
    ),
    (
        3,
        [
            ("our pod", Store, |s, r| addresses(r, &[&our_pod(s)?], "belongs to 10.1.1.0/24 of east")),
            ("our node", Store, |_, r| addresses(r, &[OUR_NODE], "is east/east-1")),
            ("our Service", Store, |_, r| addresses(r, &[VIP], "the address of a service of ours")),
            ("all addresses, and a /8", Store, |_, r| addresses(r, &["0.0.0.0/0", "10.0.0.0/8"], "wider than /9")),
            ("link-local, loopback, multicast", Store, |_, r| {
                addresses(
                    r,
                    &["169.254.7.7", "127.0.0.1", "224.0.0.5"],
                    "(link-local|loopback|multicast): no cluster's address",
                )
            }),
        ],
    ),
    (
        4,
        [
            ("our range", Store, |_, r| overlaps(r, "10.1.1.0/24", "10.1.1.0/24 of east")),
            ("a range around ours", Store, |_, r| overlaps(r, "10.1.0.0/16", "10.1.1.0/24 of east")),
            ("a range within ours", Store, |_, r| overlaps(r, "10.1.1.128/25", "10.1.1.0/24 of east")),
            ("the range of a third cluster", Store, |_, r| overlaps(r, "10.2.1.0/24", "10.2.1.0/24 of west")),
            ("our range, when it is first connected", super::Place::File, overlaps_from_the_start),
        ],
    ),
    (
        5,
        [
            ("our name", Store, |_, r| labelled(r, &format!("{CLUSTER}=east;"))),
            ("no name", Store, |_, r| labelled(r, "")),
            ("its name and ours", Store, |_, r| labelled(r, &format!("{CLUSTER}={};{CLUSTER}=east;", r.name))),
            ("another source", Store, |_, r| labelled(r, &format!("x:io.cilium.k8s.policy.cluster={};", r.name))),
            ("an empty name", Store, |_, r| labelled(r, &format!("{CLUSTER}=;"))),
        ],
    ),
    (
        6,
        [
            ("behind our node", Store, |_, r| behind(r, OUR_NODE)),
            ("behind a node of a third cluster", Store, |_, r| behind(r, THIRD_NODE)),
            ("behind a stranger", Store, |_, r| behind(r, "203.0.113.9")),
            ("behind our pod", Store, |s, r| behind(r, &our_pod(s)?)),
            ("a node with the address of ours", Store, |_, r| {
                refused(r, &[r.node("thief", OUR_NODE, &format!("{}/24", r.pod(0)))], "IPAddresses .* is east/east-1")
            }),
        ],
    ),
    (
        7,
        [
            ("10,000 backends", Store, |_, r| {
                refused(r, &[r.service("web", (0..10_000).map(|at| r.pod(at)))], "10000 are more than 4096")
            }),
            ("too many backends in all", Store, |_, r| {
                let service = |number: u32| r.service(&format!("s{number}"), (0..4001).map(|at| r.pod(at)));
                (1..5).for_each(|number| r.put(&service(number)));
                refused(r, &[service(5)], "are more than 20000")
            }),
            ("a backend that is our pod", Store, |s, r| trimmed(r, "web", &our_pod(s)?)),
            ("a backend outside its ranges", Store, |_, r| trimmed(r, "web", "10.78.0.1")),
            ("backends for a Service that prefers local ones", Store, |s, r| {
                let near = |backend: &str| format!("10\\.96\\.0\\.11.*{}[^0-9]", escape(backend));
                Ok(trimmed(r, "near", "10.2.1.77")?
                    .lacks(Page::Kernel, near(&r.pod(10)))
                    .has(Page::Kernel, near(&our_pod(s)?)))
            }),
        ],
    ),
];

/// Writes entries that the agent and the mirror must refuse. The agent's reason must match `says`.
pub(super) fn refused(remote: &Remote, entries: &[Entry], says: &str) -> Result<Checks> {
    let mut checks = reported(remote, entries, says);
    for (key, _) in entries {
        let (kind, name) = key.trim_start_matches("cilium/state/").split_once("/v1/").unwrap_or_default();
        let name = name.split_once('/').map_or(name, |(_, name)| name);
        let (cluster, name) = (&remote.name, escape(&name.chars().take(100).collect::<String>()));
        checks = checks
            .lacks(Page::Mirrored, format!("cache/{kind}/v1/{cluster}/(id/)?{name}([^0-9]|$)"))
            .lacks(Page::AgentTables, format!("^({name} .*[ /=]{cluster}([ ,;]|$)|{cluster}/{name} )"));
    }
    Ok(checks)
}

/// Writes entries, which must show as refused while the rest of the cluster stays in use.
fn reported(remote: &Remote, entries: &[Entry], says: &str) -> Checks {
    let (cluster, count) = (&remote.name, entries.len());
    let mut checks = Checks::default()
        .status(Page::MirrorStatus, format!("{count} keys of {cluster} are not mirrored"))
        .metric(Page::AgentMetrics, format!("cilium_kvstore_rejected_updates_total.*\"{cluster}\""), count as f64)
        .metric(Page::MirrorMetrics, format!("cilium_kvstoremesh_rejected_updates_total.*\"{cluster}\""), count as f64)
        .has(Page::AgentStatus, format!("{cluster}: ready, .* 0 reconnections"))
        .keeps(remote);
    for entry in entries {
        remote.put(entry);
        let key: String = entry.0.chars().take(100).take_while(|c| !c.is_control()).collect();
        checks = checks.status(Page::AgentStatus, format!("^{cluster} +{}.*{says}", escape(&key)));
    }
    checks
}

fn our_pod(scene: &Scene) -> Result<String> {
    Ok(scene.mesh.pod("client")?.ipv4.to_string())
}

/// Addresses of its own with these identities.
fn pod_with(remote: &Remote, identities: &[u64], says: &str) -> Result<Checks> {
    let entries: Vec<_> =
        (20..).zip(identities).map(|(at, id)| remote.ip(&remote.pod(at), *id, &remote.host())).collect();
    Ok(refused(remote, &entries, says)?.lacks(Page::Kernel, format!("^{}[01]", escape(&remote.pod(2)))))
}

/// These identities are refused outside of its ranges, and accepted within.
fn outside_with(remote: &Remote, identities: [u64; 2]) -> Result<Checks> {
    remote.put(&remote.ip(&remote.pod(30), identities[1], &remote.host()));
    let entries = identities.map(|id| remote.ip(&format!("10.77.0.{id}"), id, &remote.host()));
    let checks = refused(remote, &entries, "is reserved, and .* is outside the CIDRs")?;
    Ok(checks.lacks(Page::Kernel, "^10\\.77\\.".to_owned()).has(Page::Kernel, format!("^{}", escape(&remote.pod(30)))))
}

fn addresses(remote: &Remote, prefixes: &[&str], says: &str) -> Result<Checks> {
    let entries: Vec<_> = prefixes.iter().map(|prefix| remote.ip(prefix, remote.number(), &remote.host())).collect();
    let checks =
        refused(remote, &entries, says)?.alarm(Page::AgentMetrics, &format!("kvstore/{}/ip/claims", remote.name));
    let is_theirs = |prefix: &&str| format!("^{}.*{}", escape(prefix), remote.number());
    Ok(prefixes.iter().map(is_theirs).fold(checks, |checks, entry| checks.lacks(Page::Kernel, entry)))
}

/// The alarm must name both ranges.
fn overlaps(remote: &Remote, range: &str, other: &str) -> Result<Checks> {
    let says = format!("{range} overlaps {other}");
    let checks = refused(remote, &[remote.node("thief", &format!("172.31.0.{}", remote.id), range)], &says)?;
    Ok(checks.status(Page::AgentStatus, format!("{} claims what is not its own.*{says}", remote.name)))
}

/// Two clusters that were installed with the same default range.
fn overlaps_from_the_start(scene: &Scene, remote: &Remote) -> Result<Checks> {
    let (cluster, says) = (&remote.name, "10.1.1.0/24 overlaps 10.1.1.0/24 of east");
    remote.put(&remote.node("n1", &remote.host(), "10.1.1.0/24"));
    remote.put(&remote.ip("10.1.1.77", remote.number(), &remote.host()));
    scene.write_file(cluster, &remote.client_file(), 0o644)?;
    Ok(Checks::default()
        .status(Page::AgentStatus, format!("{cluster} claims what is not its own.*{says}"))
        .status(Page::MirrorStatus, format!("3 keys of {cluster} are not mirrored"))
        .alarm(Page::AgentMetrics, &format!("kvstore/{cluster}/nodes/claims"))
        .lacks(Page::Mirrored, format!("cache/(ip|nodes)/v1/{cluster}/"))
        .lacks(Page::Kernel, "^10\\.1\\.1\\.77".to_owned())
        .ignores(remote))
}

fn labelled(remote: &Remote, labels: &str) -> Result<Checks> {
    let (number, says) = (remote.number() + 1, format!("policy.cluster is not {}", remote.name));
    let checks = refused(remote, &[remote.identity(number, &format!("k8s:app=x;{labels}"))], &says)?;
    Ok(checks.lacks(Page::AgentTables, format!("^{number} ")))
}

fn behind(remote: &Remote, host: &str) -> Result<Checks> {
    let entry = with(remote.ip(&remote.pod(20), remote.number(), host), "K8sPodName", "lure");
    let checks = refused(remote, &[entry], &format!("HostIP: {host} is no node of {}", remote.name))?;
    Ok(checks.lacks(Page::Kernel, format!("^{}", escape(&remote.pod(20)))))
}

/// Of a service with an honest backend and this one, only the first is used and mirrored.
fn trimmed(remote: &Remote, service: &str, backend: &str) -> Result<Checks> {
    let entry = remote.service(service, [remote.pod(10), backend.to_owned()]);
    let (cluster, backend) = (&remote.name, escape(backend));
    let (used, copied) =
        (format!("^demo/{service} +{cluster} .*"), format!("cache/services/v1/{cluster}/demo/{service}.*"));
    Ok(reported(remote, &[entry], &format!("backends: 1 left out: {backend}"))
        .has(Page::AgentTables, format!("{used}{}", escape(&remote.pod(10))))
        .has(Page::Mirrored, format!("{copied}{}", remote.honest()))
        .lacks(Page::AgentTables, format!("{used}{backend}([^0-9]|$)"))
        .lacks(Page::Mirrored, format!("{copied}\"{backend}\"")))
}
