//! Runs bench targets of our crates, which print their results as JSON lines.

use std::path::PathBuf;

use anyhow::{Result, bail};
use serde_json::Value;

use super::record::Figure;
use crate::repo;

/// Runs a bench target and returns its results. Its standard error is shown.
pub(super) fn run(bench: &str) -> Result<Vec<Figure>> {
    run_with(bench, &[])
}

/// Does the same as [`run`], with environment variables that name binaries.
pub(super) fn run_with(bench: &str, binaries: &[(&str, PathBuf)]) -> Result<Vec<Figure>> {
    let shown = format!("cargo bench --workspace --bench {bench}");
    let figures: Vec<Figure> = lines(bench, binaries)?.iter().filter_map(|line| Figure::read(line, &shown)).collect();
    if figures.is_empty() {
        bail!("{shown} printed no figure");
    }
    Ok(figures)
}

/// The JSON lines that a bench target prints.
pub(super) fn lines(bench: &str, binaries: &[(&str, PathBuf)]) -> Result<Vec<Value>> {
    let printed = repo::output(repo::cargo_bench(bench).envs(binaries.iter().cloned()))?;
    Ok(printed.lines().filter_map(|line| serde_json::from_str(line).ok()).collect())
}
