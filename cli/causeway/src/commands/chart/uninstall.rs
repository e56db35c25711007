//! The steps of `helm uninstall`: a DaemonSet cleans each node, and a Job makes Helm wait for it.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cli_support::kubernetes::items;
use cli_support::output::print;
use k8s::{ApiServerOptions, Connection};
use serde_json::json;

use super::store::{LABEL, LEARNER};

const POLL: Duration = Duration::from_secs(1);
/// Longest wait for the nodes. Helm waits five minutes for a hook.
const TIMEOUT: Duration = Duration::from_secs(180);

#[derive(clap::Args)]
pub(crate) struct CleanNode {
    /// Socket of the agent
    #[arg(long)]
    socket_path: PathBuf,
    /// Network configuration that the agent wrote
    #[arg(long, value_name = "FILE")]
    cni_conf: Option<PathBuf>,
    /// Directory in which the plugin was installed; may be given several times
    #[arg(long)]
    cni_bin_dir: Vec<PathBuf>,
    /// Directory in which maps, links and programs are pinned
    #[arg(long, value_parser = agent::pins)]
    bpf_root: PathBuf,
    /// Directory to remove with its contents; may be given several times
    #[arg(long)]
    state_dir: Vec<PathBuf>,
    /// Remove nothing while this namespace has Causeway's DaemonSet or its ConfigMap
    #[arg(long, value_name = "NAMESPACE")]
    unless_installed_in: Option<String>,
    #[command(flatten)]
    api_server: ApiServerOptions,
}

impl CleanNode {
    pub(super) async fn run(&self) -> Result<()> {
        // An agent closes its socket first, then saves its state, and unlocks its directories last.
        let is_locked = |directory| fs::File::open(directory).is_ok_and(|file| file.try_lock().is_err());
        loop {
            let is_running = UnixStream::connect(&self.socket_path).is_ok() || self.state_dir.iter().any(is_locked);
            if self.is_installed().await? {
                return print("Causeway is installed, so nothing is removed\n");
            }
            if !is_running {
                break;
            }
            tokio::time::sleep(POLL).await;
        }
        // The configuration goes first: without it the runtime sends no more pods here.
        if let Some(file) = &self.cni_conf {
            remove(file, fs::remove_file)?;
            if file.parent().is_some_and(Path::exists) {
                agent::restore_cni_configurations(file)?;
            }
        }
        // On a read-only file system, even the removal of a missing file fails.
        for directory in self.cni_bin_dir.iter().filter(|directory| directory.join("causeway-cni").exists()) {
            let loopback = directory.join("loopback");
            if fs::read_link(&loopback).is_ok_and(|target| target == Path::new("causeway-cni")) {
                remove(&loopback, fs::remove_file)?;
            }
            remove(&directory.join("causeway-cni"), fs::remove_file)?;
        }
        datapath::cleanup(&self.bpf_root).context("remove programs, maps and devices")?;
        encryption::remove_all()?;
        self.state_dir.iter().try_for_each(|directory| remove(directory, fs::remove_dir_all))
    }

    async fn is_installed(&self) -> Result<bool> {
        let Some(namespace) = &self.unless_installed_in else { return Ok(false) };
        is_installed(&Connection::open(&self.api_server).await?, namespace).await
    }
}

/// Either object is enough, because people delete a DaemonSet to create it anew.
async fn is_installed(connection: &Connection, namespace: &str) -> Result<bool> {
    for path in [
        format!("/apis/apps/v1/namespaces/{namespace}/daemonsets/causeway"),
        format!("/api/v1/namespaces/{namespace}/configmaps/causeway-config"),
    ] {
        let object = connection.get(&path).await.context("nothing was removed: ask whether Causeway is installed")?;
        if object.is_some_and(|object| object["metadata"]["deletionTimestamp"].is_null()) {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) async fn delete_secrets(connection: &Connection, namespace: &str, names: &[String]) -> Result<()> {
    if is_installed(connection, namespace).await? {
        return Ok(());
    }
    for name in names {
        connection.delete(&format!("/api/v1/namespaces/{namespace}/secrets/{name}")).await?;
    }
    Ok(())
}

/// Removes what the release's processes have written outside of its objects.
pub(super) async fn remove_traces(connection: &Connection, namespace: &str) -> Result<()> {
    if is_installed(connection, namespace).await? {
        return Ok(());
    }
    let labelled = connection.get(&format!("/api/v1/nodes?labelSelector={LABEL}")).await?.unwrap_or_default();
    for name in items(&labelled["items"]).filter_map(|node| node["metadata"]["name"].as_str()) {
        connection
            .patch(&format!("/api/v1/nodes/{name}"), &json!({"metadata": {"labels": {LABEL: null, LEARNER: null}}}))
            .await?;
    }
    connection.delete(&format!("/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases/causeway-operator")).await?;
    Ok(())
}

fn remove<'a>(path: &'a Path, how: fn(&'a Path) -> io::Result<()>) -> Result<()> {
    match how(path) {
        Ok(()) => print(&format!("removed {}\n", path.display())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error).with_context(|| format!("remove {}", path.display())),
    }
}

/// Nodes that are down cause an Event, and no error. After an error Helm would leave the DaemonSet in the cluster, where it
/// would remove a later installation.
pub(super) async fn wait_for_nodes(connection: &Connection, namespace: &str, name: &str) -> Result<()> {
    let (path, deadline) =
        (format!("/apis/apps/v1/namespaces/{namespace}/daemonsets/{name}"), Instant::now() + TIMEOUT);
    loop {
        let set = connection.get(&path).await?.with_context(|| format!("there is no DaemonSet {namespace}/{name}"))?;
        let (ready, all) = (&set["status"]["numberReady"], &set["status"]["desiredNumberScheduled"]);
        if set["status"]["observedGeneration"] == set["metadata"]["generation"] && ready == all {
            return print(&format!("all {all} nodes are clean\n"));
        }
        if Instant::now() >= deadline {
            let message = format!(
                "only {ready} of {all} nodes were cleaned: on the others, delete the file 05-causeway.conflist and reboot"
            );
            let event = k8s::write::warning((&set).into(), "NodesNotCleaned", &message, runtime::wall());
            connection.create(&event.path, &event.body).await.ok();
            return print(&format!("{message}\n"));
        }
        tokio::time::sleep(POLL).await;
    }
}
