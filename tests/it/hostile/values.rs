//! A9 and A20: values that are too large or too deep, and text that is meant for a terminal.

use anyhow::Result;
use serde_json::json;

use super::Place::Store;
use super::Row;
use super::checks::{Checks, Page};
use super::claims::refused;
use super::floods::is_frozen;
use super::remote::{Entry, IPS, Remote, with};

/// Would begin a line of its own, and clear the screen.
const FORGED: &str = "x\nFORGED\u{1b}[2J";

pub(super) const ROWS: [Row; 2] = [
    (
        9,
        [
            ("a value of 1.5 MiB", Store, |_, r| {
                refused(r, &[with(pod(r), "Metadata", "x".repeat(1536 << 10))], "bytes is larger than 65536")
            }),
            ("a key of 1 MiB", Store, |_, r| {
                let checks =
                    refused(r, &[(format!("{IPS}{}", "k".repeat(1 << 20)), pod(r).1)], "cut off, 1048603 bytes")?;
                Ok(checks.lacks(Page::AgentStatus, "k{3000}".to_owned()).lacks(Page::Logs, "k{3000}".to_owned()))
            }),
            ("a slice that expands to 1 GiB", Store, |_, r| {
                r.put(&r.config(&r.name, r.id, json!({"endpointSlicesExportMode": "endpointslices-only"})));
                let key = format!("cilium/state/endpointslices/v1/{}/demo/bomb", r.name);
                refused(r, &[(key, zstd_bomb().into())], "larger than 4194304")
            }),
            ("JSON that is nested 100,000 deep", Store, |_, r| {
                let value = format!("{{\"x\":{}{}}}", "[".repeat(100_000), "]".repeat(100_000));
                refused(r, &[(r.service("deep", []).0, value.into())], "64")
            }),
            ("a value of 100 MB", Store, |_, r| {
                Ok(huge_value(r).has(Page::AgentStatus, format!("{}: .* 0 reconnections", r.name)))
            }),
        ],
    ),
    (
        20,
        [
            ("in the name of a pod", Store, |_, r| {
                forged(r, with(pod(r), "K8sPodName", FORGED), "K8sPodName: has a control")
            }),
            ("in a namespace", Store, |_, r| {
                forged(r, with(pod(r), "K8sNamespace", FORGED), "K8sNamespace: has a control")
            }),
            ("in a label", Store, |_, r| forged(r, r.identity(r.number() + 1, &r.labels(FORGED)), "control")),
            ("in the name of a node", Store, |_, r| {
                forged(r, r.node(FORGED, "172.31.1.1", &format!("{}/24", r.pod(0))), "\\\\nFORGED")
            }),
            ("in an error of its store", Store, |_, r| {
                r.store.change(|store| store.failure = Some("x%0AFORGED%1B[2J"));
                let says = format!("{}: not-ready.*\n.*x\\\\nFORGED", r.name);
                let checks = Checks::default().status(Page::AgentStatus, says.clone()).status(Page::MirrorStatus, says);
                Ok(is_escaped(
                    checks.not_ready(Page::AgentMetrics, &r.name).not_ready(Page::MirrorMetrics, &r.name).keeps(r),
                ))
            }),
        ],
    ),
];

pub(super) fn huge_value(remote: &Remote) -> Checks {
    remote.put(&(pod(remote).0, vec![0; 100_000_000].into()));
    is_frozen(remote, "ip", "larger than 64 MiB")
}

/// A second pod of the cluster.
fn pod(remote: &Remote) -> Entry {
    remote.ip(&remote.pod(20), remote.number(), &remote.host())
}

/// A frame of 8,192 blocks, each of which repeats a byte 131,072 times (RFC 8878, 3.1.1.2).
fn zstd_bomb() -> Vec<u8> {
    let block = |is_last: bool| ((128_u32 << 10) << 3 | 1 << 1 | u32::from(is_last)).to_le_bytes();
    [0x28, 0xb5, 0x2f, 0xfd, 0x00, 0x38].into_iter().chain((1..=8192).flat_map(|at| block(at == 8192))).collect()
}

fn forged(remote: &Remote, entry: Entry, says: &str) -> Result<Checks> {
    Ok(is_escaped(refused(remote, &[entry], says)?).lacks(Page::Mirrored, "FORGED".to_owned()))
}

fn is_escaped(checks: Checks) -> Checks {
    let pages =
        [Page::AgentStatus, Page::AgentTables, Page::AgentMetrics, Page::MirrorStatus, Page::ApiStatus, Page::Logs];
    pages.into_iter().fold(checks, |checks, page| checks.lacks(page, "^FORGED|\u{1b}".to_owned()))
}
