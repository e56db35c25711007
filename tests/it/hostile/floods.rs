//! A8 and A10 to A12: too many keys, too many changes, and stores that break the protocol.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering;
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::Place::Store;
use super::checks::{Checks, Page};
use super::mock_store::{Lie, key_value};
use super::remote::{Entry, IPS, Remote, with};
use super::scene::Scene;
use super::{Row, delay};

/// The keys of a flood. The mock makes each when it is asked for.
const FLOOD: u64 = 10_000_000;

const TOO_MANY: &str = "it has more than \\d+ keys";
const ENDLESS: &str = "list does not end";

pub(super) const ROWS: [Row; 4] = [
    (
        8,
        [
            ("ten million addresses", Store, |_, r| {
                Ok(ten_million_addresses(r, true).lacks(Page::AgentStatus, format!("{}: .* \\d\\d+ endpoints", r.name)))
            }),
            ("ten million addresses, in a store that hides their number", Store, |s, r| {
                let checks = ten_million_addresses(r, false);
                Ok(if s.is_long { fills_the_kernel(checks, r) } else { checks })
            }),
            ("ten million nodes, in such a store", Store, |_, r| {
                let node = |r: &Remote, at| {
                    r.node(&format!("x{at:08}"), &format!("fd31:{}::1:{:x}", r.id, at + 1), &format!("{}/24", r.pod(0)))
                };
                Ok(frozen(r, "nodes", "cilium/state/nodes/", flood(r, false, node), TOO_MANY))
            }),
            ("10,000 new services a second", Store, |_, r| {
                r.keep_writing(10_000, |r, at| r.put(&r.service(&format!("s{}", at % 100_000), [])));
                Ok(is_frozen(r, "services", TOO_MANY))
            }),
            ("all addresses change, 10,000 a second", Store, |s, r| Ok(churn(s, r).0)),
        ],
    ),
    (
        10,
        [
            ("an address comes and goes", Store, |s, r| {
                flaps(s, r, ("ip", "ips"), |r, at| {
                    let (key, value) = r.ip(&r.pod(20), r.number(), &r.host());
                    r.store.write(&key, (at % 2 == 0).then_some(value));
                })
            }),
            ("an address changes its identity", Store, |s, r| {
                flaps(s, r, ("ip", "ips"), |r, at| r.put(&r.ip(&r.pod(20), r.number() + at % 7, &r.host())))
            }),
            ("a node changes its key", Store, |s, r| {
                let node = |r: &Remote| r.node("n1", &r.host(), &format!("{}/16", r.pod(0)));
                flaps(s, r, ("nodes", "nodes"), move |r, at| r.put(&with(node(r), "EncryptionKey", at % 7)))
            }),
            ("a service changes its backend", Store, |s, r| {
                flaps(s, r, ("services", "global-services"), |r, at| r.put(&r.service("web", [r.pod(20 + at % 7)])))
            }),
            ("an identity changes its labels", Store, |s, r| {
                flaps(s, r, ("identities", "identities"), |r, at| {
                    r.put(&r.identity(r.number() + 1, &r.labels(&at.to_string())))
                })
            }),
        ],
    ),
    (
        11,
        [
            ("the same page again and again", Store, |_, r| {
                let kv = kv(r.ip(&r.pod(10), r.number(), &r.host()));
                Ok(lying(
                    r,
                    "out of order",
                    Box::new(move |_, answer| (answer.kvs, answer.more) = (vec![kv.clone()], true)),
                ))
            }),
            ("empty pages with more to come", Store, |_, r| {
                Ok(lying(r, ENDLESS, Box::new(|_, answer| (answer.kvs, answer.more) = (Vec::new(), true))))
            }),
            ("one key a page", Store, |_, r| {
                let flood = flood(r, false, address);
                Ok(lying(
                    r,
                    ENDLESS,
                    Box::new(move |asked, answer| {
                        flood(&kvstore_server::pb::etcdserverpb::RangeRequest { limit: 1, ..asked.clone() }, answer);
                    }),
                ))
            }),
            ("revision 0", Store, |_, r| Ok(revision(r, 0))),
            ("the largest revision", Store, |_, r| Ok(revision(r, i64::MAX))),
        ],
    ),
    (
        12,
        [
            ("canaries in a store that has lost its addresses", Store, |_, r| {
                r.store.change(|store| {
                    store.generation += 1;
                    store.lose(IPS);
                });
                Ok(Checks::default()
                    .status(
                        Page::AgentStatus,
                        format!("kvstore/{}/ip/store-unknown: the store was restored or replaced", r.name),
                    )
                    .status(Page::MirrorStatus, format!("the store of {} was restored or replaced", r.name))
                    .alarm(Page::AgentMetrics, &format!("kvstore/{}/ip/store-unknown", r.name))
                    .alarm(Page::MirrorMetrics, &format!("kvstoremesh/{}/store-unknown", r.name))
                    .keeps(r))
            }),
            ("ten million canaries", Store, |_, r| {
                let prefix = format!("cilium/synced/{}/", r.name);
                let canary = |r: &Remote, at| (format!("cilium/synced/{}/x{at:08}", r.name), "now".into());
                r.store.change(|store| (store.generation, store.lie) = (1, Some((prefix, flood(r, false, canary)))));
                Ok(control(r, "list of canaries .* more than 100 keys").keeps(r))
            }),
            ("the configuration is deleted again and again", Store, |_, r| {
                Ok(unsteady(r, |r, at| {
                    let (key, value) = r.config(&r.name, r.id, json!({}));
                    r.store.write(&key, (at % 2 == 1).then_some(value));
                })
                .keeps(r))
            }),
            ("the configuration changes again and again", Store, |_, r| {
                Ok(unsteady(r, |r, at| r.put(&r.config(&r.name, r.id, json!({"serviceExportsEnabled": at % 2 == 0}))))
                    .keeps(r))
            }),
            ("the cluster's id changes again and again", Store, |_, r| {
                Ok(unsteady(r, |r, at| r.put(&r.config(&r.name, 250 + (at % 2) as u32, json!({})))))
            }),
        ],
    ),
];

pub(super) fn ten_million_addresses(remote: &Remote, is_counted: bool) -> Checks {
    frozen(remote, "ip", IPS, flood(remote, is_counted, address), TOO_MANY)
}

/// The default limit is above the size of the kernel's map. The honest cluster's new addresses must still get there.
fn fills_the_kernel(checks: Checks, remote: &Remote) -> Checks {
    checks
        .status(Page::AgentStatus, format!("of {} do not fit the kernel's maps", remote.name))
        .alarm(Page::AgentMetrics, &format!("clustermesh/{}/ipcache-full", remote.name))
        .holds(|pages| delay::honest_way(pages.scene)?.measured(3).map(drop))
}

pub(super) const CHANGES_PER_SEC: u64 = 10_000;

/// Changes every address of the cluster again and again. Also returns the count of changes.
pub(super) fn churn(scene: &Scene, remote: &Remote) -> (Checks, Arc<AtomicU64>) {
    let addresses = if scene.is_long { 10_000 } else { 1000 };
    let change =
        |at: u64| remote.ip(&remote.pod(256 + at % addresses), remote.number() + at / addresses, &remote.host());
    // Encoding them at this rate would take the CPU that a small machine needs for the product.
    let changes: Vec<Entry> = (0..7 * addresses).map(change).collect();
    let count = remote.keep_writing(CHANGES_PER_SEC, move |r, at| r.put(&changes[at as usize % changes.len()]));
    (is_frozen(remote, "ip", "it changes more than 2000 times a second"), count)
}

/// A valid address. Keys of later numbers sort later.
fn address(remote: &Remote, at: u64) -> Entry {
    let ip = format!("fd30:{}::{:x}:{:x}", remote.id, 0x1000 + at / 4096, 0x1000 + at % 4096);
    let value =
        format!(r#"{{"IP":"{ip}","HostIP":"{}","ID":{},"K8sPodName":"flood-{at}"}}"#, remote.host(), remote.number());
    (format!("{IPS}{ip}"), value.into())
}

fn kv((key, value): Entry) -> kvstore_server::pb::mvccpb::KeyValue {
    key_value(key.into(), value, 1)
}

/// Answers a list with a page of [`FLOOD`] entries.
fn flood(remote: &Remote, is_counted: bool, entry: fn(&Remote, u64) -> Entry) -> Lie {
    let remote = remote.clone();
    Box::new(move |asked, answer| {
        let (mut first, mut end) = (0, FLOOD);
        while first < end {
            let middle = (first + end) / 2;
            if entry(&remote, middle).0.as_bytes() < &asked.key[..] { first = middle + 1 } else { end = middle }
        }
        answer.kvs = (first..FLOOD).take(asked.limit as usize).map(|at| kv(entry(&remote, at))).collect();
        answer.more = first + (answer.kvs.len() as u64) < FLOOD;
        answer.count = if is_counted { (FLOOD - first) as i64 } else { 0 };
    })
}

fn lying(remote: &Remote, says: &str, lie: Lie) -> Checks {
    frozen(remote, "ip", IPS, lie, says)
}

fn revision(remote: &Remote, revision: i64) -> Checks {
    let lie: Lie = Box::new(move |_, answer| answer.header.iter_mut().for_each(|header| header.revision = revision));
    lying(remote, &format!("names revision {revision},"), lie)
}

fn frozen(remote: &Remote, kind: &str, prefix: &str, lie: Lie, says: &str) -> Checks {
    remote.store.change(|store| store.lie = Some((prefix.to_owned(), lie)));
    is_frozen(remote, kind, says)
}

/// Both readers have stopped following a kind of key, and keep what they had.
pub(super) fn is_frozen(remote: &Remote, kind: &str, says: &str) -> Checks {
    let cluster = &remote.name;
    let says = format!("{cluster} is (frozen|read with pauses): .*{says}");
    Checks::default()
        .status(Page::AgentStatus, says.clone())
        .status(Page::MirrorStatus, says)
        .alarm(Page::AgentMetrics, &format!("kvstore/{cluster}/{kind}/frozen"))
        .alarm(Page::MirrorMetrics, &format!("kvstoremesh/{cluster}"))
        .keeps(remote)
}

/// Changes one key a thousand times per second. The agent applies 200 changes in a second, and from then on one per second.
fn flaps(
    scene: &Scene,
    remote: &Remote,
    (kind, table): (&str, &'static str),
    write: impl Fn(&Remote, u64) + Send + 'static,
) -> Result<Checks> {
    let writes = move |scene: &Scene| {
        let tables: Vec<Value> =
            serde_json::from_str(&scene.mesh.causeway(scene.victim(), &["statedb", "list", "-o", "json"])?)?;
        tables.iter().find(|found| found["name"] == table).and_then(|found| found["revision"].as_u64()).context(table)
    };
    let last = Cell::new((writes(scene)?, 0));
    let (changes, alarm) = (remote.keep_writing(1000, write), format!("kvstore/{}/{kind}/flapping", remote.name));
    Ok(Checks::default()
        .status(Page::AgentStatus, format!("{alarm}: .* changes more than 200 times"))
        .alarm(Page::AgentMetrics, &alarm)
        .keeps(remote)
        .holds(move |pages| {
            // Since the check before: an agent that is starved for a second applies 200 changes again.
            let now = (writes(pages.scene)?, changes.load(Ordering::Relaxed));
            let before = last.replace(now);
            let (writes, changes) = (now.0 - before.0, now.1 - before.1);
            ensure!(changes >= 400 && writes <= changes / 20, "{writes} writes for {changes} changes");
            Ok(())
        }))
}

fn control(remote: &Remote, says: &str) -> Checks {
    let alarm = format!("clustermesh/{}/control", remote.name);
    Checks::default()
        .status(Page::AgentStatus, format!("{alarm}: .*{says}"))
        .status(Page::MirrorStatus, format!("{}: .*\n.*{says}", remote.name))
        .alarm(Page::AgentMetrics, &alarm)
        .alarm(Page::MirrorMetrics, &alarm)
}

/// Writes the configuration five times a second. The pauses between connections must double.
fn unsteady(remote: &Remote, write: fn(&Remote, u64)) -> Checks {
    let (store, started) = (remote.store.clone(), Instant::now());
    remote.keep_writing(5, write);
    control(remote, "changed or deleted again and again").holds(move |_| {
        // Each of two readers connects thrice at once, then after 2 s, 4 s, 8 s and so on.
        let (secs, connections) = (started.elapsed().as_secs(), store.connections());
        ensure!(secs >= 12, "it is too early to tell");
        ensure!(connections <= 2 * (3 + secs.ilog2() as usize), "{connections} connections in {secs} s");
        Ok(())
    })
}
