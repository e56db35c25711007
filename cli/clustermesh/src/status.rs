//! `causeway clustermesh status`: this node's remote clusters in detail, and the views of all nodes as a table.

mod nodes;

use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use api::{ClusterMesh, Healthz, MeshViews, RemoteCluster, paths};
use cli_support::client::Socket;
use cli_support::output::{Form, Tone, paint, print, visible};
use cli_support::retry;
use cli_support::timeout;
use cli_support::view::View;

/// Within this time the agent has read a cluster's file that was written just before the command started.
const FILE_IS_READ: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub(super) struct Args {
    /// Wait until the agent runs and every remote cluster is ready
    #[arg(long)]
    pub(super) wait: bool,
    /// Timeout for --wait
    #[arg(long, visible_alias = "wait-duration", default_value = "5m", value_parser = timeout)]
    pub(super) timeout: Duration,
    /// Let every node of this cluster count for --wait and the exit code, and print the whole table of nodes
    #[arg(long)]
    all_nodes: bool,
}

/// What is shown.
#[derive(serde::Serialize)]
struct Status {
    #[serde(flatten)]
    mesh: ClusterMesh,
    #[serde(flatten)]
    views: MeshViews,
}

pub(super) async fn run(view: &View, args: &Args) -> Result<ExitCode> {
    let socket = &view.socket;
    let waited = match (args.wait, args.all_nodes) {
        (false, _) => Ok(()),
        (true, false) => wait_for_all(args.timeout, async || ask(socket).await, unready).await,
        (true, true) => wait_for_all(args.timeout, async || status(socket).await, |status| missing(status, args)).await,
    };
    if let Err(error) = waited {
        // The status of each cluster, if the agent answers.
        if let Ok(status) = status(socket).await {
            let _ = show(view, &status, args)?;
        }
        return Err(error);
    }
    view.show(async || show(view, &status(socket).await?, args)).await
}

/// As [`retry::until`], after a pause: "all clusters are ready" is also true while the agent has not yet seen a new one.
async fn wait_for_all<T>(
    limit: Duration,
    ask: impl AsyncFn() -> Result<T>,
    missing: impl Fn(&T) -> Option<String>,
) -> Result<()> {
    tokio::time::sleep(FILE_IS_READ).await;
    retry::until(limit, ask, missing).await
}

/// Fails only without an agent. One of an earlier version has no views.
async fn status(socket: &Socket) -> Result<Status> {
    let (mesh, views) = tokio::join!(ask(socket), socket.get(paths::MESH_VIEWS));
    let views = views.unwrap_or_else(|error| MeshViews { nodes: Vec::new(), nodes_error: Some(format!("{error:#}")) });
    Ok(Status { mesh: mesh?, views })
}

fn show(view: &View, status: &Status, args: &Args) -> Result<ExitCode> {
    match view.output.output {
        Form::Table => print(&(block(&status.mesh) + &nodes::text(&status.views, args.all_nodes, unix_time())))?,
        _ => view.output.value(status)?,
    }
    Ok(if missing(status, args).is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Why the command fails.
fn missing(status: &Status, args: &Args) -> Option<String> {
    unready(&status.mesh).or_else(|| nodes::unready(&status.views).filter(|_| args.all_nodes))
}

/// The first cluster that is not ready, with the reason.
fn unready(mesh: &ClusterMesh) -> Option<String> {
    let cluster = mesh.clusters.iter().find(|cluster| !cluster.ready)?;
    Some(format!("cluster {} is not ready: {}", cluster.name, visible(&cluster.status)))
}

/// The status of the remote clusters, from the agent.
pub(super) async fn ask(socket: &Socket) -> Result<ClusterMesh> {
    let health: Healthz = socket.get(paths::HEALTHZ).await?;
    Ok(health.cluster_mesh)
}

/// Repeats the request until `missing` returns `None`.
///
/// # Errors
///
/// After `limit`, with the last result of `missing`, or the error of the agent's API.
pub(super) async fn wait(
    socket: &Socket,
    limit: Duration,
    missing: impl Fn(&ClusterMesh) -> Option<String>,
) -> Result<()> {
    retry::until(limit, async || ask(socket).await, missing).await
}

/// The section in `causeway status`.
pub fn block(mesh: &ClusterMesh) -> String {
    let ready = mesh.clusters.iter().filter(|cluster| cluster.ready).count();
    let head = format!(
        "ClusterMesh:   {ready}/{} remote clusters ready, {} global services\n",
        mesh.clusters.len(),
        mesh.num_global_services
    );
    head + &mesh.clusters.iter().map(lines).collect::<String>()
}

/// The status of one cluster.
pub fn lines(cluster: &RemoteCluster) -> String {
    let state = if cluster.ready { paint(Tone::Good, "ready") } else { paint(Tone::Bad, "not-ready") };
    let last = cluster.last_failure.map_or_else(|| "never".to_owned(), |at| format!("{} ago", ago(at)));
    let (config, synced) = (&cluster.config, &cluster.synced);
    let read = |synced: Option<bool>| synced.map_or_else(|| "not read".to_owned(), |synced| synced.to_string());
    let slices = match config.endpoint_slices_export_mode.as_str() {
        "" => "none",
        mode => mode,
    };
    let exports = match config.service_exports_enabled {
        Some(true) => "enabled",
        Some(false) => "disabled",
        None => "unsupported",
    };
    format!(
        "   {}: {state}, {} nodes, {} endpoints, {} identities, {} services, {} endpoint slices, {} service exports, \
         {} reconnections (last: {last})\n   \
         └  {}\n   \
         └  remote configuration: expected={}, retrieved={}, cluster-id={}, kvstoremesh={}, sync-canaries={}, \
         service-exports={exports}, endpoint-slices={slices}\n   \
         └  synchronization status: nodes={}, endpoints={}, identities={}, services={}, endpoint-slices={}, \
         service-exports={}\n   \
         └  {}\n",
        cluster.name,
        cluster.num_nodes,
        cluster.num_endpoints,
        cluster.num_identities,
        cluster.num_shared_services,
        cluster.num_endpoint_slices,
        cluster.num_service_exports,
        cluster.num_failures,
        visible(&cluster.status),
        config.required,
        config.retrieved,
        config.cluster_id,
        config.kvstoremesh,
        config.sync_canaries,
        synced.nodes,
        synced.endpoints,
        synced.identities,
        synced.services,
        read(synced.endpoint_slices),
        read(synced.service_exports),
        freshness(cluster),
    )
}

/// Tells how old the data of the cluster may be, and which part of it is not used.
fn freshness(cluster: &RemoteCluster) -> String {
    let age = |age: Option<f64>| age.map_or_else(|| "not known".to_owned(), |seconds| format!("{seconds:.0} s"));
    let rejected = match cluster.num_rejected {
        0 => String::new(),
        keys => format!(", {keys} keys rejected (causeway statedb show rejected)"),
    };
    format!("staleness: {}, heartbeat: {}{rejected}", age(cluster.staleness), age(cluster.heartbeat_age))
}

/// Formats how long ago a Unix time is.
fn ago(at: u64) -> String {
    span(unix_time().saturating_sub(at))
}

fn unix_time() -> u64 {
    std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default().as_secs()
}

fn span(seconds: u64) -> String {
    match seconds {
        seconds @ 0..=119 => format!("{seconds} s"),
        seconds @ 120..=7199 => format!("{} min", seconds / 60),
        seconds => format!("{} h", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    fn socket() -> Socket {
        Socket { socket_path: "/nowhere/agent.sock".into() }
    }

    /// Without remote clusters --wait must fail: scripts that waited for a mesh went on without one.
    #[tokio::test(start_paused = true)]
    async fn waiting_ends_with_what_was_missing_last() {
        let error = wait(&socket(), Duration::from_secs(3), unready).await.unwrap_err();
        let error = format!("{error:#}");
        assert!(error.starts_with("gave up after 3s: reach the agent at /nowhere/agent.sock"), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn waiting_includes_a_cluster_whose_file_has_just_been_written() {
        let noticed = Instant::now() + Duration::from_millis(200);
        let agent = async || {
            let north = RemoteCluster { name: "north".into(), ..RemoteCluster::default() };
            let clusters = if Instant::now() < noticed { Vec::new() } else { vec![north] };
            Ok(ClusterMesh { clusters, ..ClusterMesh::default() })
        };
        let error = wait_for_all(Duration::from_secs(3), agent, unready).await.unwrap_err();
        assert!(format!("{error:#}").contains("cluster north is not ready"), "{error:#}");
    }

    #[test]
    fn the_first_cluster_that_is_not_ready_is_named_with_its_reason() {
        let mut mesh = ClusterMesh::default();
        assert_eq!(unready(&mesh), None, "a cluster without remote ones waits for none");
        for (name, ready, status) in [("beta", true, "ready"), ("gamma", false, "permission denied")] {
            let cluster = RemoteCluster { name: name.into(), ready, status: status.into(), ..RemoteCluster::default() };
            mesh.clusters.push(cluster);
        }
        assert_eq!(unready(&mesh).as_deref(), Some("cluster gamma is not ready: permission denied"));
    }
}
