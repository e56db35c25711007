//! The mesh under `causeway chaos`, as an operator runs it: each scenario's line is one of the demo's.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result};

use super::Demo;

/// What a short demo breaks: what is soon mended.
const SHORT: [&str; 8] = [
    "agent-killed",
    "agent-without-store",
    "agent-upgraded",
    "machine-restarted",
    "operator-killed",
    "leases-revoked",
    "mesh-cut",
    "cluster-removed",
];

/// Of these, what needs more than the installed binaries.
const NEXT_VERSION: &str = "agent-upgraded";

/// And where there are API servers.
const API_SERVERS: [&str; 3] = ["apiserver-restarted", "own-apiserver-restarted", "mirror-killed"];

/// Breaks and mends; true when everything held. `dir` is where the demo's files lie.
///
/// # Errors
///
/// When the command cannot be run.
pub fn run(demo: &mut Demo, dir: &Path, long: bool, print: &mut impl FnMut(&str)) -> Result<bool> {
    demo.mesh.share(dir)?;
    let has_next = demo.mesh.binaries.next_version().is_ok();
    if !has_next && !long {
        print(&format!("chaos: left out: {NEXT_VERSION}: it needs {}", crate::HOW_TO_GET_NEXT));
    }
    let short = SHORT.iter().chain(API_SERVERS.iter().filter(|_| demo.mesh.plan.api_servers));
    let short = short.filter(|name| has_next || **name != NEXT_VERSION);
    let scenarios = if long { vec!["all"] } else { short.copied().collect() };
    let mut child = Command::new(&demo.mesh.binaries.causeway)
        .args(["chaos", "run", "--demo-dir"])
        .arg(dir)
        .args(scenarios)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .context("start causeway chaos")?;
    let output = child.stdout.take().context("its output is a pipe")?;
    for line in BufReader::new(output).lines() {
        print(&format!("chaos: {}", line.context("read what causeway chaos prints")?));
    }
    let status = child.wait().context("wait for causeway chaos")?;
    demo.mesh.reload(dir)?;
    Ok(status.success())
}
