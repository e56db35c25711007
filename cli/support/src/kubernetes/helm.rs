//! Runs Helm.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Component, Path};
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tempfile::TempDir;
use tokio::process::Command;

use super::Cluster;

/// Helm, for no cluster.
pub fn command() -> Command {
    Command::new(std::env::var_os("HELM_BIN").unwrap_or_else(|| "helm".into()))
}

/// Helm, for Causeway's namespace of a cluster.
pub fn command_for(cluster: &Cluster) -> Command {
    let mut helm = command();
    helm.args([format!("--namespace={}", cluster.namespace), format!("--kube-context={}", cluster.context)]);
    if let Some(path) = &cluster.kubeconfig {
        helm.arg("--kubeconfig").arg(path);
    }
    helm
}

/// Runs it, and returns what it prints. It may read values from standard input.
pub async fn run(helm: &mut Command) -> Result<String> {
    let started = helm.stdin(Stdio::inherit()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let done = started.context("run helm: install it, or name it in HELM_BIN")?.wait_with_output().await?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr).trim().replace('\n', "\n  "));
    Ok(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// A folder for a chart and its values. It is private to this user: values may have the key of an authority.
pub fn folder() -> Result<TempDir> {
    tempfile::Builder::new()
        .permissions(PermissionsExt::from_mode(0o700))
        .tempdir()
        .context("create a temporary folder")
}

/// Writes one file of a chart.
pub fn write(chart: &Path, name: &str, content: &[u8]) -> Result<()> {
    let is_inside = Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
    ensure!(is_inside, "the name {name:?} leads out of the chart");
    let path = chart.join(name);
    fs::create_dir_all(path.parent().unwrap_or(chart))?;
    Ok(fs::write(path, content)?)
}

/// Merges values as Helm does: maps key by key, and everything else is replaced.
pub fn merge(values: &mut Value, patch: Value) {
    match patch {
        Value::Object(fields) if values.is_object() => {
            fields.into_iter().for_each(|(key, value)| merge(&mut values[key], value));
        }
        other => *values = other,
    }
}
