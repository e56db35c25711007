//! Connects two clusters, and runs the conformance tests of the Multi-Cluster Services API on them.

use std::fs;

use anyhow::{Context, Result};

use super::cluster::Cluster;
use super::results::Results;

pub(super) const NAME: &str = "Multi-Cluster Services API";

/// Afterwards the first cluster's kubeconfig has both contexts.
pub(super) fn connect(east: &Cluster, west: &Cluster) -> Result<()> {
    let both = format!("KUBECONFIG={}:{}", east.kubeconfig(), west.kubeconfig());
    let merged = crate::process::run(
        &east.router,
        &["env", &both, &crate::kubernetes::program("kubectl")?, "config", "view", "--flatten"],
    )?;
    fs::write(east.kubeconfig(), merged)?;
    for command in [
        "clustermesh enable --context east --service-type NodePort",
        "clustermesh enable --context west --service-type NodePort",
        "clustermesh status --context east --wait",
        "clustermesh status --context west --wait",
        "clustermesh connect --context east --destination-context west --allow-mismatching-ca",
        "clustermesh status --context east --wait",
    ] {
        east.run("causeway", &command.split(' ').collect::<Vec<_>>())?;
    }
    Ok(())
}

/// Returns the suite's totals.
pub(super) fn conformance(east: &Cluster, results: &Results) -> Result<String> {
    let words = ["-kubeconfig", &east.kubeconfig(), "-contexts=east,west", "-test.timeout=1h", "-ginkgo.no-color"];
    let (printed, log) = (east.run("mcs-conformance.test", &words), results.folder.join("mesh.log"));
    fs::write(&log, printed.as_ref().map_or_else(ToString::to_string, Clone::clone))?;
    let totals =
        printed.ok().and_then(|printed| printed.lines().find(|line| line.starts_with("SUCCESS!")).map(str::to_owned));
    totals.with_context(|| format!("{NAME} FAILED: see {}", log.display()))
}
