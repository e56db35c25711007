//! A store that calls itself complete and has lost nearly everything.

use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{CLUSTER, READER, WITHIN, exported, mirrored, serve, without_api_server};
use crate::run::Run;

/// How long it is doubted here: longer than a cluster's own store would be.
const DOUBTED: Duration = Duration::from_secs(15);

/// It has its nodes and canaries and nothing else: what it lacks stays, and the mirror says so.
pub(crate) fn lies(run: &mut Run) -> Result<()> {
    let (rows, before, mut keys) = (run.maps()?, mirrored(run)?, exported(run)?);
    keys.retain(|key, _| !key.starts_with("cilium/state/") || key.starts_with("cilium/state/nodes/"));
    let log = run.demo.mesh.mirrors.get(READER).context("the reader has a mirror")?.log().to_owned();
    let said_before = std::fs::read_to_string(&log).context("read the mirror's log")?.len();
    without_api_server(run, |run, words| {
        run.inject(format!("a store with the canaries and the nodes of {CLUSTER}, and nothing else, takes its place"));
        serve(run, words, &keys)?;
        let alarm = format!("the store of {CLUSTER} was restored or replaced");
        let said = testbed::wait_until("an alarm names the cluster", WITHIN, || {
            let text = std::fs::read_to_string(&log).context("read the mirror's log")?;
            let said = text[said_before..].lines().find_map(|line| line.find(&alarm).map(|at| line[at..].to_owned()));
            said.context("the mirror has raised no alarm")
        })?;
        run.evidence(format!("the mirror of {READER}: {said}"));
        run.let_pass(DOUBTED)?;
        let left = mirrored(run)?;
        let lost: Vec<_> = before.keys().filter(|key| !left.contains_key(*key)).take(3).collect();
        ensure!(lost.is_empty(), "the mirror has deleted {lost:?}");
        let same = run.maps_are_as(&rows).context("the eBPF maps have changed")?;
        run.passed("no entry is withdrawn", same);
        Ok(())
    })
}
