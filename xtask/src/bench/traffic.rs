//! `traffic`: pods beside plain kernel devices, Services beside kube-proxy, and the time of each walk through the programs.

use std::process::Stdio;

use anyhow::Result;
use serde_json::Value;

use super::{packet, record::Figure};
use crate::{kubernetes, repo};

pub(super) fn run() -> Result<Vec<Figure>> {
    kubernetes::install()?;
    // The same packages and features in both commands, so that nothing is compiled twice.
    let targets = ["--quiet", "--locked", "--workspace", "--bench", "traffic", "--bench", "packet"];
    repo::run(repo::cargo().args(["build", "--release", "--bin", "causeway", "--bin", "causeway-cni"]).args(targets))?;
    let printed = repo::output(repo::cargo().arg("bench").args(targets).stderr(Stdio::inherit()))?;
    let lines: Vec<Value> = printed.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    let figures = lines.iter().filter_map(|line| Figure::read(line, "cargo xtask bench traffic"));
    Ok(figures.chain(packet::figures(&lines)).collect())
}
